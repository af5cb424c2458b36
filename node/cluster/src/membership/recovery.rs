//! Restarts a region from its surviving nodes after a majority of its disks is lost. Works on the files of a stopped node.
//!
//! Each group without a quorum gets a last log entry that makes its surviving replicas the only voters. If the system group is among
//! them, it also gets entries that remove the lost nodes, so that they are refused if they come back.

use crate::host::options::{SYSTEM_GROUP, is_shard};
use sojourn_consensus::{
    raft::{StoredReplica, encode_change},
    shard::decode_entry,
};
use sojourn_core::{
    NodeId, ShardId, Stamp,
    placement::GroupName,
    region::{RegionCommand, RegionState},
};
use sojourn_storage::{engine::Engine, log::Log};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
};

/// What a recovery means for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// It still has a quorum.
    Unaffected,
    /// It goes on from this node's replica, and those of other survivors.
    RecoveredHere,
    /// It goes on from the replicas of other survivors.
    RecoveredElsewhere,
    /// No replica is left.
    Lost,
}

/// The replicas on a stopped node. All methods block on the disk.
pub struct Survivor {
    /// The region's state with all entries that this node has logged.
    pub region: RegionState,
    format: u8,
    replicas: BTreeMap<GroupName, StoredReplica>,
}

impl Survivor {
    /// Reads the files.
    ///
    /// # Errors
    /// They cannot be read.
    pub async fn read(log: &Log, engine: &Arc<dyn Engine>) -> io::Result<Self> {
        let system = StoredReplica::read(log, engine.clone(), SYSTEM_GROUP).await?;
        let (format, region) = system.agreed_state().await?;
        let mut replicas = BTreeMap::from([(GroupName::System, system)]);
        for group in log.groups().into_iter().filter(|group| is_shard(*group)) {
            let replica = StoredReplica::read(log, engine.clone(), group).await?;
            replicas.insert(GroupName::Shard(ShardId(group - 1)), replica);
        }
        replicas.retain(|_, replica| !replica.members().is_empty());
        Ok(Self { region, format, replicas })
    }

    /// What becomes of each group without the `lost` nodes.
    pub fn fates(&self, lost: &BTreeSet<NodeId>) -> BTreeMap<GroupName, Fate> {
        let fate = |(group, voters): (&GroupName, &BTreeSet<NodeId>)| {
            let fate = match (self.replicas.get(group), voters.difference(lost).count()) {
                (Some(replica), _) if replica.has_quorum_without(lost) => Fate::Unaffected,
                (Some(_), _) => Fate::RecoveredHere,
                (None, 0) => Fate::Lost,
                (None, left) if 2 * left > voters.len() => Fate::Unaffected,
                (None, _) => Fate::RecoveredElsewhere,
            };
            (*group, fate)
        };
        self.region.placement.iter().map(fate).collect()
    }

    /// The nodes that a group of this node counts on, and that the region has removed already.
    pub fn former_members(&self) -> BTreeSet<NodeId> {
        let members = self.replicas.values().flat_map(StoredReplica::members);
        members.filter(|node| self.region.has_removed(*node)).collect()
    }

    /// When the last entry of a shard was proposed, if this node's log still has it.
    pub fn last_write(&self, shard: ShardId) -> Option<Stamp> {
        let proposal = self.replicas.get(&GroupName::Shard(shard))?.last_proposal()?;
        decode_entry(proposal).ok().map(|entry| entry.stamp)
    }

    /// Removes the `lost` nodes from the groups that have no quorum without them. It can be repeated after a crash.
    ///
    /// # Errors
    /// The error of the disk.
    pub async fn recover(self, this: NodeId, lost: &BTreeSet<NodeId>) -> io::Result<()> {
        let removals = lost.iter().map(|id| encode_change(self.format, &RegionCommand::RemoveMember { id: *id }));
        let removals = removals.collect::<Result<Vec<_>, _>>().map_err(io::Error::other)?;
        // The system group goes last: until then the lost nodes have names.
        for (group, replica) in self.replicas.into_iter().rev().filter(|(_, it)| !it.has_quorum_without(lost)) {
            let proposals = if group == GroupName::System { removals.clone() } else { Vec::new() };
            replica.remove_members(this, lost, proposals).await?;
        }
        Ok(())
    }
}
