//! Bounds what a namespace has queued behind admission, where a disk or another node may be the bottleneck.

use crate::ShardId;
use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// A window holds what the resource serves in this time.
const DELAY: Duration = Duration::from_millis(100);

/// The rate is averaged over this time. A log serves in bunches, and a window of one bunch would never shrink.
const AVERAGED_OVER: Duration = Duration::from_secs(1);

/// A resource that serves nothing for so long has an outage, such as an election. That must not hold up the other shards.
/// Twice its recent pauses are added, because a slow log would get slower still if it were taken for stalled.
const STALLED_AFTER: Duration = Duration::from_millis(400);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// What admitted work queues for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// A shard's log, for writes that need no other region.
    Log(ShardId),
    /// A slot to run a script.
    Scripts,
}

/// That of one namespace and resource. It has a lock of its own, so that requests need not take the node's.
#[derive(Debug, Default)]
pub struct Window(Mutex<Usage>);

#[derive(Debug, Default)]
pub(super) struct Usage {
    /// Set for good once its namespace is no longer active.
    pub is_closed: bool,
    occupied: u64,
    /// The cost that was served, decaying so that it is the rate times [`AVERAGED_OVER`].
    served: f64,
    served_at: Duration,
    occupied_since: Duration,
    /// The longest recent time without progress.
    pause: Duration,
}

impl Window {
    /// Notes that admitted work queues for the resource. Returns false if the window is closed, and another has to be asked for.
    pub fn occupy(&self, cost: u32, now: Duration) -> bool {
        let mut usage = self.usage();
        usage.occupy(cost, now);
        !usage.is_closed
    }

    /// Notes the end of such work, with the time if it was served.
    pub fn release(&self, cost: u32, served_at: Option<Duration>) {
        self.usage().release(cost, served_at);
    }

    pub(super) fn usage(&self) -> MutexGuard<'_, Usage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Usage {
    fn occupy(&mut self, cost: u32, now: Duration) {
        if !self.is_occupied() {
            self.occupied_since = now;
        }
        self.occupied += u64::from(cost);
    }

    fn release(&mut self, cost: u32, served_at: Option<Duration>) {
        self.occupied -= u64::from(cost);
        if let Some(now) = served_at {
            let elapsed = now.saturating_sub(self.served_at);
            let pause = elapsed.min(now.saturating_sub(self.occupied_since)).min(PAUSE_MAX);
            self.pause = self.pause.saturating_sub(elapsed / 4).max(pause);
            let decay = 1.0 + elapsed.div_duration_f64(AVERAGED_OVER);
            (self.served, self.served_at) = ((self.served + f64::from(cost)) / decay, now);
        }
    }

    fn is_occupied(&self) -> bool {
        self.occupied > 0
    }

    /// Whether it is occupied, or has served anything since then.
    pub fn was_used_after(&self, time: Duration) -> bool {
        self.is_occupied() || self.served_at > time
    }

    /// What still fits into `1 / divisor` of its size, which is at least `cost_min`. Negative if it is full. `None` if it says
    /// nothing, because the resource is stalled or no longer used.
    pub fn room(&self, divisor: u32, cost_min: u32, now: Duration) -> Option<i64> {
        let size = self.served * (DELAY / divisor).div_duration_f64(AVERAGED_OVER);
        let is_active = now < self.served_at.max(self.occupied_since) + STALLED_AFTER + 2 * self.pause;
        is_active.then(|| size.max(cost_min.into()) as i64 - self.occupied as i64)
    }
}
