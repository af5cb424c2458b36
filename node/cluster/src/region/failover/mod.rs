//! What the nodes of a region tell each other and other regions when the right to write for a home region changes
//! hands. The failover itself is in `world::failover`.

pub mod control_group;
pub(crate) mod delegation;
pub mod led_shards;
pub mod shard_report;
pub mod unsettled_pages;
