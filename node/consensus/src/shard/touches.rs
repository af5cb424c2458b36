//! Idle deadlines that a shard's leader has extended in memory without logging them ("touches").
//!
//! A leader that answers a touch without logging it must make sure that reads see the new deadline, that later writes
//! start from it, and that the session does not end before it. So reads combine touches with the state. Every write
//! to a touched session is preceded by its touch in the same log entry. And expiry does not end a session before its
//! touched deadline. While a write to a session is in flight, touches of it are logged after the write.
//!
//! Whoever gets sessions from another leader does not know its touches: after a change of leader, for a slot that comes
//! from another shard, and for a home region that this region begins to act for. Until something is logged for such a
//! session, the latest deadline counts that its old leader can have confirmed, and it is logged first.
//!
//! Touches are not part of clients' commands. Instead, the leader puts an `Extend` command in front of each write to
//! a touched session, in the same entry. So no command has to be encoded twice, and it works for every session of a
//! transaction. How often touches are logged follows from the region's state.

use parking_lot::{RwLock, RwLockReadGuard};
use sojourn_core::{
    Bug, Command, Key, NamespaceId, Op, Outcome, Record, RegionId, Slot, Stamp, State,
    touch::{self, Touch},
};
use std::{collections::BTreeMap, sync::Arc};

/// How far a logged deadline may fall behind the touched one, in milliseconds. Depends on the namespace and the
/// session's idle timeout.
pub type Intervals = Arc<dyn Fn(NamespaceId, u64) -> u64 + Send + Sync>;

/// The most touches in memory; further ones are logged.
const TOUCHES_MAX: usize = 65_536;

/// How many touches one call of [`Touches::tend`] looks at.
const TENDED_MAX: usize = 512;

/// Sessions that come from another leader while this node leads the shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Inherited {
    /// Those of a slot, from another shard of the region, or from this one before the slot was frozen.
    Slot(Slot),
    /// Those of a home region, from the region that acted for it until now.
    Home(RegionId),
}

/// See the module's documentation.
pub(super) struct Touches {
    held: RwLock<TouchState>,
    intervals: Intervals,
}

#[derive(Default)]
struct TouchState {
    /// The term in which this node leads, and the stamp from which on it does. Earlier leaders may have extended
    /// deadlines without logging them.
    term: u64,
    since: Stamp,
    /// The stamps with which sessions came from other leaders since.
    slots: BTreeMap<Slot, Stamp>,
    homes: BTreeMap<RegionId, Stamp>,
    touches: BTreeMap<Key, Touch>,
    /// The sessions that entries in flight write to, by ticket number.
    under_way: Vec<(u64, Arc<[Key]>)>,
    last_ticket: u64,
    /// The last key that [`Touches::tend`] looked at; the next call continues after it.
    tended: Option<Key>,
}

/// Identifies an entry in flight, with the touches that are logged in it.
#[derive(Debug)]
pub(super) struct Ticket {
    number: u64,
    absorbed: Vec<(Key, Touch)>,
}

impl Touches {
    pub fn new(intervals: Intervals) -> Self {
        Self { held: RwLock::default(), intervals }
    }

    /// Called when this node leads in `term`. `now` must not be earlier than the last timestamp of earlier terms.
    pub fn lead(&self, term: u64, now: Stamp) {
        if self.held.read().term == term {
            return;
        }
        let mut held = self.held.write();
        if held.term != term {
            (held.term, held.since) = (term, now);
            held.slots.clear();
            held.homes.clear();
            held.touches.clear();
        }
    }

    /// Called when sessions come from another leader, which may have extended deadlines without logging them. `now` is
    /// the stamp of the entry with which they come.
    pub fn inherit(&self, now: Stamp, from: Inherited) {
        let mut held = self.held.write();
        match from {
            Inherited::Slot(slot) => held.slots.insert(slot, now),
            Inherited::Home(home) => held.homes.insert(home, now),
        };
    }

