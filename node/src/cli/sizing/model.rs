//! What a world needs, reckoned from figures that were measured. Nobody is asked.
//!
//! The constants come from `compare`, and the times from two 2.0 GHz Xeon cores. When they change, update the examples in docs/operate/sizing.md.

use serde::Serialize;
use sojourn_cluster::pipeline::memory_guard::{SESSION_OVERHEAD_BYTES, SESSIONS_PERCENT};
use sojourn_core::node_count::BUSY_PERMILLE;

const MEMORY_BYTES: f64 = SESSION_OVERHEAD_BYTES as f64;

/// The memory of a busy node that does not depend on its session count, in bytes. Extrapolated from
/// `compare --full --only churn` with one million and ten million sessions.
const BASE_MEMORY_BYTES: f64 = (230_u64 << 20) as f64;

/// The part of a node's memory that this may take. Contents may take as much, see `limits.memory_bytes_max`, and both together
/// [`SESSIONS_PERCENT`].
const MEMORY_PART: f64 = 0.5;

/// Disk for a session besides its contents, in bytes: two keys, a head, and rows that await compaction. The peak of
/// `compare --full --only churn`, less the incompressible part of its values.
const STORED_BYTES: f64 = 200.0;

/// A replica that is copied anew is on the disk three times for a moment: as it was, as it comes, and what is made of
/// it.
const STORED_TIMES: f64 = 3.0;

/// What the log may take, in bytes: the default of `limits.log_bytes_max`.
const LOG_BYTES: f64 = (4_u64 << 30) as f64;

/// Processor time of all nodes of a region for a write and for a read, in µs: a slow run of `compare --quick`. What other regions
/// have written goes through the region's own log, and is taken to cost as much as its own writes.
const WRITE_US: f64 = 150.0;
const READ_US: f64 = 53.0;

/// How long a busy node takes to restart, in s: a fixed part, and one per session. From `compare --full --only churn`.
const BASE_START_S: f64 = 4.5;
const START_S: f64 = 1.4e-6;

/// What goes to another region for a write besides the contents, in bytes: its id, version and receipt. That is all for a
/// page view. `node/tests/it/page_views.rs` counts it, and this is rounded up.
const STREAM_BYTES: f64 = 60.0;

/// What a region logs for another region's write besides the contents, in bytes; the same test counts it.
const REPLICATED_BYTES: f64 = 200.0;

/// What goes to another node of the region for a write besides the contents, in bytes; a test counts it.
const LOGGED_BYTES: f64 = 100.0;

/// Nodes that have a session: the default of `region.replicas`.
pub const REPLICAS: u64 = 3;

/// The most shards of a region, see `region.shards`.
const SHARDS_MAX: u64 = 256;

/// The number of shards is fixed when a region is founded, so it is chosen for a region that grows to so many times its
/// size.
const GROWTH: u64 = 4;

/// The fewest shards that are advised: the default.
const SHARDS_MIN: u64 = 4;

/// The most nodes of a region that have something to do.
pub const NODES_MAX: u64 = SHARDS_MAX * REPLICAS;

/// The most nodes of a world: each takes 512 connections from others (`CONNECTIONS_MAX` in `sojourn-consensus`), and
/// every other node opens two.
pub const WORLD_NODES_MAX: u64 = 256;

/// What a world is to do.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// How many sessions there are.
    pub sessions: u64,
    /// The size of their contents, in bytes.
    pub session_bytes: u64,
    /// Writes a second, in all regions together.
    pub writes_per_s: u64,
    /// Page views a second, in all regions together. Each is a read, and a write without contents.
    pub views_per_s: u64,
    /// Reads a second, in all regions together.
    pub reads_per_s: u64,
    /// How many regions there are.
    pub regions: u64,
    /// How many of them hold each other's sessions: all, or those of the largest area if sessions stay.
    pub area_regions: u64,
}

/// The machine that a node has for itself.
#[derive(Clone, Copy, Debug)]
pub struct Machine {
    /// Its processors.
    pub cores: u64,
    /// Its memory, in bytes.
    pub memory_bytes: u64,
}

/// What one region needs; all of them need the same, except those of smaller areas.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Sizing {
    /// How many nodes.
    pub nodes: u64,
    /// What decides how many.
    pub decided_by: Decision,
    /// What to set `region.shards` to.
    pub shards: u64,
    /// How many of them share the sessions: for `cluster spread` when a region has grown.
    pub busy_shards: u64,
    /// To how many nodes it can grow with these shards.
    pub nodes_max: u64,
    /// What would have to change for more.
    pub limited_by: Limit,
    /// What the fullest node needs.
    pub node: NodeSizing,
    /// What the region sends to each other region, in bytes a second.
    pub to_each_region_bytes_per_s: u64,
    /// What its nodes send to each other, in bytes a second.
    pub between_nodes_bytes_per_s: u64,
}

