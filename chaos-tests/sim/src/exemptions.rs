//! Everything that the oracles excuse, with the passage of the manual that allows it and a cap on how often it may apply. Without a
//! cap, a change could turn a rare exception into the rule and still pass.

use super::coverage::Coverage;
use anyhow::bail;
use std::{collections::BTreeMap, fmt};

/// A documented exception to a guarantee, or a check that was not completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Exemption {
    what: &'static str,
    /// A page and section under `docs/`.
    guarantee: &'static str,
    /// The share of runs in which it may apply, with the options that favour it most.
    percent_max: u8,
}

macro_rules! exemptions {
    ($($name:ident: $percent_max:literal, $guarantee:literal, $what:literal;)*) => {
        $(pub const $name: Exemption = Exemption { what: $what, guarantee: $guarantee, percent_max: $percent_max };)*
        #[cfg(test)]
        const ALL: &[Exemption] = &[$($name),*];
    };
}

exemptions! {
    UNRECONCILED_WRITE: 50, "guarantees.md#what-a-failover-can-undo", "reads that miss a write before its reconciliation";
    UNRECONCILED_SESSION: 25, "guarantees.md#what-a-failover-can-undo", "new sessions that were not reconciled yet";
    UNRECONCILED_LOGOUT: 10, "guarantees.md#what-a-failover-can-undo", "reads of sessions whose destroy was not reconciled yet";
    UNRECONCILED_TOKEN: 10, "guarantees.md#consistency", "tokens of writes that were not reconciled yet";
    FENCED_CREATOR: 5, "guarantees.md#what-a-failover-can-undo", "new sessions that had not left a fenced region";
    FORGOTTEN_WRITE: 15, "guarantees.md#what-a-failover-can-undo", "writes lost with a forgotten region";
    FORGOTTEN_LOGOUT: 5, "guarantees.md#what-a-failover-can-undo", "destroys lost with a forgotten region";
    SPLIT_BRAIN: 10, "guarantees.md#split-brain", "reads during a split brain";
    UNREACHABLE_REGION: 40, "operate/regions.md#unknown-ids", "reads of ids in unreachable regions";
    SILENT_CREATOR: 10, "reference/consistency.md#exceptions", "reads of ids that a silent region created";
    UNLOGGED_MISS: 50, "operate/residency.md#losing-a-region", "writes that found no session while a region was unreachable";
    CONTESTED_TOKEN: 10, "guarantees.md#consistency", "tokens of ids that several regions created";
    MISSED_MOVE: 1, "internals/ownership.md#moving-a-session", "moves that a returned region missed";
    RACE_BETWEEN_AREAS: 25, "reference/known-issues.md#one-id-in-two-areas", "losers of a race between areas without a conflict log entry";
    CONFLICT_LOG_VALUE: 25, "guarantees.md#consistency", "values in the conflict log";
    EARLY_VALUE: 10, "operate/residency.md#what-data-leaves-the-area", "values sent before their session existed";
    RACE_FAILOVER: 25, "guarantees.md#what-a-failover-can-undo", "racing keys with writes that a failover left behind";
    RACE_SILENT_CREATOR: 10, "reference/consistency.md#exceptions", "racing keys that a silent region created";
    RACE_SPLIT_BRAIN: 10, "guarantees.md#split-brain", "racing keys during a split brain";
    RACE_UNREACHABLE_AREA: 25, "operate/residency.md#losing-a-region", "racing keys of an unreachable area";
    MIGRATED_WRITE: 25, "operate/migration.md#several-regions", "migrated writes that a failover left behind";
    MIGRATED_LOGOUT: 10, "operate/migration.md#several-regions", "logouts of migrated sessions that a failover left behind";
    MIGRATED_UNREACHABLE: 10, "operate/regions.md#unknown-ids", "migrated sessions of unreachable regions";
    MIGRATED_SPLIT_BRAIN: 10, "guarantees.md#split-brain", "migrated sessions during a split brain";
    ABANDONED_SEARCH: 5, "internals/testing.md#the-simulation", "linearizability searches that were abandoned";
}

