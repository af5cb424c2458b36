//! Gives a node with corrupt files what it needs to start over with empty ones, under its old identity: a [`RebuildMark`] for every
//! group. It then receives its replicas like any node that is far behind.

use super::{Membership, identity::NodeIdentity};
use crate::{
    rpc::{
        Handlers, RpcError, local,
        messages::{
            join::{JoinAnswer, JoinQuestion},
            status::StopIntent,
        },
    },
    status::RegionStatus,
};
use bytes::Bytes;
use futures::future::{join, join_all};
use sojourn_consensus::{
    peers::{CallError, Enquiry},
    raft::RebuildMark,
};
use sojourn_core::{NodeId, placement::GroupName, region::Member};
use sojourn_proto::wire::{decode_all, encode};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// How long a leader may take for a mark.
const MARK_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a corrupt node checks whether it can be rebuilt; at most twice as long, so that two nodes do not keep colliding.
const RETRY_MS: u64 = 500;

/// How long others count a node as stopping that is about to restart for a rebuild.
const STOP_TIME_MAX: Duration = Duration::from_secs(30);

/// Why a node cannot be rebuilt.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotRebuilt {
    /// It may be possible later.
    #[error("{0}")]
    Later(String),
    /// It takes an operator.
    #[error("{0}")]
    Refused(String),
}

/// Asks the member at `address` for the marks of a node whose replicas have stopped. Also returns the region's members.
///
/// # Errors
/// See [`NotRebuilt`].
pub async fn ask_for_marks(
    enquiry: &dyn Enquiry,
    address: &str,
    identity: &NodeIdentity,
) -> Result<(Vec<RebuildMark>, Vec<Member>), NotRebuilt> {
    let question = JoinQuestion::Rebuild { node: identity.node, disk: identity.disk };
    let answer = enquiry.ask(address.to_owned(), Bytes::from(encode(&question))).await;
    match decode_all(&answer.map_err(|error| NotRebuilt::Later(error.to_string()))?) {
        Ok(JoinAnswer::Marks { marks, members }) => Ok((marks, members)),
        Ok(JoinAnswer::Refused { reason }) => Err(NotRebuilt::Refused(reason)),
        Ok(JoinAnswer::Later { reason }) => Err(NotRebuilt::Later(reason)),
        Ok(_) | Err(_) => Err(NotRebuilt::Later(format!("{address} is not a running member of the region"))),
    }
}

impl Membership {
    pub(crate) fn serve(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.spawn(local::REBUILD_MARK, self, |membership, (group, node)| async move {
            Ok(membership.rebuild_mark_here(group, node).await?)
        });
    }

    /// Completes when this node's data is corrupt and the others can do without it. From then on they count it as stopping.
    pub async fn until_rebuildable(&self) {
        let mut logged = None;
        loop {
            let is_corrupt = self.host.env.corruption.reason().is_some();
            let jitter_ms = if is_corrupt { self.host.env.random.next_u64() % RETRY_MS } else { 0 };
            tokio::time::sleep(Duration::from_millis(RETRY_MS + jitter_ms)).await;
            if !is_corrupt {
                continue;
            }
            let Err(obstacle) = self.reserve_rebuild().await else { return };
            if logged.as_ref() != Some(&obstacle) {
                tracing::warn!(reason = %obstacle, "cannot rebuild this node from its peers; it keeps running");
            }
            logged = Some(obstacle);
        }
    }

    async fn reserve_rebuild(&self) -> Result<(), NotRebuilt> {
        let this = self.host.options.node;
        self.rebuild_marks(this).await?;
        self.reporter.set_stop_intent(StopIntent::Reserved, STOP_TIME_MAX);
        let status = self.reporter.status().await;
        let is_stopping =
            |node: &NodeId| status.members[node].node.as_ref().is_some_and(|it| it.stop_intent == StopIntent::Reserved);
        let Some(other) = status.members.keys().find(|node| **node != this && is_stopping(node)) else { return Ok(()) };
        self.reporter.set_stop_intent(StopIntent::None, Duration::ZERO);
        Err(NotRebuilt::Later(format!("{} is about to stop", status.region.node_name(*other))))
    }

