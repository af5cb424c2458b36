//! Which home regions cannot be served at the moment, but probably soon. Nobody waits for an outage that needs an operator.

use crate::{routing::rounds, rpc::directory::RegionDirectory};
use parking_lot::Mutex;
use sojourn_consensus::peers::RemoteRoster;
use sojourn_core::{
    NodeId, RegionId,
    control::{ControlState, Region},
    lease::renewal_ms,
};
use std::time::Duration;
use tokio::{sync::Semaphore, time::Instant};

/// The most requests that wait on one node.
const WAITING_MAX: usize = 4_096;

/// How late a region's heartbeat may be before the region counts as silent.
const LATE_MAX: Duration = Duration::from_millis(400);

/// After this long, a failover that is due or has begun counts as stuck.
const FAILOVER_MAX: Duration = Duration::from_secs(10);

/// How long it may take until all shards and regions act on a completed failover.
const SETTLED_AFTER: Duration = Duration::from_secs(2);

/// The longest wait for the key leases of a silent region.
const KEY_LEASES_MAX: Duration = Duration::from_millis(3_200);

pub(in crate::pipeline::route) struct Outages {
    pub(super) waiting: Semaphore,
    /// The last change of primaries, and when a request first saw it.
    last_change: Mutex<Option<(u64, Instant)>>,
}

impl Default for Outages {
    fn default() -> Self {
        Self { waiting: Semaphore::new(WAITING_MAX), last_change: Mutex::default() }
    }
}

impl Outages {
    /// Whether a home region is being handed over, or its primary is silent and would be failed over.
    pub(super) fn affect(&self, home: &Region, world: &ControlState, directory: &RegionDirectory) -> bool {
        if home.handover().is_some() {
            return !world.is_heirless(home) && self.changed_within(world, FAILOVER_MAX);
        }
        let silent = silent_after(world, directory)..Duration::from_millis(world.failover.lease_ms) + FAILOVER_MAX;
        let is_lost = |primary: RegionId| {
            silent.contains(&directory.silent_nodes.silence_of(primary)) && world.is_automatic(primary)
        };
        world.has_grantors() && home.holders().into_iter().any(is_lost)
    }

    /// Whether a failover has only just completed.
    pub(super) fn are_settling(&self, world: &ControlState) -> bool {
        world.last_change_of_hands > 0 && self.changed_within(world, SETTLED_AFTER)
    }

    fn changed_within(&self, world: &ControlState, time: Duration) -> bool {
        let mut last = self.last_change.lock();
        last.take_if(|(change, _)| *change != world.last_change_of_hands);
        last.get_or_insert_with(|| (world.last_change_of_hands, Instant::now())).1.elapsed() < time
    }
}

/// It outlasts the start of a relay: the timeout of a probe, and the longer way.
fn silent_after(world: &ControlState, directory: &RegionDirectory) -> Duration {
    Duration::from_millis(renewal_ms(world.failover.lease_ms)) + LATE_MAX.max(directory.round_trip() * 9 / 4)
}

/// Whether a region is not known to be silent, and would be failed over if it were.
pub(super) fn seems_healthy(region: RegionId, world: &ControlState, directory: &RegionDirectory) -> bool {
    world.has_grantors()
        && world.is_automatic(region)
        && directory.silent_nodes.silence_of(region) < silent_after(world, directory)
}

/// Whether a region has only just fallen silent. Its key leases are waited out, even if it is nobody's primary, as when it flaps.
pub(super) fn delays_lookups(region: RegionId, world: &ControlState, directory: &RegionDirectory) -> bool {
    fell_silent_within(KEY_LEASES_MAX, region, world, directory)
}

/// Whether it is too early for any lookup to go on without that region. One that has been failed over may be left out sooner.
pub(super) fn blocks_lookups(region: RegionId, world: &ControlState, directory: &RegionDirectory) -> bool {
    world.regions.values().any(|home| home.holders().contains(&region))
        && fell_silent_within(rounds::SILENT_AFTER, region, world, directory)
}

fn fell_silent_within(time: Duration, region: RegionId, world: &ControlState, directory: &RegionDirectory) -> bool {
    world.has_grantors()
        && world.is_automatic(region)
        && (silent_after(world, directory)..time).contains(&directory.silent_nodes.silence_of(region))
}

/// Whether most nodes of a home region's primary are down or stalled. It may still answer, so only shared connections avoid it.
pub(super) fn cannot_commit(home: &Region, world: &ControlState, directory: &RegionDirectory) -> bool {
    let (contacts, late) = (&directory.silent_nodes, silent_after(world, directory));
    // Only grantors are heard regularly.
    let is_down = |node: &NodeId| {
        contacts.is_stalled(*node) || world.grantors.nodes.contains(node) && contacts.silence_of_node(*node) > late
    };
    let primaries = home.holders().into_iter().filter(|primary| world.is_automatic(*primary));
    primaries.filter_map(|primary| directory.location(primary)).any(|location| {
        let nodes = location.nodes.keys().map(|node| RemoteRoster::number(location.region.0, *node));
        2 * nodes.filter(is_down).count() > location.nodes.len()
    })
}
