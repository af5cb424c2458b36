//! `chaos-tests`: what Sojourn survives.

use clap::{Parser, Subcommand};
use sojourn_test_kit::workspace;
use std::{
    env,
    os::unix::process::CommandExt,
    process::{Command, ExitCode},
};

/// Shows what Sojourn survives.
#[derive(Debug, Parser)]
#[command(name = "chaos-tests", version)]
struct Arguments {
    #[command(subcommand)]
    command: Commands,
}

#[derive(Debug, Subcommand)]
enum Commands {
    /// Injects faults into three regions while users visit, and counts the harm to them.
    Faults(sojourn_chaos_tests::faults::FaultsArgs),
    /// Feeds every parser with broken input, of which none may panic.
    Fuzz(sojourn_chaos_tests::fuzz::FuzzArgs),
    /// Runs a region, or a world of several, in virtual time through faults drawn from seeds.
    Sim(sojourn_simulation::SimArgs),
    /// Moves sessions from another store and back under load, with nodes and that store killed on the way.
    Migrate(sojourn_chaos_tests::migration::MigrateArgs),
    /// Measures goodput in a spike, and latency beside a noisy namespace.
    Overload(sojourn_chaos_tests::overload::OverloadArgs),
    /// Grows a region node by node while users visit, spreads its sessions, and shrinks it again.
    Scale(sojourn_chaos_tests::scale::ScaleArgs),
    /// Measures real web frameworks in mixed traffic on three regions, beside Redis.
    Sites(sojourn_chaos_tests::sites::SitesArgs),
    /// Replaces the build of a region's nodes one by one while users visit.
    Upgrade(sojourn_chaos_tests::upgrade::UpgradeArgs),
    /// Measures the listing of a user's sessions, and what reading the user adds to a save.
    Users(sojourn_chaos_tests::users::UsersArgs),
    /// Measures three regions with 80 ms between them.
    World(sojourn_chaos_tests::world::WorldArgs),
}

#[allow(clippy::print_stderr)]
fn main() -> ExitCode {
    let done = match Arguments::parse().command {
        Commands::Faults(args) => sojourn_chaos_tests::faults::run(&args),
        Commands::Fuzz(args) => sojourn_chaos_tests::fuzz::run(&args),
        Commands::Sim(_) if !cfg!(feature = "planted-bugs") => Err(simulate_with_planted_bugs()),
        Commands::Sim(args) => sojourn_simulation::run(&args),
        Commands::Migrate(args) => sojourn_chaos_tests::migration::run(&args),
        Commands::Overload(args) => sojourn_chaos_tests::overload::run(&args),
        Commands::Scale(args) => sojourn_chaos_tests::scale::run(&args),
        Commands::Sites(args) => sojourn_chaos_tests::sites::run(&args),
        Commands::Upgrade(args) => sojourn_chaos_tests::upgrade::run(&args),
        Commands::Users(args) => sojourn_chaos_tests::users::run(&args),
        Commands::World(args) => sojourn_chaos_tests::world::run(&args),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Replaces this process with `cargo sim`. Even ordinary seeds use a planted bug as a switch, so without the feature the same seed
/// would give a different trace.
fn simulate_with_planted_bugs() -> anyhow::Error {
    let mut cargo = Command::new("cargo");
    cargo.args(["run", "--profile=sim", "--features=planted-bugs", "--package=sojourn-simulation", "--manifest-path"]);
    let error = cargo.arg(workspace().join("Cargo.toml")).arg("--").args(env::args_os().skip(2)).exec();
    anyhow::Error::new(error)
        .context("the simulation needs a build with `--features planted-bugs`, and cargo cannot be started")
}
