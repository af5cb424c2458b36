//! Brings revocations to the shards and regions that missed them.
//!
//! Who revokes a user tells all shards of all regions. What that does not reach learns of it here: the leader of the
//! region's system group compares again and again what the shards of this region know, with each other and with every
//! other region, and makes its own shards log what they lack. It takes that from any region that has it, not only from
//! the one that revoked the user. So nobody has to remember whom to tell: regions that were cut off, were down, or join
//! later are all treated alike, and whatever a crash interrupts is continued by the next leader.
//!
//! The same comparison shows what all regions know, and so what may be forgotten: see
//! [`sojourn_core::state::revocations`].

use crate::{
    backend::{Backend, COUNTS_SINCE, Unavailable, asking, bulk::BulkOperation},
    controller::{Controller, Next, Schedule, StepResult},
    pipeline::store::Store,
    routing::ForwardScope,
    rpc::{Handlers, forwarding::WireResult, remote},
};
use futures::{
    future::join_all,
    stream::{FuturesUnordered, StreamExt},
};
use sojourn_core::{
    Bug, Command, NamespaceId, Op, RegionId, ShardId,
    query::{RevocationPage, RevocationsOf},
    state::{ENDED_PER_APPLY_MAX, UserRevocation, revocations::lacking},
};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::timeout;

/// The pause between two comparisons.
const EVERY: Duration = Duration::from_secs(2);

/// How long a region without a lease tries to learn of revocations before it asks for one.
const CATCH_UP_MAX: Duration = Duration::from_secs(3);

/// How many parts are compared at once.
const PARTS_AT_ONCE: usize = 16;

/// How many revocations one entry adds.
const LEARNED_AT_ONCE: usize = 256;

/// What a comparison has shown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Compared {
    /// How many other regions have answered.
    pub heard: usize,
    /// The digest of each shard, if all shards of all regions know the same.
    pub settled: Option<BTreeMap<ShardId, u64>>,
    /// Whether some revocations need not be remembered any longer.
    pub is_due: bool,
}

/// Compares revocations between shards and regions.
pub struct RevocationSync(pub Store);

impl Controller for RevocationSync {
    const NAME: &'static str = "revocation_sync";

    fn schedule(&self) -> Schedule {
        Schedule::every(EVERY).on_coordinator()
    }

    async fn step(&mut self) -> StepResult {
        if self.0.host.written().now() >= COUNTS_SINCE {
            look(&self.0).await.inspect_err(|error| {
                tracing::debug!(reason = %error, "cannot compare revocations with other regions; will retry");
            })?;
        }
        Ok(Next::Scheduled)
    }

    async fn start(&mut self) {
        self.0.host.founded().await;
    }
}

pub(crate) fn serve_remote(store: &Store, handlers: &mut Handlers) {
    handlers.spawn(
        remote::REVOCATIONS,
        store,
        |store, of| async move { Ok(WireResult(revocations(&store, of).await)) },
    );
}

/// Learns from any other region what this one may have missed while it had no lease. Others count on it: see
/// [`Backend::silent_within_ms`]. If none answers in time, this region goes on without.
pub(crate) async fn catch_up(store: &Store) {
    let asked = async {
        let first = store.shard_keys(NamespaceId(0)).into_keys().next()?;
        let own = asking::revocations(store, &[first], &RevocationsOf::Digests).await.ok()?.pop()?;
        let others = store.other_regions().into_iter();
        let mut asked: FuturesUnordered<_> = others.map(|region| compare_with(store, region, (first, &own))).collect();
        while let Some(answer) = asked.next().await {
            if answer.is_ok() {
                return Some(());
            }
        }
        None
    };
    if !matches!(timeout(CATCH_UP_MAX, asked).await, Ok(Some(()))) {
        tracing::debug!("no other region reported its revocations in time");
    }
}

async fn look(store: &Store) -> Result<(), Unavailable> {
    let Compared { settled, is_due, .. } = compare(store).await?;
    let Some(digests) = settled.filter(|_| is_due) else { return Ok(()) };
    let keys = store.shard_keys(NamespaceId(0)).into_iter();
    let forget = |digest| Op::ForgetRevocations { digest, count_max: ENDED_PER_APPLY_MAX };
    let commands = keys.filter_map(|(shard, key)| Some(Command::internal(key, forget(*digests.get(&shard)?))));
    for forgotten in store.write_within(ForwardScope::Region, commands.collect()).await {
        forgotten?;
    }
    Ok(())
}

