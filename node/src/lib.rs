//! The `sojourn` program: configuration, command line, and the start and stop of a node.
//!
//! The layers below are separate crates, each of which depends only on those after it: the endpoints (`sojourn-resp`,
//! `sojourn-grpc`, `sojourn-admin`), `sojourn-gateway`, `sojourn-cluster`, `sojourn-consensus`, `sojourn-storage`, `sojourn-core`.

mod address;
mod certificate_ages;
pub mod cli;
pub mod config;
mod disk_room;
mod first_admin;
mod health;
mod identity;
mod key_ring_file;
mod node_options;
mod panics;
pub mod rebuild;
mod reload;
pub mod run;
mod self_checks;
mod small_file;
pub mod telemetry;
pub mod wan;
mod wrong_clock;

/// The version and, if the build knew it, the commit: `0.5.0 (1a2b3c4)`.
const VERSION: &str = env!("BUILD_VERSION");
