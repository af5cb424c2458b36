//! Time in a region: the clock that stamps a shard's log, and how nodes find out whose clock is wrong.

use crate::ids::Stamp;

/// The clock from which the leader of a shard takes the stamps of its entries, for as long as it leads.
///
/// Stamps never go back. Entries may have the same stamp, because the order of the log says which came first. If each
/// entry needed a stamp of its own, the time of a shard would run ahead as soon as it logs more than one entry a
/// millisecond.
///
/// The last stamp in the log may be ahead of the clocks: an earlier leader's clock was wrong, or the shard was busy
/// under the first release, which gave each entry a stamp of its own. Going back is not possible, because cursors,
/// tombstones and collections rely on the order of stamps. Standing still until the clocks have caught up would be
/// worse: no lock would be released and no stolen session would end for hours. So time goes on from the last stamp, at
/// half speed. Then a session created meanwhile lives at least as long as it should, at most twice as long, and the log
/// is right again after twice the time that it was ahead.
#[derive(Clone, Copy, Debug)]
pub struct LogClock {
    now: Stamp,
    boot_ms: u64,
}

impl LogClock {
    /// A clock that is first read at `boot_ms`, on the machine's boot clock.
    pub fn start(boot_ms: u64) -> Self {
        Self { now: 0, boot_ms }
    }

    /// The stamp of an entry that is proposed now. `last` is the last stamp in the log, `wall_ms` the time by the
    /// node's clock.
    pub fn read(&mut self, last: Stamp, wall_ms: u64, boot_ms: u64) -> Stamp {
        let gone_on = self.now.saturating_add(boot_ms.saturating_sub(self.boot_ms) / 2);
        let now = wall_ms.max(last).max(gone_on);
        if now > gone_on {
            *self = Self { now, boot_ms };
        }
        now
    }
}

/// How far the clock of a node may be from the clocks of the others, in ms. Whoever is further away leads nothing.
///
/// Clocks that are synchronised at all differ by a few milliseconds. A change of leader moves the time of a shard by at
/// most this much.
pub const CLOCKS_APART_MS_MAX: u64 = 1_000;

/// The clocks of one node, read at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The machine's wall clock.
    pub wall_ms: u64,
    /// The time that the node would stamp entries with. It follows the wall clock slowly.
    pub time_ms: u64,
    /// Whether this time is the region's, so that entries may have been stamped with it. Else it has just been taken from
    /// the wall clock.
    pub is_steady: bool,
}

impl Reading {
    /// What the same clocks show a moment later.
    #[must_use]
    pub fn after(self, ms: u64) -> Self {
        Self { wall_ms: self.wall_ms.saturating_add(ms), time_ms: self.time_ms.saturating_add(ms), ..self }
    }

    /// How far the machine's clock is ahead of the region's, in ms; negative if it is behind.
    pub fn ahead_ms(&self, region: &Self) -> i64 {
        self.wall_ms.wrapping_sub(region.wall_ms).cast_signed()
    }
}

/// Whether a clock that is so far ahead or behind is wrong.
pub fn is_off(ahead_ms: i64) -> bool {
    ahead_ms.unsigned_abs() > CLOCKS_APART_MS_MAX
}

/// A clock that is further behind the last stamp of a log is wrong, in ms. Leaders stamp up to a second or two ahead of it.
const BEHIND_LOG_MS_MAX: u64 = 5_000;

/// What the clocks of a region show, from what those of its nodes show at the same moment. `logged` is the latest stamp
/// in this node's logs. The result is not steady if it is a guess.
///
/// It is the middle value, so a majority that agrees outvotes the others. Where half of the nodes say one thing and half
/// another, those count that are nearer to the time by which the region has gone so far. After a start of all nodes there
/// is none: then a clock is wrong that is behind the log. If that is no help either, the guess is the earlier time, since
/// sessions that end late do less harm than sessions that end early.
///
/// The time by which entries are stamped never jumps ahead while a node runs that has gone by it, even if it came from a
/// wrong clock: that would end all sessions that were written meanwhile. It approaches the right clocks slowly.
pub fn region_clocks(own: Reading, others: impl IntoIterator<Item = Reading>, logged: Stamp) -> Reading {
    let all: Vec<Reading> = others.into_iter().chain([own]).collect();
    let steady = || all.iter().filter(|reading| reading.is_steady);
    let so_far = middle(steady().map(|reading| reading.time_ms)).map(|(lower, _)| lower);
    let (earlier, later) = middle(all.iter().map(|reading| reading.wall_ms)).unwrap_or((own.wall_ms, own.wall_ms));
    let is_refuted = |wall_ms: u64| wall_ms.saturating_add(BEHIND_LOG_MS_MAX) < logged;
    let (wall_ms, is_steady) = match so_far {
        _ if later - earlier <= CLOCKS_APART_MS_MAX => (earlier, true),
        Some(time_ms) if later.abs_diff(time_ms) < earlier.abs_diff(time_ms) => (later, true),
        Some(_) => (earlier, true),
        None if is_refuted(earlier) && !is_refuted(later) => (later, true),
        None => (earlier, false),
    };
    let region = Reading { wall_ms, time_ms: so_far.map_or(wall_ms, |time_ms| time_ms.min(wall_ms)), is_steady };
    let right = steady().filter(|reading| !is_off(reading.ahead_ms(&region))).map(|reading| reading.time_ms);
    middle(right).map_or(region, |(time_ms, _)| Reading { time_ms, ..region })
}

/// The two values in the middle, the lower one first. They are the same one if the number of values is odd.
fn middle(values: impl Iterator<Item = u64>) -> Option<(u64, u64)> {
    let mut values: Vec<u64> = values.collect();
    values.sort_unstable();
    Some((*values.get(values.len().saturating_sub(1) / 2)?, *values.get(values.len() / 2)?))
}

#[cfg(test)]
mod tests;
