//! Compares the writes that the checker finds missing with the reported data-loss window and the conflict log.

use super::load::home;
use sojourn_admin::api::{Conflict, Cut, Orphans, RegionStatus};
use sojourn_core::{ShardId, Slot, SlotTable, Stamp};
use sojourn_test_kit::{
    checker::missing_writes,
    history::{Event, History, Operation},
    workload::version_of,
};
use std::collections::BTreeMap;

/// What the world reports as cut.
pub(super) struct Reported {
    /// The region that is lost, by its position.
    lost: usize,
    /// How it divides its slots.
    slots: SlotTable,
    /// From when on each shard's writes may be missing; all of those that are not named.
    since_ms: BTreeMap<ShardId, Stamp>,
    /// When it was killed: nothing is missing that was asked after that.
    killed_ms: Stamp,
    /// The longest time of which something may be missing.
    longest_ms: u64,
}

impl Reported {
    pub fn of(region: &RegionStatus, lost: usize, slots: SlotTable, killed_ms: Stamp) -> Self {
        let own = || region.cut.iter().filter(|cut| cut.region == region.region);
        // The time that is reported ends once others decide, which is after it was killed.
        let since_ms = |cut: &Cut| cut.since_ms.max(killed_ms.saturating_sub(cut.ms));
        Self {
            lost,
            slots,
            since_ms: own().map(|cut| (ShardId(cut.shard), since_ms(cut))).collect(),
            killed_ms,
            longest_ms: own().map(|cut| cut.ms).max().unwrap_or_default(),
        }
    }

    fn shard(&self, told: &History) -> ShardId {
        self.slots.shard(Slot::of(told.id.as_bytes()))
    }

    fn since_ms(&self, told: &History) -> Stamp {
        self.since_ms.get(&self.shard(told)).copied().unwrap_or_default()
    }

    fn after_kill_ms(&self, at: Stamp) -> i64 {
        at as i64 - self.killed_ms as i64
    }

    /// Whether the lost region has certainly done this after all that others have heard of the session's shard.
    fn is_after(&self, told: &History, write: &Event) -> bool {
        // A retry changes nothing if the first attempt was applied.
        let first = told.writes().find(|attempt| attempt.operation == write.operation).unwrap_or(write);
        let done = write.acknowledged_ms().is_some_and(|at| at <= self.killed_ms);
        home(told) == Some(self.lost) && done && first.sent_ms > self.since_ms(told)
    }

    /// Whether it may have. Then the write is among those that may be missing.
    fn may_be_after(&self, told: &History, write: &Event) -> bool {
        let is_late = write.acknowledged_ms().is_none_or(|at| at >= self.since_ms(told));
        home(told) == Some(self.lost) && write.sent_ms <= self.killed_ms && is_late
    }
}

/// What is missing while others act.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Missing {
    /// Acknowledged writes, destroys included.
    pub count: u64,
    /// Those that no report covers.
    pub uncovered: u64,
    /// Sessions whose end was acknowledged, and that live.
    pub revived: u64,
    /// The longest time that is reported as cut.
    pub reported_ms: u64,
    /// Sessions that lack a write.
    pub sessions: u64,
    /// One of those that no report covers, in words.
    pub example: Option<String>,
}

/// Each session with the acknowledged writes that `found` lacks, newest first; `None` for a value that nobody wrote.
fn checked<'a>(
    told: &'a [History],
    found: &'a [Option<u64>],
) -> impl Iterator<Item = (&'a History, Option<Vec<&'a Event>>)> {
    // A logout that may have been applied erases earlier writes without a conflict log entry.
    let decided = told.iter().zip(found).filter(|(told, _)| !told.is_logging_out());
    decided.map(|(told, found)| (told, missing_writes(told, *found)))
}

/// What is missing of `found`, the version of each session.
pub(super) fn missing(told: &[History], found: &[Option<u64>], reported: &Reported) -> Missing {
    let mut missing = Missing { reported_ms: reported.longest_ms, ..Missing::default() };
    for (told, writes) in checked(told, found) {
        let Some(writes) = writes else {
            (missing.count, missing.uncovered) = (missing.count + 1, missing.uncovered + 1);
            missing.example = Some(format!("a value that nobody wrote; {told}"));
            continue;
        };
        missing.sessions += u64::from(!writes.is_empty());
        for write in writes {
            missing.count += 1;
            match (reported.may_be_after(told, write), write.operation) {
                (true, _) => {}
                (false, Operation::Delete) => missing.revived += 1,
                (false, _) => {
                    let (since_ms, killed_ms) = (reported.since_ms(told), reported.killed_ms);
                    missing.uncovered += 1;
                    missing.example = Some(format!("{} lacks {write:?}, outside {since_ms}..{killed_ms}", told.id));
                }
            }
        }
    }
    missing
}

