//! What every node does for the membership of its region: it registers itself, and gives the groups that it leads the
//! voters that the region wants.
//!
//! Every step follows anew from the agreed state and from the present state of the groups. Nothing is remembered that
//! a crash could lose.

use super::{delegation::Delegation, join::is_removed, leader_balance::Balance};
use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::{Ended, Host, options::shard_of},
    metadata::Metadata,
    status::Reporter,
};
use parking_lot::Mutex;
use sojourn_consensus::{
    raft::{Machine, RunningGroup},
    shard::WriteError,
};
use sojourn_core::{
    NodeId,
    placement::{GroupName, plan_place, plan_step_in_zones},
    region::{RegionCommand, RegionOutcome, RegionRefusal, RegionState},
    zones::Zones,
};
use sojourn_storage::env::spawn;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// The format since which nodes register their zones.
const ZONES_SINCE: u8 = 14;

/// How often a node looks at its groups.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How often a node without a leader asks whether it is still a member: a removed one may not receive anything from the region any
/// more.
const ASK_EVERY: Duration = Duration::from_secs(5);

/// The same while it leads or hears a leader, which may have been replaced while it was cut off. Each question costs a TLS handshake.
const ASK_WITH_LEADER_EVERY: Duration = Duration::from_secs(30);

/// A leader sends heartbeats much more often.
const LEADER_SILENCE_MAX: Duration = Duration::from_secs(1);

/// How long one membership change may take. Voters that cannot be reached must not block the next step forever.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Does this node's part of the membership work.
pub(crate) struct Members {
    host: Arc<Host>,
    metadata: Arc<Metadata>,
    reporter: Arc<Reporter>,
    balance: Balance,
    delegation: Delegation,
    has_seen_itself: bool,
    asked: Asked,
    /// The metadata that the transport was last given.
    learnt: Option<Arc<RegionState>>,
    /// Groups in which this node is carrying out a membership change.
    changing: Arc<Mutex<BTreeSet<GroupName>>>,
}

impl Controller for Members {
    const NAME: &'static str = "membership";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY)
    }

    async fn wake(&mut self) {
        self.host.region_changed().await;
    }

    async fn step(&mut self) -> StepResult {
        let region = self.host.region();
        if !self.learnt.as_ref().is_some_and(|learnt| Arc::ptr_eq(learnt, &region)) {
            self.host.peers.rpc.learn(&region);
            self.host.peers.rpc.bulk().limit(region.rebalancing.bytes_per_s_max);
            self.learnt = Some(region.clone());
        }
        self.ask_whether_removed(&region);
        if region.world != 0 {
            let registered = self.register_itself(&region).await;
            self.delegation.look(&self.host, &self.metadata, &region).await;
            let placed = self.place(&region).await;
            self.change_groups(&region);
            self.balance.look().await;
            registered.and(placed)?;
        }
        Ok(Next::Scheduled)
    }
}

/// Which member this node asked last whether it was removed, and when, on the boot clock.
#[derive(Default)]
struct Asked {
    whom: NodeId,
    at: Option<Duration>,
}

impl Members {
    pub fn new(host: Arc<Host>, metadata: Arc<Metadata>, reporter: Arc<Reporter>) -> Self {
        let balance = Balance::new(host.clone(), reporter.clone());
        let (delegation, has_seen_itself, asked, learnt, changing) = Default::default();
        Self { host, metadata, reporter, balance, delegation, has_seen_itself, asked, learnt, changing }
    }

    /// Asks one member after the other whether this node was removed. A node that was removed before it had any of
    /// the region's log knows of no members, and asks the founders in its options.
    fn ask_whether_removed(&mut self, region: &RegionState) {
        let (this, now) = (self.host.options.node, self.host.env.clock.boot());
        let has_leader =
            self.host.system.raft().is_leader() || self.host.system.since_any_leader() < LEADER_SILENCE_MAX;
        let every = if has_leader { ASK_WITH_LEADER_EVERY } else { ASK_EVERY };
        if self.asked.at.is_some_and(|at| now.saturating_sub(at) < every) {
            return;
        }
        let (world, known): (u128, BTreeSet<NodeId>) = match region.world {
            0 => (self.host.options.world, self.host.options.founders.iter().map(|member| member.id).collect()),
            world => (world, region.members.keys().copied().collect()),
        };
        let others = || known.iter().copied().filter(|member| *member != this);
        let Some(peer) = others().find(|member| *member > self.asked.whom).or_else(|| others().next()) else { return };
        self.asked = Asked { whom: peer, at: Some(now) };
        let (answer, host) = (is_removed(&self.host, world, peer), Arc::downgrade(&self.host));
        drop(spawn(async move {
            if answer.await
                && let Some(host) = host.upgrade()
            {
                host.end(Ended::Removed);
            }
        }));
    }

