//! Slots and their moves between shards, in JSON.

use serde::{Deserialize, Serialize};
use sojourn_core::region::{SlotMoves, WantedMove};

/// A move of slots between shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SlotMove {
    /// Move number. Moves run one at a time, in this order.
    pub number: u64,
    /// Source shard.
    pub from: u32,
    /// Target shard.
    pub to: u32,
    /// Slots in the move.
    pub slots: u32,
    /// Slots not yet moved.
    pub left: u32,
    /// Whether the move was stopped.
    pub stopped: bool,
    /// Whether the move is waiting until no region is failed over.
    #[serde(default)]
    pub waits: bool,
}

/// A range of slots to move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MoveSlots {
    /// Source shard.
    pub from: u32,
    /// Target shard.
    pub to: u32,
    /// First slot.
    pub first: u16,
    /// Last slot, inclusive.
    pub last: u16,
}

/// Identifies a slot move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "SlotMoveNumber"))]
pub struct SlotsWanted {
    /// Move number.
    pub number: u64,
}

/// Slot counts before and after.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SlotsPlan {
    /// By shard.
    pub shards: Vec<ShardSlots>,
}

/// One shard's slot count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ShardSlots {
    /// Shard number.
    pub shard: u32,
    /// Slots now.
    pub now: u32,
    /// Slots after all planned moves, including this one.
    pub then: u32,
}

/// A redistribution of all slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SpreadSlots {
    /// Number of shards.
    pub over: u32,
}

/// A higher number of shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AddShards {
    /// Number of shards afterwards, up to 256.
    pub total: u32,
}

/// The slot move to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StopSlots {
    /// Move number.
    pub number: u64,
}

impl SlotMove {
    /// All moves that are requested and not finished.
    pub(super) fn all(moves: &SlotMoves, waits: bool) -> Vec<Self> {
        let one = |(number, wanted): (&u64, &WantedMove)| Self {
            number: *number,
            from: wanted.from.0,
            to: wanted.to.0,
            slots: wanted.slots.into(),
            left: u32::try_from(wanted.left.len()).unwrap_or(u32::MAX),
            stopped: wanted.given_up,
            waits,
        };
        moves.wanted.iter().map(one).collect()
    }
}