/// What is wrong once the region is back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct After {
    /// Acknowledged writes that are neither current nor in the journal.
    pub missing: u64,
    /// Sessions whose end was acknowledged, and that live.
    pub revived: u64,
}

impl std::ops::AddAssign for After {
    fn add_assign(&mut self, more: Self) {
        self.missing += more.missing;
        self.revived += more.revived;
    }
}

/// What is wrong with `found`.
pub(super) fn after(told: &[History], found: &[Option<u64>], journal: &BTreeMap<String, u64>) -> After {
    let mut after = After::default();
    for (told, writes) in checked(told, found) {
        match writes.as_deref() {
            Some([]) => {}
            Some([last, ..]) if last.operation == Operation::Delete => after.revived += 1,
            Some([last, ..]) => after.missing += u64::from(last.operation.version() > journal.get(&told.id).copied()),
            None => after.missing += 1,
        }
    }
    after
}

/// The last number of each session that lies in the journal as what a region had that was away.
pub(super) fn journaled(conflicts: &[Conflict]) -> BTreeMap<String, u64> {
    let mut journal = BTreeMap::new();
    for conflict in conflicts {
        let value = conflict.mine.fields.as_ref().and_then(|fields| fields.get(""));
        let number = value.and_then(|value| version_of(value)).unwrap_or_default();
        let last: &mut u64 = journal.entry(conflict.session.clone()).or_default();
        *last = number.max(*last);
    }
    journal
}

