//! The planner for reads of one key.

use super::{OrderedBy, Replica, ShardView};
use crate::{Key, RegionId, ShardId, Token};
use std::time::Duration;

/// The next step of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadStep {
    /// Answer as the primary, once [outdated leases](crate::key_leases::KeyLeases::outdated) are recalled.
    Serve,
    /// Answer from the replica, if that still has this version afterwards.
    ServeLeased(Token),
    /// Answer from the replica, which is at most this old.
    ServeReplica(Duration),
    /// Answer that the key is missing.
    Miss,
    /// Ask this primary.
    Forward(RegionId),
    /// Give the replica a moment to catch up with the reader, or else ask this primary.
    CatchUp(RegionId),
    /// Ask all regions.
    LookUp,
    /// The same, because the reader has seen a later session under this id than its primary has.
    Verify,
    /// Wait until the session's move from this home region has ended.
    AwaitArrival(RegionId),
    /// Wait until this home region has a primary, or fail.
    AwaitPrimary(RegionId),
    /// Send the read to another shard.
    Redirect(Option<ShardId>),
}

impl ReadStep {
    /// Whether it needs no other region.
    pub fn is_local(self) -> bool {
        matches!(self, Self::Serve | Self::ServeLeased(_) | Self::ServeReplica(_) | Self::Miss)
    }
}

/// The next step for a reader that has seen `token`.
pub fn plan_read(view: &impl ShardView, key: &Key, token: Option<Token>) -> ReadStep {
    let place = match view.place(key) {
        OrderedBy::Here | OrderedBy::Away(_) if view.may_be_collected(key) => OrderedBy::Unknown,
        place => place,
    };
    let is_replaced = |seen: Token| view.version(key).is_some_and(|known| seen.incarnation > known.incarnation);
    match place {
        OrderedBy::Here if token.is_some_and(is_replaced) => ReadStep::Verify,
        // An earlier primary may have committed the move, and the destination may have written since.
        OrderedBy::Here => view.frozen_home(key).map_or(ReadStep::Serve, ReadStep::AwaitArrival),
        // Not left to the shard's state: the slot may arrive before that is read, without a replica that is still in flight.
        OrderedBy::Astray(to) => ReadStep::Redirect(to),
        OrderedBy::Nobody(home) => ReadStep::AwaitPrimary(home),
        OrderedBy::Away(primary) => match view.replica(key, primary, token) {
            Replica::Leased(version) => ReadStep::ServeLeased(version),
            Replica::Fresh(age) => ReadStep::ServeReplica(age),
            Replica::Behind => ReadStep::CatchUp(primary),
            Replica::Stale => ReadStep::Forward(primary),
        },
        OrderedBy::Unknown if token.is_none_or(|token| token.ended) && view.absence(key).is_some() => ReadStep::Miss,
        OrderedBy::Unknown => ReadStep::LookUp,
    }
}
