//! What a namespace may start before the next round. Connections take from it without a lock.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

/// See the module's documentation.
#[derive(Debug)]
pub struct Credit {
    /// A large request leaves a debt, which later rounds pay off.
    left: AtomicI64,
    /// Set while the namespace has a queue, which nobody may overtake, and for good once it is no longer active.
    is_closed: AtomicBool,
    was_asked: AtomicBool,
}

impl Credit {
    pub(super) fn new(left: u32) -> Self {
        Self { left: i64::from(left).into(), is_closed: false.into(), was_asked: false.into() }
    }

    /// Admits work at once, if there is credit and no queue.
    pub fn try_take(&self, cost: u32) -> bool {
        self.note_asked();
        let take = |left| (left > 0).then(|| left - i64::from(cost));
        !self.is_closed.load(Relaxed) && self.left.try_update(Relaxed, Relaxed, take).is_ok()
    }

    pub(super) fn note_asked(&self) {
        self.was_asked.store(true, Relaxed);
    }

    /// Whether the namespace has asked since the last call. That spares requests a look at the clock.
    pub(super) fn take_asked(&self) -> bool {
        self.was_asked.swap(false, Relaxed)
    }

    pub(super) fn set_closed(&self, is_closed: bool) {
        self.is_closed.store(is_closed, Relaxed);
    }

    /// Nothing can be taken while `change` runs.
    pub(super) fn update(&self, change: impl FnOnce(&mut i64)) {
        let mut left = self.left.swap(0, Relaxed);
        change(&mut left);
        self.left.store(left, Relaxed);
    }
}
