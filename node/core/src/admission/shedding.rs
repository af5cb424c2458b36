//! When waiting no longer helps. As in CoDel, a burst may queue, and only a standing queue is cut.

use super::Priority;
use std::time::Duration;

/// A queue of fewer requests, or of fewer connections, is no overload however slowly it moves: the machine is slow, and errors would
/// not make it faster.
pub const CROWD_REQUESTS: u32 = 512;
const CROWD_WAITERS: u32 = 8;

/// A request that has queued for so long is late.
const LATE: Duration = Duration::from_millis(400);

/// For how long a crowd has to be late before anything is refused.
const BURST: Duration = Duration::from_millis(1_500);

/// An overload is over after this time without a late crowd.
const CALM: Duration = Duration::from_millis(700);

/// By priority: when the present overload was first and last seen.
#[derive(Debug, Default)]
pub(super) struct Shedding([Option<(Duration, Duration)>; Priority::ALL.len()]);

impl Shedding {
    /// Whether to refuse a request, in whose lane so many `waiters` have so many `requests`.
    pub fn decide(
        &mut self,
        priority: Priority,
        (waiters, requests): (u32, u32),
        waited: Duration,
        now: Duration,
    ) -> bool {
        let limit = Duration::from_millis(match priority {
            Priority::Bulk => 100,
            Priority::New => 250,
            Priority::Existing => 400,
            // Such a read may have queued behind a save on its connection.
            Priority::Read => 1_000,
            Priority::Logout => return false,
        });
        let is_current = |(_, last): &(Duration, Duration)| now < *last + CALM;
        // Lower priorities make room for an overloaded lane, never higher ones.
        let mut overloads = self.0[priority as usize..].iter().flatten();
        let is_refused = waited >= limit && overloads.any(|seen| is_current(seen) && seen.1 >= seen.0 + BURST);
        // Refusals shorten the queue, which must not pass for the end of the overload.
        if waiters >= CROWD_WAITERS && (is_refused || waited >= LATE && requests >= CROWD_REQUESTS) {
            let own = &mut self.0[priority as usize];
            *own = Some((own.filter(is_current).map_or(now, |(first, _)| first), now));
        }
        is_refused
    }
}
