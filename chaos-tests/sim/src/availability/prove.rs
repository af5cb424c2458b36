//! Shows that the oracles notice each planted bug, from any first seed.

use super::Fault;
use crate::{
    Plan,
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
        let plan = |number| {
            (number < SEEDS_MAX)
                .then(|| Plan { fault: Some(fault), ..args.plan(first_seed + number, Some(name), None) })
        };
        let mut report = None;
        each(args, plan, |next| {
            report = next.violations.iter().any(|found| found.what.starts_with(finding)).then_some(next);
            report.is_none()
        })?;
        println!("planted {name}: found by {}", report.with_context(|| format!("{name} was not noticed"))?.plan);
    }
    Ok(())
}
