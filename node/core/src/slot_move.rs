//! How a slot moves from one shard of a region to another while it is in use.
//!
//! The source goes through `Leaving → Frozen → gone`, the target through `Arriving → Serving`; each state is in that
//! shard's own log. The source keeps serving the slot while the target receives a snapshot of it and the changes
//! since. Then the source freezes the slot, which fixes its exact contents. The target adopts the slot only with
//! exactly these contents, and then serves it; the source drops its copy.
//!
//! The target's log decides. Whichever of *adopt* and *abandon* is logged there first is final for this move, and the
//! source drops or thaws the slot only after it has seen which. So wherever the procedure stops, one shard serves the
//! slot or can be made to, and never two. An arriving slot becomes subject to what the target has promised about
//! other home regions, so both shards must have made the same promises. A slot that was frozen when these promises
//! changed goes back.
//!
//! The region numbers the moves, and a shard remembers the last number that it settled, so repeated and late steps
//! change nothing. [`plan`] gives the next step, for any node that continues a move.
//!
//! Remembered answers to requests move with the slot. They keep their request ids, which cannot collide in the new
//! shard, because a node uses a different origin for each shard. Deadlines that only the old shard's leader knew are
//! covered by a grace period, as after a change of leader.

use crate::ids::{ShardId, Stamp};

/// The move of one slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SlotMove {
    /// Higher than the number of any earlier move of the slot.
    pub number: u64,
    /// The shard that serves the slot.
    pub from: ShardId,
    /// The shard that should serve it.
    pub to: ShardId,
}

/// A fingerprint of everything that belongs to a slot at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Contents {
    /// Over its records, tombstones, remembered answers and renames between shards.
    pub digest: u128,
    /// The last version sequence used in the slot.
    pub sequence: u64,
    /// The last stamp of the source's log: time never goes backwards in a slot.
    pub stamp: Stamp,
    /// Over the shard's rights and promises for all home regions; the promises have to hold on the new shard, too.
    pub rights: u64,
}

/// The state of a slot in one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SlotState {
    /// The shard does not have the slot.
    Away {
        /// The last move that was settled here; 0 for none.
        settled: u64,
    },
    /// The shard serves the slot.
    Serving {
        /// The last move that was settled here; 0 for none.
        settled: u64,
    },
    /// The shard serves the slot while another shard copies it.
    Leaving {
        /// The move.
        to: SlotMove,
        /// The last move that was settled here; 0 for none.
        settled: u64,
    },
    /// The shard stopped serving the slot, and waits until the target has adopted or abandoned it.
    Frozen {
        /// The move.
        to: SlotMove,
        /// The contents when it was frozen.
        contents: Contents,
    },
    /// The shard is receiving the slot and does not serve it yet.
    Arriving {
        /// The move.
        from: SlotMove,
        /// The last move that was settled here; 0 for none.
        settled: u64,
    },
}

/// A step of a move, logged by one of the two shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SlotStep {
    /// The source allows the target to copy the slot.
    Leave(SlotMove),
    /// The source stops serving the slot and fixes its contents.
    Freeze {
        /// The move.
        number: u64,
    },
    /// The source serves the slot again, because the target has abandoned the move.
    Thaw {
        /// The move.
        number: u64,
    },
    /// The source drops the slot, because the target has adopted it.
    Drop {
        /// The move.
        number: u64,
    },
    /// The target starts to receive the slot, from nothing.
    Arrive(SlotMove),
    /// The target starts to serve the slot, if it has exactly the frozen contents.
    Adopt {
        /// The move.
        number: u64,
        /// The contents that the source froze.
        contents: Contents,
    },
    /// The target gives the move up for good and drops what it has received.
    Abandon {
        /// The move.
        number: u64,
    },
}

