//! The control group: one Raft group across regions that keeps [`ControlState`], and how every node works with it.
//!
//! Each region names one of its nodes as its delegate, in its own log. When all regions have met and none knows of a
//! world, the delegate of the region with the lowest number founds the group with the delegates of all others (`voter`).
//! A region that comes later joins it. Each region then nominates up to three nodes, which keep a replica and vote. The
//! group's leader grants leases and plans failovers (`leader`). Every other node asks its region's replicas for new
//! states, or those of another region if necessary (`client`), and keeps the latest one on its disk (`cached_state`).
//!
//! Timeouts follow the distances between the regions (`distances`). If too many regions are lost to agree on anything,
//! a person can have the others go on without them (`founding_anew`).

pub(crate) mod cached_state;
pub(crate) mod client;
pub(crate) mod distances;
mod failback;
mod founding_anew;
mod inner;
pub(crate) mod leader;
pub mod messages;
pub(crate) mod not_agreed;
pub(crate) mod operator_changes;
pub(crate) mod server;
#[cfg(test)]
mod tests;
pub(crate) mod voter;

pub use cached_state::recall as read_cached_state;
pub use inner::ControlOptions;
pub use messages::Figures;
pub use not_agreed::NotAgreed;

use super::directory::RegionDirectory;
use crate::region::{RegionNode, backend::Backend};
use bytes::Bytes;
use inner::Inner;
use messages::{Answer, Question};
use sojourn_consensus::peers::{RemoteRoster, Reply, Rpc};
use sojourn_core::{
    NodeId, RegionId, Stamp,
    control::{Cause, ControlCommand, ControlOutcome, ControlState, Grant},
};
use sojourn_storage::env::{WatchReceiver, spawn};
use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

/// How long a lease may take to be granted.
const RENEW_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the leader may take to report the status of the group.
const FIGURES_TIMEOUT: Duration = Duration::from_secs(2);

/// This node's part in the control group. Cheap to clone.
#[derive(Clone)]
pub struct Control {
    inner: Arc<Inner>,
}

/// What nodes of other regions reach of it.
pub(crate) struct RemoteControl(Weak<Inner>);

/// The state of the world as operators see it.
#[derive(Clone, Debug)]
pub struct View {
    /// The region of the node that answers.
    pub here: RegionId,
    /// The latest state that this node knows.
    pub state: Option<Arc<ControlState>>,
    /// The status of the control group, if its leader answers.
    pub figures: Option<Figures>,
    /// Why the control group refuses to let this region join, if it does.
    pub complaint: Option<String>,
}

impl Control {
    /// The part of `node` in the control group. It calls other regions over `rpc`, at the addresses in `directory`.
    pub fn new(node: RegionNode, rpc: Rpc, directory: &Arc<RegionDirectory>, options: ControlOptions) -> Self {
        Self { inner: Arc::new(Inner::new(node, rpc, directory, options)) }
    }

    /// Has the world begin with these areas, once exactly these regions have joined. Areas that were ever named stay as they are.
    #[must_use]
    pub fn with_areas(self, areas: std::collections::BTreeMap<RegionId, String>) -> Self {
        *self.inner.first_areas.lock() = areas;
        self
    }

    /// Starts taking part in the control group of `world`, once the region is founded.
    pub(crate) async fn start(&self, world: u128) {
        let inner = &self.inner;
        let (env, file) = (inner.node.env(), inner.node.control_file());
        if let Some(state) = cached_state::recall(env, file.clone(), world).await {
            inner.known.note_saved(state.version);
            inner.known.learn(state, inner.mark());
        }
        let (control, written) = (Arc::downgrade(inner), inner.node.written().clone());
        let keeping = cached_state::run_saving(control, env.clone(), written, file, inner.known.version());
        env.spawn("control-keep", keeping);
        let plane: Weak<Inner> = Arc::downgrade(inner);
        let _first = inner.node.control_plane.set(plane);
        env.spawn("control-part", voter::run_voter(Arc::downgrade(inner)));
        env.spawn("control-news", client::run_news(Arc::downgrade(inner)));
        env.spawn("control-lead", leader::run_leader(Arc::downgrade(inner)));
        env.spawn("control-distances", distances::run_distances(Arc::downgrade(inner)));
    }

    pub(crate) fn remote_control(&self) -> RemoteControl {
        RemoteControl(Arc::downgrade(&self.inner))
    }

    /// Whether this node leads the group, as far as it knows.
    pub fn leads(&self) -> bool {
        self.inner.group().is_some_and(|group| group.leading_term().is_some())
    }

    /// Asks the leader for the group's status, and returns it with what this node knows.
    pub async fn view(&self) -> View {
        let inner = &self.inner;
        let state = inner.known.latest();
        let figures = if state.is_some() { inner.ask_figures(FIGURES_TIMEOUT).await } else { None };
        View { here: inner.here, state, figures, complaint: inner.complaint.lock().clone() }
    }

