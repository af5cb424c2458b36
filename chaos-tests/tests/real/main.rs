//! Tests with real processes under load. Most reserve the whole CPU budget, because their users saturate the machine. What is simulated,
//! built or installed needs no quiet, and goes on beside them.

mod app;
mod browser;
mod bugs;
mod compare;
mod counts;
mod crossing;
mod drain;
mod express;
mod frameworks;
mod fuzz;
mod libraries;
mod migration;
mod outside;
mod sites;
mod tools;
mod upgrade;
mod world;

use std::{ffi::OsStr, process::Command};

/// Runs `chaos-tests` with the CPU to itself, and returns its report.
fn scenarios(arguments: &[&str]) -> anyhow::Result<String> {
    let _cpu = sojourn_test_kit::budget::reserve_all();
    sojourn_test_kit::run(Command::new(env!("CARGO_BIN_EXE_chaos-tests")).args(arguments))
}

/// A program that leaves the processors to whoever waits for answers. `.ci/run` has others that come after it, as nobody waits for them.
fn beside(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("nice");
    command.args(["-n", "5"]).arg(program);
    command
}

/// A client that is ended after its longest run on a busy machine.
fn limited(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("timeout");
    command.arg("180").arg(program);
    command
}
