//! A web application that has its sessions in Sojourn, and the same one with `tower-sessions` and its store for Redis.

use super::Plan;
use crate::{
    figures::in_turn,
    peers::{Running, Servers, Store},
};
use anyhow::Context;
use serde::Serialize;
use sojourn_test_kit::{build, cargo, workspace};
use std::{
    path::{Path, PathBuf},
    process::Command,
};

/// What the application did with one store: medians of its turns.
#[derive(Clone, Debug, Serialize)]
pub struct Web {
    /// What each request does: `count` writes the visitor's session as well, `look at` only reads it.
    pub request: &'static str,
    /// Which store.
    pub store: &'static str,
    /// Requests that were answered in a second.
    pub requests_per_s: f64,
    /// Half of the requests took no longer.
    pub p50_ms: f64,
    /// 99 of 100 took no longer.
    pub p99_ms: f64,
}

/// What the application says of one turn, in the order in which [`Web`] has it.
type Turn = [f64; 3];

pub(super) fn run(plan: &Plan) -> anyhow::Result<Vec<Web>> {
    let program = program()?;
    let [sojourn, redis] = [Store::Sojourn, Store::RedisAlone].map(|store| store.start(&plan.place, false));
    let stores = [sojourn?, redis?];
    let mut found = Vec::new();
    for request in ["count", "look at"] {
        let medians = in_turn(plan.rounds, &stores, |_, running| turn(&program, running, request, plan))?;
        for (running, [requests_per_s, p50_ms, p99_ms]) in stores.iter().zip(medians) {
            found.push(Web { request, store: running.store.name(), requests_per_s, p50_ms, p99_ms });
        }
    }
    Ok(found)
}

/// The application. It has dependencies that nothing else has, so it is built by itself.
fn program() -> anyhow::Result<PathBuf> {
    let (manifest, target) = (workspace().join("chaos-tests/web/Cargo.toml"), workspace().join("target/web"));
    let flags = ["build", "--quiet", "--release", "--manifest-path"];
    build("web", cargo().args(flags).arg(manifest).arg("--target-dir").arg(&target))?;
    Ok(target.join("release/web"))
}

fn turn(program: &Path, running: &Running, request: &str, plan: &Plan) -> anyhow::Result<Turn> {
    let (store, address) = match &running.servers {
        Servers::Region(region) => ("sojourn", region.nodes()[0].grpc),
        Servers::Processes(_) => ("redis", running.target.addresses[0]),
    };
    let seconds = plan.measured.as_secs_f64().to_string();
    let out = sojourn_test_kit::run(Command::new(program).args([store, &address.to_string(), &seconds, request]))
        .with_context(|| running.failed())?;
    let figures: Vec<f64> = out.split_whitespace().filter_map(|figure| figure.parse().ok()).collect();
    figures.try_into().ok().with_context(|| format!("the web application says {out:?}"))
}
