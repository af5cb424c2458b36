//! Keeps a save that Sojourn has delayed from undoing a logout.
//!
//! A waiting save names the session that it means, its [`Basis`]. The primary drops the whole request if a delete has ended that session.
//! A request may have waited for a while before its node looks at it, so each replica remembers in which order it learned of
//! [deletes](RecentDeletes). A save that was held after its node had sent it is named by the leader that logs it, as of the time at
//! which it was sent. `tests/late_save_model.rs` checks every interleaving of a save with deletes and replication.

use crate::{Command, Condition, Key, Kind, Life, Op, Record, Stamp, View};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// The shortest delay of a message or a process that counts as a wait. Scheduling and networks cause shorter ones all the time, and a
/// delete that races with a save as it would on one Redis must not make it fail.
pub const WAIT_MIN: Duration = Duration::from_millis(100);

/// The session that a save is based on. Both stamps are those of the session's primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Basis {
    /// The [hash](Key::hash) of its key.
    pub key_hash: u64,
    /// The stamp of its incarnation.
    pub incarnation: Stamp,
    /// Its deadline: another session that began before this has followed a delete. 0 if such a session may be overwritten.
    pub deadline: Stamp,
}

impl Basis {
    /// That of a save which waits while `record` is the session under `key`.
    pub fn of(key: &Key, record: &Record) -> Option<Self> {
        (record.life == Life::Live && record.is_like_session()).then(|| Self {
            key_hash: key.hash(),
            incarnation: record.incarnation.stamp,
            deadline: record.deadline(),
        })
    }

    /// That of a save which follows a delayed read. Its client may have read a later session on another connection.
    pub fn of_read(key: &Key, view: &View) -> Self {
        Self::since(key, view.incarnation.stamp)
    }

    /// Any session under `key` that is deleted from `stamp` on.
    pub fn since(key: &Key, stamp: Stamp) -> Self {
        Self { key_hash: key.hash(), incarnation: stamp, deadline: 0 }
    }

    /// Whether a delete has ended the session, given the current `record` of its key. A session that has expired may start again.
    pub fn was_deleted(self, record: &Record) -> bool {
        let stamp = record.incarnation.stamp;
        match record.life.get() {
            Life::Dead { at, expired, .. } => !expired && record.is_like_session() && at.max(stamp) >= self.incarnation,
            Life::Live => self.incarnation < stamp && stamp < self.deadline,
        }
    }

    /// The session that was deleted, if a change at `now` from `before` to `after` shows one. A stream may skip its tombstone.
    pub(crate) fn deleted_by(key: &Key, before: Option<&Record>, after: &Record, now: Stamp) -> Option<Self> {
        let is_delete = matches!(after.life.get(), Life::Dead { expired: false, .. });
        let is_other = before.is_none_or(|before| before.incarnation != after.incarnation);
        match before.filter(|before| before.life == Life::Live) {
            Some(before) if is_delete || is_other && before.is_live(now) => Self::of(key, before),
            None if is_delete && is_other && after.is_like_session() => Some(Self::since(key, after.incarnation.stamp)),
            Some(_) | None => None,
        }
    }
}

impl Record {
    /// Whether this can be a user's session. Indexes have other types, and locks a timeout of a minute or less.
    pub fn is_like_session(&self) -> bool {
        matches!(self.kind, Kind::String | Kind::Hash) && !self.is_brief()
    }
}

impl Op {
    /// Whether it writes contents that its client has read or made before. Counters, locks and collections do not.
    pub fn writes_session(&self) -> bool {
        match self {
            Self::Set { condition, .. } => *condition != Condition::IfAbsent,
            op => op.is_save() || matches!(op, Self::Restore { .. }),
        }
    }
}

impl Command {
    /// Adds the sessions that `meant` returns for each key that the command saves.
    pub fn name_sessions<I: IntoIterator<Item = Basis>>(&mut self, mut meant: impl FnMut(&Key) -> I) {
        let named = &mut self.based_on;
        self.op.each_step(&self.key, &mut |key, step| {
            let saved = match step {
                Op::Run { keys, .. } => &keys[..],
                step if step.writes_session() => std::slice::from_ref(key),
                _ => &[],
            };
            for basis in saved.iter().flat_map(&mut meant) {
                if !named.contains(&basis) {
                    named.push(basis);
                }
            }
        });
    }
}

/// What a node knew of a key when a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known {
    /// This session, or any after the last one that has ended. It may have been deleted since.
    Session(Basis),
    /// That there was this session once. Its replica had just started, and may have missed deletes from long before.
    Outdated(Basis),
    /// That it is no session, or that a delete has just ended it.
    NoSession,
    /// Nothing, or it no longer remembers.
    Nothing,
}