/// Why a step was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SlotRefusal {
    /// The step was taken before, or does not fit the slot's current state.
    #[error("slot move: the migration step does not match the slot's state in this shard")]
    OutOfPlace,
    /// This move, or a later one, was settled here before.
    #[error("move {settled} of the slot has already been resolved in this shard")]
    Settled {
        /// The last move that was settled.
        settled: u64,
    },
    /// The shard does not act for its own region, or lacks writes of a home region that has changed hands.
    #[error(
        "the shard is not the primary for its own region, or is missing writes of another region; slots cannot move \
         until that is resolved"
    )]
    Unsettled,
    /// Only one of the two shards has logged a change of the right to act for a home region, or one logged it too
    /// late.
    #[error("the two shards disagree about the regions' primaries; the slot was not moved")]
    RightsDiffer,
    /// The received contents are not exactly the frozen ones.
    #[error("the received slot data does not match the frozen source; the remainder must be transferred first")]
    Differs,
}

impl SlotState {
    /// Whether the shard serves the slot.
    pub fn serves(&self) -> bool {
        match self {
            Self::Serving { .. } | Self::Leaving { .. } => true,
            Self::Away { .. } | Self::Frozen { .. } | Self::Arriving { .. } => false,
        }
    }

    /// The shard that probably serves the slot instead, for callers that ask this one.
    pub fn elsewhere(&self) -> Option<ShardId> {
        match self {
            Self::Frozen { to, .. } => Some(to.to),
            Self::Arriving { from, .. } => Some(from.from),
            Self::Away { .. } | Self::Serving { .. } | Self::Leaving { .. } => None,
        }
    }

    /// The last move that was settled here.
    pub fn settled(&self) -> u64 {
        match self {
            Self::Away { settled }
            | Self::Serving { settled }
            | Self::Leaving { settled, .. }
            | Self::Arriving { settled, .. } => *settled,
            // The current move is not settled, and the last one had a lower number.
            Self::Frozen { to, .. } => to.number.saturating_sub(1),
        }
    }

    /// The state after a step; `contents` is what the shard has of the slot when the step is applied.
    ///
    /// If the new state is [`SlotState::Away`], or the step is [`SlotStep::Arrive`], the shard drops what it has of the
    /// slot. If the step leads from [`SlotState::Arriving`] to [`SlotState::Serving`], the shard's clock and the slot's
    /// sequence continue from the frozen contents.
    ///
    /// # Errors
    /// The step does not fit the state, and changes nothing.
    pub fn after(self, step: SlotStep, contents: Contents) -> Result<Self, SlotRefusal> {
        let fresh = |number: u64| {
            let settled = self.settled();
            if number > settled { Ok(settled) } else { Err(SlotRefusal::Settled { settled }) }
        };
        match (step, self) {
            (SlotStep::Leave(to), Self::Serving { .. }) => {
                fresh(to.number).map(|settled| Self::Leaving { to, settled })
            }
            (SlotStep::Freeze { number }, Self::Leaving { to, .. }) if to.number == number => {
                Ok(Self::Frozen { to, contents })
            }
            (SlotStep::Thaw { number }, Self::Leaving { to, .. } | Self::Frozen { to, .. }) if to.number == number => {
                Ok(Self::Serving { settled: number })
            }
            // The slot has not started to leave, and now never will by this move.
            (SlotStep::Thaw { number }, Self::Serving { .. }) => {
                fresh(number).map(|_| Self::Serving { settled: number })
            }
            (SlotStep::Drop { number }, Self::Frozen { to, .. }) if to.number == number => {
                Ok(Self::Away { settled: number })
            }
            (SlotStep::Arrive(from), Self::Away { .. }) => {
                fresh(from.number).map(|settled| Self::Arriving { from, settled })
            }
            (SlotStep::Adopt { number, contents: frozen }, Self::Arriving { from, .. }) if from.number == number => {
                if contents.rights != frozen.rights {
                    Err(SlotRefusal::RightsDiffer)
                } else if contents == frozen {
                    Ok(Self::Serving { settled: number })
                } else {
                    Err(SlotRefusal::Differs)
                }
            }
            (SlotStep::Abandon { number }, Self::Arriving { from, .. }) if from.number == number => {
                Ok(Self::Away { settled: number })
            }
            // The slot has not started to arrive, and now never will by this move.
            (SlotStep::Abandon { number }, Self::Away { .. }) => fresh(number).map(|_| Self::Away { settled: number }),
            _misfit => Err(SlotRefusal::OutOfPlace),
        }
    }
}

