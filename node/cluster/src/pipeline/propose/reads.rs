//! Reads at the leader of their shard. They are not logged: a quorum confirms the leadership instead.

use super::ShardLeader;
use crate::{
    routing::{
        Deadline, LeaderView,
        key_leases::LeaseReply,
        lookups::concurrently,
        reads::{AnswerSource, HERE, aged, route},
        snapshots,
    },
    shards::Shard,
};
use bytes::Bytes;
use sojourn_consensus::{
    shard::WriteError,
    trace::{Reason, waiting},
};
use sojourn_core::{Answer, Key, NodeId, Query, ShardId, Stamp, State, key_leases::version_of, state::JOURNAL};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// How often keys are read again that were written while their batch was read. That takes microseconds, so once is mostly enough.
const REREADS_MAX: usize = 16;

impl ShardLeader {
    /// Reads at this node, if it leads the shard. A node that forwards reads sends its own Raft vote along. If that
    /// vote and this node's are a quorum, as with three voters, no other node has to confirm the leadership.
    pub async fn read(
        &self,
        shard: ShardId,
        queries: &[Query],
        forwarded: Option<(NodeId, Bytes)>,
        deadline: Deadline,
    ) -> Result<Vec<Answer>, WriteError> {
        let held = self.confirm(shard, forwarded).await?;
        let (now, view) = (
            held.proposer.lead()?,
            self.host.router()?.map(|router| LeaderView::new(router, &held, deadline)).transpose()?,
        );
        let (reader, applied) =
            (Reader { leader: self, held: &held, now, view: view.as_ref() }, held.group.machine().applied());
        let mut answers = Vec::with_capacity(queries.len());
        if queries.len() > 1 && view.is_some() {
            answers = Box::pin(read_concurrently(queries, |query| reader.answer(query))).await?;
        }
        for query in &queries[answers.len()..] {
            answers.push(reader.answer(query).await?);
        }
        let may_be_torn = view.is_some() || held.group.machine().applied() != applied;
        if may_be_torn && queries.iter().any(|query| query.key() != queries[0].key()) {
            Box::pin(reader.make_atomic(queries, &mut answers)).await?;
        }
        if let Some(view) = &view {
            let caller = if let [Query::GetLeased { by, .. }] = queries { Some(*by) } else { None };
            let shown = Vec::from_iter(queries.iter().zip(&answers).filter_map(shown_session));
            Box::pin(view.until_visible(&shown, caller)).await?;
        }
        Ok(answers)
    }

    pub(super) async fn confirm(
        &self,
        shard: ShardId,
        forwarded: Option<(NodeId, Bytes)>,
    ) -> Result<Arc<Shard>, WriteError> {
        let shard = self.host.shards.get(shard).ok_or(WriteError::NotLeader)?;
        let vouched = forwarded.is_some_and(|(from, vote)| shard.group.is_confirmed_by(from, &vote));
        let confirming =
            async { if vouched { shard.group.has_applied_what_is_shown().await } else { shard.reads.confirm().await } };
        if waiting(Reason::Quorum, confirming).await { Ok(shard) } else { Err(WriteError::NotLeader) }
    }
}

/// Answers reads once the leadership is confirmed.
pub(super) struct Reader<'a> {
    pub leader: &'a ShardLeader,
    pub held: &'a Shard,
    pub now: Stamp,
    /// `None` if there are no other regions.
    pub view: Option<&'a LeaderView<'a>>,
}

