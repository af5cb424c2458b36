//! Which nodes are asked about the control group: its leader for changes and leases, the region's own voter for new
//! states.
//!
//! Nodes ask for new states, and the answer comes when there is one. If states were pushed instead, a node could not
//! tell whether it still receives them. The region directory also shows whether other regions know a later state than
//! the region's own voter.

use super::{
    inner::Inner,
    messages::{Answer, Figures, Question},
    not_agreed::NotAgreed,
    server::NEWS_WAIT,
};
use crate::region::backend::Backend;
use bytes::Bytes;
use sojourn_consensus::peers::{CallError, Lane, RemoteRoster};
use sojourn_core::{NodeId, Slot, control::Region};
use sojourn_proto::wire::{decode_in, encode_in};
use std::{
    cmp::Reverse,
    sync::{Arc, Weak},
    time::Duration,
};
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

impl Inner {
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
        let version = self.node.written().now();
        let body = encode_in(version, question)
            .inspect_err(|error| tracing::debug!(%error, "cannot encode a control group request in the current data format; not sent"))
            .ok()?;
        let answer: Result<Bytes, CallError> = if RemoteRoster::region_of(target) == Some(self.here) {
            self.node.ask_member(RemoteRoster::node_of(target), &body, timeout).await
        } else {
            let rpc = self.rpc.writing(version);
            rpc.call(target, Lane::Fast, crate::world::rpc_messages::CONTROL, &[&body], timeout).await
        };
        match answer.map(|bytes| decode_in(version, &bytes)) {
            Ok(Ok(answer)) => Some(answer),
            Ok(Err(error)) => {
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
        let mut hint = self.group().and_then(|group| group.leader()).or_else(|| self.leader.lock().take());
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

    /// The status of the group, if its leader answers.
    pub(crate) async fn ask_figures(self: &Arc<Self>, patience: Duration) -> Option<Figures> {
        let Ok(Answer::Figures { figures }) = self.ask_leader(Question::Figures, patience).await else { return None };
        Some(figures)
    }

    /// The nodes that should have a replica of the group, as far as this node knows; those of its own region first.
    pub(crate) fn voters(&self) -> Vec<NodeId> {
        let own = self.node.region().delegate.map(|delegate| RemoteRoster::number(self.here, delegate.voter));
        let (mut voters, state) = (Vec::from_iter(own), self.known.latest());
        let mut regions: Vec<&Region> = state.iter().flat_map(|state| state.regions.values()).collect();
        regions.sort_by_key(|region| region.id != self.here);
        let agreed = regions
            .into_iter()
            .flat_map(|region| region.control_nodes().map(|node| RemoteRoster::number(region.id, node)));
        let told = self.directory.upgrade().into_iter().flat_map(|directory| directory.voters());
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
        let Some(directory) = self.directory.upgrade() else { return Vec::new() };
        let known = self.known.version();
        let mut ahead = directory.others();
        ahead.retain(|region| directory.location(*region).is_some_and(|told| told.control > known));
        ahead.sort_by_key(|region| Reverse(directory.heard(*region)));
        let nodes = |region| directory.voter(region).into_iter().chain(directory.nodes_for(region, Slot::default()));
        ahead.into_iter().flat_map(nodes).collect()
    }

    /// Whether this node's own replica receives every change. Only the delegate can rely on that: if it bootstraps a new
    /// group, the region's other replicas hear nothing more, and still name their old leader.
    fn has_live_replica(&self) -> bool {
        let is_delegate = self.node.region().delegate.is_some_and(|it| it.voter == self.node.identity().2);
        let Some(group) = self.group().filter(|_| is_delegate) else { return false };
        let figures = group.figures();
        figures.leader.is_some() && (figures.voters.contains(&self.this) || figures.learners.contains(&self.this))
    }
}

/// Asks for new states until the node is gone.
pub(crate) async fn run_news(control: Weak<Inner>) {
    let (mut turn, mut preferred_at) = (0, Instant::now());
    while let Some(inner) = control.upgrade().filter(|inner| !inner.is_stopping()) {
        let mut whom = inner.ahead();
        if whom.is_empty() && inner.has_live_replica() {
            drop(inner);
            tokio::time::sleep(LOOK_EVERY).await;
            continue;
        }
        if whom.is_empty() {
            whom = inner.voters().into_iter().filter(|voter| *voter != inner.this).collect();
        }
        if preferred_at.elapsed() > PREFER_EVERY {
            (turn, preferred_at) = (0, Instant::now());
        }
        let Some(target) = whom.get(turn % whom.len().max(1)).copied() else {
            drop(inner);
            tokio::time::sleep(NEWS_PAUSE).await;
            continue;
        };
        let question = Question::Watch { seen: inner.known.version() };
        let answer = inner.ask(target, &question, inner.patience(NEWS_WAIT + NEWS_WAY, ROUND_TRIPS)).await;
        match answer {
            Some(Answer::News { state: Some(state) }) => inner.known.learn(Arc::from(state), inner.mark()),
            Some(Answer::News { state: None }) => {}
            Some(_) | None => {
                turn += 1;
                drop(inner);
                tokio::time::sleep(NEWS_PAUSE).await;
            }
        }
    }
}
