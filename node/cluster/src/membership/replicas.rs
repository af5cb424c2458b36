//! Starts and removes this node's replicas. A node holds the shards that the region has placed on it, and those whose
//! leader still counts on it.

use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::{Ended, Host, options::is_shard, storage::LocalStorage},
    pipeline::route::ShardRouter,
    rpc::{Handlers, local},
    shards::Shard,
};
use sojourn_consensus::{
    raft::{RunningGroup, Watcher},
    shard::{Intervals, Notice, Proposer, Reads, Sessions, WriteError},
};
use sojourn_core::{
    Bug, NodeId, ShardId, change_feed::FeedId, placement::GroupName, policy::touch_interval_ms, region::RegionState,
};
use sojourn_storage::env::spawn;
use std::{collections::BTreeSet, io, sync::Arc, time::Duration};
use tokio::sync::broadcast;

/// How often a node checks whether it holds the replicas that it should.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How long a leader may take to say whether this node is still in its group.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts and removes replicas of shards.
pub(crate) struct Replicas {
    pub host: Arc<Host>,
    pub storage: Arc<LocalStorage>,
    pub route: Arc<ShardRouter>,
    pub notices: broadcast::Sender<Arc<Notice>>,
}

/// Keeps this node's replicas as the region places them.
pub(crate) struct ReplicaPlacement {
    pub replicas: Arc<Replicas>,
    pub region: Watcher<RegionState>,
}

impl Controller for ReplicaPlacement {
    const NAME: &'static str = "replica_placement";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY)
    }

    async fn wake(&mut self) {
        self.region.changed().await;
    }

    async fn step(&mut self) -> StepResult {
        let reconciled = self.replicas.reconcile(&self.region.latest()).await;
        reconciled.inspect_err(|error| self.replicas.host.end(Ended::Disk(error.to_string())))?;
        Ok(Next::Scheduled)
    }
}

impl Replicas {
    pub fn serve(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.on(local::IS_OUT, self, |replicas, group, reply| {
            let (replicas, from) = (replicas.clone(), reply.from);
            reply.spawn(async move { Ok(replicas.is_out_here(group, from).await) });
        });
    }

    /// Starts the shards on the disk in parallel. Each was placed on this node once; [`ReplicaPlacement`] finds out whether it still is.
    pub async fn start_stored(self: &Arc<Self>) -> io::Result<()> {
        let starting = self.storage.log.groups().into_iter().filter(|group| is_shard(*group)).map(|group| {
            let replicas = self.clone();
            spawn(async move { replicas.start_shard(ShardId(group - 1), None).await })
        });
        for started in starting.collect::<Vec<_>>() {
            started.await.map_err(io::Error::other)??;
        }
        Ok(())
    }

    /// Looks up how often touches are logged: by the namespace's policy, or else by the session's idle
    /// timeout.
    fn touch_intervals(&self) -> Intervals {
        let system = self.host.system.clone();
        Arc::new(move |namespace, idle_timeout_ms, since| {
            let region = system.machine().now();
            match region.namespaces.get(&namespace) {
                Some(namespace) => namespace.policy.longest_touch_interval_ms(idle_timeout_ms, since),
                None => touch_interval_ms(None, idle_timeout_ms),
            }
        })
    }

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
                    let is_founder = self.host.options.founder && region.as_founded.contains(name)
                        || region.forming.contains(&shard);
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
        let (env, log, options) = (&self.host.env, &self.storage.log, &self.host.options);
        let group = shard.0 + 1;
        let part = self.storage.engine.part(group);
        let (notices, spawn) = (self.notices.clone(), env.spawn.clone());
        let sessions = Sessions::new(shard, options.region, 1, self.touch_intervals(), part, notices, spawn);
        let sessions = if options.is_followed { sessions } else { sessions.without_followers() };
        let sessions = Arc::new(sessions.plant(env, self.host.clock.clone()));
        let (parts, inbox) = (self.storage.parts(group), &self.storage.inbox);
        let group = match founders {
            Some(voters) => RunningGroup::bootstrap(parts, sessions, inbox, voters).await?,
            None => RunningGroup::start(parts, sessions, inbox).await?,
        };
        self.host.let_lead(&group);
        let reads = Reads::start(group.clone(), env.planted_bugs.has(Bug::ReadWithoutReadIndex));
        let (clock, bounds) = (self.host.clock.clone(), options.proposer.clone());
        let leases = self.host.leases.clone();
        let proposer = Proposer::start(env.clone(), clock, log.clone(), group.clone(), reads.clone(), leases, bounds);
        let (staleness, key_leases, extensions, geo_acks, use_counts, drain, committing_moves) = Default::default();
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
            committing_moves,
            reconciled: Default::default(),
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
        self.storage.inbox.remove(group);
        if !self.is_removed_from(shard).await {
            self.storage.inbox.add(group, &held.group);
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
        self.route
            .forward(local::IS_OUT, (shard, lead), &GroupName::Shard(shard), ANSWER_TIMEOUT)
            .await
            .unwrap_or(false)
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
