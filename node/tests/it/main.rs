//! Tests of a whole region: three nodes with real logs on loopback ports, spoken to as applications do.
//!
//! Where it can be had, a `redis-server` says what the right answer is. Under `CI=true` a missing one is a failure.

#![allow(clippy::print_stderr)]

mod accidents;
mod ack;
mod applications;
mod around;
mod audit;
mod availability;
mod configuration;
mod consistency;
mod control;
mod cross_region;
mod dashboard;
mod dev;
mod doctor;
mod end_causes;
mod erasure;
mod failover_policy;
mod failover_wait;
mod faults;
mod frameworks;
mod geo;
mod growth;
mod handover;
mod interface;
mod large_collections;
mod migrating;
mod openapi;
mod operate;
mod ordinary_input;
mod packages;
mod page_views;
mod planned_failover;
mod process;
mod process_pause;
mod refuse;
mod region_faults;
mod region_lifecycle;
mod released;
mod residency;
mod resp;
mod restarts;
mod scripts;
mod sealing;
mod secret;
mod settings;
mod short_outage;
mod tls;
mod traces;
mod transfer;
mod unknown_users;
mod user_sessions;
mod users;
mod wan;
mod wire;
mod witness;
mod world;
mod zones;

use sojourn_test_kit::{
    cluster::Spec,
    required,
    servers::{self, Server},
};
use std::{env, process::Command};

/// The program under test: the one that `SOJOURN_BIN` names, or the one built with the tests.
fn program() -> String {
    env::var("SOJOURN_BIN").unwrap_or_else(|_| env!("CARGO_BIN_EXE_sojourn").to_owned())
}

/// A command that runs it.
fn sojourn() -> Command {
    Command::new(program())
}

/// A cluster of it, with regions such as `na,eu` and so many nodes in each. Its lease leaves a test ten seconds to restart a region,
/// or to use one that is partitioned.
fn spec(regions: &str, nodes: usize) -> Spec {
    let spec = spec_with_defaults(regions, nodes);
    if spec.regions.len() > 2 { spec.set("world.lease", "10s") } else { spec }
}

/// The same with the default lease, for tests that wait for an automatic failover.
fn spec_with_defaults(regions: &str, nodes: usize) -> Spec {
    Spec { cli: Some(program().into()), ..Spec::new(regions, nodes).program(program()) }
}

/// A real `redis-server` that is asked the same as Sojourn, where there is one.
fn redis_server() -> Option<Server> {
    required("redis-server")?;
    let arguments = ["--save", "", "--enable-debug-command", "yes"];
    Some(Server::start(|address, directory| servers::redis(address, directory, &arguments)).expect("it starts"))
}
