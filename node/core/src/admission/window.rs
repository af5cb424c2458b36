//! Bounds what a namespace has queued behind admission, where a disk or another node may be the bottleneck.

use crate::ShardId;
use std::time::Duration;

/// A window holds what the resource serves in this time.
const DELAY: Duration = Duration::from_millis(100);

/// It holds at least this cost.
const COST_MIN: f64 = 256.0;

/// A resource that serves nothing for so long has an outage, such as an election. That must not hold up the other shards.
const STALLED_AFTER: Duration = Duration::from_millis(600);

/// What admitted work queues for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// A shard's log, for writes that need no other region.
    Log(ShardId),
    /// A slot to run a script.
    Scripts,
}

#[derive(Debug, Default)]
pub(super) struct Window {
    occupied: u64,
    /// The cost that was served, decaying so that it is the rate times [`DELAY`].
    served: f64,
    served_at: Duration,
    occupied_since: Duration,
}

impl Window {
    pub fn occupy(&mut self, cost: u32, now: Duration) {
        if !self.is_occupied() {
            self.occupied_since = now;
        }
        self.occupied += u64::from(cost);
    }

    pub fn release(&mut self, cost: u32, served_at: Option<Duration>) {
        self.occupied -= u64::from(cost);
        if let Some(now) = served_at {
            let decay = 1.0 + now.saturating_sub(self.served_at).div_duration_f64(DELAY);
            (self.served, self.served_at) = ((self.served + f64::from(cost)) / decay, now);
        }
    }

    pub fn is_occupied(&self) -> bool {
        self.occupied > 0
    }

    /// Whether it is full at `1 / divisor` of its size.
    pub fn is_full(&self, divisor: u32, now: Duration) -> bool {
        self.occupied as f64 * f64::from(divisor) > self.served.max(COST_MIN)
            && now < self.served_at.max(self.occupied_since) + STALLED_AFTER
    }
}
