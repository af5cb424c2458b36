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
    Bug, Command, Key, NamespaceId, Op, Outcome, Record, RegionId, Slot, Stamp, State, policy::EXACT_LIFETIME_MS_MAX,
    touch,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How far a logged deadline may fall behind the touched one, in milliseconds. Depends on the namespace and the
/// session's idle timeout, and is the longest that has applied since the given stamp.
pub type Intervals = Arc<dyn Fn(NamespaceId, u64, Stamp) -> u64 + Send + Sync>;

/// Asks [`Intervals`] for the current one.
const CURRENT: Stamp = Stamp::MAX;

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
    /// The namespaces with touches, each with its [intervals](Touches::policy) when they were last checked.
    policies: BTreeMap<NamespaceId, [u64; 2]>,
    /// The sorted [positions](Key::position) that entries in flight write to, by ticket number. If two keys share one, a touch is
    /// logged that need not be.
    under_way: Vec<(u64, Vec<u64>)>,
    last_ticket: u64,
    /// Where [`Touches::tend`] continues after a change of policy, and whether this pass has found anything.
    scan: Option<(u64, bool)>,
}

/// Identifies an entry in flight.
#[derive(Debug)]
pub(super) struct Ticket(u64);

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

    /// A view of what this leader knows. Take it before the lock of the state.
    pub fn known(&self) -> TouchView<'_> {
        TouchView { held: self.held.read(), intervals: &self.intervals }
    }

    /// Whether all of `commands` have to be logged.
    pub fn need_log(&self, now: Stamp, state: &RwLock<State>, commands: &[Command]) -> bool {
        let (known, state) = (self.known(), state.read());
        state.prefetch(commands.iter().map(|command| &command.key));
        !commands.is_empty() && commands.iter().all(|command| known.plan(now, &state, command).is_none())
    }

    /// Answers `commands` from memory, with `None` for each that has to be logged.
    pub fn answer(&self, now: Stamp, state: &RwLock<State>, commands: &[Command]) -> Vec<Option<Outcome>> {
        for namespace in commands.iter().map(|command| command.key.namespace()) {
            if !self.held.read().policies.contains_key(&namespace) {
                self.held.write().policies.entry(namespace).or_insert_with(|| self.policy(namespace));
            }
        }
        let (known, state, mut logged) = (self.known(), state.read(), BTreeSet::new());
        let answers = commands.iter().map(|command| {
            // The commands of one key keep their order.
            let planned = known.plan(now, &state, command).filter(|_| !logged.contains(&command.key));
            let kept = planned.filter(|(record, deadline, _)| state.note_touch(&command.key, record, *deadline));
            logged.extend(kept.is_none().then_some(&command.key));
            kept.map(|(_, _, outcome)| outcome)
        });
        answers.collect()
    }

    /// The intervals for the shortest and the longest timeout, which determine all others.
    fn policy(&self, namespace: NamespaceId) -> [u64; 2] {
        [EXACT_LIFETIME_MS_MAX + 1, u64::MAX].map(|timeout_ms| (self.intervals)(namespace, timeout_ms, CURRENT))
    }

    /// The commands to log before writes to `keys` that are proposed now. The ticket has to be passed to
    /// [`Touches::finish_write`] once the result of the entry is known.
    pub fn begin_write<'k>(
        &self,
        now: Stamp,
        state: &RwLock<State>,
        keys: impl Iterator<Item = &'k Key> + Clone,
    ) -> (Vec<Command>, Ticket) {
        let mut positions = Vec::from_iter(keys.clone().map(Key::position));
        positions.sort_unstable();
        let (mut held, state, mut ahead) = (self.held.write(), state.read(), BTreeMap::new());
        state.prefetch(keys.clone());
        for (key, (record, touched)) in keys.filter_map(|key| Some((key, state.times_of(key)?))) {
            let gets_grace = !state.plants.has(Bug::WritesEndGrace) || record.idle_deadline <= now;
            // After the write, this leader counts as knowing the session's deadline. So that has to be logged now. A touch may be
            // from an earlier term of this node, and other leaders may have confirmed later ones.
            let inherited = held.latest_confirmed(key, &record, &self.intervals).filter(|_| gets_grace);
            if let Some(deadline) = touched.max(inherited) {
                ahead.insert(key.clone(), Op::Extend { version: record.version, deadline });
            }
        }
        held.last_ticket += 1;
        let number = held.last_ticket;
        held.under_way.push((number, positions));
        (ahead.into_iter().map(|(key, extend)| Command::internal(key, extend)).collect(), Ticket(number))
    }

    /// The entry of `ticket` was applied, or its result will remain unknown.
    pub fn finish_write(&self, ticket: Ticket) {
        self.held.write().under_way.retain(|(number, _)| *number != ticket.0);
    }

    /// Some of the sessions whose touches have to be logged because their policy has changed, and whether there may be more.
    pub fn tend(&self, state: &RwLock<State>) -> (Vec<Key>, bool) {
        let TouchState { policies, scan, .. } = &mut *self.held.write();
        for (namespace, checked) in policies {
            if std::mem::replace(checked, self.policy(*namespace)) != *checked {
                *scan = Some((0, false));
            }
        }
        let Some((from, has_found)) = *scan else { return (Vec::new(), false) };
        let (keys, next) = state
            .read()
            .touched_page(from, |key, record| (self.intervals)(key.namespace(), record.idle_timeout_ms, CURRENT));
        // Logging may fail, so only a pass that finds nothing is the last.
        let has_found = has_found || !keys.is_empty();
        *scan = next.map(|next| (next, has_found)).or(has_found.then_some((0, false)));
        (keys, next.is_some())
    }
}

/// A view of the touches at one moment.
pub(super) struct TouchView<'a> {
    held: RwLockReadGuard<'a, TouchState>,
    intervals: &'a Intervals,
}

impl TouchView<'_> {
    /// The record, new deadline and outcome of a command that need not be logged.
    fn plan(&self, now: Stamp, state: &State, command: &Command) -> Option<(Arc<Record>, Stamp, Outcome)> {
        let (key, now) = (&command.key, now.max(state.last_stamp()));
        // A session that has just moved to another region is touched there.
        let record = state.record(key).filter(|record| state.orders(key, record))?;
        let known = self.deadline(now, state, key, &record);
        let interval_ms = (self.intervals)(key.namespace(), record.idle_timeout_ms, CURRENT);
        state.is_alive(now, &|_, _| known, key, &record).then_some(())?;
        let (touch, outcome) =
            touch::answer(now, command, &record, known.unwrap_or(record.idle_deadline), interval_ms)?;
        (!self.held.is_under_way(key)).then_some((record, touch.deadline, outcome))
    }

    /// The idle deadline of a session if it may be later than the logged one: the touched deadline, or the latest one
    /// that an earlier leader may have granted.
    pub fn deadline(&self, now: Stamp, state: &State, key: &Key, record: &Record) -> Option<Stamp> {
        self.held.known(now, state, key, record, self.intervals)
    }
}

impl TouchState {
    fn known(&self, now: Stamp, state: &State, key: &Key, record: &Record, intervals: &Intervals) -> Option<Stamp> {
        let touched = if self.policies.is_empty() { None } else { state.touched(key, record) };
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
        touch::latest_confirmed(since, record, intervals(key.namespace(), record.idle_timeout_ms, record.written))
    }

    fn is_under_way(&self, key: &Key) -> bool {
        self.under_way.iter().any(|(_, positions)| positions.binary_search(&key.position()).is_ok())
    }
}

#[cfg(test)]
mod tests;
