//! Merges two copies of a session's record from regions that were separated.
//!
//! The rule: the higher incarnation wins. Within one incarnation the body with the higher version wins, and dead wins
//! over alive, except that an expiry says nothing about what was written under a later epoch. The idle deadline belongs
//! to the body's version, so that a write can shorten it; touches under the same version merge by maximum, and so do the
//! times of tombstones. The merge is commutative, associative and idempotent: within one incarnation it is the product of
//! two joins, one of lives and one of bodies, and the fields of a dead session are dropped. A version identifies one
//! body, so the later criteria of the comparison only matter for copies that no correct region writes.

use crate::{
    session::{Body, Fields, Life, Record},
    state::Edition,
};
use std::cmp::Ordering;

/// Merges two copies of the record under one id, both as written by `State::apply`. The result replaces both.
pub fn merge(left: &Record, right: &Record) -> Record {
    merge_in(Edition::default(), left, right)
}

/// The same by the rules of an edition.
pub(crate) fn merge_in(edition: Edition, left: &Record, right: &Record) -> Record {
    match left.incarnation.cmp(&right.incarnation) {
        // Up to format 11, an expiry won over all epochs.
        Ordering::Equal if edition < Edition::Format12 => {
            join(left, right, later_end(left.life.get(), right.life.get()))
        }
        Ordering::Equal => join(left, right, join_lives(left, right)),
        Ordering::Greater => left.clone(),
        Ordering::Less => right.clone(),
    }
}

/// Joins two copies of one incarnation.
fn join(left: &Record, right: &Record, life: Life) -> Record {
    let mut record = if rank(left) < rank(right) { right.clone() } else { left.clone() };
    if left.version == right.version {
        record.idle_deadline = left.idle_deadline.max(right.idle_deadline);
        record.written = left.written.max(right.written);
    }
    // A body that lives on keeps its own life, which says whether it is frozen.
    if life != Life::Live {
        if !record.has_end_note() {
            record.owner = None;
        }
        record.life = life.into();
        record.body = Body::Hot(Fields::new());
    }
    record
}

/// A destroy wins over everything else. An expiry wins unless the other copy has a later epoch. Of two equal ends, the
/// later times count.
fn join_lives(left: &Record, right: &Record) -> Life {
    let weight = |record: &Record| match record.life.get() {
        Life::Dead { expired: false, .. } => (true, 0, true),
        life => (false, record.version.epoch, life != Life::Live),
    };
    match weight(left).cmp(&weight(right)) {
        Ordering::Greater => left.life.get(),
        Ordering::Less => right.life.get(),
        Ordering::Equal => later_end(left.life.get(), right.life.get()),
    }
}

/// Dead wins over alive. Of two tombstones the longer lifetime counts, and a destroy wins over an expiry.
fn later_end(left: Life, right: Life) -> Life {
    match (left, right) {
        (Life::Live, other) | (other, Life::Live) => other,
        (
            Life::Dead { at, collect_at, expired },
            Life::Dead { at: other_at, collect_at: other_collect_at, expired: other_expired },
        ) => Life::Dead {
            at: at.max(other_at),
            collect_at: collect_at.max(other_collect_at),
            expired: expired && other_expired,
        },
    }
}

/// Whether `expiry` is an expiry of the session that lives in `other` under a later epoch, and so does not count.
pub(crate) fn is_superseded_expiry(expiry: &Record, other: &Record) -> bool {
    let is_same_session = expiry.incarnation == other.incarnation && other.life == Life::Live;
    expiry.is_expiry() && is_same_session && expiry.version.epoch < other.version.epoch
}

/// Orders the bodies of one incarnation. The parts that are dropped when a session ends are compared last, so that
/// they decide nothing else.
fn rank(record: &Record) -> impl Ord {
    let Record { version, home, kind, idle_timeout_ms, owner, body, .. } = record;
    (version, record.stored_deadline(), home, kind, idle_timeout_ms, owner, body)
}

#[cfg(test)]
mod tests;
