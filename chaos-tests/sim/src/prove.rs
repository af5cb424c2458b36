//! Shows that the oracles work: each bug is planted in one seed after another, until an oracle catches it. Any first seed will do,
//! so a change of the product's schedules needs no change here.

use super::{
    Plan, Report,
    bugs::{ANY, BUGS, Search},
    runner::{SimArgs, one},
    scene::Stage,
};
use anyhow::bail;
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::Instant,
};

/// Seeds after which a search fails. A bug that one seed in twenty exposes survives them in one search out of 28 000.
const SEEDS_MAX: u64 = 200;

/// Searches for every bug, or for that of `--plant`. A catch counts only if the same seed passes without the bug. A quick search
/// takes the bugs that are quick to catch, without such control runs.
///
/// Each thread takes a bug of its own, so that no seed is run beyond the first catch.
///
/// # Errors
/// A bug was not caught.
#[allow(clippy::print_stdout)]
pub fn run(args: &SimArgs, first: u64, is_quick: bool) -> anyhow::Result<()> {
    let (wanted, _) = args.bugs()?;
    let mut bugs = BUGS.to_vec();
    bugs.retain(|(name, _, search, ..)| wanted.is_none_or(|it| it == *name) && (!is_quick || *search == Search::Quick));
    let (started, next) = (Instant::now(), AtomicUsize::new(0));
    println!("{:<34}{:>6}{:>9}  caught by", "planted bug", "seeds", "seconds");
    let work = || -> anyhow::Result<Vec<&str>> {
        let mut missed = Vec::new();
        while let Some(&(plant, stage, ..)) = bugs.get(next.fetch_add(1, Ordering::Relaxed)) {
            if !args.has_time(started) {
                println!("{plant:<34}  left out: the time was over");
                continue;
            }
            let began = Instant::now();
            let Some(report) = search(args, (plant, stage), first, !is_quick)? else {
                missed.push(plant);
                continue;
            };
            let (seeds, seconds) = (report.plan.seed - first + 1, began.elapsed().as_secs_f64());
            println!("{plant:<34}{seeds:>6}{seconds:>9.1}  {}", Vec::from_iter(noticed_by(&report)).join(", "));
        }
        Ok(missed)
    };
    let missed = thread::scope(|scope| {
        let threads: Vec<_> = (0..args.threads()).map(|_| scope.spawn(work)).collect();
        let missed = threads.into_iter().map(|thread| thread.join().unwrap_or_else(|_| bail!("a search panicked")));
        missed.collect::<anyhow::Result<Vec<_>>>()
    })?;
    let missed = missed.concat().join(", ");
    if missed.is_empty() { Ok(()) } else { bail!("not caught in {SEEDS_MAX} seeds from {first} on: {missed}") }
}

/// The first run that catches a bug.
#[allow(clippy::print_stdout)]
fn search(
    args: &SimArgs,
    (plant, stage): (&'static str, Stage),
    first: u64,
    has_control: bool,
) -> anyhow::Result<Option<Report>> {
    let (regions, seconds) = if stage == Stage::Region { (1, 6) } else { (3, 3) };
    let shared = Plan { regions, losses: stage == Stage::Losses, areas: stage == Stage::Areas, ..args.shared };
    let args = SimArgs { shared, seconds, ..args.clone() };
    for seed in first..first + SEEDS_MAX {
        let report = one(&args, args.plan(seed, Some(plant), Some(plant)))?;
        if !is_caught(&report) {
            continue;
        }
        let control = has_control.then(|| one(&args, args.plan(seed, None, Some(plant)))).transpose()?;
        match control.filter(|control| !control.violations.is_empty()) {
            Some(control) => print!("FOUND without {plant}, so this seed does not count: {control}"),
            None => return Ok(Some(report)),
        }
    }
    Ok(None)
}

/// Whether a run showed what its planted bug does to clients.
pub(super) fn is_caught(report: &Report) -> bool {
    let harm = BUGS.into_iter().find(|(of, ..)| Some(*of) == report.plan.plant).map_or(ANY, |(.., harm, _)| harm);
    noticed_by(report).iter().any(|oracle| harm == ANY || harm.contains(oracle))
}

/// The oracles that noticed something.
fn noticed_by(report: &Report) -> BTreeSet<&'static str> {
    report.violations.iter().map(|violation| violation.oracle).collect()
}
