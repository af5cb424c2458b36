//! Commands that read and change deadlines.
//!
//! `EXPIRE` sends the deadline to the shard's leader like any write. The leader decides whether to log it or only to
//! move the deadline that it has in memory.

use crate::{
    call::Call,
    command_plan::{Plan, Planned, tell_count},
    command_table::{GENERIC, Spec, flag::*},
    error::{self, Error},
};
use sojourn_core::{Expiry, Op, Projection, Stamp, View, command::ExpireCondition};
use std::sync::Arc;

pub const COMMANDS: &[Spec] = &[
    GENERIC.command("expire", -3, |call| expire_by(call, Unit::SECONDS)).flags(WRITE | FAST).docs(
        "1.0.0",
        "key seconds [NX|XX|GT|LT]",
        "Sets a key's TTL in seconds.",
    ),
    GENERIC.command("pexpire", -3, |call| expire_by(call, Unit::MILLISECONDS)).flags(WRITE | FAST).docs(
        "2.6.0",
        "key milliseconds [NX|XX|GT|LT]",
        "Sets a key's TTL in milliseconds.",
    ),
    GENERIC.command("expireat", -3, |call| expire_by(call, Unit::AT_SECONDS)).flags(WRITE | FAST).docs(
        "1.2.0",
        "key unix-time-seconds [NX|XX|GT|LT]",
        "Sets a key's expiration time as a Unix timestamp in seconds.",
    ),
    GENERIC.command("pexpireat", -3, |call| expire_by(call, Unit::AT_MILLISECONDS)).flags(WRITE | FAST).docs(
        "2.6.0",
        "key unix-time-milliseconds [NX|XX|GT|LT]",
        "Sets a key's expiration time as a Unix timestamp in milliseconds.",
    ),
    GENERIC.command("ttl", 2, |call| tell(call, Unit::SECONDS)).flags(READONLY | FAST).docs(
        "1.0.0",
        "key",
        "Returns a key's TTL in seconds.",
    ),
    GENERIC.command("pttl", 2, |call| tell(call, Unit::MILLISECONDS)).flags(READONLY | FAST).docs(
        "2.6.0",
        "key",
        "Returns a key's TTL in milliseconds.",
    ),
    GENERIC.command("expiretime", 2, |call| tell(call, Unit::AT_SECONDS)).flags(READONLY | FAST).docs(
        "7.0.0",
        "key",
        "Returns a key's expiration time as a Unix timestamp in seconds.",
    ),
    GENERIC.command("pexpiretime", 2, |call| tell(call, Unit::AT_MILLISECONDS)).flags(READONLY | FAST).docs(
        "7.0.0",
        "key",
        "Returns a key's expiration time as a Unix timestamp in milliseconds.",
    ),
    GENERIC.command("persist", 2, persist).flags(WRITE | FAST).docs(
        "2.2.0",
        "key",
        "Extends a key's TTL to the maximum that its namespace allows.",
    ),
];

/// The unit of a deadline or TTL in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unit {
    ms: i64,
    absolute: bool,
}

impl Unit {
    /// Seconds from now.
    pub const SECONDS: Self = Self { ms: 1000, absolute: false };
    /// Milliseconds from now.
    pub const MILLISECONDS: Self = Self { ms: 1, absolute: false };
    /// Seconds since the Unix epoch.
    pub const AT_SECONDS: Self = Self { ms: 1000, absolute: true };
    /// Milliseconds since the Unix epoch.
    pub const AT_MILLISECONDS: Self = Self { ms: 1, absolute: true };

    /// The unit that an option such as `EX` stands for.
    pub fn of_option(word: &[u8]) -> Option<Self> {
        let options = [
            ("ex", Self::SECONDS),
            ("px", Self::MILLISECONDS),
            ("exat", Self::AT_SECONDS),
            ("pxat", Self::AT_MILLISECONDS),
        ];
        options.into_iter().find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes())).map(|(_, unit)| unit)
    }

    /// Converts `value` of this unit to an expiry; `None` if it overflows.
    pub fn expiry(self, value: i64, now: Stamp) -> Option<Expiry> {
        let ms = value.checked_mul(self.ms)?;
        if !self.absolute {
            // Redis refuses a sum that does not fit into 63 bits, so this does too.
            i64::try_from(now).ok()?.checked_add(ms)?;
        }
        Some(match u64::try_from(ms) {
            Ok(ms) if self.absolute => Expiry::At { ms },
            Ok(ms) if ms > 0 => Expiry::After { ms },
            // In the past: the session ends at once.
            Ok(_) | Err(_) => Expiry::At { ms: 0 },
        })
    }
}

