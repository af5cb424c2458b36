//! What matters most. Queues, rate limits, quotas and the memory guard share this order.

use crate::policy::EXACT_LIFETIME_MS_MAX;
use std::time::Duration;

/// For how long a [`Priority::Read`] waits for admission or a rate limit: a second less than clients are told to wait.
pub const READ_DEADLINE: Duration = crate::timing::RECONNECT;

/// The harm of refusing a request, least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// Scans and imports.
    Bulk,
    /// Requests for keys that do not exist: a visitor cannot log in.
    New,
    /// Other requests for existing sessions, and their locks: a page fails.
    Existing,
    /// A Redis client's reads of existing sessions: some frameworks take an error for a missing session, and log the user out.
    Read,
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
    pub const ALL: [Self; 5] = [Self::Bulk, Self::New, Self::Existing, Self::Read, Self::Logout];

    /// Its label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bulk => "bulk",
            Self::New => "new",
            Self::Existing => "existing",
            Self::Read => "read",
            Self::Logout => "logout",
        }
    }

    /// By how many seconds' worth it may overdraw a rate limit. The long-term rate stays the same.
    pub fn overdraft_s(self) -> f64 {
        match self {
            Self::Bulk | Self::New => 0.0,
            Self::Existing | Self::Read => 0.2,
            Self::Logout => 1.0,
        }
    }
}

/// [`Priority::overdraft_s`] of a read that has waited for its rate limit. It begins below that of saves, so that the pages which have
/// begun can end. It grows, so that the oldest read is next and a flood of saves cannot starve it, but leaves room for logouts.
pub fn waiting_overdraft_s(waited: Duration) -> f64 {
    0.05 + 0.75 * waited.div_duration_f64(READ_DEADLINE).min(1.0)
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
