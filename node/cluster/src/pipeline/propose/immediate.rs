//! Serves the requests of a batch that need no other region. Their sender sends the others again, apart: see `route/part.rs`.

use super::{
    ShardLeader, Writing, check,
    reads::{Reader, shown_session},
    reused_ids::note_writers,
};
use crate::{
    routing::{Deadline, ForwardScope, LeaderView, SessionRouter, local_writes, reads},
    shards::Shard,
};
use bytes::Bytes;
use futures::future::{FutureExt, ready};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{
    Answer, Command, NodeId, Outcome, Query, Refusal, ShardId,
    request_routing::{ordered_prefix, split_by_key},
};
use std::{collections::BTreeSet, sync::Arc};

/// A larger answer is sent by itself.
const ANSWER_BYTES_MAX: u64 = 64 << 10;

impl ShardLeader {
    pub(super) fn write_immediate(
        &self,
        router: &Arc<SessionRouter>,
        held: &Arc<Shard>,
        mut batch: WriteBatch,
        deadline: Deadline,
    ) -> Writing {
        let Ok(view) = LeaderView::new(router, held, deadline) else {
            return ready(Err(WriteError::NotLeader)).boxed();
        };
        let commands = batch.commands();
        let is_settled = (held.group.machine().vouches(&router.leases)
            || batch.keys().iter().all(|key| router.leases.is_waived(key)))
            && !router.is_too_early(held, &batch)
            && check(router, held, &batch).is_ok();
        let chosen = if is_settled { choose(&view, &commands) } else { vec![false; commands.len()] };
        if chosen.contains(&false) {
            let immediate = commands.iter().zip(&chosen).filter(|(_, is_chosen)| **is_chosen);
            batch = WriteBatch::sharing(immediate.map(|(command, _)| command.clone()).collect());
        }
        note_writers(router, held, ForwardScope::Immediate, &batch);
        batch.keys().iter().for_each(|key| self.note_use(held, key));
        let written = if batch.count() > 0 {
            local_writes::write(router, held, batch, None, deadline)
        } else {
            ready(Ok(Vec::new())).boxed()
        };
        Box::pin(async move {
            let mut written = written.await?.into_iter();
            let outcome = |is_chosen: bool| {
                is_chosen.then(|| written.next()).flatten().unwrap_or(Outcome::Refused(Refusal::Deferred))
            };
            Ok(chosen.into_iter().map(outcome).collect())
        })
    }

    /// As [`Self::read`], with `None` for the queries that would wait for another region, the disk or the log, or are large.
    pub async fn read_immediate(
        &self,
        shard: ShardId,
        queries: &[Query],
        forwarded: Option<(NodeId, Bytes)>,
    ) -> Result<Vec<Option<Answer>>, WriteError> {
        let held = self.confirm(shard, forwarded).await?;
        let view =
            self.host.router()?.map(|router| LeaderView::new(router, &held, router.new_deadline())).transpose()?;
        let (view, now) = (view.as_ref(), held.proposer.lead()?);
        let reader = Reader { leader: self, held: &held, now, view };
        let (mut answers, mut deferred) = (Vec::with_capacity(queries.len()), BTreeSet::new());
        held.group.machine().audit(|state| state.prefetch(queries.iter().filter_map(Query::key)));
        for query in queries {
            let is_immediate = !deferred.contains(&query.key())
                && !held.group.machine().is_slow(now, query, ANSWER_BYTES_MAX)
                && view.is_none_or(|view| reads::is_immediate(view, query));
            let answer = if is_immediate { reader.answer(query).await.ok() } else { None };
            // Checked after the read, because a write may have been applied just before it.
            let answer = answer.filter(|answer| {
                shown_session((query, answer)).zip(view).is_none_or(|(key, view)| view.is_visible(key))
            });
            deferred.extend(answer.is_none().then(|| query.key()));
            answers.push(answer);
        }
        Ok(answers)
    }
}

/// Which commands are written at once. Those that share keys stay together.
fn choose(view: &LeaderView<'_>, commands: &[Command]) -> Vec<bool> {
    let mut chosen = Vec::from_iter(commands.iter().map(|command| local_writes::is_immediate(view, command)));
    let acks = |command: &Command| {
        view.region.namespaces.get(&command.key.namespace()).map_or(0, |known| known.policy.ack_regions)
    };
    // Commands that all wait for the same confirmation do not delay each other.
    let wait_alike = commands.iter().all(|command| acks(command) == acks(&commands[0]));
    if wait_alike && !chosen.contains(&false) && ordered_prefix(commands) == commands.len() {
        return chosen;
    }
    for part in split_by_key(commands.iter().map(Command::keys)) {
        let is_immediate = part.iter().all(|position| chosen[*position] && acks(&commands[*position]) == 0)
            && ordered_prefix(part.iter().map(|position| &commands[*position])) == part.len();
        part.into_iter().for_each(|position| chosen[position] = is_immediate);
    }
    chosen
}
