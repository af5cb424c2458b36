//! The second phase of a move. This mirrors `move_commits.rs` of the cluster crate.

use crate::{
    interning::{Interned, cached, intern},
    shard::{KEY, Shard},
    streams,
    world::World,
};
use sojourn_core::{Bug, Op, RegionId, Stamp, request_routing::MoveQuorum, state::PendingMove};

/// The move that a shard's leader has announced, and for whose confirmations it waits.
pub type Announced = Option<Interned<PendingMove>>;

/// Announces a region's pending move, or commits it if the witnesses have confirmed the announcement.
pub fn advance(world: &mut World, at: RegionId) -> Option<()> {
    let region = world.regions[at];
    let pending = intern(pending_move(world, at)?);
    let is_announced = region.announced == Some(pending);
    if is_announced && !region.shard.state.plants.has(Bug::MovesWithoutWitnesses) {
        let to = region.shard.state.record(&KEY)?.next_home();
        let quorum = MoveQuorum::new(&region.view, at, (pending.home, to), KEY.namespace());
        quorum.lacking(|witness| streams::has_confirmed(world, at, witness)).is_none().then_some(())?;
    }
    world.regions[at].shard = cached((region.shard, pending, is_announced, world.now), log);
    world.regions[at].announced = (!is_announced).then_some(pending);
    Some(())
}

pub fn pending_move(world: &World, at: RegionId) -> Option<PendingMove> {
    world.regions[at].shard.state.pending_moves().next().map(|(_, pending)| pending)
}

fn log((shard, pending, commits, now): (Interned<Shard>, Interned<PendingMove>, bool, Stamp)) -> Interned<Shard> {
    let pending = *pending;
    shard.log(if commits { Op::CommitMove { pending } } else { Op::AnnounceMove { pending } }, now).0
}
