//! Slots and their moves between shards, in JSON.

use serde::{Deserialize, Serialize};
use sojourn_core::region::{SlotMoves, WantedMove};

/// A move of slots from one shard to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotMove {
    /// Its number. Moves are carried out one after the other, in this order.
    pub number: u64,
    /// The number of the shard that has had the slots.
    pub from: u32,
    /// The number of the shard that gets them.
    pub to: u32,
    /// How many slots move.
    pub slots: u32,
    /// How many of them have not moved yet.
    pub left: u32,
    /// Whether the move was stopped: slots that have not moved yet stay in their shard.
    pub stopped: bool,
    /// Whether the move waits until no region of the world is failed over.
    #[serde(default)]
    pub waits: bool,
}

/// `POST /v1/slots/move`. `POST /v1/slots/plan` takes the same and only shows the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MoveSlots {
    /// The number of the shard that has the slots.
    pub from: u32,
    /// The number of the shard that gets them.
    pub to: u32,
    /// The first slot of the range.
    pub first: u16,
    /// The last slot of the range.
    pub last: u16,
}

/// The answer to `POST /v1/slots/move`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotsWanted {
    /// The number of the move.
    pub number: u64,
}

/// The answer to `POST /v1/slots/plan`: how many slots each shard has now, and would have after the move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotsPlan {
    /// By shard.
    pub shards: Vec<ShardSlots>,
}

/// How many slots a shard has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardSlots {
    /// The shard's number.
    pub shard: u32,
    /// How many it has now.
    pub now: u32,
    /// How many it would have after all planned moves, including this one.
    pub then: u32,
}

/// `POST /v1/slots/spread`. `POST /v1/slots/spread/plan` takes the same and only shows the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SpreadSlots {
    /// Over how many shards to distribute the slots.
    pub over: u32,
}

/// `POST /v1/slots/stop`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StopSlots {
    /// The number of the move.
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