/// Compares what the shards of this region know with each other and with all other regions, and makes them log what
/// they lack.
///
/// # Errors
/// A shard of this region does not answer.
pub(crate) async fn compare(store: &Store) -> Result<Compared, Unavailable> {
    let shards: Vec<ShardId> = store.shard_keys(NamespaceId(0)).into_keys().collect();
    let Some(&first) = shards.first() else { return Ok(Compared::default()) };
    let pages = asking::revocations(store, &shards, &RevocationsOf::Digests).await?;
    let own = &pages[0];
    let mut is_same = true;
    for (shard, page) in shards.iter().zip(&pages).skip(1) {
        for parts in differing(own, page).chunks(PARTS_AT_ONCE) {
            let parts = RevocationsOf::Parts(parts.to_vec());
            let both = asking::revocations(store, &[first, *shard], &parts).await?;
            let news = [lacking(&both[0].known, &both[1].known), lacking(&both[1].known, &both[0].known)].concat();
            is_same &= news.is_empty();
            learn(store, news).await?;
        }
    }
    let others = store.other_regions();
    let compared = join_all(others.iter().map(|region| compare_with(store, *region, (first, own)))).await;
    let heard = compared.iter().flatten().count();
    is_same &= heard == others.len() && compared.into_iter().flatten().all(|same| same) && reaches_all(store, &others);
    let settled = is_same.then(|| shards.iter().copied().zip(pages.iter().map(|page| page.digest)).collect());
    Ok(Compared { heard, settled, is_due: pages.iter().any(|page| page.is_due) })
}

/// Makes this region's shards log what they lack of what another region knows. Returns whether both know the same.
async fn compare_with(
    store: &Store,
    region: RegionId,
    (first, own): (ShardId, &RevocationPage),
) -> Result<bool, Unavailable> {
    if store.host.env().planted_bugs.has(Bug::RevocationsReachPresentRegions) {
        return Err(Unavailable::Loading);
    }
    let theirs = store.host.remote()?.revocations(region, RevocationsOf::Digests).await?;
    let Some(page) = theirs.first() else { return Err(Unavailable::Loading) };
    let mut is_same = theirs.len() == 1;
    for parts in differing(own, page).chunks(PARTS_AT_ONCE) {
        let parts = RevocationsOf::Parts(parts.to_vec());
        let there = store.host.remote()?.revocations(region, parts.clone()).await?.pop().unwrap_or_default().known;
        let here = asking::revocations(store, &[first], &parts).await?.pop().unwrap_or_default().known;
        let news = lacking(&here, &there);
        is_same &= news.is_empty() && lacking(&there, &here).is_empty();
        if !news.is_empty() {
            tracing::info!(region = region.0, users = news.len(), "recovered missed revocations from another region");
        }
        learn(store, news).await?;
    }
    Ok(is_same)
}

/// The parts in which two shards may know different revocations.
fn differing(one: &RevocationPage, other: &RevocationPage) -> Vec<u8> {
    let parts = one.digests.keys().chain(other.digests.keys().filter(|part| !one.digests.contains_key(part)));
    parts.filter(|part| one.digests.get(part) != other.digests.get(part)).copied().collect()
}

/// Has the shards log the revocations of erased users again. A revocation deletes only the sessions that a shard is primary for at
/// that moment. Those that it takes over later are merely hidden, and would keep their contents until they expire.
pub(crate) async fn repeat_erasures(store: &Store) -> Result<(), Unavailable> {
    for parts in Vec::from_iter(0..=u8::MAX).chunks(PARTS_AT_ONCE) {
        let mut known = revocations(store, RevocationsOf::Parts(parts.to_vec())).await?.pop().unwrap_or_default().known;
        known.retain(|one| one.revocation.erased_at > 0);
        learn(store, known).await?;
    }
    Ok(())
}

/// Makes all shards of this region log these revocations.
async fn learn(store: &Store, news: Vec<UserRevocation>) -> Result<(), Unavailable> {
    for known in news.chunks(LEARNED_AT_ONCE) {
        let op = Op::LearnRevocations { known: known.to_vec(), count_max: ENDED_PER_APPLY_MAX };
        let rules = sojourn_core::policy::Policy::default().rules(true);
        store.write_to_all_shards(&BulkOperation { namespace: NamespaceId(0), rules, op }).await?;
    }
    Ok(())
}

/// What this region knows of revocations. The digests are those of all shards, each only once; normally there is
/// one answer.
///
/// # Errors
/// A shard does not answer.
async fn revocations(store: &Store, of: RevocationsOf) -> Result<Vec<RevocationPage>, Unavailable> {
    let mut shards: Vec<ShardId> = store.shard_keys(NamespaceId(0)).into_keys().collect();
    if !matches!(of, RevocationsOf::Digests | RevocationsOf::Erasures { .. }) {
        shards.truncate(1);
    }
    let mut told: Vec<RevocationPage> = Vec::new();
    for page in asking::revocations(store, &shards, &of).await? {
        if told.iter().all(|other| (other.digest, other.erasures.digest) != (page.digest, page.erasures.digest)) {
            told.push(page);
        }
    }
    Ok(told)
}

/// Whether the world has no other regions than this one and `others`.
fn reaches_all(store: &Store, others: &[RegionId]) -> bool {
    let Some(router) = store.host.router.get() else { return !store.host.options.has_neighbours };
    let world = router.world.borrow();
    let is_known = |region: &RegionId| *region == router.here || others.contains(region);
    world.as_ref().is_some_and(|world| world.members().all(|region| is_known(&region.id)))
}