/// Why the counts of a return cannot be right, if they cannot: `entries` lie in the journal.
pub(super) fn wrong_counts(
    told: &[History],
    missing: &Missing,
    reported: &Reported,
    orphans: &Orphans,
    entries: &[Conflict],
) -> Option<String> {
    let certain = told.iter().filter_map(|told| {
        let write = told.writes().find(|write| reported.is_after(told, write))?;
        let [sent_ms, cut_ms] = [write.sent_ms, reported.since_ms(told)].map(|at| reported.after_kill_ms(at));
        Some(format!("{} at {sent_ms} ms of {cut_ms}", told.id))
    });
    let certain: Vec<String> = certain.collect();
    let possible = told.iter().filter(|told| told.writes().any(|write| reported.may_be_after(told, write)));
    let (least, most) = (certain.len() as u64, possible.count() as u64);
    let Orphans { already_applied, merged, fast_forwarded, journaled } = *orphans;
    let settled = merged + fast_forwarded + journaled;
    let total = settled + already_applied;
    let unheard = missing.sessions;
    if !(least..=most).contains(&total) {
        let certain = certain.join(", ");
        Some(format!("{total} sessions were counted of {least} to {most} that were written after the cut: {certain}"))
    } else if settled < unheard {
        Some(format!("{settled} sessions were settled, and {unheard} had not been heard of"))
    } else if journaled != entries.len() as u64 {
        let example = entries.first().map(|entry| format!(", such as {entry:?}")).unwrap_or_default();
        Some(format!("{journaled} were counted as noted, and {} entries lie in the journal{example}", entries.len()))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_admin::api::Side;
    use sojourn_test_kit::history::Outcome;

    const LOST: usize = 0;

    fn write(version: u64, sent_ms: Stamp, acknowledged_ms: Option<Stamp>) -> Event {
        let outcome = acknowledged_ms.map_or(Outcome::Unknown(String::new()), |_| Outcome::Done);
        Event { operation: Operation::Save(version), outcome, sent_ms, ended_ms: acknowledged_ms.unwrap_or(sent_ms) }
    }

    fn session(home: usize, writes: &[Event], end: Option<Event>) -> History {
        let mut history = History::new(format!("sess:{home}"));
        let end = end.map(|end| Event { operation: Operation::Delete, ..end });
        writes.iter().cloned().chain(end).for_each(|event| history.record(event).expect("valid"));
        history
    }

    fn version(found: u64) -> Option<u64> {
        (found > 0).then_some(found)
    }

    /// All shards were heard of until 100, and killed at 200.
    fn reported() -> Reported {
        let since_ms = [(ShardId(0), 100)].into();
        Reported { lost: LOST, slots: SlotTable::even(1), since_ms, killed_ms: 200, longest_ms: 90 }
    }

    fn conflict() -> Conflict {
        let [life, kind, version] = ["live", "string", "1.0.1"].map(str::to_owned);
        let [namespace, session, home, kept] = ["default", "sess:0", "na", "theirs"].map(str::to_owned);
        let (user, labels, fields) = Default::default();
        let mine = Side { home: home.clone(), life, kind, created_at: 1, written_at: 2, version, user, labels, fields };
        Conflict { at: 3, namespace, session, home, epoch: 2, kept, differs: Vec::new(), mine, theirs: None }
    }

    fn judged(told: History, found: u64) -> Missing {
        missing(&[told], &[version(found)], &reported())
    }

    #[test]
    fn what_is_missing_is_covered_by_the_report_or_not() {
        let two = |sent_ms| [write(1, 10, Some(20)), write(2, sent_ms, Some(sent_ms + 20))];
        let counts = |told, found| {
            let Missing { count, uncovered, .. } = judged(told, found);
            (count, uncovered)
        };
        assert_eq!(counts(session(LOST, &two(150), None), 2), (0, 0));
        assert_eq!(counts(session(LOST, &two(150), None), 1), (1, 0), "after the cut");
        assert_eq!(counts(session(LOST, &two(50), None), 1), (1, 1), "before the cut");
        assert_eq!(counts(session(LOST, &two(300), None), 1), (1, 1), "acknowledged by those who act");
        assert_eq!(counts(session(1, &two(150), None), 1), (1, 1), "of a region that is there");
        assert_eq!(counts(session(LOST, &[write(1, 150, None)], None), 0), (0, 0), "not acknowledged");
    }

    #[test]
    fn what_was_destroyed_lives_again_only_where_nobody_had_heard_of_it() {
        let ended = |sent_ms| session(LOST, &[write(1, 10, Some(20))], Some(write(3, sent_ms, Some(sent_ms + 20))));
        assert_eq!((judged(ended(50), 0).revived, judged(ended(50), 1).revived), (0, 1));
        let unheard = judged(ended(150), 1);
        assert_eq!((unheard.revived, unheard.count), (0, 1));
        assert_eq!(judged(ended(300), 1).revived, 1, "destroyed where it lives");
        let after = |found| after(&[ended(150)], &[version(found)], &BTreeMap::new()).revived;
        assert_eq!((after(0), after(1)), (0, 1));
    }

    #[test]
    fn once_back_what_was_missing_is_current_or_noted() {
        let told = [session(LOST, &[3, 4, 7].map(|version| write(version, 150, Some(170))), None)];
        let journal = |number| BTreeMap::from([("sess:0".to_owned(), number)]);
        let missing = |found, noted| after(&told, &[version(found)], &journal(noted)).missing;
        assert_eq!((missing(7, 0), missing(4, 7), missing(4, 0), missing(3, 6)), (0, 0, 1, 1));
    }

    #[test]
    fn counts_add_up_or_it_is_said_how_they_do_not() {
        let told = [
            session(LOST, &[write(1, 150, Some(170))], None),
            session(LOST, &[write(1, 150, None)], None),
            session(1, &[write(1, 150, Some(170))], None),
        ];
        let missing = judged(told[0].clone(), 0);
        let says = |fast_forwarded, journaled, entries| {
            let entries = vec![conflict(); entries];
            let orphans = Orphans { already_applied: 0, merged: 0, fast_forwarded, journaled };
            wrong_counts(&told, &missing, &reported(), &orphans, &entries)
        };
        assert_eq!((says(1, 0, 0), says(2, 0, 0), says(1, 1, 1)), (None, None, None));
        let has = |said: Option<String>, text: &str| said.is_some_and(|said| said.contains(text));
        assert!(has(says(0, 0, 0), "0 sessions were counted of 1 to 2"));
        assert!(has(says(3, 0, 0), "3 sessions were counted"));
        assert!(has(says(1, 1, 0), "0 entries lie in the journal"));
    }
}
