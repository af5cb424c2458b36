//! What the dashboard shows, as `GET /v1/live` tells it. What is not known (yet) is left out.

use crate::api::{Advice, Degrees, MigrationStatus, Rebalance, Regions, Replica, Status, Upgrade, stats::Stats};
use serde::{Deserialize, Serialize};
use sojourn_cluster::rpc::messages::activity::OperationActivity;
use sojourn_gateway::health::{Alert, Figures};
use std::collections::{BTreeMap, BTreeSet};

/// The region and its world, as one node sees them.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Picture {
    /// When it was taken, in ms since the Unix epoch.
    pub at: u64,
    /// The node that sees it.
    pub node: String,
    /// What is not as it should be, the worst first.
    pub alerts: Vec<Alert>,
    /// What was, the latest first.
    pub past: Vec<Alert>,
    /// Sessions and operations.
    pub stats: Stats,
    /// The region's nodes by name.
    pub nodes: BTreeMap<String, NodeLine>,
    /// Those that must not be lost while others are down: a group would have no majority.
    pub indispensable: BTreeSet<String>,
    /// Its shards by number, and the group `system`.
    pub shards: BTreeMap<String, ShardLine>,
    /// How many nodes it should have.
    pub advice: Option<Advice>,
    /// The regions of the world.
    pub world: Option<Regions>,
    /// What the other regions do, by their names. Those that do not tell are missing.
    pub elsewhere: BTreeMap<String, RegionLoad>,
    /// The names of their nodes, as last reported.
    pub remote_nodes: BTreeMap<String, Vec<String>>,
    /// How old this region's copies of another region's sessions are at most, in ms.
    pub lags_ms: BTreeMap<String, u64>,
    /// Shards whose leader needs a lease and has none. Only for programs: people get an alert.
    pub unleased: Vec<u32>,
    /// Where the regions are.
    pub places: BTreeMap<String, Degrees>,
    /// Namespaces that move from or to another store.
    pub migrations: Vec<MigrationStatus>,
    /// Replicas that move between nodes.
    pub rebalance: Option<Rebalance>,
    /// The upgrade, if one is under way or over.
    pub upgrade: Option<Upgrade>,
    /// The disk with the data of the answering node.
    pub disk: Option<DiskUse>,
    /// The certificates of the answering node.
    pub certificates: Vec<CertificateEnd>,
}

/// A node.
#[derive(Clone, Debug, Default, Serialize)]
pub struct NodeLine {
    /// `ready`, `starting` or `down`.
    pub state: String,
    /// Its zone, if it has one.
    pub zone: Option<String>,
    /// Whether leaders and replicas are being moved away from it.
    pub draining: bool,
    /// How many shards it leads.
    pub leads: u64,
    /// In how many it votes.
    pub votes: u64,
    /// How much of its processors it used in the last minute.
    pub busy_percent: Option<f64>,
    /// How far its clock is ahead of the others, in ms.
    pub clock_ahead_ms: Option<i64>,
    /// Whether its disk, or the limit of its log, refuses more.
    pub is_full: Option<bool>,
    /// The version of its program.
    pub version: Option<String>,
    /// How long it has been running, in whole minutes.
    pub up_minutes: Option<u64>,
    /// Where its dashboard is.
    pub http: String,
    /// What it does, if it tells.
    pub load: Option<Load>,
    /// Its memory, disk and errors.
    #[serde(flatten)]
    pub usage: NodeUsage,
}

/// What a node reports about itself. A field is `None` if the node is unreachable or its release does not report it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct NodeUsage {
    /// The memory of its process.
    pub memory: Option<MemoryUse>,
    /// The disk that holds its data directory.
    pub disk: Option<DiskUse>,
    /// Requests per second that it failed to serve.
    pub failed_per_s: Option<f64>,
}

/// The memory of a node's process. In whole MiB, so that viewers get few updates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryUse {
    /// Resident set size.
    pub resident_mib: u64,
    /// The limit that the memory guard follows.
    pub limit_mib: u64,
}

impl MemoryUse {
    /// Reads the resident size from a node's `/metrics`; `None` if the operating system does not report it.
    pub fn of(metrics: &str, limit_bytes: u64) -> Option<Self> {
        let resident = metrics.lines().find_map(|line| line.strip_prefix("sojourn_process_resident_memory_bytes "))?;
        let resident_bytes = resident.parse::<u64>().ok().filter(|bytes| *bytes > 0)?;
        Some(Self { resident_mib: resident_bytes >> 20, limit_mib: limit_bytes >> 20 })
    }
}

