//! Three grantors, the control group's log, and one lease request of a region that is fenced at any time.
//!
//! One request is enough: others would only make the leader wait longer. Its sender and each grantor go by any committed
//! version, however old. Messages take any time or are lost, but an answer arrives at once, which is the worst case for
//! both kinds. The leader's only memory is when it saw the seal, so a new leader is one that sees it later.

use sojourn_core::{
    NodeId, RegionId,
    control::{Cause, ControlCommand, ControlOutcome, ControlState, FailoverMode, Grant, Phase, Step, sample_world},
    lease::{Grantor, Lease, LeaseRequest, Poll, is_majority},
};
use std::{
    collections::BTreeSet,
    hash::{Hash, Hasher},
    rc::Rc,
};

const NA: RegionId = RegionId(0);
const LEASE_MS: u64 = 1_000;
/// A lease and its margin.
const TICK_MS: u64 = 1_100;
const START_MS: u64 = 100_000;
const END_MS: u64 = START_MS + 2 * TICK_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Change {
    /// The leader has granted the leases so far, as in format 12.
    FromLeader,
    /// One grantor is replaced, so that an old and a new majority need not meet.
    Voters,
    ShorterLease,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Bug {
    PollBindsNobody,
    MinorityGrants,
    RestartForgetsLeases,
    RestartForgetsPolls,
    OlderLeasesIgnored,
    SealsWithoutPoll,
    ExpiresAtOnce,
}

/// What may still happen.
#[derive(Clone, Copy, Debug, Hash)]
pub struct Bounds {
    pub change: Option<Change>,
    pub restarts: u8,
    pub bug: Option<Bug>,
}

/// Views are positions in the log.
#[derive(Clone, Copy, Debug)]
pub enum Action {
    Tick,
    Request { view: usize },
    Grant { by: NodeId, view: usize },
    Restart(NodeId),
    Sync(NodeId),
    Change,
    Fence,
    SeeSeal,
    Expire,
    StartPoll,
    Report(NodeId),
    EndPoll,
}

#[derive(Clone)]
struct Committed(Rc<ControlState>);

impl Hash for Committed {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let ControlState { grantors, regions, .. } = &*self.0;
        let phase = std::mem::discriminant(&regions[&NA].phase);
        (grantors.since, grantors.unsealed.len(), grantors.has_older_leases, phase).hash(hasher);
    }
}

#[derive(Clone, Hash)]
struct Request {
    view: usize,
    sent_ms: u64,
    granted_by: BTreeSet<NodeId>,
    lease_ms: Option<u64>,
}

#[derive(Clone, Hash)]
pub struct World {
    left: Bounds,
    now_ms: u64,
    log: Vec<Committed>,
    grantors: [Grantor; 4],
    request: Option<Request>,
    poll: Option<(usize, Poll)>,
    sealed_ms: Option<u64>,
}

fn set_grantors(nodes: [u64; 3]) -> ControlCommand {
    ControlCommand::SetGrantors { nodes: nodes.map(NodeId).into() }
}

fn set_lease(lease_ms: u64) -> ControlCommand {
    ControlCommand::SetFailover { mode: FailoverMode::Automatic, lease_ms }
}

impl World {
    pub fn new(left: Bounds) -> Self {
        let mut state = sample_world(ControlState::default(), &["na"], None);
        state.apply(set_lease(if left.change == Some(Change::ShorterLease) { 2 * LEASE_MS } else { LEASE_MS }));
        state.apply(ControlCommand::Adopt { region: NA, mode_version: 1 });
        if left.change != Some(Change::FromLeader) {
            state.apply(set_grantors([0, 1, 2]));
            state.apply(ControlCommand::ExpireLeases { since: state.grantors.since, waited_ms: START_MS });
        }
        let mut grantors = [0; 4].map(Grantor::new);
        grantors.iter_mut().for_each(|grantor| grantor.sync(0));
        let log = vec![Committed(state.into())];
        Self { left, now_ms: START_MS, log, grantors, request: None, poll: None, sealed_ms: None }
    }

    pub fn is_failed_over(&self) -> bool {
        matches!(self.latest().regions[&NA].phase, Phase::Gathering(_))
    }

    pub fn was_granted(&self) -> bool {
        self.request.as_ref().is_some_and(|request| request.lease_ms.is_some())
    }

    pub fn has_valid_lease(&self) -> bool {
        let Some(Request { sent_ms, lease_ms: Some(lease_ms), .. }) = self.request else { return false };
        Lease::default().renewed(1, sent_ms, lease_ms).is_valid(1, self.now_ms)
    }

    pub fn actions(&self) -> Vec<Action> {
        let (views, mut actions) = (0..self.log.len(), Vec::new());
        match &self.request {
            None => actions.extend(views.map(|view| Action::Request { view })),
            Some(Request { view, granted_by, lease_ms: None, .. }) => {
                for &by in self.log[*view].0.grantors.nodes.difference(granted_by) {
                    actions.extend(views.clone().map(|view| Action::Grant { by, view }));
                }
            }
            Some(_) => {}
        }
        for (node, grantor) in (0..).map(NodeId).zip(&self.grantors) {
            actions.extend((self.left.restarts > 0).then_some(Action::Restart(node)));
            actions.extend((!grantor.is_synced()).then_some(Action::Sync(node)));
        }
        if self.is_failed_over() {
            return actions;
        }
        match &self.poll {
            None => actions.push(Action::StartPoll),
            Some((_, poll)) if poll.result().is_some() => actions.push(Action::EndPoll),
            Some((_, poll)) => actions.extend(poll.pending().into_iter().map(Action::Report)),
        }
        let state = self.latest();
        if state.grantors.has_older_leases && state.grantors.unsealed.is_empty() {
            actions.push(if self.sealed_ms.is_some() { Action::Expire } else { Action::SeeSeal });
        }
        actions.extend((self.now_ms < END_MS).then_some(Action::Tick));
        actions.extend(self.left.change.map(|_| Action::Change));
        actions.extend((!state.regions[&NA].away).then_some(Action::Fence));
        actions
    }

