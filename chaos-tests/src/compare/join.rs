//! What writes notice of a fourth node that joins: replicas move to it by snapshot while a steady load goes on.
//!
//! The load is a third of what the region can do, and open: a write that has to wait counts from when it was due.

use super::{Plan, rates::FILLING_CONNECTIONS};
use crate::load::{Delays, Going, Keys, Load, Operation, Target, fill, steady};
use serde::Serialize;
use sojourn_admin::api::Status;
use sojourn_test_kit::{
    Usage,
    client::admin::is_spread,
    cluster::{Node, Region},
    forget_peak,
};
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

pub(super) fn measure(region: &mut Region, plan: &Plan) -> anyhow::Result<Join> {
    // A node gets no sessions from a shard that has them all: the three nodes that it is on are enough.
    region.spread(JOIN_MAX)?;
    let (target, sessions) = (Target::of(region), plan.sessions_held);
    fill(&target, 0..sessions, VALUE_BYTES, FILLING_CONNECTIONS)?;
    let load = Load::new(Operation::Update, Keys::Uniform(0..sessions), VALUE_BYTES, CONNECTIONS);
    let writes_per_s = (load.run(&target, plan.turn(), || {})?.rate() * LOAD_PART).max(WRITES_PER_S_MIN);
    Join::under(load, writes_per_s, region, sessions, [SETTLING, plan.measured.mul_f64(BEFORE_TIMES)])
}

impl Join {
    /// Adds a node to a region with so many sessions, after a steady load has settled and then has been watched.
    pub(crate) fn under(
        load: Load,
        writes_per_s: f64,
        region: &mut Region,
        sessions: u64,
        [settling, watched]: [Duration; 2],
    ) -> anyhow::Result<Self> {
        let load = steady(Target::of(region), load, writes_per_s)?;
        sleep(settling);
        let begun = Instant::now();
        sleep(watched);
        let (used, position) =
            (region.nodes().iter().map(usage_from_now).collect::<anyhow::Result<Vec<_>>>(), region.nodes().len());
        let joined = add_node(region, &load);
        // What became of the load says more than what became of the waiting for it.
        let (done, used, Range { start: added, end: spread }) = (load.end()?, used?, joined?);
        let mut grown_bytes_max = 0;
        for (before, node) in used.iter().zip(region.nodes()) {
            let peak = node.child()?.usage()?.resident_bytes_peak;
            grown_bytes_max = grown_bytes_max.max(peak.saturating_sub(before.resident_bytes));
        }
        Ok(Self {
            sessions,
            value_bytes: VALUE_BYTES,
            writes_per_s,
            before: Delays::of(&done, begun, added)?,
            joining: Delays::of(&done, added, spread)?,
            seconds: (spread - added).as_secs_f64(),
            stored_bytes: region.nodes()[position].stored_bytes()?,
            grown_bytes_max,
        })
    }
}

/// Adds a node. Returns the time from its start until replicas and leaders are spread over all nodes.
pub(super) fn add_node(region: &mut Region, load: &Going) -> anyhow::Result<Range<Instant>> {
    let added = Instant::now();
    let position = region.add_node()?;
    let has_joined = |status: &Status| status.members.len() > position && is_spread(status);
    region.until("replicas and leads on the new node", JOIN_MAX, |status| load.has_failed() || has_joined(status))?;
    Ok(added..Instant::now())
}

/// What a node uses now. Its peak counts from here on.
fn usage_from_now(node: &Node) -> anyhow::Result<Usage> {
    forget_peak(node.child()?.id())?;
    Ok(node.child()?.usage()?)
}
