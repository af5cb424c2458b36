//! The planner's input: what this node knows as the leader of a shard.

use super::{Deadline, SessionRouter, key_leases::consistency, lookups::OPTIONAL_TIMEOUT};
use crate::{backend::moving::migration_of, shards::Shard};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Key, Life, Record, RegionId, Stamp, State, Token,
    key_leases::{Granted, is_absent, version_of},
    policy::{Consistency, Reads},
    region::RegionState,
    replica_reads::{ReplicaStatus, is_unfollowed, replica_status},
    request_routing::{Location, OrderedBy, Replica, RoutingPolicy, ShardView},
};
use std::{sync::Arc, time::Duration};

/// See the module's documentation. It reads the shard's current state with each call.
pub(crate) struct LeaderView<'a> {
    pub router: &'a Arc<SessionRouter>,
    pub held: &'a Arc<Shard>,
    pub now: Stamp,
    pub region: Arc<RegionState>,
    /// That of the attempt which is being served.
    pub deadline: Deadline,
}

impl<'a> LeaderView<'a> {
    pub fn new(router: &'a Arc<SessionRouter>, held: &'a Arc<Shard>, deadline: Deadline) -> Result<Self, WriteError> {
        Ok(Self { router, held, now: held.proposer.lead()?, region: router.agreed.machine().now(), deadline })
    }

    pub fn state<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        self.held.group.machine().audit(look)
    }

    pub fn record(&self, key: &Key) -> Option<Arc<Record>> {
        self.held.group.machine().record(key)
    }

    pub fn consistency(&self, key: &Key) -> Consistency {
        consistency(&self.region, key)
    }

    pub fn reads_at_home(&self, key: &Key) -> bool {
        self.region.namespaces.get(&key.namespace()).is_some_and(|namespace| namespace.policy.reads == Reads::Home)
    }

    /// How old the replica of a session may be, for callers who prefer an old answer to a slow one.
    pub fn age_of_old_replica(&self, key: &Key) -> Option<Duration> {
        let (sessions, record) = (self.held.group.machine(), self.record(key)?);
        // The primary may know a later deadline that is not logged yet.
        let may_live_on = record.life == Life::Live && record.deadline() <= self.now;
        // A successor may have writes from before the failover that are missing here.
        let is_behind = self.router.acting(record.home, key).is_some() && sessions.lacks(record.home);
        // A partitioned region must not go on with sessions that the others have ended since.
        let is_isolated = self.state(|state| is_unfollowed(state, key)) || !sessions.vouches(&self.router.leases);
        if may_live_on || is_behind || record.is_frozen() || is_isolated {
            return None;
        }
        self.held.updated_staleness()?.age_of_home(record.home, key.slot())
    }

    fn leased_version(&self, key: &Key, token: Option<Token>) -> Option<Token> {
        let leased = self.router.with_leases(self.held, |table, state, now_ms| {
            let is_usable = matches!(replica_status(state, key, token, self.now), ReplicaStatus::Usable(_));
            let version = state.record(key).map(|record| version_of(&record));
            version.filter(|version| is_usable && table.may_read(key, *version, now_ms))
        });
        leased.ok()?
    }

    fn freshness(&self, key: &Key, primary: RegionId, token: Option<Token>) -> Option<Replica> {
        let copies = self.held.updated_staleness()?;
        let age = copies.age(primary, key.slot())?;
        let is_here = |(home, _)| self.router.acting(home, key) == Some(self.router.here);
        // This region may have missed a rollback. Only the migration itself still reads Sojourn's own records then.
        if copies.is_in_old_store(primary, key) && !migration_of(&self.region, key)?.stores().any(is_here) {
            return None;
        }
        match self.state(|state| replica_status(state, key, token, self.now)) {
            ReplicaStatus::Stale => None,
            ReplicaStatus::Behind => Some(Replica::Behind),
            // Even with all that the reader has seen, it may lack a write that this region has forwarded since.
            ReplicaStatus::Usable(home) => (copies.acts_for(primary, home, key.slot())
                && copies.answers_for(primary, key))
            .then_some(Replica::Fresh(age)),
        }
    }

    /// Whether a key that is unknown here was missing everywhere at most a second ago.
    fn is_missing_in_fresh_replicas(&self, key: &Key) -> bool {
        let Self { router, held, .. } = self;
        let (Some(copies), Some(world)) = (held.updated_staleness(), router.world.borrow().clone()) else {
            return false;
        };
        let is_fresh = |home: &RegionId| {
            !held.group.machine().lacks(*home)
                && router.acting(*home, key).is_some_and(|primary| {
                    primary == router.here
                        || copies.acts_for(primary, *home, key.slot()) && copies.answers_for(primary, key)
                })
        };
        !is_partial(held, key) && !self.reads_at_home(key) && world.regions.keys().all(is_fresh)
    }
}

