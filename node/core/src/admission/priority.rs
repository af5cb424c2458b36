//! What matters most. Queues, rate limits, quotas and the memory guard share this order.

use crate::policy::EXACT_LIFETIME_MS_MAX;

/// The harm of refusing a request, least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// Scans and imports.
    Bulk,
    /// Requests for keys that do not exist: a visitor cannot log in.
    New,
    /// Requests for existing sessions and their locks: a user may be logged out.
    Existing,
    /// Logouts, and what else would leave a session or a lock in place.
    Logout,
}

/// What a node's own replica says about a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The key may be somewhere that this node does not replicate.
    Unknown,
    /// There is no record.
    Absent,
    /// There is a session or a tombstone. Some clients save by deleting and writing again.
    Present {
        /// Whether it is live and has a TTL.
        expires: bool,
    },
}

impl Priority {
    /// Lowest first.
    pub const ALL: [Self; 4] = [Self::Bulk, Self::New, Self::Existing, Self::Logout];

    /// Its label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bulk => "bulk",
            Self::New => "new",
            Self::Existing => "existing",
            Self::Logout => "logout",
        }
    }

    /// By how many seconds' worth it may overdraw a rate limit. The long-term rate stays the same.
    pub fn overdraft_s(self) -> f64 {
        match self {
            Self::Bulk | Self::New => 0.0,
            Self::Existing => 0.2,
            Self::Logout => 1.0,
        }
    }
}

/// Whether a `SET NX` takes a lock. Django creates sessions with that command too.
pub fn is_lock(id: &[u8], value_bytes: usize, ttl_ms: Option<u64>) -> bool {
    const TOKEN_BYTES_MAX: usize = 256;
    (1..=TOKEN_BYTES_MAX).contains(&value_bytes)
        && (is_named_lock(id) || ttl_ms.is_some_and(|ms| ms <= EXACT_LIFETIME_MS_MAX))
}

/// Whether a key is named as phpredis and oauth2-proxy name their locks.
pub fn is_named_lock(id: &[u8]) -> bool {
    id.ends_with(b"_LOCK") || id.ends_with(b".lock")
}
