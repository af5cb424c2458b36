//! Executes the steps that [`sojourn_core::request_routing`] plans, at the leader of a shard.
//!
//! `view` is the planner's input, and `reads` and `writes` are its two loops. The other modules carry out one step each: `local_writes`,
//! `forwarding`, `lookups` and `replaced_ids`, `key_leases` (recalls), `colocation` and `in_transit` (moves), and `confirmations`. After a
//! failover, `unreconciled` and `interrupted_writes` come before any step that leaves the region.

mod colocation;
mod confirmations;
mod extensions;
mod failbacks;
pub(crate) mod follow_user;
mod forwarding;
pub(crate) mod in_transit;
pub(crate) mod interrupted_writes;
pub(crate) mod key_leases;
pub(crate) mod local_writes;
pub(crate) mod lookups;
mod move_commits;
pub(crate) mod reads;
mod remote_regions;
mod replaced_ids;
pub(crate) mod rollback_fence;
pub(crate) mod rounds;
pub(crate) mod snapshots;
pub(crate) mod unreconciled;
mod view;
pub mod waits;
pub(crate) mod write_groups;
pub(crate) mod writes;

pub use crate::rpc::{Deadline, region_client::Asked};
pub use remote_regions::RemoteRegions;
pub(crate) use view::LeaderView;

use crate::{
    backend::{Results, Unavailable, moving::migration},
    shards::{
        Shard,
        staleness::{LOST_AFTER, Staleness},
    },
};
use futures::future::BoxFuture;
use in_transit::InTransit;
use parking_lot::Mutex;
use sojourn_consensus::{
    raft::{Agreed, RunningGroup},
    shard::{Leases, WriteBatch, WriteError},
};
use sojourn_core::{
    Bug, Command, Key, Outcome, RegionId, Slot,
    control::{ControlState, Region},
    lease::{Connectivity, MajorityContact},
    migration::Phase,
    minted_ids::Provenance,
    region::RegionState,
    region_drain::takes_in,
    request_routing::{Hints, OrderedBy, primary, route, route_home},
    timing::PARTNER_SILENCE,
};
use sojourn_proto::wire::WrittenFormat;
use sojourn_storage::env::{Env, PlantedBugs, SlewedClock, WatchReceiver};
use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{sync::Semaphore, time::Instant};
use waits::WaitCounts;

/// The format since which keys move because a request needs that.
const KEYS_MOVE_SINCE: u8 = 12;

/// The format since which the result of a write travels with its session.
const RECEIPTS_SINCE: u8 = 14;

/// How far a request may be forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardScope {
    /// To the region that orders the session, whichever that is.
    World,
    /// Not at all. A client's commands that would wait for another region are refused as deferred.
    Immediate,
    /// Not beyond this region.
    Region,
    /// The same, because the given region has sent it here.
    For(RegionId),
}

impl ForwardScope {
    /// Whether the request is a client's of this region.
    pub(crate) fn is_of_client(self) -> bool {
        matches!(self, Self::World | Self::Immediate)
    }

    /// The other region that gets the answer.
    pub(crate) fn caller(self) -> Option<RegionId> {
        if let Self::For(region) = self { Some(region) } else { None }
    }
}

/// The route stage, through which the router sends writes of its own.
pub(crate) trait ShardWriter: Send + Sync {
    fn write_within(
        self: Arc<Self>,
        scope: ForwardScope,
        commands: Vec<Command>,
        deadline: Option<Deadline>,
    ) -> BoxFuture<'static, Results<Outcome>>;

    fn session_router(&self) -> Option<Arc<SessionRouter>>;
}

