//! `chaos-tests overload`: goodput in a spike, and latency beside a noisy namespace, for several builds and Redis.

mod neighbours;
mod spike;
mod wire;

use crate::figures::{table, tell};
use clap::{Parser, ValueEnum};
use neighbours::Noise;
use sojourn_test_kit::{
    cluster::{Cluster, Spec, sojourn_binary},
    http_get,
    servers::{self, Server},
};
use std::{
    io::{Write, stdout},
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

/// Measures goodput in a spike, and latency beside a noisy namespace.
#[derive(Debug, Parser)]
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

enum Store {
    Sojourn(Box<Cluster>),
    Redis(Box<Server>),
}

/// Prints a table for each part.
///
/// # Errors
/// A store does not start, or fails without load.
pub fn run(args: &OverloadArgs) -> anyhow::Result<()> {
    let programs = if args.binary.is_empty() { vec![sojourn_binary()?] } else { args.binary.clone() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let head = ["store", "capacity/s", "within 1 s", "refused", "normal after (s)", "elections", "peak MiB"];
    let mut spikes = table(&head, 1);
    let mut neighbours = table(&["store", "neighbour", "its requests/s", "p50 (ms)", "p99 (ms)", "errors"], 2);
    for program in programs.iter().map(|program| Some(program.as_path())).chain(args.redis.then_some(None)) {
        let name = program.map_or("Redis".to_owned(), |program| program.display().to_string());
        tell(&format!("measuring {name}"));
        let store = Store::start(args, program)?;
        let nodes = store.addresses();
        if args.only != Some(Part::Spike) {
            runtime.block_on(wire::populate(&nodes, neighbours::DATABASE))?;
            for noise in Noise::ALL {
                let figures = runtime.block_on(neighbours::measure(&nodes, noise))?;
                neighbours.add_row([name.clone(), format!("{noise:?}")].into_iter().chain(figures));
            }
        }
        if args.only != Some(Part::Neighbours) {
            runtime.block_on(wire::populate(&nodes, 0))?;
            let terms = store.terms();
            let figures = runtime.block_on(spike::measure(&nodes, args.factor.into()))?;
            let elections = store.terms().zip(terms).map(|(after, before)| after.saturating_sub(before));
            let costs = [elections, store.peak_mib()].map(|cost| cost.map_or("-".to_owned(), |it| it.to_string()));
            spikes.add_row([name].into_iter().chain(figures).chain(costs));
        }
    }
    Ok([spikes, neighbours].iter().filter(|it| !it.is_empty()).try_for_each(|it| writeln!(stdout(), "{it}\n"))?)
}

impl Store {
    fn start(args: &OverloadArgs, program: Option<&Path>) -> anyhow::Result<Self> {
        let Some(program) = program else {
            let redis = Server::start(|address, directory| servers::redis(address, directory, &["--save", ""]))?;
            return Ok(Self::Redis(Box::new(redis)));
        };
        let spec = Spec::new("na", args.nodes).program(program.canonicalize()?);
        let spec = spec.set("limits.total_memory_bytes_max", "512MiB");
        let spec = if args.one_region { spec } else { spec.in_three_regions(Duration::from_millis(80)) };
        Ok(Self::Sojourn(Box::new(Cluster::start(&spec)?)))
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        match self {
            Self::Sojourn(cluster) => cluster.regions()[0].resp_addresses(),
            Self::Redis(server) => vec![server.address],
        }
    }

    /// The sum of all Raft terms, at one node of each region.
    fn terms(&self) -> Option<u64> {
        let Self::Sojourn(cluster) = self else { return None };
        let of_node = |address| -> Option<u64> {
            let (_, metrics) = http_get(address, "/metrics").ok()?;
            let terms = metrics.lines().filter(|line| line.starts_with("sojourn_raft_term"));
            terms.map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
        };
        cluster.regions().iter().map(|region| of_node(region.first().http)).sum()
    }

    fn peak_mib(&self) -> Option<u64> {
        let Self::Sojourn(cluster) = self else { return None };
        cluster.regions()[0].nodes().iter().map(|node| node.usage().resident_bytes_peak >> 20).max()
    }
}
