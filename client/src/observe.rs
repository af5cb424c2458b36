//! What an application hears of its own calls, for its metrics.

use crate::Error;
use std::time::Duration;

/// A call that has ended: see [`Builder::on_call`](crate::Builder::on_call).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Call<'a> {
    /// Which, such as `get` or `patch`.
    pub name: &'static str,
    /// How long the application has waited for it.
    pub time: Duration,
    /// How many times a node was asked; 0 if the near cache has answered.
    pub tries: u32,
    /// Why it failed, if it did.
    pub error: Option<&'a Error>,
}
