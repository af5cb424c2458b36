//! Carries out the [retry policy](sojourn_core::request_routing::retry) for one request.

use super::{super::ShardRouter, outages::Outages};
use crate::{
    backend::{Unavailable, failover_wait::FailoverWait},
    health::Health,
    rpc::{Deadline, request_age::RequestAge},
};
use futures::future::Either;
use sojourn_core::{
    Command, Condition, Key, Op, Record, RegionId, ShardId,
    lease::Connectivity,
    request_routing::retry::{Cause, Client, Decision, Exposure, Sharing, Situation},
    timing::{HICCUP, OUTDATED, RECONNECT},
};
use std::{collections::BTreeSet, pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::SemaphorePermit,
    time::{Instant, sleep},
};

const CHECK_EVERY: Duration = Duration::from_millis(40);

/// A read that takes longer while the cluster recovers has been delayed by that: by a redial, reconciliation or the recall of leases.
const SLOW_READ: Duration = Duration::from_millis(250);

pub(super) struct Waiter<'a> {
    pub route: &'a ShardRouter,
    pub shard: ShardId,
    pub keys: Vec<&'a Key>,
    pub connection: FailoverWait,
    is_write: bool,
    health: &'a Health,
    age: &'a RequestAge,
    /// See [`Client::Overdue`].
    is_overdue: bool,
    has_met_outage: bool,
    /// Set by the first wait. The first attempt may queue for longer, behind a bulk load.
    deadline: Option<Deadline>,
    place: Option<SemaphorePermit<'a>>,
    /// The cause of the latest errors, and when the first of them came.
    failing: Option<(Cause, Instant)>,
}

impl<'a> Waiter<'a> {
    /// `None` if the request does not wait for failovers.
    pub fn new(route: &'a ShardRouter, shard: ShardId, keys: Vec<&'a Key>, age: &'a RequestAge) -> Option<Self> {
        Self::of_connection(route, (shard, keys), age, FailoverWait::current()?)
    }

    /// For [`Self::recover_in_handover`]. `None` if writes must not be repeated at another primary.
    pub fn of_handover(route: &'a ShardRouter, shard: ShardId, age: &'a RequestAge) -> Option<Self> {
        route.host.router.get().filter(|router| router.has_receipts())?;
        Self::of_connection(route, (shard, Vec::new()), age, FailoverWait::default())
    }

