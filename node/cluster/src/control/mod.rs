//! The control group: one Raft group across regions that keeps [`ControlState`], and how every node works with it.
//!
//! Each region names one of its nodes as its delegate, in its own log. When all regions have met and none knows of a
//! world, the delegate of the region with the lowest number founds the group with the delegates of all others (`voter`).
//! A region that comes later joins it. Each region then nominates up to three nodes, which keep a replica and vote. The
//! voters grant leases (`leases`, `grantors`), and the leader plans failovers (`leader`, `fencing`).
//! Every other node asks its region's replicas for new
//! states, or those of another region if necessary (`client`), and keeps the latest one on its disk (`cached_state`).
//!
//! Timeouts follow the distances between the regions (`distances`). If too many regions are lost to agree on anything,
//! a person can have the others go on without them (`founding_anew`).

pub(crate) mod availability;
mod cached_state;
pub(crate) mod client;
pub(crate) mod distances;
mod failback;
mod fencing;
mod founding_anew;
mod grantors;
pub(crate) mod leader;
mod leases;
mod member;
pub(crate) mod namespaces;
pub(crate) mod not_agreed;
pub(crate) mod operator_changes;
pub(crate) mod server;
pub(crate) mod surveys;
#[cfg(test)]
mod tests;
pub(crate) mod undone;
pub(crate) mod voter;
pub(crate) mod witness;

pub use crate::rpc::messages::control::Figures;
pub use cached_state::recall as read_cached_state;
pub use member::ControlOptions;
pub use not_agreed::NotAgreed;

use crate::{
    controller::ControllerGroup,
    host::storage::LocalStorage,
    metadata::Metadata,
    pipeline::store::Store,
    rpc::{
        Handlers, Peers,
        directory::RegionDirectory,
        messages::control::{Answer, Question},
        remote,
    },
};
use cached_state::MetadataCache;
use client::MetadataWatch;
use distances::LatencyProbe;
use failback::AutomaticFailback;
use fencing::LeaderEviction;
use grantors::{GrantorChange, GrantorSync};
use leader::ControlLeader;
use member::ControlMember;
use sojourn_consensus::raft::RaftServer;
use sojourn_core::{
    RegionId, Stamp,
    control::{Cause, ControlCommand, ControlOutcome, ControlState, Grant},
};
use sojourn_storage::env::{WatchReceiver, spawn};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use voter::ControlReplica;

/// How long a lease may take to be granted.
const RENEW_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the leader may take to report the status of the group.
const FIGURES_TIMEOUT: Duration = Duration::from_secs(2);

/// This node's part in the control group. Cheap to clone.
#[derive(Clone)]
pub struct Control {
    member: Arc<ControlMember>,
}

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

/// What to do about a region that has started again with empty data directories.
pub fn lost_data_advice(name: &str) -> String {
    format!(
        "{name} has started without its data, and cannot rejoin under its old name. Once it is failed over, run `sojourn region \
         forget {name}` at a node of another region. Then start it with empty data directories, a new `region.name` and a new \
         `region.id`, and add it with `sojourn region add`"
    )
}

impl Control {
    /// A node's part in the control group. It calls other regions over `peers`, at the addresses in `directory`.
    pub(crate) fn new(
        store: Store,
        storage: Arc<LocalStorage>,
        peers: Peers,
        directory: Arc<RegionDirectory>,
        controllers: ControllerGroup,
        options: ControlOptions,
    ) -> Self {
        Self { member: Arc::new(ControlMember::new(store, storage, peers, directory, controllers, options)) }
    }

    /// Has the world begin with these areas, once exactly these regions have joined. Areas that were ever named stay as they are.
    #[must_use]
    pub fn with_areas(self, areas: std::collections::BTreeMap<RegionId, String>) -> Self {
        *self.member.first_areas.lock() = areas;
        self
    }

