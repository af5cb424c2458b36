//! Takes work on sessions to the leaders of their shards, in the primary of an old store's region.

use crate::{
    mover::SessionMover,
    questions::{Question, Reply, Tally},
};
use futures::future::join_all;
use sojourn_cluster::backend::{Backend, Unavailable};
use sojourn_core::{Key, NodeId, Query, RegionId, ShardId};
use sojourn_proto::{
    wire::{Wire, decode_all, encode},
    wire_enum,
};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep};

/// How many sessions a leader gets at a time. It keeps clients away from them while it works.
const SESSIONS_AT_ONCE: usize = 250;

/// How long a client's request waits for another region's leader or store, and the pause between attempts.
const RETRIED_FOR: Duration = Duration::from_millis(1_500);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What a leader does with some sessions of its shard. All may be repeated.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyTask {
    /// Compares them in both stores, and brings them in line if `write`. Answers [`Compared`].
    Reconcile { write: bool },
    /// Answers [`crate::other_stores::Claims`].
    Claim,
    /// Deletes them in its old store, after a logout at another. Answers `false` if its store is lost.
    Delete,
    /// Answers a client's read of one session.
    Read { query: Query },
}

wire_enum!(KeyTask { 0 => Reconcile { write }, 1 => Claim, 2 => Delete, 3 => Read { query } });

/// What a comparison found, and how many ids it left out because they belong to another old store.
pub(crate) type Compared = (Tally, u64);

/// The sum of comparisons.
pub(crate) fn sum(all: impl IntoIterator<Item = Compared>) -> Compared {
    all.into_iter().fold(Compared::default(), |sum, (tally, duplicates)| (sum.0.plus(tally), sum.1 + duplicates))
}

/// The encoded results of a task, one for each part of its keys.
pub(crate) type Results = Vec<Box<[u8]>>;

/// The results in a reply.
pub(crate) fn results(reply: Result<Reply, String>) -> Result<Results, Unavailable> {
    match reply {
        Ok(Reply::Results(results)) => Ok(results),
        Ok(Reply::Tally(tally)) => Ok(vec![encode::<Compared>(&(tally, 0)).into()]),
        Ok(_other) => Err(Unavailable::Loading),
        Err(reason) => Err(Unavailable::OldStore { reason, retry_after_ms: 500 }),
    }
}

pub(crate) fn decoded<T: Wire>(results: &Results) -> Result<Vec<T>, Unavailable> {
    results.iter().map(|result| decode_all(result).map_err(|_| Unavailable::Loading)).collect()
}

fn joined(parts: Vec<Result<Results, Unavailable>>) -> Result<Results, Unavailable> {
    Ok(parts.into_iter().collect::<Result<Vec<_>, _>>()?.concat())
}

impl SessionMover {
    /// Has a task carried out for sessions of the old store of `home`. `T` is what the task answers.
    pub(crate) async fn ask_leaders<T: Wire>(
        &self,
        home: RegionId,
        keys: &[Key],
        task: &KeyTask,
    ) -> Result<Vec<T>, Unavailable> {
        let mut by_region = BTreeMap::<RegionId, Vec<Key>>::new();
        for key in keys {
            let primary = self.router.primary_region(home, key);
            let primary = primary.ok_or_else(|| Unavailable::not_acting(home, self.backend.world().as_deref()))?;
            by_region.entry(primary).or_default().push(key.clone());
        }
        let asked = by_region.into_iter().map(|(region, keys)| async move {
            if region == self.backend.region().region {
                return self.dispatch(home, keys, task).await;
            }
            results(self.ask_abroad(region, &Question::Dispatch { home, keys, task: task.clone() }).await)
        });
        decoded(&joined(join_all(asked).await)?)
    }

    /// The same for a client, who should not notice a leader change.
    pub(crate) async fn ask_leaders_until_answered<T: Wire>(
        &self,
        home: RegionId,
        keys: &[Key],
        task: &KeyTask,
    ) -> Result<Vec<T>, Unavailable> {
        let began = Instant::now();
        loop {
            match self.ask_leaders(home, keys, task).await {
                Err(_) if began.elapsed() < RETRIED_FOR => {}
                answered => return answered,
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Has a task carried out in this region.
    pub(crate) async fn dispatch(
        &self,
        home: RegionId,
        keys: Vec<Key>,
        task: &KeyTask,
    ) -> Result<Results, Unavailable> {
        let topology = self.backend.topology();
        let mut by_leader: BTreeMap<(NodeId, ShardId), Vec<Key>> = BTreeMap::new();
        for key in keys {
            let shard = topology.shard_of(&key);
            let leader = topology.shards.get(&shard).and_then(|place| place.leader);
            let no_leader = Unavailable::NoLeader { shard: shard.0, retry_after_ms: 500 };
            by_leader.entry((leader.ok_or(no_leader)?, shard)).or_default().push(key);
        }
        let asked = by_leader.into_iter().map(|((leader, _), keys)| async move {
            let mut all = Results::new();
            for keys in keys.chunks(SESSIONS_AT_ONCE).map(<[Key]>::to_vec) {
                let question = match task {
                    KeyTask::Reconcile { write } if !self.is_fenced() => Question::Reconcile { keys, write: *write },
                    task => Question::Work { home, keys, task: task.clone() },
                };
                all.extend(results(self.ask(leader, &question).await)?);
            }
            Ok(all)
        });
        joined(join_all(asked).await)
    }

    /// Carries out a task for sessions of a shard that this node leads.
    pub(crate) async fn work(&self, home: RegionId, keys: &[Key], task: KeyTask) -> Result<Results, Unavailable> {
        let Some(key) = keys.first() else { return Ok(Results::new()) };
        let served = || self.source(key.namespace(), Some(home))?.ok_or(Unavailable::POSTPONED);
        let result = match task {
            KeyTask::Reconcile { write } => encode(&self.reconcile(Some(home), keys, write).await?.compared),
            KeyTask::Claim => encode(&self.claim(&*served()?, keys).await?),
            KeyTask::Delete => encode(&self.delete_duplicates(&*served()?, keys).await?),
            KeyTask::Read { query } => encode(&self.read_at_source(Some(served()?.home), key.clone(), query).await?),
        };
        Ok(vec![result.into()])
    }
}