/// Reads a TTL or deadline that must be positive, as `SET` and similar commands require.
///
/// # Errors
/// It is not an integer, not positive, or too large.
pub fn positive(call: &Call<'_>, index: usize, unit: Unit) -> Result<Expiry, Error> {
    let value = call.integer(index)?;
    let expiry = if value > 0 { unit.expiry(value, call.server.backend.now_ms()) } else { None };
    expiry.ok_or_else(|| error::invalid_expire(call.spec.name))
}

fn expire_by(call: &mut Call<'_>, unit: Unit) -> Planned {
    let condition = expire_condition(call)?;
    let expiry = unit.expiry(call.integer(2)?, call.server.backend.now_ms());
    let expiry = expiry.ok_or_else(|| error::invalid_expire(call.spec.name))?;
    call.write(Op::SetExpiry { expiry, condition }, tell_count)
}

/// The format since which [`ExpireCondition::IfSomeEarlier`] is logged.
const SOME_EARLIER_SINCE: u8 = 7;

fn expire_condition(call: &Call<'_>) -> Result<ExpireCondition, Error> {
    let (mut none, mut some, mut later, mut earlier) = (false, false, false, false);
    for word in call.args.from(3).iter() {
        match word.to_ascii_lowercase().as_slice() {
            b"nx" => none = true,
            b"xx" => some = true,
            b"gt" => later = true,
            b"lt" => earlier = true,
            _ => return Err(format!("ERR Unsupported option {}", String::from_utf8_lossy(word)).into()),
        }
    }
    match (none, some, later, earlier) {
        (true, true, _, _) | (true, _, true, _) | (true, _, _, true) => {
            Err(Error::new("ERR NX and XX, GT or LT options at the same time are not compatible"))
        }
        (_, _, true, true) => Err(Error::new("ERR GT and LT options at the same time are not compatible")),
        (true, ..) => Ok(ExpireCondition::IfNone),
        // A key without a deadline never satisfies GT, so XX would not change anything.
        (_, _, true, _) => Ok(ExpireCondition::IfLater),
        (_, true, _, true) if call.server.backend.written_format() < SOME_EARLIER_SINCE => {
            Err(Error::new("ERR XX and LT options at the same time are not supported until all nodes are upgraded"))
        }
        (_, true, _, true) => Ok(ExpireCondition::IfSomeEarlier),
        (_, _, _, true) => Ok(ExpireCondition::IfEarlier),
        (_, true, _, _) => Ok(ExpireCondition::IfSome),
        (false, false, false, false) => Ok(ExpireCondition::Always),
    }
}

fn persist(call: &mut Call<'_>) -> Planned {
    let op = Op::SetExpiry { expiry: Expiry::Never, condition: ExpireCondition::IfSome };
    call.write(op, tell_count)
}

/// When a session expires, if its client or its namespace set an idle timeout.
pub fn deadline(view: &View) -> Option<Stamp> {
    (view.idle_timeout_ms > 0).then(|| view.deadline())
}

/// Replies −2 if there is no session, −1 if it has no deadline, else its deadline, rounded to the unit.
fn tell(call: &Call<'_>, unit: Unit) -> Planned {
    let (server, unit_ms) = (Arc::clone(call.server), unit.ms.unsigned_abs());
    Ok(Plan::view(call.key(1)?, Projection::Summary, move |reply, view| {
        match view.map(|view| deadline(&view)) {
            None => reply.integer(-2),
            Some(None) => reply.integer(-1),
            Some(Some(deadline)) => {
                let ms = if unit.absolute { deadline } else { deadline.saturating_sub(server.backend.now_ms()) };
                reply.count((ms + unit_ms / 2) / unit_ms);
            }
        }
        Ok(())
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_become_milliseconds() {
        for (unit, value, expiry) in [
            (Unit::SECONDS, 2, Some(Expiry::After { ms: 2000 })),
            (Unit::SECONDS, 0, Some(Expiry::At { ms: 0 })),
            (Unit::SECONDS, -5, Some(Expiry::At { ms: 0 })),
            (Unit::AT_SECONDS, 5, Some(Expiry::At { ms: 5000 })),
            (Unit::SECONDS, i64::MAX / 1000 + 1, None),
            (Unit::MILLISECONDS, i64::MAX, None),
            (Unit::AT_MILLISECONDS, i64::MAX, Some(Expiry::At { ms: i64::MAX as u64 })),
        ] {
            assert_eq!(unit.expiry(value, 1000), expiry, "{unit:?} {value}");
        }
        assert_eq!(Unit::of_option(b"pXaT"), Some(Unit::AT_MILLISECONDS));
        assert_eq!(Unit::of_option(b"keepttl"), None);
    }
}
