//! Logs a [`Cutoff`] in all regions, for the sessions that ending a user's other sessions cannot find.

use crate::backend::{
    Backend, Unavailable,
    bulk::{BulkOperation, BulkOutcome, revocation_of},
    user_sessions::regions_to_ask,
};
use futures::future::join_all;
use sojourn_core::{
    NamespaceId, Op, RegionId, Rules,
    clock::CLOCKS_APART_MS_MAX,
    state::{Cutoff, ENDED_PER_APPLY_MAX, Revocation, UserRevocation},
};
use std::time::Duration;
use tokio::{
    sync::OnceCell,
    time::{Instant, sleep_until, timeout},
};

/// From this data format on, a cutoff is an epoch. Before, it is a time.
const EPOCHS_SINCE: u8 = 15;

/// How far in the past such a time lies, so that it ends no later login on a node with a slower clock.
const MARGIN: Duration = Duration::from_millis(CLOCKS_APART_MS_MAX);

/// How long the request waits for a region that is no primary. That learns of the cutoff before it serves again.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(1);

/// A request to end a user's other sessions.
pub(super) struct OtherSessions<'a> {
    pub backend: &'a dyn Backend,
    pub namespace: NamespaceId,
    pub rules: Rules,
    pub user: &'a [u8],
    pub spared: &'a [Box<[u8]>],
    pub began: Instant,
    /// All attempts log one epoch. Another would end the logins since the first.
    pub epoch: OnceCell<Revocation>,
}

impl OtherSessions<'_> {
    /// Logs the cutoff in this region, which needs no lease. Returns how many sessions that ended.
    pub async fn cut_off_here(&self) -> Result<u64, Unavailable> {
        self.log_at(self.backend.region().region, &self.operation().await?).await
    }

    /// The same in all regions. It fails only for primaries.
    pub async fn cut_off_everywhere(&self, count: &mut u64) -> Result<(), Unavailable> {
        let (mut primaries, failure) = regions_to_ask(self.backend, self.namespace, |_| true);
        let mut others = self.backend.other_regions();
        others.retain(|region| !primaries.contains(region));
        if self.has_epochs() {
            // This region has to know its epoch before any login sees it, or it might draw a lower one next.
            *count += self.cut_off_here().await?;
            primaries.remove(&self.backend.region().region);
        } else if !others.is_empty() {
            // They were not searched, so the time has to be after all logins before the request.
            sleep_until(self.began + MARGIN).await;
        }
        let operation = self.operation().await?;
        let (required, _optional) = tokio::join!(
            join_all(primaries.iter().map(|region| self.log_at(*region, &operation))),
            timeout(STANDBY_TIMEOUT, join_all(others.iter().map(|region| self.log_at(*region, &operation)))),
        );
        *count += required.iter().flatten().sum::<u64>();
        required.into_iter().find_map(Result::err).or(failure).map_or(Ok(()), Err)
    }

    fn has_epochs(&self) -> bool {
        self.backend.written_format() >= EPOCHS_SINCE
    }

    async fn operation(&self) -> Result<BulkOperation, Unavailable> {
        let Self { backend, namespace, rules, user, spared, .. } = *self;
        let user: Box<[u8]> =
            backend.world().map_or(user.into(), |world| world.residency.revoked_as(namespace, user)).into();
        let draw = || async {
            let known = revocation_of(backend, namespace, &user).await?;
            Ok::<_, Unavailable>(known.next_logout(backend.region().region, backend.now_ms(), spared))
        };
        let revocation = if self.has_epochs() {
            self.epoch.get_or_try_init(draw).await?.clone()
        } else {
            let cutoff = Cutoff::sparing(backend.now_ms().saturating_sub(CLOCKS_APART_MS_MAX), spared);
            Revocation { cutoff, ..Revocation::default() }
        };
        let known = vec![UserRevocation { namespace, user, revocation }];
        Ok(BulkOperation { namespace, rules, op: Op::LearnRevocations { known, count_max: ENDED_PER_APPLY_MAX } })
    }

    async fn log_at(&self, region: RegionId, operation: &BulkOperation) -> Result<u64, Unavailable> {
        let outcome = self.backend.run_bulk_at(region, operation.clone()).await?;
        Ok(if let BulkOutcome::Ended(count) = outcome { count } else { 0 })
    }
}
