//! Connects the transport to the handlers of a node.

use super::RegionNode;
use crate::{
    control::Control,
    host::clocks::Clocks,
    membership::Membership,
    rpc::{Handlers, STARTING, UNKNOWN_CALL, local},
};
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_consensus::{
    peers::{RemoteRoster, Reply, Rpc, Service},
    raft::RaftServer,
};
use sojourn_core::NodeId;
use sojourn_proto::wire::WrittenFormat;
use std::sync::{Arc, OnceLock, Weak};

/// The node owns these. The transport must not: the handlers use it, so neither would ever be freed.
#[derive(Default)]
pub(super) struct Services {
    pub local: OnceLock<(Handlers, Arc<Membership>)>,
    pub remote: OnceLock<(Handlers, Control)>,
}

/// Answers the nodes of this region. Raft and the clocks can be reached while the node starts, or no leader would be elected.
pub(super) struct LocalServer {
    inbox: Arc<RaftServer>,
    clocks: Arc<Clocks>,
    early: Handlers,
    services: Weak<Services>,
}

impl LocalServer {
    pub fn new(inbox: Arc<RaftServer>, clocks: &Arc<Clocks>, written: WrittenFormat, services: &Arc<Services>) -> Self {
        let mut early = Handlers::new(written);
        early.on(local::CLOCKS, clocks, |clocks, (), reply| reply.send(&clocks.read()));
        Self { inbox, clocks: clocks.clone(), early, services: Arc::downgrade(services) }
    }
}

impl Service for LocalServer {
    fn handle(&self, from: NodeId, number: u8, body: Bytes, reply: Reply) {
        let Some((body, reply)) = self.inbox.handle(from, number, body, reply) else { return };
        let Some(reply) = self.early.dispatch(from, number, body.clone(), reply) else { return };
        let services = self.services.upgrade();
        let Some((handlers, _)) = services.as_ref().and_then(|it| it.local.get()) else {
            return reply.refuse(STARTING);
        };
        if let Some(reply) = handlers.dispatch(from, number, body, reply) {
            reply.refuse(&format!("call {number} {UNKNOWN_CALL}"));
        }
    }

    fn lost(&self, peer: NodeId) {
        self.inbox.lost(peer);
        if let Some((handlers, _)) = self.services.upgrade().as_ref().and_then(|it| it.local.get()) {
            handlers.lost(peer);
        }
    }

    fn gone(&self, peer: NodeId) {
        // Whoever leads next goes by its own clock, so that has to be right. This is repeated, so it is only put off.
        if self.services.upgrade().is_some_and(|it| it.local.get().is_some()) && self.clocks.were_compared() {
            self.inbox.gone(peer);
        }
    }

    fn asked(&self, question: Bytes) -> BoxFuture<'static, Option<Vec<u8>>> {
        let membership = self.services.upgrade().and_then(|it| Some(it.local.get()?.1.clone()));
        Box::pin(async move { Some(membership?.answer_stranger(&question).await) })
    }
}

/// Answers the nodes of other regions.
pub(crate) struct RemoteServer(Weak<Services>);

impl RemoteServer {
    /// Serves the control group and `handlers` for as long as `node` lives.
    pub fn start(node: &RegionNode, rpc: &Rpc, mut handlers: Handlers, control: &Control) {
        control.serve_remote(&mut handlers);
        let _first = node.services.remote.set((handlers, control.clone()));
        rpc.serve(Arc::new(Self(Arc::downgrade(&node.services))));
    }
}

impl Service for RemoteServer {
    fn handle(&self, from: NodeId, number: u8, body: Bytes, reply: Reply) {
        let services = self.0.upgrade();
        let Some((handlers, control)) = services.as_ref().and_then(|it| it.remote.get()) else {
            return reply.refuse(STARTING);
        };
        let Some((body, reply)) = control.raft_inbox().handle(from, number, body, reply) else { return };
        if RemoteRoster::region_of(from).is_none() {
            reply.refuse("this call is only accepted from other regions");
        } else if let Some(reply) = handlers.dispatch(from, number, body, reply) {
            reply.refuse(&format!("call {number} between regions {UNKNOWN_CALL}"));
        }
    }

    fn lost(&self, peer: NodeId) {
        if let Some((handlers, _)) = self.0.upgrade().as_ref().and_then(|it| it.remote.get()) {
            handlers.lost(peer);
        }
    }
}
