//! Counts how often the shards that a node leads wait for another region, and why.

use std::sync::atomic::{AtomicU64, Ordering};

/// Why a request waits for another region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// An unknown key is looked up.
    Lookup,
    /// A session is read at its primary.
    RemoteRead,
    /// Writes are forwarded to their primary.
    RemoteWrite,
    /// Another region's leases are recalled.
    Recall,
    /// A key that other regions use too is reserved before it is created.
    Reservation,
    /// A delete is confirmed by another region.
    Logout,
    /// The keys of a command are moved to one region.
    Move,
}

impl WaitReason {
    pub(crate) const ALL: [Self; 7] =
        [Self::Lookup, Self::RemoteRead, Self::RemoteWrite, Self::Recall, Self::Reservation, Self::Logout, Self::Move];

    /// Its label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lookup => "lookup",
            Self::RemoteRead => "remote_read",
            Self::RemoteWrite => "remote_write",
            Self::Recall => "recall",
            Self::Reservation => "reservation",
            Self::Logout => "logout",
            Self::Move => "move",
        }
    }
}

#[derive(Default)]
pub(crate) struct WaitCounts([AtomicU64; WaitReason::ALL.len()]);

impl WaitCounts {
    pub fn get(&self, reason: WaitReason) -> u64 {
        self.0[reason as usize].load(Ordering::Relaxed)
    }

    pub fn count(&self, reason: WaitReason) {
        self.0[reason as usize].fetch_add(1, Ordering::Relaxed);
    }
}
