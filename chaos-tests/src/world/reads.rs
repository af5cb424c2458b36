//! What reads of another region's sessions take beside reads of a region's own.
//!
//! The sessions of `na` are read in `eu`, which holds copies, and in `na`, where nothing crosses a way. Both in turn, at one
//! steady rate.

use super::{
    Plan, Row,
    loads::{self, VALUE_BYTES, until_followed},
};
use crate::{
    figures::at,
    load::{Keys, Load, Operation, Target, fill, steady},
    process::{Region, World},
};
use anyhow::Context;

const CONNECTIONS: usize = 16;

/// How often each region has its turn.
const TURNS: usize = 2;

pub(super) fn run(plan: &Plan, world: &World) -> anyhow::Result<Vec<Row>> {
    let [home, abroad, ..] = world.regions() else { anyhow::bail!("a world has several regions") };
    fill(&Target::of(home), 0..plan.sessions, VALUE_BYTES, CONNECTIONS)?;
    until_followed(world, plan.sessions)?;
    let (mut at_home, mut away) = (Vec::new(), Vec::new());
    for _ in 0..TURNS {
        at_home.extend(read(plan, home)?);
        away.extend(read(plan, abroad)?);
    }
    let p99 = |values: &mut [f64]| at(values, 0.99).context("no read was due");
    let note = format!("{:.0} reads/s", plan.operations_per_s);
    let (home_ms, away_ms) = (p99(&mut at_home)?, p99(&mut away)?);
    Ok(vec![
        Row::new("read p99 at home", home_ms, "ms").note(note.clone()),
        Row::new("read p99 of another region's sessions", away_ms, "ms").note(note.clone()),
        Row::new("read p99 of another region's sessions, times that at home", away_ms / home_ms, "").wanted(1.5),
    ])
}

/// How long reads of the home's sessions take in a region, in ms.
fn read(plan: &Plan, region: &Region) -> anyhow::Result<Vec<f64>> {
    let load = Load::new(Operation::Get, Keys::Uniform(0..plan.sessions), 0, CONNECTIONS);
    loads::watch(plan, vec![steady(Target::of(region), load, plan.operations_per_s)?], plan.measured / 2)
}
