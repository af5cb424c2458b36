//! Bytes that cross between two regions for each write of 1 KiB in one of them, both directions together: what is told, asked
//! and acknowledged at a steady rate of writes.

use super::{
    Plan,
    loads::{VALUE_BYTES, create},
};
use crate::{
    load::Values,
    scenario::{Figure, Figures},
};
use sojourn_test_kit::cluster::Cluster;

/// What a write of that size may cost on the way to another region: 1.2 KiB.
const BYTES_WANTED_MAX: f64 = 1.2 * 1024.0;

const CONNECTIONS: usize = 32;

pub(super) fn run(plan: &Plan, world: &Cluster) -> Figures {
    let note = format!("{:.0} writes/s in one region, keys of 37 bytes", plan.operations_per_s);
    let mut written = 0;
    let mut measure = |kind: &str, values: Values| {
        let before = world.bytes_between(0, 1);
        let count = create(plan, world, written..written + plan.counted_writes, values, CONNECTIONS)?;
        written += count;
        let bytes = (world.bytes_between(0, 1) - before) as f64 / count as f64;
        let what = format!("bytes to and from each other region per 1 KiB write, {kind}");
        anyhow::Ok(Figure::new(what, bytes, "bytes").wanted(BYTES_WANTED_MAX).note(&note))
    };
    Ok(vec![
        measure("incompressible values", Values::random(VALUE_BYTES))?,
        measure("values as express-session writes them", Values::varied(VALUE_BYTES))?,
    ])
}
