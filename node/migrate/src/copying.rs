//! A round brings the store that does not answer in line with the one that does, a page at a time, so that it can go on after any
//! crash. The first one copies what was there before; later ones are comparisons that mend what they find.
//!
//! The store that does not answer is listed first, for sessions that are over: before the first round it has only a few.
//! Only ids are listed; whoever leads a session's shard reads and writes it, in one order with the requests of clients. So nothing
//! newer is overwritten and nothing destroyed comes back.

use crate::{
    mover::{Served, SessionMover, away},
    old_store::rate,
    progress::{Ahead, DONE, Progress},
    questions::{Question, Reply, Tally, all_done},
};
use futures::future::join_all;
use sojourn_cluster::{
    api::Pages,
    region::backend::{Backend, Unavailable},
};
use sojourn_core::{
    Key, NamespaceId, NodeId, RegionId, ShardId,
    migration::{Migration, Phase},
    policy::Namespace,
    query::Filter,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// How many ids are listed at a time.
const PAGE: usize = 2_000;

/// How many sessions a leader gets at a time. It keeps clients away from them while it works.
const SESSIONS_AT_ONCE: usize = 250;

impl SessionMover {
    /// Has another round made.
    pub(crate) async fn begin_round(
        &self,
        namespace: &Namespace,
        migration: Migration,
        is_awaited: bool,
    ) -> Result<(), Unavailable> {
        let mut progress = Progress { is_awaited, ..self.progress(namespace.id).await?.again() };
        self.save(namespace.id, &mut progress).await?;
        self.change(namespace, Some(Migration { is_copied: false, ..migration })).await
    }

    /// Copies pages for about as long as `slice`. Returns whether everything was copied.
    pub(crate) async fn copy_some(
        &self,
        moving: &Namespace,
        served: &Served,
        slice: Duration,
    ) -> Result<bool, Unavailable> {
        let (namespace, phase_since, primary_epoch) =
            (moving.id, served.migration.since, self.primary_epoch(&served.migration));
        let mut progress = self.progress(namespace).await?;
        // A successor may have the progress of pages whose copies it lacks.
        let follows_handover = progress.is_of_other_primary(primary_epoch);
        if progress.phase_since != phase_since || follows_handover {
            if served.migration.phase == Phase::Copied {
                progress.run_id = served.store.run_id().await.map_err(away)?;
            } else {
                self.gather_unnoted(moving, &served.migration).await?;
            }
            self.forget_refused(namespace).await?;
            let (total, is_awaited, began_at) =
                (self.total(namespace, served).await?, progress.is_awaited, self.node.now_ms());
            progress = Progress {
                phase_since,
                total,
                is_awaited,
                began_at,
                primary_epoch,
                follows_handover,
                ..progress.again()
            };
        }
        let began = Instant::now();
        while progress.stage < DONE && began.elapsed() < slice {
            let (page, is_ahead) = (Instant::now(), progress.stage == 0 && !progress.ahead.is_done);
            let cursor = if is_ahead { &progress.ahead.cursor } else { &progress.cursor };
            let (keys, next) = self.list(namespace, served, !is_ahead && progress.stage == 0, cursor.clone()).await?;
            let count = keys.len();
            let tally = self.reconcile_everywhere(served, keys, true).await?;
            if is_ahead {
                progress.ahead =
                    Ahead { seen: progress.ahead.seen + tally.seen, is_done: next.is_none(), cursor: next };
            } else {
                progress.stage = if next.is_none() { DONE } else { progress.stage };
                progress.cursor = next;
            }
            progress.add(tally);
            progress.trouble = None;
            if progress.stage == DONE && progress.was_copied {
                let compared = progress.ahead.seen.max(progress.seen - progress.ahead.seen).max(progress.copied);
                (progress.compared, progress.different) =
                    (compared, if progress.follows_handover { 0 } else { progress.copied });
                progress.compared_at = self.node.now_ms();
            }
            self.save(namespace, &mut progress).await?;
            tokio::time::sleep(pause(served, count).saturating_sub(page.elapsed())).await;
        }
        Ok(progress.stage == DONE)
    }

    /// Waits until the primaries have all writes of phase 5. Those have no notes, so the round of a rollback must find them.
    async fn gather_unnoted(&self, moving: &Namespace, migration: &Migration) -> Result<(), Unavailable> {
        if !self.is_fenced() || !migration.returns() {
            return Ok(());
        }
        let drain = Question::Drain { namespace: moving.id, epoch: moving.policy.moving.epoch, follows_up: false };
        all_done(self.ask_all(&self.node.serving_regions(), &drain).await)?;
        all_done(self.ask_all(&self.primaries(migration)?, &Question::CatchUp).await)
    }

    /// Compares about `count` sessions in both stores: some from the beginning of each listing.
    pub(crate) async fn compare(&self, namespace: &Namespace, count: u64) -> Result<Tally, Unavailable> {
        let Some(served) = self.served(namespace.id)? else { return Ok(Tally::default()) };
        let mut sum = Tally::default();
        for answers in [true, false] {
            let (mut cursor, mut left) = (None, usize::try_from(count / 2).unwrap_or(usize::MAX).max(1));
            while left > 0 {
                let (mut keys, next) = self.list(namespace.id, &served, answers, cursor).await?;
                keys.truncate(left);
                left -= keys.len();
                sum = sum.plus(self.reconcile_everywhere(&served, keys, false).await?);
                cursor = next;
                if cursor.is_none() {
                    break;
                }
            }
        }
        Ok(sum)
    }

    async fn total(&self, namespace: NamespaceId, served: &Served) -> Result<u64, Unavailable> {
        let theirs = served.store.call(|store| store.count()).await.map_err(away)?;
        Ok(theirs + self.count(namespace).await?)
    }

    /// The next page of the store that `answers`, or of the other one.
    async fn list(
        &self,
        namespace: NamespaceId,
        served: &Served,
        answers: bool,
        cursor: Option<String>,
    ) -> Result<(Vec<Key>, Option<String>), Unavailable> {
        if answers == (served.migration.phase >= Phase::Switched) {
            return self.list_own(namespace, cursor.as_deref()).await;
        }
        let page = served.store.call(|store| store.scan(cursor.as_deref(), PAGE)).await.map_err(away)?;
        // Ids that are too long for Sojourn cannot have come from its clients.
        let keys = page.ids.iter().filter_map(|id| Key::new(namespace, &served.store.client_id(id)).ok());
        Ok((keys.collect(), page.next))
    }

    pub(crate) async fn list_own(
        &self,
        namespace: NamespaceId,
        cursor: Option<&str>,
    ) -> Result<(Vec<Key>, Option<String>), Unavailable> {
        let token = cursor.and_then(|cursor| hex::decode(cursor).ok()).unwrap_or_default();
        let backend: Arc<dyn Backend> = Arc::new(self.node.clone());
        let failed = |error: sojourn_proto::sessions::Failure| Unavailable::Refused(error.to_string());
        let mut pages = Pages::of(backend, (namespace, Filter::default()), PAGE as u64, &token).map_err(failed)?;
        let Some(page) = pages.next().await else { return Ok((Vec::new(), None)) };
        let page = page.map_err(failed)?;
        let keys = page.lines.iter().filter_map(|line| Key::new(namespace, &line.id).ok()).collect();
        Ok((keys, Some(hex::encode(&page.next)).filter(|next| !next.is_empty())))
    }

    /// Has the primaries of sessions compare them, and bring them in line if `write`.
    pub(crate) async fn reconcile_everywhere(
        &self,
        served: &Served,
        keys: Vec<Key>,
        write: bool,
    ) -> Result<Tally, Unavailable> {
        let (home, mut by_region) = (served.migration.region, BTreeMap::<RegionId, Vec<Key>>::new());
        for key in keys {
            let primary = self.node.primary_region(home, &key);
            let primary = primary.ok_or_else(|| Unavailable::not_acting(home, self.node.world().as_deref()))?;
            by_region.entry(primary).or_default().push(key);
        }
        let asked = by_region.into_iter().map(|(region, keys)| async move {
            if region == self.node.region().region {
                return self.reconcile_in_region(keys, write).await;
            }
            tally(self.ask_abroad(region, &Question::Dispatch { keys, write }).await)
        });
        sum(join_all(asked).await)
    }

    /// The same for sessions that this region is the primary of.
    pub(crate) async fn reconcile_in_region(&self, keys: Vec<Key>, write: bool) -> Result<Tally, Unavailable> {
        let topology = self.node.topology();
        let mut by_leader: BTreeMap<(NodeId, ShardId), Vec<Key>> = BTreeMap::new();
        for key in keys {
            let shard = topology.shard_of(&key);
            let leader = topology.shards.get(&shard).and_then(|place| place.leader);
            let no_leader = Unavailable::NoLeader { shard: shard.0, retry_after_ms: 500 };
            by_leader.entry((leader.ok_or(no_leader)?, shard)).or_default().push(key);
        }
        let asked = by_leader.into_iter().map(|((leader, _), keys)| async move {
            let mut sum = Tally::default();
            for keys in keys.chunks(SESSIONS_AT_ONCE) {
                sum = sum.plus(tally(self.ask(leader, &Question::Reconcile { keys: keys.to_vec(), write }).await)?);
            }
            Ok(sum)
        });
        sum(join_all(asked).await)
    }
}

fn tally(reply: Result<Reply, String>) -> Result<Tally, Unavailable> {
    match reply {
        Ok(Reply::Tally(tally)) => Ok(tally),
        Ok(_other) => Err(Unavailable::Loading),
        Err(reason) => Err(Unavailable::OldStore { reason, retry_after_ms: 500 }),
    }
}

fn sum(tallies: Vec<Result<Tally, Unavailable>>) -> Result<Tally, Unavailable> {
    tallies.into_iter().try_fold(Tally::default(), |sum, tally| Ok(sum.plus(tally?)))
}

/// How long a page of `count` sessions has to take so that the rate is kept.
fn pause(served: &Served, count: usize) -> Duration {
    rate(&served.migration.store).map_or(Duration::ZERO, |rate| Duration::from_secs_f64(count as f64 / f64::from(rate)))
}