    /// Registers this node's disk, addresses and zone, where the region does not have them. Ends the node if it was
    /// removed, or if the region has another disk of it.
    async fn register_itself(&mut self, region: &RegionState) -> Result<(), WriteError> {
        let this = self.host.options.node;
        let Some(member) = region.members.get(&this) else {
            // A joining node first applies log entries from before it was a member. So only a node that has seen itself
            // among the members concludes that it was removed.
            if self.has_seen_itself {
                self.host.end(Ended::Removed);
            }
            return Ok(());
        };
        self.has_seen_itself = true;
        let command = if member.disk.is_none() {
            RegionCommand::AdmitMember { id: this, disk: self.host.options.disk }
        } else if member.disk != Some(self.host.options.disk) {
            self.host.end(Ended::Refused(RegionRefusal::DiskChanged(this)));
            return Ok(());
        } else if member.addresses != self.host.options.addresses {
            RegionCommand::MoveMember { id: this, addresses: self.host.options.addresses.clone() }
        } else if region.zones.of(this) != self.host.options.zone.as_deref() && self.host.written().now() >= ZONES_SINCE
        {
            RegionCommand::SetZone { id: this, zone: self.host.options.zone.clone() }
        } else {
            return Ok(());
        };
        match self.metadata.change_once(&command).await? {
            RegionOutcome::Refused(RegionRefusal::UnknownNode(_)) => self.host.end(Ended::Removed),
            RegionOutcome::Refused(refusal) => self.host.end(Ended::Refused(refusal)),
            _ => {}
        }
        Ok(())
    }

    /// If this node leads the system group: decides which nodes should hold a replica of which group.
    async fn place(&self, region: &RegionState) -> Result<(), WriteError> {
        if !self.host.system.raft().is_leader() {
            return Ok(());
        }
        if !region.forming.is_empty() {
            let settled = self.settled_groups(region).await.into_iter().filter_map(shard_of);
            let shards = BTreeSet::from_iter(settled.filter(|shard| region.forming.contains(shard)));
            if !shards.is_empty() {
                self.metadata.change_once(&RegionCommand::ShardsFormed { shards }).await?;
            }
        }
        let all = region.placement.keys().copied().collect();
        if plan_place(region, &all).is_none() {
            return Ok(());
        }
        // What has to leave a node does not wait until others are settled, so the nodes need not be asked, of which some
        // may not answer.
        let planned = match plan_place(region, &BTreeSet::new()) {
            Some(urgent) => Some(urgent),
            None => plan_place(region, &self.settled_groups(region).await),
        };
        if let Some((group, voters)) = planned {
            tracing::info!(%group, ?voters, "assigning voters to a group");
            let over = region.placement.get(&group).cloned().unwrap_or_default();
            self.metadata.change_once(&RegionCommand::Place { group, over, voters }).await?;
        }
        Ok(())
    }

    /// The groups that have the voters planned for them, and that no replica joins or leaves.
    async fn settled_groups(&self, region: &RegionState) -> BTreeSet<GroupName> {
        let status = self.reporter.status().await;
        let settled = |group: &GroupName| {
            status.groups.get(group).is_some_and(|group_is| {
                let strangers = *group != GroupName::System && !group_is.learners.is_empty();
                group_is.leader.is_some()
                    && !group_is.changing
                    && !strangers
                    && region.placement.get(group) == Some(&group_is.voters)
            })
        };
        region.placement.keys().copied().filter(settled).collect()
    }

    /// Begins the next membership change in each group that this node leads.
    fn change_groups(&self, region: &RegionState) {
        let nobody = BTreeSet::new();
        let members: BTreeSet<NodeId> = region.members.keys().copied().collect();
        if let Some(voters) = region.placement.get(&GroupName::System) {
            // Every node routes requests by the agreed state, so members without a vote have a replica too, as
            // learners.
            let learners: BTreeSet<NodeId> = members.difference(voters).copied().collect();
            self.change_group(GroupName::System, &self.host.system, voters, &learners, &region.zones);
        }
        for (shard, held) in self.host.shards.all() {
            let name = GroupName::Shard(shard);
            if let Some(voters) = region.placement.get(&name) {
                self.change_group(name, &held.group, voters, &nobody, &region.zones);
            }
        }
    }

    fn change_group<M: Machine>(
        &self,
        name: GroupName,
        group: &Arc<RunningGroup<M>>,
        voters: &BTreeSet<NodeId>,
        learners: &BTreeSet<NodeId>,
        zones: &Zones,
    ) {
        if !group.raft().is_leader() {
            return;
        }
        let view = group.figures().view();
        let Some(step) = view.and_then(|view| plan_step_in_zones(&view, voters, learners, zones)) else { return };
        if !self.changing.lock().insert(name) {
            return;
        }
        let (changing, group) = (self.changing.clone(), group.clone());
        drop(spawn(async move {
            let text = format!("{step:?}");
            match tokio::time::timeout(STEP_TIMEOUT, group.change(step)).await {
                Ok(Ok(())) => tracing::info!(group = %name, step = text, "changed group membership"),
                Ok(Err(error)) => {
                    tracing::debug!(group = %name, step = text, %error, "group membership change deferred")
                }
                Err(_) => tracing::warn!(group = %name, step = text, "group membership change timed out; will retry"),
            }
            changing.lock().remove(&name);
        }));
    }
}
