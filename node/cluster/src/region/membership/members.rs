//! What every node does for the membership of its region: it registers itself, and gives the groups that it leads the
//! voters that the region wants.
//!
//! Every step follows anew from the agreed state and from the present state of the groups. Nothing is remembered that
//! a crash could lose.

use super::leader_balance::Balance;
use crate::region::{
    RegionNode,
    failover::delegation::Delegation,
    node::{Ended, WeakNode},
};
use sojourn_consensus::raft::{Machine, RunningGroup};
use sojourn_core::{
    NodeId,
    placement::{GroupName, plan_place, plan_step},
    region::{RegionCommand, RegionOutcome, RegionRefusal, RegionState},
};
use sojourn_storage::env::spawn;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// How often a node looks at its groups.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How often a node asks whether it is still a member: a removed one may not receive anything from the region any
/// more.
const ASK_EVERY: Duration = Duration::from_secs(5);

/// The same for the leader, which may have been replaced and removed while it was cut off.
const LEADER_ASKS_EVERY: Duration = Duration::from_secs(30);

/// How long one membership change may take. Voters that cannot be reached must not block the next step forever.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Does this node's part of the membership work as long as the node exists.
pub(crate) async fn run_members(node: WeakNode) {
    let mut balance = Balance::default();
    let mut delegation = Delegation::default();
    let mut seen = false;
    let mut asked = Asked::default();
    let mut learnt: Option<Arc<RegionState>> = None;
    while let Some(node) = node.upgrade().filter(|node| !node.is_stopping()) {
        let region = node.host.region();
        if !learnt.as_ref().is_some_and(|learnt| Arc::ptr_eq(learnt, &region)) {
            node.host.rpc.learn(&region);
            node.host.rpc.bulk().limit(region.rebalancing.bytes_per_s_max);
            learnt = Some(region.clone());
        }
        node.ask_whether_removed(&region, &mut asked);
        if region.world != 0 {
            node.register_itself(&region, &mut seen).await;
            delegation.look(&node, &region).await;
            node.place(&region).await;
            node.step_all(&region);
            balance.look(&node).await;
        }
        let mut agreed = node.host.system.machine().watch();
        drop((region, node));
        let _changed = tokio::time::timeout(LOOK_EVERY, agreed.changed()).await;
    }
}

/// Which member this node asked last whether it was removed, and when, on the boot clock.
#[derive(Default)]
struct Asked {
    whom: NodeId,
    at: Option<Duration>,
}

impl RegionNode {
    /// Asks one member after the other whether this node was removed. A node that was removed before it had any of
    /// the region's log knows of no members, and asks the founders in its options.
    fn ask_whether_removed(&self, region: &RegionState, asked: &mut Asked) {
        let (this, now) = (self.host.options.node, self.host.env.clock.boot());
        let every = if self.host.system.raft().is_leader() { LEADER_ASKS_EVERY } else { ASK_EVERY };
        if asked.at.is_some_and(|at| now.saturating_sub(at) < every) {
            return;
        }
        let (world, known): (u128, BTreeSet<NodeId>) = match region.world {
            0 => (self.host.options.world, self.host.options.founders.iter().map(|member| member.id).collect()),
            world => (world, region.members.keys().copied().collect()),
        };
        let others = || known.iter().copied().filter(|member| *member != this);
        let Some(peer) = others().find(|member| *member > asked.whom).or_else(|| others().next()) else { return };
        *asked = Asked { whom: peer, at: Some(now) };
        let (answer, node) = (self.is_removed(world, peer), self.downgrade());
        drop(spawn(async move {
            if answer.await
                && let Some(node) = node.upgrade()
            {
                node.end(Ended::Removed);
            }
        }));
    }

    /// Registers this node's disk and addresses, where the region does not have them. Ends the node if it was
    /// removed, or if the region has another disk of it.
    async fn register_itself(&self, region: &RegionState, seen: &mut bool) {
        let this = self.host.options.node;
        let Some(member) = region.members.get(&this) else {
            // A joining node first applies log entries from before it was a member. So only a node that has seen itself
            // among the members concludes that it was removed.
            if *seen {
                self.end(Ended::Removed);
            }
            return;
        };
        *seen = true;
        let command = if member.disk.is_none() {
            RegionCommand::AdmitMember { id: this, disk: self.host.options.disk }
        } else if member.disk != Some(self.host.options.disk) {
            return self.end(Ended::Refused(RegionRefusal::DiskChanged(this)));
        } else if member.addresses != self.host.options.addresses {
            RegionCommand::MoveMember { id: this, addresses: self.host.options.addresses.clone() }
        } else {
            return;
        };
        // If this fails, the next round tries again.
        match self.change_once(&command).await {
            Ok(RegionOutcome::Refused(RegionRefusal::UnknownNode(_))) => self.end(Ended::Removed),
            Ok(RegionOutcome::Refused(refusal)) => self.end(Ended::Refused(refusal)),
            Ok(_) | Err(_) => {}
        }
    }

    /// If this node leads the system group: decides which nodes should hold a replica of which group.
    async fn place(&self, region: &RegionState) {
        if !self.host.system.raft().is_leader() {
            return;
        }
        let all = region.placement.keys().copied().collect();
        if plan_place(region, &all).is_none() {
            return;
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
            // If this fails, it is planned again.
            let _done = self.change_once(&RegionCommand::Place { group, over, voters }).await;
        }
    }

    /// The groups that have the voters planned for them, and that no replica joins or leaves.
    async fn settled_groups(&self, region: &RegionState) -> BTreeSet<GroupName> {
        let status = self.status().await;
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
    fn step_all(&self, region: &RegionState) {
        let nobody = BTreeSet::new();
        let members: BTreeSet<NodeId> = region.members.keys().copied().collect();
        if let Some(voters) = region.placement.get(&GroupName::System) {
            // Every node routes requests by the agreed state, so members without a vote have a replica too, as
            // learners.
            let learners: BTreeSet<NodeId> = members.difference(voters).copied().collect();
            self.step(GroupName::System, &self.host.system, voters, &learners);
        }
        for (shard, held) in self.host.shards.all() {
            let name = GroupName::Shard(shard);
            if let Some(voters) = region.placement.get(&name) {
                self.step(name, &held.group, voters, &nobody);
            }
        }
    }

    fn step<M: Machine>(
        &self,
        name: GroupName,
        group: &Arc<RunningGroup<M>>,
        voters: &BTreeSet<NodeId>,
        learners: &BTreeSet<NodeId>,
    ) {
        if !group.raft().is_leader() {
            return;
        }
        let view = group.figures().view();
        let Some(step) = view.and_then(|view| plan_step(&view, voters, learners)) else { return };
        if !self.membership.changing.lock().insert(name) {
            return;
        }
        let (node, group) = (self.clone(), group.clone());
        drop(spawn(async move {
            let text = format!("{step:?}");
            match tokio::time::timeout(STEP_TIMEOUT, group.change(step)).await {
                Ok(Ok(())) => tracing::info!(group = %name, step = text, "changed group membership"),
                Ok(Err(error)) => {
                    tracing::debug!(group = %name, step = text, %error, "group membership change deferred")
                }
                Err(_) => tracing::warn!(group = %name, step = text, "group membership change timed out; will retry"),
            }
            node.membership.changing.lock().remove(&name);
        }));
    }
}
