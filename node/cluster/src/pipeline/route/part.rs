//! Divides a batch into parts that share a shard and their fate, and puts their results back in order.
//!
//! With other regions, the shard's leader first serves what needs none of them, which is mostly everything. The rest becomes parts that
//! share no key, so that a slow one delays no other. Requests whose slot has moved become parts for its new shard.

use super::{Report, retry::History};
use crate::{
    backend::{Results, Unavailable},
    pipeline::context::Context,
};
use futures::stream::{FuturesUnordered, StreamExt};
use sojourn_core::{Key, ShardId, request_routing::split_by_key};
use std::{collections::BTreeMap, sync::Arc};

/// Requests `R` that are sent together. Those that share a key are in one part, in their order.
pub(super) struct Part<R> {
    pub shard: ShardId,
    /// Whether the leader serves only what it can at once, and defers the rest.
    pub is_first_pass: bool,
    pub context: Context,
    pub history: History,
    /// Those that have not been answered, and their positions in the batch.
    pub requests: Arc<[R]>,
    positions: Vec<usize>,
}

/// What becomes of a request that a leader has answered.
pub(super) enum Fate<T> {
    Ended(Result<T, Unavailable>),
    /// It needs more than a first pass.
    Deferred,
    /// Nothing was changed, because this other shard serves its slot.
    Moved(ShardId),
}

/// What a part has achieved: results `T` by position, and requests that have to be sent again, to another shard if one is named.
pub(super) struct Progress<R, T> {
    ended: Vec<(usize, Result<T, Unavailable>)>,
    again: BTreeMap<Option<ShardId>, Vec<(usize, R)>>,
}

impl<R, T> Default for Progress<R, T> {
    fn default() -> Self {
        Self { ended: Vec::new(), again: BTreeMap::new() }
    }
}

impl<R: Clone> Part<R> {
    /// One part for each shard.
    pub fn by_shard(
        context: &Context,
        requests: Vec<R>,
        is_first_pass: bool,
        shard_of: impl Fn(usize, &R) -> ShardId,
    ) -> Vec<Self> {
        let mut shards = BTreeMap::<ShardId, Vec<(usize, R)>>::new();
        for (position, request) in requests.into_iter().enumerate() {
            shards.entry(shard_of(position, &request)).or_default().push((position, request));
        }
        let part = |(shard, requests)| Self {
            is_first_pass,
            ..Self::new(shard, context.clone(), History::default(), requests)
        };
        shards.into_iter().map(part).collect()
    }

    fn new(shard: ShardId, context: Context, history: History, requests: Vec<(usize, R)>) -> Self {
        let positions = requests.iter().map(|(position, _)| *position).collect();
        let requests = requests.into_iter().map(|(_, request)| request).collect();
        Self { shard, is_first_pass: false, context, history, requests, positions }
    }

    pub fn is_done(&self) -> bool {
        self.positions.is_empty()
    }

    /// Removes the first requests, one for each fate.
    pub fn settle<T>(&mut self, fates: impl IntoIterator<Item = Fate<T>>, progress: &mut Progress<R, T>) {
        let mut count = 0;
        progress.ended.reserve(self.positions.len());
        for ((position, request), fate) in self.positions.iter().zip(&*self.requests).zip(fates) {
            let mut again = |shard| progress.again.entry(shard).or_default().push((*position, request.clone()));
            match fate {
                Fate::Deferred => again(None),
                Fate::Moved(shard) => again(Some(shard)),
                Fate::Ended(result) => progress.ended.push((*position, result)),
            }
            count += 1;
        }
        self.positions.drain(..count);
        if count > 0 && !self.is_done() {
            self.requests = self.requests[count..].into();
        }
    }

    /// Ends all its requests with an error.
    pub fn fail<T>(&mut self, error: &Unavailable, progress: &mut Progress<R, T>) {
        self.settle(std::iter::repeat_with(|| Fate::Ended(Err(error.clone()))), progress);
    }

    /// The parts that follow this one.
    fn successors(&self, again: BTreeMap<Option<ShardId>, Vec<(usize, R)>>, keys: fn(&R) -> Vec<&Key>) -> Vec<Self> {
        let mut parts = Vec::new();
        for (moved_to, requests) in again {
            let part = |shard, history, requests| Self::new(shard, self.context.clone(), history, requests);
            match moved_to {
                Some(shard) => parts.push(part(shard, self.history.after_move(), requests)),
                None => parts.extend(split_by_key(requests.iter().map(|(_, request)| keys(request))).into_iter().map(
                    |own| {
                        part(self.shard, self.history.clone(), own.into_iter().map(|at| requests[at].clone()).collect())
                    },
                )),
            }
        }
        parts
    }
}

/// Runs parts and their successors until each of `count` requests has a result. Once some are slow, the others are reported `early`.
pub(super) async fn run_all<R: Clone, T: Clone, F: Future<Output = (Part<R>, Progress<R, T>)>>(
    count: usize,
    parts: Vec<Part<R>>,
    keys: fn(&R) -> Vec<&Key>,
    early: Report<'_, T>,
    run: impl Fn(Part<R>) -> F,
) -> Results<T> {
    let mut results = Vec::from_iter(std::iter::repeat_with(|| Err(Unavailable::Loading)).take(count));
    let (mut running, mut unreported, mut is_slow) =
        (FuturesUnordered::from_iter(parts.into_iter().map(&run)), Vec::new(), false);
    while let Some((part, Progress { ended, again })) = running.next().await {
        is_slow |= !again.is_empty();
        running.extend(part.successors(again, keys).into_iter().map(&run));
        let early = early.filter(|_| !running.is_empty());
        for (position, result) in ended {
            results[position] = result;
            unreported.extend(early.map(|_| position));
        }
        if let Some(early) = early.filter(|_| is_slow) {
            unreported.drain(..).for_each(|position| early(position, results[position].clone()));
        }
    }
    results
}
