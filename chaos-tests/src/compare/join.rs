//! What writes notice of a fourth node that joins: replicas move to it by snapshot while a steady load goes on.
//!
//! The load is a third of what the region can do, and open: a write that has to wait counts from when it was due.

use super::{Plan, rates::fill};
use crate::{
    admin::is_spread,
    load::{DELAYED_MS, Delays, Going, Keys, Load, Operation, steady},
    peers::{Servers, Store},
    process::{Region, Usage, forget_peak},
};
use anyhow::{Context, bail};
use serde::Serialize;
use sojourn_gateway::http::api::Status;
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

const VALUE_BYTES: usize = 1024;

/// So many that a write hardly ever waits for a connection: whoever sends it does not wait for the others either.
const CONNECTIONS: usize = 256;

/// The steady load's part of what the region can do.
const LOAD_PART: f64 = 1.0 / 3.0;

/// However slow the machine was while that was measured: without writes there is nothing to watch.
const WRITES_PER_S_MIN: f64 = 10.0;

/// What is not measured of the steady load: its first writes find cold connections.
const SETTLING: Duration = Duration::from_secs(1);

/// How many times as long as other loads the steady one is watched before the node comes: long enough that each shard is
/// written to the engine once.
const BEFORE_TIMES: f64 = 3.0;

/// The longest that joining may take.
const JOIN_MAX: Duration = Duration::from_secs(600);

/// One joining.
#[derive(Clone, Debug, Serialize)]
pub struct Join {
    /// How many sessions the region held.
    pub sessions: u64,
    /// Their size.
    pub value_bytes: usize,
    /// Writes that were due in a second.
    pub writes_per_s: f64,
    /// Writes before the node came.
    pub before: Delays,
    /// Writes from then until replicas and leads were spread over all nodes.
    pub joining: Delays,
    /// How long that took.
    pub seconds: f64,
    /// What the new node's engine then took on the disk.
    pub stored_bytes: u64,
    /// The most that the memory of any of the other nodes grew meanwhile.
    pub grown_bytes_max: u64,
}

pub(super) fn run(plan: &Plan, tell: &mut dyn FnMut(&str)) -> anyhow::Result<Join> {
    let mut running = Store::Sojourn.start(&plan.place, false)?;
    let Servers::Region(region) = &running.servers else { bail!("Sojourn runs as a region") };
    // A node gets no sessions from a shard that has them all: the three nodes that it is on are enough.
    region.spread(JOIN_MAX).with_context(|| running.tails())?;
    fill(&running, VALUE_BYTES, plan.sessions_held)?;
    let load = Load::new(Operation::Update, Keys::Uniform(plan.sessions_held), VALUE_BYTES, CONNECTIONS);
    let writes_per_s = (load.run(&running.target, plan.turn(), || {})?.rate() * LOAD_PART).max(WRITES_PER_S_MIN);
    let load = steady(running.target.clone(), load, writes_per_s)?;
    let Servers::Region(region) = &mut running.servers else { bail!("Sojourn runs as a region") };
    let joined = watch(region, &load, plan);
    let joined = joined.with_context(|| running.tails());
    // What became of the load says more than what became of the waiting for it.
    let (done, Watched { begun, added, spread, grown_bytes_max, stored_bytes }) = (load.end()?, joined?);
    let join = Join {
        sessions: plan.sessions_held,
        value_bytes: VALUE_BYTES,
        writes_per_s,
        before: Delays::of(&done, begun, added)?,
        joining: Delays::of(&done, added, spread)?,
        seconds: (spread - added).as_secs_f64(),
        stored_bytes,
        grown_bytes_max,
    };
    tell(&format!(
        "sojourn: a node joined in {:.1} s; {:.0} writes/s took p50 {:.1} ms, p99 {:.1} ms, at most {:.1} ms, before it p50 \
         {:.1} ms, p99 {:.1} ms, at most {:.1} ms; {} took longer than {DELAYED_MS} ms, {} before it",
        join.seconds,
        join.writes_per_s,
        join.joining.p50_ms,
        join.joining.p99_ms,
        join.joining.max_ms,
        join.before.p50_ms,
        join.before.p99_ms,
        join.before.max_ms,
        join.joining.over_50_ms,
        join.before.over_50_ms,
    ));
    Ok(join)
}

/// When what happened, and what it cost the nodes.
struct Watched {
    begun: Instant,
    added: Instant,
    spread: Instant,
    grown_bytes_max: u64,
    stored_bytes: u64,
}

fn watch(region: &mut Region, load: &Going, plan: &Plan) -> anyhow::Result<Watched> {
    sleep(SETTLING);
    let begun = Instant::now();
    sleep(plan.measured.mul_f64(BEFORE_TIMES));
    let before = forget_peaks(region)?;
    let added = Instant::now();
    let position = region.add_node()?;
    let has_joined = |status: &Status| status.members.len() > position && is_spread(status);
    region.until("replicas and leads on the new node", JOIN_MAX, |status| load.has_failed() || has_joined(status))?;
    let spread = Instant::now();
    let after = usages(region)?;
    let grown = before.iter().zip(&after);
    let grown = grown.map(|(before, after)| after.resident_bytes_peak.saturating_sub(before.resident_bytes));
    let grown_bytes_max = grown.max().unwrap_or_default();
    Ok(Watched { begun, added, spread, grown_bytes_max, stored_bytes: region.nodes()[position].stored_bytes()? })
}

fn usages(region: &Region) -> anyhow::Result<Vec<Usage>> {
    region.nodes().iter().map(|node| Ok(node.child()?.usage()?)).collect()
}

/// What the nodes use; their peaks are of what comes after.
fn forget_peaks(region: &Region) -> anyhow::Result<Vec<Usage>> {
    for node in region.nodes() {
        forget_peak(node.child()?.id())?;
    }
    usages(region)
}
