//! The faults and planned operations, as data: whom each affects, and what it needs.

use super::{
    load::{Noise, Sessions},
    network::{Disconnect, Impairment, Path, wan_paths},
    topology::{Host, Place, REGIONS, next_region},
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    Nothing,
    Impair(Links, Impairment),
    Drop(Links, Disconnect),
    /// Cuts the region off for two seconds out of three, until it is failed over.
    Flap,
    SlowDns,
    Kill(Nodes),
    /// Kills the region again while it returns, and then waits for the automatic failback.
    KillTwice,
    Freeze(Nodes),
    /// With SIGTERM, one node after the other.
    Restart(Nodes),
    Upgrade,
    Reload,
    WrongClock,
    StalledDisks,
    /// Writes so many megabytes while one node's disk is full, or until they have been refused for the fault's length.
    FullDisk(usize),
    /// Writes so many megabytes.
    Bulk(usize),
    Spike(Sessions),
    Neighbour(Noise),
    TransferLeader,
    MoveSessions,
    /// Grows the region to so many shards, and kills the node while slots move.
    AddShards(usize),
    Drain,
    PlannedFailover,
}

/// Links, relative to a [`Place`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Links {
    /// All between regions.
    Wan,
    /// Between the region and all others.
    Region,
    /// From all other regions to the region.
    Inbound,
    /// Between the region and one other.
    Pair,
    OneWay,
    /// Between the node and one other of its region.
    LocalPair,
    /// Between the node and all others of its region.
    LocalPeers,
    /// Between the node and all others.
    Node,
    /// Between the nodes of its zone and all others.
    Zone,
}

/// Nodes, relative to a [`Place`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nodes {
    One,
    Zone,
    Majority,
    Region,
}

/// What a run has to offer.
#[derive(Clone, Copy, Debug)]
pub struct Abilities {
    /// Per region.
    pub nodes: usize,
    pub real_tcp: bool,
    pub dns: bool,
    pub mounts: bool,
    pub strace: bool,
    pub old_release: bool,
}

impl Fault {
    /// What the fault needs and the run lacks.
    pub fn lacks(self, has: Abilities) -> Option<&'static str> {
        let is_local = matches!(self.links(), Some(Links::LocalPair | Links::LocalPeers | Links::Node | Links::Zone));
        let needs_packets = matches!(
            self,
            Self::Impair(_, Impairment::Loss(_) | Impairment::Mtu(_)) | Self::Drop(_, Disconnect::Forget)
        );
        let needs_peers = match self {
            Self::Kill(nodes) | Self::Freeze(nodes) => nodes != Nodes::Region,
            Self::Restart(_)
            | Self::Upgrade
            | Self::WrongClock
            | Self::FullDisk(_)
            | Self::AddShards(_)
            | Self::TransferLeader => true,
            _ => is_local,
        };
        match self {
            _ if needs_peers && has.nodes < 3 => Some("three nodes per region"),
            _ if (is_local || needs_packets) && !has.real_tcp => Some("real TCP"),
            Self::SlowDns if !has.dns => Some("real TCP and private mounts"),
            Self::FullDisk(_) if !has.mounts => Some("private mounts"),
            Self::StalledDisks if !has.strace => Some("root and strace"),
            Self::Upgrade if !has.old_release => Some("--upgrade-from or SOJOURN_RELEASED"),
            _ => None,
        }
    }

    /// The regions where the trouble is.
    pub fn troubled(self, at: Place) -> Vec<usize> {
        match (self, self.links()) {
            (Self::Upgrade | Self::SlowDns, _) | (_, Some(Links::Wan)) => (0..REGIONS.len()).collect(),
            (_, Some(Links::Pair | Links::OneWay)) => vec![at.host.region, at.other],
            _ => vec![at.host.region],
        }
    }

    /// The nodes that it takes out without warning, if their region goes on.
    pub fn victims(self, host: Host, nodes: usize) -> Vec<Host> {
        match self {
            Self::Kill(Nodes::Zone) => Nodes::Zone.hosts(host, nodes),
            Self::Kill(Nodes::One)
            | Self::Freeze(Nodes::One)
            | Self::AddShards(_)
            | Self::FullDisk(_)
            | Self::Impair(Links::LocalPeers | Links::Node, Impairment::Cut) => vec![host],
            _ => Vec::new(),
        }
    }

    /// Whether it leaves data, settings or dead connections behind that would affect the next drill.
    pub fn taints_cluster(self) -> bool {
        matches!(
            self,
            Self::Bulk(_)
                | Self::FullDisk(_)
                | Self::Spike(_)
                | Self::AddShards(_)
                | Self::Neighbour(Noise::Flood | Noise::Scans)
                | Self::Upgrade
                | Self::Flap
                | Self::Drop(_, Disconnect::Forget)
                | Self::Drop(Links::LocalPeers, _)
        )
    }

    /// Whether it takes all the CPU that it can get, on any machine.
    pub fn saturates_cpu(self) -> bool {
        matches!(self, Self::Spike(_) | Self::Neighbour(_) | Self::FullDisk(_) | Self::Bulk(100..))
    }

    fn links(self) -> Option<Links> {
        if let Self::Impair(links, _) | Self::Drop(links, _) = self { Some(links) } else { None }
    }
}

impl Links {
    pub fn paths(self, Place { host, other }: Place, nodes: usize) -> Vec<Path> {
        let inbound = (1..REGIONS.len()).map(|steps| Path::Regions(next_region(host.region, steps), host.region));
        let from_node = Host::all(nodes).filter(|peer| *peer != host).map(|peer| Path::Nodes(host, peer));
        let one_way: Vec<Path> = match self {
            Self::Wan => return wan_paths().collect(),
            Self::Inbound => return inbound.collect(),
            Self::OneWay => return vec![Path::Regions(host.region, other)],
            Self::Region => inbound.collect(),
            Self::Pair => vec![Path::Regions(host.region, other)],
            Self::LocalPair => from_node.filter(|path| path.is_local()).take(1).collect(),
            Self::LocalPeers => from_node.filter(|path| path.is_local()).collect(),
            Self::Node => from_node.collect(),
            Self::Zone => {
                let zone = Nodes::Zone.hosts(host, nodes);
                let outside = Host::all(nodes).filter(|peer| !zone.contains(peer));
                outside.flat_map(|peer| zone.iter().map(move |inside| Path::Nodes(*inside, peer))).collect()
            }
        };
        one_way.into_iter().flat_map(|path| [path, path.back()]).collect()
    }
}

impl Nodes {
    pub fn hosts(self, first: Host, nodes: usize) -> Vec<Host> {
        let count = match self {
            Self::One => 1,
            Self::Zone => {
                return Host::of(first.region, nodes).filter(|host| host.zone(nodes) == first.zone(nodes)).collect();
            }
            // Of every group with three replicas, wherever they are.
            Self::Majority => nodes - 1,
            Self::Region => nodes,
        };
        (0..count).map(|offset| Host { node: (first.node + offset) % nodes, ..first }).collect()
    }
}
