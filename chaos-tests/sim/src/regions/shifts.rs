//! Somebody who gives slots of every region other shards while all goes on.

use super::Regions;
use rand::{RngExt, rngs::StdRng};
use sojourn_cluster::{admin::AdminError, backend::Backend};
use sojourn_core::{
    ShardId,
    placement::plan_new_shards,
    region::{RegionCommand, RegionRefusal},
};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::sync::watch;

/// The longest pause between two wishes, in ms; and where slots move all the time.
const PAUSE_MS_MAX: u64 = 500;
const SHORT_PAUSE_MS_MAX: u64 = 40;

/// How many shards a region gains at most.
const ADDED_MAX: u32 = 2;

/// Asks for one slot after the other to be moved until told to end.
pub async fn run(regions: Arc<Regions>, mut rng: StdRng, end: watch::Receiver<bool>) {
    let pause_ms_max = if regions.plan.shifts_often() { SHORT_PAUSE_MS_MAX } else { PAUSE_MS_MAX };
    while !*end.borrow() {
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..=pause_ms_max))).await;
        // Each move restarts streams, and a rollback waits for a moment in which all of them are current.
        if regions.migration.is_completing.load(Ordering::Relaxed) {
            return;
        }
        let Some(session) = regions.catalog.to_read(&mut rng) else { continue };
        let number = rng.random_range(0..regions.all.len());
        let world = &regions.all[number];
        let shards = world.shard_count();
        if regions.plan.adds_shards() && shards < world.seat.shards + ADDED_MAX && rng.random_ratio(1, 3) {
            add_shard(&regions, number, &mut rng).await;
            continue;
        }
        let Some(running) = world.any(&mut rng).filter(|_| shards > 1) else { continue };
        let slot = session.key.slot();
        let from = running.node.store.region().slots.shard(slot);
        let to = ShardId((from.0 + rng.random_range(1..shards)) % shards);
        regions.history.ledger.note(format_args!("region {number} is asked to move {slot:?} from {from:?} to {to:?}"));
        let moved = running.spawn(|node| async move { node.operator.move_slots(from, to, (slot, slot)).await });
        regions.history.ledger.count(match moved.await {
            Ok(Ok(_)) if to.0 >= world.seat.shards => "slots to be moved to added shards",
            Ok(Ok(_)) => "slots to be moved",
            Ok(Err(AdminError::Refused(RegionRefusal::SlotMoves { .. }))) => "slots on their way already",
            Ok(Err(_)) | Err(_) => "slots not moved for lack of an answer",
        });
    }
}

/// Adds a shard without the operator's checks, so also amid faults. It gets single slots later: a full spread would outlast the run.
async fn add_shard(regions: &Regions, number: usize, rng: &mut StdRng) {
    let Some(running) = regions.all[number].any(rng) else { return };
    let Some(region) = running.node.host.agreed() else { return };
    let shards = plan_new_shards(&region, region.shard_count() + 1);
    // The checks rule out a shard that starts with too few replicas.
    if region.able_nodes().len() < region.members.len() {
        return;
    }
    regions.history.ledger.note(format_args!("region {number} is asked to add {shards:?}"));
    let added =
        running.spawn(|node| async move { node.store.change_region(RegionCommand::AddShards { shards }).await });
    if matches!(added.await, Ok(Ok(_))) {
        regions.history.ledger.count("shards added");
    }
}
