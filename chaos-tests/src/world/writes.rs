//! What writes notice of the other regions: three that follow each other, and one alone that is written to as much in all.
//!
//! The load is a third of what the whole world can do, and open: a write that has to wait counts from when it was due.

use super::{
    Plan,
    loads::{self, updates},
};
use crate::{
    figures::at,
    load::{Stop, Target},
    scenario::{Fault, Figure, Figures},
};
use anyhow::Context;
use sojourn_test_kit::{
    cluster::{Cluster, Region, Spec},
    in_parallel,
};
use std::slice;

/// Connections of each region while its saturation is looked for.
const SATURATING_CONNECTIONS: usize = 32;

/// Connections of the steady loads: so many that a write hardly ever waits for one.
const CONNECTIONS: usize = 128;

/// The steady load's part of what the world can do.
const LOAD_PART: f64 = 1.0 / 3.0;

/// However slow the machine was while that was measured: without writes there is nothing to watch.
const WRITES_PER_S_MIN: f64 = 30.0;

pub(super) fn run(plan: &Plan, world: &mut Cluster) -> Figures {
    let saturation = saturation(plan, world.regions())?;
    let total_per_s = (saturation * LOAD_PART).max(WRITES_PER_S_MIN);
    let together_ms = p99_ms(plan, world.regions(), total_per_s)?;
    (0..world.regions().len()).try_for_each(|region| Fault::Kill.inject(world, region))?;
    let region = Region::start(&Spec { place: plan.place.clone(), ..Spec::default() })?;
    let alone = slice::from_ref(&region);
    // It has behind it what the three had: its log has grown.
    self::saturation(plan, alone).with_context(|| region.tails())?;
    let alone_ms = p99_ms(plan, alone, total_per_s).with_context(|| region.tails())?;
    let load = format!("{total_per_s:.0} writes/s in all");
    Ok(vec![
        Figure::new("saturation of three regions together", saturation, "writes/s"),
        Figure::new(format!("write p99 of one region alone, {load}"), alone_ms, "ms"),
        Figure::new(format!("write p99 in three regions, {load}"), together_ms, "ms"),
        Figure::new("write p99 with streams, times that of one region alone", together_ms / alone_ms, "").wanted(1.5),
    ])
}

/// Writes a second that all regions together can do.
fn saturation(plan: &Plan, regions: &[Region]) -> anyhow::Result<f64> {
    let stop = Stop::After { warm_up: plan.warm_up, measured: plan.measured / 2 };
    let rates = in_parallel(regions.iter().enumerate(), |(number, region)| {
        Ok(updates(plan, number, SATURATING_CONNECTIONS).run(&Target::of(region), stop, || {})?.rate())
    })?;
    Ok(rates.iter().sum())
}

/// The 99th percentile of writes in all regions, each with an equal part of the load.
fn p99_ms(plan: &Plan, regions: &[Region], total_per_s: f64) -> anyhow::Result<f64> {
    let loads = loads::begin(plan, regions, CONNECTIONS, total_per_s / regions.len() as f64)?;
    at(&mut loads::watch(plan, loads, plan.measured)?, 0.99).context("no write was due")
}
