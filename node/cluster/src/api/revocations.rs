//! Logs users out everywhere.
//!
//! A revocation adds one to what the shards of this region know of the user, and is logged here before any other region
//! is told, so that no later one counts the same. A region in which a login may have read an epoch as high refuses it,
//! and it starts again with a higher one. Regions that do not answer in time are told by [`crate::replication::revocations`].

use super::{Api, NamespaceScope, user_lookup};
use crate::backend::{
    Backend, COUNTS_SINCE, Unavailable,
    bulk::{BulkOperation, BulkOutcome, revocation_of},
    holding,
};
use futures::future::join_all;
use sojourn_core::{
    NamespaceId, Op, RegionId, Rules,
    state::{ENDED_PER_APPLY_MAX, Revocation, UserRevocation},
};
use sojourn_proto::sessions::{Failure, answers, calls};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The pause before a region that has not acknowledged a revocation is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How much longer than other regions this region's own shards may take. An election takes less.
const LOCAL_PATIENCE: Duration = Duration::from_secs(5);

/// How long the search for a namespace's users may delay a revocation that some region has not acknowledged.
const CHECK_TIMEOUT: Duration = Duration::from_millis(250);

/// What became of a revocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revoked {
    /// The user's new revocation epoch.
    pub epoch: u64,
    /// How many sessions were destroyed.
    pub destroyed: u64,
    /// The regions in which every shard has logged it. This one is the first.
    pub acknowledged: Vec<RegionId>,
    /// All other regions. They learn of it from any region that knows it.
    pub pending: Vec<RegionId>,
    /// For how long those may still answer for the user's sessions, in ms; `None` if there is no bound.
    pub bound_ms: Option<u64>,
}

/// Ends all sessions of a user whose login began before this call, and waits at most `wait` for other regions to
/// acknowledge it.
///
/// # Errors
/// What the shards know of the user cannot be read; then nothing was revoked. Or some shard of this region has not logged
/// the revocation in time, or has no disk space; then the user's sessions in the other shards may have ended. Or the
/// namespace [cannot find its sessions' users](user_lookup); then the revocation is logged all the same, and ends the user's
/// sessions once they are indexed.
pub async fn revoke(
    backend: &dyn Backend,
    namespace: (NamespaceId, Rules),
    user: &[u8],
    wait: Duration,
) -> Result<Revoked, Unavailable> {
    let revoked = revoke_and_mark(backend, namespace, user, wait, false).await?;
    check_found(backend, namespace.0, &revoked).await?;
    Ok(revoked)
}

/// The same without [`check_found`]. Marks the user as erased if `is_erasure`.
pub(crate) async fn revoke_and_mark(
    backend: &dyn Backend,
    (namespace, rules): (NamespaceId, Rules),
    user: &[u8],
    wait: Duration,
    is_erasure: bool,
) -> Result<Revoked, Unavailable> {
    let (here, deadline) = (backend.region().region, Instant::now() + wait);
    let until = backend.now_ms().saturating_add(Revocation::remembered_ms(&rules));
    let mut destroyed = backend.log_out_elsewhere(namespace, user).await?;
    let user = &*backend.world().map_or(user.into(), |world| world.residency.revoked_as(namespace, user));
    // Nodes of the first release know only the sum of all counts.
    let is_released = backend.written_format() < COUNTS_SINCE;
    let mut revocation =
        if is_released { Revocation::default() } else { revocation_of(backend, namespace, user).await? };
    if is_erasure {
        // A repeated erasure has to differ from the last one, whatever the clocks say.
        revocation.erased_at = backend.now_ms().max(revocation.erased_at + 1);
    }
    loop {
        revocation = revocation.revoked_by(here, until);
        let known = vec![UserRevocation { namespace, user: user.into(), revocation: revocation.clone() }];
        let op = if is_released {
            Op::Revoke { user: user.into(), epoch: revocation.epoch(), count_max: ENDED_PER_APPLY_MAX }
        } else {
            Op::LearnRevocations { known, count_max: ENDED_PER_APPLY_MAX }
        };
        let told = BulkOperation { namespace, rules, op };
        match logged_here(backend, &told, deadline + LOCAL_PATIENCE).await? {
            Ok(ended) => destroyed += ended,
            Err(highest) => {
                revocation = revocation.raised_to(highest);
                continue;
            }
        }
        let others = backend.other_regions();
        let asked = others.iter().map(|region| timeout_at(deadline, acknowledgement(backend, *region, &told)));
        let (mut acknowledged, mut pending, mut higher) = (vec![here], Vec::new(), None);
        for (region, answer) in others.iter().zip(join_all(asked).await) {
            match answer {
                Ok(Ok(ended)) => {
                    destroyed += ended;
                    acknowledged.push(*region);
                }
                Ok(Err(highest)) => higher = higher.max(Some(highest)),
                Err(_elapsed) => pending.push(*region),
            }
        }
        if let Some(highest) = higher {
            revocation = revocation.raised_to(highest);
            continue;
        }
        let bound_ms = if pending.is_empty() { Some(0) } else { backend.silent_within_ms(&pending) };
        return Ok(Revoked { epoch: revocation.epoch(), destroyed, acknowledged, pending, bound_ms });
    }
}

