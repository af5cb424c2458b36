//! The node's state at the time of a scrape: groups, log, sessions, process.

use super::{
    maker::{Maker, raise, signed},
    process::Process,
};
use parking_lot::Mutex;
use prometheus::{
    Gauge, IntCounterVec, IntGauge, IntGaugeVec, Registry,
    core::{AtomicF64, AtomicU64, GenericCounter},
};
use sojourn_cluster::{
    edge::resealing::SealingStatus,
    region::{
        RegionNode,
        admin::status::NodeStatus,
        backend::{Backend, Topology},
    },
};
use sojourn_core::{NamespaceId, ShardId, migration::NOTES};
use std::{collections::BTreeMap, sync::atomic::Ordering};

/// Metrics that are updated at each scrape.
pub struct Scraped {
    ready: IntGauge,
    busy: Gauge,
    clock_ahead: Gauge,
    nodes: IntGauge,
    nodes_wanted: IntGauge,
    groups: Groups,
    log: LogGauges,
    sessions: IntGaugeVec,
    session_bytes: IntGaugeVec,
    sessions_created: IntCounterVec,
    /// How many each shard had created in each namespace at the last scrape.
    created_before: Mutex<BTreeMap<(ShardId, NamespaceId), u64>>,
    migration_phase: IntGaugeVec,
    migration_behind: IntGaugeVec,
    copies_mended: GenericCounter<AtomicU64>,
    sealing: SealingGauges,
    process: ProcessGauges,
}

struct Groups {
    is_leader: IntGaugeVec,
    has_leader: IntGaugeVec,
    term: IntGaugeVec,
    applied: IntGaugeVec,
    lag: IntGaugeVec,
}

struct LogGauges {
    syncs: GenericCounter<AtomicU64>,
    sync_seconds: GenericCounter<AtomicF64>,
    sync_seconds_max: Gauge,
    records: GenericCounter<AtomicU64>,
    entries: GenericCounter<AtomicU64>,
    bytes: GenericCounter<AtomicU64>,
    segments: IntGauge,
    queue_bytes: IntGauge,
    room_bytes: IntGauge,
    space_refused: IntGauge,
}

struct SealingGauges {
    sessions: IntGaugeVec,
    waiting: IntGauge,
    is_done: IntGauge,
    recast: GenericCounter<AtomicU64>,
}

struct ProcessGauges {
    memory: IntGauge,
    cpu: GenericCounter<AtomicF64>,
    files: IntGauge,
    threads: IntGauge,
}

