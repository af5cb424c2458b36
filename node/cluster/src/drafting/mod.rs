//! Changes that have to read sessions before they know what to write: scripts, transactions with them, commands on several keys,
//! saves that are merged, and what the [encode stage](crate::pipeline::encode) computes from encrypted values.
//!
//! All of them read sessions, work out at their own node what to write, and have the region write that if none of the sessions has
//! changed since. So they are atomic without an operation of their own in the log.
//!
//! - [`Draft`]: the sessions that were read, with the changes that are not written yet.
//! - [`until_written`]: the loop that starts again if somebody else was faster.

mod attempts;
mod draft;

pub use attempts::{Attempt, Place, Queues, until_written};
pub use draft::{Changes, Draft};
