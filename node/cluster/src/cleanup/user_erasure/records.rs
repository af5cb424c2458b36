//! Deletes the conflict log entries of erased users and dropped namespaces, and checks that those users' sessions are gone.

use super::{Eraser, shard_erasures};
use crate::{
    backend::{Backend, Unavailable, asking, bulk::revocation_of, only, pages::Pages},
    cleanup::user_index::{indexing_regions, user_in},
    controller::{Controller, Next, Schedule, StepError, StepResult},
    replication::revocations::repeat_erasures,
    routing::ForwardScope,
};
use futures::future::join_all;
use sojourn_core::{
    Command, Key, Kind, Op, Outcome, Projection, Query,
    query::Filter,
    region::{ErasureStage, RegionCommand},
    state::{Conflict, JOURNAL, Side},
};
use std::{sync::Arc, time::Duration};

const LOOK_EVERY: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(3);

/// How many entries are read at a time.
const PAGE: u64 = 32;

/// The controller of [`ErasureStage::Records`].
pub(super) struct RecordErasure {
    pub eraser: Eraser,
    /// How many dropped namespaces the last pass has covered.
    pub dropped: usize,
}

impl Controller for RecordErasure {
    const NAME: &'static str = "record_erasure";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).on_coordinator().backoff(RETRY_AFTER).long_running()
    }

    async fn step(&mut self) -> StepResult {
        let (stage, host) = (ErasureStage::Records, &self.eraser.codec.store.host);
        if let Some(pass) = self.eraser.due(stage).await? {
            self.eraser.remove_records().await?;
            if indexing_regions(host, &[host.here()], None).await.is_empty() {
                self.eraser.metadata.change(RegionCommand::RecordErasure { stage, pass }).await?;
            }
        }
        // Nobody could erase a user from them any more.
        let dropped = host.world().map_or(0, |world| world.dropped_namespaces.len());
        if dropped > self.dropped {
            self.eraser.remove_records().await?;
            self.dropped = dropped;
        }
        Ok(Next::Scheduled)
    }
}

impl Eraser {
    /// Succeeds if this region holds no record with contents of an erased user any more.
    pub(super) async fn remove_records(&self) -> Result<(), StepError> {
        let store = &self.codec.store;
        let (mut pages, mut result) =
            (Pages::of(Arc::new(store.clone()), (JOURNAL, Filter::default()), PAGE, &[])?, Ok(()));
        while let Some(page) = pages.next().await {
            let keys = Vec::from_iter(page?.lines.iter().filter_map(|line| Key::new(JOURNAL, &line.id).ok()));
            // An entry whose primary is unreachable does not hold up the others.
            result = join_all(keys.into_iter().map(|key| self.remove_entry(key)))
                .await
                .into_iter()
                .fold(result, Result::and);
        }
        result?;
        if shard_erasures(store, true).await?.values().any(|shard| shard.has_sessions) {
            repeat_erasures(store).await?;
            return Err(
                "waiting for a slot migration, or for another region to delete sessions of an erased user".into()
            );
        }
        Ok(())
    }

    async fn remove_entry(&self, entry: Key) -> Result<(), StepError> {
        let (store, query) = (&self.codec.store, Query::Get { key: entry.clone(), projection: Projection::Whole });
        let view = asking::as_session(store.read_one(Some(store.region().slots.shard(entry.slot())), query).await)?;
        let Some(Conflict { key, mine, theirs, .. }) = view.and_then(|view| Conflict::from_fields(&view.fields)) else {
            return Ok(());
        };
        for side in [mine].into_iter().chain(theirs) {
            if self.is_erased(&key, side).await? {
                let destroy = vec![Command::internal(entry, Op::Destroy)];
                return match only(store.write_within(ForwardScope::World, destroy).await)? {
                    Outcome::Refused(refusal) => Err(refusal.into()),
                    _ => Ok(()),
                };
            }
        }
        Ok(())
    }

    async fn is_erased(&self, key: &Key, side: Side) -> Result<bool, Unavailable> {
        let store = &self.codec.store;
        if store.host.world().is_some_and(|world| world.dropped_namespaces.contains(&key.namespace())) {
            return Ok(true);
        }
        if let Some(owner) = side.owner.filter(|owner| !owner.user.is_empty()) {
            let known = revocation_of(store, key.namespace(), &owner.user).await?;
            if known.erased_at > 0 && owner.revocation_epoch < known.epoch() {
                return Ok(true);
            }
        }
        // Entries are not indexed again when `user_path` changes.
        let region = store.region();
        let namespace = region.namespaces.get(&key.namespace()).filter(|it| !it.policy.user_path.is_empty());
        let (Some(namespace), Some(fields), Kind::String | Kind::Hash) = (namespace, side.fields, side.kind) else {
            return Ok(false);
        };
        let Some(user) = user_in(&self.codec, &namespace.policy, key, (side.kind, fields))? else { return Ok(false) };
        Ok(side.incarnation.stamp < revocation_of(store, namespace.id, &user).await?.erased_at)
    }
}
