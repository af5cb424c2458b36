//! Clients of a cluster: the Redis protocol, the admin API and the command line.

pub mod admin;
pub mod cli;
pub(crate) mod inline;
pub mod outcome;
pub mod resp;
pub mod transient;
