//! Moves sessions to other home regions and other shards while they are in use: one by one, or with their whole slot.

pub(crate) mod drain;
pub(crate) mod follow_user;
pub mod migrating_rename;
mod move_commits;
pub mod rename;
pub mod session_move;
pub(crate) mod slots;
pub(crate) mod use_counts;