    /// Loads the cached metadata of `world`. It may have regions that the configuration lacks, so no request is routed before this.
    pub(crate) async fn recall(&self, world: u128) {
        let member = &self.member;
        let (env, file) = (member.host.env(), member.storage.control_file());
        if let Some(state) = cached_state::recall(env, file.clone(), world).await {
            member.known.note_saved(state.version);
            member.known.learn(state, member.mark());
        }
        if let Some(state) = self.watch().borrow().clone() {
            member.directory.update_control_state(state);
        }
    }

    /// Why clients should not be sent to this region, if the cluster exists and the region is not part of it.
    pub fn exclusion(&self) -> Option<String> {
        let ControlMember { directory, here, host, .. } = &*self.member;
        let Some(state) = self.watch().borrow().clone() else {
            let exists =
                directory.others().into_iter().any(|other| directory.location(other).is_some_and(|it| it.control > 0));
            let name = &host.region().name;
            return exists.then(|| match self.member.has_lost_data() {
                true => lost_data_advice(name),
                false => format!(
                    "region {name} has not joined the cluster: admit it with `sojourn region add`, at a node of another region"
                ),
            });
        };
        let is_forgotten = state.regions.get(here)?.is_forgotten();
        is_forgotten.then(|| "this region was removed from the cluster: stop its nodes".to_owned())
    }

    /// Starts taking part in the control group, after [`Self::recall`].
    pub(crate) fn start(&self, metadata: &Metadata) {
        let member = &self.member;
        let controllers = &member.controllers;
        controllers.spawn(MetadataCache { member: member.clone(), kept: member.known.version() });
        let plane: Weak<ControlMember> = Arc::downgrade(member);
        let _first = metadata.control_plane.set(plane.clone());
        let has_lost_data = move || plane.upgrade().is_some_and(|member| member.has_lost_data());
        let _first = member.host.has_lost_data.set(Box::new(has_lost_data));
        controllers.spawn(ControlReplica::new(member.clone()));
        controllers.spawn(MetadataWatch::new(member.clone()));
        controllers.spawn(ControlLeader::new(member.clone()));
        controllers.spawn(GrantorSync(member.clone()));
        controllers.spawn(GrantorChange(member.clone()));
        controllers.spawn(LeaderEviction(member.clone()));
        controllers.spawn(AutomaticFailback(member.clone()));
        controllers.spawn(witness::SyncCheck { member: member.clone(), awaited: None });
        controllers.spawn(LatencyProbe { member: member.clone() });
    }

    pub(crate) fn serve_remote(&self, handlers: &mut Handlers) {
        handlers.on(remote::CONTROL, &self.member, |member, question, reply| {
            member.asked_ms.lock().insert(reply.region(), member.now_ms());
            member.take(reply.region(), question, reply);
        });
        handlers.on_lost(&self.member, |member, peer| member.inbox.lost(peer));
    }

    /// Answers the Raft calls from other regions.
    pub(crate) fn raft_inbox(&self) -> &RaftServer {
        &self.member.inbox
    }

    /// Whether a region may have missed the end of sessions whose tombstones were dropped meanwhile.
    pub(crate) fn is_barred(&self, region: RegionId) -> bool {
        self.member.known.latest().is_some_and(|world| world.regions.get(&region).is_some_and(|it| !it.is_waited_for()))
    }

    /// Whether this node leads the group, as far as it knows.
    pub fn leads(&self) -> bool {
        self.member.group().is_some_and(|group| group.leading_term().is_some())
    }

    /// Asks the leader for the group's status, and returns it with what this node knows.
    pub async fn view(&self) -> View {
        let member = &self.member;
        let state = member.known.latest();
        let figures = if state.is_some() { member.ask_figures(FIGURES_TIMEOUT).await } else { None };
        View { here: member.here, state, figures, complaint: member.complaint.lock().clone() }
    }

    /// For how long no node of a region has answered this one. Zero until that is unusual.
    pub fn unanswered_for(&self, region: RegionId) -> Duration {
        self.member.directory.health.unanswered_for(region)
    }

