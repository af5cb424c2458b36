//! One request's wait: when an attempt is interrupted, when the next one is due, and when the request fails.

use super::{
    super::ShardRouter,
    outages::{blocks_lookups, cannot_commit, delays_lookups, seems_healthy},
};
use crate::{
    backend::{Unavailable, failover_wait::FailoverWait},
    rpc::{directory::RegionDirectory, request_age::RequestAge},
};
use sojourn_core::{
    Key, Record, RegionId, ShardId,
    control::Phase,
    lease::{Connectivity, RECONNECT_WAIT_MS},
};
use std::{
    mem::{Discriminant, discriminant},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::SemaphorePermit,
    time::{Instant, sleep},
};

/// How long a request waits: longer than a failover with the default lease.
const WAIT_MAX: Duration = Duration::from_millis(6_500);

/// The same once the failover has begun, which takes longer on a busy cluster.
const HANDOVER_WAIT_MAX: Duration = Duration::from_secs(9);

/// The same while this region is cut off. It does not grow: the client must not have given up when a write is applied.
const RECONNECT_WAIT_MAX: Duration = Duration::from_millis(RECONNECT_WAIT_MS);

/// How often a request is repeated meanwhile. Its shard's leader may be better connected than this node.
const CUT_OFF_RETRY_EVERY: Duration = Duration::from_millis(500);

/// For how long a request is repeated after an error that no outage explains.
const UNEXPLAINED_MAX: Duration = Duration::from_secs(1);

const CHECK_EVERY: Duration = Duration::from_millis(40);

/// How long a request may take beyond two round trips before an outage is blamed.
const GRACE: Duration = Duration::from_millis(250);

/// An attempt that began before a change of primaries ends after this long, before it would be sent again by itself.
const OUTDATED_AFTER: Duration = Duration::from_millis(1_500);

pub(super) struct Waiter<'a> {
    pub route: &'a ShardRouter,
    pub shard: ShardId,
    pub keys: Vec<&'a Key>,
    pub connection: FailoverWait,
    directory: &'a RegionDirectory,
    began: Instant,
    age: &'a RequestAge,
    /// See [`FailoverWait::set_overdue`].
    is_overdue: bool,
    permit: Option<SemaphorePermit<'a>>,
    /// The kind of the latest errors, and when the first of them came.
    first_error: Option<(Discriminant<Unavailable>, Instant)>,
}

impl<'a> Waiter<'a> {
    /// `None` if the request does not wait for failovers.
    pub fn new(route: &'a ShardRouter, shard: ShardId, keys: Vec<&'a Key>, age: &'a RequestAge) -> Option<Self> {
        let (connection, directory) = (FailoverWait::current()?, &route.host.router.get()?.regions.client()?.directory);
        let (began, is_overdue) = (Instant::now(), connection.is_overdue());
        Some(Self {
            route,
            shard,
            keys,
            connection,
            directory,
            began,
            age,
            is_overdue,
            permit: None,
            first_error: None,
        })
    }

