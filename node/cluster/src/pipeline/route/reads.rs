//! Takes reads to the leaders of their shards.

use super::{
    Report, ShardRouter,
    leader_cache::KnownLeader,
    leader_wait::LeaderWait,
    outage_wait::OutageWait,
    part::{Fate, Part, Progress, run_all},
    retry::Retry,
    sharing::{Flush, Shared},
};
use crate::{
    backend::{Few, Read, Results, Unavailable, caller::Delay},
    pipeline::{
        context::Context,
        late_saves::{Awaited, note_shown},
    },
    routing::Deadline,
    rpc::local,
};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{Answer, Key, Query, RegionId, ShardId, Slot};
use std::sync::Arc;
use tokio::time::Instant;

impl ShardRouter {
    /// As [`Backend::read_reporting`](crate::backend::Backend::read_reporting). The reads of one shard stay together if they have to
    /// be atomic.
    pub async fn read(
        self: &Arc<Self>,
        context: &Context,
        mut reads: Few<Read>,
        is_atomic: bool,
        early: Report<'_, Answer>,
    ) -> Few<Result<Answer, Unavailable>> {
        let (in_flight, mut shared_attempt) = (self.shared_reads.enter(), None);
        if let Some(shard) = in_flight.should_join().then(|| self.lane_of_reads(context, &reads)).flatten() {
            let shared = in_flight
                .join(shard, reads.remove(0).query, |batch| self.clone().flush_reads(shard, context.sent_after, batch));
            match shared.await {
                Shared::Served(answer) => return Few::from([Ok(answer)]),
                Shared::Lost => return Few::from([Err(Unavailable::Loading)]),
                Shared::HandedBack(query, attempt) => {
                    reads.push(Read { shard: None, query });
                    shared_attempt = attempt;
                }
            }
        }
        Box::pin(self.read_in_parts(context, reads, is_atomic, shared_attempt, early)).await.into()
    }

    /// The shard of a single read of a session, unless it has waited.
    fn lane_of_reads(&self, context: &Context, reads: &[Read]) -> Option<ShardId> {
        let [Read { shard: None, query }] = reads else { return None };
        let (Query::Get { key, .. } | Query::GetSince { key, .. } | Query::GetLeased { key, .. }) = query else {
            return None;
        };
        let may_share = context.delay.is_none() && self.host.peers.supports(local::READ_IMMEDIATE);
        self.host.agreed().filter(|_| may_share).map(|region| region.slots.shard(key.slot()))
    }

    async fn flush_reads(self: Arc<Self>, shard: ShardId, began: Instant, mut batch: Flush<Query, Answer>) {
        let (queries, mut wait) = (batch.requests().await, LeaderWait::new(&self, shard));
        let once = |lead, deadline| self.send_reads((shard, lead), true, &queries, deadline);
        let answers = Box::pin(wait.attempt(&self, Deadline::open(&self.host.env), None, once)).await;
        // Reads that a pause or the leader has held are repeated, since their connections have to know that.
        let is_prompt = !wait.was_held && self.host.pauses.delay_since(began) != Some(Delay::Outage);
        let has_failed = wait.was_held || matches!(answers, Err(WriteError::NotLeader | WriteError::Stopped));
        let failed = has_failed.then_some(wait);
        let mut answers = answers.ok().filter(|_| is_prompt).unwrap_or_default().into_iter();
        batch.respond(queries.into_iter().map(|query| match answers.next().flatten() {
            Some(Answer::SlotMoved { .. } | Answer::Withheld(_)) | None => {
                Shared::HandedBack(query, failed.clone().map(Box::new))
            }
            Some(answer) => Shared::Served(answer),
        }));
    }

    pub(super) async fn read_in_parts(
        &self,
        context: &Context,
        reads: Few<Read>,
        is_atomic: bool,
        shared_attempt: Option<Box<LeaderWait>>,
        early: Report<'_, Answer>,
    ) -> Results<Answer> {
        let Some(region) = self.host.agreed() else { return vec![Err(Unavailable::Loading); reads.len()] };
        let has_first_pass = !is_atomic
            && self.splits(reads.len())
            && self.host.peers.supports(local::READ_IMMEDIATE)
            && reads.iter().any(|read| read.query.key().is_some());
        let shard_of = |read: &Read| read.shard.or_else(|| slot_of(&read.query).map(|slot| region.slots.shard(slot)));
        let shards = Few::from_iter(reads.iter().map(|read| shard_of(read).unwrap_or(ShardId(0))));
        let queries = reads.into_iter().map(|read| read.query).collect();
        let mut parts = Part::by_shard(context, queries, has_first_pass, |position, _| shards[position]);
        parts.iter_mut().zip(shared_attempt).for_each(|(part, attempt)| part.history.shared_attempt = Some(*attempt));
        run_all(shards.len(), parts, |query| Vec::from_iter(query.key()), early, |part| self.read_part(part)).await
    }

