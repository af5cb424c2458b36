//! Paces a node's bulk disk work, such as the copy of a shard, by how long the log's writes take.
//!
//! All such work shares one rate. It falls while the log is slower than usual, and rises otherwise. It has a floor, because the
//! leader keeps its log until a copy has ended.

use crate::env::Env;
use parking_lot::Mutex;
use std::{mem, sync::Arc, time::Duration};

const MIB: u64 = 1 << 20;

/// The lowest rate, in bytes per second.
pub const PACED_BYTES_PER_S_MIN: u64 = 12 * MIB;
const BYTES_PER_S_MAX: u64 = 256 * MIB;

/// How often the rate is adjusted.
const WINDOW: Duration = Duration::from_millis(100);

/// A write is slow if it takes this many times as long as usual, and longer than [`SLOW_MIN`].
const SLOW_TIMES: u32 = 4;
const SLOW_MIN: Duration = Duration::from_millis(10);

/// How many bytes pass between two pauses.
const STEP_BYTES: u64 = 128 << 10;

/// See the module's documentation. Clones share the rate.
#[derive(Clone)]
pub struct Pacer {
    env: Env,
    rate: Arc<Mutex<Rate>>,
    unpaid_bytes: u64,
}

impl Pacer {
    /// A pacer that has not heard of any write.
    pub fn new(env: &Env) -> Self {
        Self { env: env.clone(), rate: Arc::default(), unpaid_bytes: 0 }
    }

    pub(super) fn note_write(&self, took: Duration) {
        self.rate.lock().note_write(self.env.clock.boot(), took);
    }

    /// Counts bytes, and blocks the thread if they are ahead of the rate. Cheap enough for each row.
    pub fn pass(&mut self, bytes: usize) {
        self.unpaid_bytes += bytes as u64;
        if self.unpaid_bytes >= STEP_BYTES {
            let pause = self.rate.lock().pay(self.env.clock.boot(), mem::take(&mut self.unpaid_bytes));
            self.env.spawn.pause(pause);
        }
    }
}

/// Times are those of the boot clock.
#[derive(Default)]
struct Rate {
    bytes_per_s: u64,
    /// When the bytes so far are within the rate again.
    paid_at: Duration,
    window_began: Duration,
    slowest_in_window: Duration,
    /// The average write while there is no bulk work.
    usual: Duration,
}

impl Rate {
    fn note_write(&mut self, now: Duration, took: Duration) {
        if now > self.paid_at + 10 * WINDOW {
            self.usual = (self.usual * 15 + took) / 16;
        } else {
            self.slowest_in_window = self.slowest_in_window.max(took);
        }
    }

    /// Returns how long to pause.
    fn pay(&mut self, now: Duration, bytes: u64) -> Duration {
        if now >= self.window_began + WINDOW {
            let is_slow = mem::take(&mut self.slowest_in_window) > SLOW_MIN.max(self.usual * SLOW_TIMES);
            // A rate that the work does not reach would have far to fall before it has an effect.
            let rise = if self.paid_at >= now { 4 * MIB } else { 0 };
            self.bytes_per_s = if is_slow { self.bytes_per_s * 3 / 4 } else { self.bytes_per_s + rise };
            self.window_began = now;
        }
        self.bytes_per_s = self.bytes_per_s.clamp(PACED_BYTES_PER_S_MIN, BYTES_PER_S_MAX);
        let due = self.paid_at.max(now);
        self.paid_at = due + Duration::from_secs_f64(bytes as f64 / self.bytes_per_s as f64);
        due - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The MiB that pass in the last of 100 seconds, on a disk whose writes take these times without and with bulk work.
    fn lasting_rate(usual_ms: u64, busy_ms: u64) -> u64 {
        let (mut rate, mut now, mut passed) = (Rate::default(), Duration::from_secs(10), 0);
        (0..100).for_each(|_| rate.note_write(now, Duration::from_millis(usual_ms)));
        while now.as_secs() < 110 {
            now += rate.pay(now, STEP_BYTES);
            rate.note_write(now, Duration::from_millis(busy_ms));
            passed += if now.as_secs() == 109 { STEP_BYTES } else { 0 };
        }
        (passed + MIB / 2) / MIB
    }

    #[test]
    fn the_rate_stays_low_only_while_the_log_is_slower_than_usual() {
        assert_eq!(lasting_rate(1, 3), 256);
        assert_eq!(lasting_rate(1, 30), 12);
        assert_eq!(lasting_rate(20, 30), 256, "a slow disk is not a busy one");
    }
}
