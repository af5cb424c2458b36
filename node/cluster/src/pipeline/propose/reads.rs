//! Reads at the leader of their shard. They are not logged: a quorum confirms the leadership instead.

use super::ShardLeader;
use crate::{
    routing::{
        key_leases::LeaseReply,
        lookups::read_concurrently,
        reads::{AnswerSource, HERE, aged},
    },
    shards::Shard,
};
use bytes::Bytes;
use sojourn_consensus::{
    shard::WriteError,
    trace::{Reason, waiting},
};
use sojourn_core::{
    Answer, Key, NodeId, Query, ShardId, Stamp, key_leases::version_of, request_routing::OrderedBy, state::JOURNAL,
};
use std::{sync::Arc, time::Duration};

impl ShardLeader {
    /// Reads at this node, if it leads the shard. A node that forwards reads sends its own Raft vote along. If that
    /// vote and this node's are a quorum, as with three voters, no other node has to confirm the leadership.
    pub async fn read(
        &self,
        shard: ShardId,
        queries: &[Query],
        forwarded: Option<(NodeId, Bytes)>,
    ) -> Result<Vec<Answer>, WriteError> {
        let Some(shard) = self.host.shards.get(shard) else { return Err(WriteError::NotLeader) };
        let vouched = forwarded.is_some_and(|(from, vote)| shard.group.is_confirmed_by(from, &vote));
        let confirming =
            async { if vouched { shard.group.has_applied_what_is_shown().await } else { shard.reads.confirm().await } };
        if !waiting(Reason::Quorum, confirming).await {
            return Err(WriteError::NotLeader);
        }
        let now = shard.proposer.lead()?;
        let mut answers = Vec::with_capacity(queries.len());
        for (position, query) in queries.iter().enumerate() {
            let rest = &queries[position..];
            if rest.len() > 1 && self.may_ask_other_regions(&shard, now, query) {
                answers.extend(Box::pin(read_concurrently(rest, |query| self.read_routed(&shard, now, query))).await?);
                break;
            }
            answers.push(self.read_routed(&shard, now, query).await?);
        }
        if let Some(router) = self.host.router.get() {
            let caller = if let [Query::GetLeased { by, .. }] = queries { Some(*by) } else { None };
            let shown = Vec::from_iter(queries.iter().zip(&answers).filter_map(shown_session));
            router.recall_outdated(&shard, shown, caller).await?;
        }
        Ok(answers)
    }

    /// Answers one read, here or by another region.
    async fn read_routed(&self, shard: &Arc<Shard>, now: Stamp, query: &Query) -> Result<Answer, WriteError> {
        if is_of_journal(query) {
            return self.read_settled(shard, now, query).await;
        }
        let lease = match self.host.router.get().map(|router| router.serve_lease(shard, now, query)).transpose()? {
            Some(LeaseReply::Complete(answer)) => return Ok(answer),
            lease => lease.unwrap_or(LeaseReply::None),
        };
        let sessions = shard.group.machine();
        // Counts and listings show what this region holds, whichever region orders it, so they need no lease.
        let claim = query.key().map(|key| sessions.claim(&self.host.leases, std::slice::from_ref(key)));
        loop {
            let (age, leased) = match self.route_read(shard, now, query).await? {
                AnswerSource::Here { age } => (age, None),
                AnswerSource::Leased(version) => (Duration::ZERO, Some(version)),
                AnswerSource::Elsewhere(answer) => return Ok(shard.extensions.apply(query.key(), answer)),
            };
            if let Query::Get { key, .. } | Query::GetCopy { key, .. } | Query::GetSince { key, .. } = query {
                self.note_use(shard, key);
            }
            let answer = aged(self.read_settled(shard, now, query).await?, age);
            // A version that has arrived meanwhile may not be shown yet: a third region may have a lease on the old one.
            let current = || query.key().and_then(|key| sessions.record(key)).map(|record| version_of(&record));
            if leased.is_none() || leased == current() {
                claim.map_or(Ok(()), |claim| sessions.uphold(&self.host.leases, &claim))?;
                let is_replica = leased.is_some() || !age.is_zero();
                return Ok(if is_replica { shard.extensions.apply(query.key(), answer) } else { lease.with(answer) });
            }
        }
    }

    /// Answers a read. If the answer leaves out a session because its deadline has passed, the end of that session is
    /// logged first.
    async fn read_settled(&self, shard: &Shard, mut now: Stamp, query: &Query) -> Result<Answer, WriteError> {
        loop {
            let read = shard.group.machine().query(now, query).await;
            let (answer, hidden) = read.map_err(|error| {
                tracing::error!(%error, "cannot read a session from the storage engine");
                WriteError::Stopped
            })?;
            match hidden {
                // A write has extended the deadline or ended the session meanwhile, so read again.
                Some(key) if !Box::pin(shard.log_expiry(now, &key)).await? => now = shard.proposer.lead()?,
                Some(_) | None => return Ok(answer),
            }
        }
    }

    /// Whether a read is of a session of which this region is not known to be the primary.
    fn may_ask_other_regions(&self, held: &Shard, now: Stamp, query: &Query) -> bool {
        let asked = self.host.router.get().zip(query.key());
        asked.is_some_and(|(router, key)| router.place_of_read(held, now, key) != OrderedBy::Here)
    }

    /// Finds out where a read is answered; here if there are no other regions.
    async fn route_read(&self, held: &Arc<Shard>, now: Stamp, query: &Query) -> Result<AnswerSource, WriteError> {
        let Some(router) = self.host.router()? else { return Ok(HERE) };
        let found = Box::pin(router.read(held, now, query)).await?;
        match (&found, query.key()) {
            (AnswerSource::Here { .. } | AnswerSource::Elsewhere(Answer::SlotMoved { .. }), _) | (_, None) => {}
            (AnswerSource::Leased(_), Some(key)) => router.renew_lease(held, key),
            (AnswerSource::Elsewhere(answer), Some(key)) => {
                if matches!(answer, Answer::Record(None) | Answer::Seen { view: None, .. }) {
                    router.renew_lease(held, key);
                }
                Box::pin(router.still_answers(held, std::slice::from_ref(key))).await?
            }
        }
        Ok(found)
    }
}

/// The session whose latest version an answer shows, if it claims to.
fn shown_session<'a>((query, answer): (&'a Query, &Answer)) -> Option<&'a Key> {
    let is_latest = !matches!(query, Query::GetCopy { .. } | Query::Recall { .. });
    let shows = matches!(answer, Answer::Record(_) | Answer::Seen { .. } | Answer::Leased { token: Some(_), .. });
    query.key().filter(|_| is_latest && shows)
}

/// Whether a read is of a journal entry. Those never change, so any copy may answer, whichever region acts for the
/// home region.
fn is_of_journal(query: &Query) -> bool {
    matches!(query, Query::Get { key, .. } if key.namespace() == JOURNAL)
}
