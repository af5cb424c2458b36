//! Memory per session, each with a lifetime.

use super::{Plan, rates::fill};
use crate::peers::Store;
use serde::Serialize;

/// What one store needs for a session.
#[derive(Clone, Debug, Serialize)]
pub struct Memory {
    /// Which store.
    pub store: &'static str,
    /// How many sessions it held.
    pub sessions: u64,
    /// The size of each session's value.
    pub value_bytes: usize,
    /// Resident bytes of one server that the sessions added, per session.
    pub bytes_per_session: f64,
    /// Sessions written per second meanwhile.
    pub creates_per_s: f64,
}

pub(super) fn run(plan: &Plan) -> anyhow::Result<Vec<Memory>> {
    let in_memory = |store: &&Store| matches!(store, Store::Sojourn | Store::RedisAlone);
    plan.stores.iter().filter(in_memory).map(|store| measure(*store, plan)).collect()
}

fn measure(store: Store, plan: &Plan) -> anyhow::Result<Memory> {
    let running = store.start(&plan.place, false)?;
    let before = running.usage()?.resident_bytes as f64;
    let filled = fill(&running, plan.memory_value_bytes, plan.sessions_held)?;
    let added = running.usage()?.resident_bytes as f64 - before;
    let servers = running.processes().len() as f64;
    Ok(Memory {
        store: store.name(),
        sessions: plan.sessions_held,
        value_bytes: plan.memory_value_bytes,
        bytes_per_session: added / servers / plan.sessions_held as f64,
        creates_per_s: filled.rate(),
    })
}
