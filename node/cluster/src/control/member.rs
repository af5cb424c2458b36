//! What the tasks of a node's part in the control group share.

use super::{
    cached_state::CachedState, distances::Distances, leader::LeaderTerm, leases::GRANTORS_SINCE, not_agreed::NotAgreed,
    voter::Seen,
};
use crate::{
    backend::Unavailable,
    controller::ControllerGroup,
    host::{Host, storage::LocalStorage},
    metadata::control_plane::ControlPlane,
    pipeline::store::Store,
    rpc::{
        Peers, Responder,
        directory::RegionDirectory,
        encoding::Versioned,
        messages::control::{Answer, Question},
    },
};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use sojourn_consensus::{
    peers::RemoteRoster,
    raft::{Agreed, RaftServer, RebuildMark, RunningGroup},
};
use sojourn_core::{
    NodeId, RegionId,
    control::{ControlCommand, ControlOutcome, ControlState, FailoverMode, GroupTiming},
    lease::Grantor,
    liveness::Liveness,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};
use tokio::time::Instant;

/// How long a change may take to be committed.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// This node's replica of the control group.
pub(crate) type Group = RunningGroup<Agreed<ControlState>>;

/// The settings that a world is founded with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControlOptions {
    /// Who decides when a region counts as lost.
    pub failover: FailoverMode,
    /// How long leases last, in ms.
    pub lease_ms: u64,
    /// Whether an automatic failover is undone automatically.
    pub automatic_failback: bool,
    /// Whether namespaces start with rehoming on.
    pub rehoming: bool,
    /// The consistency of the default namespace.
    pub consistency: sojourn_core::policy::Consistency,
}

pub(crate) struct ControlMember {
    pub host: Arc<Host>,
    pub store: Store,
    pub storage: Arc<LocalStorage>,
    pub here: RegionId,
    /// This node's number between regions.
    pub this: NodeId,
    pub peers: Peers,
    pub directory: Arc<RegionDirectory>,
    pub options: ControlOptions,
    /// The areas that the world gets if it never had any.
    pub first_areas: Mutex<BTreeMap<RegionId, String>>,
    pub known: CachedState,
    pub inbox: RaftServer,
    /// This node's replica of the group, if it has one.
    pub group: Mutex<Option<Arc<Group>>>,
    /// The node that last answered as leader.
    pub leader: Mutex<Option<NodeId>>,
    /// The leases that this node has granted in the term that it leads.
    pub led: Mutex<Option<LeaderTerm>>,
    /// The leases that this node has granted as a voter. They outlast its replica.
    pub grantor: Mutex<Grantor>,
    /// The heartbeats that it has received.
    pub liveness: Mutex<Liveness>,
    /// A version of the lease terms, and [`Self::sealed_ms`] for it.
    pub sealed: Mutex<(u64, u64)>,
    /// When this replica saw each region change.
    pub seen: Mutex<Seen>,
    /// When a node of each region last asked something, in ms of the boot clock.
    pub asked_ms: Mutex<BTreeMap<RegionId, u64>>,
    /// When this node last refused a region that asked to join under the name and number of a member, by the same clock.
    pub refused_join_ms: Mutex<BTreeMap<RegionId, u64>>,
    /// Why the control group refuses to let this region join.
    pub complaint: Mutex<Option<String>>,
    /// Whether a change of the group's voters is under way.
    pub changing: AtomicBool,
    /// How far the other regions are.
    pub distances: Mutex<Distances>,
    /// The timeouts of the group, as this node's replica was started with them.
    pub timing: Mutex<GroupTiming>,
    /// Since when those have not suited the distance between regions.
    pub wrong_timing_since: Mutex<Option<Instant>>,
    /// Since when this node has been leading without a quorum.
    pub alone_since: Mutex<Option<Instant>>,
    /// Held while the group is founded anew.
    pub founding_anew: tokio::sync::Mutex<()>,
    pub controllers: ControllerGroup,
}

impl ControlPlane for ControlMember {
    fn answer(self: Arc<Self>, question: Question, reply: Responder<Versioned<Answer>>) {
        self.take(self.here, question, reply);
    }

    fn version(&self) -> u64 {
        self.known.version()
    }

    fn nominees(&self) -> Option<BTreeSet<NodeId>> {
        let (world, mark) = (self.known.latest()?, self.mark()?);
        let own = world.regions.get(&self.here).filter(|own| own.mark == mark && !own.is_forgotten())?;
        Some(own.nominees.clone())
    }

