//! Whether the machine kept up. If it did not, slow and failed pages say little about the cluster.

use parking_lot::Mutex;
use serde::Serialize;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

const TICK: Duration = Duration::from_millis(20);
const BUSY_PERCENT_MAX: u64 = 90;
const STALL_MS_MAX: u64 = 250;

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Machine {
    /// Of all cores, whoever used them.
    pub busy_percent: u64,
    /// How late the users' timers were at worst.
    pub stall_ms: u64,
}

impl Machine {
    pub fn is_starved(self) -> bool {
        self.busy_percent > BUSY_PERCENT_MAX || self.stall_ms > STALL_MS_MAX
    }
}

pub struct Meter {
    ticks: (u64, u64),
    stall: Arc<Mutex<Duration>>,
}

impl Meter {
    pub fn start() -> Self {
        let stall = Arc::<Mutex<Duration>>::default();
        let weak = Arc::downgrade(&stall);
        tokio::spawn(async move {
            while let Some(stall) = weak.upgrade() {
                let due = Instant::now() + TICK;
                tokio::time::sleep(TICK).await;
                let mut longest = stall.lock();
                *longest = due.elapsed().max(*longest);
            }
        });
        Self { ticks: cpu_ticks(), stall }
    }

    pub fn read(&self) -> Machine {
        let (busy, all) = cpu_ticks();
        let busy_percent = 100 * busy.saturating_sub(self.ticks.0) / all.saturating_sub(self.ticks.1).max(1);
        Machine { busy_percent, stall_ms: self.stall.lock().as_millis() as u64 }
    }
}

/// Busy and total time since boot. The fourth and fifth figures are idle time, see proc_stat(5).
fn cpu_ticks() -> (u64, u64) {
    let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let ticks: Vec<u64> = stat.split_whitespace().skip(1).take(8).filter_map(|word| word.parse().ok()).collect();
    let all: u64 = ticks.iter().sum();
    (all - ticks.iter().skip(3).take(2).sum::<u64>(), all)
}
