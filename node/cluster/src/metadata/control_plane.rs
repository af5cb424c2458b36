//! What a region's own components need of the control group. [`crate::control`] implements it.

use crate::{
    backend::Unavailable,
    rpc::{
        Responder,
        encoding::Versioned,
        messages::control::{Answer, Question},
    },
};
use futures::future::BoxFuture;
use sojourn_consensus::raft::RebuildMark;
use sojourn_core::{
    NodeId,
    control::{ControlCommand, ControlOutcome},
};
use std::{collections::BTreeSet, sync::Arc};

/// The control group, as the nodes of this region use it.
pub(crate) trait ControlPlane: Send + Sync + 'static {
    /// Answers a question from another node of this region, now or later.
    fn answer(self: Arc<Self>, question: Question, reply: Responder<Versioned<Answer>>);

    /// The version of the control group's state that this node knows; 0 if it knows none.
    fn version(&self) -> u64;

    /// The nodes that this region has nominated for the control group; `None` unless the region is a member of the cluster.
    fn nominees(&self) -> Option<BTreeSet<NodeId>>;

    /// Proposes other nominees for this region. A failure is only logged: the caller sees it in [`Self::nominees`].
    fn nominate(self: Arc<Self>, nominees: BTreeSet<NodeId>) -> BoxFuture<'static, ()>;

    /// The group's mark for a node of this region; `None` if the group cannot do without that node's replica now.
    fn rebuild_mark(self: Arc<Self>, node: NodeId) -> BoxFuture<'static, Option<RebuildMark>>;

    /// Waits a few seconds for this region to join the cluster. The error says why it has not.
    fn joined(self: Arc<Self>) -> BoxFuture<'static, Result<(), String>>;

    /// Proposes a change that an operator wants to the control group. A refusal is an outcome here, not an error.
    fn propose_change(self: Arc<Self>, wish: ControlCommand)
    -> BoxFuture<'static, Result<ControlOutcome, Unavailable>>;
}
