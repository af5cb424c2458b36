//! A round brings the store that does not answer in line with the one that does, a page at a time, so that it can go on after any
//! crash. The first one copies what was there before; later ones are comparisons that mend what they find.
//!
//! The store that does not answer is listed first, for sessions that are over: before the first round it has only a few.
//! Several old stores are gone through one after the other.
//!
//! Only ids are listed; whoever leads a session's shard reads and writes it, in one order with the requests of clients. So nothing
//! newer is overwritten and nothing destroyed comes back.

use crate::{
    dispatch::{Compared, KeyTask, sum},
    locating::source_of,
    mover::{Served, SessionMover, away},
    old_store::rate,
    progress::{Ahead, DONE, Progress},
    questions::{Question, Tally, all_done},
    store_tasks::StoreTask,
};
use sojourn_cluster::backend::{Backend, Unavailable, pages::Pages};
use sojourn_core::{
    Key,
    migration::{Migration, Phase},
    policy::Namespace,
    query::{Filter, Line},
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// How many ids are listed at a time.
const PAGE: usize = 2_000;

/// What the comparison of a page found, how many ids the page had, and where the next one begins.
pub(crate) type ComparedPage = (Compared, u64, Option<String>);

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
                progress.set_run_ids(self.at_all_stores(served, StoreTask::RunId).await?);
            } else {
                self.gather_unnoted(moving, &served.migration).await?;
            }
            self.forget_refused(namespace).await?;
            let (total, is_awaited, began_at) = (self.total(served).await?, progress.is_awaited, self.backend.now_ms());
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
        let (began, sources) = (Instant::now(), self.sources(namespace)?);
        while progress.stage < DONE && began.elapsed() < slice {
            let source = sources.get(progress.store_index).ok_or(Unavailable::POSTPONED)?;
            let (page, is_ahead) = (Instant::now(), progress.stage == 0 && !progress.ahead.is_done);
            let cursor = if is_ahead { &progress.ahead.cursor } else { &progress.cursor };
            let task = page_task(served, !is_ahead && progress.stage == 0, cursor.clone(), u64::MAX, true);
            let ((tally, duplicates), count, next): ComparedPage = self.at_store(source, task).await?;
            if is_ahead {
                progress.ahead =
                    Ahead { seen: progress.ahead.seen + tally.seen, is_done: next.is_none(), cursor: next };
            } else {
                if next.is_none() && progress.store_index + 1 < sources.len() {
                    (progress.store_index, progress.ahead.is_done) = (progress.store_index + 1, false);
                } else if next.is_none() {
                    progress.stage = DONE;
                }
                progress.cursor = next;
            }
            progress.add(tally);
            progress.duplicates += duplicates;
            progress.trouble = None;
            if progress.stage == DONE && progress.was_copied {
                let compared = progress.ahead.seen.max(progress.seen - progress.ahead.seen).max(progress.copied);
                (progress.compared, progress.different) =
                    (compared, if progress.follows_handover { 0 } else { progress.copied });
                progress.compared_at = self.backend.now_ms();
            }
            self.save(namespace, &mut progress).await?;
            tokio::time::sleep(pause(source, count).saturating_sub(page.elapsed())).await;
        }
        Ok(progress.stage == DONE)
    }

    /// Waits until the primaries have all writes of phase 5. Those have no notes, so the round must find them.
    async fn gather_unnoted(&self, moving: &Namespace, migration: &Migration) -> Result<(), Unavailable> {
        if !self.is_fenced() || !migration.round_needs_all_regions() {
            return Ok(());
        }
        let drain = Question::Drain { namespace: moving.id, epoch: moving.policy.moving.epoch, follows_up: false };
        all_done(self.ask_all(&self.router.serving_regions(), &drain).await)?;
        all_done(self.ask_all(&self.primaries(migration)?, &Question::CatchUp).await)
    }

    /// Compares about `count` sessions in both stores: some from the beginning of each listing.
    pub(crate) async fn compare(&self, namespace: &Namespace, count: u64) -> Result<Tally, Unavailable> {
        let (sources, mut total) = (self.sources(namespace.id)?, Tally::default());
        for (served, answers) in sources.iter().flat_map(|served| [(served, true), (served, false)]).collect::<Vec<_>>()
        {
            let (mut cursor, mut left) = (None, (count / 2 / sources.len() as u64).max(1));
            while left > 0 {
                let task = page_task(served, answers, cursor, left, false);
                let ((tally, _), listed, next): ComparedPage = self.at_store(served, task).await?;
                (total, left, cursor) = (total.plus(tally), left - listed, next);
                if cursor.is_none() {
                    break;
                }
            }
        }
        Ok(total)
    }

    async fn total(&self, served: &Served) -> Result<u64, Unavailable> {
        let theirs: Vec<u64> = self.at_all_stores(served, StoreTask::Count).await?;
        Ok(theirs.iter().sum::<u64>() + self.count(served.namespace).await?)
    }

    /// Compares up to `limit` sessions of the next page, from Sojourn's listing or the old store's, and brings them in line if `write`.
    pub(crate) async fn compare_page(
        &self,
        served: &Served,
        (lists_own, cursor): (bool, Option<String>),
        limit: u64,
        write: bool,
    ) -> Result<ComparedPage, Unavailable> {
        if write && !lists_own && served.migration.phase < Phase::Switched && self.backend.is_memory_full() {
            let reason = "the backfill is paused because a node is low on memory; see `sojourn doctor`";
            return Err(Unavailable::Refused(reason.to_owned()));
        }
        let (mut keys, next) = if lists_own {
            self.list_own(served, cursor.as_deref()).await?
        } else {
            let page = served.store.call(|store| store.scan(cursor.as_deref(), PAGE)).await.map_err(away)?;
            // Ids that are too long for Sojourn cannot have come from its clients.
            let keys = page.ids.iter().filter_map(|id| Key::new(served.namespace, &served.store.client_id(id)).ok());
            (keys.collect(), page.next)
        };
        keys.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        Ok((self.reconcile_everywhere(served, &keys, write).await?, keys.len() as u64, next))
    }

    /// The next page of Sojourn's sessions, without those of other old stores.
    pub(crate) async fn list_own(
        &self,
        served: &Served,
        cursor: Option<&str>,
    ) -> Result<(Vec<Key>, Option<String>), Unavailable> {
        let (namespace, sources) = (served.namespace, self.sources(served.namespace)?);
        let token = cursor.and_then(|cursor| hex::decode(cursor).ok()).unwrap_or_default();
        let backend: Arc<dyn Backend> = Arc::new(self.backend.clone());
        let failed = |error: sojourn_proto::sessions::Failure| Unavailable::Refused(error.to_string());
        let mut pages = Pages::of(backend, (namespace, Filter::default()), PAGE as u64, &token).map_err(failed)?;
        let Some(page) = pages.next().await else { return Ok((Vec::new(), None)) };
        let page = page.map_err(failed)?;
        let own = |line: &Line| {
            let key = Key::new(namespace, &line.id).ok()?;
            source_of(&sources, &key, line.view.home).is_none_or(|source| source.home == served.home).then_some(key)
        };
        Ok((page.lines.iter().filter_map(own).collect(), Some(hex::encode(&page.next)).filter(|next| !next.is_empty())))
    }

    /// Has the primaries of sessions compare them, and bring them in line if `write`.
    pub(crate) async fn reconcile_everywhere(
        &self,
        served: &Served,
        keys: &[Key],
        write: bool,
    ) -> Result<Compared, Unavailable> {
        self.ask_leaders(served.home, keys, &KeyTask::Reconcile { write }).await.map(sum)
    }
}

/// The task for the next page of the store that `answers`, or of the other one.
fn page_task(served: &Served, answers: bool, cursor: Option<String>, limit: u64, write: bool) -> StoreTask {
    StoreTask::ComparePage { lists_own: answers == (served.migration.phase >= Phase::Switched), cursor, limit, write }
}

/// How long a page of `count` sessions has to take so that the rate is kept.
fn pause(served: &Served, count: u64) -> Duration {
    rate(&served.settings).map_or(Duration::ZERO, |rate| Duration::from_secs_f64(count as f64 / f64::from(rate)))
}
