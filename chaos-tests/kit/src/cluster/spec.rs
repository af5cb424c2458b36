//! Describes a cluster: its topology, its program and its configuration.

use super::{Cluster, sojourn_binary};
use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
    time::Duration,
};

/// One-way delays between the continents, in milliseconds, for [`Spec::delays`].
pub const CONTINENTS: &[(&str, &str, u64)] = &[("na", "eu", 80), ("na", "apac", 150), ("eu", "apac", 120)];

/// The parent of the node processes. Names, ports, directories and clients are the same with either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supervisor {
    /// This process, which can replace, trace and measure each node. Faults are methods of regions and of the cluster.
    Test,
    /// `sojourn dev`, to which the manual and the fixes of `doctor` refer. Faults are its commands: see [`Cluster::dev`].
    Dev,
}

/// The cluster to start. The default is one region of three nodes.
#[derive(Clone, Debug)]
pub struct Spec {
    /// The names of the regions. Under `sojourn dev`, which numbers them by name, the first three must be `na`, `eu` and `apac`.
    pub regions: Vec<String>,
    /// A region that the configuration of the others does not list. Needs [`Supervisor::Test`].
    pub unlisted: Option<usize>,
    /// Nodes per region.
    pub nodes: usize,
    /// Shards per region.
    pub shards: u32,
    /// The one-way delay between two regions, in both directions.
    pub delays: Vec<(&'static str, &'static str, Duration)>,
    /// The program of the nodes; by default [`sojourn_binary`].
    pub program: Option<PathBuf>,
    /// The program for admin commands; by default that of the nodes.
    pub cli: Option<PathBuf>,
    /// Configuration keys of all nodes, such as `("limits.log_bytes_max", "67108864")`.
    pub settings: Vec<(&'static str, String)>,
    /// Further flags of `sojourn serve` or `sojourn dev`.
    pub flags: Vec<String>,
    /// Shell commands that run in the process before it becomes `sojourn`, such as `ulimit -n 300`. Needs [`Supervisor::Test`].
    pub shell_setup: Option<String>,
    /// Who runs the nodes.
    pub supervisor: Supervisor,
    /// Where the admin API listens. Needs [`Supervisor::Test`].
    pub http_host: Ipv4Addr,
    /// Whether syncs are counted, see [`crate::Launch::trace_syncs`]. Needs [`Supervisor::Test`].
    pub trace_syncs: bool,
    /// The directory for data and logs; by default a temporary one in `place`.
    pub directory: Option<PathBuf>,
    /// Where temporary directories are created.
    pub place: PathBuf,
}

impl Default for Spec {
    fn default() -> Self {
        Self::new("na", 3)
    }
}

impl Spec {
    /// Regions such as `na,eu`, with `nodes` nodes each.
    pub fn new(regions: &str, nodes: usize) -> Self {
        Self {
            regions: regions.split(',').map(str::to_owned).collect(),
            unlisted: None,
            nodes,
            shards: 4,
            delays: Vec::new(),
            program: None,
            cli: None,
            settings: Vec::new(),
            flags: Vec::new(),
            shell_setup: None,
            supervisor: Supervisor::Test,
            http_host: Ipv4Addr::LOCALHOST,
            trace_syncs: false,
            directory: None,
            place: std::env::temp_dir(),
        }
    }

    /// For a scenario that starts its own servers.
    pub fn without_nodes() -> Self {
        // With a program, the workspace's is not built.
        Self::new("na", 0).program("unused")
    }

    /// Makes it three regions with the same one-way delay on each link.
    #[must_use]
    pub fn in_three_regions(self, delay: Duration) -> Self {
        let delays = CONTINENTS.iter().map(|&(one, other, _)| (one, other, delay)).collect();
        Self { regions: ["na", "eu", "apac"].map(str::to_owned).into(), delays, ..self }
    }

    /// Sets one-way delays between regions, in milliseconds.
    #[must_use]
    pub fn delays(self, links: &[(&'static str, &'static str, u64)]) -> Self {
        Self { delays: links.iter().map(|&(one, other, ms)| (one, other, Duration::from_millis(ms))).collect(), ..self }
    }

    /// Sets a configuration key on all nodes.
    #[must_use]
    pub fn set(mut self, key: &'static str, value: impl ToString) -> Self {
        self.settings.push((key, value.to_string()));
        self
    }

    /// Adds flags.
    #[must_use]
    pub fn flags(mut self, flags: &[&str]) -> Self {
        self.flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
        self
    }

    /// Sets the program of the nodes.
    #[must_use]
    pub fn program(self, program: impl Into<PathBuf>) -> Self {
        Self { program: Some(program.into()), ..self }
    }

    /// Keeps data and logs in a directory that the caller owns.
    #[must_use]
    pub fn directory(self, directory: &Path) -> Self {
        Self { directory: Some(directory.to_owned()), ..self }
    }

    /// [`Cluster::start`] for a test that panics on failure.
    #[track_caller]
    pub fn serve(self) -> Cluster {
        Cluster::start(&self).expect("the cluster starts")
    }

    /// The same under `sojourn dev`.
    #[track_caller]
    pub fn dev(self) -> Cluster {
        Self { supervisor: Supervisor::Dev, ..self }.serve()
    }

    pub(super) fn binary(&self) -> anyhow::Result<PathBuf> {
        self.program.clone().map_or_else(sojourn_binary, Ok)
    }
}
