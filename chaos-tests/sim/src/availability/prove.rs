//! Shows that the oracles notice each planted bug, from any first seed.

use super::Fault;
use crate::{
    Plan, Report,
    runner::{SimArgs, each},
};
use anyhow::Context;
use sojourn_core::Bug;

/// Fixed faults, each with the fault that exposes it and the start of the finding.
pub const PLANTED: [(&str, Bug, Fault, &str); 2] = [
    ("region-without-quorum", Bug::RenewsWithoutQuorum, Fault::NoQuorum, "WrongStatus(\"serving\")"),
    ("home-keys-fail-with-lost-region", Bug::BatchesFailTogether, Fault::RegionKilled, "failed Read (Unrelated)"),
];

/// How many seeds are tried for each.
const SEEDS_MAX: u64 = 100;

/// # Errors
/// One of them is not found.
#[allow(clippy::print_stdout)]
pub fn run(args: &SimArgs, first_seed: u64) -> anyhow::Result<()> {
    for (name, _, fault, finding) in PLANTED {
        let is_found = |report: &Report| report.violations.iter().any(|found| found.what.starts_with(finding));
        let report = search(args, first_seed, (fault, Some(name)), is_found)?;
        println!("planted {name}: found by {}", report.with_context(|| format!("{name} was not noticed"))?.plan);
    }
    Ok(())
}

/// The first report that `is_wanted`.
fn search(
    args: &SimArgs,
    first_seed: u64,
    (fault, plant): (Fault, Option<&'static str>),
    mut is_wanted: impl FnMut(&Report) -> bool,
) -> anyhow::Result<Option<Report>> {
    let plan = |number| {
        (number < SEEDS_MAX).then(|| Plan { fault: Some(fault), ..args.plan(first_seed + number, plant, None) })
    };
    let mut found = None;
    each(args, plan, |report| {
        found = is_wanted(&report).then_some(report);
        found.is_none()
    })?;
    Ok(found)
}
