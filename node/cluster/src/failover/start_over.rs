//! How this region returns by copy, once its writes are settled: it drops all that it has and copies what the others
//! have. Why it does is in [`WayBack`](sojourn_core::control::WayBack).
//!
//! Dropping may be repeated, for example by the next leader of the system group: nothing is copied before the world has
//! agreed that everything is dropped. Copying is left to the followers of change streams, which start with a copy
//! because they have no cursor any more.

use super::driver::Driver;
use crate::{control::undone::Undone, pipeline::shard_report::ShardReport};
use sojourn_core::{
    Op, RegionId, ShardId,
    control::{ControlState, Region, Step},
};
use std::collections::{BTreeMap, BTreeSet};

/// How many commands are sent at once. Each drops a limited number of sessions.
const COMMANDS_AT_ONCE: usize = 8;

impl Driver {
    /// Drops all sessions of this region, then reports that.
    pub(crate) async fn start_over(
        &self,
        world: &ControlState,
        own: &Region,
        shards: &BTreeMap<ShardId, ShardReport>,
    ) -> Result<(), Undone> {
        if world.regions.values().any(|home| home.id != own.id && home.is_unsettled(own.id)) {
            // What this region wrote while it acted for another one has to be settled first.
            return Err(Undone::NotYet(own.id));
        }
        for shard in shards.keys() {
            while self.write(*shard, Op::StartOver, COMMANDS_AT_ONCE).await? > 0 {}
            // There is nothing left that must not be replaced before it is settled.
            self.write(*shard, Op::CaughtUp { home: own.id, epoch: own.epoch }, 1).await?;
        }
        tracing::info!("other regions purged tombstones while this region was unreachable; starting a full resync");
        self.step(own.id, own.epoch, Step::Emptied).await
    }

    /// Reports that this region may take over again, once it has a copy of every region that is there.
    pub(crate) async fn finish_copy(
        &self,
        world: &ControlState,
        own: &Region,
        shards: &BTreeMap<ShardId, ShardReport>,
    ) -> Result<(), Undone> {
        let others = world.regions.values().filter(|other| other.id != own.id && other.is_waited_for() && !other.away);
        let others: BTreeSet<RegionId> = others.map(|other| other.id).collect();
        match shards.values().find_map(|standing| lacking(standing, &others)) {
            Some(region) => Err(Undone::NotYet(region)),
            None => self.step(own.id, own.epoch, Step::Reconciled).await,
        }
    }
}

/// A region of which a shard has no complete copy.
fn lacking(standing: &ShardReport, others: &BTreeSet<RegionId>) -> Option<RegionId> {
    others.iter().copied().find(|region| {
        let mut theirs = standing.followed.iter().filter(|(source, _)| source.region == *region).peekable();
        theirs.peek().is_none() || theirs.any(|(_, progress)| progress.cursor.is_none())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{
        Slot, SlotSet,
        change_feed::FeedCursor,
        change_stream::{Progress, Source},
    };

    const EU: RegionId = RegionId(1);
    const APAC: RegionId = RegionId(2);

    #[test]
    fn a_copy_is_complete_once_every_region_was_copied() {
        let (eu, apac) = (EU, APAC);
        let source = |region| Source { region, shard: ShardId(0) };
        let slots = SlotSet::of_slots([Slot::default()]);
        let copied = Progress { cursor: Some(FeedCursor::default()), slots, ..Progress::default() };
        let mut standing = ShardReport { followed: [(source(eu), copied.clone())].into(), ..ShardReport::default() };
        let others = BTreeSet::from([eu, apac]);
        assert_eq!(lacking(&standing, &others), Some(apac), "nothing has come of it");
        standing.followed.insert(source(apac), Progress::default());
        assert_eq!(lacking(&standing, &others), Some(apac), "its first page is on its way");
        standing.followed.insert(source(apac), copied);
        assert_eq!(lacking(&standing, &others), None);
    }
}
