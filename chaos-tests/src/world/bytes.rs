//! Bytes that cross between two regions for each write of 1 KiB in one of them, both directions together: what is told, asked
//! and acknowledged at a steady rate of writes.

use super::{
    Plan, Row,
    loads::{VALUE_BYTES, until_followed},
};
use crate::{
    load::{Keys, Load, Operation, Target, Values, steady},
    process::World,
};
use anyhow::Context;
use std::{thread, time::Duration};

/// What a write of that size may cost on the way to another region: 1.2 KiB.
const BYTES_WANTED_MAX: f64 = 1.2 * 1024.0;

const CONNECTIONS: usize = 32;

pub(super) fn run(plan: &Plan, world: &World) -> anyhow::Result<Vec<Row>> {
    let mut written = 0;
    let mut measure = |values: Values| {
        let (before, first) = (world.bytes_between(0, 1), written);
        let load = Load { operation: Operation::Create, keys: Keys::Counting(first), values, connections: CONNECTIONS };
        let going = steady(Target::of(&world.regions()[0]), load, plan.operations_per_s)?;
        thread::sleep(Duration::from_secs_f64(plan.counted_writes as f64 / plan.operations_per_s));
        let count = going.end()?.len() as u64;
        written += count;
        until_followed(world, written)?;
        Ok::<_, anyhow::Error>((world.bytes_between(0, 1) - before) as f64 / count as f64)
    };
    let measured =
        measure(Values::random(VALUE_BYTES)).and_then(|random| Ok((random, measure(Values::varied(VALUE_BYTES))?)));
    let (random, express) = measured.with_context(|| world.tails())?;
    let note = format!("{:.0} writes/s in one region, keys of 37 bytes", plan.operations_per_s);
    let row = |values: &str, bytes| {
        let what = format!("bytes to and from each other region per 1 KiB write, {values}");
        Row::new("bytes", what, bytes, "bytes").note(note.clone())
    };
    Ok(vec![
        row("incompressible values", random).wanted(BYTES_WANTED_MAX),
        row("values as express-session writes them", express).wanted(BYTES_WANTED_MAX),
    ])
}
