//! Renews this node's leases with the grantors, and tells them whether it can serve.
//!
//! Requests go out at a fixed rate without waiting for earlier ones, so a jump in the delay costs no lease.

use super::isolation::update_waiver;
use crate::{control::Control, pipeline::store::Store, replication::revocations::catch_up};
use parking_lot::Mutex;
use sojourn_core::{
    Bug, RegionId,
    control::ControlState,
    lease::{IsolationTimer, renewal_ms},
};
use sojourn_storage::env::spawn;
use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tokio::task::JoinHandle;

/// With a longer round trip to the grantors, requests between regions time out.
const ROUND_TRIP_MS_MAX: u64 = 2_000;

pub(super) struct Heartbeat {
    sender: Arc<Sender>,
    /// The last attempt to get leases while this node had none.
    acquiring: Option<JoinHandle<()>>,
}

struct Sender {
    store: Store,
    control: Control,
    /// Until when the last grant shows that the other regions are near enough, by the boot clock.
    connected_until_ms: AtomicU64,
    isolation: Mutex<IsolationTimer>,
}

impl Heartbeat {
    pub fn new(store: Store, control: Control) -> Self {
        let sender =
            Arc::new(Sender { store, control, connected_until_ms: AtomicU64::new(0), isolation: Mutex::default() });
        Self { sender, acquiring: None }
    }

    /// Whether a majority of the grantors has recently granted a request.
    pub fn is_connected(&self) -> bool {
        self.sender.store.host.leases.now_ms() < self.sender.connected_until_ms.load(Relaxed)
    }

    /// Sends one heartbeat. A node whose disks stall still asks for leases: it can serve reads, and the other regions may be
    /// no better off.
    pub fn send(&mut self, world: Arc<ControlState>) {
        let (sender, host) = (self.sender.clone(), &self.sender.store.host);
        let is_isolated = sender.isolation.lock().note_asked(world.failover.lease_ms, host.leases.now_ms());
        update_waiver(host, &world, is_isolated);
        let can_commit = host.health.can_commit() && !sender.control.is_log_full()
            || host.env.planted_bugs.has(Bug::RenewsWithoutQuorum);
        let has_quorum = !host.health.is_quorum_lost();
        let mut homes = if has_quorum { world.leasable_homes(host.here()) } else { BTreeSet::new() };
        let has_any =
            world.regions.values().any(|home| homes.contains(&home.id) && host.leases.is_valid(home.id, home.epoch));
        if !has_any && !homes.is_empty() {
            homes.clear();
            if self.acquiring.as_ref().is_none_or(JoinHandle::is_finished) {
                self.acquiring = Some(spawn(sender.clone().acquire(can_commit)));
            }
        }
        drop(spawn(async move { sender.request(&world, homes, can_commit).await }));
    }
}

impl Sender {
    /// Other regions count on a region without a lease to learn of their revocations before it serves again.
    async fn acquire(self: Arc<Self>, can_commit: bool) {
        catch_up(&self.store).await;
        let Some(world) = self.store.host.world() else { return };
        // The next attempt need not wait for a grantor that is down.
        let homes = world.leasable_homes(self.store.host.here());
        drop(spawn(async move { self.request(&world, homes, can_commit).await }));
    }

    async fn request(&self, world: &ControlState, homes: BTreeSet<RegionId>, can_commit: bool) {
        let (host, lease_ms) = (&self.store.host, world.failover.lease_ms);
        let sent_ms = host.leases.now_ms();
        let is_healthy = can_commit && sent_ms < self.connected_until_ms.load(Relaxed);
        if !self.control.request_leases(world, homes.clone(), is_healthy).await {
            return tracing::debug!("lease renewal failed: no majority of the control group's voters");
        }
        host.note_connected(world);
        // A node that has no lease yet would fail requests until it has one.
        if !homes.is_empty() || !host.leases.has_waiver() {
            self.isolation.lock().note_granted(lease_ms, host.leases.now_ms());
        }
        self.connected_until_ms.fetch_max(sent_ms + renewal_ms(lease_ms) + ROUND_TRIP_MS_MAX, Relaxed);
        let since_ms = if host.env.planted_bugs.has(Bug::LeaseFromReceipt) { host.leases.now_ms() } else { sent_ms };
        for home in homes.iter().filter_map(|home| world.regions.get(home)) {
            host.leases.renewed(home.id, home.epoch, since_ms, lease_ms);
        }
        if homes.contains(&host.here()) {
            host.leases.trust();
        }
    }
}
