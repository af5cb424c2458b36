//! Extending deadlines without writing: what a shard's leader may answer without logging, and what a new leader has
//! to assume.
//!
//! A session in use gets a later idle deadline with every request. The leader keeps this deadline in memory and logs
//! it only when it is ahead of the logged one by more than an interval. Operations that shorten a deadline, or change
//! anything else, are always logged. Whoever orders the session's writes next does not know the deadlines that were only
//! in memory: the next leader, the shard that gets the slot, the region that acts for the home region. It assumes the
//! latest one that can have been confirmed ([`latest_confirmed`]), and logs that before the session is written or ends.

use crate::{
    clock::CLOCKS_APART_MS_MAX,
    command::{Command, ExpireCondition, Expiry, Op, Outcome},
    expiry::Times,
    ids::Stamp,
    policy::EXACT_LIFETIME_MS_MAX,
    session::{Body, Kind, Record, Version},
};

/// An idle deadline that a leader has in memory only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Touch {
    /// The version of the body that it belongs to: a later write sets the deadline itself.
    pub version: Version,
    /// The idle deadline.
    pub deadline: Stamp,
}

/// How much a stated deadline may differ from the session's idle timeout and still count as extending it, in ms:
/// clients state full seconds, and requests take time to arrive.
const ROUNDING_MS_MAX: u64 = 1_000;

/// Whether an operation may turn out to be only a touch. A quick check that needs no record.
pub fn may_touch(op: &Op) -> bool {
    match op {
        Op::Touch | Op::LateTouch { .. } => true,
        Op::GetExpire { expiry } => matches!(expiry, Expiry::After { .. } | Expiry::At { .. }),
        Op::SetExpiry { expiry, condition } => {
            let extends =
                matches!(condition, ExpireCondition::Always | ExpireCondition::IfSome | ExpireCondition::IfLater);
            extends && matches!(expiry, Expiry::After { .. } | Expiry::At { .. })
        }
        _logged => false,
    }
}

/// The answer that a leader may give to `command` without logging it, with the deadline that it keeps in memory;
/// `None` if the command must be logged.
///
/// `record` is live at `now`, and `known` is its idle deadline as far as the leader knows. An interval of `u64::MAX`
/// means that no touch is logged, 0 that every touch is.
pub fn answer(
    now: Stamp,
    command: &Command,
    record: &Record,
    known: Stamp,
    interval_ms: u64,
) -> Option<(Touch, Outcome)> {
    if record.idle_timeout_ms <= EXACT_LIFETIME_MS_MAX || interval_ms == 0 || !may_touch(&command.op) {
        return None;
    }
    let Command { rules, op, .. } = command;
    let rolled = |expiry| {
        let times = Times::after(now, rules, expiry, Some(record));
        (times.idle_timeout_ms.abs_diff(record.idle_timeout_ms) <= ROUNDING_MS_MAX).then_some(times.idle_deadline)
    };
    let touched = |at| {
        let deadline = Times::touched(at, rules, record).idle_deadline.max(known);
        let Record { incarnation, version, absolute_deadline, .. } = *record;
        (deadline, Outcome::Written { incarnation, version, deadline: deadline.min(absolute_deadline) })
    };
    let (deadline, outcome) = match op {
        Op::Touch => touched(now),
        Op::LateTouch { timeout_ms, age_ms } if *timeout_ms == record.idle_timeout_ms => {
            touched(now.saturating_sub(*age_ms))
        }
        Op::SetExpiry { expiry, condition } => {
            let deadline = rolled(*expiry).filter(|at| *condition != ExpireCondition::IfLater || *at > known)?;
            (deadline, Outcome::Count(1))
        }
        Op::GetExpire { expiry } => {
            let Body::Hot(fields) = &record.body else { return None };
            let value = fields.get(b"").filter(|_| record.kind == Kind::String)?;
            (rolled(*expiry)?, Outcome::Bytes(value.into()))
        }
        _logged => return None,
    };
    let extends = deadline >= known && deadline <= record.absolute_deadline;
    let near = deadline.saturating_sub(record.idle_deadline) <= interval_ms;
    (extends && near).then_some((Touch { version: record.version, deadline }, outcome))
}

/// The answer that another region may give to `command` from its `replica`, if it then sends [`Op::LateTouch`] in the background. That
/// commutes with other writes, and extends the deadline at least as far. If it is lost, half of the timeout is still left.
pub fn answer_from_replica(now: Stamp, command: &Command, replica: &Record) -> Option<(Touch, Outcome)> {
    let is_far = replica.deadline().saturating_sub(now) >= EXACT_LIFETIME_MS_MAX.max(replica.idle_timeout_ms / 2);
    let touched = Times::touched(now, &command.rules, replica).idle_deadline;
    answer(now, command, replica, replica.idle_deadline, u64::MAX)
        .filter(|(touch, _)| is_far && touch.deadline <= touched)
}

/// The latest idle deadline that an earlier leader can have confirmed without logging it; `None` if that is the logged
/// one.
///
/// `since` is the stamp from which on this leader orders the session's writes: it knows everything about sessions whose
/// last change was logged later.
pub fn latest_confirmed(since: Stamp, record: &Record, interval_ms: u64) -> Option<Stamp> {
    if record.idle_timeout_ms <= EXACT_LIFETIME_MS_MAX || interval_ms == 0 || record.written > since {
        return None;
    }
    // Earlier leaders logged each touch that was an interval ahead of the logged deadline. And the last touch was not
    // after their time, by whichever clock.
    let last = since.saturating_add(CLOCKS_APART_MS_MAX).saturating_add(record.idle_timeout_ms);
    let later = record.idle_deadline.saturating_add(interval_ms).min(last).min(record.absolute_deadline);
    (later > record.idle_deadline).then_some(later)
}

#[cfg(test)]
mod tests;
