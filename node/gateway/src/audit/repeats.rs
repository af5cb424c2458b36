//! Counts what may happen very often, so that a line stands for many of the same: wrong passwords, what applications do to all
//! their sessions, and pages of an export.
//!
//! Clients must not fill the disk, nor push what administrators did out of the log. So what they cause has a line for each caller
//! and ten seconds only as long as there are few callers; then all others share one.

use super::line::{Entry, Outcome};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

/// For how long equal entries are counted before there is a line for them.
pub const TOGETHER: Duration = Duration::from_secs(10);

/// How many callers are told apart in that time, for each action.
const CALLERS_MAX: usize = 1_000;

/// How many lines clients may cause at once, for each action. One more is allowed for every ten seconds.
const LINES_MAX: u64 = 1_000;

/// The counts of the last seconds.
#[derive(Default)]
pub struct Repeats {
    counts: BTreeMap<Entry, u64>,
    /// How many of them there are, by action.
    callers: BTreeMap<&'static str, usize>,
    /// What those did who are not told apart, by action and how it ended.
    others: BTreeMap<(&'static str, Outcome), u64>,
    /// Entries that have a line already, for which equal ones are counted.
    recorded: BTreeSet<Entry>,
    /// Whether somebody is going to call [`Repeats::take`].
    is_awaited: bool,
    /// How many lines clients may still cause, by action; [`LINES_MAX`] for others.
    lines_left: BTreeMap<&'static str, u64>,
    /// When that was last increased, since boot.
    allowed_at: Duration,
}

impl Repeats {
    /// Begins `now`, a time since boot.
    pub fn new(now: Duration) -> Self {
        Self { allowed_at: now, ..Self::default() }
    }

    /// Counts an entry. If this returns true, [`Repeats::take`] has to be called after [`TOGETHER`].
    pub fn count(&mut self, entry: Entry) -> bool {
        let callers = self.callers.entry(entry.action).or_default();
        match self.counts.get_mut(&entry) {
            Some(count) => *count += 1,
            None if entry.is_of_client() && *callers == CALLERS_MAX => {
                *self.others.entry((entry.action, entry.outcome)).or_default() += 1;
            }
            None => {
                *callers += 1;
                self.counts.insert(entry, 1);
            }
        }
        self.awaits()
    }

    /// Remembers that an entry has a line. Returns the same as [`Repeats::count`].
    pub fn remember(&mut self, entry: Entry) -> bool {
        self.recorded.insert(entry);
        self.awaits()
    }

    /// Whether an equal entry has a line.
    pub fn is_recorded(&self, entry: &Entry) -> bool {
        self.recorded.contains(entry)
    }

    fn awaits(&mut self) -> bool {
        !mem::replace(&mut self.is_awaited, true)
    }

    /// What is to be written `now`, with its counts, and forgets it.
    pub fn take(&mut self, now: Duration) -> Vec<(Entry, u64)> {
        self.is_awaited = false;
        self.recorded.clear();
        self.callers.clear();
        let passed = now.saturating_sub(self.allowed_at).as_secs() / TOGETHER.as_secs();
        self.allowed_at += TOGETHER * u32::try_from(passed).unwrap_or(u32::MAX);
        self.lines_left.values_mut().for_each(|left| *left = left.saturating_add(passed).min(LINES_MAX));
        let mut others = mem::take(&mut self.others);
        let mut lines: Vec<(Entry, u64)> = mem::take(&mut self.counts).into_iter().collect();
        // Who tries most has a line first.
        lines.sort_by_key(|(_, count)| Reverse(*count));
        lines.retain(|(entry, count)| {
            if !entry.is_of_client() {
                return true;
            }
            let left = self.lines_left.entry(entry.action).or_insert(LINES_MAX);
            let is_told = *left > 0;
            *left -= u64::from(is_told);
            if !is_told {
                *others.entry((entry.action, entry.outcome)).or_default() += count;
            }
            is_told
        });
        lines.extend(others.into_iter().map(|((action, outcome), count)| (Entry::of_others(action, outcome), count)));
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::IpAddr;

    fn refused(name: &str, caller: u32) -> Entry {
        Entry::refused_login("redis", Some(name), IpAddr::from(caller.to_be_bytes()), "wrong password")
    }

    #[test]
    fn equal_ones_have_one_line_with_their_number() {
        let mut repeats = Repeats::new(Duration::ZERO);
        assert!(repeats.count(refused("shop", 7)), "somebody has to write it down");
        assert!(!repeats.count(refused("shop", 7)), "once is enough");
        repeats.count(refused("blog", 7));
        assert_eq!(repeats.take(TOGETHER), [(refused("shop", 7), 2), (refused("blog", 7), 1)]);
        assert_eq!(repeats.take(TOGETHER), []);
        assert!(repeats.count(refused("shop", 7)));
    }

    #[test]
    fn a_flood_from_everywhere_has_few_lines_and_leaves_nobody_out() {
        const CALLS: u64 = 3_000;
        let mut repeats = Repeats::new(Duration::ZERO);
        let mut lines = 0;
        for turn in 1..=100 {
            for caller in 0..CALLS {
                repeats.count(refused("shop", caller as u32));
            }
            let told = repeats.take(TOGETHER * turn);
            assert_eq!(told.iter().map(|(_, count)| count).sum::<u64>(), CALLS);
            lines += told.len() as u64;
        }
        assert!(lines <= LINES_MAX + 200, "{lines}");
        // After a quiet time there is room again.
        repeats.count(refused("shop", 1));
        assert_eq!(repeats.take(TOGETHER * 300), [(refused("shop", 1), 1)]);
    }

    #[test]
    fn nobody_hides_in_a_flood_who_does_something_else() {
        let mut repeats = Repeats::new(Duration::ZERO);
        for caller in 0..3_000 {
            repeats.count(refused("shop", caller));
        }
        let cleared = Entry { action: "namespace.clear", ..refused("blog", 1) };
        repeats.count(cleared.clone());
        assert!(repeats.take(TOGETHER).contains(&(cleared, 1)));
    }
}
