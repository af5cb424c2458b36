//! Compares this region's time with that of the others, for health checks.
//!
//! Deadlines and the order of a user's logins are times that one region writes and another reads. Nothing here corrects a clock.

use super::Reporter;
use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::Host,
    rpc::remote,
};
use futures::future::join_all;
use sojourn_core::{RegionId, Slot, Stamp};
use sojourn_storage::env::millis;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};

const COMPARE_EVERY: Duration = Duration::from_secs(10);

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct RegionClockCheck {
    pub host: Arc<Host>,
    pub reporter: Arc<Reporter>,
}

impl Controller for RegionClockCheck {
    const NAME: &'static str = "region_clock_check";

    fn schedule(&self) -> Schedule {
        Schedule::every(COMPARE_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        if self.host.peers.supports(remote::TIME) {
            let compared = join_all(self.host.other_regions().into_iter().map(|region| self.compare(region))).await;
            *self.reporter.region_clocks_ahead_ms.lock() = compared.into_iter().flatten().collect();
        }
        Ok(Next::Scheduled)
    }

    async fn start(&mut self) {
        self.host.founded().await;
    }
}

impl RegionClockCheck {
    /// The name of a region that answers, and how far its time is ahead.
    async fn compare(&self, region: RegionId) -> Option<(String, i64)> {
        let name = self.host.world()?.regions.get(&region)?.name.clone();
        let (asked, began) = (self.host.now_ms(), Instant::now());
        let answer = self.host.region_client().ok()?.call_guarded(remote::TIME, (region, Slot::default()), ());
        let theirs = timeout(ANSWER_TIMEOUT, answer).await.ok()?.ok()?;
        Some((name, ahead_ms(theirs, asked, asked + millis(began.elapsed()))))
    }
}

/// Their clock was read at some time during the call, so only the rest of the difference is certain.
fn ahead_ms(theirs: Stamp, asked: Stamp, answered: Stamp) -> i64 {
    theirs.wrapping_sub(theirs.clamp(asked, answered)) as i64
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_slow_link_is_no_skew() {
        assert_eq!([700, 1_000, 1_900, 2_500].map(|theirs| super::ahead_ms(theirs, 1_000, 2_000)), [-300, 0, 0, 500]);
    }
}
