//! The endpoint for Redis clients: RESP2 and RESP3, pipelined and inline.
//!
//! A key is a session id within the connection's namespace. A *string* is a session with the single field `""`, a
//! *hash* is one with named fields; sets and sorted sets are sessions too. A request passes through these modules:
//!
//! - `listener` has accepted its `connection`, which reads it; `requests` takes it through all that follows;
//! - [`codec`] parses it; [`call`] finds its command in the [`command_table`] and checks whether it is allowed;
//! - a handler of [`commands`] turns it into a [`command_plan`]: the reads or writes, and how to write the reply from their
//!   results;
//! - [`batch`] sends the plans of pipelined commands to the region together, and [`reply`] encodes the replies;
//! - [`drafting`] reads sessions and writes what was made of them if they are unchanged, for scripts and commands that read first;
//! - `scripting` runs Lua scripts, whose commands pass through the same handlers;
//! - [`programs`] takes scripts to the region that has their keys;
//! - `semantics` words an error by whether its command is safe to repeat;
//! - `saves` lets requests that change the same session at the same time keep each other's changes.
//!
//! What tools read about all this is in [`stats`], [`command_stats`] and [`slow_log`].
//!
//! This module implements the protocol only. Sessions are changed by `sojourn_core` alone.

pub mod args;
pub mod batch;
mod buffers;
pub mod call;
mod chunks;
pub mod clients;
pub mod codec;
pub mod command_plan;
pub mod command_stats;
pub mod command_table;
pub mod commands;
mod connection;
pub mod counter;
pub mod drafting;
pub mod error;
pub mod events;
mod listener;
mod metrics;
mod monitor;
mod namespace_policy;
mod patience;
mod primary;
mod priority;
pub mod programs;
mod proxy_protocol;
mod pushes;
pub mod rdb;
pub mod reply;
mod requests;
mod saves;
mod scripting;
mod semantics;
mod sending;
mod server;
pub mod session;
pub mod slow_log;
pub mod stats;
pub mod subscriptions;
pub mod tracking;
mod transaction;
mod watched;
mod writer;

pub use listener::serve;
pub use server::{Permissions, RespOptions, Server};
