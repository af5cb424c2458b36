//! How old a request is, by a clock that goes on while the machine is suspended.
//!
//! Timeouts stand still in suspend. A node that wakes up after an hour would go on with the writes it was about to send
//! again, and nobody remembers any more that they were applied.

use sojourn_core::{Bug, state::REPEATED_MS_MAX};
use sojourn_storage::env::{Clock, Env};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// The age of a write since this node received it or gave it a request id.
#[derive(Clone)]
pub(crate) struct RequestAge {
    clock: Arc<dyn Clock>,
    began: Duration,
    /// Only for a planted bug.
    counts_awake: Option<Instant>,
}

impl RequestAge {
    /// A write that begins now.
    pub fn new(env: &Env) -> Self {
        let counts_awake = env.planted_bugs.has(Bug::TriesOutliveSuspends).then(Instant::now);
        Self { clock: env.clock.clone(), began: env.clock.boot(), counts_awake }
    }

    /// Whether the write may be sent, for the first time or again.
    pub fn may_be_sent(&self) -> bool {
        self.elapsed() < Duration::from_millis(REPEATED_MS_MAX)
    }

    pub fn elapsed(&self) -> Duration {
        match self.counts_awake {
            Some(began) => began.elapsed(),
            None => self.clock.boot().saturating_sub(self.began),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_storage::env::simulated::{ManualClock, SimulatedDisk, VirtualEnv};

    #[tokio::test(start_paused = true)]
    async fn a_write_is_not_sent_after_the_machine_slept() {
        let clock = Arc::new(ManualClock::default());
        let env = Env { clock: clock.clone(), ..VirtualEnv::on(&SimulatedDisk::new(1)) };
        let age = RequestAge::new(&env);
        assert!(age.may_be_sent());
        // Only the boot clock goes on in suspend.
        clock.set_boot_ms(3_600_000);
        assert!(!age.may_be_sent() && RequestAge::new(&env).may_be_sent());
    }
}
