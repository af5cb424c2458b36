//! The clocks of one simulated machine, and how far a node that follows the rules may be from them.

use parking_lot::Mutex;
use sojourn_storage::env::{Clock, millis};
use std::{
    cell::Cell,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::Instant;

/// When every simulation begins, in ms since the Unix epoch.
pub const EPOCH_MS: u64 = 1_700_000_000_000;

/// Looks every so many ms of virtual time until something holds.
pub async fn until(every_ms: u64, holds: impl Fn() -> bool) {
    while !holds() {
        tokio::time::sleep(Duration::from_millis(every_ms)).await;
    }
}

/// For how long all machines were suspended so far. Meanwhile their processes did nothing, and only their wall clocks and boot
/// clocks went on. Cheap to clone.
#[derive(Clone, Default)]
pub struct Suspended {
    ms: Arc<AtomicU64>,
}

impl Suspended {
    /// Suspends all machines for so long.
    pub fn suspend(&self, time: Duration) {
        self.ms.fetch_add(millis(time), Relaxed);
    }

    /// For how long they were suspended in all.
    pub fn total(&self) -> Duration {
        Duration::from_millis(self.ms.load(Relaxed))
    }
}

/// How far a clock may be from the right time for its node to lead, in ms.
const APART_MS_MAX: u64 = 1_500;

/// A machine's wall clock and boot clock: both drift, the first also jumps.
pub struct MachineClock {
    start: Instant,
    drift_ppm: i64,
    offset_ms: AtomicI64,
    suspended: Suspended,
    /// Whether a node that starts with a wrong clock must not be believed.
    is_checked: bool,
    /// What a node on this machine may take for the time, since it started.
    bounds: Mutex<Option<Bounds>>,
}

/// The earliest and the latest time that a node may believe in.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Whether the node is on its way up: it takes the clock as it is at some moment of that.
    starting: bool,
    boot_ms: u64,
    /// The earliest.
    pub low_ms: u64,
    /// The latest.
    pub high_ms: u64,
}

impl MachineClock {
    /// A clock of a machine that drifts by `drift_ppm` and is `offset_ms` wrong from the start.
    pub fn new(drift_ppm: i64, offset_ms: i64, suspended: Suspended, is_checked: bool) -> Self {
        let (offset_ms, bounds) = (offset_ms.into(), Mutex::new(None));
        CLOCKS.set(CLOCKS.get() + 1);
        Self { start: Instant::now(), drift_ppm, offset_ms, suspended, is_checked, bounds }
    }

    /// Sets the wall clock forward or back.
    pub fn jump(&self, by_ms: i64) {
        self.bounds();
        self.offset_ms.fetch_add(by_ms, Relaxed);
        let (low_ms, high_ms) = self.believed_ms();
        if let Some(bounds) = self.bounds.lock().as_mut().filter(|bounds| bounds.starting) {
            bounds.low_ms = bounds.low_ms.min(low_ms);
            bounds.high_ms = bounds.high_ms.max(high_ms);
        }
    }

    /// The earliest and the latest time that a node which starts now may stamp entries with: the wall clock as it is. One that is
    /// far ahead must not be believed. One that is far behind may be, since of two clocks the earlier one is taken in doubt.
    fn believed_ms(&self) -> (u64, u64) {
        let (right_ms, wall_ms) = (EPOCH_MS + self.boot_ms(), self.wall_ms());
        let checked_ms = wall_ms.clamp(right_ms - APART_MS_MAX, right_ms + APART_MS_MAX);
        let high_ms = if self.is_checked { checked_ms } else { wall_ms };
        (wall_ms.min(high_ms), high_ms)
    }

    /// A node starts.
    pub fn node_starts(&self) {
        let (low_ms, high_ms) = self.believed_ms();
        *self.bounds.lock() = Some(Bounds { starting: true, boot_ms: self.boot_ms(), low_ms, high_ms });
    }

    /// The node may take over the time of others, which is between these, and go on with it when they are gone.
    pub fn hears_of(&self, low_ms: u64, high_ms: u64) {
        if let Some(bounds) = self.bounds.lock().as_mut() {
            (bounds.low_ms, bounds.high_ms) = (bounds.low_ms.min(low_ms), bounds.high_ms.max(high_ms));
        }
    }

    /// The node is up: a jump from now on is one that it follows slowly.
    pub fn node_is_up(&self) {
        if let Some(bounds) = self.bounds.lock().as_mut() {
            bounds.starting = false;
        }
    }

    /// A node ends.
    pub fn node_ends(&self) {
        *self.bounds.lock() = None;
    }

    /// What the node on this machine may take for the time, if one runs.
    ///
    /// A jump is followed by at most a tenth of the time that passes.
    pub fn bounds(&self) -> Option<Bounds> {
        let (boot_ms, wall_ms) = (self.boot_ms(), self.wall_ms());
        let mut bounds = self.bounds.lock();
        let Bounds { starting, boot_ms: before_ms, low_ms, high_ms } = (*bounds)?;
        let passed = boot_ms - before_ms;
        let (low, high) = (low_ms + passed, high_ms + passed);
        let next = Bounds {
            starting,
            boot_ms,
            low_ms: low.min(wall_ms.max(low - passed / 10)),
            high_ms: high.max(wall_ms.min(high + passed.div_ceil(10))),
        };
        *bounds = Some(next);
        *bounds
    }
}

thread_local! {
    static CLOCKS: Cell<usize> = const { Cell::new(0) };
}

/// How many clocks were made on this thread and not dropped.
pub fn left_on_this_thread() -> usize {
    CLOCKS.get()
}

impl Drop for MachineClock {
    fn drop(&mut self) {
        CLOCKS.set(CLOCKS.get().saturating_sub(1));
    }
}

impl Clock for MachineClock {
    fn wall_ms(&self) -> u64 {
        (EPOCH_MS + self.boot_ms()).saturating_add_signed(self.offset_ms.load(Relaxed))
    }

    fn boot(&self) -> Duration {
        let passed = self.start.elapsed();
        let drift_us = passed.as_millis() as i64 * self.drift_ppm / 1_000;
        Duration::from_micros((passed.as_micros() as u64).saturating_add_signed(drift_us)) + self.suspended.total()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_is_wrong_at_a_start_allows_no_wrong_stamps() {
        let latest_ms = |is_checked| {
            let clock = MachineClock::new(0, 7_200_000, Suspended::default(), is_checked);
            clock.node_starts();
            clock.node_is_up();
            clock.bounds().expect("a node runs").high_ms
        };
        assert_eq!([latest_ms(false), latest_ms(true)], [EPOCH_MS + 7_200_000, EPOCH_MS + APART_MS_MAX]);
    }

    #[tokio::test(start_paused = true)]
    async fn wall_clock_and_boot_clock_go_on_while_machines_are_suspended() {
        let suspended = Suspended::default();
        let clock = MachineClock::new(0, 0, suspended.clone(), false);
        suspended.suspend(Duration::from_secs(60));
        assert_eq!((clock.boot(), clock.wall_ms()), (Duration::from_secs(60), EPOCH_MS + 60_000));
    }
}
