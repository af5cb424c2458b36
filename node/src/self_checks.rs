//! A node watches its own files and memory, and reports both as metrics. It also checks for duplicate ids.

use crate::{config::NodeConfig, rebuild::RebuildNote};
use prometheus::{IntGauge, Registry};
use sojourn_cluster::{
    cleanup::duplicate_ids::DuplicateIdCheck, node::RegionNode, pipeline::memory_guard::MemoryGuard,
};
use sojourn_storage::env::memory_bytes;
use std::time::Duration;
use tokio::{task::JoinSet, time::sleep};

/// How often memory is measured.
const MEASURE_EVERY: Duration = Duration::from_millis(200);

/// The pause between two scrubs. The first begins when the node is ready.
const SCRUB_PAUSE: Duration = Duration::from_secs(60 * 60);

/// Starts the checks, which run until the result is dropped.
///
/// # Errors
/// There are such metrics already.
pub fn start(node: &RegionNode, config: &NodeConfig, registry: &Registry) -> anyhow::Result<JoinSet<()>> {
    let gauge = |name: &str, help: &str| -> anyhow::Result<IntGauge> {
        let gauge = IntGauge::new(name, help)?;
        registry.register(Box::new(gauge.clone()))?;
        Ok(gauge)
    };
    let limit_bytes = config.total_memory_bytes();
    gauge("memory_limit_bytes", "Memory that the process may use.")?.set(limit_bytes.cast_signed());
    let full = gauge("memory_full", "Whether the region refuses new sessions because this node is low on memory.")?;
    let corrupt =
        gauge("storage_corrupt", "Whether the node has found corruption in its files and is not rebuilt yet.")?;
    let scrubbed = gauge(
        "last_scrub_timestamp_seconds",
        "When the node last finished verifying its files; 0 if not since it started.",
    )?;
    gauge(
        "last_rebuild_timestamp_seconds",
        "When the node last replaced corrupt files with its peers' data; 0 if never.",
    )?
    .set(seconds(RebuildNote::read(&config.data_dir).at_ms));
    let mut tasks = JoinSet::new();
    tasks.spawn(measure(node.clone(), limit_bytes, full, corrupt));
    tasks.spawn(scrub(node.clone(), scrubbed));
    node.host.until_handover.spawn(DuplicateIdCheck::new(node.store.clone()));
    Ok(tasks)
}

async fn measure(node: RegionNode, limit_bytes: u64, full: IntGauge, corrupt: IntGauge) {
    let mut guard = MemoryGuard::new(limit_bytes);
    loop {
        full.set(guard.check(&node.store, &node.storage, memory_bytes()).into());
        corrupt.set(node.host.env().corruption.reason().is_some().into());
        sleep(MEASURE_EVERY).await;
    }
}

async fn scrub(node: RegionNode, scrubbed: IntGauge) {
    node.until_ready().await;
    loop {
        match node.storage.scrub().await {
            Ok(()) => scrubbed.set(seconds(node.host.env().clock.wall_ms())),
            Err(error) => tracing::warn!(%error, "cannot verify this node's files"),
        }
        sleep(SCRUB_PAUSE).await;
    }
}

fn seconds(ms: u64) -> i64 {
    (ms / 1_000).cast_signed()
}
