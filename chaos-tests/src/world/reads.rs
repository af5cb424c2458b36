//! The latency of reading another region's sessions, beside a region's own.
//!
//! The sessions of `na` are read in `na` and in `eu`, at a steady rate. In `bounded`, the replica in `eu` answers. In `strong`, it does so
//! only for sessions that are read often enough to keep their lease.

use super::{
    Plan,
    loads::{self, VALUE_BYTES, until_followed, with_replica_reads},
};
use crate::{
    figures::at,
    load::{Keys, Load, Operation, Target, fill, steady},
    scenario::{Figure, Figures},
};
use anyhow::Context;
use sojourn_test_kit::cluster::{Cluster, Region};

const CONNECTIONS: usize = 16;

/// How often each region has its turn.
const TURNS: usize = 2;

/// So few that each keeps its lease, and that all get one during the warm-up.
const LEASED_SESSIONS: u64 = 32;

/// The rate of reads that each take a WAN round trip. At a higher one they would queue for a connection.
const UNLEASED_READS_PER_S: f64 = 50.0;

pub(super) fn run(plan: &Plan, world: &Cluster) -> Figures {
    let [home, abroad, ..] = world.regions() else { anyhow::bail!("a world has several regions") };
    fill(&Target::of(home), 0..plan.sessions, VALUE_BYTES, CONNECTIONS)?;
    until_followed(world, plan.sessions)?;
    let mut rows = with_replica_reads(world, || compare_with_home(plan, home, abroad))?;
    for (what, sessions, per_s) in
        [("read often", LEASED_SESSIONS, plan.operations_per_s), ("read rarely", plan.sessions, UNLEASED_READS_PER_S)]
    {
        let took_ms = p99(&mut read(plan, abroad, sessions, per_s)?)?;
        let what = format!("read p99 of another region's sessions in `strong`, {what}");
        rows.push(Figure::new(what, took_ms, "ms").note(format!("{per_s:.0} reads/s of {sessions} sessions")));
    }
    Ok(rows)
}

fn compare_with_home(plan: &Plan, home: &Region, abroad: &Region) -> Figures {
    let (mut at_home, mut away) = (Vec::new(), Vec::new());
    for _ in 0..TURNS {
        at_home.extend(read(plan, home, plan.sessions, plan.operations_per_s)?);
        away.extend(read(plan, abroad, plan.sessions, plan.operations_per_s)?);
    }
    let note = format!("{:.0} reads/s, `bounded`", plan.operations_per_s);
    let (home_ms, away_ms) = (p99(&mut at_home)?, p99(&mut away)?);
    Ok(vec![
        Figure::new("read p99 at home", home_ms, "ms").note(note.clone()),
        Figure::new("read p99 of another region's sessions", away_ms, "ms").note(note.clone()),
        Figure::new("read p99 of another region's sessions, times that at home", away_ms / home_ms, "").wanted(1.5),
    ])
}

/// The latencies of reads in `region`, in ms.
fn read(plan: &Plan, region: &Region, sessions: u64, per_s: f64) -> anyhow::Result<Vec<f64>> {
    let load = Load::new(Operation::Get, Keys::Uniform(0..sessions), 0, CONNECTIONS);
    loads::watch(plan, vec![steady(Target::of(region), load, per_s)?], plan.measured / 2)
}

fn p99(values: &mut [f64]) -> anyhow::Result<f64> {
    at(values, 0.99).context("no read was due")
}
