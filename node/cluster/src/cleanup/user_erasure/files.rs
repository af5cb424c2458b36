//! Rewrites the files of a region's nodes, so that nothing is left of the records of erased users.
//!
//! A pass is final only if no region can still send such a record, which would be logged again. While a region is away, the others
//! rewrite their files all the same, and once more after its return.

use super::{Eraser, all_regions, last_pass, shard_erasures};
use crate::{
    backend::{Backend, bulk::BulkOperation},
    cleanup::{tombstones::TombstoneCollector, user_index::indexing_regions},
    controller::{Controller, Next, Schedule, StepError, StepResult},
    rpc::messages::reports::Erasure,
};
use sojourn_core::{
    NamespaceId, Op,
    policy::Policy,
    query::RevocationsOf,
    region::{ErasurePass, ErasureStage, RegionCommand},
};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const LOOK_EVERY: Duration = Duration::from_secs(2);

/// A pass rewrites all data, so erasures are batched: the pause after one is so many times its duration, up to an hour.
const PAUSE_FACTOR: u32 = 5;
const PAUSE_MAX: Duration = Duration::from_secs(60 * 60);

/// The controller of [`ErasureStage::Files`].
pub(super) struct FileErasure {
    eraser: Eraser,
    collector: Option<TombstoneCollector>,
    /// The erasures for which the files were rewritten, but not finally.
    provisional: Option<u64>,
    /// How long the last step spent rewriting.
    busy: Duration,
}

impl Controller for FileErasure {
    const NAME: &'static str = "file_erasure";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).on_coordinator().long_running()
    }

    async fn step(&mut self) -> StepResult {
        let result = self.pass().await;
        let pause = (std::mem::take(&mut self.busy) * PAUSE_FACTOR).clamp(LOOK_EVERY, PAUSE_MAX);
        result.map(|()| Next::Within(pause)).map_err(|error| error.retry_within(pause))
    }
}

impl FileErasure {
    pub fn new(eraser: Eraser, collector: Option<TombstoneCollector>) -> Self {
        Self { eraser, collector, provisional: None, busy: Duration::ZERO }
    }

    async fn pass(&mut self) -> Result<(), StepError> {
        let (stage, store) = (ErasureStage::Files, self.eraser.codec.store.clone());
        let Some(pass) = self.eraser.due(stage).await? else { return Ok(()) };
        if last_pass(&store, ErasureStage::Records).digest != pass.digest {
            return Ok(());
        }
        if let Err(obstacle) = self.until_drained().await {
            if self.provisional != Some(pass.digest) {
                self.rewrite(!pass.digest).await?;
                self.provisional = Some(pass.digest);
            }
            return Err(obstacle);
        }
        // This region may have learned of an earlier erasure just now, which the pass would claim to include.
        let Some(pass) = self.eraser.due(stage).await?.map(|now| ErasurePass { digest: now.digest, ..pass }) else {
            return Ok(());
        };
        // Entries may have arrived since. Those of other primaries are gone here once their deletion has replicated.
        self.eraser.remove_records().await?;
        self.until_drained().await?;
        self.until_results_expired().await?;
        self.rewrite(pass.digest).await?;
        self.eraser.metadata.change(RegionCommand::RecordErasure { stage, pass }).await?;
        Ok(())
    }

    /// Waits until every region has received all that any had sent before it knew of the erasures.
    async fn until_drained(&self) -> Result<(), StepError> {
        let (Some(collector), store) = (&self.collector, &self.eraser.codec.store) else { return Ok(()) };
        let world = store.world().filter(|world| world.is_settled()).ok_or("a region is failed over")?;
        let own = shard_erasures(store, false).await?;
        for region in world.members().filter(|region| region.id != store.host.here()) {
            let theirs =
                store.host.remote()?.revocations(region.id, RevocationsOf::Erasures { with_remains: false }).await?;
            if theirs.iter().any(|page| own.values().any(|shard| shard.digest != page.erasures.digest)) {
                return Err(format!("region {} does not know the same erasures yet", region.name).into());
            }
        }
        if !indexing_regions(&store.host, &all_regions(store)?, None).await.is_empty() {
            return Err("a region is still indexing sessions by user".into());
        }
        collector.find_all_known(&world).await?;
        Ok(())
    }

    /// Waits for the deduplication tables to drop the contents that they have now, such as the results of `GETDEL`.
    async fn until_results_expired(&self) -> Result<(), StepError> {
        let store = &self.eraser.codec.store;
        let began = shard_erasures(store, false).await?;
        // Results age only as entries are logged.
        let op = Op::LearnRevocations { known: Vec::new(), count_max: 0 };
        let nothing = BulkOperation { namespace: NamespaceId(0), rules: Policy::default().rules(true), op };
        loop {
            store.write_to_all_shards(&nothing).await?;
            let now = shard_erasures(store, true).await?;
            if !began.iter().any(|(id, then)| {
                now.get(id).and_then(|it| it.oldest_result_ms).is_some_and(|ms| ms <= then.results_clock_ms)
            }) {
                return Ok(());
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// One node after the other. A node that has finished `version` answers at once, and one that is down does not stop the rest.
    async fn rewrite(&mut self, version: u64) -> Result<(), StepError> {
        let store = &self.eraser.codec.store;
        let (before, mut result) = (store.region(), Ok(()));
        let indexes = store.shard_reports().await?.into_iter().map(|(id, shard)| (id, shard.index)).collect();
        let erasure = Erasure { version, indexes };
        for member in before.members.values() {
            let began = Instant::now();
            match self.eraser.storage.erase_at(member.id, &erasure).await {
                Ok(()) => self.busy += began.elapsed(),
                Err(error) => result = Err(format!("cannot rewrite the files of {}: {error}", member.name).into()),
            }
        }
        // A node may have been given a replica by one that had not rewritten its files yet.
        let now = store.region();
        if now.placement == before.placement && now.members.keys().eq(before.members.keys()) {
            result
        } else {
            Err("replicas moved while files were rewritten".into())
        }
    }
}
