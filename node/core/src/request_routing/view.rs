//! What a shard's leader knows without asking another region: the planner's input.

use super::OrderedBy;
use crate::{Key, RegionId, Stamp, Token};
use std::time::Duration;

/// How a key's namespace is routed.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoutingPolicy {
    /// Absence leases decide which region may create a key.
    pub reserves_keys: bool,
    /// Keys may move because a request needs that.
    pub moves_keys: bool,
    /// Other areas may have sessions of which this shard has no replica.
    pub is_partial: bool,
}

/// The result of a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Location {
    /// This region is the key's primary.
    At(RegionId),
    /// No region has a record, or none that [replaces the tombstone](ShardView::may_be_replaced).
    Missing,
    /// None of the regions that answered has one.
    Uncertain,
    /// This region has a pinned tombstone, and one that did not answer may have a later session.
    UncertainEnd(RegionId),
    /// The lookup failed. Only a write that replaces the session anyway goes on.
    Unanswered,
}

/// Whether the local replica of another region's session may answer a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replica {
    /// Under a read lease, while it has this version.
    Leased(Token),
    /// It is at most this old.
    Fresh(Duration),
    /// Soon: the reader has seen a later version.
    Behind,
    /// It may not.
    Stale,
}

/// A trait, because some answers are too costly to compute for every request. The defaults describe a cluster without failovers,
/// moves, minted ids and areas.
pub trait ShardView {
    /// This region.
    fn here(&self) -> RegionId;

    /// The time by the shard's clock.
    fn now(&self) -> Stamp;

    /// See [`RoutingPolicy`].
    fn policy(&self, key: &Key) -> RoutingPolicy;

    /// See [`super::route`].
    fn place(&self, key: &Key) -> OrderedBy;

    /// The version of the local record.
    fn version(&self, key: &Key) -> Option<Token>;

    /// The state of the replica of a session of `primary`, for a reader that has seen `token`.
    fn replica(&self, key: &Key, primary: RegionId, token: Option<Token>) -> Replica;

    /// Whether an unknown key counts as missing without a lookup, by an absence lease or by fresh replicas.
    fn absence(&self, key: &Key) -> Option<Location>;

    /// Whether the replicas of all live regions are fresh.
    fn has_fresh_replicas(&self, _key: &Key) -> bool {
        true
    }

    /// The primary of a key with this `home`, if it has one now.
    fn primary(&self, home: RegionId, _key: &Key) -> Option<RegionId> {
        Some(home)
    }

    /// The home region of a session that is frozen for a move.
    fn frozen_home(&self, _key: &Key) -> Option<RegionId> {
        None
    }

    /// The home region of a key that has moved, or is moving, and was not seen at its destination yet.
    fn in_transit(&self, _key: &Key) -> Option<RegionId> {
        None
    }

    /// Whether the record is a tombstone that other regions may have collected.
    fn may_be_collected(&self, _key: &Key) -> bool {
        false
    }

    /// Whether the record is a tombstone, and another area may have used its id again without being able to ask for it.
    fn may_be_replaced(&self, _key: &Key) -> bool {
        false
    }

    /// The home region that a minted id states.
    fn minted_in(&self, _key: &Key) -> Option<RegionId> {
        None
    }

    /// The region of another area in which the session was found within the last second.
    fn found_lately(&self, _key: &Key) -> Option<RegionId> {
        None
    }

    /// Whether residency lets `region` hold a session with this `home`.
    fn may_hold(&self, _region: RegionId, _key: &Key, _home: RegionId) -> bool {
        true
    }

    /// Whether the key's namespace refuses requests between this region and `other`.
    fn refuses(&self, _key: &Key, _other: RegionId) -> bool {
        false
    }
}
