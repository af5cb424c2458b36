//! Counters that only grow, as those of Prometheus must, though `INFO` counts anew after `CONFIG RESETSTAT`.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// See the module's documentation.
#[derive(Debug, Default)]
pub struct Counter {
    total: AtomicU64,
    at_reset: AtomicU64,
}

impl Counter {
    /// Counts so many more.
    pub fn add(&self, count: u64) {
        self.total.fetch_add(count, Relaxed);
    }

    /// The count since the start.
    pub fn total(&self) -> u64 {
        self.total.load(Relaxed)
    }

    /// The count since the last [`Counter::reset`].
    pub fn since_reset(&self) -> u64 {
        self.total().saturating_sub(self.at_reset.load(Relaxed))
    }

    /// Starts to count anew for [`Counter::since_reset`].
    pub fn reset(&self) {
        self.at_reset.store(self.total(), Relaxed);
    }
}
