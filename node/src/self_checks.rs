//! A node watches its own files and memory, and reports both as metrics. It also checks for duplicate ids.

use crate::{config::NodeConfig, rebuild::RebuildNote};
use prometheus::{IntGauge, Registry};
use sojourn_cluster::{
    cleanup::duplicate_ids::DuplicateIdCheck,
    controller::{Controller, Next, Schedule, StepResult},
    host::{Host, storage::LocalStorage},
    node::RegionNode,
    pipeline::{memory_guard::MemoryGuard, store::Store},
};
use sojourn_storage::env::{machine_memory_bytes, memory_bytes};
use std::{sync::Arc, time::Duration};

/// How often memory is measured.
const MEASURE_EVERY: Duration = Duration::from_millis(200);

/// The limit is read once in so many measurements, because that takes some forty system calls.
const STEPS_PER_LIMIT: u32 = 5;

/// The pause between two scrubs. The first begins when the node is ready.
const SCRUB_PAUSE: Duration = Duration::from_secs(60 * 60);

/// Starts the checks, which run until the node stops.
///
/// # Errors
/// There are such metrics already.
pub fn start(node: &RegionNode, config: &NodeConfig, registry: &Registry) -> anyhow::Result<()> {
    let gauge = |name: &str, help: &str| -> anyhow::Result<IntGauge> {
        let gauge = IntGauge::new(name, help)?;
        registry.register(Box::new(gauge.clone()))?;
        Ok(gauge)
    };
    let limit_bytes = config.total_memory_bytes();
    let limit = gauge("memory_limit_bytes", "Memory that the process may use.")?;
    limit.set(limit_bytes.cast_signed());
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
    let RegionNode { host, store, storage, .. } = node.clone();
    let (controllers, guard) = (&node.host.until_handover, MemoryGuard::new(limit_bytes));
    controllers.spawn(Scrub { host: host.clone(), storage: storage.clone(), scrubbed });
    controllers.spawn(DuplicateIdCheck::new(store.clone()));
    controllers.spawn(MemoryCheck {
        host,
        store,
        storage,
        guard,
        configured_bytes: config.total_memory_bytes_max.unwrap_or(u64::MAX),
        limit,
        full,
        corrupt,
        steps: 0,
    });
    Ok(())
}

/// Feeds the memory guard, and keeps the gauges of the node's own health current.
struct MemoryCheck {
    host: Arc<Host>,
    store: Store,
    storage: Arc<LocalStorage>,
    guard: MemoryGuard,
    configured_bytes: u64,
    limit: IntGauge,
    full: IntGauge,
    corrupt: IntGauge,
    steps: u32,
}

impl Controller for MemoryCheck {
    const NAME: &'static str = "memory_guard";

    fn schedule(&self) -> Schedule {
        Schedule::every(MEASURE_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        // A container can be resized while it runs.
        if self.steps == 0 {
            let limit_bytes = machine_memory_bytes().min(self.configured_bytes);
            self.guard.set_limit(limit_bytes);
            self.limit.set(limit_bytes.cast_signed());
        }
        self.steps = (self.steps + 1) % STEPS_PER_LIMIT;
        let mut used_bytes = memory_bytes();
        if self.guard.is_tight(used_bytes) {
            return_freed_memory();
            used_bytes = memory_bytes();
        }
        self.full.set(self.guard.check(&self.store, &self.storage, used_bytes).into());
        self.corrupt.set(self.host.env().corruption.reason().is_some().into());
        Ok(Next::Scheduled)
    }
}

/// The allocator would keep it for a while, during which it counts as used.
fn return_freed_memory() {
    mimalloc::collect(true);
}

/// Verifies the node's files.
struct Scrub {
    host: Arc<Host>,
    storage: Arc<LocalStorage>,
    scrubbed: IntGauge,
}

impl Controller for Scrub {
    const NAME: &'static str = "scrub";

    fn schedule(&self) -> Schedule {
        Schedule::every(SCRUB_PAUSE).long_running()
    }

    async fn start(&mut self) {
        self.host.until_ready().await;
    }

    async fn step(&mut self) -> StepResult {
        self.storage.scrub().await?;
        self.scrubbed.set(seconds(self.host.env().clock.wall_ms()));
        Ok(Next::Scheduled)
    }

    fn on_new_error(&self, error: &str) {
        tracing::warn!(%error, "cannot verify this node's files");
    }
}

fn seconds(ms: u64) -> i64 {
    (ms / 1_000).cast_signed()
}
