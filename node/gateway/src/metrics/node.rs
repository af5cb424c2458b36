//! The node's state at the time of a scrape: groups, log, sessions, process.

use super::{
    maker::{Maker, signed},
    process::Process,
};
use parking_lot::Mutex;
use prometheus::{Counter, IntCounterVec};
use sojourn_cluster::{
    backend::{Backend, Topology},
    node::RegionNode,
    rpc::messages::status::{LogFigures, NodeStatus, SealingStatus},
};
use sojourn_core::{NamespaceId, ShardId, lease::Connectivity, migration::NOTES};
use sojourn_storage::log::LogStatistics;
use std::{collections::BTreeMap, sync::atomic::Ordering};

/// The counters that last from one scrape to the next, because their sources do not only grow.
pub struct Totals {
    /// The system says 0 when it cannot be asked.
    cpu_seconds: Counter,
    created: IntCounterVec,
    /// How many each shard had created in each namespace at the last scrape.
    created_before: Mutex<BTreeMap<(ShardId, NamespaceId), u64>>,
}

impl Totals {
    pub fn new(make: &Maker<'_>) -> prometheus::Result<Self> {
        let help = "Sessions created with this region as their home, counted while this node led their shard.";
        Ok(Self {
            cpu_seconds: make.seconds("process_cpu_seconds_total", "Total user and system CPU time, in seconds.")?,
            created: make.counters("sessions_created_total", &["namespace"], help)?,
            created_before: Mutex::default(),
        })
    }

    fn add(&self, process: &Process, node: Option<&RegionNode>) {
        // Locked for both counters, so that two scrapes do not add the same.
        let mut before = self.created_before.lock();
        self.cpu_seconds.inc_by((process.cpu_seconds - self.cpu_seconds.get()).max(0.0));
        let Some(node) = node else { return };
        let topology = node.store.topology();
        // Every replica counts what its shard creates. Only the leader's count is told, so that the nodes' can be added.
        for (shard, place) in &topology.shards {
            for (namespace, total) in node.host.sessions(*shard).iter().flat_map(|sessions| sessions.created_in()) {
                let new = total.saturating_sub(before.insert((*shard, namespace), total).unwrap_or(0));
                if place.leader == Some(topology.this_node) {
                    self.created.with_label_values(&[name_of(&topology, namespace)]).inc_by(new);
                }
            }
        }
    }
}

/// Measures the process and its node. Before that has started, its metrics are 0, and those with labels are missing.
pub fn measure(make: &Maker<'_>, totals: &Totals, node: Option<&RegionNode>) -> prometheus::Result<()> {
    let process = Process::read();
    totals.add(&process, node);
    make.gauge("process_resident_memory_bytes", "Resident memory size, in bytes.")?.set(signed(process.memory_bytes));
    make.gauge("process_open_fds", "Open files and sockets.")?.set(signed(process.open_files));
    make.gauge("process_threads", "Threads.")?.set(signed(process.threads));

    let status = node.map(|node| node.reporter.node_status());
    let statistics = node.map(|node| node.storage.log().statistics()).unwrap_or_default();
    state(make, node, status.as_ref())?;
    log(make, &statistics, status.as_ref().map(|status| status.log).unwrap_or_default())?;
    if let Some((node, status)) = node.zip(status.as_ref()) {
        groups(make, status)?;
        sessions(make, node)?;
    }
    sealing(make, &status.map(|status| status.sealing).unwrap_or_default())
}

fn state(make: &Maker<'_>, node: Option<&RegionNode>, status: Option<&NodeStatus>) -> prometheus::Result<()> {
    let is_isolated = node.is_some_and(|node| node.host.connectivity() == Connectivity::Isolated);
    let is_ready = status.is_some_and(|status| status.ready) && !is_isolated;
    make.gauge("ready", "Whether the node can serve sessions.")?.set(is_ready.into());
    let has_waiver = node.is_some_and(|node| node.host.leases().has_waiver());
    make.gauge("serving_in_isolation", "Whether the node serves its region's sessions without a lease.")?
        .set(has_waiver.into());

    let busy = f64::from(status.and_then(|status| status.busy_permille).unwrap_or(0)) / 1_000.0;
    make.number("node_busy_ratio", "Fraction of its CPU capacity that the node used in the last minute.")?.set(busy);

    let ahead_ms = status.and_then(|status| status.clock_ahead_ms).unwrap_or(0);
    let help = "Clock offset from the other nodes; positive if ahead. A node that is more than one second off does not \
                lead any group.";
    make.number("clock_ahead_seconds", help)?.set(ahead_ms as f64 / 1_000.0);

    let nodes = signed(node.map_or(0, |node| node.store.region().members.len() as u64));
    make.gauge("region_nodes", "Nodes in the region, including those that are down.")?.set(nodes);

    let wanted = status.and_then(|status| status.advice).map_or(0, |advice| advice.wanted);
    let help = "Recommended number of nodes for the region. Reported by the system group's leader; 0 on other nodes.";
    make.gauge("region_nodes_wanted", help)?.set(wanted.into());

    let mended = node.map_or(0, |node| node.reporter.repaired_copies().load(Ordering::Relaxed));
    let help = "Remote replicas that had diverged from their primary region and were repaired.";
    make.counter("copies_mended_total", help)?.inc_by(mended);
    Ok(())
}

