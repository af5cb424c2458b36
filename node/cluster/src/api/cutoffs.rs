//! Logs a [`Cutoff`] in all regions, for the sessions that ending a user's other sessions cannot find.

use crate::backend::{
    Backend, Unavailable,
    bulk::{BulkOperation, BulkOutcome},
    user_sessions::regions_to_ask,
};
use futures::future::join_all;
use sojourn_core::{
    NamespaceId, Op, RegionId, Rules,
    clock::CLOCKS_APART_MS_MAX,
    state::{Cutoff, ENDED_PER_APPLY_MAX, Revocation, UserRevocation},
};
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// How far in the past a cutoff lies, so that it ends no later login on a node with a slower clock.
pub(super) const MARGIN: Duration = Duration::from_millis(CLOCKS_APART_MS_MAX);

/// A request to end a user's other sessions.
pub(super) struct OtherSessions<'a> {
    pub backend: &'a dyn Backend,
    pub namespace: NamespaceId,
    pub rules: Rules,
    pub user: &'a [u8],
    pub spared: &'a [Box<[u8]>],
    pub began: Instant,
}

impl OtherSessions<'_> {
    /// Logs the cutoff in this region, which needs no lease. Returns how many sessions that ended.
    pub async fn cut_off_here(&self) -> Result<u64, Unavailable> {
        self.log_at(self.backend.region().region, &self.operation()).await
    }

    /// The same in all regions. It fails only for primaries: the others learn of it before they serve again.
    pub async fn cut_off_everywhere(&self, count: &mut u64) -> Result<(), Unavailable> {
        let (primaries, failure) = regions_to_ask(self.backend, self.namespace, |_| true);
        let mut others = self.backend.other_regions();
        others.retain(|region| !primaries.contains(region));
        if !others.is_empty() {
            // They were not searched, so the cutoff has to cover all logins before the request.
            sleep_until(self.began + MARGIN).await;
        }
        let operation = self.operation();
        let (required, _optional) = tokio::join!(
            join_all(primaries.iter().map(|region| self.log_at(*region, &operation))),
            timeout(MARGIN, join_all(others.iter().map(|region| self.log_at(*region, &operation)))),
        );
        *count += required.iter().flatten().sum::<u64>();
        required.into_iter().find_map(Result::err).or(failure).map_or(Ok(()), Err)
    }

    fn operation(&self) -> BulkOperation {
        let Self { backend, namespace, rules, user, spared, .. } = *self;
        let user = backend.world().map_or(user.into(), |world| world.residency.revoked_as(namespace, user)).into();
        let cutoff = Cutoff::sparing(backend.now_ms().saturating_sub(CLOCKS_APART_MS_MAX), spared);
        let known =
            vec![UserRevocation { namespace, user, revocation: Revocation { cutoff, ..Revocation::default() } }];
        BulkOperation { namespace, rules, op: Op::LearnRevocations { known, count_max: ENDED_PER_APPLY_MAX } }
    }

    async fn log_at(&self, region: RegionId, operation: &BulkOperation) -> Result<u64, Unavailable> {
        let outcome = self.backend.run_bulk_at(region, operation.clone()).await?;
        Ok(if let BulkOutcome::Ended(count) = outcome { count } else { 0 })
    }
}
