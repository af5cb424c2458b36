//! The program behind `cargo sim`.

use clap::Parser;
use sojourn_simulation::SimArgs;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> anyhow::Result<()> {
    sojourn_simulation::run(&SimArgs::parse())
}