/// What the driver of a move wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveGoal {
    /// Finish the move. The source freezes the slot when the target lacks at most `lag_max` changes.
    Move {
        /// The maximum number of missing changes.
        lag_max: u64,
    },
    /// Cancel the move, if that is still possible.
    GiveUp,
}

/// What to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Next {
    /// The source logs this step.
    AtSource(SlotStep),
    /// The target logs this step.
    AtTarget(SlotStep),
    /// Copy the snapshot, then the changes since.
    Copy,
    /// The move is finished, and this shard serves the slot.
    Over(ShardId),
}

/// The minimum number of slots that move together: one at a time would take long.
pub const SLOTS_TOGETHER_MIN: usize = 16;

/// The maximum number of slots that move together: all of them are frozen for a moment, and followers in other
/// regions have to copy them again.
pub const SLOTS_TOGETHER_MAX: usize = 256;

/// The target number of records in slots that move together: each record is read while its slot is frozen.
const RECORDS_TOGETHER: u64 = 1_024;

/// How many slots should move together next, if the last `slots` slots had this many records.
pub fn together(slots: usize, records: u64) -> usize {
    let each = records.div_ceil(slots.max(1) as u64).max(1);
    let next = usize::try_from(RECORDS_TOGETHER / each).unwrap_or(SLOTS_TOGETHER_MAX);
    next.clamp(SLOTS_TOGETHER_MIN, SLOTS_TOGETHER_MAX)
}

/// The next step of a move, from the states that both shards have logged. `lag` is the number of changes that the
/// target lacks, once it has the snapshot.
///
/// The states may be outdated by now: no step does harm if it comes late.
pub fn plan(moved: SlotMove, source: SlotState, target: SlotState, lag: Option<u64>, wish: MoveGoal) -> Next {
    let SlotMove { number, from, to } = moved;
    let abandoned = matches!(target, SlotState::Away { settled } if settled >= number);
    let begun = matches!(target, SlotState::Arriving { from, .. } if from.number == number);
    let is_near = matches!((lag, wish), (Some(lag), MoveGoal::Move { lag_max }) if lag <= lag_max);
    match source {
        SlotState::Serving { settled } if settled >= number => Next::Over(from),
        SlotState::Away { settled } if settled >= number => Next::Over(to),
        SlotState::Serving { .. } | SlotState::Leaving { .. } | SlotState::Frozen { .. } if abandoned => {
            Next::AtSource(SlotStep::Thaw { number })
        }
        SlotState::Frozen { contents, .. } if begun && wish != MoveGoal::GiveUp => match lag {
            Some(0) => Next::AtTarget(SlotStep::Adopt { number, contents }),
            Some(_) | None => Next::Copy,
        },
        SlotState::Frozen { .. } if matches!(target, SlotState::Serving { .. }) => {
            Next::AtSource(SlotStep::Drop { number })
        }
        SlotState::Serving { .. } | SlotState::Leaving { .. } | SlotState::Frozen { .. }
            if wish == MoveGoal::GiveUp =>
        {
            Next::AtTarget(SlotStep::Abandon { number })
        }
        SlotState::Serving { .. } => Next::AtSource(SlotStep::Leave(moved)),
        SlotState::Leaving { .. } | SlotState::Frozen { .. } if !begun => Next::AtTarget(SlotStep::Arrive(moved)),
        SlotState::Leaving { .. } if is_near => Next::AtSource(SlotStep::Freeze { number }),
        SlotState::Leaving { .. } | SlotState::Frozen { .. } => Next::Copy,
        // The source does not serve the slot, so there is nothing to move.
        SlotState::Away { .. } | SlotState::Arriving { .. } => Next::AtTarget(SlotStep::Abandon { number }),
    }
}

#[cfg(test)]
mod tests;
