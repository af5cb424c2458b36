//! Which nodes are asked about the control group: its leader for changes and leases, the region's own voter for new
//! states.
//!
//! Nodes ask for new states, and the answer comes when there is one. If states were pushed instead, a node could not
//! tell whether it still receives them. The region directory also shows whether other regions know a later state than
//! the region's own voter.

use super::{member::ControlMember, not_agreed::NotAgreed, server::NEWS_WAIT};
use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    rpc::{
        RpcError, local,
        messages::control::{Answer, Figures, Question},
        remote,
    },
};
use sojourn_consensus::peers::RemoteRoster;
use sojourn_core::{NodeId, Slot, control::Region};
use std::{cmp::Reverse, sync::Arc, time::Duration};
use tokio::time::Instant;

/// The pause before the next node is asked when none knows the leader.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How much longer than [`NEWS_WAIT`] an answer may take, for the way between nearby regions.
const NEWS_WAY: Duration = Duration::from_secs(1);

/// The pause before the next request for a new state, if there was no node to ask or it did not answer.
const NEWS_PAUSE: Duration = Duration::from_millis(250);

/// How often a node with its own replica checks whether other regions know a later state.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How many round trips it takes at most to be answered by the leader of the control group: two, because it asks a
/// quorum first, and as long as another one if a packet is lost on the way.
const ROUND_TRIPS: u32 = 3;

/// How often the preferred node is tried again while another one is asked.
const PREFER_EVERY: Duration = Duration::from_secs(5);