/// Decides which region answers a request, for the shards that a node leads.
pub struct SessionRouter {
    pub(crate) here: RegionId,
    pub(crate) writer: Weak<dyn ShardWriter>,
    pub(crate) written: WrittenFormat,
    pub(crate) agreed: Arc<RunningGroup<Agreed<RegionState>>>,
    pub(crate) regions: Arc<dyn RemoteRegions>,
    /// The control group's state, as this node knows it.
    pub(crate) world: WatchReceiver<Option<Arc<ControlState>>>,
    /// This node's leases.
    pub(crate) leases: Arc<Leases>,
    /// When the grantors of those leases have answered.
    pub(crate) contact: Mutex<MajorityContact>,
    /// When this node last stopped serving in isolation.
    pub(crate) isolation_ended: Mutex<Option<Instant>>,
    pub(crate) env: Env,
    pub(crate) clock: Arc<SlewedClock>,
    /// Sessions that moved to another home region and were seen there.
    pub(crate) in_transit: InTransit,
    /// When this node last heard of a planned failover or a failback.
    pub(crate) handover_heard: Mutex<Option<Instant>>,
    /// Limits how many sessions this node moves to other home regions at a time.
    pub(crate) departures: Arc<Semaphore>,
    /// How often requests have waited for other regions.
    pub(crate) waits: WaitCounts,
    /// Bugs that a simulation plants.
    pub(crate) plants: PlantedBugs,
}

impl SessionRouter {
    pub(crate) fn place(&self, held: &Shard, key: &Key) -> OrderedBy {
        let route =
            |hints| held.group.machine().audit(|state| route(state, self.world.borrow().as_deref(), key, hints));
        match route(Hints::default()) {
            // Checking an id's signature is too slow to do for every request.
            OrderedBy::Unknown => {
                let found_in = held.updated_staleness().and_then(|copies| copies.found(key));
                route(Hints { minted_in: self.minted_in(key), found_in })
            }
            place => place,
        }
    }

    /// A limit of [`sojourn_core::timing`], lengthened while links are slow.
    pub(crate) fn scale(&self, limit: Duration) -> Duration {
        self.regions.client().map_or(limit, |client| client.directory.health.scale(limit))
    }

    /// Whether any primary recognises a write that is sent again under its request id.
    pub(crate) fn has_receipts(&self) -> bool {
        self.written.now() >= RECEIPTS_SINCE
    }

    /// The deadline of work that is part of no client's request.
    pub(crate) fn new_deadline(&self) -> Deadline {
        Deadline::of_attempt(&self.env)
    }

    /// The usual round trip to the farthest region.
    pub(crate) fn round_trip(&self) -> Duration {
        self.regions.round_trip()
    }

    fn has_passed(&self, deadline: Deadline) -> bool {
        deadline.left(|limit| self.scale(limit)).is_zero()
    }

    /// Whether this node reaches enough regions to hold a lease.
    pub(crate) fn connectivity(&self) -> Connectivity {
        match self.world.borrow().as_ref().filter(|world| world.has_grantors() && world.is_leased(self.here)) {
            Some(world) => self.contact.lock().connectivity(world.failover.lease_ms, self.leases.now_ms()),
            None => Connectivity::Connected,
        }
    }

    /// The primary of a key with this `home`, as far as this node knows: see [`primary`].
    pub(crate) fn acting(&self, home: RegionId, key: &Key) -> Option<RegionId> {
        primary(self.world.borrow().as_deref(), home, key, self.plants)
    }

    /// Whether keys may move because a request needs that. Not during a store migration, which decides where they are.
    pub(crate) fn moves_keys(&self, key: &Key) -> bool {
        self.written.now() >= KEYS_MOVE_SINCE && migration(&self.agreed.machine().now(), Some(key)).is_none()
    }

    /// The home region of the first of these sessions that this region must not order now, though the shard acts for
    /// it. That is so in namespaces whose writes wait for other regions, as long as this node does not know that
    /// every acknowledged write is here.
    pub(crate) fn uncovered(&self, held: &Shard, keys: &[Key]) -> Option<RegionId> {
        let region = self.agreed.machine().now();
        let waits = |key: &&Key| {
            region.namespaces.get(&key.namespace()).is_some_and(|namespace| namespace.policy.ack_regions > 0)
        };
        keys.iter().filter(waits).find_map(|key| {
            let home = self.home_of(held, key);
            let acts = held.group.machine().acts_for(home);
            (acts && self.acting(home, key) != Some(self.here)).then_some(home)
        })
    }

