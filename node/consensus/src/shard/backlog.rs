//! Tracks when a replica that has started has applied what was committed without it.
//!
//! Until then it learns of deletes long after they happened, so their order says nothing about the saves that arrive meanwhile.

use std::sync::OnceLock;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Backlog {
    /// The commit index that the replica heard of first.
    last_index: OnceLock<u64>,
    applied_at: OnceLock<Instant>,
}

impl Backlog {
    pub fn is_applied(&self) -> bool {
        self.applied_at.get().is_some()
    }

    pub fn was_applied_by(&self, time: Instant) -> bool {
        self.applied_at.get().is_some_and(|at| *at <= time)
    }

    pub fn note_committed(&self, index: u64) {
        self.last_index.get_or_init(|| index);
    }

    pub fn note_applied(&self, index: u64) {
        if self.last_index.get().is_some_and(|last| index >= *last) {
            self.applied_at.get_or_init(Instant::now);
        }
    }
}
