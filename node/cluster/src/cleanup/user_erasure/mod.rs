//! Erases users.
//!
//! [`erase`] only logs a marked revocation. Each region's coordinator notices that its shards know other erasures than its last pass
//! covered, and removes first the remaining records, then the files. So a region that was down, or a new coordinator, needs no request.

mod files;
mod records;

pub use crate::rpc::messages::reports::ErasureProgress;

use super::tombstones::TombstoneCollector;
use crate::{
    api::revocations::{Revoked, revoke_and_mark},
    backend::{Backend, Unavailable, asking, bulk::revocation_of, holding},
    controller::ControllerGroup,
    host::storage::LocalStorage,
    metadata::Metadata,
    pipeline::{encode::Codec, store::Store},
    rpc::{Handlers, forwarding::WireResult, remote},
};
use futures::future::join_all;
use sojourn_core::{
    NamespaceId, RegionId, ShardId, Slot, State,
    policy::Namespace,
    query::RevocationsOf,
    region::{ErasurePass, ErasureStage},
    state::ShardErasures,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// How long an erasure waits for other regions to log it.
const ACKNOWLEDGE_WAIT: Duration = Duration::from_secs(2);

/// A pass over the files begins when all regions know the same erasures. It includes any that began this many ms earlier.
const LOGGED_WITHIN_MS: u64 = 60_000;

/// Revokes a user, and has all regions erase the contents of their sessions.
///
/// # Errors
/// The upgrade is not finalized, or the revocation fails.
pub async fn erase(store: &Store, namespace: &Namespace, user: &[u8]) -> Result<Revoked, Unavailable> {
    check_supported(store)?;
    revoke_and_mark(store, (namespace.id, namespace.policy.rules(true)), user, ACKNOWLEDGE_WAIT, true).await
}

/// How far each region is with a user's erasure; `None` for one that does not answer.
///
/// # Errors
/// The upgrade is not finalized.
pub async fn progress(
    store: &Store,
    namespace: NamespaceId,
    user: &[u8],
) -> Result<BTreeMap<RegionId, Option<ErasureProgress>>, Unavailable> {
    check_supported(store)?;
    let user = &*store.world().map_or(user.into(), |world| world.residency.revoked_as(namespace, user));
    let ask = |region| async move {
        if region == store.host.here() {
            return own_progress(store, namespace, user).await;
        }
        store
            .host
            .region_client()?
            .call_guarded(remote::ERASURE_PROGRESS, (region, Slot::default()), (namespace, user.into()))
            .await?
            .0
    };
    let regions = all_regions(store)?;
    let answers = join_all(regions.iter().copied().map(ask)).await;
    Ok(regions.into_iter().zip(answers.into_iter().map(Result::ok)).collect())
}

fn all_regions(store: &Store) -> Result<Vec<RegionId>, Unavailable> {
    if !store.host.options.has_neighbours {
        return Ok(vec![store.host.here()]);
    }
    Ok(store.world().ok_or(Unavailable::Loading)?.members().map(|region| region.id).collect())
}

fn check_supported(store: &Store) -> Result<(), Unavailable> {
    let refusal = || Unavailable::Refused("users can be erased after `sojourn cluster upgrade finalize`".to_owned());
    store.host.peers.supports(remote::ERASURE_PROGRESS).then_some(()).ok_or_else(refusal)
}

pub(crate) fn serve_remote(store: &Store, handlers: &mut Handlers) {
    handlers.spawn(remote::ERASURE_PROGRESS, store, |store, (namespace, user)| async move {
        Ok(WireResult(own_progress(&store, namespace, &user).await))
    });
}

async fn own_progress(store: &Store, namespace: NamespaceId, user: &[u8]) -> Result<ErasureProgress, Unavailable> {
    let erased_at = revocation_of(store, namespace, user).await?.erased_at;
    let shards = shard_erasures(store, false).await?;
    let [records, files] = [ErasureStage::Records, ErasureStage::Files].map(|stage| last_pass(store, stage));
    let is_current = |pass: ErasurePass| shards.values().all(|shard| shard.digest == pass.digest);
    // Later erasures of other users must not keep this one pending.
    let is_done = is_current(files) || erased_at + LOGGED_WITHIN_MS < files.began_at;
    let stage = if is_current(records) { ErasureStage::Files } else { ErasureStage::Records };
    Ok(ErasureProgress { erased_at, pending: (!is_done).then_some(stage) })
}

fn last_pass(store: &Store, stage: ErasureStage) -> ErasurePass {
    store.region().erasure_passes.get(&stage).copied().unwrap_or_default()
}

async fn shard_erasures(store: &Store, with_remains: bool) -> Result<BTreeMap<ShardId, ShardErasures>, Unavailable> {
    let shards = Vec::from_iter(holding(&store.region().slots));
    let pages = asking::revocations(store, &shards, &RevocationsOf::Erasures { with_remains }).await?;
    Ok(shards.into_iter().zip(pages.into_iter().map(|page| page.erasures)).collect())
}

/// What the controllers of both stages share.
#[derive(Clone)]
pub(crate) struct Eraser {
    pub codec: Arc<Codec>,
    pub metadata: Arc<Metadata>,
    pub storage: Arc<LocalStorage>,
}

impl Eraser {
    /// Starts them. There is a `collector` if there are other regions.
    pub fn start(self, controllers: &ControllerGroup, collector: Option<TombstoneCollector>) {
        controllers.spawn(records::RecordErasure { eraser: self.clone(), dropped: 0 });
        controllers.spawn(files::FileErasure::new(self, collector));
    }

    /// The pass that a stage needs, once all shards know the same erasures.
    async fn due(&self, stage: ErasureStage) -> Result<Option<ErasurePass>, Unavailable> {
        let store = &self.codec.store;
        if !store.host.is_ready() || check_supported(store).is_err() {
            return Ok(None);
        }
        let (done, began_at) = (last_pass(store, stage).digest, store.now_ms());
        // A local replica saves asking the leaders. Only shards with slots learn of revocations.
        let local = store.host.sessions(store.region().slots.shard(Slot::default()));
        if local.is_some_and(|sessions| sessions.audit(State::erasure_digest) == done) {
            return Ok(None);
        }
        let shards = shard_erasures(store, false).await?;
        let digest = shards.values().next().map_or(done, |shard| shard.digest);
        let is_due = digest != done && shards.values().all(|shard| shard.digest == digest);
        Ok(is_due.then_some(ErasurePass { digest, began_at }))
    }
}
