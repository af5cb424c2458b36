//! Compares Sojourn with Redis, Valkey, etcd and NATS on this machine.
//!
//! `cargo run --release -p sojourn-chaos-tests --bin compare -- --quick`; published figures are of `--profile dist`.

use anyhow::ensure;
use clap::Parser;
use sojourn_chaos_tests::{
    compare::{Part, Plan, compare, compare_app},
    figures::save,
    peers::Store,
};
use sojourn_test_kit::cluster::{profile_of, sojourn_binary};
use std::{
    io::{Write, stderr, stdout},
    path::PathBuf,
    time::Duration,
};

/// Compare Sojourn with its peers: the same load on the same disk, every fsync verified.
#[derive(Debug, Parser)]
struct Arguments {
    /// The headline figures in two minutes (what happens without a choice, too).
    #[arg(long, conflicts_with_all = ["full", "smoke"])]
    quick: bool,
    /// All operations, sizes, connections and distributions, and a million sessions.
    #[arg(long, conflicts_with = "smoke")]
    full: bool,
    /// A few seconds, to see that everything works; its figures mean nothing.
    #[arg(long)]
    smoke: bool,
    /// The shop of `deploy/examples/express` over memory, Redis and Sojourn, instead of the stores themselves.
    #[arg(long, conflicts_with_all = ["full", "only", "stores", "sessions", "json"])]
    app: bool,
    /// Only these parts.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Only these stores; Sojourn is always one.
    #[arg(long, value_delimiter = ',')]
    stores: Vec<Store>,
    /// Sessions that the loads go to, instead of the plan's number.
    #[arg(long)]
    sessions: Option<u64>,
    /// Sessions that are held for `views`, `idle`, `memory`, `restart`, `join` and `churn`, instead of the plan's number.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1_000..))]
    held: Option<u64>,
    /// Bytes per session for `memory`, instead of the plan's number.
    #[arg(long, value_name = "BYTES")]
    memory_value_bytes: Option<usize>,
    /// Minutes for which `churn` watches, instead of the plan's.
    #[arg(long)]
    minutes: Option<u32>,
    /// Sessions that `churn` creates, reads and lets expire in a second, instead of the plan's number.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    rate: Option<u64>,
    /// How often each store has its turn, instead of the plan's number.
    #[arg(long)]
    rounds: Option<usize>,
    /// Seconds that are measured of each turn, instead of the plan's.
    #[arg(long)]
    seconds: Option<f64>,
    /// Where to write everything as JSON, with the object `ratios`.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Where to write the tables for publication: only of the profile `dist`, which packages are built in.
    #[arg(long, value_name = "FILE")]
    publish: Option<PathBuf>,
    /// Where the data goes: a directory on the disk that is measured.
    #[arg(long, value_name = "DIRECTORY", default_value_os_t = std::env::temp_dir())]
    place: PathBuf,
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    ensure!(arguments.smoke || !cfg!(debug_assertions), "a debug build is no measure: run with `--release`");
    let profile = profile_of(&sojourn_binary()?);
    ensure!(
        arguments.publish.is_none() || profile == Some("dist"),
        "published figures are of the profile `dist`: see the method in docs/reference/performance.md"
    );

    let mut plan = plan(&arguments);
    if arguments.app {
        let table = compare_app(&plan)?;
        writeln!(stdout(), "{table}")?;
        return save(arguments.publish.as_deref(), &table);
    }
    for missing in plan.stores.extract_if(.., |store| store.program().is_none()) {
        writeln!(stderr(), "{} is left out: not installed ({})", missing.name(), missing.installation())?;
    }
    let report = compare(&plan)?;
    writeln!(stdout(), "{report}")?;
    save(arguments.publish.as_deref(), &report.to_string())?;
    save(arguments.json.as_deref(), &serde_json::to_string_pretty(&report)?)
}

fn plan(arguments: &Arguments) -> Plan {
    let place = arguments.place.clone();
    let mut plan = match (arguments.full, arguments.smoke) {
        (true, _) => Plan::full(place),
        (_, true) => Plan::smoke(place),
        _ => Plan::quick(place),
    };
    if !arguments.only.is_empty() {
        plan.parts.clone_from(&arguments.only);
    }
    plan.rounds = arguments.rounds.unwrap_or(plan.rounds);
    plan.measured = arguments.seconds.map_or(plan.measured, Duration::from_secs_f64);
    plan.app_measured = arguments.seconds.map_or(plan.app_measured, Duration::from_secs_f64);
    plan.sessions_held = arguments.held.unwrap_or(plan.sessions_held);
    plan.memory_value_bytes = arguments.memory_value_bytes.unwrap_or(plan.memory_value_bytes);
    plan.churn = arguments.minutes.map_or(plan.churn, |minutes| Duration::from_secs(60) * minutes);
    plan.churn_per_s = arguments.rate.unwrap_or(plan.churn_per_s);
    for workload in &mut plan.workloads {
        workload.sessions = arguments.sessions.unwrap_or(workload.sessions);
    }
    if !arguments.stores.is_empty() {
        plan.stores.retain(|store| *store == Store::Sojourn || arguments.stores.contains(store));
    }
    plan
}
