//! The load generator: the same closed loop for Sojourn and for its peers, and an open one for what goes on beside.
//! `flood` overloads a store, for the drills and for `overload`.
//!
//! One thread drives all connections. It shares the machine with the servers, so it does little per operation: requests are
//! built in place, replies are glanced at, nothing is allocated.

mod drive;
mod etcd;
pub(crate) mod flood;
mod keys;
mod nats;
mod net;
mod resp;
mod staggered;
mod steady;
mod target;
mod values;

pub use drive::{Load, Measured, Stop, fill, fill_pipelined};
pub use etcd::leads as etcd_leads;
pub use keys::{KEY_BYTES, Keys, Zipf, key_of};
pub use nats::create_bucket as create_nats_bucket;
pub(crate) use net::{connect, runtime};
pub use resp::Login;
pub use staggered::fill_staggered;
pub use steady::{DELAYED_MS, Delays, Done, Going, steady, took_ms};
pub use target::{Confirm, Connection, Operation, Protocol, Session, Target};
pub use values::Values;
