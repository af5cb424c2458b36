//! A node's two clocks, and a wall clock that is slewed so that a jump does not end sessions early.

use parking_lot::Mutex;
use std::time::Duration;

/// A duration in whole milliseconds.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The wall clock is for timestamps, the boot clock for leases and timeouts. Never use one in place of the other.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds since the Unix epoch according to this machine; may jump.
    fn wall_ms(&self) -> u64;

    /// Time since boot, including the time the machine was suspended; never goes back.
    fn boot(&self) -> Duration;

    /// The same in milliseconds.
    fn boot_ms(&self) -> u64 {
        millis(self.boot())
    }

    /// CPU time that this process has used so far; `None` where it is not measured.
    fn processor_time(&self) -> Option<Duration> {
        None
    }

    /// How many CPUs this process may use at once.
    fn processors(&self) -> usize {
        1
    }
}

/// A wall clock that follows jumps of the machine's clock slowly.
///
/// Timestamps decide when sessions expire. If an operator set the machine's clock an hour ahead and timestamps
/// followed at once, every session that was idle for the last hour would end. This clock therefore starts at the
/// machine's wall time, advances with the boot clock, and approaches the machine's wall clock by at most a tenth of
/// the time that has passed.
///
/// It starts when it is created, not when it is first read: a node that leads no shard may not read it for a long
/// time, and would then adopt a jump that happened in between.
pub struct SlewedClock {
    anchor: Mutex<Anchor>,
}

#[derive(Clone, Copy)]
struct Anchor {
    boot_ms: u64,
    slewed_ms: u64,
    follows_wall: bool,
}

/// With this divisor, the clock has caught up with a jump of one minute after ten minutes.
const SLEW_DIVISOR: u64 = 10;

impl SlewedClock {
    /// Starts at the current wall time of `clock`.
    pub fn start(clock: &dyn Clock) -> Self {
        Self { anchor: Mutex::new(Anchor { boot_ms: clock.boot_ms(), slewed_ms: clock.wall_ms(), follows_wall: true }) }
    }

    /// Goes on from `now_ms`. For a node that finds out that the time of its region is another one.
    pub fn set_ms(&self, clock: &dyn Clock, now_ms: u64) {
        let mut anchor = self.anchor.lock();
        (anchor.boot_ms, anchor.slewed_ms) = (clock.boot_ms(), now_ms);
    }

    /// Says whether to approach the machine's wall clock. One that is known to be wrong is not followed.
    pub fn follow_wall(&self, follows: bool) {
        self.anchor.lock().follows_wall = follows;
    }

    /// The slewed wall time in milliseconds since the Unix epoch.
    pub fn read_ms(&self, clock: &dyn Clock) -> u64 {
        let (boot_ms, wall_ms) = (clock.boot_ms(), clock.wall_ms());
        let mut anchor = self.anchor.lock();
        let elapsed_ms = boot_ms.saturating_sub(anchor.boot_ms);
        let expected_ms = anchor.slewed_ms + elapsed_ms;
        if elapsed_ms < SLEW_DIVISOR {
            return expected_ms;
        }
        let step_ms = if anchor.follows_wall { elapsed_ms / SLEW_DIVISOR } else { 0 };
        let slewed_ms = wall_ms.clamp(expected_ms - step_ms, expected_ms + step_ms);
        (anchor.boot_ms, anchor.slewed_ms) = (boot_ms, slewed_ms);
        slewed_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::simulated::ManualClock;

    #[test]
    fn an_hours_jump_moves_the_reading_by_a_tenth_of_the_time_passed() {
        let hands = ManualClock::default();
        hands.pass(100_000_000);
        let slewed = SlewedClock::start(&hands);
        let start = slewed.read_ms(&hands);
        hands.jump(3_600_000);
        hands.pass(1_000);
        assert_eq!(slewed.read_ms(&hands) - start, 1_100);
        hands.jump(-7_200_000);
        hands.pass(1_000);
        assert_eq!(slewed.read_ms(&hands) - start, 2_000);
    }

    #[test]
    fn a_jump_before_the_first_reading_is_one_too() {
        let hands = ManualClock::default();
        hands.pass(100_000_000);
        let slewed = SlewedClock::start(&hands);
        hands.jump(3_600_000);
        hands.pass(1_000);
        assert_eq!(slewed.read_ms(&hands), 100_001_100);
    }

    #[test]
    fn it_goes_on_from_what_it_is_set_to() {
        let hands = ManualClock::default();
        hands.pass(100_000_000);
        let slewed = SlewedClock::start(&hands);
        slewed.set_ms(&hands, 50_000_000);
        hands.pass(1_000);
        assert_eq!(slewed.read_ms(&hands), 50_001_100);
        slewed.follow_wall(false);
        hands.pass(1_000);
        assert_eq!(slewed.read_ms(&hands), 50_002_100);
    }

    #[test]
    fn without_jumps_it_is_the_wall_clock() {
        let hands = ManualClock::default();
        let slewed = SlewedClock::start(&hands);
        for step in [1, 3, 7, 50, 4_000] {
            hands.pass(step);
            assert_eq!(slewed.read_ms(&hands), hands.wall_ms());
        }
    }
}