/// What a node needs.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct NodeSizing {
    /// How many sessions it holds.
    pub sessions: u64,
    /// The least memory, in bytes.
    pub memory_bytes_min: u64,
    /// The memory with which it reads no contents from disk, in bytes.
    pub memory_bytes_full: u64,
    /// The disk, in bytes.
    pub disk_bytes: u64,
    /// The part of its processors that is busy, in percent.
    pub busy_percent: f64,
    /// How long it takes to start, in seconds.
    pub start_s: f64,
}

/// What decides how many nodes there are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Decision {
    /// Each session is on three of them.
    Replicas,
    /// Fewer have too little memory.
    Memory,
    /// Fewer have too few processors.
    Processors,
    /// Whoever asked.
    Given,
}

/// What ends first when a region grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Limit {
    /// Its shards, each of which is on three nodes.
    Shards,
    /// The connections of a node, which has some with each other node of the world.
    Connections,
}

/// The smallest region of these machines that meets the demand; `None` if none does.
pub fn smallest(demand: &Demand, machine: Machine) -> Option<Sizing> {
    let mut decided_by = Decision::Replicas;
    for nodes in REPLICAS..=NODES_MAX {
        let sizing = Sizing { decided_by, ..with_nodes(demand, machine.cores, nodes) };
        if sizing.node.memory_bytes_min > machine.memory_bytes {
            decided_by = Decision::Memory;
        } else if sizing.node.busy_percent > f64::from(BUSY_PERMILLE) / 10.0 {
            decided_by = Decision::Processors;
        } else {
            return Some(sizing);
        }
    }
    None
}

