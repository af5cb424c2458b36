//! Makes a node's periodic timers fire together: waking a thread costs more than the work it then finds.

use super::tasks::is_simulated;
use std::{sync::LazyLock, time::Duration};
use tokio::time::Instant;

const GRID: Duration = Duration::from_millis(40);

/// Jobs with longer pauses run on this coarser grid, so that their messages to one peer share a frame.
const BEAT: Duration = GRID.saturating_mul(3);

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Rounds a deadline up to the next time at which the timers of this node fire.
pub fn on_timer_grid(deadline: Instant) -> Instant {
    // A simulation runs all nodes in one process, and they should not all act at the same moment.
    if is_simulated() { deadline } else { round_up(deadline, GRID) }
}

/// When a periodic job's pause ends: at most 20 ms late, and on the beat if it spans two.
pub fn end_of_pause(pause: Duration) -> Instant {
    if pause >= 2 * BEAT { next_beat(pause) } else { last_within(pause, GRID) }
}

/// The same for a job that sends to other nodes, whose pause of 100 ms lasts for one beat of 120 ms.
pub fn next_beat(pause: Duration) -> Instant {
    last_within(pause, if pause + GRID / 2 >= BEAT { BEAT } else { GRID })
}

fn last_within(pause: Duration, grid: Duration) -> Instant {
    let exact = Instant::now() + pause;
    // The end has to lie ahead even if the pause begins exactly on the grid.
    let earliest = exact + GRID / 2 + Duration::from_nanos(1);
    if pause < GRID || is_simulated() { exact } else { round_up(earliest - grid, grid) }
}

fn round_up(time: Instant, grid: Duration) -> Instant {
    let since_ns = (time.max(*ORIGIN) - *ORIGIN).as_nanos();
    time.max(*ORIGIN) + Duration::from_nanos((since_ns.next_multiple_of(grid.as_nanos()) - since_ns) as u64)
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

    #[tokio::test(start_paused = true)]
    async fn jobs_that_send_meet_on_the_beat_and_are_hardly_late() {
        for pause in [100, 250, 375, 500, 1_000].map(Duration::from_millis) {
            tokio::time::sleep(Duration::from_millis(1_017)).await;
            let (now, end) = (Instant::now(), next_beat(pause));
            assert_eq!((end - *ORIGIN).as_nanos() % BEAT.as_nanos(), 0);
            assert!(now < end && end <= now + pause + GRID / 2, "{pause:?}");
        }
    }
}
