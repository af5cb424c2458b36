//! Keeps a request that needs an unavailable region from failing the others in its batch.
//!
//! A shard's leader answers a batch with one error. So a batch that fails or stalls is sent again in parts that share no key, under
//! the same request ids and the same deadline. A batch that is answered in time is sent once.

use super::{ShardRouter, one_each};
use crate::{
    backend::{REQUEST_TIMEOUT, RETRY_AFTER_MS, Results, TRY_TIMEOUT, Unavailable},
    routing::ForwardScope,
    rpc::request_age::RequestAge,
};
use futures::future::{Either, join, join_all, ready};
use sojourn_core::{
    Answer, Bug, Command, Key, Outcome, Query, ShardId,
    control::{ControlState, Phase, Region},
};
use std::{collections::BTreeMap, pin::pin};
use tokio::time::{Instant, timeout_at};

/// Positions in a batch, in ascending order.
type Part = Vec<usize>;

impl ShardRouter {
    /// Whether the requests in a batch of this size may depend on different regions.
    pub(super) fn needs_isolation(&self, requests: usize) -> bool {
        requests > 1 && self.host.router.get().is_some() && !self.host.env.planted_bugs.has(Bug::BatchesFailTogether)
    }

    pub(super) async fn read_isolated(&self, shard: ShardId, queries: &[Query]) -> Results<Answer> {
        let split = || split_by_key(queries.iter().map(|query| Vec::from_iter(query.key())));
        let send = |part: Vec<Query>| async move { self.read_served(shard, &part).await };
        self.isolate((shard, queries), self.read_served(shard, queries), split, send).await
    }

    pub(super) async fn write_isolated(
        &self,
        shard: ShardId,
        commands: &[Command],
        age: &RequestAge,
    ) -> Results<Outcome> {
        let (target, before) = ((shard, ForwardScope::World), self.host.world());
        let split = || {
            // A clear or a revocation is ordered with the writes of all keys.
            if commands.iter().any(|command| command.op.concerns_no_session()) {
                return Vec::new();
            }
            let mut parts = split_by_key(commands.iter().map(keys_of));
            parts.retain(|part| {
                let mut keys = part.iter().flat_map(|position| keys_of(&commands[*position]));
                keys.all(|key| self.has_same_primary(shard, key, before.as_deref()))
            });
            parts
        };
        let send = |part: Vec<Command>| async move { self.write_served(target, &part, age).await };
        self.isolate((shard, commands), self.write_served(target, commands, age), split, send).await
    }

    /// Waits for the `whole` batch. If that fails or stalls, sends the parts that `split` names.
    async fn isolate<I: Clone, O, F: Future<Output = Result<Vec<O>, Unavailable>>>(
        &self,
        (shard, requests): (ShardId, &[I]),
        whole: impl Future<Output = Result<Vec<O>, Unavailable>>,
        split: impl FnOnce() -> Vec<Part>,
        send: impl Fn(Vec<I>) -> F,
    ) -> Results<O> {
        let (pace, began, mut whole) = (self.backpressure.of(shard), Instant::now(), pin!(whole));
        let number = pace.ask();
        let whole = tokio::select! {
            biased;
            result = &mut whole => match result {
                Err(error) if may_be_of_another_region(&error) => Either::Left(ready(Err(error))),
                result => return one_each(result, requests.len()),
            },
            // A leader that still answers earlier requests is only busy, and more requests would not help.
            () = pace.until_silent(number, began, TRY_TIMEOUT) => Either::Right(whole),
        };
        let deadline = pace.last_answer_at(number, began) + REQUEST_TIMEOUT;
        let mut parts = split();
        parts.retain(|part| part.len() < requests.len());
        let mut attempts = Vec::new();
        for part in &parts {
            attempts
                .push(timeout_at(deadline, send(part.iter().map(|position| requests[*position].clone()).collect())));
        }
        let (whole, attempts) = join(whole, join_all(attempts)).await;
        let mut results = one_each(whole, requests.len());
        for (part, attempt) in parts.into_iter().zip(attempts) {
            let timed_out = Unavailable::NoLeader { shard: shard.0, retry_after_ms: RETRY_AFTER_MS };
            for (position, second) in part.iter().zip(one_each(attempt.unwrap_or(Err(timed_out)), part.len())) {
                if rank(&second) >= rank(&results[*position]) {
                    results[*position] = second;
                }
            }
        }
        results
    }

    /// Whether a second attempt reaches the region that got the first one, when the cluster was as `before`. A new primary does not
    /// have its predecessor's deduplication table, and would apply the write again.
    fn has_same_primary(&self, shard: ShardId, key: &Key, before: Option<&ControlState>) -> bool {
        let (Some(before), Some(now)) = (before, self.host.world()) else { return true };
        let is_unchanged = |home: &Region| {
            before.regions.get(&home.id).is_none_or(|old| old.epoch == home.epoch && old.holders() == home.holders())
        };
        let record = self.host.shards.get(shard).and_then(|held| held.group.machine().record(key));
        match record.and_then(|record| now.regions.get(&record.home)) {
            // The leader may hear of a returning region's failback before this node does.
            Some(home) => is_unchanged(home) && matches!(home.phase, Phase::Serving | Phase::Open(_)),
            None => {
                let is_failing_back = self.host.router.get().is_some_and(|router| router.is_failing_back());
                !is_failing_back && now.regions.values().all(|home| is_unchanged(home) || home.handover().is_some())
            }
        }
    }
}

fn may_be_of_another_region(error: &Unavailable) -> bool {
    use Unavailable::{DiskFull, HomeAway, NotActing, NotCopied};
    matches!(error, HomeAway { .. } | NotActing { .. } | NotCopied { .. } | DiskFull)
}

/// Of two attempts, the client gets the result with the higher rank. An error says that nothing was written only if both do.
fn rank<T>(result: &Result<T, Unavailable>) -> u8 {
    match result {
        Ok(_) => 3,
        Err(Unavailable::DiskFull | Unavailable::Overloaded { .. } | Unavailable::Refused(_)) => 0,
        Err(Unavailable::NoLeader { .. }) => 1,
        Err(_names_its_cause) => 2,
    }
}

fn keys_of(command: &Command) -> Vec<&Key> {
    let mut keys = Vec::new();
    command.push_keys(&mut keys);
    keys
}

/// The smallest parts such that no two share a key, given the keys of each request.
fn split_by_key<K: Ord>(requests: impl Iterator<Item = Vec<K>>) -> Vec<Part> {
    // A forest in which each request points to a later one of its part, and the last one to itself.
    let (mut later, mut last_use) = (Vec::new(), BTreeMap::new());
    for (position, keys) in requests.enumerate() {
        later.push(position);
        for mut earlier in keys.into_iter().filter_map(|key| last_use.insert(key, position)) {
            while earlier != position {
                earlier = std::mem::replace(&mut later[earlier], position);
            }
        }
    }
    for position in (0..later.len()).rev() {
        later[position] = later[later[position]];
    }
    let mut parts = BTreeMap::<usize, Part>::new();
    for (position, last) in later.into_iter().enumerate() {
        parts.entry(last).or_default().push(position);
    }
    parts.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_that_are_linked_by_keys_stay_together_and_in_order() {
        let split = |requests: &[&str]| split_by_key(requests.iter().map(|keys| Vec::from_iter(keys.chars())));
        assert_eq!(split(&["a", "b", "a", ""]), [vec![1], vec![0, 2], vec![3]]);
        assert_eq!(split(&["ab", "c", "x", "b", "cdd", "ad", "x"]), [vec![0, 1, 3, 4, 5], vec![2, 6]]);
    }
}
