//! Tests with real processes. They share the machine with what they start, so they run one after another. What is simulated, built or
//! installed needs no quiet, and goes on beside them.

mod app;
mod browser;
mod bugs;
mod compare;
mod counts;
mod crossing;
mod django;
mod drain;
mod express;
mod laravel;
mod libraries;
mod losses;
mod migration;
mod outside;
mod sites;
mod tools;
mod upgrade;
mod world;

use std::{
    ffi::OsStr,
    process::Command,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// Held by each test while servers of its own run.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    // A test that failed left nothing behind: what it started was ended.
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A program that leaves the processors to whoever waits for answers. `.ci/run` has others that come after it, as nobody waits for them.
fn beside(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("nice");
    command.args(["-n", "5"]).arg(program);
    command
}