/// Operations in two numbers, rounded so that they change seldom.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Load {
    /// How many a second.
    pub per_s: f64,
    /// Within how many ms 99 of 100 of the last minute were answered.
    pub p99_ms: Option<f64>,
}

/// What another region does.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RegionLoad {
    /// All nodes that tell it together.
    #[serde(flatten)]
    pub load: Load,
    /// Those that do not.
    pub silent: Vec<String>,
    /// The version of each node that reports one.
    pub versions: BTreeMap<String, String>,
}

impl Load {
    /// The load by these operations.
    pub fn of(operations: &OperationActivity) -> Self {
        let rounded = |value: f64| (value * 10.0).round() / 10.0;
        Self { per_s: rounded(operations.per_s), p99_ms: operations.within_ms(0.99).map(rounded) }
    }
}

/// A Raft group.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ShardLine {
    /// Who leads it.
    pub leader: Option<String>,
    /// How many of the 16 384 slots it has.
    pub slots: u32,
    /// The nodes that have it.
    pub replicas: Vec<String>,
    /// How many entries those of them lack that are not up to date.
    pub behind: BTreeMap<String, u64>,
}

/// A disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct DiskUse {
    /// How much of it is used.
    pub used_percent: u64,
    /// How much is left, in MiB.
    pub free_mib: u64,
}

impl DiskUse {
    /// The disk according to a node's metrics, if they include it.
    pub fn of(figures: &Figures) -> Option<Self> {
        let (all, free) = (figures.sum("sojourn_disk_bytes")?, figures.sum("sojourn_disk_free_bytes")?);
        (all > 0.0).then(|| Self { used_percent: (100.0 * (all - free) / all) as u64, free_mib: free as u64 >> 20 })
    }
}

/// When a certificate ends.
#[derive(Clone, Debug, Serialize)]
pub struct CertificateEnd {
    /// Its file.
    pub file: String,
    /// When it ends, in ms since the Unix epoch.
    pub ends_at: u64,
    /// Whether it certifies others.
    pub is_authority: bool,
}

/// Replicas that lack fewer entries count as up to date.
const BEHIND_ENTRIES_MIN: u64 = 1_000;

impl Picture {
    /// Takes over the disk and the certificates from the figures of the answering node.
    pub fn learn_own(&mut self, figures: &Figures) {
        self.disk = DiskUse::of(figures);
        let ends = figures.named("sojourn_certificate_expires_seconds").map(|figure| CertificateEnd {
            file: figure.label("file").to_owned(),
            ends_at: figure.value as u64 * 1_000,
            is_authority: figure.label("certificate").ends_with("authority"),
        });
        self.certificates = ends.collect();
    }

    /// Takes over what the region says about its nodes and groups.
    pub fn learn_region(&mut self, status: Status) {
        self.indispensable = status.indispensable().into_iter().map(str::to_owned).collect();
        let Status { answered_by, members, groups, advice, .. } = status;
        let node = members.into_iter().map(|member| {
            let count = |groups: &[String]| groups.iter().filter(|group| *group != "system").count() as u64;
            let line = NodeLine {
                draining: member.draining,
                leads: count(&member.leads),
                votes: count(&member.votes_in),
                busy_percent: member.busy_percent.map(f64::round),
                // Nobody needs the tenths by which clocks always differ, and viewers would be told each time.
                clock_ahead_ms: member.clock_ahead_ms.map(|ms| ms / 100 * 100),
                is_full: member.log.map(|log| log.space_refused),
                zone: member.zone,
                version: member.version,
                up_minutes: member.up_ms.map(|ms| ms / 60_000),
                http: member.addresses.http,
                state: member.state,
                load: None,
                usage: NodeUsage::default(),
            };
            (member.node, line)
        });
        self.nodes = node.collect();
        let shard = groups.into_iter().map(|group| {
            // Under load a few entries are always on their way.
            let lacks = |replica: &Replica| {
                Some((replica.node.clone(), replica.behind_entries.filter(|entries| *entries >= BEHIND_ENTRIES_MIN)?))
            };
            let line = ShardLine {
                leader: group.leader,
                slots: group.slots.unwrap_or_default(),
                behind: group.replicas.iter().filter_map(lacks).collect(),
                replicas: group.replicas.into_iter().map(|replica| replica.node).collect(),
            };
            (group.group, line)
        });
        self.shards = shard.collect();
        (self.node, self.advice) = (answered_by, advice);
    }
}