    /// The home region that an id states, if it was minted.
    pub(crate) fn minted_in(&self, key: &Key) -> Option<RegionId> {
        match self.agreed.machine().now().provenance(key.namespace(), key.id()) {
            Provenance::Minted(minted) => Some(minted.region),
            Provenance::Foreign | Provenance::Forged => None,
        }
    }

    /// Whether a session's namespace refuses requests between this region and another one.
    pub(crate) fn refuses(&self, key: &Key, other: RegionId) -> bool {
        self.world.borrow().as_ref().is_some_and(|world| {
            let refuses = world.namespaces.get(&key.namespace()).is_some_and(|known| known.policy.refuses_abroad());
            refuses && !world.residency.is_same_area(self.here, other)
        })
    }

    /// See [`rollback_fence::check`].
    pub(crate) fn check_migration_phase(&self, batch: &WriteBatch) -> Result<(), WriteError> {
        rollback_fence::check(&self.agreed.machine().now(), self.world.borrow().as_deref(), batch)
    }

    /// The region at which a session of the given home region is written.
    pub(crate) fn target(&self, held: &Shard, home: RegionId, key: &Key) -> Result<RegionId, WriteError> {
        match held.group.machine().audit(|state| route_home(state, self.world.borrow().as_deref(), home, key)) {
            OrderedBy::Here | OrderedBy::Unknown => Ok(self.here),
            OrderedBy::Astray(_) => Err(WriteError::NotLeader),
            OrderedBy::Away(region) => Ok(region),
            OrderedBy::Nobody(home) => Err(WriteError::NotActing(home)),
        }
    }

    /// Whether a session may move to a region: that region acts for itself, is not being drained, and may hold
    /// sessions of the namespace.
    pub(crate) fn takes_in(&self, to: RegionId, key: &Key) -> bool {
        self.world.borrow().as_ref().is_some_and(|world| takes_in(world, (self.here, to), key.namespace()))
    }

    /// The control group's state, if this region is being drained according to it.
    pub(crate) fn drained(&self) -> Option<Arc<ControlState>> {
        let world = self.world.borrow().clone()?;
        world.regions.get(&self.here).is_some_and(|region| region.draining).then_some(world)
    }

    /// Whether a region's streams were silent for so long that it counts as lost. In a world that writes under leases, no region
    /// does if half of all regions or more are silent. Then it is this region that was cut off: the others go on
    /// without it, and may know more than it does.
    fn is_lost(&self, copies: &Staleness, region: RegionId, slot: Slot) -> bool {
        copies.has_lost(region, slot)
            && self.world.borrow().as_ref().is_none_or(|world| {
                let others = world.members().filter(|other| other.id != self.here);
                let silent = others.filter(|other| copies.has_lost(other.id, slot)).count();
                !world.is_leased(self.here) || self.is_majority(world, world.members().count() - silent)
            })
    }

    /// Whether an id may count as missing although a region has not said so. It has to be lost and answer nothing at all.
    fn goes_without(&self, held: &Shard, copies: &Staleness, region: RegionId, key: &Key) -> bool {
        let unanswered = self.regions.unanswered_for(region);
        let is_partner =
            self.world.borrow().as_ref().is_some_and(|world| world.only_partner(self.here) == Some(region));
        // Without replicas, a miss would hit all sessions of that region and not just its newest.
        let is_lost = if is_partner && !view::is_partial(held, key) {
            copies.is_silent(region, key.slot(), PARTNER_SILENCE) && unanswered > PARTNER_SILENCE
        } else {
            self.is_lost(copies, region, key.slot()) && unanswered > LOST_AFTER
        };
        is_lost && self.may_miss(key, region)
    }

