//! Replication streams: the leader of each shard follows the shards of other regions, and sends the changes of its own
//! shard to their followers.
//!
//! The source pushes changes, within a window of bytes that the follower grants. If followers pulled them instead,
//! every change would take one more round trip between regions.

mod anti_entropy;
pub(crate) mod digest_schedule;
mod expedite;
pub(crate) mod follower;
pub(crate) mod followers;
mod latest;
pub mod revocations;
pub(crate) mod sender;
mod shedding;
mod urgency;

pub use sender::StreamBounds;