fn log(make: &Maker<'_>, log: &LogStatistics, room: LogFigures) -> prometheus::Result<()> {
    make.counter("log_syncs_total", "Write-ahead log fsyncs; each makes one batch durable.")?.inc_by(log.syncs_total);
    make.seconds("log_sync_seconds_total", "Total time spent in write-ahead log fsyncs.")?
        .inc_by(log.sync_time_total.as_secs_f64());
    make.number("log_sync_seconds_max", "Longest write-ahead log fsync since the node started.")?
        .set(log.sync_time_max.as_secs_f64());
    make.counter("log_records_total", "Records synced to the write-ahead log.")?.inc_by(log.records_total);
    make.counter("log_entries_total", "Raft entries synced to the write-ahead log.")?.inc_by(log.entries_total);
    make.counter("log_written_bytes_total", "Bytes written to the write-ahead log.")?.inc_by(log.bytes_total);
    make.gauge("log_segments", "Write-ahead log segments that hold records.")?.set(signed(log.segments as u64));
    make.gauge("log_queue_bytes", "Bytes queued for the write-ahead log and not yet synced.")?
        .set(signed(log.queue_bytes));
    make.gauge("log_room_bytes", "Bytes that can still be appended to the write-ahead log.")?
        .set(signed(room.room_bytes));
    let help = "Whether the write-ahead log cannot grow because the disk is full or limits.log_bytes_max is reached.";
    make.gauge("log_space_refused", help)?.set(room.space_refused.into());
    Ok(())
}

fn groups(make: &Maker<'_>, status: &NodeStatus) -> prometheus::Result<()> {
    let is_leader = make.gauges("raft_is_leader", &["group"], "Whether this node leads the group.")?;
    let is_led = make.gauges(
        "raft_has_leader",
        &["group"],
        "Whether this node knows a leader of the Raft group that has a quorum.",
    )?;
    let term = make.gauges("raft_term", &["group"], "Current Raft term.")?;
    let applied =
        make.gauges("raft_applied_index", &["group"], "Index of the last Raft entry applied on this node.")?;
    let lag =
        make.gauges("raft_unapplied_entries", &["group"], "Raft entries on this node that are not yet applied.")?;
    for (name, group) in &status.replicas {
        let label = [name.to_string()];
        is_leader.with_label_values(&label).set(i64::from(group.leader == Some(group.node)));
        is_led.with_label_values(&label).set(i64::from(group.is_led()));
        term.with_label_values(&label).set(signed(group.term));
        applied.with_label_values(&label).set(signed(group.applied.unwrap_or(0)));
        let behind = group.last.unwrap_or(0).saturating_sub(group.applied.unwrap_or(0));
        lag.with_label_values(&label).set(signed(behind));
    }
    Ok(())
}

fn sessions(make: &Maker<'_>, node: &RegionNode) -> prometheus::Result<()> {
    let topology = node.store.topology();
    let help = "Migration phase, 1 to 5, of each namespace that is migrating from or to another store.";
    let phase = make.gauges("migration_phase", &["namespace"], help)?;
    for namespace in topology.region.namespaces.values() {
        if let Some(migration) = &namespace.policy.moving.migration {
            phase.with_label_values(&[&namespace.name]).set(migration.phase.number().into());
        }
    }

    let count =
        make.gauges("sessions", &["namespace", "shard"], "Live sessions in the shards that this node leads.")?;
    let bytes = make.gauges(
        "session_bytes",
        &["namespace", "shard"],
        "Total size of the live sessions in the shards that this node leads.",
    )?;
    let help = "Sessions waiting to be written to the migration's old store, in the shards that this node leads.";
    let behind = make.gauges("migration_behind_sessions", &["shard"], help)?;
    // Only the shards that this node leads, so that the sum over all nodes counts each session once.
    let led = topology.shards.iter().filter(|(_, place)| place.leader == Some(topology.this_node));
    for (shard, sessions) in led.filter_map(|(shard, _)| Some((shard.0.to_string(), node.host.sessions(*shard)?))) {
        let noted = sessions.audit(|state| state.usage(NOTES).sessions);
        if noted > 0 {
            behind.with_label_values(&[&shard]).set(signed(noted));
        }
        for (namespace, usage) in sessions.usages() {
            let labels = [&name_of(&topology, namespace), &shard];
            count.with_label_values(&labels).set(signed(usage.sessions));
            bytes.with_label_values(&labels).set(signed(usage.bytes));
        }
    }
    Ok(())
}

fn sealing(make: &Maker<'_>, status: &SealingStatus) -> prometheus::Result<()> {
    let help = "Sessions encrypted with the key, in the shards that this node leads, as of the last count.";
    let sealed = make.gauges("sealed_sessions", &["key"], help)?;
    for (key, sessions) in &status.sessions {
        sealed.with_label_values(&[key]).set(signed(*sessions));
    }
    let help = "Sessions that could not be converted to their namespace's encryption and compression settings, in the \
                shards that this node leads.";
    make.gauge("resealing_waiting_sessions", help)?.set(signed(status.waiting));
    let help =
        "Whether all sessions in the shards that this node leads are stored as their namespace's settings require.";
    make.gauge("resealing_done", help)?.set(status.is_done.into());
    let help = "Sessions re-encrypted or otherwise rewritten to match their namespace's settings.";
    make.counter("resealed_sessions_total", help)?.inc_by(status.recast_total);
    Ok(())
}

/// The name of a namespace, or its number if it was dropped.
fn name_of(topology: &Topology, namespace: NamespaceId) -> String {
    let known = topology.region.namespaces.get(&namespace);
    known.map_or_else(|| namespace.0.to_string(), |namespace| namespace.name.clone())
}