    /// The other regions that act for some home region. One that acts for none orders no sessions.
    pub(crate) fn acting_regions(&self) -> Vec<RegionId> {
        let mut regions = self.regions.regions();
        if let Some(world) = self.world.borrow().as_ref() {
            let acts = |region: &RegionId| world.regions.values().any(|home| home.holders().contains(region));
            regions.retain(|region| !world.regions.contains_key(region) || acts(region));
        }
        regions
    }

    /// Those of them that may order a session which is unknown here. During a store migration, the regions with an old store order
    /// all sessions, and the others only point there.
    fn may_order(&self, key: &Key) -> Vec<RegionId> {
        let region = self.agreed.machine().now();
        let Some(migration) = migration(&region, Some(key)).filter(|it| it.has_only_migrated_sessions()) else {
            return self.acting_regions();
        };
        // Until the cutover only the migration uses these records, and it has found the session's region by itself.
        if migration.has_several_stores() && migration.phase < Phase::Switched {
            return Vec::new();
        }
        let primaries = BTreeSet::from_iter(migration.stores().filter_map(|(home, _)| self.acting(home, key)));
        primaries.into_iter().filter(|region| *region != self.here).collect()
    }

    /// Whether nobody serves keys like this one for a home region until a region of its area is back.
    pub(crate) fn is_out_of_reach(&self, home: RegionId, key: &Key) -> bool {
        let world = self.world.borrow();
        let home = world.as_ref().and_then(|world| Some((world, world.regions.get(&home)?)));
        home.is_some_and(|(world, home)| is_out_of_reach(world, home, key))
    }

    /// Checks that an answer from another region may still be passed on: this node has to lead the shard, and the
    /// shard has to serve the sessions' slots.
    ///
    /// A new leader relies on local copies only if they are from after its own start. What another region did for the
    /// old leader may be later than such a copy. So the caller has to ask the new leader, which gets the same answer
    /// again and remembers it. The same goes for a shard to which the slots have moved.
    pub(crate) async fn still_answers(&self, held: &Shard, keys: &[Key]) -> Result<(), WriteError> {
        let leads = self.plants.has(Bug::AnswersWhenDeposed) || held.reads.confirm().await;
        let serves = |key: &Key| held.group.machine().serves(key.slot());
        if leads && keys.iter().all(serves) { Ok(()) } else { Err(WriteError::NotLeader) }
    }

    /// The home regions whose sessions nobody serves, so that one which no region knows may belong to them. With each, whether that
    /// lasts until a region of its area is back.
    fn orphaned(&self, key: &Key) -> Vec<(RegionId, bool)> {
        let world = self.world.borrow();
        let Some(world) = world.as_ref() else { return Vec::new() };
        let homes = world.regions.values().map(|home| (home, is_out_of_reach(world, home, key)));
        let orphaned = homes.filter(|(home, lasts)| *lasts || home.acting(key.slot()).is_none());
        orphaned.map(|(home, lasts)| (home.id, lasts)).collect()
    }
}

fn not_proposed(home: RegionId, error: &Unavailable) -> WriteError {
    match error {
        Unavailable::DiskFull => WriteError::NoRoom,
        Unavailable::Overloaded { .. } => WriteError::Overloaded,
        Unavailable::NotCopied { reached, .. } => WriteError::NotCopied { reached: *reached },
        Unavailable::NotActing { region, .. } => WriteError::NotActing(RegionId(*region)),
        Unavailable::NoLeader { .. }
        | Unavailable::HomeAway { .. }
        | Unavailable::InUse { .. }
        | Unavailable::WriteFailed { .. }
        | Unavailable::Loading
        | Unavailable::Undecided(_)
        | Unavailable::OldStore { .. }
        | Unavailable::Refused(_) => WriteError::HomeAway(home),
    }
}

/// Whether nobody serves sessions of a home region like this one until a region of its area is back.
fn is_out_of_reach(world: &ControlState, home: &Region, key: &Key) -> bool {
    world.is_heirless(home) || world.residency.stays(key.namespace()) && world.is_closed(home)
}