/// What a region of so many nodes needs to meet the demand.
pub fn with_nodes(demand: &Demand, cores: u64, nodes: u64) -> Sizing {
    let Demand { sessions, session_bytes, writes_per_s, views_per_s, reads_per_s, regions, area_regions } = *demand;
    let (contents, regions, area_regions) = (session_bytes as f64, regions.max(1) as f64, area_regions.max(1) as f64);
    // Each region is taken to be the home of as many sessions as any other.
    let [sessions, writes, views] =
        [sessions, writes_per_s, views_per_s].map(|all| all as f64 * area_regions / regions);
    let (nodes, cores) = (nodes.max(1), cores.max(1));
    let replicas = REPLICAS.min(nodes);
    // As many as nodes have threads to work on them, like `region.spread`.
    let busy_shards = (cores * nodes / replicas).clamp(1, SHARDS_MAX);
    let most_replicas = (busy_shards * replicas).div_ceil(nodes);
    let held = sessions * most_replicas as f64 / busy_shards as f64;
    let cached_bytes =
        (MEMORY_BYTES.max(contents) / MEMORY_PART).max((MEMORY_BYTES + contents) * 100.0 / SESSIONS_PERCENT as f64);
    let busy_cores = ((writes + views) * WRITE_US + (reads_per_s + views_per_s) as f64 / regions * READ_US) / 1e6;
    let shards = (GROWTH * busy_shards).next_power_of_two().clamp(SHARDS_MIN, SHARDS_MAX);
    let (with_shards, with_connections) = (shards * REPLICAS, WORLD_NODES_MAX / demand.regions.max(1));
    let bytes_per_s = |overhead: f64| writes * contents + (writes + views) * overhead;
    let logged_bytes = (LOGGED_BYTES + (area_regions - 1.0) * REPLICATED_BYTES) / area_regions;
    Sizing {
        nodes,
        decided_by: Decision::Given,
        shards,
        busy_shards,
        nodes_max: with_shards.min(with_connections),
        limited_by: if with_shards < with_connections { Limit::Shards } else { Limit::Connections },
        node: NodeSizing {
            sessions: held as u64,
            memory_bytes_min: (BASE_MEMORY_BYTES + held * MEMORY_BYTES / MEMORY_PART) as u64,
            memory_bytes_full: (BASE_MEMORY_BYTES + held * cached_bytes) as u64,
            disk_bytes: (LOG_BYTES + held * (contents + STORED_BYTES) * STORED_TIMES) as u64,
            busy_percent: 100.0 * busy_cores / (nodes * cores) as f64,
            start_s: BASE_START_S + held * START_S,
        },
        to_each_region_bytes_per_s: if area_regions > 1.0 {
            (bytes_per_s(STREAM_BYTES) / area_regions) as u64
        } else {
            0
        },
        between_nodes_bytes_per_s: ((replicas - 1) as f64 * bytes_per_s(logged_bytes)) as u64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_consensus::shard::WriteBatch;
    use sojourn_core::{Command, Condition, Expiry, Key, NamespaceId, Op, Request, policy::Policy};

    const MACHINE: Machine = Machine { cores: 8, memory_bytes: 64 << 30 };

    fn demand(sessions: u64, writes_per_s: u64) -> Demand {
        Demand {
            sessions,
            session_bytes: 800,
            writes_per_s,
            views_per_s: 0,
            reads_per_s: 10 * writes_per_s,
            regions: 3,
            area_regions: 3,
        }
    }

    #[test]
    fn what_is_short_decides_over_the_number_of_nodes() {
        let decided = |sessions, writes_per_s| {
            let sizing = smallest(&demand(sessions, writes_per_s), MACHINE).expect("it fits");
            (sizing.nodes, sizing.decided_by)
        };
        assert_eq!(decided(1_000_000, 1_000), (3, Decision::Replicas));
        assert_eq!(decided(1_000_000_000, 1_000), (29, Decision::Memory));
        assert_eq!(decided(1_000_000, 1_000_000), (59, Decision::Processors));
        assert_eq!(smallest(&demand(1_000_000_000_000, 1_000), MACHINE), None);
    }

    /// The peaks and restarts of `compare --full --only churn`, in builds up to 0.5.0. A node refuses new sessions at 80% of its memory.
    #[test]
    fn the_estimates_cover_the_measured_churn() {
        for (sessions, memory_mib, disk_mib, start_s) in [(1_000_000, 628, 713, 5.9), (10_000_000, 3241, 2622, 18.5)] {
            let node = with_nodes(&Demand { session_bytes: 150, ..demand(sessions, 1_000) }, 2, 3).node;
            assert!(node.memory_bytes_min / 10 * 8 > memory_mib << 20, "{node:?}");
            assert!(node.disk_bytes > disk_mib << 20, "{node:?}");
            assert!((node.start_s / start_s - 1.0).abs() < 0.1, "{node:?}");
        }
    }

    #[test]
    fn the_traffic_of_page_views_does_not_depend_on_the_session_size() {
        for session_bytes in [100, 100_000] {
            let sizing = with_nodes(&Demand { session_bytes, views_per_s: 3_000, ..demand(1_000, 0) }, 4, 3);
            assert_eq!(sizing.to_each_region_bytes_per_s, 1_000 * STREAM_BYTES as u64);
        }
    }

    #[test]
    fn what_ends_first_is_told() {
        let first = |regions, nodes| {
            let sizing = with_nodes(&Demand { regions, ..demand(1_000_000, 1) }, 4, nodes);
            (sizing.nodes_max, sizing.limited_by)
        };
        assert_eq!(first(3, 3), (48, Limit::Shards));
        assert_eq!(first(3, 100), (85, Limit::Connections));
        assert_eq!(first(1, 100), (256, Limit::Connections));
    }

    #[test]
    fn every_session_is_on_three_nodes_or_on_all_there_are() {
        for (nodes, held) in [(1, 100), (2, 100), (3, 100), (6, 50), (300, 1)] {
            assert_eq!(with_nodes(&demand(100, 1), 3, nodes).node.sessions, held, "{nodes} nodes");
        }
        // Of 256 shards with three replicas each, no node can have less than one.
        assert_eq!(with_nodes(&demand(256, 1), 8, 2 * NODES_MAX).node.sessions, 1);
    }

    #[test]
    fn a_write_is_logged_with_as_much_as_is_reckoned() {
        let contents = vec![b'v'; 1_024];
        let (value, expiry, condition) =
            (contents.into_boxed_slice(), Expiry::After { ms: 86_400_000 }, Condition::Always);
        let command = Command {
            request: Request { origin: u64::MAX, sequence: 1 << 20, settled: 1 << 20 },
            key: Key::new(NamespaceId(0), &[b'k'; 37]).expect("a key"),
            rules: Policy::default().rules(false),
            touched: None,
            based_on: Vec::new(),
            op: Op::Set { value, expiry, condition, get: false, owner: None },
        };
        let besides = WriteBatch::new(&[command]).bytes().len() as f64 - 1_024.0;
        assert!((besides - LOGGED_BYTES).abs() < 25.0, "{besides} bytes");
    }
}
