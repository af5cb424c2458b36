//! The oracle for locks, counters, caches, indexes and transfers: it replays a user's updates, and explains each read by them.
//!
//! An acknowledged update is applied whole and once. One with an unknown outcome may be, at any later time. A refused one never is.

use crate::faults::history::{Cells, Change, Outcome, Page, Update};
use std::collections::{BTreeSet, VecDeque};

/// What is wrong with a read.
pub enum Finding<'a> {
    /// It lacks these acknowledged updates.
    Lost(Vec<Entry<'a>>),
    /// No updates lead to it, so one was torn, applied twice, or applied although it was refused. The acknowledged ones lead to this.
    Impossible(Cells),
}

#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// Its position among the user's updates.
    number: usize,
    pub page: &'a Page,
    pub update: &'a Update,
}

#[derive(Default)]
pub struct Ledger<'a> {
    /// The state before `applied`.
    base: Cells,
    /// What was acknowledged or has been seen, in the order in which it took effect.
    applied: Vec<Entry<'a>>,
    /// How many of those the last read has seen.
    seen: usize,
    /// What may still take effect, oldest first: unknown outcomes, and lost updates, which their region may bring back.
    pending: Vec<Entry<'a>>,
    count: usize,
}

impl<'a> Ledger<'a> {
    /// Judges the page's read, and then notes its updates. A fault is found once.
    pub fn record(&mut self, page: &'a Page) -> Option<Finding<'a>> {
        let finding = page.seen.as_ref().and_then(|cells| self.read(cells));
        for update in &page.updates {
            self.count += 1;
            let entry = Entry { number: self.count, page, update };
            match update.write.outcome {
                Outcome::Acknowledged => self.applied.push(entry),
                Outcome::Unknown => self.pending.push(entry),
                Outcome::NotApplied => {}
            }
        }
        finding
    }

    fn read(&mut self, cells: &Cells) -> Option<Finding<'a>> {
        if let Some(path) = search(self.state(self.seen), &self.applied[self.seen..], &self.pending, cells) {
            self.replace_from(self.seen, path);
            return None;
        }
        // A failover loses the newest updates, but a delete can overtake older ones. Blame as few as possible.
        for kept in (0..self.applied.len()).rev() {
            let mut optional = [&self.pending[..], &self.applied[kept..]].concat();
            optional.sort_by_key(|entry| entry.number);
            if let Some(path) = search(self.state(kept), &[], &optional, cells) {
                let mut lost = self.applied[kept..].to_vec();
                lost.retain(|entry| entry.update.write.outcome == Outcome::Acknowledged && !entry.is_in(&path));
                self.pending = optional;
                self.replace_from(kept, path);
                return Some(Finding::Lost(lost));
            }
        }
        let expected = self.state(self.applied.len());
        (self.base, self.applied, self.seen) = (cells.clone(), Vec::new(), 0);
        Some(Finding::Impossible(expected))
    }

    /// The state after so many of the applied updates.
    fn state(&self, count: usize) -> Cells {
        self.applied[..count].iter().fold(self.base.clone(), apply)
    }

    fn replace_from(&mut self, kept: usize, path: Vec<Entry<'a>>) {
        self.pending.retain(|entry| !entry.is_in(&path));
        self.applied.truncate(kept);
        self.applied.extend(path);
        self.seen = self.applied.len();
    }
}

impl Entry<'_> {
    fn is_in(&self, entries: &[Self]) -> bool {
        entries.iter().any(|other| other.number == self.number)
    }
}

/// The shortest way from `start` to `goal` through all `required` updates and any `optional` ones. Each list keeps its order, and no
/// update takes effect before a required one that was sent earlier.
fn search<'a>(start: Cells, required: &[Entry<'a>], optional: &[Entry<'a>], goal: &Cells) -> Option<Vec<Entry<'a>>> {
    let mut visited = BTreeSet::new();
    let mut queue = VecDeque::from([(Position { cells: start, required: 0, optional: 0 }, Vec::new())]);
    while let Some((at, path)) = queue.pop_front() {
        let next_required = required.get(at.required);
        if next_required.is_none() && at.cells == *goal {
            return Some(path);
        }
        let mut go = |entry: &Entry<'a>, required, optional| {
            let next = Position { cells: apply(at.cells.clone(), entry), required, optional };
            if visited.insert(next.clone()) {
                queue.push_back((next, [&path[..], &[*entry]].concat()));
            }
        };
        if let Some(entry) = next_required {
            go(entry, at.required + 1, at.optional);
        }
        for (index, entry) in optional.iter().enumerate().skip(at.optional) {
            if next_required.is_none_or(|required| entry.number < required.number) {
                go(entry, at.required, index + 1);
            }
        }
    }
    None
}

/// A state, and how many updates of each list are behind it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    cells: Cells,
    required: usize,
    optional: usize,
}

fn apply(mut cells: Cells, entry: &Entry<'_>) -> Cells {
    for change in &entry.update.changes {
        match *change {
            Change::Add(name, amount) => *cells.entry(name).or_default() += amount,
            Change::Set(name, value) => _ = cells.insert(name, value),
            Change::Delete(name) => _ = cells.remove(name),
        }
    }
    cells
}
