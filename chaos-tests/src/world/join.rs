//! What writes in a region notice of a node that joins it while two other regions follow: replicas move to it by snapshot.
//!
//! The load is open and steady: a write that has to wait counts from when it was due.

use super::{
    Plan,
    loads::{VALUE_BYTES, create, updates},
};
use crate::{
    load::{Delays, Going, Target, Values, steady},
    scenario::{Figure, Figures},
};
use sojourn_test_kit::{client::admin::is_spread, cluster::Cluster, wait_until};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// So many that a write hardly ever waits for a connection.
const CONNECTIONS: usize = 64;

/// The most that the slowest writes may take, times what they took before the node came.
const RATIO_WANTED_MAX: f64 = 3.0;

/// The longest that joining may take.
const JOIN_MAX: Duration = Duration::from_secs(600);

pub(super) fn run(plan: &Plan, world: &mut Cluster) -> Figures {
    // A node gets no sessions from a shard that has them all: the three nodes that it is on are enough.
    let region = &world.regions()[0];
    region.spread(JOIN_MAX)?;
    create(plan, world, 0..plan.sessions, Values::new(VALUE_BYTES), CONNECTIONS)?;
    let going = steady(Target::of(region), updates(plan, 0, CONNECTIONS), plan.operations_per_s)?;
    let watched = watch(plan, world, &going);
    let (done, (begun, added, spread)) = (going.end()?, watched?);
    let (before, joining) = (Delays::of(&done, begun, added)?, Delays::of(&done, added, spread)?);
    let note = format!(
        "{:.0} writes/s through the region's first three nodes, {} sessions; it took {:.1} s",
        plan.operations_per_s,
        plan.sessions,
        (spread - added).as_secs_f64()
    );
    Ok(vec![
        Figure::new("write p99 before a node joins its region", before.p99_ms, "ms"),
        Figure::new("write p99 while replicas move to it", joining.p99_ms, "ms").note(note),
        Figure::new("write p99 while replicas move, times that before", joining.p99_ms / before.p99_ms, "")
            .wanted(RATIO_WANTED_MAX),
    ])
}

/// From when on was measured, when the node came, and when it had its part.
fn watch(plan: &Plan, world: &mut Cluster, load: &Going) -> anyhow::Result<(Instant, Instant, Instant)> {
    sleep(plan.warm_up);
    let begun = Instant::now();
    sleep(plan.measured);
    let added = Instant::now();
    world.regions_mut()[0].add_node()?;
    let region = &world.regions()[0];
    wait_until("replicas and leads on the new node", JOIN_MAX, || {
        load.has_failed() || region.status().is_ok_and(|status| is_spread(&status))
    })?;
    Ok((begun, added, Instant::now()))
}
