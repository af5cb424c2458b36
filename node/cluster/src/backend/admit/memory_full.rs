//! Remembers that a node of the region has reported that it is out of memory.

use sojourn_storage::env::millis;
use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// How long a report that a node is full holds.
const REPORT_TTL: Duration = Duration::from_secs(2);

/// Until when new sessions are refused, in ms on the boot clock.
#[derive(Default)]
pub(crate) struct MemoryFull(AtomicU64);

impl MemoryFull {
    pub fn report(&self, now: Duration) {
        self.0.store(millis(now + REPORT_TTL), Relaxed);
    }

    /// Asked for every write, so the clock is read only after a report.
    pub fn holds(&self, now: impl FnOnce() -> Duration) -> bool {
        let until_ms = self.0.load(Relaxed);
        until_ms > 0 && millis(now()) < until_ms
    }
}
