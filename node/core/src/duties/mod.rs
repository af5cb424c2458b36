//! A region's part in a failover or failback, as pure functions of the control state and of its shards' reports.
//!
//! [`plan`] says what to do next. The other functions decide the details: what to [`report`] to the control group, what
//! is [`missing`] before a takeover, and which writes to reconcile after one. The cluster crate does the IO, and the
//! model check drives the same functions. The control leader's part is [`crate::failover`].

mod believed;
mod missing;
mod plan;
mod progress_report;
mod shard_report;
#[cfg(test)]
mod tests;
mod unreplicated;

pub use believed::Believed;
pub use missing::missing;
pub use plan::{Duty, plan};
pub use progress_report::report;
pub use shard_report::{SessionsByHome, ShardReport};
pub use unreplicated::{CopiedUpTo, WriteGroup, received_up_to};
