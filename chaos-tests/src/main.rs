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

// Each has the help text of its arguments.
#[derive(Debug, Subcommand)]
enum Commands {
    Faults(sojourn_chaos_tests::faults::FaultsArgs),
    Fuzz(sojourn_chaos_tests::fuzz::FuzzArgs),
    Sim(sojourn_simulation::SimArgs),
    Migrate(sojourn_chaos_tests::migration::MigrateArgs),
    Overload(sojourn_chaos_tests::overload::OverloadArgs),
    Scale(sojourn_chaos_tests::scale::ScaleArgs),
    Sites(sojourn_chaos_tests::sites::SitesArgs),
    Upgrade(sojourn_chaos_tests::upgrade::UpgradeArgs),
    Users(sojourn_chaos_tests::users::UsersArgs),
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
