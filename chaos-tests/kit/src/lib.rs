//! What all tests with real servers need: processes that always end, ports, clusters and their clients.
//!
//! Nothing started here outlives this process: a [`Child`] is killed when it is dropped, and the kernel kills it when this
//! process dies in any other way.

pub mod budget;
pub mod checker;
mod child;
#[cfg(feature = "cluster")]
pub mod client;
#[cfg(feature = "cluster")]
pub mod cluster;
pub mod history;
mod http;
mod parallel;
mod ports;
mod programs;
pub mod released;
pub mod servers;
pub mod skipped;
mod usage;
mod waiting;
#[cfg(feature = "cluster")]
pub mod workload;

pub use child::{Child, Launch};
pub use http::{Request, Response, http_get};
pub use parallel::in_parallel;
pub use ports::{free_addresses, free_ports};
pub use programs::{Attended, Said, build, cargo, installed, required, run, said, tool, workspace};
pub use skipped::skip;
pub use usage::{Usage, context_switches, cpu_times, forget_peak, usage};
pub use waiting::{
    PATIENCE, eventually, retried, until, until_done, until_found, until_ok, until_seen, wait_until, within,
};
