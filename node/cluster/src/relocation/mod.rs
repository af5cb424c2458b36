//! Moves sessions in bulk while they are in use: slots to other shards, and the sessions of a draining region to other regions.

pub(crate) mod drain;
pub(crate) mod former_origins;
pub(crate) mod slots;
