//! The contents of calls, and their binary form.

pub mod activity;
pub mod control;
pub mod join;
pub mod replication;
pub mod reports;
pub mod requests;
pub mod status;