/// Checks that a revocation has missed none of the user's sessions.
///
/// # Errors
/// As [`user_lookup::check`].
pub async fn check_found(backend: &dyn Backend, namespace: NamespaceId, revoked: &Revoked) -> Result<(), Unavailable> {
    check_unless_partitioned(revoked, user_lookup::check_ended(backend, namespace, revoked.destroyed > 0)).await
}

async fn check_unless_partitioned(
    revoked: &Revoked,
    check: impl Future<Output = Result<(), Unavailable>>,
) -> Result<(), Unavailable> {
    let check = Box::pin(check);
    if revoked.pending.is_empty() {
        return check.await;
    }
    // A partitioned region logs revocations, but may be unable to read. The caller still has to learn which regions are pending.
    match timeout(CHECK_TIMEOUT, check).await {
        Ok(refused @ Err(Unavailable::Refused(_))) => refused,
        _ => Ok(()),
    }
}

/// Like [`acknowledgement`] for this region, which has to log the revocation before any other one hears of it.
///
/// # Errors
/// Why a shard has not logged it by `deadline`.
async fn logged_here(
    backend: &dyn Backend,
    told: &BulkOperation,
    deadline: Instant,
) -> Result<Result<u64, u64>, Unavailable> {
    loop {
        match backend.run_bulk_at(backend.region().region, told.clone()).await {
            Ok(BulkOutcome::Ended(ended)) => return Ok(Ok(ended)),
            Ok(BulkOutcome::EpochTooLow { highest }) => return Ok(Err(highest)),
            Err(error) if error == Unavailable::DiskFull || Instant::now() >= deadline => return Err(error),
            Err(error) => {
                tracing::debug!(%error, "this region has not committed the revocation yet");
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// Asks a region until every shard there has logged the revocation. Returns how many sessions that ended.
///
/// # Errors
/// A login may have read an epoch as high there: the highest one.
async fn acknowledgement(backend: &dyn Backend, region: RegionId, told: &BulkOperation) -> Result<u64, u64> {
    loop {
        match backend.run_bulk_at(region, told.clone()).await {
            Ok(BulkOutcome::Ended(ended)) => return Ok(ended),
            Ok(BulkOutcome::EpochTooLow { highest }) => return Err(highest),
            Err(error) => {
                tracing::debug!(%error, region = region.0, "a region has not acknowledged the revocation yet");
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

impl Api {
    /// Ends all sessions of a user: see [`revoke`].
    ///
    /// # Errors
    /// As [`revoke`].
    pub async fn revoke(&self, scope: &NamespaceScope<'_>, call: calls::Revoke) -> Result<answers::Revoked, Failure> {
        let calls::Revoke { user, wait } = call;
        let revoked = revoke_and_mark(&*self.backend, (scope.id(), scope.rules(true)), &user, wait, false).await?;
        let check = user_lookup::check_for(&*self.backend, scope.id(), revoked.destroyed > 0, true);
        check_unless_partitioned(&revoked, check).await?;
        let Revoked { epoch, destroyed, acknowledged, pending, bound_ms } = revoked;
        let shards = u32::try_from(holding(&self.backend.region().slots).len()).unwrap_or(u32::MAX);
        let names = |regions: Vec<RegionId>| regions.into_iter().map(|region| self.region_name(region)).collect();
        let (acknowledged, pending) = (names(acknowledged), names(pending));
        Ok(answers::Revoked { revocation_epoch: epoch, destroyed, shards, acknowledged, pending, bound_ms })
    }

    /// A region's name; its number if this node does not know the name.
    fn region_name(&self, region: RegionId) -> String {
        let own = self.backend.region();
        if region == own.region {
            return own.name.clone();
        }
        self.home_chooser.region_name(region).unwrap_or_else(|| region.0.to_string())
    }
}