    /// A view of the touches; they do not change while it exists.
    pub fn known(&self) -> TouchView<'_> {
        TouchView { held: self.held.read(), intervals: &self.intervals }
    }

    /// Answers `commands` from memory; `None` if any of them has to be logged.
    pub fn answer(&self, now: Stamp, state: &RwLock<State>, commands: &[Command]) -> Option<Vec<Outcome>> {
        let mut held = self.held.write();
        let state = state.read();
        let now = now.max(state.last_stamp());
        let mut outcomes = Vec::with_capacity(commands.len());
        let mut touches = Vec::with_capacity(commands.len());
        for command in commands {
            if held.is_under_way(&command.key) {
                return None;
            }
            // A session that has just moved to another region is touched there.
            let record = state.record(&command.key).filter(|record| state.orders(&command.key, record))?;
            let known = |key: &Key, record: &Record| held.known(now, key, record, &self.intervals);
            if !state.is_alive(now, &known, &command.key, record) {
                return None;
            }
            let interval_ms = (self.intervals)(command.key.namespace(), record.idle_timeout_ms);
            let deadline = known(&command.key, record).unwrap_or(record.idle_deadline);
            let (touch, outcome) = touch::answer(now, command, record, deadline, interval_ms)?;
            touches.push((command.key.clone(), touch));
            outcomes.push(outcome);
        }
        drop(state);
        if held.touches.len() + touches.len() > TOUCHES_MAX {
            return None;
        }
        held.touches.extend(touches);
        Some(outcomes)
    }

    /// The commands to log before writes to `keys` that are proposed now. The ticket has to be passed to
    /// [`Touches::finish_write`] once the result of the entry is known.
    pub fn begin_write(&self, now: Stamp, state: &RwLock<State>, keys: Arc<[Key]>) -> (Vec<Command>, Ticket) {
        let mut held = self.held.write();
        let mut ahead = BTreeMap::new();
        if !held.touches.is_empty() {
            let touched = keys.iter().filter_map(|key| Some((key.clone(), *held.touches.get(key)?)));
            ahead.extend(touched);
        }
        let absorbed = ahead.iter().map(|(key, touch)| (key.clone(), *touch)).collect();
        let state = state.read();
        for key in &*keys {
            let Some(record) = state.record(key).filter(|_| !ahead.contains_key(key)) else { continue };
            if state.plants.has(Bug::WritesEndGrace) && record.idle_deadline > now {
                continue;
            }
            // After the write, this leader counts as knowing the session's deadline. So that has to be logged now.
            if let Some(deadline) = held.latest_confirmed(key, record, &self.intervals) {
                ahead.insert(key.clone(), Touch { version: record.version, deadline });
            }
        }
        held.last_ticket += 1;
        let number = held.last_ticket;
        held.under_way.push((number, keys));
        (ahead.into_iter().map(|(key, touch)| extend(key, touch)).collect(), Ticket { number, absorbed })
    }

    /// The entry of `ticket` was applied, or its result will remain unknown.
    pub fn finish_write(&self, ticket: Ticket, applied: bool) {
        let mut held = self.held.write();
        held.under_way.retain(|(number, _)| *number != ticket.number);
        if applied {
            for (key, touch) in ticket.absorbed {
                if held.touches.get(&key) == Some(&touch) {
                    held.touches.remove(&key);
                }
            }
        }
    }

    /// Looks at the next few touches. Removes those that later writes have made obsolete, and returns the sessions
    /// whose touches should be logged, because the policy has changed or there are too many touches.
    pub fn tend(&self, state: &RwLock<State>) -> Vec<Key> {
        use std::ops::Bound::{Excluded, Unbounded};
        let mut held = self.held.write();
        let crowded = held.touches.len() > TOUCHES_MAX / 2;
        let from = held.tended.take().map_or(Unbounded, Excluded);
        let looked: Vec<(Key, Touch)> =
            held.touches.range((from, Unbounded)).take(TENDED_MAX).map(|(key, touch)| (key.clone(), *touch)).collect();
        held.tended = looked.last().map(|(key, _)| key.clone());
        let state = state.read();
        let mut log = Vec::new();
        for (key, touch) in looked {
            let record = state.record(&key).map(|record| (record, touch.of(record)));
            let Some((record, Some(deadline))) = record else {
                held.touches.remove(&key);
                continue;
            };
            let interval_ms = (self.intervals)(key.namespace(), record.idle_timeout_ms);
            if crowded || deadline - record.idle_deadline > interval_ms {
                log.push(key);
            }
        }
        log
    }

    /// The first touched sessions in key order. Used to log all touches before another node becomes the leader.
    pub fn first(&self) -> Vec<Key> {
        self.held.read().touches.keys().take(TENDED_MAX).cloned().collect()
    }
}

/// A view of the touches at one moment.
pub(super) struct TouchView<'a> {
    held: RwLockReadGuard<'a, TouchState>,
    intervals: &'a Intervals,
}

impl TouchView<'_> {
    /// The idle deadline of a session if it may be later than the logged one: the touched deadline, or the latest one
    /// that an earlier leader may have granted.
    pub fn deadline(&self, now: Stamp, key: &Key, record: &Record) -> Option<Stamp> {
        self.held.known(now, key, record, self.intervals)
    }
}

impl TouchState {
    fn known(&self, now: Stamp, key: &Key, record: &Record, intervals: &Intervals) -> Option<Stamp> {
        let touch = if self.touches.is_empty() { None } else { self.touches.get(key) };
        let touched = touch.and_then(|touch| touch.of(record));
        if record.idle_deadline > now {
            return touched;
        }
        touched.max(self.latest_confirmed(key, record, intervals))
    }

    /// See [`touch::latest_confirmed`].
    fn latest_confirmed(&self, key: &Key, record: &Record, intervals: &Intervals) -> Option<Stamp> {
        let since = self.since.max(self.slots.get(&key.slot()).copied().unwrap_or(0));
        let since = since.max(self.homes.get(&record.home).copied().unwrap_or(0));
        // Looked at first, because it is the usual case and the interval has to be looked up.
        if record.written > since {
            return None;
        }
        touch::latest_confirmed(since, record, intervals(key.namespace(), record.idle_timeout_ms))
    }

    fn is_under_way(&self, key: &Key) -> bool {
        self.under_way.iter().any(|(_, keys)| keys.contains(key))
    }
}

fn extend(key: Key, Touch { version, deadline }: Touch) -> Command {
    Command::internal(key, Op::Extend { version, deadline })
}

#[cfg(test)]
mod tests;
