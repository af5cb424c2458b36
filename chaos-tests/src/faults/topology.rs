//! Names for the regions and nodes of a drill's cluster.

use rand::RngExt;
use serde::Serialize;
use std::fmt;

pub const REGIONS: [&str; 3] = ["na", "eu", "apac"];

/// With `--witness`, this host is the witness, and the others of its region are unused.
pub const WITNESS: Host = Host { region: 2, node: 0 };

/// Per region.
const ZONES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Host {
    pub region: usize,
    pub node: usize,
}

impl Host {
    /// All hosts of a cluster with `nodes` nodes per region.
    pub fn all(nodes: usize) -> impl Iterator<Item = Self> {
        (0..REGIONS.len()).flat_map(move |region| Self::of(region, nodes))
    }

    /// Neighbours share a zone, so that the placement at bootstrap would not survive its loss.
    pub fn zone(self, nodes: usize) -> usize {
        self.node * ZONES / nodes
    }

    pub fn of(region: usize, nodes: usize) -> impl Iterator<Item = Self> {
        (0..nodes).map(move |node| Self { region, node })
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", REGIONS[self.region], self.node)
    }
}

/// Nodes per region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Sizes {
    pub first: usize,
    pub others: usize,
}

/// The region that comes `steps` after this one, in a circle.
pub fn next_region(region: usize, steps: usize) -> usize {
    (region + steps) % REGIONS.len()
}

/// Where a fault happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub host: Host,
    /// Another region: the far end of a link, or where the operator works.
    pub other: usize,
}

impl Place {
    pub fn draw(random: &mut impl RngExt, nodes: usize) -> Self {
        let host = Host { region: random.random_range(0..REGIONS.len()), node: random.random_range(0..nodes) };
        Self { host, other: next_region(host.region, random.random_range(1..REGIONS.len())) }
    }
}