impl Known {
    /// The session that a save of `key` means. Without a version to name, the time at which it `arrived` is all there is.
    pub fn session(self, key: &Key, arrived: Stamp) -> Option<Basis> {
        match self {
            Self::Session(session) => Some(session),
            Self::Outdated(session) => Some(Basis { incarnation: session.incarnation.max(arrived), ..session }),
            Self::NoSession => None,
            Self::Nothing => Some(Basis::since(key, arrived + 1)),
        }
    }
}

/// The latest deletes that a replica has learned of. `T` orders the events of its node.
#[derive(Debug)]
pub struct RecentDeletes<T> {
    capacity: usize,
    /// By key hash.
    last: BTreeMap<u64, Delete<T>>,
    order: VecDeque<(T, u64)>,
    /// Those that were learned until then may be missing.
    forgotten: Option<T>,
}

#[derive(Debug)]
struct Delete<T> {
    learned: T,
    session: Basis,
    /// A later session under the key, which a reply has shown before the replica has it.
    successor: Option<Basis>,
}

impl<T: Copy + Ord> RecentDeletes<T> {
    /// Remembers up to `capacity` deletes.
    pub fn new(capacity: usize) -> Self {
        Self { capacity, last: BTreeMap::new(), order: VecDeque::new(), forgotten: None }
    }

    /// Notes that a session was deleted. The node may learn that from a reply before its replica does.
    pub fn note(&mut self, deleted: Basis, now: T) {
        if self.last.get(&deleted.key_hash).is_some_and(|known| known.session.incarnation >= deleted.incarnation) {
            return;
        }
        if self.order.len() >= self.capacity
            && let Some((learned, hash)) = self.order.pop_front()
        {
            self.forgotten = self.forgotten.max(Some(learned));
            if self.last.get(&hash).is_some_and(|last| last.learned == learned) {
                self.last.remove(&hash);
            }
        }
        self.last.insert(deleted.key_hash, Delete { learned: now, session: deleted, successor: None });
        self.order.push_back((now, deleted.key_hash));
    }

    /// Notes that a reply has shown `successor` while the replica still has the session `replaced`. Later saves mean the successor.
    pub fn note_replaced(&mut self, replaced: Basis, successor: Basis, now: T) {
        if replaced.incarnation < successor.incarnation {
            self.note(replaced, now);
            let last = self.last.get_mut(&replaced.key_hash);
            if let Some(last) = last.filter(|last| last.session.incarnation < successor.incarnation) {
                last.successor = Some(successor);
            }
        }
    }

    /// Notes that the replica has changed without passing through each delete, as by a snapshot.
    pub fn note_gap(&mut self, now: T) {
        self.forgotten = Some(now);
    }

    /// What the node knew of `key` when a request `arrived`. `record` is what its replica has now.
    pub fn known_at(&self, arrived: T, key: &Key, record: Option<&Record>) -> Known {
        let last = self.last.get(&key.hash());
        match (last, record) {
            (Some(last), _) if last.learned > arrived => Known::Session(last.session),
            (_, Some(record)) if record.life == Life::Live => Basis::of(key, record)
                .filter(|live| last.is_none_or(|last| last.session.incarnation < live.incarnation))
                .or(last.and_then(|last| last.successor).filter(|_| record.is_like_session()))
                .map_or(Known::NoSession, Known::Session),
            // The save may mean a later session, which has not reached this replica yet.
            (_, Some(ended)) if self.forgotten < Some(arrived) => {
                let at = if let Life::Dead { at, expired: false, .. } = ended.life.get() { at } else { 0 };
                let last_end = at.max(ended.incarnation.stamp);
                Known::Session(Basis::since(key, last_end + 1))
            }
            _ => Known::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NamespaceId, samples::live_record};

    #[test]
    fn a_save_means_the_session_that_a_reply_has_shown_before_it_arrived() {
        let key = Key::new(NamespaceId(0), b"session").expect("a key");
        let (stale, mut deletes) = (Record { kind: Kind::String, ..live_record() }, RecentDeletes::new(8));
        let old = Basis::of(&key, &stale).expect("a session");
        let new = Basis::since(&key, old.incarnation + 1);
        deletes.note_replaced(old, old, 1);
        assert_eq!(deletes.known_at(2, &key, Some(&stale)), Known::Session(old));
        deletes.note_replaced(old, new, 5);
        assert_eq!(deletes.known_at(4, &key, Some(&stale)), Known::Session(old), "it has waited behind the read");
        assert_eq!(deletes.known_at(6, &key, Some(&stale)), Known::Session(new));
        deletes.note(new, 7);
        assert_eq!(deletes.known_at(8, &key, Some(&stale)), Known::NoSession);
    }
}
