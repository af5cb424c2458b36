//! The loads under which a world is measured.

use super::Plan;
use crate::{
    load::{Going, Keys, Load, Operation, Target, Values, steady, took_ms},
    sites::configure,
};
use sojourn_test_kit::{
    client::{admin::AGREED_MAX, resp::Reply},
    cluster::{Cluster, Region},
    wait_until,
};
use std::{
    ops::Range,
    thread::sleep,
    time::{Duration, Instant},
};

pub(super) const VALUE_BYTES: usize = 1024;

/// Writes to the sessions of one region. Each has its own: those of another one would be written there.
pub(super) fn updates(plan: &Plan, region: usize, connections: usize) -> Load {
    let first = region as u64 * plan.sessions;
    Load::new(Operation::Update, Keys::Uniform(first..first + plan.sessions), VALUE_BYTES, connections)
}

/// Begins those of all regions, so many a second in each.
pub(super) fn begin(plan: &Plan, regions: &[Region], connections: usize, per_s: f64) -> anyhow::Result<Vec<Going>> {
    let begin = |(number, region)| steady(Target::of(region), updates(plan, number, connections), per_s);
    regions.iter().enumerate().map(begin).collect()
}

/// Creates about these sessions in the first region at the plan's rate, and waits until all regions have them. Returns their number.
pub(super) fn create(
    plan: &Plan,
    world: &Cluster,
    sessions: Range<u64>,
    values: Values,
    connections: usize,
) -> anyhow::Result<u64> {
    let load =
        Load { operation: Operation::Create, keys: Keys::Counting(sessions.start), values, connections, pipeline: 1 };
    let going = steady(Target::of(&world.regions()[0]), load, plan.operations_per_s)?;
    sleep(Duration::from_secs_f64((sessions.end - sessions.start) as f64 / plan.operations_per_s));
    let count = going.end()?.len() as u64;
    until_followed(world, sessions.start + count)?;
    Ok(count)
}

/// Lets loads warm up and go on for a while, and ends them. How long those operations took that were due meanwhile, in ms.
pub(super) fn watch(plan: &Plan, loads: Vec<Going>, time: Duration) -> anyhow::Result<Vec<f64>> {
    sleep(plan.warm_up);
    let from = Instant::now();
    sleep(time);
    end(loads, from..Instant::now())
}

/// Ends loads. How long those operations took that were due in a time, in ms.
pub(super) fn end(loads: Vec<Going>, due: Range<Instant>) -> anyhow::Result<Vec<f64>> {
    let done = loads.into_iter().map(Going::end).collect::<anyhow::Result<Vec<_>>>()?;
    Ok(took_ms(&done.concat(), due))
}

/// Measures with `consistency = bounded`. In `strong`, the default, a read of another region's session usually asks that region, so it
/// says nothing about the local replica.
pub(super) fn with_replica_reads<T>(world: &Cluster, measure: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    // Sessions that are read from another region would move there.
    configure(world, &[("consistency", "bounded"), ("travel", "false")])?;
    let measured = measure()?;
    configure(world, &[("consistency", "strong")])?;
    Ok(measured)
}

/// Waits until every region knows so many sessions.
pub(super) fn until_followed(world: &Cluster, sessions: u64) -> anyhow::Result<()> {
    world.regions().iter().try_for_each(|region| until_known(region, sessions))
}

/// The same for one region.
pub(super) fn until_known(region: &Region, sessions: u64) -> anyhow::Result<()> {
    let (mut client, wanted) = (region.first().connect()?, Reply::Int(i64::try_from(sessions)?));
    let what = format!("{} to know {sessions} sessions", region.name());
    wait_until(&what, AGREED_MAX, || client.say("DBSIZE").is_ok_and(|known| known == wanted))
}
