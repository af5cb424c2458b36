//! `chaos-tests`: what Sojourn survives.

use clap::{Parser, Subcommand};
use std::process::ExitCode;

/// Shows what Sojourn survives.
#[derive(Debug, Parser)]
#[command(name = "chaos-tests", version)]
struct Arguments {
    #[command(subcommand)]
    command: Commands,
}

#[derive(Debug, Subcommand)]
enum Commands {
    /// Brings about one fault at a time in three regions while users visit, and says what they noticed.
    Faults(sojourn_chaos_tests::faults::FaultsArgs),
    /// Feeds every parser with broken input, of which none may panic.
    Fuzz(sojourn_chaos_tests::fuzz::FuzzArgs),
    /// Runs a region, or a world of several, in virtual time through faults drawn from seeds.
    Sim(sojourn_chaos_tests::sim::SimArgs),
    /// Moves sessions from another store and back under load, with nodes and that store killed on the way.
    Migrate(sojourn_chaos_tests::migration::MigrateArgs),
    /// Grows a region node by node while users visit, spreads its sessions, and shrinks it again.
    Scale(sojourn_chaos_tests::scale::ScaleArgs),
    /// Replaces the build of a region's nodes one by one while users visit.
    Upgrade(sojourn_chaos_tests::upgrade::UpgradeArgs),
    /// Measures three regions with 80 ms between them.
    World(sojourn_chaos_tests::world::WorldArgs),
}

#[allow(clippy::print_stderr)]
fn main() -> ExitCode {
    let done = match Arguments::parse().command {
        Commands::Faults(args) => sojourn_chaos_tests::faults::run(&args),
        Commands::Fuzz(args) => sojourn_chaos_tests::fuzz::run(&args),
        Commands::Sim(args) => sojourn_chaos_tests::sim::run(&args),
        Commands::Migrate(args) => sojourn_chaos_tests::migration::run(&args),
        Commands::Scale(args) => sojourn_chaos_tests::scale::run(&args),
        Commands::Upgrade(args) => sojourn_chaos_tests::upgrade::run(&args),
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