impl Scraped {
    pub fn new(registry: &Registry) -> prometheus::Result<Self> {
        let make = Maker(registry);
        Ok(Self {
            busy: make.number("node_busy_ratio", "Share of its processors that the node used in the last minute.")?,
            clock_ahead: make.number(
                "clock_ahead_seconds",
                "How far the clock is ahead of the other nodes' clocks, or behind if negative. A node that is more than \
                 a second off leads nothing.",
            )?,
            nodes: make.gauge("region_nodes", "How many nodes the region has, those that are down included.")?,
            nodes_wanted: make.gauge(
                "region_nodes_wanted",
                "How many nodes the region should have, told by who leads the system group; 0 by others.",
            )?,
            ready: make.gauge("ready", "Whether the node can serve sessions.")?,
            groups: Groups {
                is_leader: make.gauges("raft_is_leader", &["group"], "Whether this node leads the group.")?,
                has_leader: make.gauges("raft_has_leader", &["group"], "Whether this node knows a leader that most follow.")?,
                term: make.gauges("raft_term", &["group"], "The term.")?,
                applied: make.gauges("raft_applied_index", &["group"], "The last entry applied here.")?,
                lag: make.gauges("raft_unapplied_entries", &["group"], "Entries here that are not applied yet.")?,
            },
            log: LogGauges {
                syncs: make.counter("log_syncs_total", "Syncs of the log; each made one batch durable.")?,
                sync_seconds: make.counter("log_sync_seconds_total", "Time spent in syncs.")?,
                sync_seconds_max: make.number("log_sync_seconds_max", "The longest sync since the start.")?,
                records: make.counter("log_records_total", "Records made durable.")?,
                entries: make.counter("log_entries_total", "Raft entries made durable.")?,
                bytes: make.counter("log_written_bytes_total", "Bytes written to the log.")?,
                segments: make.gauge("log_segments", "Segments that hold records.")?,
                queue_bytes: make.gauge("log_queue_bytes", "Bytes accepted and not yet durable.")?,
                room_bytes: make.gauge("log_room_bytes", "Bytes that can still be appended.")?,
                space_refused: make.gauge("log_space_refused", "Whether the disk or the cap leaves the log no room.")?,
            },
            sessions: make.gauges(
                "sessions",
                &["namespace", "shard"],
                "Live sessions of the shards that this node leads.",
            )?,
            session_bytes: make.gauges(
                "session_bytes",
                &["namespace", "shard"],
                "Their size; the quotient is the average.",
            )?,
            sessions_created: make.counters(
                "sessions_created_total",
                &["namespace"],
                "Sessions that were created while this node led their shard, of those whose home is this region.",
            )?,
            created_before: Mutex::default(),
            migration_phase: make.gauges(
                "migration_phase",
                &["namespace"],
                "The phase, 1 to 5, of namespaces whose sessions move from or to another store.",
            )?,
            migration_behind: make.gauges(
                "migration_behind_sessions",
                &["shard"],
                "Sessions of the shards that this node leads that still have to be written to the other store.",
            )?,
            copies_mended: make.counter(
                "copies_mended_total",
                "Copies of other regions' sessions that differed from what their region has, and were taken anew.",
            )?,
            sealing: SealingGauges {
                sessions: make.gauges(
                    "sealed_sessions",
                    &["key"],
                    "Sessions of the shards that this node leads that cannot be read without the key, as last counted.",
                )?,
                waiting: make.gauge(
                    "resealing_waiting_sessions",
                    "Sessions of the shards that this node leads that could not be stored in the form that their namespace wants.",
                )?,
                is_done: make.gauge(
                    "resealing_done",
                    "Whether all sessions of the shards that this node leads are stored as their namespaces want.",
                )?,
                recast: make.counter("resealed_sessions_total", "Sessions that were stored anew in another form.")?,
            },
            process: ProcessGauges {
                memory: make.gauge("process_resident_memory_bytes", "Resident memory.")?,
                cpu: make.counter("process_cpu_seconds_total", "Processor time in user and system mode.")?,
                files: make.gauge("process_open_fds", "Open files and sockets.")?,
                threads: make.gauge("process_threads", "Threads.")?,
            },
        })
    }

    pub fn take(&self, node: &RegionNode) {
        let status = node.node_status();
        self.ready.set(i64::from(status.ready));
        self.busy.set(status.busy_permille.map_or(0.0, |permille| f64::from(permille) / 1_000.0));
        self.clock_ahead.set(status.clock_ahead_ms.unwrap_or(0) as f64 / 1_000.0);
        self.nodes.set(signed(node.region().members.len() as u64));
        self.nodes_wanted.set(status.advice.map_or(0, |advice| advice.wanted.into()));
        self.take_groups(&status);
        self.take_log(node, &status);
        self.take_sealing(&status.sealing);
        self.take_sessions(node);
        raise(&self.copies_mended, node.repaired_copies().load(Ordering::Relaxed));
        self.take_process();
    }

    pub fn take_process(&self) {
        let process = Process::read();
        self.process.memory.set(signed(process.memory_bytes));
        self.process.files.set(signed(process.open_files));
        self.process.threads.set(signed(process.threads));
        raise(&self.process.cpu, process.cpu_seconds);
    }