impl ShardView for LeaderView<'_> {
    fn here(&self) -> RegionId {
        self.router.here
    }

    fn now(&self) -> Stamp {
        self.now
    }

    fn policy(&self, key: &Key) -> RoutingPolicy {
        RoutingPolicy {
            reserves_keys: self.router.reserves_by(&self.region, key),
            moves_keys: self.router.moves_keys(key),
            is_partial: is_partial(self.held, key),
        }
    }

    fn place(&self, key: &Key) -> OrderedBy {
        self.router.place(self.held, key)
    }

    fn version(&self, key: &Key) -> Option<Token> {
        self.state(|state| state.home_and_version(key)).map(|(_, version)| version)
    }

    fn replica(&self, key: &Key, primary: RegionId, token: Option<Token>) -> Replica {
        let is_known = self.region.namespaces.contains_key(&key.namespace());
        let replica = match self.consistency(key) {
            _ if !is_known || self.reads_at_home(key) || self.state(|state| is_unfollowed(state, key)) => None,
            Consistency::Strong => self.leased_version(key, token).map(Replica::Leased),
            Consistency::Bounded | Consistency::Local => self.freshness(key, primary, token),
        };
        replica.unwrap_or(Replica::Stale)
    }

    fn absence(&self, key: &Key) -> Option<Location> {
        if self.consistency(key) == Consistency::Local {
            // A region that was failed over may still bring the key back.
            let has_failover =
                || self.router.world.borrow().as_ref().is_some_and(|world| world.members().any(|region| region.away));
            let location = || if has_failover() { Location::Uncertain } else { Location::Missing };
            return self.is_missing_in_fresh_replicas(key).then(location);
        }
        self.router.reserves_by(&self.region, key).then_some(())?;
        Some(match self.router.with_leases(self.held, |table, _, now_ms| table.absence(key, now_ms)).ok()?? {
            Granted::Fully => Location::Missing,
            Granted::Partly => Location::Uncertain,
        })
    }

    fn has_fresh_replicas(&self, key: &Key) -> bool {
        let (router, copies) = (self.router, self.held.updated_staleness());
        // A region whose stream is far behind still answers, and may just have created the session for this client.
        let is_silent = |region| router.regions.unanswered_for(region) > OPTIONAL_TIMEOUT;
        router.acting_regions().into_iter().all(|region| {
            copies.as_ref().is_some_and(|copies| {
                copies.answers_for(region, key) || router.is_lost(copies, region, key.slot()) && is_silent(region)
            })
        })
    }

    fn primary(&self, home: RegionId, key: &Key) -> Option<RegionId> {
        self.router.target(self.held, home, key).ok()
    }

    fn frozen_home(&self, key: &Key) -> Option<RegionId> {
        self.state(|state| state.frozen_home(key))
    }

    fn in_transit(&self, key: &Key) -> Option<RegionId> {
        self.router.on_its_way(self.held, key)
    }

    fn may_be_collected(&self, key: &Key) -> bool {
        self.version(key).is_some_and(|version| version.ended)
            && self.state(|state| state.record(key).is_some_and(|record| is_absent(Some(&record), self.now)))
            && self.router.reserves_by(&self.region, key)
            && self.minted_in(key).is_none()
    }

    fn may_be_replaced(&self, key: &Key) -> bool {
        self.router.may_be_replaced(self.held, key, self.now)
    }

    fn minted_in(&self, key: &Key) -> Option<RegionId> {
        self.router.minted_in(key)
    }

    fn found_lately(&self, key: &Key) -> Option<RegionId> {
        self.held.updated_staleness()?.found_lately(key).filter(|region| self.router.acting_regions().contains(region))
    }

    fn may_hold(&self, region: RegionId, key: &Key, home: RegionId) -> bool {
        self.state(|state| state.residency().allows(region, key.namespace(), home))
    }

    fn refuses(&self, key: &Key, other: RegionId) -> bool {
        self.router.refuses(key, other)
    }
}

/// Whether sessions like this one may exist of which the shard has no replica and expects none soon.
pub(super) fn is_partial(held: &Shard, key: &Key) -> bool {
    held.group.machine().audit(|state| state.is_partial(key.namespace()))
}
