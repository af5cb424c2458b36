//! Spreads the leaderships evenly over the running nodes, slowly and without flapping.
//!
//! Which node should lead a shard follows from the placement and from which nodes are ready, so all nodes come to the
//! same answer. A leader transfers a shard only after two checks in a row had the same result, one shard at a time,
//! and then leaves that shard alone for a while. A shard that another node is copying keeps its leader, and so does one whose
//! copies stand in for a silent region: only that leader knows how old they are.

use crate::{host::Host, rpc::messages::status::NodeStatus, status::Reporter};
use sojourn_consensus::raft::FollowerFigures;
use sojourn_core::{
    NodeId, ShardId,
    clock::is_off,
    placement::{GroupName, plan_leaders},
    region::{Member, RegionState},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// How often a node checks whether it leads the shards that it should.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How long a shard is left alone after this node tried to transfer it.
const REST: Duration = Duration::from_secs(10);

/// For how long a node that copies a shard may be silent until the shard no longer keeps its leader for it.
const SILENT_MAX: Duration = Duration::from_secs(60);

/// How old the copies of a silent region are while their shard keeps its leader: for as long as degraded sessions use them.
const STANDING_IN: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(15 * 60);

/// What a node remembers between checks.
pub(crate) struct Balance {
    host: Arc<Host>,
    reporter: Arc<Reporter>,
    looked: Option<Instant>,
    wished: Option<(ShardId, NodeId)>,
    resting: BTreeMap<ShardId, Instant>,
    /// When a node that copies a shard last answered this one, which leads it; at first, when it was to begin.
    copied: BTreeMap<ShardId, Instant>,
}

impl Balance {
    pub fn new(host: Arc<Host>, reporter: Arc<Reporter>) -> Self {
        Self { host, reporter, looked: None, wished: None, resting: BTreeMap::new(), copied: BTreeMap::new() }
    }

    /// Transfers one leadership, if two checks in a row say that another node should have it. A node that is being
    /// drained, or whose clock is wrong or data corrupt, transfers all of them at once. So does one whose log is full.
    pub async fn look(&mut self) {
        let region = self.host.region();
        let is_draining = region.members.get(&self.host.options.node).is_some_and(|member| member.draining);
        if is_draining
            || self.host.clocks.apart_ms(self.host.options.node).is_some()
            || self.host.env.corruption.reason().is_some()
        {
            return self.transfer_all_leaderships(&region, |_| true).await;
        }
        if self.looked.is_some_and(|looked| looked.elapsed() < LOOK_EVERY) {
            return;
        }
        self.looked = Some(Instant::now());
        if self.reporter.is_log_full() {
            return self.transfer_to_nodes_with_space(&region).await;
        }
        self.resting.retain(|_, since| since.elapsed() < REST);
        let wish = self.wish(&region).await;
        match wish {
            Some((shard, to)) if wish == self.wished => {
                self.wished = None;
                self.give(shard, to).await;
            }
            Some(_) | None => self.wished = wish,
        }
    }

    /// Notes which shards are copied, and returns those that this node leads and may give away. While one is copied, it stays: a new leader would begin anew.
    pub fn note_copies(&mut self) -> Vec<ShardId> {
        let before = std::mem::take(&mut self.copied);
        let mut movable = Vec::new();
        for (id, shard) in self.host.shards.led() {
            let figures = shard.group.figures();
            if !figures.learners.is_empty() {
                let answers = |node: &NodeId| figures.followers.get(node).is_some_and(FollowerFigures::lives);
                let silent_since = before.get(&id).copied().filter(|_| !figures.learners.iter().any(answers));
                self.copied.insert(id, silent_since.unwrap_or_else(Instant::now));
            }
            let is_copied = self.copied.get(&id).is_some_and(|answered| answered.elapsed() < SILENT_MAX);
            if !figures.changing() && !is_copied {
                movable.push(id);
            }
        }
        movable
    }

    async fn wish(&mut self, region: &RegionState) -> Option<(ShardId, NodeId)> {
        let mut led = self.note_copies();
        led.retain(|shard| {
            let copies = self.host.shards.get(*shard).and_then(|shard| shard.updated_staleness());
            let stands_in = |age_ms: &u64| STANDING_IN.contains(&Duration::from_millis(*age_ms));
            copies.is_none_or(|copies| !copies.ages_ms().values().any(stands_in))
        });
        let is_right = |member: &Member| self.host.clocks.apart_ms(member.id).is_none();
        let members = || {
            let stays = |member: &&Member| member.disk.is_some() && !member.draining && is_right(member);
            region.members.values().filter(stays)
        };
        let elsewhere = |able: &BTreeSet<NodeId>| {
            let leaders = plan_leaders(&region.placement, able);
            let misplaced = led.iter().filter(|shard| !self.resting.contains_key(*shard));
            let mut misplaced = misplaced.filter_map(|shard| Some((*shard, *leaders.get(shard)?)));
            misplaced.find(|(_, leader)| *leader != self.host.options.node)
        };
        // If this node leads the right shards even when all members are taken to be ready, their status need not be
        // asked for.
        elsewhere(&members().map(|member| member.id).collect())?;
        let status = self.reporter.status().await;
        let ready = |id: &NodeId| status.members.get(id).and_then(|m| m.node.as_ref()).is_some_and(may_lead);
        let (shard, to) = elsewhere(&members().map(|member| member.id).filter(ready).collect())?;
        // It would refuse all requests.
        let lacks_lease = |id: &NodeId| Some(status.members.get(id)?.node.as_ref()?.lacks_lease);
        (!lacks_lease(&to)? || lacks_lease(&self.host.options.node)?).then_some((shard, to))
    }

    async fn give(&mut self, shard: ShardId, to: NodeId) {
        match self.host.transfer_here(GroupName::Shard(shard), to).await {
            Ok(()) => tracing::info!(shard = shard.0, to = to.0, "transferred leadership to balance leaders"),
            Err(error) => {
                tracing::debug!(shard = shard.0, to = to.0, %error, "leadership transfer for balancing failed; will retry")
            }
        }
        self.resting.insert(shard, Instant::now());
    }

    /// Keeps the leaderships that no such node can take: reads go on here.
    async fn transfer_to_nodes_with_space(&self, region: &RegionState) {
        if self.host.shards.led().is_empty() && !self.host.system.raft().is_leader() {
            return;
        }
        let status = self.reporter.status().await;
        let of = |id: &NodeId| status.members.get(id).and_then(|member| member.node.as_ref());
        self.transfer_all_leaderships(region, |id| of(id).is_some_and(|node| may_lead(node) && !node.lacks_lease))
            .await;
    }

    /// Transfers every leadership of this node to nodes that are `fit`, not being drained, and whose clocks are right.
    async fn transfer_all_leaderships(&self, region: &RegionState, fit: impl Fn(&NodeId) -> bool) {
        let able = |node: &NodeId| {
            let stays = region.members.get(node).is_some_and(|member| !member.draining);
            stays && fit(node) && self.host.clocks.apart_ms(*node).is_none()
        };
        let groups = self.host.shards.led().into_iter();
        let mut led: Vec<_> = groups.map(|(id, shard)| (GroupName::Shard(id), shard.group.figures())).collect();
        if self.host.system.raft().is_leader() {
            led.push((GroupName::System, self.host.system.figures()));
        }
        let mut given = BTreeMap::<NodeId, usize>::new();
        for (group, figures) in led {
            let heirs = figures.transfer_candidates().into_iter().filter(able);
            let Some(to) = heirs.min_by_key(|node| given.get(node).copied().unwrap_or(0)) else { continue };
            if self.host.transfer_here(group, to).await.is_ok() {
                *given.entry(to).or_default() += 1;
            }
        }
    }
}

/// A node that has just started has not compared its clock yet.
fn may_lead(node: &NodeStatus) -> bool {
    let is_clock_right = node.clock_ahead_ms.is_some_and(|ahead_ms| !is_off(ahead_ms));
    node.ready && !node.is_corrupt && !node.log.space_refused && is_clock_right
}
