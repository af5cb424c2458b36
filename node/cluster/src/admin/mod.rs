//! What operators may do with a region, from any of its nodes.

mod growth;
pub mod rebalance;
pub(crate) mod restore;
pub mod session_move;
pub mod session_trace;

use crate::{
    backend::Unavailable,
    host::Host,
    metadata::{Metadata, wait_applied::HEAR_TIMEOUT},
    pipeline::{shard_report::SessionsByHome, store::Store},
    rpc::{Handlers, RpcError, forwarding::WireResult, local, remote},
    status::{RegionStatus, Reporter},
};
use rebalance::{Rebalance, WhatIf, foresee_with};
use sojourn_consensus::{peers::CallError, raft::NotTransferred};
use sojourn_core::{
    NamespaceId, NodeId, RegionId, ShardId, Slot,
    placement::GroupName,
    region::{Addresses, RegionCommand, RegionOutcome, RegionRefusal},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// How long another node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a transfer of leadership may take.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// Why an operator's request was not carried out. Nothing changed, except where the text says that this is not known.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// The region could not answer.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The region refused.
    #[error(transparent)]
    Refused(#[from] RegionRefusal),
    /// No such group.
    #[error("no shard {0} in this region; `sojourn cluster status` lists them")]
    UnknownGroup(GroupName),
    /// The group has no leader that answers.
    #[error("group {0} has no leader that responds: check that a majority of its voters is running")]
    NoLeader(GroupName),
    /// The leadership was not transferred.
    #[error("leadership transfer for {group} failed: {why}")]
    NotTransferred {
        /// Of which group.
        group: GroupName,
        /// Why.
        why: NotTransferred,
    },
    /// The node still votes in some groups.
    #[error(
        "{node} is still a voter in {} groups: run `sojourn cluster drain {node}` first and wait for it to finish \
         or, if the node is permanently lost, repeat with --force", .votes_in.len()
    )]
    StillVotes {
        /// The node's name.
        node: String,
        /// The groups.
        votes_in: BTreeSet<GroupName>,
    },
    /// Removing the node would leave a group without a majority.
    #[error(
        "without {node}, group {group} has only {alive} of the {needed} voters that it needs: start more of its \
         nodes first or, if their disks are lost, see `sojourn recover --help`"
    )]
    QuorumAtRisk {
        /// The node's name.
        node: String,
        /// Which group.
        group: GroupName,
        /// How many of its voters would be running.
        alive: u64,
        /// How many it needs.
        needed: u64,
    },
    /// The leader of a shard does not say how many sessions it has.
    #[error("not all shards of this region reported their session count: check that each shard has a leader")]
    NoStanding,
    /// A forced removal is for nodes that are gone.
    #[error("{node} is running: drain it instead of removing it with --force")]
    Alive {
        /// The node's name.
        node: String,
    },
}

/// What operators may do. The gateways' handlers only translate requests into these calls; each fails as [`AdminError`] says.
pub struct Operator {
    pub(crate) host: Arc<Host>,
    pub(crate) store: Store,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) reporter: Arc<Reporter>,
}

impl Operator {
    pub(crate) fn serve(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.spawn(local::TRANSFER, &self.host, |host, (group, to)| async move {
            Ok(host.transfer_here(group, to).await.err())
        });
        handlers.spawn(local::SESSION_TRACE, self, |operator, (shard, key)| async move {
            Ok(operator.trace_here(shard, &key).await)
        });
    }

    pub(crate) fn serve_remote(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.spawn(remote::SESSION_TRACE, self, |operator, key| async move {
            Ok(WireResult(Ok(operator.trace_own(&key).await)))
        });
        handlers.spawn(remote::HOME_SESSIONS, self, |operator, ()| async move {
            Ok(operator.homes().await.ok().map(|mut homes| homes.remove(&operator.host.here()).unwrap_or_default()))
        });
    }

    /// Transfers the leadership of a group to one of its voters, which has to run and to have caught up. Completes
    /// when that node leads.
    pub async fn transfer_leader(&self, group: GroupName, to: NodeId) -> Result<(), AdminError> {
        let status = self.known_status().await?;
        if !status.region.members.contains_key(&to) {
            return Err(RegionRefusal::UnknownNode(to).into());
        }
        let leader = status.groups.get(&group).ok_or(AdminError::UnknownGroup(group))?.leader;
        let leader = leader.ok_or(AdminError::NoLeader(group))?;
        let done = if leader == self.host.options.node {
            self.host.transfer_here(group, to).await
        } else {
            match self.host.peers.call(local::TRANSFER, leader, &(group, to), TRANSFER_TIMEOUT).await {
                Ok(failure) => failure.map_or(Ok(()), Err),
                // A leader that answers strangely runs another version. The status shows whether it transferred the leadership.
                Err(RpcError::Decode(_)) => Err(NotTransferred::NotLeader),
                Err(RpcError::Call(CallError::TimedOut(_))) => Err(NotTransferred::TimedOut { node: to }),
                Err(_) => return Err(AdminError::NoLeader(group)),
            }
        };
        done.map_err(|why| AdminError::NotTransferred { group, why })
    }

    /// Reserves a number for a node that will be started with `--join` under this name and peers address.
    pub async fn add_node(&self, name: String, addresses: Addresses) -> Result<NodeId, AdminError> {
        match self.agree(RegionCommand::AddMember { name, addresses, disk: None }).await? {
            RegionOutcome::Node(id) => Ok(id),
            _other => Err(Unavailable::Loading.into()),
        }
    }