    /// The loop of reads.
    async fn read_part(&self, mut part: Part<Query>) -> (Part<Query>, Progress<Query, Answer>) {
        let (shard, is_first_pass, queries) = (part.shard, part.is_first_pass, part.requests.clone());
        let needs_primary = |query: &&Query| matches!(query, Query::Get { .. } | Query::GetSince { .. });
        let mut keys = queries.iter().filter(needs_primary).filter_map(Query::key).peekable();
        let outage =
            (!is_first_pass && keys.peek().is_some()).then(|| OutageWait::new(self, shard, &part.context, keys));
        let (mut retry, mut progress) = (Retry::new(self, &mut part, outage.flatten()), Progress::default());
        let mut result = retry.begin(&mut part).await;
        while result.is_ok() && !part.is_done() {
            let awaited = Awaited::of_reads(&self.host, &part.context, &queries);
            let once = |lead, deadline| self.send_reads((shard, lead), is_first_pass, &queries, deadline);
            match retry.attempt(&mut part.context, None, once).await {
                Ok(answers) => {
                    part.context.check_pauses(&self.host);
                    awaited.note_answers(&self.host, &part.context, &queries, &answers);
                    // Other answers come from this region's leader, which the replica follows closely.
                    if part.context.delay.is_some() || !is_first_pass && self.host.router.get().is_some() {
                        for (query, answer) in queries.iter().zip(&answers) {
                            answer.iter().for_each(|answer| note_shown(&self.host, query, answer));
                        }
                    }
                    let answers = answers.into_iter().map(Some).chain(std::iter::repeat(None));
                    part.settle(
                        queries.iter().zip(answers).map(|(query, answer)| self.fate_of_read(query, answer)),
                        &mut progress,
                    );
                }
                Err(failure) => {
                    result = match Box::pin(retry.wait_for_leader(&mut part.context, failure)).await {
                        Ok(()) => Ok(()),
                        Err(Unavailable::NotActing { .. }) if is_first_pass => {
                            part.settle(std::iter::repeat_with(|| Fate::Deferred), &mut progress);
                            Ok(())
                        }
                        Err(error) if Box::pin(self.pause_for_failback(&queries, &retry, &error)).await => Ok(()),
                        Err(error) => Box::pin(retry.wait_for_outage(&mut part, error)).await,
                    }
                }
            }
        }
        result.err().iter().for_each(|error| part.fail(error, &mut progress));
        (part, progress)
    }

    /// Whether reads that found no primary have paused for a failback. What another region has sent here waits there.
    async fn pause_for_failback(&self, queries: &[Query], retry: &Retry<'_>, error: &Unavailable) -> bool {
        let is_own = !queries.iter().any(|query| matches!(query, Query::GetAtHome { .. } | Query::GetLeased { .. }));
        let (Unavailable::NotActing { region, .. }, Some(router), true) = (error, self.host.router.get(), is_own)
        else {
            return false;
        };
        router.pause_for_failback(RegionId(*region), retry.leader.began()).await
    }

    /// The outer `None` is an answer that the leader has left out.
    fn fate_of_read(&self, query: &Query, answer: Option<Option<Answer>>) -> Fate<Answer> {
        match (answer, slot_of(query)) {
            (None, _) => Fate::Ended(Err(Unavailable::Loading)),
            (Some(None), _) => Fate::Deferred,
            // A listing keeps this answer, since its caller knows which slots it wants.
            (Some(Some(Answer::SlotMoved { to })), Some(slot)) => {
                Fate::Moved(to.unwrap_or_else(|| self.host.region().slots.shard(slot)))
            }
            (Some(Some(Answer::Withheld(region))), _) => Fate::Ended(Err(self.refused_abroad(region))),
            (Some(Some(answer)), _) => Fate::Ended(Ok(answer)),
        }
    }

    /// Reads at one shard, whichever slots it serves.
    pub async fn read_shard(&self, shard: ShardId, queries: &[Query]) -> Result<Vec<Answer>, Unavailable> {
        let once = |lead, deadline| self.send_reads((shard, lead), false, queries, deadline);
        Ok(self.at_leader(shard, Deadline::open(&self.host.env), None, once).await?.into_iter().flatten().collect())
    }

    /// One attempt. In a first pass, `None` stands for a read that would be slow.
    async fn send_reads(
        &self,
        to @ (shard, lead): (ShardId, KnownLeader),
        is_first_pass: bool,
        queries: &[Query],
        deadline: Deadline,
    ) -> Result<Vec<Option<Answer>>, WriteError> {
        // The vote is looked up now, after the reads came in: an older one could not confirm them.
        let vote = || self.host.shards.get(shard).and_then(|held| held.group.vote()).unwrap_or_default();
        let answers = match (lead.node == self.host.options.node, is_first_pass) {
            (true, true) => return self.tried(shard, lead, self.propose.read_immediate(shard, queries, None).await),
            (false, true) => {
                return self.forward_by(deadline, local::READ_IMMEDIATE, to, &(shard, vote(), queries.to_vec())).await;
            }
            (true, false) => self.tried(shard, lead, self.propose.read(shard, queries, None, deadline).await),
            (false, false) => {
                let ask = |queries| async move {
                    self.forward_by(deadline, local::READ, to, &(shard, vote(), queries)).await
                };
                self.read_at_follower(shard, queries, ask).await
            }
        };
        Ok(answers?.into_iter().map(Some).collect())
    }
}

/// The slot that a query is about, if it is about one.
fn slot_of(query: &Query) -> Option<Slot> {
    if let Query::CountSlot { slot, .. } = query { Some(*slot) } else { query.key().map(Key::slot) }
}