    fn nominate(self: Arc<Self>, nominees: BTreeSet<NodeId>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if let Err(error) = self.propose(ControlCommand::Nominate { region: self.here, nominees }).await {
                tracing::debug!(%error, "cannot nominate nodes for the control group yet");
            }
        })
    }

    fn rebuild_mark(self: Arc<Self>, node: NodeId) -> BoxFuture<'static, Option<RebuildMark>> {
        Box::pin(async move {
            let question = Question::RebuildMark { node: RemoteRoster::number(self.here, node) };
            match self.ask_leader(question, self.mark_timeout()).await {
                Ok(Answer::RebuildMark { mark }) => mark,
                Ok(_) | Err(_) => None,
            }
        })
    }

    fn joined(self: Arc<Self>) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move { self.until_joined().await })
    }

    fn propose_change(
        self: Arc<Self>,
        wish: ControlCommand,
    ) -> BoxFuture<'static, Result<ControlOutcome, Unavailable>> {
        Box::pin(async move { self.change_as_asked(wish).await })
    }
}

impl ControlMember {
    pub fn new(
        store: Store,
        storage: Arc<LocalStorage>,
        peers: Peers,
        directory: Arc<RegionDirectory>,
        controllers: ControllerGroup,
        options: ControlOptions,
    ) -> Self {
        let (here, _, number) = store.host.identity();
        Self {
            this: RemoteRoster::number(here, number),
            known: CachedState::new(here),
            directory,
            inbox: RaftServer::default(),
            first_areas: Mutex::default(),
            group: Mutex::default(),
            leader: Mutex::default(),
            led: Mutex::default(),
            grantor: Mutex::new(Grantor::new(store.host.env().clock.boot_ms())),
            liveness: Mutex::default(),
            sealed: Mutex::default(),
            seen: Mutex::default(),
            asked_ms: Mutex::default(),
            refused_join_ms: Mutex::default(),
            complaint: Mutex::default(),
            changing: AtomicBool::new(false),
            distances: Mutex::default(),
            timing: Mutex::default(),
            wrong_timing_since: Mutex::default(),
            alone_since: Mutex::default(),
            founding_anew: tokio::sync::Mutex::default(),
            host: store.host.clone(),
            store,
            storage,
            controllers,
            here,
            peers,
            options,
        }
    }

    pub fn take(self: &Arc<Self>, from: RegionId, question: Question, reply: Responder<Versioned<Answer>>) {
        // A busy node must not put heartbeats at the end of its task queue.
        if let Question::Lease { request } = &question {
            return reply.send(&self.grant_leases(from, request));
        }
        let member = self.clone();
        reply.spawn(async move { Ok(member.decide(from, question).await) });
    }

    pub async fn propose(self: &Arc<Self>, command: ControlCommand) -> Result<ControlOutcome, NotAgreed> {
        match self.ask_leader(Question::Propose { command }, PROPOSE_TIMEOUT).await? {
            Answer::Changed { outcome: ControlOutcome::Refused(refusal) } => Err(NotAgreed::Refused(refusal)),
            Answer::Changed { outcome } => Ok(outcome),
            _ => Err(NotAgreed::NoLeader),
        }
    }

    /// This node's replica of the group, if it has one.
    pub fn group(&self) -> Option<Arc<Group>> {
        self.group.lock().clone()
    }

    /// The random number that tells this region from another one founded under its number; none before the region has
    /// named its voter.
    pub fn mark(&self) -> Option<u128> {
        self.host.region().delegate.map(|delegate| delegate.mark)
    }

    /// Whether the cluster knows this region with other data directories than it has now.
    pub fn has_lost_data(&self) -> bool {
        let Some((state, mark)) = self.known.latest().zip(self.mark()) else { return false };
        state.regions.get(&self.here).is_some_and(|own| own.name == self.host.region().name && own.mark != mark)
    }

    /// The data format of control group messages. A node may hear of grantors before it hears that the upgrade is finalized.
    pub fn format(&self) -> u8 {
        let has_grantors = self.known.latest().is_some_and(|known| known.has_grantors());
        self.host.written().now().max(if has_grantors { GRANTORS_SINCE } else { 0 })
    }

    pub fn now_ms(&self) -> u64 {
        self.host.env().clock.boot_ms()
    }

    pub fn is_stopping(&self) -> bool {
        self.controllers.is_stopped()
    }
}

impl ControlMember {
    /// The leader waits for an election timeout before it answers, and each node that is asked gets a third of this.
    fn mark_timeout(&self) -> Duration {
        3 * (Duration::from_millis(self.timing.lock().election_ms_max()) + Duration::from_secs(2))
    }
}
