//! This node's access to the control group, where all regions agree: which node votes there for this region, and how
//! the region's nodes ask each other about the group's state.
//!
//! The region chooses its voter in its own log. So two nodes never both believe that they vote for the region, not
//! even while a world is being founded. The content of the questions and answers is up to `crate::world::control`.

use crate::region::{
    backend::Unavailable,
    node::{Inner, RegionNode, control_group, founding_of},
    rpc_messages,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_consensus::{
    peers::{CallError, Lane, RemoteRoster, Reply, Rpc},
    raft::{GroupOptions, GroupParts},
};
use sojourn_core::{
    NodeId,
    control::{ControlCommand, ControlOutcome, Founding, GroupTiming},
    region::{RegionCommand, RegionState},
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
        let rpc = self.inner.rpc.writing(self.inner.written().now());
        rpc.call(member, Lane::Fast, rpc_messages::CONTROL, &[question], timeout)
    }

    /// The foundings of the control group of which this node's log has entries.
    pub fn control_foundings(&self) -> BTreeSet<Founding> {
        self.inner.log.groups().into_iter().filter_map(founding_of).collect()
    }

    /// What it takes to start this node's replica of the control group, which reaches the other voters over `rpc`.
    pub fn control_parts(&self, rpc: Rpc, founding: Founding, timing: GroupTiming) -> GroupParts {
        let inner = &self.inner;
        let options = GroupOptions {
            heartbeat: Duration::from_millis(timing.heartbeat_ms()),
            election_min: Duration::from_millis(timing.election_ms_min()),
            election_max: Duration::from_millis(timing.election_ms_max()),
            confirm_timeout: Duration::from_millis(timing.confirm_ms()),
            ..inner.options.group.clone()
        };
        let node = RemoteRoster::number(inner.options.region, inner.options.node);
        GroupParts { node, rpc, options, ..inner.parts(control_group(founding)) }
    }

    /// The file in which the node keeps the control group's state as it last knew it.
    pub fn control_file(&self) -> PathBuf {
        self.inner.options.snapshots.with_file_name("control")
    }
}

impl Inner {
    /// If this node leads the system group and there are other regions: chooses the node that votes for the region in
    /// the control group, if the present one has to be replaced.
    pub async fn name_delegate(&self, region: &RegionState) {
        if self.control_plane.get().is_none() || !self.system.raft().is_leader() {
            return;
        }
        let Some(voter) = region.next_delegate() else { return };
        let over = region.delegate.map(|delegate| delegate.voter);
        let mark = self.env.random.next_u128().max(1);
        // If this failed, the next round tries again.
        let _done = self.change_once(&RegionCommand::Delegate { over, voter, mark }).await;
    }

    /// The version of the control group's state that this node knows; 0 if it knows none.
    pub fn control_version(&self) -> u64 {
        self.control_plane.get().and_then(Weak::upgrade).map_or(0, |control| control.version())
    }

    /// Answers a question about the control group from another node of the region.
    pub fn answer_control_question(&self, question: Bytes, reply: Reply) {
        match self.control_plane.get().and_then(Weak::upgrade) {
            Some(control) => control.answer(question, reply),
            None => reply.refuse("this node knows of no other region (yet)"),
        }
    }
}
