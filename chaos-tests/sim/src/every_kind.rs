//! Runs over every kind of world: a quick one for each change, which also tries new seeds each time, and the long one before a
//! release.

use super::{
    Plan, prove,
    runner::{SimArgs, each, run_seeds},
};
use Flag::{Areas, Availability, Losses, Migration};
use anyhow::bail;
use std::time::{Duration, Instant};

/// One kind of world under simulation.
pub struct Kind {
    /// What it is called in reports and records.
    pub name: &'static str,
    regions: u16,
    flags: &'static [Flag],
    /// How many seeds, from 1 on, every change has to pass: at least as many as it takes to play the scenes.
    gate: u64,
    /// How many new seeds a release has to pass. Other runs play the kinds in the same proportions.
    release: u64,
}

/// The options of `cargo sim` that set a kind apart.
#[derive(PartialEq, Eq)]
enum Flag {
    Losses,
    Areas,
    Migration,
    Availability,
}

const KINDS: [Kind; 12] = [
    Kind::new("a region", 1, &[], 100, 20_000),
    Kind::new("three regions", 3, &[], 56, 6_250),
    Kind::new("three regions, some lost", 3, &[Losses], 130, 3_000),
    Kind::new("two regions and a witness", 2, &[Losses], 8, 1_000),
    Kind::new("five regions", 5, &[], 4, 250),
    Kind::new("five regions, some lost", 5, &[Losses], 6, 250),
    Kind::new("three regions in areas", 3, &[Areas], 16, 1_000),
    Kind::new("three regions in areas, some lost", 3, &[Losses, Areas], 12, 1_000),
    Kind::new("five regions in areas", 5, &[Areas], 2, 250),
    Kind::new("five regions in areas, some lost", 5, &[Losses, Areas], 2, 250),
    Kind::new("three regions, migration, some lost", 3, &[Losses, Migration], 6, 1_000),
    Kind::new("availability", 3, &[Availability], 20, 1_000),
];

/// The kind of the run with this number where all are played in turns, and how many of that kind came before it.
pub fn in_turn(number: u64) -> (&'static Kind, u64) {
    let fewest = KINDS.iter().map(|kind| kind.release).min().unwrap_or(1);
    let round = KINDS.iter().flat_map(|kind| (0..kind.release / fewest).map(move |place| (kind, place)));
    let round: Vec<(&Kind, u64)> = round.collect();
    let (rounds, at) = (number / round.len() as u64, number as usize % round.len());
    let (kind, place) = round[at];
    (kind, rounds * (kind.release / fewest) + place)
}

/// The plan of that run, where the seeds of each kind begin with `first`.
pub fn plan_in_turn(args: &SimArgs, first: u64, number: u64) -> Plan {
    let (kind, before) = in_turn(number);
    kind.of(args).plan(first + before, None, None)
}

/// Runs the seeds that every change has to pass, and, for as much of `total` as is left, others from `first` on. What those find is
/// shown and is no error: a rare fault that was there before says nothing against the change at hand.
///
/// # Errors
/// One of the seeds that have to pass broke a promise.
#[allow(clippy::print_stdout)]
pub fn quick(args: &SimArgs, first: u64, total: Duration) -> anyhow::Result<()> {
    let end = Instant::now() + total;
    let failed = run_kinds(args, 1, |kind| kind.gate);
    println!("-- new seeds of every kind, from {first} on");
    let (mut runs, mut found) = (0, 0);
    let plan = |number| (Instant::now() < end).then(|| plan_in_turn(args, first, number));
    each(args, plan, |report| {
        runs += 1;
        if !report.violations.is_empty() {
            found += 1;
            print!("FOUND, please mend it whatever this change is about: {report}");
        }
        true
    })?;
    println!("{found} of {runs} new seeds broke a promise");
    if failed.is_empty() { Ok(()) } else { bail!("{}", failed.join("; ")) }
}

/// Runs thousands of seeds of each kind from `first` on, demands that they reach what they are for, and has every planted bug noticed.
///
/// # Errors
/// A promise was broken, a fault never came about, or nobody noticed a planted bug.
#[allow(clippy::print_stdout)]
pub fn release(args: &SimArgs, first: u64) -> anyhow::Result<()> {
    let mut failed = run_kinds(args, first, |kind| kind.release);
    println!("-- planted bugs");
    if let Err(error) = prove::run(args, first, false) {
        failed.push(format!("planted bugs: {error}"));
    }
    if failed.is_empty() { Ok(()) } else { bail!("{}", failed.join("; ")) }
}

/// Runs so many seeds of each kind from `first` on. Returns what failed.
#[allow(clippy::print_stdout)]
fn run_kinds(args: &SimArgs, first: u64, seeds: fn(&Kind) -> u64) -> Vec<String> {
    let failure = |kind: &Kind| {
        println!("-- {}", kind.name);
        run_seeds(&kind.of(args), first, seeds(kind), None).err().map(|error| format!("{}: {error}", kind.name))
    };
    KINDS.iter().filter_map(failure).collect()
}

impl Kind {
    const fn new(name: &'static str, regions: u16, flags: &'static [Flag], gate: u64, release: u64) -> Self {
        Self { name, regions, flags, gate, release }
    }

    /// The same options for worlds of this kind.
    fn of(&self, args: &SimArgs) -> SimArgs {
        let [losses, areas, migrates, availability] =
            [Losses, Areas, Migration, Availability].map(|flag| self.flags.contains(&flag));
        let shared = Plan { regions: self.regions, losses, areas, migrates, availability, ..args.shared };
        SimArgs { shared, ..args.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scene::{SCENES, Scene};
    use clap::Parser;

    /// Those that everyday runs do not play, or so rarely that they are left to longer ones.
    const LEFT_OUT: [Scene; 2] = [Scene::LargeAnswers, Scene::TwoRegions];

    #[test]
    fn turns_play_each_seed_of_each_kind_once_and_as_many_as_a_release() {
        let all: Vec<_> = (0..KINDS.iter().map(|kind| kind.release).sum()).map(in_turn).collect();
        for kind in &KINDS {
            let seeds = all.iter().filter(|(of, _)| of.name == kind.name).map(|(_, before)| *before);
            assert!(seeds.eq(0..kind.release), "{}", kind.name);
        }
    }

    #[test]
    fn seeds_that_every_change_has_to_pass_play_the_scenes() {
        let played_in = |kind: &Kind, seed| kind.of(&SimArgs::parse_from(["sim"])).plan(seed, None, None).scene();
        let played: Vec<Scene> =
            KINDS.iter().flat_map(|kind| (1..=kind.gate).filter_map(move |seed| played_in(kind, seed))).collect();
        for (_, scene, _) in SCENES {
            assert!(played.contains(&scene) || LEFT_OUT.contains(&scene), "{scene:?} is not played");
        }
    }
}
