//! Computes when a session ends after a write, from the deadline that the client stated, the write's stamp and the
//! policy.

use crate::{
    command::{Expiry, Rules},
    ids::{NEVER, Stamp},
    session::Record,
};

/// The times of a session that a write sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Times {
    /// See [`Record::idle_timeout_ms`].
    pub idle_timeout_ms: u64,
    /// See [`Record::idle_deadline`].
    pub idle_deadline: Stamp,
    /// See [`Record::absolute_deadline`].
    pub absolute_deadline: Stamp,
}

impl Times {
    /// The times after a write at `stamp` with `expiry`; `current` is the live session, if any.
    pub fn after(stamp: Stamp, rules: &Rules, expiry: Expiry, current: Option<&Record>) -> Self {
        let fresh = stamp.saturating_add(rules.absolute_ms);
        let absolute_deadline = match current {
            Some(record) if !rules.absolute_moves => record.absolute_deadline,
            Some(_) | None => fresh,
        };
        let start = current.and_then(|record| rules.logins.start_of(record));
        let lifetime_end = start.map_or(NEVER, |at| at.saturating_add(rules.logins.lifetime_ms));
        let after = |ms: u64| {
            let ms = rules.capped_ms(ms);
            (ms, stamp.saturating_add(ms))
        };
        let (idle_timeout_ms, idle_deadline) = match expiry {
            Expiry::Keep => match current {
                Some(record) => (record.idle_timeout_ms, record.idle_deadline),
                None => return Self::after(stamp, rules, Expiry::Default, None),
            },
            Expiry::Default if rules.idle_timeout_ms == 0 => (0, NEVER),
            Expiry::Default => after(rules.idle_timeout_ms),
            Expiry::After { ms } => after(ms.max(1)),
            Expiry::At { ms } if ms <= stamp => (1, stamp),
            Expiry::At { ms } => after(ms - stamp),
            Expiry::Never => (0, NEVER),
        };
        Self { idle_timeout_ms, idle_deadline, absolute_deadline }.until(lifetime_end)
    }

    /// These times for a session that ends at `end` at the latest.
    #[must_use]
    pub fn until(self, end: Stamp) -> Self {
        let absolute_deadline = self.absolute_deadline.min(end);
        let idle_deadline = if self.idle_deadline == NEVER { NEVER } else { self.idle_deadline.min(absolute_deadline) };
        Self { idle_deadline, absolute_deadline, ..self }
    }

    /// The same for writes that extend the idle deadline unless the client states another one.
    pub fn rolled(stamp: Stamp, rules: &Rules, expiry: Expiry, record: &Record) -> Self {
        if expiry != Expiry::Keep || record.idle_timeout_ms == 0 {
            return Self::after(stamp, rules, expiry, Some(record));
        }
        let times = Self::after(stamp, rules, Expiry::After { ms: record.idle_timeout_ms }, Some(record));
        // A deadline that the client set explicitly, and that is later than the timeout would give, is not shortened.
        Self { idle_deadline: times.idle_deadline.max(record.idle_deadline).min(times.absolute_deadline), ..times }
    }

    /// The times after a touch: only the idle deadline moves, limited by the absolute one.
    pub fn touched(stamp: Stamp, rules: &Rules, record: &Record) -> Self {
        let Record { idle_timeout_ms, idle_deadline, absolute_deadline, .. } = *record;
        if idle_timeout_ms == 0 {
            return Self { idle_timeout_ms, idle_deadline, absolute_deadline };
        }
        let later = stamp.saturating_add(rules.capped_ms(idle_timeout_ms)).min(absolute_deadline);
        Self { idle_timeout_ms, idle_deadline: idle_deadline.max(later), absolute_deadline }
    }

    /// The earlier of both deadlines.
    pub fn deadline(&self) -> Stamp {
        self.idle_deadline.min(self.absolute_deadline)
    }
}
