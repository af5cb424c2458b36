//! Proof that the oracles see: every bug that can be planted is planted, and somebody has to notice. Where somebody did, the
//! same run without the bug must break nothing.

use super::{
    Report,
    bugs::BUGS,
    runner::{SimArgs, each, one},
    scene::Stage,
};
use anyhow::bail;
use std::{collections::BTreeSet, time::Instant};

/// Seeds that a planted bug may hide in.
const SEEDS_MAX: u64 = 60;

/// Bugs that make replicas look different, which some oracles see at once, and the oracles that see what they do to clients:
/// one of these has to notice.
const HARM: [(&str, &[&str]); 19] = [
    ("forget-requests-at-snapshot", &["retries", "search"]),
    ("acknowledge-before-sync", &["acknowledged"]),
    ("cursor-apart-from-data", &["converged"]),
    ("page-drops-beyond-its-span", &["converged"]),
    ("pieces-in-any-order", &["converged", "counters"]),
    ("turned-slots-stand", &["converged"]),
    ("tombstones-by-window", &["converged", "destroyed"]),
    ("revokes-by-wall-clock", &["revoked"]),
    ("lease-from-receipt", &["acting"]),
    ("skips-old-lease", &["acting"]),
    ("geo-opens-without-quorum", &["acknowledged", "counters", "seen"]),
    ("fences-by-term-alone", &["acknowledged", "counters", "seen"]),
    ("other-ways-revive", &["ended"]),
    ("destroy-misses-departures", &["ended"]),
    ("answers-share-room", &["retries", "search"]),
    ("time-jumps-ahead", &["jumps"]),
    ("tombstones-by-deadline", &["destroyed"]),
    ("missed-failbacks-unnoticed", &["seen"]),
    ("copies-go-abroad", &["residency"]),
];

/// Plants each bug in turn and prints which oracles noticed it, and after how many seeds.
///
/// # Errors
/// Nobody noticed one of them, or somebody notices it where it is not.
#[allow(clippy::print_stdout)]
pub fn run(args: &SimArgs) -> anyhow::Result<()> {
    let started = Instant::now();
    let mut wrong = Vec::new();
    println!("{:<30}{:>6}  noticed by", "planted bug", "seeds");
    let is_wanted = |plant: &str| args.plant.as_deref().is_none_or(|wanted| wanted == plant);
    let here = Stage::of(args.regions, args.losses, args.areas);
    for (plant, ..) in BUGS.into_iter().filter(|(plant, stage, ..)| *stage == here && is_wanted(plant)) {
        if !args.has_time(started) {
            println!("{plant:<30}        left out: the time was over");
            continue;
        }
        let mut seeds = 0;
        let mut oracles = BTreeSet::new();
        let mut found = None;
        let plan = |number| (number < SEEDS_MAX).then(|| args.plan(number + 1, Some(plant), Some(plant)));
        each(args, plan, |report| {
            seeds += 1;
            found = is_noticed(plant, &report).then_some(report.plan.seed);
            oracles.extend(noticed_by(&report));
            found.is_none()
        })?;
        let names = oracles.into_iter().collect::<Vec<_>>().join(", ");
        let Some(seed) = found else {
            println!("{plant:<30}{seeds:>6}  NOBODY who matters; {names}");
            wrong.push(format!("nobody noticed {plant}"));
            continue;
        };
        println!("{plant:<30}{seeds:>6}  {names} (seed {seed})");
        let without = one(args, args.plan(seed, None, Some(plant)))?;
        if !without.violations.is_empty() {
            wrong.push(format!("without the bug, too, {:?} noticed it: {}", noticed_by(&without), without.plan));
        }
    }
    if wrong.is_empty() { Ok(()) } else { bail!("{}", wrong.join("; ")) }
}

/// Whether a run showed what the bug does to clients.
pub(super) fn is_noticed(plant: &str, report: &Report) -> bool {
    let harm = HARM.into_iter().find(|(of, _)| *of == plant).map(|(_, oracles)| oracles);
    noticed_by(report).iter().any(|oracle| harm.is_none_or(|oracles| oracles.contains(oracle)))
}

/// The oracles that noticed something.
fn noticed_by(report: &Report) -> BTreeSet<&'static str> {
    report.violations.iter().map(|violation| violation.oracle).collect()
}
