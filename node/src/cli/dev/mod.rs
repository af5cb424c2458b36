//! `sojourn dev`: runs a whole world on this machine. Each node is a process, so that it can be killed for real.

mod child;
mod control;
mod directory;
mod page;
mod plan;
mod ports;
mod wait_for_regions;
mod wan;
mod world;

use super::{keys, machine::random};
use crate::health::remedy::DEV_DATA_DIR;
use anyhow::{Context, ensure};
use clap::Args;
use control::Request;
use directory::{DataDir, Founded};
use plan::{BASE_PORT, NODES_MAX, Plan};
use std::{path::PathBuf, time::Duration};
use wan::PairDelay;

/// Run a local development cluster, or inject faults into the running one.
///
/// Without a subcommand, this starts the regions `na`, `eu` and `apac` (see --regions) with three nodes each, one
/// process per node. It waits until the cluster is ready and prints how to connect. Ctrl-C stops all nodes. The next
/// start reuses their data unless you pass --fresh.
///
/// Node j of region k (na 0, eu 1, apac 2) listens on port 7400 + 100·k + 10·j for gRPC, +1 for Redis clients, +2 for
/// HTTP and +3 for other nodes. Connections from region k to other regions pass through a proxy on port
/// 7400 + 100·k + 99, which `dev wan` controls.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = false, subcommand_negates_reqs = true)]
pub struct DevArgs {
    #[command(subcommand)]
    request: Option<Request>,

    /// Data directory of the development cluster
    #[arg(long, global = true, value_name = "DIR", default_value = DEV_DATA_DIR)]
    data_dir: PathBuf,

    /// Regions to start; a single region uses fewer resources and is enough for most experiments
    #[arg(long, value_name = "NAMES", default_value = "na,eu,apac", value_delimiter = ',')]
    regions: Vec<String>,

    /// One-way latency between regions: 80ms for all links, or pairs such as na-eu=80ms,na-apac=150ms,eu-apac=120ms
    #[arg(long, value_name = "PAIRS", value_delimiter = ',')]
    wan_delay: Vec<PairDelay>,

    /// Number of nodes per region
    #[arg(long, value_name = "COUNT", default_value_t = 3,
          value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: u16,

    /// Assign each region's nodes in turn to this many zones, named na-a, na-b and so on
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    zones: Option<u8>,

    /// First port of the port range
    #[arg(long, value_name = "PORT", default_value_t = BASE_PORT)]
    base_port: u16,

    /// Delete the data of earlier runs
    #[arg(long)]
    fresh: bool,

    /// Restart a node this many seconds after it exits, instead of leaving it down
    #[arg(long, value_name = "SECONDS")]
    restart_after: Option<u64>,
}

/// Starts a world and runs it until a signal ends it, or sends a request to the running one.
///
/// # Errors
/// The world cannot start, or the running one refuses the request. The text says what to do.
pub fn run(args: DevArgs) -> anyhow::Result<()> {
    match &args.request {
        Some(request) => control::ask(&args.data_dir, request),
        None => start(&args),
    }
}

fn start(args: &DevArgs) -> anyhow::Result<()> {
    check_regions(&args.regions)?;
    wan::check(&args.wan_delay, &args.regions)?;
    let data_dir = DataDir::take(&args.data_dir)?;
    let asked =
        Founded { world: fresh_world()?, regions: args.regions.clone(), base_port: args.base_port, nodes: args.nodes };
    let founded = data_dir.founded()?;
    if let (Some(founded), false) = (&founded, args.fresh) {
        directory::check_same(founded, &asked, data_dir.path())?;
    }
    let plan = planned(founded.as_ref().filter(|_| !args.fresh).unwrap_or(&asked), &data_dir)?;
    let plan = Plan { zones: args.zones, ..plan };
    ports::check_free(&plan)?;
    if args.fresh {
        data_dir.clear(&planned(founded.as_ref().unwrap_or(&asked), &data_dir)?)?;
    }
    if args.fresh || founded.is_none() {
        data_dir.found(&asked)?;
    }
    if !plan.key_ring().exists() {
        keys::add(&plan.key_ring(), None)?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // The kernel kills a child process when the thread that started it ends, so everything runs on this thread.
    runtime.block_on(async {
        let wan = wan::open(&plan, &args.wan_delay).await?;
        world::run(plan, wan, args.restart_after.map(Duration::from_secs)).await
    })
}

fn check_regions(names: &[String]) -> anyhow::Result<()> {
    for (at, name) in names.iter().enumerate() {
        let letters = name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
        ensure!(
            !name.is_empty() && letters,
            "--regions {name}: a region name may contain only lowercase letters and digits"
        );
        ensure!(!names[..at].contains(name), "--regions lists {name} twice");
    }
    Ok(())
}

fn planned(founded: &Founded, data_dir: &DataDir) -> anyhow::Result<Plan> {
    let Founded { world, regions, base_port, nodes } = founded;
    let world = u128::from_str_radix(world, 16).context("the stored cluster id is corrupt: start with --fresh")?;
    Plan::new(data_dir.path(), world, regions, *base_port, *nodes).with_context(|| {
        format!("--base-port {base_port} is too high: the ports of the nodes (--nodes {nodes}) would exceed 65535")
    })
}

fn fresh_world() -> anyhow::Result<String> {
    // Not 0, which means that the region has not been founded.
    Ok(format!("{:x}", u128::from_le_bytes(random()?).max(1)))
}
