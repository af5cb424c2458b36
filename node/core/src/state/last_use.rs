//! What one replica knows of the use of a session. It is not part of the replicated state.

use crate::{
    ids::Stamp,
    session::{Life, Record},
};
use std::sync::atomic::{AtomicU32, Ordering};

#[derive(Debug, Default)]
pub(super) struct LastUse {
    /// Whether it was used since the clock hand of the cache eviction last passed it, and when its value was last read.
    read: AtomicU32,
    /// How far its [unlogged deadline](super::touches) is ahead of the logged one.
    touched_ms: AtomicU32,
}

impl LastUse {
    /// The lowest bit is the mark for the eviction. The others count the time from the last logged change to the last read.
    const MARK: u32 = 1;

    /// The unit of that time. Six years fit, and no read is that long after the last change.
    const UNIT_MS: u64 = 100;

    /// That of a session that has just been written.
    pub fn now() -> Self {
        Self { read: Self::MARK.into(), ..Self::default() }
    }

    /// The unlogged deadline of `before`, if it also holds for `after`. A touch stays as long as the version does.
    pub fn kept_touch(&self, before: &Record, after: &Record) -> Option<Stamp> {
        self.touched(before).filter(|_| before.rank() == after.rank() && after.life == Life::Live)
    }

    /// Returns false if the deadline is too far ahead to be kept here.
    pub fn touch(&self, record: &Record, deadline: Stamp) -> bool {
        let ahead_ms = u32::try_from(deadline.saturating_sub(record.idle_deadline));
        ahead_ms.map(|ahead_ms| self.touched_ms.fetch_max(ahead_ms, Ordering::Relaxed)).is_ok()
    }

    pub fn is_touched(&self) -> bool {
        self.touched_ms.load(Ordering::Relaxed) > 0
    }

    pub fn touched(&self, record: &Record) -> Option<Stamp> {
        self.is_touched().then(|| record.idle_deadline.saturating_add(self.touched_ms.load(Ordering::Relaxed).into()))
    }

    /// Marks the session as used.
    pub fn set(&self) {
        self.read.fetch_or(Self::MARK, Ordering::Relaxed);
    }

    /// Marks the session as used, and notes that its value was read so long after its last logged change.
    pub fn set_read(&self, after_ms: u64) {
        let units = u32::try_from(after_ms / Self::UNIT_MS).unwrap_or(u32::MAX);
        self.read.store(units << 1 | Self::MARK, Ordering::Relaxed);
    }

    /// Returns whether the session was used, and resets the mark.
    pub fn take(&self) -> bool {
        self.read.fetch_and(!Self::MARK, Ordering::Relaxed) & Self::MARK != 0
    }

    /// How long after its last logged change the session's value was last read, in ms; 0 if it was not.
    pub fn read_after_ms(&self) -> u64 {
        u64::from(self.read.load(Ordering::Relaxed) >> 1) * Self::UNIT_MS
    }
}

impl Clone for LastUse {
    fn clone(&self) -> Self {
        Self {
            read: self.read.load(Ordering::Relaxed).into(),
            touched_ms: self.touched_ms.load(Ordering::Relaxed).into(),
        }
    }
}
