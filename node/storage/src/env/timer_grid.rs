//! Makes a node's periodic timers fire together: waking a thread costs more than the work it then finds.

use super::tasks::is_simulated;
use std::{sync::LazyLock, time::Duration};
use tokio::time::Instant;

/// For example, a heartbeat that is due after 100 ms is sent after 120 ms.
const GRID: Duration = Duration::from_millis(40);

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Rounds a deadline up to the next time at which the timers of this node fire.
pub fn on_timer_grid(deadline: Instant) -> Instant {
    // A simulation runs all nodes in one process, and they should not all act at the same moment.
    if is_simulated() {
        return deadline;
    }
    let since_ns = (deadline - *ORIGIN).as_nanos();
    deadline + Duration::from_nanos((since_ns.next_multiple_of(GRID.as_nanos()) - since_ns) as u64)
}

/// When a periodic job's pause ends: at the nearest such time, unless the pause is too short for that.
pub fn end_of_pause(pause: Duration) -> Instant {
    let exact = Instant::now() + pause;
    if pause < 2 * GRID || is_simulated() { exact } else { on_timer_grid(exact - GRID / 2) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_of_one_span_are_met_together_and_none_early() {
        for wait_us in [1, 39_999, 40_000, 40_001, 1_234_567] {
            let deadline = *ORIGIN + Duration::from_micros(wait_us);
            let met = on_timer_grid(deadline);
            assert!(met >= deadline && met - deadline < GRID);
            assert_eq!((met - *ORIGIN).as_nanos() % GRID.as_nanos(), 0);
        }
    }
}
