//! The machine that a node runs on, behind interfaces: clocks, disk, tasks and randomness, each replaceable by a
//! simulation. On top of them are the log that all Raft groups of a node share, and the engine that stores the
//! groups' state.

pub mod engine;
pub mod env;
pub mod log;
pub mod scrub;