    /// Takes the right to act from a region, as an operator wishes. With `force`, the region is given up without waiting
    /// for it. If the control group has lost its quorum, the regions that answer then go on without the others.
    ///
    /// # Errors
    /// As [`Control::propose`].
    pub async fn fail_over(&self, region: RegionId, force: bool, at: Stamp) -> Result<ControlOutcome, NotAgreed> {
        let member = self.member.clone();
        // It is completed even if the operator does not wait for the answer.
        let deciding = spawn(async move {
            if force && member.ask_leader(Question::Figures, FIGURES_TIMEOUT).await == Err(NotAgreed::NoLeader) {
                member.have_founded_anew().await?;
            }
            member.propose(ControlCommand::Fence { region, cause: Cause::Operator { force }, at }).await
        });
        deciding.await.unwrap_or(Err(NotAgreed::NoLeader))
    }

    /// Makes a region that has returned the primary of its sessions again. Without `force`, that waits a few seconds for the region
    /// to catch up with its acting primaries.
    ///
    /// # Errors
    /// [`NotAgreed::Lagging`], [`NotAgreed::Unreachable`], or as [`Control::propose`].
    pub async fn fail_back(&self, region: RegionId, force: bool) -> Result<ControlOutcome, NotAgreed> {
        if !force {
            self.member.until_caught_up(region).await?;
        }
        self.member.propose(ControlCommand::Failback { region, at: self.member.host.now_ms() }).await
    }

    /// Completes when this node knows version `version` of the state, or after a second.
    pub async fn wait_applied(&self, version: u64) {
        let heard = self.member.known.heard();
        drop(tokio::time::timeout(HEAR_TIMEOUT, heard.later_than(version.saturating_sub(1))).await);
    }

    /// Stops taking part. If this node leads the group, it hands the leadership to another region first.
    pub async fn shut_down(&self) {
        self.member.controllers.stop();
        let group = self.member.group.lock().take();
        if let Some(group) = group {
            self.member.end_group(&group).await;
        }
    }

    /// The latest state that this node knows; receivers are woken when it changes. None until the control group is
    /// founded and this region has joined it.
    pub fn watch(&self) -> WatchReceiver<Option<Arc<ControlState>>> {
        self.member.known.watch()
    }

    /// Proposes a change to the leader of the control group, in whichever region that is. Retries for a few seconds.
    /// If the first try succeeded without an answer, the second one may be refused, so a caller that must know the
    /// result looks at the state.
    ///
    /// # Errors
    /// No leader answers. A refused change is [`NotAgreed::Refused`], never an outcome.
    pub async fn propose(&self, command: ControlCommand) -> Result<ControlOutcome, NotAgreed> {
        self.member.propose(command).await
    }

    /// Asks the leader of the control group, once a quorum has confirmed it, for what this region needs to write
    /// sessions of `home` under `epoch`; `seen` is the version of the state that this node knows. Callers read
    /// CLOCK_BOOTTIME before they ask, and pass that time to [`sojourn_core::lease::Lease::renewed`].
    ///
    /// # Errors
    /// As [`Control::propose`].
    pub async fn renew(&self, home: RegionId, epoch: u32, seen: u64) -> Result<Grant, NotAgreed> {
        match self.member.ask_leader(Question::Renew { home, epoch, seen }, RENEW_TIMEOUT).await? {
            Answer::Granted { grant } => Ok(grant),
            Answer::Refused { refusal } => Err(NotAgreed::Refused(refusal)),
            _ => Err(NotAgreed::NoLeader),
        }
    }
}

/// How long the caller of a change waits until its own node knows the new state.
const HEAR_TIMEOUT: Duration = Duration::from_secs(1);

/// The cluster metadata as a controller follows it.
pub(crate) struct WorldWatch(WatchReceiver<Option<Arc<ControlState>>>);

impl WorldWatch {
    pub fn new(control: &Control) -> Self {
        Self(control.watch())
    }

    /// The latest state, marked as seen.
    pub fn latest(&mut self) -> Option<Arc<ControlState>> {
        self.0.borrow_and_update().clone()
    }

    /// Completes when there is a state that was not seen yet.
    pub async fn changed(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending().await
        }
    }
}
