//! Takes a client's request through a failover, by the [retry policy](sojourn_core::request_routing::retry).
//!
//! It waits at the client's node, which knows of all its attempts and makes none after it has reported an error. A request without a
//! [`Caller`], as one over gRPC, waits only for a planned failover or a failback.

use super::{ShardRouter, outages::Outages, retry::Failure, waiting_room::Place};
use crate::{
    backend::{
        Unavailable,
        caller::{Caller, Delay},
    },
    health::Health,
    pipeline::context::Context,
    routing::Deadline,
};
use sojourn_core::{
    Command, Condition, Key, Op, Record, RegionId, ShardId,
    late_saves::WAIT_MIN,
    lease::Connectivity,
    request_routing::retry::{Cause, Client, Decision, Exposure, Sharing, Situation},
    timing::{HICCUP, OUTDATED, RECONNECT},
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::SemaphorePermit,
    time::{Instant, sleep, sleep_until},
};

/// How often a request that has no answer looks at the cluster's health.
const CHECK_EVERY: Duration = Duration::from_millis(40);

/// See the module's documentation.
pub(super) struct OutageWait<'a> {
    pub route: &'a ShardRouter,
    pub shard: ShardId,
    pub keys: Vec<Key>,
    pub caller: Option<Caller>,
    /// Only writes have one.
    place: Option<&'a Place<'a>>,
    health: &'a Health,
    deadline: Deadline,
    /// See [`Client::Overdue`].
    is_overdue: bool,
    has_met_outage: bool,
    permit: Option<SemaphorePermit<'a>>,
    /// The cause of the latest errors, and when the first of them came.
    failing: Option<(Cause, Instant)>,
    round: Round,
}

/// The attempts between two waits.
struct Round {
    began: Instant,
    next_check: Instant,
    /// The last change of primaries before them.
    last_change: Option<u64>,
    was_useless: bool,
}

impl Round {
    fn new(route: &ShardRouter) -> Self {
        let (began, last_change) = (Instant::now(), route.host.world().map(|world| world.last_change_of_hands));
        Self { began, next_check: began + CHECK_EVERY, last_change, was_useless: false }
    }
}

