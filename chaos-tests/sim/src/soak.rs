//! Plays new seeds of every kind of world for hours, beside other work.
//!
//! Its directory has `played.json`, from which the next soak goes on, and `found.txt`: what broke, the shortest trace first, because
//! that is the easiest to read. Both are written as the soak goes, so it may be ended at any time.

use super::{
    Report,
    every_kind::{in_turn, plan_in_turn},
    runner::{SimArgs, each},
};
use anyhow::{Context, bail};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

/// The lowest priority that a process can have.
const NICEST: i32 = 19;

/// How often the records are written while nothing breaks.
const SAVE_EVERY: Duration = Duration::from_secs(5);

/// What all soaks of a directory have done.
#[derive(Default, Deserialize, Serialize)]
struct Played {
    /// The first seed of each kind. It is drawn, so that soaks in different places play different seeds.
    first_seed: u64,
    /// How many runs were played.
    runs: u64,
    /// How many seeds each commit has played of each kind.
    seeds: BTreeMap<String, BTreeMap<String, u64>>,
    /// What broke, and in how many events.
    found: Vec<(u64, String)>,
}

/// Plays for so long.
///
/// # Errors
/// A promise was broken in this soak, a run could not be ended, or the records cannot be kept.
#[allow(clippy::print_stdout)]
pub fn run(args: &SimArgs, directory: &Path, lasts: Duration) -> anyhow::Result<()> {
    rustix::process::nice(NICEST).context("cannot lower the priority")?;
    fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
    let lock = File::open(directory)?;
    lock.try_lock()
        .ok()
        .with_context(|| format!("another soak uses {}; name another --directory", directory.display()))?;
    let (mut played, commit) = (Played::read(directory)?, commit());
    let (first_seed, runs_before, found_before) = (played.first_seed, played.runs, played.found.len());
    println!("{runs_before} runs were played before; what breaks goes to {}", directory.join("found.txt").display());
    let (started, mut saved, mut saving) = (Instant::now(), Instant::now(), Ok(()));
    let plan = |number| (started.elapsed() < lasts).then(|| plan_in_turn(args, first_seed, runs_before + number));
    let take = |report: Report| {
        played.note(&commit, &report);
        if !report.violations.is_empty() {
            print!("{report}");
        }
        if !report.violations.is_empty() || saved.elapsed() > SAVE_EVERY {
            (saving, saved) = (played.write(directory), Instant::now());
        }
        saving.is_ok()
    };
    // A run that takes all memory or never ends cannot be stopped, so the soak ends with it. The next one goes on behind it.
    if let Err(error) = each(args, plan, take) {
        println!("{error}");
        played.runs += args.threads() as u64;
        played.found.push((u64::MAX, format!("{commit}: {error}\n")));
    }
    saving?;
    played.write(directory)?;
    let (runs, found) = (played.runs - runs_before, played.found.len() - found_before);
    if found > 0 {
        bail!("{found} of {runs} runs broke a promise");
    }
    println!("none of {runs} runs broke a promise");
    Ok(())
}

impl Played {
    fn read(directory: &Path) -> anyhow::Result<Self> {
        let path = directory.join("played.json");
        match fs::read(&path) {
            Ok(bytes) => {
                serde_json::from_slice(&bytes).with_context(|| format!("{} is damaged; delete it", path.display()))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(Self { first_seed: rand::random_range(1_000_000..1_000_000_000), ..Self::default() })
            }
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }

    fn note(&mut self, commit: &str, report: &Report) {
        let (kind, _) = in_turn(self.runs);
        *self.seeds.entry(commit.to_owned()).or_default().entry(kind.name.to_owned()).or_default() += 1;
        self.runs += 1;
        if !report.violations.is_empty() {
            self.found.push((report.trace.1, format!("{commit}, {report}")));
            self.found.sort();
        }
    }

    fn write(&self, directory: &Path) -> anyhow::Result<()> {
        let found: Vec<&str> = self.found.iter().map(|(_, text)| text.as_str()).collect();
        for (name, text) in [("played.json", serde_json::to_string_pretty(self)?), ("found.txt", found.join("\n"))] {
            let (draft, path) = (directory.join("draft"), directory.join(name));
            let written = fs::write(&draft, text).and_then(|()| fs::rename(&draft, &path));
            written.with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(())
    }
}

/// The commit of the checkout. A seed is another run with each one.
fn commit() -> String {
    let described = Command::new("git").args(["describe", "--always", "--dirty"]).output();
    let described = described.ok().filter(|output| output.status.success());
    described.map_or_else(|| "no commit".to_owned(), |output| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
