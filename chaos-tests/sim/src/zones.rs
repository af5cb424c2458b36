//! The zones of a region's machines, the loss of one, and the check that no group depends on one in the end.

use super::{
    faults::{self, Fault},
    world::World,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::{sync::Arc, time::Duration};

const ZONES: usize = 3;

/// The zone of a machine. Neighbours share one, so that five founders have to repair their first placement.
pub fn of(world: &World, machine: usize) -> Option<usize> {
    let founders = world.seat.nodes as usize;
    let founder = if machine < founders { machine } else { replaced(world) };
    world.plan.has_zones().then_some(founder * ZONES / founders)
}

/// The founder that the operator takes out. The spare machine is in its zone, or its drain could not finish.
pub fn replaced(world: &World) -> usize {
    StdRng::seed_from_u64(!world.plan.seed).random_range(0..world.seat.nodes as usize)
}

/// Cuts the power of a zone once, amid the other faults.
pub async fn lose_one(world: Arc<World>) {
    let mut rng = StdRng::seed_from_u64(world.plan.seed.rotate_left(32));
    tokio::time::sleep(world.plan.faults.mul_f64(rng.random_range(0.0..0.7))).await;
    let (zone, lasts) = (rng.random_range(0..ZONES), Duration::from_millis(rng.random_range(500..2_500)));
    world.ledger.note(format_args!("FAULT zone {zone} loses power for {lasts:?}"));
    world.ledger.count("zones lost");
    for machine in (0..world.machines.len()).filter(|machine| of(&world, *machine) == Some(zone)) {
        faults::bring_about(&world, Fault::Crash, machine, lasts, &mut rng);
    }
}

/// Reports each group of a settled region that has no majority outside some zone.
pub fn check(world: &World) {
    let Some(region) = world.region() else { return };
    for (group, voters) in &region.placement {
        for zone in 0..ZONES {
            let inside = voters.iter().filter(|voter| of(world, voter.0 as usize - 1) == Some(zone)).count();
            if 2 * inside >= voters.len() {
                world.ledger.violation("zones", format!("group {group} depends on zone {zone}: {voters:?}"));
            }
        }
    }
}