impl Reader<'_> {
    /// Reads keys again until the answers show all writes of a transaction or none.
    async fn make_atomic(&self, queries: &[Query], answers: &mut [Answer]) -> Result<(), WriteError> {
        if let Some(view) = self.view.filter(|_| answers.iter().any(|answer| matches!(answer, Answer::Record(Some(_)))))
        {
            // A key that was missing may have been created with another one's write.
            let mut misses = snapshots::unleased(view, queries, answers)?;
            misses.retain(|position| {
                queries[*position].key().is_some_and(|key| view.record(key).is_none())
                    && answers[*position] == Answer::Record(None)
            });
            let again = Vec::from_iter(misses.iter().map(|position| queries[*position].clone()));
            for (position, answer) in
                misses.into_iter().zip(read_concurrently(&again, |query| self.answer(query)).await?)
            {
                answers[position] = answer;
            }
            snapshots::read_at_primaries(view, queries, answers).await?;
        }
        for _round in 0..REREADS_MAX {
            let changed = self.held.group.machine().audit(|state| {
                Vec::from_iter(
                    (0..answers.len())
                        .filter(|position| has_changed(state, self.now, &queries[*position], &answers[*position])),
                )
            });
            if changed.is_empty() {
                break;
            }
            for position in changed {
                answers[position] = self.answer(&queries[position]).await?;
            }
        }
        Ok(())
    }

    /// Answers one read, here or by another region.
    pub async fn answer(&self, query: &Query) -> Result<Answer, WriteError> {
        let Self { leader, held: shard, now, view } = *self;
        if is_of_journal(query) {
            return self.read_settled(shard, now, query).await;
        }
        let lease = match view.map(|view| view.router.serve_lease(shard, now, query)).transpose()? {
            Some(LeaseReply::Complete(answer)) => return Ok(answer),
            lease => lease.unwrap_or(LeaseReply::None),
        };
        let sessions = shard.group.machine();
        // Counts and listings show what this region holds, whichever region orders it, so they need no lease.
        let claim = query.key().map(|key| sessions.claim(&leader.host.leases, std::slice::from_ref(key)));
        loop {
            let source = if let Some(view) = view { route(view, query).await? } else { HERE };
            let (age, leased) = match source {
                AnswerSource::Here { age } => (age, None),
                AnswerSource::Leased(version) => (Duration::ZERO, Some(version)),
                AnswerSource::Elsewhere(answer) => return Ok(shard.extensions.apply(query.key(), answer)),
            };
            // Not `GetCopy`, with which the scripts of other regions read.
            if let Query::Get { key, .. } | Query::GetSince { key, .. } = query {
                leader.note_use(shard, key);
            }
            let answer = aged(self.read_settled(shard, now, query).await?, age);
            // A version that has arrived meanwhile may not be shown yet: a third region may have a lease on the old one.
            let current = || query.key().and_then(|key| sessions.record(key)).map(|record| version_of(&record));
            if leased.is_none() || leased == current() {
                claim.map_or(Ok(()), |claim| sessions.uphold(&leader.host.leases, &claim))?;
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
}

/// Whether a key of which this shard is the primary has been written since it was read.
fn has_changed(state: &State, now: Stamp, query: &Query, answer: &Answer) -> bool {
    let (Query::Get { key, .. }, Answer::Record(shown)) = (query, answer) else { return false };
    state.record(key).filter(|record| state.orders(key, record)).is_some_and(|record| match shown {
        // Another area has replaced the tombstone.
        Some(shown) if shown.incarnation > record.incarnation => false,
        Some(shown) => (shown.incarnation, shown.version) != (record.incarnation, record.version),
        None => state.is_alive(now, &|_, _| None, key, &record),
    })
}

/// Answers reads of different ids concurrently. Those of one id keep their order, so that a later one never shows less.
async fn read_concurrently<'a, F>(
    queries: &'a [Query],
    read: impl Fn(&'a Query) -> F,
) -> Result<Vec<Answer>, WriteError>
where
    F: Future<Output = Result<Answer, WriteError>>,
{
    let mut by_key = BTreeMap::<_, Vec<usize>>::new();
    for (position, query) in queries.iter().enumerate() {
        by_key.entry(query.key()).or_default().push(position);
    }
    let read = &read;
    let reads = Vec::from_iter(by_key.into_values().map(|positions| async move {
        let mut answers: Vec<(usize, Answer)> = Vec::new();
        for position in positions {
            let answer = match answers.last() {
                Some((last, answer)) if also_answers((&queries[*last], answer), &queries[position]) => answer.clone(),
                Some(_) | None => Box::pin(read(&queries[position])).await?,
            };
            answers.push((position, answer));
        }
        Ok::<_, WriteError>(answers)
    }));
    let mut answers = BTreeMap::new();
    for of_key in concurrently(reads).await {
        answers.extend(of_key?);
    }
    Ok(answers.into_values().collect())
}

/// Whether the answer to a read also holds for the next one of that id. Both were asked before either was answered.
fn also_answers((last, answer): (&Query, &Answer), next: &Query) -> bool {
    matches!((last, next), (Query::Get { .. }, Query::Get { .. })) && (last == next || *answer == Answer::Record(None))
}

/// The session whose latest version an answer shows, if it claims to.
pub(super) fn shown_session<'a>((query, answer): (&'a Query, &Answer)) -> Option<&'a Key> {
    let is_latest = !matches!(query, Query::GetCopy { .. } | Query::Recall { .. });
    let shows = matches!(answer, Answer::Record(_) | Answer::Seen { .. } | Answer::Leased { token: Some(_), .. });
    query.key().filter(|_| is_latest && shows)
}

/// Whether a read is of a journal entry. Those never change, so any copy may answer, whichever region acts for the
/// home region.
fn is_of_journal(query: &Query) -> bool {
    matches!(query, Query::Get { key, .. } if key.namespace() == JOURNAL)
}
