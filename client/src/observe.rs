//! What an application hears of its own calls, for its metrics.

use crate::Error;
use std::time::Duration;

/// A completed call, as reported to [`Builder::on_call`](crate::Builder::on_call).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Call<'a> {
    /// The operation, such as `get` or `patch`.
    pub name: &'static str,
    /// The latency, including retries.
    pub time: Duration,
    /// The number of attempts; 0 for a near cache hit.
    pub tries: u32,
    /// The error, if the call failed.
    pub error: Option<&'a Error>,
}
