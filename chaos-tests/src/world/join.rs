//! What writes in a region notice of a node that joins it while two other regions follow: replicas move to it by snapshot.
//!
//! The load is open and steady: a write that has to wait counts from when it was due.

use super::{
    Plan,
    loads::{VALUE_BYTES, create, updates},
};
use crate::{
    compare::Join,
    load::Values,
    scenario::{Figure, Figures},
};
use sojourn_test_kit::cluster::Cluster;
use std::time::Duration;

/// So many that a write hardly ever waits for a connection.
const CONNECTIONS: usize = 64;

/// The most that the slowest writes may take, times what they took before the node came.
const RATIO_WANTED_MAX: f64 = 3.0;

/// The longest that spreading may take.
const SPREAD_MAX: Duration = Duration::from_secs(600);

pub(super) fn run(plan: &Plan, world: &mut Cluster) -> Figures {
    // A node gets no sessions from a shard that has them all: the three nodes that it is on are enough.
    world.regions()[0].spread(SPREAD_MAX)?;
    create(plan, world, 0..plan.sessions, Values::new(VALUE_BYTES), CONNECTIONS)?;
    let (load, per_s, region) = (updates(plan, 0, CONNECTIONS), plan.operations_per_s, &mut world.regions_mut()[0]);
    let Join { before, joining, seconds, sessions, .. } =
        Join::under(load, per_s, region, plan.sessions, [plan.warm_up, plan.measured])?;
    let note = format!(
        "{per_s:.0} writes/s through the region's first three nodes, {sessions} sessions; it took {seconds:.1} s"
    );
    Ok(vec![
        Figure::new("write p99 before a node joins its region", before.p99_ms, "ms"),
        Figure::new("write p99 while replicas move to it", joining.p99_ms, "ms").note(note),
        Figure::new("write p99 while replicas move, times that before", joining.p99_ms / before.p99_ms, "")
            .wanted(RATIO_WANTED_MAX),
    ])
}
