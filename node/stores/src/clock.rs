//! The time of day, by which stores end sessions, and how long they are waited for.

use crate::StoreError;
use sojourn_core::Stamp;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The time in ms since the Unix epoch.
pub(crate) fn now_ms() -> Stamp {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis)
}

/// A duration in ms.
pub(crate) fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Waits for a store, but not for ever.
pub(crate) async fn within<T>(limit: Duration, call: impl Future<Output = T>) -> Result<T, StoreError> {
    tokio::time::timeout(limit, call).await.map_err(|_| timed_out(limit))
}

/// The error of a call that took longer than `limit`.
pub(crate) fn timed_out(limit: Duration) -> StoreError {
    StoreError::Away(format!("timed out after {limit:?}"))
}