    fn of_connection(
        route: &'a ShardRouter,
        (shard, keys): (ShardId, Vec<&'a Key>),
        age: &'a RequestAge,
        connection: FailoverWait,
    ) -> Option<Self> {
        let health = &route.host.region_client().ok()?.directory.health;
        let (is_overdue, (is_write, has_met_outage, deadline, place, failing)) =
            (connection.is_overdue(), Default::default());
        Some(Self {
            route,
            shard,
            keys,
            connection,
            is_write,
            health,
            age,
            is_overdue,
            has_met_outage,
            deadline,
            place,
            failing,
        })
    }

    /// Makes this the waiter of a write.
    pub fn note_writes(&mut self, commands: &[Command]) {
        self.is_write = true;
        // A node that has not been answered since its pause has only requests from before its end.
        if self.route.host.connectivity() == Connectivity::Isolated && self.connection.follows_pause() {
            // A logout must not fail with a save that it makes harmless.
            let deleted = BTreeSet::from_iter(commands.iter().filter(|it| it.op.deletes()).map(|it| &it.key));
            self.is_overdue |= commands.iter().any(|it| !deleted.contains(&it.key) && self.may_overwrite(it));
        }
    }

    /// Whether a late command could replace what its user has saved elsewhere since.
    fn may_overwrite(&self, command: &Command) -> bool {
        let mut overwrites = false;
        command.op.each_step(&command.key, &mut |key, op| {
            overwrites |= match op {
                Op::Read { .. } | Op::GetExpire { .. } | Op::SetExpiry { .. } => false,
                Op::Set { condition: Condition::IfAbsent, .. } => false,
                Op::Run { .. } => true,
                op => !op.deletes() && (!self.has_replica() || self.replica(key).is_some()),
            };
        });
        overwrites
    }

    /// Repeats a read until it has an answer, or the policy gives up.
    pub async fn retry<T, F: Future<Output = Result<T, Unavailable>>>(
        &mut self,
        read: impl Fn() -> F,
    ) -> Result<T, Unavailable> {
        loop {
            match self.attempt(read()).await {
                Ok(answer) => return Ok(answer),
                Err(error) => self.recover_from(error).await?,
            }
        }
    }

    /// Runs an attempt, unless an outage makes it useless to wait for its end.
    pub async fn attempt<T>(&self, attempt: impl Future<Output = Result<T, Unavailable>>) -> Result<T, Unavailable> {
        let (attempt, last_change) = (pin!(attempt), self.route.host.world().map(|world| world.last_change_of_hands));
        let attempt = match self.deadline {
            Some(deadline) => Either::Left(deadline.scope(attempt)),
            None => Either::Right(attempt),
        };
        tokio::select! {
            biased;
            result = attempt => result,
            error = self.until_interrupted(last_change) => Err(error),
        }
    }

    async fn until_interrupted(&self, last_change: Option<u64>) -> Unavailable {
        let (began, mut was_useless) = (Instant::now(), false);
        loop {
            sleep(CHECK_EVERY).await;
            let Some(outages) = self.outages() else { continue };
            if self.is_hopeless() {
                return outages.error(outages.here);
            }
            let situation = self.situation(&outages, Duration::ZERO);
            let is_recovering = || {
                situation.connectivity != Connectivity::Connected
                    || situation.exposure != Exposure::None
                    || outages.may_have_inherited_leases()
            };
            if situation.connectivity.is_cut_off() && situation.age > situation.timing.usual_request()
                || !self.is_write && situation.age > SLOW_READ && is_recovering()
            {
                self.note_delayed();
            }
            // The shard's leader holds a request through a failback, and knows whether it has been applied.
            if self.route.host.router.get().is_some_and(|router| router.is_failing_back()) {
                continue;
            }
            let is_outdated = began.elapsed() >= OUTDATED && Some(outages.world.last_change_of_hands) != last_change;
            // After this node was paused, all regions but the first to answer seem silent for a moment.
            let is_useless = situation.interrupts(began.elapsed());
            if is_outdated || is_useless && (was_useless || situation.sharing == Sharing::Stalled) {
                return outages.error(self.own_outage(&outages).or_else(|| outages.any()).unwrap_or(outages.here));
            }
            was_useless = is_useless;
        }
    }

    /// Waits until another attempt may succeed, or returns the error.
    pub async fn recover_from(&mut self, error: Unavailable) -> Result<(), Unavailable> {
        let failed = Instant::now();
        while let Some(outages) = self.outages() {
            let cause = match outages.cause_of(&error, self.has_met_outage) {
                Cause::Lasting | Cause::Transient if self.is_handing_over() => Cause::Outage,
                Cause::Lasting if self.may_be_unheard_handover(&error) => Cause::Transient,
                Cause::Lasting if self.can_outwait_partner(&outages, &error) => Cause::Transient,
                cause => cause,
            };
            self.failing = self.failing.filter(|(earlier, _)| *earlier == cause).or(Some((cause, Instant::now())));
            let situation = self.situation(&outages, failed.elapsed());
            match if self.is_hopeless() { Decision::Fail } else { situation.decide(cause) } {
                // The pause grows with the age, so that an error which persists causes no flood.
                Decision::Retry if situation.idle_for >= (situation.age / 64).max(CHECK_EVERY) => {
                    self.deadline = Some(Deadline::after(situation.deadline().saturating_sub(situation.age)));
                    return Ok(());
                }
                Decision::Retry | Decision::Wait => {}
                Decision::GiveWay => {
                    self.connection.note_gave_up();
                    break;
                }
                Decision::Fail => {
                    if situation.awaits_own_region() && cause != Cause::Refusal {
                        self.connection.note_overdue();
                    }
                    break;
                }
            }
            self.place = self.place.take().or_else(|| self.route.waiting.places.try_acquire().ok());
            if self.place.is_none() {
                break;
            }
            self.has_met_outage |= cause == Cause::Outage || situation.awaits_own_region();
            // However short the wait, a later logout can overtake it.
            if self.has_met_outage || situation.age > situation.timing.usual_request() {
                self.note_delayed();
            }
            sleep(CHECK_EVERY).await;
        }
        Err(error)
    }

    /// As [`Self::recover_from`], if a planned handover is the cause.
    pub async fn recover_in_handover(&mut self, error: Unavailable) -> Result<(), Unavailable> {
        if self.is_handing_over() || self.may_be_unheard_handover(&error) {
            self.recover_from(error).await
        } else {
            Err(error)
        }
    }

    /// Whether a planned handover is making progress. One that has lost a region is an outage.
    fn is_handing_over(&self) -> bool {
        self.route.host.router.get().is_some_and(|router| router.is_handing_over())
            && self.outages().is_some_and(|outages| outages.all_answer())
    }

    /// The primary may hear of a handover before this node does.
    fn may_be_unheard_handover(&self, error: &Unavailable) -> bool {
        let is_recent = self.failing.is_none_or(|(_, since)| since.elapsed() < HICCUP);
        let is_calm = |outages: Outages<'_>| outages.all_answer() && outages.any().is_none();
        matches!(error, Unavailable::NotActing { .. }) && is_recent && self.outages().is_some_and(is_calm)
    }

    /// Whether the request needs the other of two regions only for a lookup, or for its key leases.
    fn can_outwait_partner(&self, outages: &Outages<'_>, error: &Unavailable) -> bool {
        let is_homed_in = |region, key: &Key| self.replica(key).is_some_and(|record| record.home == region);
        matches!(error, Unavailable::HomeAway { .. } | Unavailable::NoLeader { .. })
            && outages.silent_partner().is_some_and(|partner| !self.keys.iter().any(|key| is_homed_in(partner, key)))
    }

    /// Waits while the keys are known to have no usable primary.
    pub async fn until_served(&mut self) -> Result<(), Unavailable> {
        match self.outages().and_then(|outages| Some(outages.error(self.own_outage(&outages)?))) {
            Some(error) => Box::pin(self.recover_from(error)).await,
            None => Ok(()),
        }
    }

    /// Whether any region has an outage, this one included.
    pub fn may_meet_outage(&self) -> bool {
        self.route.host.connectivity() != Connectivity::Connected
            || self.outages().is_some_and(|outages| outages.any().is_some())
    }

    pub fn has_waited(&self) -> bool {
        self.deadline.is_some()
    }

    pub fn has_replica(&self) -> bool {
        self.route.host.shards.get(self.shard).is_some()
    }

    pub fn replica(&self, key: &Key) -> Option<Arc<Record>> {
        self.route.host.shards.get(self.shard)?.group.machine().record(key)
    }

    fn note_delayed(&self) {
        let since = self.route.host.now_ms().saturating_sub(sojourn_storage::env::millis(self.age.elapsed()));
        // Without a replica, any key may be one.
        let sessions = self.keys.iter().filter(|key| !self.has_replica() || self.route.had_session(key, since));
        self.connection.note_delayed(sessions.map(|&key| key.clone()).collect());
    }

    fn outages(&self) -> Option<Outages<'a>> {
        let ShardRouter { host, waiting, .. } = self.route;
        Some(Outages {
            here: host.here(),
            world: host.world()?,
            health: self.health,
            room: waiting,
            is_isolated: host.leases.has_waiver(),
        })
    }

