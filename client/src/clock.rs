//! An estimate of the nodes' clock, and the time that goes on while this machine is suspended.

use parking_lot::Mutex;
use std::time::Duration;

/// The time since some moment in the past, time in suspend included. `Instant` does not include it on every system.
pub(crate) fn boot_time() -> Duration {
    #[cfg(test)]
    let slept = tests::SLEPT.get();
    #[cfg(not(test))]
    let slept = Duration::ZERO;
    read() + slept
}

#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
fn read() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    #[cfg(not(target_vendor = "apple"))]
    let now = clock_gettime(ClockId::Boottime);
    #[cfg(target_vendor = "apple")]
    let now = clock_gettime(ClockId::Monotonic);
    // Neither is ever negative.
    Duration::new(now.tv_sec.unsigned_abs(), u32::try_from(now.tv_nsec).unwrap_or(0))
}

#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
fn read() -> Duration {
    use std::{sync::LazyLock, time::Instant};
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

/// A duration in ms.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Extrapolates the last time that a node reported. Never reads this machine's wall clock.
pub(crate) struct NodeClock(Mutex<(Duration, u64)>);

impl NodeClock {
    pub fn new(now_ms: u64) -> Self {
        Self(Mutex::new((boot_time(), now_ms)))
    }

    /// Sets the time that a node has just reported.
    pub fn set(&self, now_ms: u64) {
        *self.0.lock() = (boot_time(), now_ms);
    }

    /// The estimated time in ms since the Unix epoch.
    pub fn now_ms(&self) -> u64 {
        let (at, ms) = *self.0.lock();
        ms.saturating_add(millis(boot_time().saturating_sub(at)))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::cell::Cell;

    thread_local! {
        /// How long this machine was suspended, as tests pretend.
        pub(crate) static SLEPT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    }

    #[test]
    fn the_estimate_goes_on_while_the_machine_sleeps() {
        let clock = NodeClock::new(1_000);
        SLEPT.set(Duration::from_secs(60));
        assert!((61_000..62_000).contains(&clock.now_ms()));
    }
}
