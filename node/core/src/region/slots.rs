//! Requested moves of slots between the region's shards, and their progress.
//!
//! Which shard serves a slot is decided by the shards' own logs (see [`crate::slot_move`]). The region's state holds
//! the requested moves and, once a move is done, the new shard of each slot. Moves are carried out one after the
//! other, in the order of their numbers.

#[cfg(test)]
mod tests;

use super::{RegionOutcome, RegionRefusal, RegionState};
use crate::{
    ids::{SLOTS, ShardId, Slot, SlotTable},
    placement::GroupName,
    slot_move::SlotMove,
};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of waiting moves; each is a range of slots.
pub const SLOT_MOVES_MAX: usize = 256;

/// The slot moves of a region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotMoves {
    /// The number of the latest move.
    pub last: u64,
    /// How often the slot table has changed.
    pub changes: u64,
    /// Unfinished moves, by number.
    pub wanted: BTreeMap<u64, WantedMove>,
}

/// A requested move of slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedMove {
    /// The shard that serves them.
    pub from: ShardId,
    /// The shard that should serve them.
    pub to: ShardId,
    /// The initial number of slots.
    pub slots: u16,
    /// The slots that are not finished.
    pub left: BTreeSet<Slot>,
    /// Whether the move was cancelled for slots that have not arrived yet.
    pub given_up: bool,
}

impl WantedMove {
    /// The move of each of these slots.
    pub fn of(&self, number: u64) -> SlotMove {
        SlotMove { number, from: self.from, to: self.to }
    }
}

/// Neighbouring slots that move between the same shards.
struct Span {
    from: ShardId,
    to: ShardId,
    first: u16,
    last: u16,
}

impl SlotMoves {
    /// The move that is being carried out.
    pub fn current(&self) -> Option<(u64, &WantedMove)> {
        self.wanted.first_key_value().map(|(number, wanted)| (*number, wanted))
    }
}