impl ControlMember {
    /// Asks one node; none if it does not answer or its answer makes no sense.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        target: NodeId,
        question: &Question,
        timeout: Duration,
    ) -> Option<Answer> {
        if target == self.this {
            return Some(self.decide(self.here, question.clone()).await);
        }
        let answer = if RemoteRoster::region_of(target) == Some(self.here) {
            self.host.peers.call_in(self.format(), local::CONTROL, RemoteRoster::node_of(target), question, timeout)
        } else {
            self.peers.call_in(self.format(), remote::CONTROL, target, question, timeout)
        };
        match answer.await {
            Ok(answer) => Some(answer),
            Err(RpcError::Encode(error)) => {
                tracing::debug!(%error, "cannot encode a control group request in the current data format; not sent");
                None
            }
            Err(RpcError::Decode(error)) => {
                tracing::warn!(node = target.0, %error, "invalid response to a control group request");
                None
            }
            Err(error) => {
                tracing::debug!(node = target.0, %error, "no response to a control group request");
                None
            }
        }
    }

    /// Asks the leader of the control group, and searches for it until `patience` has passed. Each node may take a
    /// third of that time, because a frozen one never answers. Both are longer if regions are far apart.
    pub(crate) async fn ask_leader(
        self: &Arc<Self>,
        question: Question,
        patience: Duration,
    ) -> Result<Answer, NotAgreed> {
        let each = self.patience(patience / 3, ROUND_TRIPS);
        let deadline = Instant::now() + self.patience(patience, 2 * ROUND_TRIPS);
        // Remove the remembered leader until it has answered: if this call is cancelled, the next one must not begin
        // with a dead node.
        let mut hint = self.group().and_then(|group| group.leader()).or_else(|| self.take_remembered_leader());
        let mut turn = 0;
        loop {
            let voters = self.voters();
            let hinted = hint.take();
            let next = hinted.or_else(|| voters.get(turn % voters.len().max(1)).copied());
            let left = deadline.saturating_duration_since(Instant::now());
            let target = match next {
                Some(target) if !left.is_zero() => target,
                Some(_) if self.known.latest().is_some() => return Err(NotAgreed::NoLeader),
                Some(_) | None => return Err(NotAgreed::NotFounded),
            };
            match self.ask(target, &question, left.min(each)).await {
                Some(Answer::NotLeader { leader }) => hint = leader.filter(|leader| *leader != target),
                Some(answer) => {
                    *self.leader.lock() = Some(target);
                    return Ok(answer);
                }
                None => {}
            }
            if hint.is_none() {
                *self.leader.lock() = None;
                turn += usize::from(hinted.is_none());
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// The node that last answered as leader, unless its region has been fenced since.
    fn take_remembered_leader(&self) -> Option<NodeId> {
        let leader = self.leader.lock().take()?;
        let region = RemoteRoster::region_of(leader)?;
        let is_away = self.known.latest().is_some_and(|known| known.regions.get(&region).is_some_and(|it| it.away));
        (!is_away).then_some(leader)
    }

    /// The status of the group, if its leader answers.
    pub(crate) async fn ask_figures(self: &Arc<Self>, patience: Duration) -> Option<Figures> {
        let Ok(Answer::Figures { figures }) = self.ask_leader(Question::Figures, patience).await else { return None };
        Some(figures)
    }

    /// The nodes that should have a replica of the group, as far as this node knows; those of its own region first.
    pub(crate) fn voters(&self) -> Vec<NodeId> {
        let own = self.host.region().delegate.map(|delegate| RemoteRoster::number(self.here, delegate.voter));
        let (mut voters, state) = (Vec::from_iter(own), self.known.latest());
        let mut regions: Vec<&Region> = state.iter().flat_map(|state| state.regions.values()).collect();
        regions.sort_by_key(|region| region.id != self.here);
        let agreed = regions
            .into_iter()
            .flat_map(|region| region.control_nodes().map(|node| RemoteRoster::number(region.id, node)));
        let told = self.directory.voters();
        for voter in agreed.chain(told) {
            if !voters.contains(&voter) {
                voters.push(voter);
            }
        }
        voters
    }

    /// Nodes of the regions that know a later state than this node, the voter of each first. Regions that answered last come first: one
    /// that knew more may be lost since.
    fn ahead(&self) -> Vec<NodeId> {
        let directory = &self.directory;
        let known = self.known.version();
        let mut ahead = directory.sites();
        ahead.retain(|region| directory.location(*region).is_some_and(|told| told.control > known));
        ahead.sort_by_key(|region| Reverse(directory.health.last_answer(*region)));
        let nodes = |region| directory.voter(region).into_iter().chain(directory.nodes_for(region, Slot::default()));
        ahead.into_iter().flat_map(nodes).collect()
    }

    /// Whether this node's own replica receives every change. Only the delegate can rely on that: if it bootstraps a new
    /// group, the region's other replicas hear nothing more, and still name their old leader.
    fn has_live_replica(&self) -> bool {
        let is_delegate = self.host.region().delegate.is_some_and(|it| it.voter == self.host.identity().2);
        let Some(group) = self.group().filter(|_| is_delegate) else { return false };
        let figures = group.figures();
        figures.leader.is_some() && (figures.voters.contains(&self.this) || figures.learners.contains(&self.this))
    }
}

/// Long-polls other nodes for new cluster metadata.
pub(crate) struct MetadataWatch {
    member: Arc<ControlMember>,
    attempt: usize,
    preferred_at: Instant,
}

impl MetadataWatch {
    pub fn new(member: Arc<ControlMember>) -> Self {
        Self { member, attempt: 0, preferred_at: Instant::now() }
    }
}

impl Controller for MetadataWatch {
    const NAME: &'static str = "metadata_watch";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).backoff(NEWS_PAUSE)
    }

    async fn step(&mut self) -> StepResult {
        let member = &self.member;
        let mut whom = member.ahead();
        if whom.is_empty() && member.has_live_replica() {
            return Ok(Next::Scheduled);
        }
        if whom.is_empty() {
            whom = member.voters().into_iter().filter(|voter| *voter != member.this).collect();
        }
        if self.preferred_at.elapsed() > PREFER_EVERY {
            (self.attempt, self.preferred_at) = (0, Instant::now());
        }
        let target = *whom.get(self.attempt % whom.len().max(1)).ok_or("no member of the control group is known")?;
        let question = Question::Watch { seen: member.known.version() };
        match member.ask(target, &question, member.patience(NEWS_WAIT + NEWS_WAY, ROUND_TRIPS)).await {
            Some(Answer::News { state: Some(state) }) => member.known.learn(Arc::from(state), member.mark()),
            Some(Answer::News { state: None }) => {}
            Some(_) | None => {
                self.attempt += 1;
                return Err("no response from the control group".into());
            }
        }
        Ok(Next::Now)
    }
}