/// A run with more uses of one exemption than this is a heavy user of it. Their share has a cap of its own.
const HEAVY_USES: u64 = 50;
const HEAVY_PERCENT_MAX: u8 = 5;

/// How likely it is at most that seeds exceed a cap that holds in the long run.
const FALSE_ALARM_MAX: f64 = 1e-5;

/// How often exemptions applied in a series of runs.
#[derive(Default)]
pub struct Usage {
    runs: usize,
    /// The uses in each run that had any.
    uses: BTreeMap<Exemption, Vec<u64>>,
}

impl Usage {
    /// Adds one run.
    pub fn add(&mut self, run: &Coverage) {
        self.runs += 1;
        run.exemptions.iter().for_each(|(&exemption, &uses)| self.uses.entry(exemption).or_default().push(uses));
    }

    /// # Errors
    /// An exemption applied more often than its cap and chance explain.
    pub fn check(&self) -> anyhow::Result<()> {
        for (Exemption { what, guarantee, percent_max }, uses) in &self.uses {
            for (above, cap) in [(0, *percent_max), (HEAVY_USES, HEAVY_PERCENT_MAX)] {
                let hits = uses.iter().filter(|uses| **uses > above).count();
                if exceeds(hits, self.runs, cap) {
                    bail!(
                        "{hits} of {} runs had more than {above} {what}, and the cap is {cap}%: find out what made this \
                         exception (docs/{guarantee}) more frequent",
                        self.runs
                    );
                }
            }
        }
        Ok(())
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.uses.iter().try_for_each(|(Exemption { what, percent_max, .. }, uses)| {
            let total: u64 = uses.iter().sum();
            writeln!(f, "{total:>9}  exempt: {what} (in {} of {} runs, cap {percent_max}%)", uses.len(), self.runs)
        })
    }
}

/// Whether so many `hits` are too unlikely at a rate of `percent`, by the Chernoff bound on the binomial distribution.
fn exceeds(hits: usize, runs: usize, percent: u8) -> bool {
    let (seen, cap) = (hits as f64 / runs as f64, f64::from(percent) / 100.0);
    let term = |seen: f64, cap: f64| if seen > 0.0 { seen * (seen / cap).ln() } else { 0.0 };
    let divergence = term(seen, cap) + term(1.0 - seen, 1.0 - cap);
    seen > cap && (-divergence * runs as f64).exp() < FALSE_ALARM_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(percent_max: u8, (hits, runs): (u64, u64), uses: u64) -> bool {
        let mut usage = Usage::default();
        for run in 0..runs {
            let mut coverage = Coverage::default();
            (0..uses).filter(|_| run < hits).for_each(|_| coverage.exempt(Exemption { percent_max, ..SPLIT_BRAIN }));
            usage.add(&coverage);
        }
        usage.check().is_ok()
    }

    #[test]
    fn caps_allow_for_chance_and_tighten_with_more_runs() {
        assert!(passes(10, (1, 1), 1));
        assert!(passes(10, (8, 20), 1));
        assert!(!passes(10, (12, 20), 1));
        assert!(passes(10, (120, 1_000), 1));
        assert!(!passes(10, (160, 1_000), 1));
        assert!(passes(50, (10, 20), HEAVY_USES));
        assert!(!passes(50, (10, 20), HEAVY_USES + 1));
    }

    #[test]
    fn every_exemption_names_a_section_of_the_manual() {
        for Exemption { guarantee, .. } in ALL {
            let (page, section) = guarantee.split_once('#').unwrap();
            let text = std::fs::read_to_string(format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"))).unwrap();
            let mut headings = text.lines().filter_map(|line| line.strip_prefix('#')?.split_once(' '));
            assert!(headings.any(|(_, title)| title.to_lowercase().replace(' ', "-") == section), "{guarantee}");
        }
    }
}
