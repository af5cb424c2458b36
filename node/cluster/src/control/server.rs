//! How this node answers questions about the control group.

use super::{
    leader::memory_of_term,
    member::{ControlMember, Group},
};
use crate::rpc::messages::control::{Answer, Question};
use sojourn_consensus::raft::{Applied, encode_change};
use sojourn_core::{
    RegionId,
    control::{ControlCommand, ControlOutcome, ControlRefusal, ControlState, FailoverMode, Step},
    lease::shortest_ms,
};
use std::{sync::Arc, time::Duration};

/// How long a request for a new state waits before it is answered without one. The caller then asks again, so it
/// notices a broken connection.
pub(crate) const NEWS_WAIT: Duration = Duration::from_secs(2);

/// How long a quorum of nearby regions may take to confirm the leader, or to commit a change.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

impl ControlMember {
    /// Answers a question from a node of region `from`.
    pub(crate) async fn decide(self: &Arc<Self>, from: RegionId, question: Question) -> Answer {
        match question {
            Question::Census => self.census().await,
            Question::Watch { seen } => self.news(seen).await,
            Question::Propose { command } => self.change(command).await,
            Question::Renew { home, epoch, seen } => self.grant(home, epoch, from, seen).await,
            Question::Lease { request } => self.grant_leases(from, &request),
            Question::Poll { version } => Answer::Polled { report: self.grantor.lock().report(version, self.now_ms()) },
            Question::Version => self.confirmed_version().await,
            Question::Figures => self.figures().await,
            Question::Distance => Answer::Distance { longest_ms: self.distances.lock().longest_here_ms() },
            Question::Held => self.held().await,
            Question::FoundAnew if from == self.here => self.found_anew().await,
            Question::FoundAnew => self.not_leader(),
            Question::RebuildMark { node } => match self.group().filter(|group| group.leading_term().is_some()) {
                Some(group) => Answer::RebuildMark { mark: group.rebuild_mark(node).await.ok() },
                None => self.not_leader(),
            },
        }
    }

    async fn census(&self) -> Answer {
        let speaks_for = self.host.region().delegate.map(|delegate| delegate.voter);
        let group = self.group();
        let founded = match &group {
            Some(group) => group.is_initialized().await.unwrap_or(true),
            None => false,
        };
        let speaks = speaks_for == Some(self.host.identity().2) && group.is_some();
        Answer::Census { speaks, knows: founded || self.known.latest().is_some() }
    }

    async fn news(&self, seen: u64) -> Answer {
        let later = tokio::time::timeout(NEWS_WAIT, self.known.heard().later_than(seen)).await;
        Answer::News { state: later.ok().map(|state| Box::new(ControlState::clone(&state))) }
    }

    async fn change(&self, command: ControlCommand) -> Answer {
        let Some(group) = self.group() else { return self.not_leader() };
        if let Some(refusal) = self.refusal_by_distance(&command).or_else(|| self.refusal_by_health(&group, &command)) {
            return Answer::Changed { outcome: ControlOutcome::Refused(refusal) };
        }
        if let ControlCommand::Join { region, mark, name, .. } = &command
            && group.machine().now().regions.get(region).is_some_and(|own| own.name == *name && own.mark != *mark)
        {
            self.refused_join_ms.lock().insert(*region, self.now_ms());
        }
        let patience = self.patience(QUORUM_TIMEOUT, 2);
        let change = match encode_change(self.format(), &self.with_diagnosis(command, None)) {
            Ok(change) => change,
            Err(error) => {
                tracing::warn!(%error, "cluster metadata change deferred: cannot encode it in the current data format");
                return self.not_leader();
            }
        };
        match tokio::time::timeout(patience, group.propose(change)).await {
            Ok(Ok(Some(Applied::Control(outcome)))) => Answer::Changed { outcome: *outcome },
            // The change may still be committed. The state shows whether it was.
            Ok(_) | Err(_) => self.not_leader(),
        }
    }

    /// A region that has failed may return only once it is healthy. Otherwise it would be fenced again and again, and moves and
    /// revocations would wait for it in between.
    fn refusal_by_health(&self, group: &Group, command: &ControlCommand) -> Option<ControlRefusal> {
        let ControlCommand::Handover { home, step: Step::Return, .. } = *command else { return None };
        let state = group.machine().now();
        let is_judged = group.leading_term().is_some() && state.has_grantors() && state.is_automatic(home);
        let is_suspect = self.liveness.lock().is_suspect(&state, home, self.now_ms());
        (is_judged && (is_suspect || !self.can_vouch_for(&state, home, 0))).then_some(ControlRefusal::NotAble(home))
    }

    /// Why a change cannot work between regions that are so far apart.
    fn refusal_by_distance(&self, command: &ControlCommand) -> Option<ControlRefusal> {
        let lease_ms = match command {
            ControlCommand::SetFailover { mode: FailoverMode::Automatic, lease_ms } => *lease_ms,
            ControlCommand::Admit { admitted, .. } if admitted.is_witness => self.known.latest()?.failover.lease_ms,
            _ => return None,
        };
        let round_trip_ms = self.distances.lock().longest_ms()?;
        (lease_ms < shortest_ms(round_trip_ms))
            .then_some(ControlRefusal::LeaseBelowDistance { lease_ms, round_trip_ms })
    }

    /// Grants a region what it needs to write, if a quorum confirms, after the request came, that this node leads.
    ///
    /// The grant is recorded before it is answered, under the lock that planning takes. So if this node has applied a
    /// fence already, it refuses the lease, and if not, the wait that follows the fence takes the lease into account.
    /// A fence of a later leader was proposed after the quorum had confirmed this one, and so after the lease began.
    async fn grant(&self, home: RegionId, epoch: u32, holder: RegionId, seen: u64) -> Answer {
        let Some(group) = self.group() else { return self.not_leader() };
        let (true, Some(term)) = (self.is_confirmed(&group).await, group.leading_term()) else {
            return self.not_leader();
        };
        let mut led = self.led.lock();
        let now_ms = self.now_ms();
        let led = memory_of_term(&mut led, term, self.leads_since_ms(now_ms));
        match group.machine().now().grant(home, epoch, holder, seen) {
            Ok(grant) => {
                led.grants.note(home, holder, now_ms);
                Answer::Granted { grant }
            }
            Err(refusal) => Answer::Refused { refusal },
        }
    }

    async fn confirmed_version(&self) -> Answer {
        match self.group() {
            Some(group) if self.is_confirmed(&group).await => {
                Answer::Version { version: group.machine().now().version }
            }
            Some(_) | None => self.not_leader(),
        }
    }

    async fn figures(&self) -> Answer {
        let Some(group) = self.group() else { return self.not_leader() };
        if self.is_confirmed(&group).await {
            Answer::Figures { figures: self.figures_of(&group) }
        } else {
            self.not_leader()
        }
    }

    /// Whether a quorum confirms, after this call, that this node leads.
    pub(crate) async fn is_confirmed(&self, group: &Group) -> bool {
        let confirmed = tokio::time::timeout(self.patience(QUORUM_TIMEOUT, 2), group.confirm_read()).await;
        matches!(confirmed, Ok(Ok(true)))
    }

    fn not_leader(&self) -> Answer {
        Answer::NotLeader {
            leader: self.group().and_then(|group| group.leader()).filter(|leader| *leader != self.this),
        }
    }
}
