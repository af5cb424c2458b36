//! Adds shards to a running region. They start without slots; [`crate::state::ShardSeed`] prepares them for their first ones.

use super::{RegionCommand, RegionRefusal, RegionState};
use crate::{
    ids::{NodeId, ShardId},
    placement::{GroupName, plan_new_shards},
};
use std::collections::{BTreeMap, BTreeSet};

/// The most shards of a region.
pub const SHARDS_MAX: u32 = 256;

impl RegionState {
    /// The number of shards, with or without slots.
    pub fn shard_count(&self) -> u32 {
        self.shards().last().map_or(0, |last| last.0 + 1)
    }

    /// The commands that are still needed for `count` shards to share the slots. An interrupted growth is resumed by planning again.
    ///
    /// # Errors
    /// The number is out of range, or slots are moving for another purpose.
    pub fn plan_growth(&self, count: u32) -> Result<Vec<RegionCommand>, RegionRefusal> {
        if !(self.shard_count()..=SHARDS_MAX).contains(&count) {
            return Err(RegionRefusal::ShardCount { shards: self.shard_count() });
        }
        let mut moved = self.clone();
        for (number, wanted) in self.slot_moves.wanted.iter().filter(|(_, wanted)| !wanted.given_up) {
            moved.serve_slots(*number, &wanted.left);
        }
        if moved.is_spread(count) {
            return Ok(Vec::new());
        }
        if let Some(slot) = self.slot_moves.wanted.values().find_map(|wanted| wanted.left.first()) {
            return Err(RegionRefusal::SlotMoves { slot: slot.number() });
        }
        let shards = plan_new_shards(self, count);
        let add = (!shards.is_empty()).then_some(RegionCommand::AddShards { shards });
        Ok(add.into_iter().chain([RegionCommand::SpreadSlots { over: count }]).collect())
    }

    pub(super) fn add_shards(&mut self, mut shards: BTreeMap<ShardId, BTreeSet<NodeId>>) -> Result<(), RegionRefusal> {
        let count = self.shard_count();
        let added = shards.split_off(&ShardId(count));
        if added.keys().map(|shard| shard.0).ne((count..SHARDS_MAX).take(added.len())) {
            return Err(RegionRefusal::ShardCount { shards: count });
        }
        let able = self.able_nodes();
        if added.values().any(|voters| voters.is_empty() || !voters.is_subset(&able)) {
            return Err(RegionRefusal::Placement);
        }
        self.forming.extend(added.keys());
        self.placement.extend(added.into_iter().map(|(shard, voters)| (GroupName::Shard(shard), voters)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SlotTable, placement::plan_place, region::RegionOutcome, samples::region};

    #[test]
    fn growth_resumes_after_each_command_and_ignores_duplicates() {
        let mut region = RegionState { slots: SlotTable::even(4), ..region(6, 4) };
        region.zones.by_node = (1..).map(NodeId).zip("aabbcc".chars().map(String::from)).collect();
        let commands = region.plan_growth(8).expect("a plan");
        for (done, command) in (1..).zip(&commands) {
            region.apply(command.clone());
            assert_eq!(region.plan_growth(8).expect("a plan"), commands[done..]);
        }
        assert!((4..8).all(|shard| region.zones.is_safe(&region.placement[&GroupName::Shard(ShardId(shard))])));
        region.apply(RegionCommand::ShardsFormed { shards: region.forming.clone() });
        let before = region.clone();
        assert_eq!((region.apply(commands[0].clone()), &region), (RegionOutcome::Done, &before));
        assert!(matches!(region.plan_growth(9), Err(RegionRefusal::SlotMoves { .. })));
        for count in [0, 7, SHARDS_MAX + 1] {
            assert_eq!(region.plan_growth(count), Err(RegionRefusal::ShardCount { shards: 8 }));
        }
    }

    #[test]
    fn a_shard_keeps_its_first_voters_until_it_has_formed() {
        let mut region = region(6, 1);
        region.apply(RegionCommand::AddShards { shards: plan_new_shards(&region, 2) });
        region.apply(RegionCommand::RemoveMember { id: NodeId(6) });
        assert_eq!(plan_place(&region, &BTreeSet::new()), None);
        region.apply(RegionCommand::ShardsFormed { shards: [ShardId(1)].into() });
        assert!(plan_place(&region, &BTreeSet::new()).is_some());
    }
}
