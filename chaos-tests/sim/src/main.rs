//! The program behind `cargo sim`.

use clap::Parser;
use sojourn_simulation::SimArgs;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs one or more regions in virtual time, with faults drawn from seeds.
#[derive(Parser)]
#[command(bin_name = "cargo sim")]
struct Arguments {
    #[command(flatten)]
    simulation: SimArgs,
}

fn main() -> anyhow::Result<()> {
    sojourn_simulation::run(&Arguments::parse().simulation)
}