    fn situation(&self, outages: &Outages<'_>, idle_for: Duration) -> Situation {
        let are_unknown = || self.has_replica() && self.keys.iter().all(|key| self.replica(key).is_none());
        Situation {
            timing: self.health.timing(),
            connectivity: self.route.host.connectivity(),
            exposure: match outages.any() {
                _ if self.own_outage(outages).is_some() => Exposure::Primary,
                Some(_) if outages.block_lookups() && are_unknown() => Exposure::Lookup,
                // The lookup goes on without a region that is nobody's primary, as soon as the shard's leader notices its silence too.
                Some(region) if !self.is_write && !outages.affect(region, true) && are_unknown() => Exposure::None,
                Some(_) => Exposure::Possible,
                None => Exposure::None,
            },
            sharing: if outages.world.is_failing_back() || self.is_handing_over() {
                Sharing::Alone
            } else {
                self.connection.sharing()
            },
            client: match self.connection.has_disconnected() {
                true => Client::Gone,
                false if self.is_overdue => Client::Overdue,
                false => Client::Waiting,
            },
            age: self.age.elapsed(),
            failing_for: self.failing.map_or(Duration::ZERO, |(_, since)| since.elapsed()),
            idle_for,
        }
    }

    /// Whether this region's outage is a long one, and the client has waited long enough, also in a queue.
    fn is_hopeless(&self) -> bool {
        self.route.host.connectivity() == Connectivity::Isolated
            && (self.is_overdue || self.age.elapsed().max(self.connection.longest_wait()) >= RECONNECT)
    }

    /// A home region of the keys that has an outage, by this node's replica.
    fn own_outage(&self, outages: &Outages<'_>) -> Option<RegionId> {
        let needs_commits = self.is_write || self.connection.is_shared();
        let mut homes = self.keys.iter().filter_map(|key| Some(self.replica(key)?.home));
        homes.find(|home| outages.affect(*home, needs_commits))
    }
}
