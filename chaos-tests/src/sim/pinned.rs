//! Seeds that once noticed a planted bug, pinned so that every change shows that the oracles still see, without the search of
//! `--prove`.
//!
//! A change of the schedule may make a seed miss its bug. Then the following seeds are tried, which takes longer until a better
//! one is pinned; `--prove` names one for each bug.

use super::{
    prove::is_noticed,
    runner::{SimArgs, one},
};
use anyhow::bail;
use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

/// How many seeds are tried for each.
const TRIES: u64 = 40;

/// The worlds that bugs are planted in: regions, whether some are lost, and how long faults go on, in seconds of virtual time.
type World = (u16, bool, u64);

const REGION: World = (1, false, 6);
const WORLD: World = (3, false, 3);
const LOSSES: World = (3, true, 3);

/// For every bug that can be planted, the seed that is tried first.
const PINS: [(World, &str, u64); 48] = [
    (REGION, "acknowledge-before-sync", 9),
    (REGION, "go-on-after-failed-sync", 3),
    (REGION, "keep-torn-tail", 57),
    (REGION, "applied-apart-from-data", 31),
    (REGION, "update-creates", 2),
    (REGION, "expiry-by-local-clock", 2),
    (REGION, "read-without-read-index", 4),
    (REGION, "forget-requests-at-snapshot", 8),
    (REGION, "purge-ahead-of-engine", 31),
    (REGION, "touch-past-absolute", 1),
    (REGION, "rename-keeps-both", 1),
    (REGION, "rename-is-not-resumed", 1),
    (REGION, "feed-denies-gaps", 4),
    (REGION, "both-owners-after-adopt", 8),
    (WORLD, "cursor-apart-from-data", 6),
    (WORLD, "page-drops-beyond-its-span", 2),
    (WORLD, "turned-slots-stand", 1),
    (WORLD, "tombstones-by-window", 1),
    (WORLD, "raft-index-as-version", 1),
    (WORLD, "miss-without-asking", 2),
    (WORLD, "stale-copies-answer", 8),
    (WORLD, "forwarded-writes-forgotten", 2),
    (WORLD, "epoch-lowered-by-travel", 1),
    (WORLD, "revokes-by-wall-clock", 2),
    (LOSSES, "lease-from-receipt", 10),
    (LOSSES, "skips-old-lease", 5),
    (LOSSES, "fences-by-term-alone", 2),
    (LOSSES, "drops-orphans", 4),
    (LOSSES, "geo-opens-without-quorum", 14),
    (REGION, "stamps-run-ahead", 1),
    (REGION, "wrong-clock-leads", 2),
    (REGION, "tries-outlive-suspends", 1),
    (REGION, "writes-end-grace", 1),
    (REGION, "other-ways-revive", 1),
    (REGION, "destroy-misses-departures", 1),
    (REGION, "answers-share-room", 7),
    (REGION, "reads-confirmed-by-position", 4),
    (WORLD, "revocations-reach-present-regions", 1),
    (WORLD, "late-pages-drop", 1),
    (WORLD, "pieces-in-any-order", 29),
    (WORLD, "answers-when-deposed", 1),
    (LOSSES, "heirs-give-no-grace", 1),
    (LOSSES, "releases-hide-orphans", 1),
    (REGION, "time-jumps-ahead", 31),
    (WORLD, "tombstones-by-deadline", 3),
    (LOSSES, "missed-failbacks-unnoticed", 1),
    (LOSSES, "no-detours", 1),
    (LOSSES, "failbacks-refuse", 1),
];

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
            while let Some(((regions, losses, seconds), plant, pinned)) = PINS.get(next.fetch_add(1, Ordering::Relaxed))
            {
                let args = args.of_world(*regions, *losses).lasting(*seconds);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::{plan, scene::SCENES};

    #[test]
    fn every_bug_that_can_be_planted_is_pinned() {
        let staged = SCENES.into_iter().map(|(fault, ..)| fault).filter(|fault| plan::plant(fault).is_some());
        for bug in plan::PLANTS.into_iter().chain(plan::WORLD_PLANTS).chain(plan::LOSS_PLANTS).chain(staged) {
            assert!(PINS.iter().any(|(_, pinned, _)| *pinned == bug), "{bug}");
        }
    }
}
