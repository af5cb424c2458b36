//! Looks up the unknown ids of a batch in the other regions: all in one concurrent round, and each id once.

use super::{OrderedBy, SessionRouter};
use crate::shards::Shard;
use futures::stream::{self, StreamExt};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{Answer, Command, Condition, Key, Op, Projection, Query, RegionId};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::timeout;

/// How many lookups of one batch are in flight.
const CONCURRENT_MAX: usize = 256;

/// How long an operation that creates a session in any case waits for regions that may have one with the same id.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a command has to know if another region has an id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// It replaces the session anyway, so it goes ahead without an answer.
    Optional,
    Required,
}

/// The lookups for a batch of writes. Nothing happens until the first one is needed, since most batches need none.
pub(super) struct Lookups<'a> {
    router: &'a SessionRouter,
    held: &'a Shard,
    commands: &'a [Command],
    found: BTreeMap<(&'a Key, Need), Result<Option<RegionId>, WriteError>>,
}

impl<'a> Lookups<'a> {
    pub fn new(router: &'a SessionRouter, held: &'a Shard, commands: &'a [Command]) -> Self {
        Self { router, held, commands, found: BTreeMap::new() }
    }

    /// The primary of an id that one of the commands names and this region does not know, if it has one.
    pub async fn primary_of(&mut self, command: &Command, key: &'a Key) -> Result<Option<RegionId>, WriteError> {
        let Some(need) = self.need(command, key) else { return Ok(None) };
        if !self.found.contains_key(&(key, need)) {
            Box::pin(self.look_up_all((key, need))).await;
        }
        self.found[&(key, need)]
    }

    /// `None` for a plain `SET` while the replicas of all regions are fresh: new visitors must not wait for distant regions.
    fn need(&self, command: &Command, key: &Key) -> Option<Need> {
        if !replaces(command) {
            return Some(Need::Required);
        }
        let copies = self.held.updated_staleness();
        // A region whose stream is far behind still answers, and may just have created the session for this client.
        let is_silent = |region| self.router.regions.unanswered_for(region) > OPTIONAL_TIMEOUT;
        let is_heard = |region| {
            copies.as_ref().is_some_and(|copies| {
                copies.answers_for(region, key) || self.router.is_lost(copies, region, key.slot()) && is_silent(region)
            })
        };
        (!self.router.acting_regions().into_iter().all(is_heard)).then_some(Need::Optional)
    }

    async fn look_up_all(&mut self, first: (&'a Key, Need)) {
        let (router, held) = (self.router, self.held);
        let mut wanted = BTreeSet::from([first]);
        for command in self.commands {
            let mut keys = Vec::new();
            command.push_keys(&mut keys);
            keys.retain(|key| router.place(held, key) == OrderedBy::Unknown);
            wanted.extend(keys.into_iter().filter_map(|key| Some((key, self.need(command, key)?))));
        }
        wanted.retain(|lookup| !self.found.contains_key(lookup));
        let lookups = Vec::from_iter(wanted.into_iter().map(|(key, need)| async move {
            let finding = router.find(held, key, &Projection::Summary, false);
            let found = match need {
                Need::Required => finding.await,
                Need::Optional => Ok(timeout(OPTIONAL_TIMEOUT, finding).await.ok().and_then(Result::ok).flatten()),
            };
            ((key, need), found.map(|found| found.map(|(region, _)| region)))
        }));
        self.found.extend(concurrently(lookups).await);
    }
}

/// Whether a command creates its session whatever there was before.
pub(super) fn replaces(command: &Command) -> bool {
    matches!(command.op, Op::Set { condition: Condition::Always, get: false, .. })
        && !command.rules.of(command.key.id(), 0).refuse_after_destroy
}

/// Answers reads of different ids concurrently. Those of one id keep their order, so that a later one never shows less.
pub(crate) async fn read_concurrently<'a, F>(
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

/// Runs all to their end, even after one has failed: another may be the probe that finds a region reachable again.
pub(super) async fn concurrently<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    stream::iter(futures).buffer_unordered(CONCURRENT_MAX).collect().await
}