    /// Repeats a read until it has an answer, or an error that no failover will end.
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
        let last_change = || self.route.host.world().map(|world| world.last_change_of_hands);
        let (began, first_change) = (Instant::now(), last_change());
        let interrupted = async {
            let mut suspected = None;
            loop {
                sleep(CHECK_EVERY).await;
                if self.is_hopeless() {
                    return self.route.host.here();
                }
                // The shard's leader holds a request through a failback, and knows whether it has been applied.
                if self.route.host.router.get().is_some_and(|router| router.is_failing_back()) {
                    continue;
                }
                if began.elapsed() >= OUTDATED_AFTER && last_change() != first_change {
                    return self.any_outage().unwrap_or(self.route.host.here());
                }
                // A primary that steps down in order still answers.
                let is_overdue = began.elapsed() > self.usual_time_max() || self.is_impatient();
                let outage = is_overdue
                    .then(|| self.own_outage())
                    .flatten()
                    .or_else(|| self.holds_up_others().then(|| self.any_outage()).flatten());
                // After this node was paused, all regions but the first to be heard seem silent for a moment.
                if let Some(home) = outage.filter(|_| suspected == outage || self.is_impatient()) {
                    return home;
                }
                suspected = outage;
            }
        };
        tokio::select! {
            biased;
            result = attempt => result,
            home = interrupted => Err(self.error(home)),
        }
    }

    /// Waits until another attempt may succeed, or returns the error.
    pub async fn recover_from(&mut self, error: Unavailable) -> Result<(), Unavailable> {
        if error.may_be_partition() && self.awaits_own_region() {
            return if self.until_reconnected().await { self.until_served().await } else { Err(error) };
        }
        // An unconfirmed write may follow the wait for a failover, and then still needs its retries.
        let wait_max = if matches!(error, Unavailable::NotCopied { .. }) && self.permit.is_some() {
            HANDOVER_WAIT_MAX
        } else {
            WAIT_MAX
        };
        if self.may_pass(&error) && self.began.elapsed() < self.directory.scale(wait_max) {
            sleep(CHECK_EVERY).await;
            return self.until_served().await;
        }
        let is_settling = || self.route.host.world().is_some_and(|world| self.route.outages.are_settling(&world));
        let is_of_region = matches!(error, Unavailable::HomeAway { .. } | Unavailable::NotActing { .. });
        // A region that has just come back may not be reachable for the shard's leader yet.
        if !is_of_region
            || !(self.permit.is_some() || self.any_outage().is_some() || is_settling())
            || !self.pause().await
        {
            return Err(error);
        }
        self.until_served().await
    }

    /// Whether this region is cut off, or is recovering from that, and the request may wait for it.
    pub fn awaits_own_region(&self) -> bool {
        self.route.host.connectivity() != Connectivity::Connected
            && !self.is_overdue
            && !self.connection.has_disconnected()
    }

    /// Pauses until the next attempt is due. Returns false if the request may not wait any longer.
    async fn until_reconnected(&mut self) -> bool {
        let began = Instant::now();
        while self.pause().await {
            if !self.route.host.connectivity().is_cut_off() || began.elapsed() >= CUT_OFF_RETRY_EVERY {
                return !self.connection.has_disconnected();
            }
        }
        false
    }

    /// Whether a wait would stall other users. In a region that is cut off, theirs have to wait too.
    fn is_shared(&self) -> bool {
        self.connection.is_shared() && !self.awaits_own_region()
    }

    /// Whether an error is worth another attempt although no outage is known. It may be too early to know, an election may have
    /// outlasted the timeouts between regions, or this node may have been paused.
    fn may_pass(&mut self, error: &Unavailable) -> bool {
        let Some(world) = self.route.host.world() else { return false };
        self.first_error.take_if(|(kind, _)| *kind != discriminant(error));
        let is_recent =
            self.first_error.get_or_insert_with(|| (discriminant(error), Instant::now())).1.elapsed() < UNEXPLAINED_MAX;
        match *error {
            Unavailable::HomeAway { region, .. } => {
                is_recent && seems_healthy(RegionId(region), &world, self.directory) && self.any_outage().is_none()
            }
            Unavailable::NotActing { region, .. }
                if world
                    .regions
                    .get(&RegionId(region))
                    .is_some_and(|home| home.awaits_writes_of(self.route.host.here()) && home.handover().is_none()) =>
            {
                !self.holds_up_others()
            }
            // A node may become a shard's leader just before it gets its lease.
            Unavailable::NotActing { region, .. } => {
                let region = RegionId(region);
                is_recent
                    && world.regions.get(&region).is_some_and(|home| home.phase == Phase::Serving)
                    && seems_healthy(region, &world, self.directory)
                    && self.directory.silent_nodes.hears_any()
                    && self.any_outage().is_none()
                    && !self.holds_up_others()
            }
            // A region that has returned confirms nothing while it reconciles, and may be the only other one.
            Unavailable::NotCopied { .. } => {
                let is_reconciling = world.members().any(|region| region.diverged && !region.away);
                (is_recent || is_reconciling && !self.holds_up_others()) && self.directory.silent_nodes.hears_any()
            }
            _ => false,
        }
    }

    /// Waits while the keys are known to have no reachable primary.
    pub async fn until_served(&mut self) -> Result<(), Unavailable> {
        while let Some(home) = self.own_outage() {
            if self.is_impatient() || !self.pause().await {
                return Err(self.error(home));
            }
        }
        Ok(())
    }

    /// Returns false if the request may not wait any longer.
    async fn pause(&mut self) -> bool {
        if self.holds_up_others() && self.any_outage().is_some() {
            self.connection.note_gave_up();
            return false;
        }
        self.permit = self.permit.take().or_else(|| self.route.outages.waiting.try_acquire().ok());
        if self.permit.is_none() || !self.has_time_left() {
            return false;
        }
        sleep(CHECK_EVERY).await;
        true
    }

    /// Whether the outage is a long one, and the client has waited long enough.
    fn is_hopeless(&self) -> bool {
        self.route.host.connectivity() == Connectivity::Isolated
            && (self.is_overdue || self.age.elapsed().max(self.connection.longest_wait()) >= RECONNECT_WAIT_MAX)
    }

    fn has_time_left(&self) -> bool {
        if self.awaits_own_region() {
            let has_time = self.age.elapsed() < RECONNECT_WAIT_MAX && !self.is_hopeless();
            if !has_time {
                self.connection.set_overdue(true);
            }
            return has_time;
        }
        let has_begun = self.route.host.world().is_some_and(|world| {
            world.regions.values().any(|home| home.handover().is_some()) || self.route.outages.are_settling(&world)
        });
        self.began.elapsed() < self.directory.scale(if has_begun { HANDOVER_WAIT_MAX } else { WAIT_MAX })
    }

    fn usual_time_max(&self) -> Duration {
        GRACE + 2 * self.directory.round_trip()
    }

    fn is_impatient(&self) -> bool {
        self.is_shared() && self.connection.has_given_up() && !self.is_failing_back()
    }

    /// A failback takes only a few round trips, and fails nobody.
    fn is_failing_back(&self) -> bool {
        self.route.host.world().is_some_and(|world| world.is_failing_back())
    }

    fn holds_up_others(&self) -> bool {
        self.is_shared()
            && (self.began.elapsed() > self.usual_time_max() || self.is_impatient() && self.is_blocked_lookup())
            && !self.is_failing_back()
    }

    /// Whether the keys are unknown here, and their lookup waits for a silent region.
    fn is_blocked_lookup(&self) -> bool {
        let Some(world) = self.route.host.world().filter(|_| self.has_replica()) else { return false };
        self.keys.iter().all(|key| self.replica(key).is_none())
            && world.members().any(|region| blocks_lookups(region.id, &world, self.directory))
    }

    /// A home region of the keys that has an outage, by this node's replica.
    pub fn own_outage(&self) -> Option<RegionId> {
        self.outage_among(self.keys.iter().filter_map(|key| Some(self.replica(key)?.home)))
    }

    pub fn any_outage(&self) -> Option<RegionId> {
        let world = self.route.host.world()?;
        let regions = || world.members().map(|region| region.id);
        self.outage_among(regions())
            .or_else(|| regions().find(|region| self.is_shared() && delays_lookups(*region, &world, self.directory)))
    }

    fn outage_among(&self, homes: impl Iterator<Item = RegionId>) -> Option<RegionId> {
        let world = self.route.host.world()?;
        let mut homes = homes.filter_map(|home| world.regions.get(&home));
        let affected = homes.find(|home| {
            self.route.outages.affect(home, &world, self.directory)
                || self.is_shared() && cannot_commit(home, &world, self.directory)
        });
        affected.map(|home| home.id)
    }

    pub fn has_replica(&self) -> bool {
        self.route.host.shards.get(self.shard).is_some()
    }

    pub fn replica(&self, key: &Key) -> Option<Arc<Record>> {
        self.route.host.shards.get(self.shard)?.group.machine().record(key)
    }

    fn error(&self, home: RegionId) -> Unavailable {
        let world = self.route.host.world();
        let is_handed_over = world.as_ref().and_then(|world| world.regions.get(&home)?.handover()).is_some();
        let error = if is_handed_over || home == self.route.host.here() {
            Unavailable::not_acting
        } else {
            Unavailable::home_away
        };
        error(home, world.as_deref())
    }
}
