//! Time limits that grow while links between regions are slow, also for requests that have begun already.

use super::SessionRouter;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Clone, Copy)]
pub(crate) struct Deadline {
    began: Instant,
    timeout: Duration,
}

impl Deadline {
    pub fn after(timeout: Duration) -> Self {
        Self { began: Instant::now(), timeout }
    }
}

impl SessionRouter {
    /// See [`SlowLinks`](sojourn_consensus::peers::SlowLinks).
    pub(crate) fn scale(&self, timeout: Duration) -> Duration {
        self.regions.client().map_or(timeout, |client| client.directory.scale(timeout))
    }

    pub(super) fn has_passed(&self, deadline: Deadline) -> bool {
        deadline.began.elapsed() >= self.scale(deadline.timeout)
    }
}