impl RegionState {
    /// The region's shards, in order.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.placement.keys().filter_map(|group| match group {
            GroupName::System => None,
            GroupName::Shard(shard) => Some(*shard),
        })
    }

    /// The shards that share the sessions, or are about to. Each of the others has one slot, and hardly any sessions.
    pub fn busy_shards(&self) -> BTreeSet<ShardId> {
        let mut slots: BTreeMap<ShardId, u32> = BTreeMap::new();
        for (first, last, shard) in self.slots.ranges() {
            *slots.entry(shard).or_default() += u32::from(last - first) + 1;
        }
        let busy = slots.into_iter().filter(|(_, slots)| *slots > 1).map(|(shard, _)| shard);
        busy.chain(self.slot_moves.wanted.values().map(|wanted| wanted.to)).collect()
    }

    pub(super) fn move_slots(
        &mut self,
        (from, to): (ShardId, ShardId),
        (first, last): (Slot, Slot),
    ) -> Result<RegionOutcome, RegionRefusal> {
        if self.slot_moves.wanted.len() >= SLOT_MOVES_MAX {
            return Err(RegionRefusal::SlotMovesWait);
        }
        for shard in [from, to] {
            if !self.placement.contains_key(&GroupName::Shard(shard)) {
                return Err(RegionRefusal::UnknownShard(shard));
            }
        }
        let slots: BTreeSet<Slot> = (first.number()..=last.number()).filter_map(Slot::new).collect();
        if from == to || slots.is_empty() {
            return Err(RegionRefusal::NoSlots);
        }
        for &slot in &slots {
            let shard = self.slots.shard(slot);
            if shard != from {
                return Err(RegionRefusal::SlotElsewhere { slot: slot.number(), shard });
            }
            if self.slot_moves.wanted.values().any(|wanted| wanted.left.contains(&slot)) {
                return Err(RegionRefusal::SlotMoves { slot: slot.number() });
            }
        }
        let on_their_way = self.slot_moves.wanted.values().filter(|wanted| wanted.from == from);
        let leaving = slots.len() + on_their_way.map(|wanted| wanted.left.len()).sum::<usize>();
        let held = self.slots.shards().iter().filter(|shard| **shard == from).count();
        // Requests to all shards are addressed to slots, so every shard needs one.
        if leaving >= held {
            return Err(RegionRefusal::LastSlots(from));
        }
        self.slot_moves.last += 1;
        let wanted = WantedMove { from, to, slots: slots.len() as u16, left: slots, given_up: false };
        self.slot_moves.wanted.insert(self.slot_moves.last, wanted);
        Ok(RegionOutcome::SlotMove(self.slot_moves.last))
    }

    /// Requests moves so that the first `over` shards share the slots evenly, and each of the others has one.
    pub(super) fn spread_slots(&mut self, over: u32) -> Result<RegionOutcome, RegionRefusal> {
        if let Some(slot) = self.slot_moves.wanted.values().find_map(|wanted| wanted.left.first()) {
            return Err(RegionRefusal::SlotMoves { slot: slot.number() });
        }
        let mut outcome = RegionOutcome::Done;
        for Span { from, to, first, last } in self.plan_spread(over)?.into_iter().take(SLOT_MOVES_MAX) {
            let slots = Slot::new(first).zip(Slot::new(last)).ok_or(RegionRefusal::NoSlots)?;
            outcome = self.move_slots((from, to), slots)?;
        }
        Ok(outcome)
    }

    /// Whether the slot table is already spread over the first `over` shards.
    pub fn is_spread(&self, over: u32) -> bool {
        self.plan_spread(over).is_ok_and(|moves| moves.is_empty())
    }

    /// The smallest set of moves after which the first `over` shards share the slots evenly.
    fn plan_spread(&self, over: u32) -> Result<Vec<Span>, RegionRefusal> {
        let shards: Vec<ShardId> = self.shards().collect();
        let count = u32::try_from(shards.len()).unwrap_or(u32::MAX);
        if !(1..=count).contains(&over) {
            return Err(RegionRefusal::Spread { shards: count });
        }
        let shared = u32::from(SLOTS) - (count - over);
        let due = |index: u32| if index < over { shared / over + u32::from(index < shared % over) } else { 1 };
        let due: BTreeMap<ShardId, u32> = shards.into_iter().zip((0..).map(due)).collect();
        let mut kept: BTreeMap<ShardId, u32> = BTreeMap::new();
        let mut spare = (0..SLOTS).zip(self.slots.shards()).filter(|(_, shard)| {
            let kept = kept.entry(**shard).or_default();
            *kept += 1;
            *kept > due.get(shard).copied().unwrap_or_default()
        });
        let mut moves: Vec<Span> = Vec::new();
        for (&to, &due) in &due {
            for (slot, &from) in spare.by_ref().take(due.saturating_sub(self.slots.count(to)) as usize) {
                match moves.last_mut() {
                    Some(span) if (span.from, span.to, span.last + 1) == (from, to, slot) => span.last = slot,
                    Some(_) | None => moves.push(Span { from, to, first: slot, last: slot }),
                }
            }
        }
        Ok(moves)
    }

    /// Records that the target shard now serves these slots.
    pub(super) fn serve_slots(&mut self, number: u64, slots: &BTreeSet<Slot>) {
        let Some(wanted) = self.slot_moves.wanted.get(&number) else { return };
        let came: BTreeSet<Slot> =
            wanted.left.intersection(slots).copied().filter(|slot| self.slots.shard(*slot) == wanted.from).collect();
        if !came.is_empty() {
            self.slots = self.slots.with(&came, wanted.to);
            self.slot_moves.changes += 1;
        }
    }

    /// Records that this move is finished for these slots. Slots that should have moved but stayed get a new move.
    pub(super) fn close_slots(&mut self, number: u64, slots: &BTreeSet<Slot>) {
        let Some(wanted) = self.slot_moves.wanted.get_mut(&number) else { return };
        let (table, from) = (&self.slots, wanted.from);
        let (closed, left): (BTreeSet<Slot>, _) = wanted.left.iter().partition(|slot| slots.contains(slot));
        wanted.left = left;
        let stayed: BTreeSet<Slot> = closed.into_iter().filter(|slot| table.shard(*slot) == from).collect();
        let again = WantedMove { slots: stayed.len() as u16, left: stayed, ..wanted.clone() };
        if wanted.left.is_empty() {
            self.slot_moves.wanted.remove(&number);
        }
        if !again.left.is_empty() && !again.given_up {
            self.slot_moves.last += 1;
            self.slot_moves.wanted.insert(self.slot_moves.last, again);
        }
    }

    pub(super) fn give_slots_up(&mut self, number: u64) -> Result<(), RegionRefusal> {
        let wanted = self.slot_moves.wanted.get_mut(&number).ok_or(RegionRefusal::UnknownSlotMove(number))?;
        wanted.given_up = true;
        Ok(())
    }
}

impl SlotTable {
    /// The table with these slots assigned to another shard.
    fn with(&self, slots: &BTreeSet<Slot>, shard: ShardId) -> Self {
        let mut shards = self.shards().to_vec();
        slots.iter().for_each(|slot| shards[usize::from(slot.number())] = shard);
        Self::from_shards(shards).unwrap_or_else(|| self.clone())
    }
}
