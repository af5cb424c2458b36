//! This node's access to the control group, where all regions agree, and how the region's nodes ask each other about
//! the group's state. The content of the questions and answers is up to `crate::world::control`.

use crate::region::{
    RegionNode,
    backend::Unavailable,
    node::{control_group, founding_of},
    rpc_messages,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_consensus::{
    peers::{CallError, Lane, RemoteRoster, Reply, Rpc},
    raft::{GroupOptions, GroupParts, RaftServer, RebuildMark},
};
use sojourn_core::{
    NodeId,
    control::{ControlCommand, ControlOutcome, Founding, GroupTiming},
};
use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};

/// The control group, as the nodes of this region use it.
pub trait ControlPlane: Send + Sync + 'static {
    /// Answers a question from another node of this region, now or later.
    fn answer(self: Arc<Self>, question: Bytes, reply: Reply);

    /// The version of the control group's state that this node knows; 0 if it knows none.
    fn version(&self) -> u64;

    /// The nodes that this region has nominated for the control group; `None` unless the region is a member of the cluster.
    fn nominees(&self) -> Option<BTreeSet<NodeId>>;

    /// Proposes other nominees for this region. A failure is only logged: the caller sees it in [`Self::nominees`].
    fn nominate(self: Arc<Self>, nominees: BTreeSet<NodeId>) -> BoxFuture<'static, ()>;

    /// The group's mark for a node of this region; `None` if the group cannot do without that node's replica now.
    fn rebuild_mark(self: Arc<Self>, node: NodeId) -> BoxFuture<'static, Option<RebuildMark>>;

    /// Proposes a change that an operator wants to the control group. A refusal is an outcome here, not an error.
    fn propose_change(self: Arc<Self>, wish: ControlCommand)
    -> BoxFuture<'static, Result<ControlOutcome, Unavailable>>;
}

impl RegionNode {
    /// Sends a question about the control group to another node of the region.
    pub fn ask_member(
        &self,
        member: NodeId,
        question: &[u8],
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + use<> {
        let rpc = self.host.rpc.writing(self.written().now());
        rpc.call(member, Lane::Fast, rpc_messages::CONTROL, &[question], timeout)
    }

    /// The foundings of the control group of which this node's log has entries.
    pub fn control_foundings(&self) -> BTreeSet<Founding> {
        self.log.groups().into_iter().filter_map(founding_of).collect()
    }

    /// What it takes to start this node's replica of the control group, which reaches other regions over `rpc`.
    pub fn control_parts(&self, rpc: &Rpc, founding: Founding, timing: GroupTiming) -> GroupParts {
        let options = GroupOptions {
            heartbeat: Duration::from_millis(timing.heartbeat_ms()),
            election_min: Duration::from_millis(timing.election_ms_min()),
            election_max: Duration::from_millis(timing.election_ms_max()),
            confirm_timeout: Duration::from_millis(timing.confirm_ms()),
            ..self.host.options.group.clone()
        };
        let node = RemoteRoster::number(self.host.options.region, self.host.options.node);
        let rpc = rpc.with_own_region(self.host.options.region, &self.host.rpc);
        GroupParts { node, rpc, options, ..self.parts(control_group(founding)) }
    }

    /// The Raft groups that the other nodes of this region can reach.
    pub(crate) fn raft_inbox(&self) -> &RaftServer {
        &self.rpc_server.inbox
    }

    /// The file in which the node keeps the control group's state as it last knew it.
    pub fn control_file(&self) -> PathBuf {
        self.host.options.snapshots.with_file_name("control")
    }

    /// The version of the control group's state that this node knows; 0 if it knows none.
    pub(crate) fn control_version(&self) -> u64 {
        self.control_plane.get().and_then(Weak::upgrade).map_or(0, |control| control.version())
    }

    /// Answers a question about the control group from another node of the region.
    pub(crate) fn answer_control_question(&self, question: Bytes, reply: Reply) {
        match self.control_plane.get().and_then(Weak::upgrade) {
            Some(control) => control.answer(question, reply),
            None => reply.refuse("this node does not know any other region yet"),
        }
    }
}