    /// Answers [`JoinQuestion::Rebuild`].
    pub(super) async fn answer_rebuild(&self, node: NodeId, disk: u128) -> JoinAnswer {
        let region = self.host.region();
        if region.members.get(&node).is_none_or(|member| member.disk != Some(disk)) {
            let reason = format!("node {} is not a member of the region with this data directory", node.0);
            return JoinAnswer::Refused { reason };
        }
        match self.rebuild_marks(node).await {
            Ok(marks) => JoinAnswer::Marks { marks, members: region.members.values().cloned().collect() },
            Err(NotRebuilt::Later(reason)) => JoinAnswer::Later { reason },
            Err(NotRebuilt::Refused(reason)) => JoinAnswer::Refused { reason },
        }
    }

    /// Those of all groups, since the node also loses the tombstones of replicas that it once had.
    async fn rebuild_marks(&self, node: NodeId) -> Result<Vec<RebuildMark>, NotRebuilt> {
        if !self.host.peers.supports(local::REBUILD_MARK) {
            return Err(NotRebuilt::Refused("the upgrade is not finalized".to_owned()));
        }
        let status = self.reporter.status().await;
        let placement = &status.region.placement;
        if let Some((group, voters)) = placement.iter().find(|(_, voters)| voters.contains(&node) && voters.len() < 3) {
            return Err(NotRebuilt::Refused(format!(
                "group {group} has {} of the 3 replicas that this needs",
                voters.len()
            )));
        }
        // Other nodes may know shards that were added since this one last heard from the system group.
        let groups = BTreeSet::from_iter(placement.keys().chain(status.groups.keys()));
        let of_region = join_all(groups.into_iter().map(|group| self.mark_of(&status, *group, node)));
        let (of_region, of_control) = join(of_region, self.control_mark(node)).await;
        of_region.into_iter().chain(of_control).collect::<Result<_, _>>().map_err(NotRebuilt::Later)
    }

    async fn mark_of(&self, status: &RegionStatus, group: GroupName, node: NodeId) -> Result<RebuildMark, String> {
        let mark = match status.groups.get(&group).and_then(|status| status.leader) {
            None => Err("has no leader".to_owned()),
            Some(leader) if leader == self.host.options.node => {
                self.rebuild_mark_here(group, node).await.map_err(str::to_owned)
            }
            Some(leader) => {
                match self.host.peers.call(local::REBUILD_MARK, leader, &(group, node), MARK_TIMEOUT).await {
                    Ok(mark) => Ok(mark),
                    Err(RpcError::Decode(error)) => Err(format!("sent an invalid answer: {error}")),
                    Err(RpcError::Call(CallError::Refused(reason))) => Err(reason),
                    Err(_) => Err("has no reachable leader".to_owned()),
                }
            }
        };
        mark.map_err(|reason| format!("group {group} {reason}"))
    }

    /// `None` in a cluster of one region.
    async fn control_mark(&self, node: NodeId) -> Option<Result<RebuildMark, String>> {
        let mark = match self.metadata.control() {
            None if !self.host.options.has_neighbours => return None,
            None => None,
            Some(control) => control.rebuild_mark(node).await,
        };
        Some(mark.ok_or_else(|| "the control group has no quorum without this node".to_owned()))
    }

    /// The mark of a group that this node leads.
    pub(crate) async fn rebuild_mark_here(&self, group: GroupName, node: NodeId) -> Result<RebuildMark, &'static str> {
        match group {
            GroupName::System => self.host.system.rebuild_mark(node).await,
            GroupName::Shard(shard) => {
                self.host.shards.get(shard).ok_or("has no leader")?.group.rebuild_mark(node).await
            }
        }
    }
}