    /// Starts or stops draining a node. Its leaderships move at once, its replicas as far as the other nodes can take
    /// them: [`MemberStatus`](crate::status::MemberStatus) shows what is left.
    pub async fn drain(&self, node: NodeId, draining: bool) -> Result<(), AdminError> {
        self.agree(RegionCommand::DrainMember { id: node, draining }).await.map(drop)
    }

    /// The replicas and leaderships that are being moved, and those that will be. With `what_if`, as if that change
    /// were made; it is not.
    pub async fn rebalance(&self, what_if: WhatIf) -> Result<Rebalance, AdminError> {
        let (status, activity) = tokio::join!(self.known_status(), self.reporter.activity());
        let shards = activity.into_values().flatten().flat_map(|node| node.shards);
        let bytes = shards.map(|(shard, activity)| (shard, activity.bytes())).collect();
        Ok(Rebalance { bytes, ..foresee_with(status?, what_if)? })
    }

    /// Pauses or resumes the moving of replicas, and limits its bytes per second, where 0 means no limit. `None`
    /// leaves a setting as it is.
    pub async fn set_rebalancing(&self, paused: Option<bool>, bytes_per_s_max: Option<u64>) -> Result<(), AdminError> {
        self.agree(RegionCommand::SetRebalancing { paused, bytes_per_s_max }).await.map(drop)
    }

    /// Starts to move slots to another shard and returns the number of the move, which the status shows. Moves are
    /// carried out one after the other.
    pub async fn move_slots(&self, from: ShardId, to: ShardId, (first, last): (Slot, Slot)) -> Result<u64, AdminError> {
        match self.agree(RegionCommand::MoveSlots { from, to, first, last }).await? {
            RegionOutcome::SlotMove(number) => Ok(number),
            _other => Err(Unavailable::Loading.into()),
        }
    }

    /// Starts to move slots until the first `over` shards share them equally.
    pub async fn spread_slots(&self, over: u32) -> Result<(), AdminError> {
        self.agree(RegionCommand::SpreadSlots { over }).await.map(drop)
    }

    /// Cancels a move of slots: those that have not moved yet stay.
    pub async fn give_slots_up(&self, number: u64) -> Result<(), AdminError> {
        self.agree(RegionCommand::GiveSlotsUp { number }).await.map(drop)
    }

    /// How many sessions are at home in each region, by the copies that this region has.
    pub async fn homes(&self) -> Result<SessionsByHome, AdminError> {
        let reports = self.store.shard_reports().await.map_err(|_| AdminError::NoStanding)?;
        let mut homes = SessionsByHome::new();
        for (home, namespaces) in reports.into_values().flat_map(|report| report.homes) {
            let of_home = homes.entry(home).or_default();
            namespaces.into_iter().for_each(|(namespace, count)| *of_home.entry(namespace).or_default() += count);
        }
        Ok(homes)
    }

    /// Waits until the default namespace has the settings that the cluster was bootstrapped with.
    pub async fn until_cluster_defaults(&self) -> Result<(), Unavailable> {
        self.metadata.until_cluster_defaults().await
    }

    /// Has another region count its own sessions, of which this one may have no replicas. `None` if it cannot be asked.
    pub async fn home_sessions_at(&self, region: RegionId) -> Option<BTreeMap<NamespaceId, u64>> {
        let client = self.host.region_client().ok().filter(|_| self.host.peers.supports(remote::HOME_SESSIONS))?;
        client.call(remote::HOME_SESSIONS, region, ()).await.ok()?
    }

    /// Removes a node that has no vote any more. With `force`, also removes a dead one; its votes go to other nodes.
    pub async fn remove_node(&self, node: NodeId, force: bool) -> Result<(), AdminError> {
        let status = self.known_status().await?;
        let member = status.members.get(&node).ok_or(RegionRefusal::UnknownNode(node))?;
        let name = member.member.name.clone();
        if !force && !member.votes_in.is_empty() {
            return Err(AdminError::StillVotes { node: name, votes_in: member.votes_in.clone() });
        }
        if force && member.is_alive() && !member.votes_in.is_empty() {
            return Err(AdminError::Alive { node: name });
        }
        for &group in &member.votes_in {
            let others = status.groups[&group].voters.iter().filter(|voter| **voter != node);
            let alive =
                others.filter(|voter| status.members.get(voter).is_some_and(|member| member.is_alive())).count();
            let needed = status.groups[&group].voters.len() / 2 + 1;
            if alive < needed {
                return Err(AdminError::QuorumAtRisk { node: name, group, alive: alive as u64, needed: needed as u64 });
            }
        }
        self.agree(RegionCommand::RemoveMember { id: node }).await.map(drop)
    }

    /// Changes the region's agreed state; a refusal is an error. Then waits a moment until this node has applied the
    /// change.
    async fn agree(&self, command: RegionCommand) -> Result<RegionOutcome, AdminError> {
        let changed = self.metadata.change(command.clone()).await.map_err(|error| match error {
            // It names a shard, since that is what clients know.
            Unavailable::NoLeader { .. } => AdminError::NoLeader(GroupName::System),
            error => error.into(),
        });
        match changed? {
            RegionOutcome::Refused(refusal) => Err(refusal.into()),
            outcome => {
                self.metadata.wait_applied(&command, HEAR_TIMEOUT).await;
                Ok(outcome)
            }
        }
    }

    /// The region's status, once this node has applied the founding of the region. Before that it would report that
    /// there are no members.
    async fn known_status(&self) -> Result<RegionStatus, AdminError> {
        self.host.agreed().ok_or(Unavailable::Loading)?;
        Ok(self.reporter.status().await)
    }
}