    /// `None` if the action has no effect.
    pub fn take(&mut self, action: Action) -> Option<()> {
        let (state, now_ms) = (self.latest(), self.now_ms);
        match action {
            Action::Tick => self.now_ms += TICK_MS,
            Action::Request { view } => self.request(view)?,
            Action::Grant { by, view } => self.grant(by, view)?,
            Action::Restart(node) => {
                self.left.restarts -= 1;
                self.grantors[node.0 as usize] = Grantor::new(self.zero_if(Bug::RestartForgetsLeases, now_ms));
            }
            Action::Sync(node) => {
                let version = self.zero_if(Bug::RestartForgetsPolls, state.version);
                self.grantors[node.0 as usize].sync(version);
            }
            Action::Change => match self.left.change.take()? {
                Change::FromLeader | Change::Voters => self.commit(set_grantors([1, 2, 3]))?,
                Change::ShorterLease => self.commit(set_lease(LEASE_MS))?,
            },
            Action::Fence => {
                self.commit(ControlCommand::Fence { region: NA, cause: Cause::Operator { force: false }, at: 0 })?
            }
            Action::SeeSeal => self.sealed_ms = Some(now_ms),
            Action::Expire => {
                let sealed_ms = self.sealed_ms.take()?;
                let waited_ms = now_ms - self.zero_if(Bug::ExpiresAtOnce, sealed_ms);
                self.commit(ControlCommand::ExpireLeases { since: state.grantors.since, waited_ms })?;
            }
            Action::StartPoll => self.start_poll(&state)?,
            Action::Report(node) => {
                let version = self.zero_if(Bug::PollBindsNobody, self.log[self.poll.as_ref()?.0].0.version);
                self.poll.as_mut()?.1.add(node, &self.grantors[node.0 as usize].report(version, now_ms), now_ms);
            }
            Action::EndPoll => self.end_poll()?,
        }
        Some(())
    }

    fn request(&mut self, view: usize) -> Option<()> {
        let seen = Some(&self.log[view].0).filter(|seen| seen.leasable_homes(NA).contains(&NA))?;
        let lease_ms = match self.latest().grant(NA, seen.regions[&NA].epoch, NA, seen.version) {
            Ok(Grant::Lease { ms }) if !seen.has_grantors() => Some(ms),
            Ok(_) | Err(_) => None,
        };
        self.request = Some(Request { view, sent_ms: self.now_ms, granted_by: BTreeSet::new(), lease_ms });
        Some(())
    }

    fn grant(&mut self, by: NodeId, view: usize) -> Option<()> {
        let request = self.request.as_mut()?;
        let seen = &self.log[request.view].0;
        let message = LeaseRequest { node: NodeId(9), seen: seen.version, homes: [NA].into(), is_healthy: true };
        self.grantors[by.0 as usize].grant(&self.log[view].0, NA, &message, self.now_ms).then_some(())?;
        request.granted_by.insert(by);
        if is_majority(&request.granted_by, &seen.grantors.nodes) || self.left.bug == Some(Bug::MinorityGrants) {
            request.lease_ms = Some(seen.failover.lease_ms);
        }
        Some(())
    }

    fn start_poll(&mut self, state: &ControlState) -> Option<()> {
        let sealed_ms = self.zero_if(Bug::OlderLeasesIgnored, self.sealed_ms.unwrap_or(self.now_ms));
        let poll = match Poll::of_current(&state.grantors, sealed_ms) {
            Some(poll) => (state.has_grantors() && state.regions[&NA].away).then_some(poll)?,
            None if self.left.bug == Some(Bug::SealsWithoutPoll) => Poll::to_seal(&Default::default()),
            None => Poll::to_seal(&state.grantors),
        };
        self.poll = Some((self.log.len() - 1, poll));
        Some(())
    }

    fn end_poll(&mut self) -> Option<()> {
        let (view, poll) = self.poll.take()?;
        let polled = self.log[view].0.clone();
        self.commit(if polled.grantors.unsealed.is_empty() {
            let step = Step::Waited { quiet_ms: poll.result()?.quiet_ms(NA, NA, self.now_ms) };
            ControlCommand::Handover { home: NA, epoch: polled.regions[&NA].epoch, step }
        } else {
            ControlCommand::SealGrantors { since: polled.grantors.since }
        })
    }

    fn commit(&mut self, command: ControlCommand) -> Option<()> {
        let mut state = ControlState::clone(&self.latest());
        (state.apply(command) == ControlOutcome::Done).then(|| self.log.push(Committed(state.into())))
    }

    fn latest(&self) -> Rc<ControlState> {
        self.log[self.log.len() - 1].0.clone()
    }

    fn zero_if(&self, bug: Bug, value: u64) -> u64 {
        if self.left.bug == Some(bug) { 0 } else { value }
    }
}
