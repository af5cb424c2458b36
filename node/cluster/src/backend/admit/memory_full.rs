//! Remembers that a node of the region has reported that it is out of memory.

use sojourn_core::{Condition, Expiry, Key, Op, admission, policy::EXACT_LIFETIME_MS_MAX};
use sojourn_proto::wire_enum;
use sojourn_storage::env::millis;
use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// How long a report that a node is full holds.
const REPORT_TTL: Duration = Duration::from_secs(2);

/// The largest value of a short-lived key, in bytes, and the longest TTL of a lock, in ms.
const SHORT_LIVED_BYTES_MAX: usize = 256;
const LOCK_MS_MAX: u64 = 10 * 60_000;

/// How short of memory a node is. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemoryPressure {
    /// New sessions are refused, and a migration's backfill pauses.
    Full,
    /// Of other regions' changes, only deletions are applied.
    Critical,
    /// Short-lived keys are refused too.
    Exhausted,
}

wire_enum!(MemoryPressure { 0 => Full, 1 => Critical, 2 => Exhausted });

/// Whether a write sets a lock or another small key that soon expires. Applications need these to save existing sessions.
pub(super) fn is_short_lived(key: &Key, op: &Op) -> bool {
    let Op::Set { value, expiry, condition, .. } = op else { return is_lock(key, op) };
    let ms_max = if *condition == Condition::IfAbsent { LOCK_MS_MAX } else { EXACT_LIFETIME_MS_MAX };
    matches!(expiry, Expiry::After { ms } if *ms <= ms_max) && value.len() <= SHORT_LIVED_BYTES_MAX || is_lock(key, op)
}

/// Whether all that a write may create is a lock.
pub(super) fn is_lock(key: &Key, op: &Op) -> bool {
    match op {
        Op::Set { value, expiry, condition, .. } => {
            let ttl_ms = if let Expiry::After { ms } = expiry { Some(*ms) } else { None };
            (*condition == Condition::IfAbsent || admission::is_named_lock(key.id()))
                && admission::is_lock(key.id(), value.len(), ttl_ms)
        }
        Op::Exec { steps, .. } => steps.iter().all(|(key, op)| is_lock(key, op) || matches!(op, Op::SetExpiry { .. })),
        _ => false,
    }
}

/// Until when each level holds, in ms on the boot clock.
#[derive(Default)]
pub(crate) struct MemoryFull([AtomicU64; 3]);

impl MemoryFull {
    pub fn report(&self, level: MemoryPressure, now: Duration) {
        self.0[..=level as usize].iter().for_each(|until| until.store(millis(now + REPORT_TTL), Relaxed));
    }

    /// Asked for every write, so the clock is read only after a report.
    pub fn holds(&self, level: MemoryPressure, now: impl FnOnce() -> Duration) -> bool {
        let until_ms = self.0[level as usize].load(Relaxed);
        until_ms > 0 && millis(now()) < until_ms
    }
}
