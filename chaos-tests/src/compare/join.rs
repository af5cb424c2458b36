//! What writes notice of a fourth node that joins: replicas move to it by snapshot while a steady load goes on.
//!
//! The load is a third of what the region can do, and open: a write that has to wait counts from when it was due.

use super::{Plan, rates::fill};
use crate::{
    load::{DELAYED_MS, Delays, Going, Keys, Load, Operation, steady},
    peers::{Servers, Store},
};
use anyhow::{Context, bail};
use serde::Serialize;
use sojourn_admin::api::Status;
use sojourn_test_kit::{Usage, client::admin::is_spread, cluster::Region, forget_peak};
use std::{
    ops::Range,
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
pub(super) const JOIN_MAX: Duration = Duration::from_secs(1_800);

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
    let load = Load::new(Operation::Update, Keys::Uniform(0..plan.sessions_held), VALUE_BYTES, CONNECTIONS);
    let writes_per_s = (load.run(&running.target, plan.turn(), || {})?.rate() * LOAD_PART).max(WRITES_PER_S_MIN);
    let load = steady(running.target.clone(), load, writes_per_s)?;
    let Servers::Region(region) = &mut running.servers else { bail!("Sojourn runs as a region") };
    let joined = watch(region, &load, plan);
    let joined = joined.with_context(|| running.tails());
    // What became of the load says more than what became of the waiting for it.
    let (done, Watched { begun, added, spread, grown_bytes_max, stored_bytes }) = (load.end()?, joined?);
    let (before, joining) = (Delays::of(&done, begun, added)?, Delays::of(&done, added, spread)?);
    let (sessions, seconds) = (plan.sessions_held, (spread - added).as_secs_f64());
    let took = |writes: Delays| {
        format!("p50 {:.1} ms, p99 {:.1} ms, at most {:.1} ms", writes.p50_ms, writes.p99_ms, writes.max_ms)
    };
    tell(&format!(
        "sojourn: a node joined in {seconds:.1} s; {writes_per_s:.0} writes/s took {}, before it {}; {} took longer than \
         {DELAYED_MS} ms, {} before it",
        took(joining),
        took(before),
        joining.over_50_ms,
        before.over_50_ms,
    ));
    Ok(Join {
        sessions,
        value_bytes: VALUE_BYTES,
        writes_per_s,
        before,
        joining,
        seconds,
        stored_bytes,
        grown_bytes_max,
    })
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
    for node in region.nodes() {
        forget_peak(node.child()?.id())?;
    }
    let before = usages(region)?;
    let position = region.nodes().len();
    let Range { start: added, end: spread } = add_node(region, load)?;
    let after = usages(region)?;
    let grown = before.iter().zip(&after);
    let grown = grown.map(|(before, after)| after.resident_bytes_peak.saturating_sub(before.resident_bytes));
    let grown_bytes_max = grown.max().unwrap_or_default();
    Ok(Watched { begun, added, spread, grown_bytes_max, stored_bytes: region.nodes()[position].stored_bytes()? })
}

/// Adds a node. Returns the time from its start until replicas and leaders are spread over all nodes.
pub(super) fn add_node(region: &mut Region, load: &Going) -> anyhow::Result<Range<Instant>> {
    let added = Instant::now();
    let position = region.add_node()?;
    let has_joined = |status: &Status| status.members.len() > position && is_spread(status);
    region.until("replicas and leads on the new node", JOIN_MAX, |status| load.has_failed() || has_joined(status))?;
    Ok(added..Instant::now())
}

fn usages(region: &Region) -> anyhow::Result<Vec<Usage>> {
    region.nodes().iter().map(|node| Ok(node.child()?.usage()?)).collect()
}
