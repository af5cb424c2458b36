//! The messages of region leases: this node as a holder, as a grantor, and as the leader that polls the grantors.
//! [`sojourn_core::lease`] has the rules.

use super::{Control, member::ControlMember};
use crate::rpc::messages::control::{Answer, Question};
use futures::{FutureExt, Stream, StreamExt, stream::FuturesUnordered};
use sojourn_core::{
    NodeId, RegionId,
    control::ControlState,
    lease::{Grants, LeaseRequest, Poll, is_majority},
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// The format since which the voters grant leases.
pub(super) const GRANTORS_SINCE: u8 = 13;

/// How long a grantor may take. It does not follow the measured round trip, which may rise at any moment.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

impl Control {
    /// Whether this node's log refuses writes for lack of space.
    pub(crate) fn is_log_full(&self) -> bool {
        let ControlMember { host, storage, .. } = &*self.member;
        storage.log.is_out_of_space() && storage.log.room_bytes() < 2 * host.options.proposer.log_room_bytes_min
    }

    /// Sends this node's heartbeat to the grantors of `state`. Returns whether a majority has granted leases for `homes`.
    pub(crate) async fn request_leases(
        &self,
        state: &ControlState,
        homes: BTreeSet<RegionId>,
        is_healthy: bool,
    ) -> bool {
        let (member, grantors) = (&self.member, &state.grantors.nodes);
        let question =
            Question::Lease { request: LeaseRequest { node: member.this, seen: state.version, homes, is_healthy } };
        let (mut answers, mut granted) = (member.ask_all(grantors, &question), BTreeSet::new());
        while !is_majority(&granted, grantors) {
            match answers.next().await {
                Some((grantor, Some(Answer::Leased))) => drop(granted.insert(grantor)),
                Some((_, Some(Answer::News { state: Some(later) }))) => member.known.learn(later.into(), member.mark()),
                Some(_) => {}
                None => return false,
            }
        }
        true
    }
}

impl ControlMember {
    /// Answers [`Question::Lease`].
    pub(super) fn grant_leases(&self, holder: RegionId, request: &LeaseRequest) -> Answer {
        let known = self.known.latest().filter(|_| self.directory.health.accept_heartbeat(request.node));
        let Some(known) = known else { return Answer::News { state: None } };
        // An isolated node hears only itself of its region, and must leave the verdict to the other regions.
        let is_healthy = request.is_healthy || holder == self.here && self.host.health.is_isolated();
        self.liveness.lock().note(
            holder,
            &LeaseRequest { is_healthy, ..request.clone() },
            known.failover.lease_ms,
            self.now_ms(),
        );
        if self.grantor.lock().grant(&known, holder, request, self.now_ms()) {
            return Answer::Leased;
        }
        // The holder's usual source of metadata may be the node that has just failed.
        Answer::News { state: (known.version > request.seen).then(|| Box::new(ControlState::clone(&known))) }
    }

    /// Runs a poll for a committed version; `None` if too few grantors answer.
    pub(super) async fn poll(self: &Arc<Self>, mut poll: Poll, version: u64) -> Option<Grants> {
        let (nodes, question) = (poll.pending(), Question::Poll { version });
        let mut answers = self.ask_all(&nodes, &question);
        while poll.result().is_none() {
            if let (grantor, Some(Answer::Polled { report })) = answers.next().await? {
                poll.add(grantor, &report, self.now_ms());
            }
        }
        poll.result().cloned()
    }

    /// Has the grantors refuse requests by metadata from before the last handover in `state`. Returns when such leases have ended.
    pub(super) async fn end_of_older_leases_ms(self: &Arc<Self>, state: &ControlState) -> Option<u64> {
        self.poll(Poll::of_current(&state.grantors, self.sealed_ms(state)?)?, state.version).await?;
        Some(self.now_ms() + state.longest_lease_ms())
    }

    /// When this node first saw that no lease is granted under earlier terms than those of `state`; `None` if some may be.
    ///
    /// Every replica calls this for the states that it applies, so that a new leader does not start the wait for older leases again.
    /// That is safe because the state is committed: whoever sees the seal sees it after the last such lease was granted.
    pub(super) fn sealed_ms(&self, state: &ControlState) -> Option<u64> {
        let since = state.grantors.unsealed.is_empty().then_some(state.grantors.since)?;
        let mut sealed = self.sealed.lock();
        // A caller with an outdated state must not reset the time. A later seal implies its own.
        if sealed.0 < since {
            *sealed = (since, self.now_ms());
        }
        Some(sealed.1)
    }

    fn ask_all<'a>(
        self: &'a Arc<Self>,
        nodes: &BTreeSet<NodeId>,
        question: &'a Question,
    ) -> impl Stream<Item = (NodeId, Option<Answer>)> + Unpin + use<'a> {
        let ask = |node| self.ask(node, question, ANSWER_TIMEOUT).map(move |answer| (node, answer));
        FuturesUnordered::from_iter(nodes.iter().copied().map(ask))
    }
}
