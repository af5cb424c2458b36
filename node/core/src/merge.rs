//! Merges two copies of a session's record from regions that were separated.
//!
//! The rule: the higher incarnation wins. Within one incarnation, dead wins over alive, then the body with the higher
//! version wins. The idle deadline belongs to the body's version, so that a write can shorten it; touches under the
//! same version merge by maximum, and so do the times of tombstones. The merge is commutative, associative and
//! idempotent: within one incarnation it is the product of two joins, one of lives and one of bodies, and the fields
//! of a dead session are dropped. A version identifies one body, so the later criteria of the comparison only matter
//! for copies that no correct region writes.

use crate::session::{Body, Fields, Life, Record};
use std::cmp::Ordering;

/// Merges two copies of the record under one id, both as written by `State::apply`. The result replaces both.
pub fn merge(left: &Record, right: &Record) -> Record {
    match left.incarnation.cmp(&right.incarnation) {
        Ordering::Equal => join(left, right),
        Ordering::Greater => left.clone(),
        Ordering::Less => right.clone(),
    }
}

/// Joins two copies of one incarnation.
fn join(left: &Record, right: &Record) -> Record {
    let mut record = if rank(left) < rank(right) { right.clone() } else { left.clone() };
    if left.version == right.version {
        record.idle_deadline = left.idle_deadline.max(right.idle_deadline);
        record.written = left.written.max(right.written);
    }
    record.life = join_lives(left.life.get(), right.life.get()).into();
    if record.life != Life::Live {
        record.owner = None;
        record.body = Body::Hot(Fields::new());
    }
    record
}

/// Dead wins over alive. Of two tombstones the longer lifetime counts, and an explicit destroy wins over an expiry.
fn join_lives(left: Life, right: Life) -> Life {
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

/// Orders the bodies of one incarnation. The parts that are dropped when a session ends are compared last, so that
/// they decide nothing else.
fn rank(record: &Record) -> impl Ord {
    let Record { version, absolute_deadline, home, kind, idle_timeout_ms, owner, body, .. } = record;
    (version, absolute_deadline, home, kind, idle_timeout_ms, owner, body)
}

#[cfg(test)]
mod tests;