    fn take_groups(&self, status: &NodeStatus) {
        let Groups { is_leader, has_leader, term, applied, lag } = &self.groups;
        // Reset first: replicas that have left this node must not remain in the metrics.
        [is_leader, has_leader, term, applied, lag].into_iter().for_each(IntGaugeVec::reset);
        for (name, group) in &status.replicas {
            let name = name.to_string();
            let label = [name.as_str()];
            is_leader.with_label_values(&label).set(i64::from(group.leader == Some(group.node)));
            has_leader.with_label_values(&label).set(i64::from(group.is_led()));
            term.with_label_values(&label).set(signed(group.term));
            applied.with_label_values(&label).set(signed(group.applied.unwrap_or(0)));
            let behind = group.last.unwrap_or(0).saturating_sub(group.applied.unwrap_or(0));
            lag.with_label_values(&label).set(signed(behind));
        }
    }

    fn take_log(&self, node: &RegionNode, status: &NodeStatus) {
        let log = node.log().statistics();
        raise(&self.log.syncs, log.syncs_total);
        raise(&self.log.sync_seconds, log.sync_time_total.as_secs_f64());
        self.log.sync_seconds_max.set(log.sync_time_max.as_secs_f64());
        raise(&self.log.records, log.records_total);
        raise(&self.log.entries, log.entries_total);
        raise(&self.log.bytes, log.bytes_total);
        self.log.segments.set(signed(log.segments as u64));
        self.log.queue_bytes.set(signed(log.queue_bytes));
        self.log.room_bytes.set(signed(status.log.room_bytes));
        self.log.space_refused.set(i64::from(status.log.space_refused));
    }

    fn take_sealing(&self, status: &SealingStatus) {
        self.sealing.sessions.reset();
        for (key, sessions) in &status.sessions {
            self.sealing.sessions.with_label_values(&[key.as_str()]).set(signed(*sessions));
        }
        self.sealing.waiting.set(signed(status.waiting));
        self.sealing.is_done.set(i64::from(status.is_done));
        raise(&self.sealing.recast, status.recast_total);
    }

    /// Every replica counts what its shard creates. Only the leader's count is told, so that the nodes' can be added.
    fn take_created(&self, node: &RegionNode, topology: &Topology) {
        let mut before = self.created_before.lock();
        for (shard, place) in &topology.shards {
            for (namespace, total) in node.sessions(*shard).iter().flat_map(|sessions| sessions.created_in()) {
                let new = total.saturating_sub(before.insert((*shard, namespace), total).unwrap_or(0));
                if place.leader == Some(topology.this_node) {
                    self.sessions_created.with_label_values(&[name_of(topology, namespace).as_str()]).inc_by(new);
                }
            }
        }
    }

    fn take_sessions(&self, node: &RegionNode) {
        self.sessions.reset();
        self.session_bytes.reset();
        self.migration_phase.reset();
        self.migration_behind.reset();
        let topology = node.topology();
        self.take_created(node, &topology);
        for namespace in topology.region.namespaces.values() {
            if let Some(migration) = &namespace.policy.moving.migration {
                let phase = i64::from(migration.phase.number());
                self.migration_phase.with_label_values(&[namespace.name.as_str()]).set(phase);
            }
        }
        // Only the shards that this node leads, so that the sum over all nodes counts each session once.
        let led = topology.shards.iter().filter(|(_, place)| place.leader == Some(topology.this_node));
        for (shard, sessions) in led.filter_map(|(shard, _)| Some((shard, node.sessions(*shard)?))) {
            let shard = shard.0.to_string();
            let behind = sessions.audit(|state| state.usage(NOTES).sessions);
            if behind > 0 {
                self.migration_behind.with_label_values(&[shard.as_str()]).set(signed(behind));
            }
            for (namespace, usage) in sessions.usages() {
                let name = name_of(&topology, namespace);
                let labels = [name.as_str(), shard.as_str()];
                self.sessions.with_label_values(&labels).set(signed(usage.sessions));
                self.session_bytes.with_label_values(&labels).set(signed(usage.bytes));
            }
        }
    }
}

/// The name of a namespace, or its number if it was dropped.
fn name_of(topology: &Topology, namespace: NamespaceId) -> String {
    let known = topology.region.namespaces.get(&namespace);
    known.map_or_else(|| namespace.0.to_string(), |namespace| namespace.name.clone())
}