impl<'a> OutageWait<'a> {
    /// `None` in a single region, and without a connection if writes must not be repeated at another primary.
    pub fn new<'k>(
        route: &'a ShardRouter,
        shard: ShardId,
        context: &Context,
        keys: impl Iterator<Item = &'k Key>,
    ) -> Option<Self> {
        route.host.router.get().filter(|router| context.caller.is_some() || router.has_receipts())?;
        Some(Self {
            route,
            shard,
            health: &route.host.region_client().ok()?.directory.health,
            keys: keys.take_while(|_| context.caller.is_some()).cloned().collect(),
            caller: context.caller.clone(),
            place: None,
            deadline: context.deadline,
            is_overdue: context.caller.as_ref().is_some_and(Caller::is_overdue),
            has_met_outage: false,
            permit: None,
            failing: None,
            round: Round::new(route),
        })
    }

    /// Makes this the wait of writes.
    pub fn of_writes(mut self, context: &Context, commands: &[Command], place: &'a Place<'a>) -> Self {
        let host = &self.route.host;
        self.place = Some(place);
        // A node that has not been answered since its pause has only requests from before its end.
        if self.caller.is_some()
            && host.connectivity() == Connectivity::Isolated
            && host.pauses.delay_since(context.sent_after) == Some(Delay::Outage)
        {
            // A logout must not fail with a save that it makes harmless.
            let deleted = BTreeSet::from_iter(commands.iter().filter(|it| it.op.deletes()).map(|it| &it.key));
            self.is_overdue |= commands.iter().any(|it| !deleted.contains(&it.key) && self.may_overwrite(it));
        }
        self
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

    /// The error of writes whose keys are known to have no usable primary. They are not sent, so they are certainly not applied.
    pub fn known_error(&self) -> Option<Unavailable> {
        let outages = self.outages().filter(|_| self.place.is_some())?;
        Some(outages.error(self.own_outage(&outages)?))
    }

    /// Runs `work`, unless an outage makes it useless to wait for its end.
    pub async fn watch<T>(
        &mut self,
        context: &mut Context,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            result = work => result,
            error = self.until_interrupted(context), if self.caller.is_some() => Err(Failure::Other(error)),
        }
    }

    async fn until_interrupted(&mut self, context: &mut Context) -> Unavailable {
        loop {
            sleep_until(self.round.next_check).await;
            self.round.next_check = Instant::now() + CHECK_EVERY;
            let Some(outages) = self.outages() else { continue };
            if self.is_hopeless() {
                return outages.error(outages.here);
            }
            let (situation, took) = (self.situation(&outages, Duration::ZERO), self.round.began.elapsed());
            // A redial, reconciliation or the recall of leases may hold an attempt that does not fail. Asking another region is no wait.
            let is_disturbed = situation.connectivity != Connectivity::Connected
                || situation.exposure != Exposure::None
                || outages.may_have_inherited_leases();
            if is_disturbed && took > situation.timing.round_trip + 2 * CHECK_EVERY {
                self.note_waiting(context);
            } else if took >= 2 * situation.timing.round_trip + WAIT_MIN {
                // A cut that is too short to be an outage still holds what the connection has sent behind this request.
                context.note_waiting(Delay::Queue);
            }
            // The shard's leader holds a request through a failback, and knows whether it has been applied.
            if self.route.host.router.get().is_some_and(|router| router.is_failing_back()) {
                continue;
            }
            let is_outdated = took >= OUTDATED && Some(outages.world.last_change_of_hands) != self.round.last_change;
            // After this node was paused, all regions but the first to answer seem silent for a moment.
            let is_useless = situation.interrupts(took);
            if is_outdated || is_useless && (self.round.was_useless || situation.sharing == Sharing::Stalled) {
                return outages.error(self.own_outage(&outages).or_else(|| outages.any()).unwrap_or(outages.here));
            }
            self.round.was_useless = is_useless;
        }
    }

    /// Waits until another attempt may succeed, or returns the error.
    pub async fn wait(&mut self, context: &mut Context, error: Unavailable) -> Result<(), Unavailable> {
        let is_handover = error.may_be_partition() && (self.is_handing_over() || self.may_be_unheard_handover(&error));
        let failed = Instant::now();
        while let Some(outages) = self.outages().filter(|_| self.caller.is_some() || is_handover) {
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
                    // A step of another region's request keeps that one's limit.
                    if self.deadline.is_open() {
                        context.deadline = self.deadline.ending_in(situation.deadline().saturating_sub(situation.age));
                    }
                    return Ok(());
                }
                Decision::Retry | Decision::Wait => {}
                Decision::GiveWay => {
                    self.caller.iter().for_each(Caller::note_gave_up);
                    break;
                }
                Decision::Fail => {
                    if situation.awaits_own_region() && cause != Cause::Refusal {
                        self.caller.iter().for_each(Caller::note_overdue);
                    }
                    break;
                }
            }
            self.permit = self.permit.take().or_else(|| self.route.waiting.places.try_acquire().ok());
            if self.permit.is_none() {
                break;
            }
            self.has_met_outage |= cause == Cause::Outage || situation.awaits_own_region();
            self.note_waiting(context);
            sleep(CHECK_EVERY).await;
        }
        Err(error)
    }

    pub fn restart(&mut self) {
        self.round = Round::new(self.route);
    }

    fn note_waiting(&self, context: &mut Context) {
        context.note_waiting(Delay::Outage);
        self.place.into_iter().for_each(Place::take);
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

    /// Whether any region has an outage, this one included.
    pub fn may_meet_outage(&self) -> bool {
        self.route.host.connectivity() != Connectivity::Connected
            || self.outages().is_some_and(|outages| outages.any().is_some())
    }

    pub fn has_replica(&self) -> bool {
        self.route.host.shards.get(self.shard).is_some()
    }

    pub fn replica(&self, key: &Key) -> Option<Arc<Record>> {
        self.route.host.shards.get(self.shard)?.group.machine().record(key)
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
        let is_brief = outages.world.is_failing_back() || self.is_handing_over();
        Situation {
            timing: self.health.timing(),
            connectivity: self.route.host.connectivity(),
            exposure: match outages.any() {
                _ if self.own_outage(outages).is_some() => Exposure::Primary,
                Some(_) if outages.block_lookups() && are_unknown() => Exposure::Lookup,
                // The lookup goes on without a region that is nobody's primary, as soon as the shard's leader notices its silence too.
                Some(region) if self.place.is_none() && !outages.affect(region, true) && are_unknown() => {
                    Exposure::None
                }
                Some(_) => Exposure::Possible,
                None => Exposure::None,
            },
            sharing: self.caller.as_ref().filter(|_| !is_brief).map_or(Sharing::Alone, Caller::sharing),
            client: match self.caller.as_ref().is_some_and(Caller::has_disconnected) {
                true => Client::Gone,
                false if self.is_overdue => Client::Overdue,
                false => Client::Waiting,
            },
            age: self.deadline.age(&self.route.host.env),
            failing_for: self.failing.map_or(Duration::ZERO, |(_, since)| since.elapsed()),
            idle_for,
        }
    }

    /// Whether this region's outage is a long one, and the client has waited long enough, also in a queue.
    fn is_hopeless(&self) -> bool {
        let queued = self.caller.as_ref().map_or(Duration::ZERO, Caller::longest_wait);
        self.route.host.connectivity() == Connectivity::Isolated
            && (self.is_overdue || self.deadline.age(&self.route.host.env).max(queued) >= RECONNECT)
    }

    /// A home region of the keys that has an outage, by this node's replica.
    fn own_outage(&self, outages: &Outages<'_>) -> Option<RegionId> {
        let needs_commits = self.place.is_some() || self.caller.as_ref().is_some_and(Caller::is_shared);
        let mut homes = self.keys.iter().filter_map(|key| Some(self.replica(key)?.home));
        homes.find(|home| outages.affect(*home, needs_commits))
    }
}