    /// Takes the right to act from a region, as an operator wishes. With `force`, the region is given up without waiting
    /// for it. If the control group has lost its quorum, the regions that answer then go on without the others.
    ///
    /// # Errors
    /// As [`Control::propose`].
    pub async fn fail_over(&self, region: RegionId, force: bool, at: Stamp) -> Result<ControlOutcome, NotAgreed> {
        let inner = self.inner.clone();
        // It is completed even if the operator does not wait for the answer.
        let deciding = spawn(async move {
            if force && inner.ask_leader(Question::Figures, FIGURES_TIMEOUT).await == Err(NotAgreed::NoLeader) {
                inner.have_founded_anew().await?;
            }
            inner.propose(ControlCommand::Fence { region, cause: Cause::Operator { force }, at }).await
        });
        deciding.await.unwrap_or(Err(NotAgreed::NoLeader))
    }

    /// Makes a region that has returned the primary of its sessions again. Without `force`, that waits a few seconds for the region
    /// to catch up with its acting primaries.
    ///
    /// # Errors
    /// [`NotAgreed::Lagging`], or as [`Control::propose`].
    pub async fn fail_back(&self, region: RegionId, force: bool) -> Result<ControlOutcome, NotAgreed> {
        if !force {
            self.inner.until_caught_up(region).await?;
        }
        self.inner.propose(ControlCommand::Failback { region, at: self.inner.node.now_ms() }).await
    }

    /// Completes when this node knows version `version` of the state, or after a second.
    pub async fn wait_applied(&self, version: u64) {
        let heard = self.inner.known.heard();
        drop(tokio::time::timeout(HEAR_TIMEOUT, heard.later_than(version.saturating_sub(1))).await);
    }

    /// Stops taking part. If this node leads the group, it hands the leadership to another region first.
    pub async fn shut_down(&self) {
        self.inner.stopping.store(true, Ordering::Relaxed);
        let group = self.inner.group.lock().take();
        if let Some(group) = group {
            self.inner.end_group(&group).await;
        }
    }

    /// The latest state that this node knows; receivers are woken when it changes. None until the control group is
    /// founded and this region has joined it.
    pub fn watch(&self) -> WatchReceiver<Option<Arc<ControlState>>> {
        self.inner.known.watch()
    }

    /// Proposes a change to the leader of the control group, in whichever region that is. Retries for a few seconds.
    /// If the first try succeeded without an answer, the second one may be refused, so a caller that must know the
    /// result looks at the state.
    ///
    /// # Errors
    /// No leader answers. A refused change is [`NotAgreed::Refused`], never an outcome.
    pub async fn propose(&self, command: ControlCommand) -> Result<ControlOutcome, NotAgreed> {
        self.inner.propose(command).await
    }

    /// Asks the leader of the control group, once a quorum has confirmed it, for what this region needs to write
    /// sessions of `home` under `epoch`; `seen` is the version of the state that this node knows. Callers read
    /// CLOCK_BOOTTIME before they ask, and pass that time to [`sojourn_core::lease::Lease::renewed`].
    ///
    /// # Errors
    /// As [`Control::propose`].
    pub async fn renew(&self, home: RegionId, epoch: u32, seen: u64) -> Result<Grant, NotAgreed> {
        match self.inner.ask_leader(Question::Renew { home, epoch, seen }, RENEW_TIMEOUT).await? {
            Answer::Granted { grant } => Ok(grant),
            Answer::Refused { refusal } => Err(NotAgreed::Refused(refusal)),
            _ => Err(NotAgreed::NoLeader),
        }
    }
}

/// How long the caller of a change waits until its own node knows the new state.
const HEAR_TIMEOUT: Duration = Duration::from_secs(1);

impl RemoteControl {
    /// Handles a message from a node of another region. Returns those that are not for the control group.
    pub fn handle(&self, from: NodeId, number: u8, body: Bytes, reply: Reply) -> Option<(Bytes, Reply)> {
        let Some(inner) = self.0.upgrade() else { return Some((body, reply)) };
        let (body, reply) = inner.inbox.handle(from, number, body, reply)?;
        if number != super::rpc_messages::CONTROL {
            return Some((body, reply));
        }
        match RemoteRoster::region_of(from) {
            Some(region) => {
                inner.asked_ms.lock().insert(region, inner.now_ms());
                inner.take(region, body, reply);
            }
            None => reply.refuse("the caller does not belong to a known region"),
        }
        None
    }

    /// Whether a node's region may have missed the end of sessions whose tombstones were dropped meanwhile.
    pub fn is_barred(&self, from: NodeId) -> bool {
        let world = self.0.upgrade().and_then(|inner| inner.known.latest());
        let region = RemoteRoster::region_of(from);
        region
            .zip(world)
            .is_some_and(|(region, world)| world.regions.get(&region).is_some_and(|region| !region.is_waited_for()))
    }

    /// A node of another region cannot be reached any more.
    pub fn lost(&self, peer: NodeId) {
        if let Some(inner) = self.0.upgrade() {
            inner.inbox.lost(peer);
        }
    }
}
