//! Seeds that once noticed a planted bug, pinned so that every change shows that the oracles still see, without the search of
//! `--prove`.
//!
//! A change of the schedule may make a seed miss its bug. Then the following seeds are tried, which takes longer until a better
//! one is pinned in `bugs`; `--prove` names one for each bug.

use super::{
    bugs::BUGS,
    prove::is_noticed,
    runner::{SimArgs, one},
    scene::Stage,
};
use anyhow::bail;
use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

/// How many seeds are tried for each.
const TRIES: u64 = 40;

/// Runs all pins.
///
/// # Errors
/// Nobody noticed one of the bugs.
#[allow(clippy::print_stdout)]
pub fn run(args: &SimArgs) -> anyhow::Result<()> {
    let next = AtomicUsize::new(0);
    let missed = thread::scope(|scope| {
        let take = || -> anyhow::Result<Vec<String>> {
            let mut missed = Vec::new();
            while let Some((plant, stage, pinned, _)) = BUGS.get(next.fetch_add(1, Ordering::Relaxed)) {
                // How long faults go on is in seconds of virtual time.
                let (regions, seconds) = if *stage == Stage::Region { (1, 6) } else { (3, 3) };
                let args = args.of_world(regions, *stage == Stage::Losses, *stage == Stage::Areas, seconds);
                let mut noticed = None;
                for seed in *pinned..pinned + TRIES {
                    if is_noticed(plant, &one(&args, args.plan(seed, Some(plant), Some(plant)))?) {
                        noticed = Some(seed);
                        break;
                    }
                }
                match noticed {
                    Some(seed) if seed == *pinned => {}
                    Some(seed) => println!("{plant} is noticed by seed {seed} now, and not by {pinned}: pin that one"),
                    None => missed.push(format!("nobody noticed {plant} in {TRIES} seeds from {pinned} on")),
                }
            }
            Ok(missed)
        };
        let threads: Vec<_> = (0..args.threads()).map(|_| scope.spawn(take)).collect();
        let missed = threads.into_iter().map(|thread| thread.join().unwrap_or_else(|_| bail!("a pinned run panicked")));
        missed.collect::<anyhow::Result<Vec<_>>>()
    })?;
    let missed = missed.concat();
    if missed.is_empty() { Ok(()) } else { bail!("{}", missed.join("; ")) }
}
