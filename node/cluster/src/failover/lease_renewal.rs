//! Renews the leases of a node.
//!
//! Each node asks for leases for itself, and they hold for all shards that it leads: a lease belongs to a region, and
//! each shard checks in its own log under which epoch it acts. Nodes that lead no shard ask too, so that the next
//! leader of a shard need not wait for a lease. A node whose region has no quorum does not ask, so that the region is failed over.
//!
//! It asks the grantors (`heartbeat`) or, until there are any, the control group's leader.

use super::heartbeat::Heartbeat;
use crate::{
    control::{Control, NotAgreed, WorldWatch},
    controller::{Controller, Next, Schedule, StepError, StepResult},
    pipeline::store::Store,
    replication::revocations::catch_up,
};
use futures::future::join_all;
use sojourn_core::{
    Bug,
    control::{ControlState, FailoverMode, Grant},
    lease::{RECONNECT_WAIT_MS, renewal_ms},
};
use sojourn_storage::env::next_beat;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How often a lease is renewed within its duration.
const RENEWALS_PER_LEASE: u32 = 3;

/// For how many renewal intervals an answer is awaited. Between distant regions it may come after the next renewal is
/// due, and the lease that it brings still has a third of its time left.
const TURNS_WAITED_MAX: u32 = 2;

/// How soon a node asks again after a refusal, or if nobody answered.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// How long a node that has just started and needs no leases waits to be told whether its region still acts.
const PATIENCE: Duration = Duration::from_secs(3);

/// How long one that needs leases waits for its first before it says that it is ready: it asks for revocations before.
const FIRST_LEASE_WITHIN: Duration = Duration::from_secs(6);

/// The same if it may serve in isolation, which it does only after it has waited for its region to reconnect.
const FIRST_WAIVER_WITHIN: Duration = Duration::from_millis(RECONNECT_WAIT_MS + 1_000);

/// How often a node that needs no leases checks whether it has come to need them.
const IDLE: Duration = Duration::from_secs(1);

/// Renews the leases of this node. A new control state wakes it, since another region may act for a home region then.
pub(super) struct LeaseRenewal {
    store: Store,
    control: Control,
    world: WorldWatch,
    heartbeat: Heartbeat,
    has_just_started: bool,
}

impl LeaseRenewal {
    pub fn new(store: Store, control: Control) -> Self {
        let world = WorldWatch::new(&control);
        let heartbeat = Heartbeat::new(store.clone(), control.clone());
        Self { store, control, world, heartbeat, has_just_started: false }
    }
}

impl Controller for LeaseRenewal {
    const NAME: &'static str = "lease_renewal";

    fn schedule(&self) -> Schedule {
        Schedule::every(IDLE)
    }

    async fn wake(&mut self) {
        self.world.changed().await;
    }

    async fn step(&mut self) -> StepResult {
        let Some(known) = self.world.latest() else { return Ok(Next::Scheduled) };
        let (leases, needs_leases) = (&self.store.host.leases, known.failover.mode == FailoverMode::Automatic);
        if std::mem::take(&mut self.has_just_started) && needs_leases {
            let keeps_serving = known.failover.serves_in_isolation || self.store.host.region().serves_in_isolation;
            leases.doubt(if keeps_serving { FIRST_WAIVER_WITHIN } else { FIRST_LEASE_WITHIN });
        }
        if needs_leases && known.has_grantors() {
            let every = Duration::from_millis(renewal_ms(known.failover.lease_ms));
            self.heartbeat.send(known);
            if !self.heartbeat.is_connected() {
                return Err(
                    StepError::from("no majority of the control group's voters grants leases").retry_within(every)
                );
            }
            return Ok(Next::Within(next_beat(every) - Instant::now()));
        }
        super::isolation::update_waiver(&self.store.host, &known, false);
        // The time before the first heartbeat is no outage.
        self.store.host.note_connected(&known);
        if needs_leases && self.store.host.health.is_quorum_lost() {
            return Err(StepError::from("no shard has a reachable quorum").retry_within(ASK_AGAIN_AFTER));
        }
        if needs_leases || leases.is_in_doubt() {
            renew(&self.control, &self.store, &known).await
        } else {
            Ok(Next::Scheduled)
        }
    }

    async fn start(&mut self) {
        let host = &self.store.host;
        if host.may_be_fenced() {
            host.leases.doubt(PATIENCE);
        }
        self.has_just_started = host.leases.is_in_doubt();
    }
}

/// Asks for all leases that this region needs. Returns how long to wait before the next renewal.
async fn renew(control: &Control, store: &Store, world: &ControlState) -> StepResult {
    let (here, leases, plants) = (store.host.here(), store.host.leases(), store.host.env().planted_bugs);
    let every = Duration::from_millis(world.failover.lease_ms) / RENEWALS_PER_LEASE;
    let acts = || world.regions.values().filter(|home| home.holders().contains(&here));
    let has_none = acts().next().is_some() && !acts().any(|home| leases.is_valid(home.id, home.epoch));
    if has_none && world.failover.mode == FailoverMode::Automatic {
        catch_up(store).await;
    }
    let (began, acts) = (Instant::now(), acts());
    let asked = acts.map(|home| async move {
        let sent_ms = leases.now_ms();
        let ask = || control.renew(home.id, home.epoch, world.version);
        // Ask a second time when the next renewal is due: the first request may have gone to a node that does not
        // answer any more.
        let answer = async {
            let mut first = std::pin::pin!(ask());
            match timeout(every, &mut first).await {
                Ok(answer) => answer,
                Err(_late) => tokio::select! {
                    biased;
                    answer = &mut first => answer,
                    answer = ask() => answer,
                },
            }
        };
        match timeout(every * TURNS_WAITED_MAX, answer).await {
            Ok(Ok(Grant::Lease { ms })) => {
                let since_ms = if plants.has(Bug::LeaseFromReceipt) { leases.now_ms() } else { sent_ms };
                leases.renewed(home.id, home.epoch, since_ms, ms);
                if home.id == here {
                    leases.trust();
                }
            }
            Ok(Ok(Grant::NoneNeeded)) if home.id == here => leases.trust(),
            Ok(Ok(Grant::NoneNeeded)) => {}
            Ok(Err(error)) => {
                if matches!(error, NotAgreed::Refused(_)) && leases.is_in_doubt() {
                    // The control group answers, so the state that explains the refusal will come. Answer no clients
                    // until then.
                    leases.doubt(PATIENCE);
                }
                tracing::debug!(home = home.id.0, reason = %error, "lease renewal failed");
                return Err(error);
            }
            Err(_late) => return Err(NotAgreed::NoLeader),
        }
        Ok(())
    });
    let granted: Result<(), NotAgreed> = join_all(asked).await.into_iter().collect();
    granted.map_err(|error| StepError::from(error).retry_within(ASK_AGAIN_AFTER.min(every)))?;
    // The time that the answers took counts towards the interval.
    Ok(Next::Within(every.saturating_sub(began.elapsed())))
}
