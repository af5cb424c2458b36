//! `chaos-tests overload`: goodput in a spike, and latency beside a noisy namespace, for several builds and Redis.

mod neighbours;
mod sessions;
mod spike;

use crate::{
    load::runtime,
    scenario::{self, Figure, Figures, Scenario},
};
use clap::{Parser, ValueEnum};
use neighbours::Noise;
use sojourn_test_kit::{
    cluster::{Cluster, Spec, sojourn_binary},
    servers::{self, Server},
};
use std::{net::SocketAddr, path::PathBuf, time::Duration};

/// Measures goodput in a spike, and latency beside a noisy namespace.
#[derive(Clone, Debug, Parser)]
pub struct OverloadArgs {
    /// A `sojourn` binary. Repeat it to compare several [default: SOJOURN_BIN, or the workspace's]
    #[arg(long, value_name = "FILE")]
    binary: Vec<PathBuf>,
    /// Also measure one `redis-server` without persistence.
    #[arg(long)]
    redis: bool,
    /// Nodes per region.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// One region instead of three that are 80 ms apart.
    #[arg(long)]
    one_region: bool,
    /// Run only this part.
    #[arg(long)]
    only: Option<Part>,
    /// The spike, as a multiple of the capacity.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=20))]
    factor: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Spike,
    Neighbours,
}

/// Runs a scenario for each store. Fails as [`scenario::run`] does.
pub fn run(args: &OverloadArgs) -> anyhow::Result<()> {
    let mut scenarios = Vec::new();
    for program in if args.binary.is_empty() { vec![sojourn_binary()?] } else { args.binary.clone() } {
        let spec = Spec::new("na", args.nodes).program(program.canonicalize()?);
        let spec = spec.set("limits.total_memory_bytes_max", "512MiB");
        let spec = if args.one_region { spec } else { spec.in_three_regions(Duration::from_millis(80)) };
        let args = args.clone();
        scenarios.push(Scenario::measuring(program.display(), spec, move |stage| {
            measure(&args, &stage.region().resp_addresses(), Some(&stage.cluster))
        }));
    }
    if args.redis {
        let args = args.clone();
        scenarios.push(Scenario::measuring("Redis", Spec::without_nodes(), move |_| {
            let redis = Server::start(|address, directory| servers::redis(address, directory, &["--save", ""]))?;
            measure(&args, &[redis.address], None)
        }));
    }
    scenario::run(scenarios)
}

fn measure(args: &OverloadArgs, nodes: &[SocketAddr], cluster: Option<&Cluster>) -> Figures {
    let (runtime, mut figures) = (runtime()?, Vec::new());
    if args.only != Some(Part::Spike) {
        runtime.block_on(sessions::populate(nodes, neighbours::DATABASE))?;
        for noise in Noise::ALL {
            let measured = runtime.block_on(neighbours::measure(nodes, noise))?;
            figures.extend(measured.map(|figure| figure.in_line(&format!("neighbour: {noise:?}"))));
        }
    }
    if args.only != Some(Part::Neighbours) {
        runtime.block_on(sessions::populate(nodes, 0))?;
        let before = cluster.and_then(terms);
        let measured = runtime.block_on(spike::measure(nodes, args.factor.into()))?;
        let elections = cluster.and_then(terms).zip(before).map(|(after, before)| after - before);
        let peaks = cluster.into_iter().flat_map(|cluster| cluster.regions()[0].nodes());
        let peak_mib = peaks.map(|node| node.usage().resident_bytes_peak >> 20).max().map(|mib| mib as f64);
        let costs = [Figure::new("elections", elections, ""), Figure::new("peak memory", peak_mib, "MiB")];
        figures.extend(measured.into_iter().chain(costs).map(|figure| figure.in_line("spike")));
    }
    Ok(figures)
}

/// The sum of all Raft terms, at one node of each region.
fn terms(cluster: &Cluster) -> Option<f64> {
    cluster.regions().iter().map(|region| region.first().metric_sum("sojourn_raft_term").ok()).sum()
}
