//! Starts and removes this node's replicas. A node holds the shards that the region has placed on it, and those whose
//! leader still counts on it.

use crate::region::{
    RegionNode,
    node::{Ended, WeakNode},
    rpc_messages,
    shards::Shard,
};
use sojourn_consensus::{
    peers::Lane,
    raft::RunningGroup,
    shard::{Proposer, Reads, Sessions, WriteError},
};
use sojourn_core::{Bug, NodeId, ShardId, change_feed::FeedId, placement::GroupName, region::RegionState};
use sojourn_proto::wire::{FORMAT_VERSION, encode};
use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

/// How often a node checks whether it holds the replicas that it should.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How long a leader may take to say whether this node is still in its group.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts and ends shards as the region places them, until the node is gone.
pub(crate) async fn run_replicas(node: WeakNode) {
    while let Some(node) = node.upgrade().filter(|node| !node.is_stopping()) {
        let mut agreed = node.host.system.machine().watch();
        let region = agreed.latest();
        if let Err(error) = node.reconcile(&region).await {
            node.end(Ended::Disk(error.to_string()));
        }
        drop((region, node));
        let _changed = tokio::time::timeout(LOOK_EVERY, agreed.changed()).await;
    }
}

impl RegionNode {
    async fn reconcile(&self, region: &RegionState) -> io::Result<()> {
        let this = self.host.options.node;
        if region.world != 0 {
            // The feed is named after the world, since log indexes start anew only if the region is founded anew, as
            // another world.
            let feed = FeedId(region.world as u64);
            self.host.shards.all().iter().for_each(|(_, held)| held.group.machine().name_feed(feed));
        }
        // The region counts a node's vote only if it has registered the node's disk.
        let admitted = region.members.get(&this).is_some_and(|member| member.disk == Some(self.host.options.disk));
        for (name, voters) in &region.placement {
            let GroupName::Shard(shard) = *name else { continue };
            let held = self.host.shards.get(shard);
            match (voters.contains(&this), held) {
                (true, None) if admitted => {
                    let is_founder = self.host.options.founder && region.as_founded.contains(name);
                    let held = self.start_shard(shard, is_founder.then(|| voters.clone())).await?;
                    held.group.machine().name_feed(FeedId(region.world as u64));
                }
                (false, Some(held)) => self.remove_replica(shard, &held).await?,
                (true, Some(_)) | (true | false, None) => {}
            }
        }
        Ok(())
    }

    /// Starts this node's replica of `shard` from what the disk has of it. With `founders`, a new group is bootstrapped.
    pub(crate) async fn start_shard(
        &self,
        shard: ShardId,
        founders: Option<BTreeSet<NodeId>>,
    ) -> io::Result<Arc<Shard>> {
        let (env, log, options) = (&self.host.env, &self.log, &self.host.options);
        let group = shard.0 + 1;
        let part = self.storage.part(group);
        let (notices, spawn) = (self.notices.clone(), env.spawn.clone());
        let sessions = Sessions::new(shard, options.region, 1, self.touch_intervals(), part, notices, spawn);
        let sessions = if options.is_followed { sessions } else { sessions.without_followers() };
        let sessions = Arc::new(sessions.plant(env, self.host.clock.clone()));
        let (parts, inbox) = (self.parts(group), &self.rpc_server.inbox);
        let group = match founders {
            Some(voters) => RunningGroup::bootstrap(parts, sessions, inbox, voters).await?,
            None => RunningGroup::start(parts, sessions, inbox).await?,
        };
        self.let_lead(&group);
        let reads = Reads::start(group.clone(), env.planted_bugs.has(Bug::ReadWithoutReadIndex));
        let (clock, bounds) = (self.host.clock.clone(), options.proposer.clone());
        let leases = self.host.leases.clone();
        let proposer = Proposer::start(env.clone(), clock, log.clone(), group.clone(), reads.clone(), leases, bounds);
        let (staleness, key_leases, extensions, geo_acks, use_counts, drain, is_committing_moves) = Default::default();
        let held = Shard {
            group,
            proposer,
            reads,
            staleness,
            key_leases,
            extensions,
            geo_acks,
            use_counts,
            drain,
            is_committing_moves,
        };
        Ok(self.host.shards.insert(shard, held))
    }

    /// Removes a replica that was moved to another node, once the shard's leader says that this node is no longer in
    /// the group. The leader is asked a second time after the replica has stopped to accept Raft calls. So it cannot
    /// have begun again to count on entries that are about to be erased.
    async fn remove_replica(&self, shard: ShardId, held: &Arc<Shard>) -> io::Result<()> {
        if !self.is_removed_from(shard).await {
            return Ok(());
        }
        let group = shard.0 + 1;
        self.rpc_server.inbox.remove(group);
        if !self.is_removed_from(shard).await {
            self.rpc_server.inbox.add(group, &held.group);
            return Ok(());
        }
        tracing::info!(shard = shard.0, "shard moved to other nodes; removing the local replica");
        self.host.shards.remove(shard);
        held.group.erase().await
    }

    /// Whether the shard's leader says that this node is not part of its group.
    async fn is_removed_from(&self, shard: ShardId) -> bool {
        let Some(lead) = self.route.find_leader(shard).await.filter(|lead| lead.node != self.host.options.node) else {
            return false;
        };
        let question = encode(&GroupName::Shard(shard));
        let answer =
            self.host.rpc.call(lead.node, Lane::Fast, rpc_messages::IS_OUT, &[&question], ANSWER_TIMEOUT).await;
        self.route.forwarded(shard, lead, FORMAT_VERSION, answer).unwrap_or(false)
    }

    /// At the shard's leader: whether `node` is certainly not in the shard's group.
    ///
    /// # Errors
    /// This node does not lead the shard.
    pub(crate) async fn is_out_here(&self, group: GroupName, node: NodeId) -> Result<bool, WriteError> {
        // Every member has a replica of the system group.
        let GroupName::Shard(shard) = group else { return Ok(false) };
        let figures = self.host.shards.confirmed(shard).await?.group.figures();
        if figures.leader != Some(figures.node) {
            return Err(WriteError::NotLeader);
        }
        Ok(!figures.changing() && !figures.voters.contains(&node) && !figures.learners.contains(&node))
    }
}
