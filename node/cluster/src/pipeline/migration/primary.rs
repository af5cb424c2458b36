//! The right to carry out a store migration for a session: it belongs to the leader of the session's shard, in the region that is
//! the primary of the old store's region. So the migration is fenced by the same terms, epochs and leases as any write.

use super::MigrationRouter;
use crate::{
    backend::{RETRY_AFTER_MS, Unavailable, moving::FENCED_MIGRATION_SINCE},
    pipeline::route::leader_cache::KnownLeader,
    routing::{ForwardScope, rollback_fence::agreed_migration},
    shards::Shard,
};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Command, Incarnation, Key, Life, NamespaceId, Outcome, Refusal, RegionId, ShardId, State, control,
    migration::note_key,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// How old a confirmation of the leadership may be, in ms. A process that was frozen after it asked must ask again.
pub const CONFIRMED_MS_MAX: u64 = 250;

/// How often that is tried.
const CONFIRMATIONS_MAX: usize = 4;

/// How often replication lag is looked at while a caller waits for it.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// One uninterrupted period in which a node has the right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure {
    /// The shard.
    pub shard: ShardId,
    /// The old store's region.
    pub home: RegionId,
    term: u64,
    epoch: u32,
}

/// A shard of which this node had the right when it was asked. Nothing is written through it once that has ended.
pub struct MigrationPrimary {
    router: Arc<MigrationRouter>,
    held: Arc<Shard>,
    /// When that is.
    pub tenure: Tenure,
}

impl MigrationRouter {
    /// The shard, if this node leads it and it has logged that it is the primary of `home`.
    pub fn migration_primary(self: &Arc<Self>, shard: ShardId, home: RegionId) -> Option<MigrationPrimary> {
        let held = self.host.shards.get(shard)?;
        let tenure = tenure(&held, shard, home)?;
        Some(MigrationPrimary { router: self.clone(), held, tenure })
    }

    /// The primary of `home` for a key; `None` during a handover.
    pub fn primary_region(&self, home: RegionId, key: &Key) -> Option<RegionId> {
        self.host.primary_region(home, key)
    }

    /// Whether a key with this `home` has no primary until a region of its residency area is back.
    pub fn is_out_of_reach(&self, home: RegionId, key: &Key) -> bool {
        self.host.router.get().is_some_and(|router| router.is_out_of_reach(home, key))
    }

    /// The home region of what this node's replica has of a session: its record or tombstone, or else a note from one of `homes`.
    pub fn known_home(&self, key: &Key, homes: impl IntoIterator<Item = RegionId>) -> Option<RegionId> {
        let held = self.host.shards.get(self.host.region().slots.shard(key.slot()))?;
        let sessions = held.group.machine();
        let note = |home: &RegionId| sessions.record(&note_key(key, Some(*home))?);
        let noted = || homes.into_iter().find(|home| note(home).is_some_and(|note| note.life == Life::Live));
        sessions.record(key).map(|record| record.home).or_else(noted)
    }

    /// The primaries of `home` for all slots; none during a handover.
    pub fn primary_regions(&self, home: RegionId) -> BTreeSet<RegionId> {
        let world = self.host.world();
        world.as_ref().and_then(|world| world.regions.get(&home)).map_or_else(|| [home].into(), |known| known.holders())
    }

    /// This region, and the others that are the primary of some home region.
    pub fn serving_regions(&self) -> BTreeSet<RegionId> {
        let others = self.host.router.get().map(|router| router.acting_regions()).unwrap_or_default();
        others.into_iter().chain([self.host.options.region]).collect()
    }

    /// The number of a migration's last change according to the cluster metadata, if that has the namespace.
    pub fn agreed_migration_epoch(&self, namespace: NamespaceId) -> Option<u64> {
        agreed_migration(&self.host.region(), self.host.world().as_deref(), namespace).map(|agreed| agreed.epoch)
    }

    /// Waits until the shards that this node leads have all that the other primaries had logged before the call, and all that a
    /// failover keeps of a former primary's writes. Never ends while a primary is unreachable or a failover is running.
    pub async fn until_replicated(&self) {
        let mut since = Instant::now();
        loop {
            let slots = self.host.region().slots.ranges();
            let is_led = |(shard, held): &(ShardId, Arc<Shard>)| {
                held.group.leading_term().is_some() && slots.iter().any(|(.., of)| of == shard)
            };
            let led = Vec::from_iter(self.host.shards.all().into_iter().filter(is_led).map(|(_, held)| held));
            if led.iter().any(|held| self.awaits_handover(held)) {
                since = Instant::now();
            } else if led.iter().all(|held| self.has_heard_all_primaries(held, since)) {
                return;
            }
            sleep(LOOK_EVERY).await;
        }
    }

    fn has_heard_all_primaries(&self, held: &Shard, since: Instant) -> bool {
        let lags = held.updated_staleness().map(|copies| copies.lags()).unwrap_or_default();
        let is_heard = |region| lags.iter().any(|lag| lag.region == region && lag.age < since.elapsed());
        self.serving_regions().into_iter().all(|region| region == self.host.options.region || is_heard(region))
    }

    /// Whether a shard has yet to get writes of a former primary. They are copied during and after the handover, not streamed.
    fn awaits_handover(&self, held: &Shard) -> bool {
        let (Some(world), region) = (self.host.world(), self.host.region()) else { return false };
        let migrating = region.namespaces.values().filter(|namespace| namespace.policy.moving.migration.is_some());
        world.regions.values().any(|home| {
            let has_changed_hands = home.phase != control::Phase::Serving || world.may_have_changed_hands(home);
            let is_behind =
                |state: &State| state.lacks(home.id) || has_changed_hands && state.promised(home.id) < home.epoch;
            home.holders().is_empty()
                || migrating.clone().any(|namespace| !world.is_covered(namespace.id, home))
                || held.group.machine().audit(is_behind)
        })
    }
}

fn tenure(held: &Shard, shard: ShardId, home: RegionId) -> Option<Tenure> {
    let (term, epoch) = (held.group.leading_term()?, held.group.machine().audit(|state| state.acts_for(home))?);
    Some(Tenure { shard, home, term, epoch })
}

impl MigrationPrimary {
    /// Checks that this node still has the right for a session, as far as it knows.
    ///
    /// # Errors
    /// [`Unavailable::POSTPONED`].
    pub fn check(&self, key: &Key) -> Result<(), Unavailable> {
        let (migration, sessions, Tenure { shard, home, .. }) = (&self.router, self.held.group.machine(), self.tenure);
        let is_primary = migration.host.router().is_ok_and(|router| {
            router.is_none_or(|router| {
                router.acting(home, key) == Some(router.here) && sessions.vouches(&migration.host.leases)
            })
        });
        // The metadata that appoints a successor includes all earlier phase changes, but the region adopts those by itself.
        let adopted =
            migration.host.region().namespaces.get(&key.namespace()).map(|namespace| namespace.policy.moving.epoch);
        let knows_phase = migration.agreed_migration_epoch(key.namespace()) <= adopted;
        let holds = tenure(&self.held, shard, home) == Some(self.tenure) && sessions.serves(key.slot());
        if holds && is_primary && knows_phase { Ok(()) } else { Err(Unavailable::POSTPONED) }
    }

    /// As [`Self::check`], confirmed by a quorum of the shard. The old store cannot be fenced, so call this right before each write
    /// to it.
    ///
    /// # Errors
    /// [`Unavailable::POSTPONED`].
    pub async fn confirm(&self, key: &Key) -> Result<(), Unavailable> {
        for _ in 0..CONFIRMATIONS_MAX {
            let asked_ms = self.router.host.leases.now_ms();
            if !self.held.reads.confirm().await {
                break;
            }
            if self.router.host.leases.now_ms() <= asked_ms + CONFIRMED_MS_MAX {
                return self.check(key);
            }
        }
        Err(Unavailable::POSTPONED)
    }

    /// The index of the last entry that may have brought the shard slots.
    pub fn slots_changed(&self) -> u64 {
        self.held.group.machine().turned()
    }

    /// Whether the slot of a key was ever moved between shards.
    pub fn has_moved(&self, key: &Key) -> bool {
        self.held.group.machine().audit(|state| state.holds().contains_key(&key.slot()))
    }

    /// Whether the shard has a record or tombstone of a session.
    pub fn has_record(&self, key: &Key) -> bool {
        self.held.group.machine().record(key).is_some()
    }

    /// Whether a former primary may return with an unreplicated copy of a session, or its tombstone, that wins over what the shard has.
    /// Until phase 4 the old store has all that those say, so the next copy or logout has to be a later incarnation.
    pub fn is_contested(&self, key: &Key) -> bool {
        let record = self.held.group.machine().record(key);
        let (home, world) = (record.as_ref().map_or(self.tenure.home, |record| record.home), self.router.host.world());
        world.as_ref().and_then(|world| world.regions.get(&home)).is_some_and(|home| {
            let is_current = record.is_some_and(|it| it.life == Life::Live && it.version.epoch >= home.epoch);
            !home.is_reconciled() && !is_current
        })
    }

    /// The incarnation that a copy from the old store continues. If each copy were a new one, an unreplicated copy would win over
    /// what a successor writes in phase 4.
    pub fn continued_incarnation(&self, key: &Key) -> Option<Incarnation> {
        let record = self.held.group.machine().record(key).filter(|record| record.life == Life::Live)?;
        (!self.is_contested(key)).then_some(record.incarnation)
    }

    /// Whether the shard has a note about a session.
    pub fn is_noted(&self, key: &Key) -> bool {
        let sessions = self.held.group.machine();
        let homes = [Some(sessions.record(key).map_or(self.tenure.home, |record| record.home)), None];
        let mut notes = homes.into_iter().filter_map(|home| sessions.record(&note_key(key, home)?));
        notes.any(|note| note.life == Life::Live)
    }

    /// Writes sessions of the shard. Those that have another home region by now are written at its primary.
    ///
    /// # Errors
    /// [`Unavailable::NoLeader`] if the right has ended meanwhile; the commands may have been applied.
    pub async fn write(&self, mut commands: Vec<Command>) -> Result<Vec<Outcome>, Unavailable> {
        let (migration, Tenure { shard, home, .. }) = (&self.router, self.tenure);
        let Some(key) = commands.first().map(|command| command.key.clone()) else { return Ok(Vec::new()) };
        self.check(&key)?;
        // In earlier formats, another region would take a forwarded command for a client's and pass it on to the old store.
        let is_marked = migration.host.written().now() >= FENCED_MIGRATION_SINCE;
        let scope = if is_marked { ForwardScope::World } else { ForwardScope::Region };
        commands.iter_mut().for_each(|command| command.rules.migration_home = is_marked.then_some(home));
        let _ticket = migration.route.request_ids.name(shard, &mut commands);
        let holds = || tenure(&self.held, shard, home) == Some(self.tenure);
        let check = |lead: KnownLeader| {
            if lead.node == migration.host.options.node && holds() { Ok(()) } else { Err(WriteError::NotActing(home)) }
        };
        let written = migration.route.write_shard(shard, scope, &commands, check).await;
        let has_moved = |outcome: &Outcome| matches!(outcome, Outcome::Refused(Refusal::SlotMoved { .. }));
        let lost = Unavailable::NoLeader { shard: shard.0, retry_after_ms: RETRY_AFTER_MS };
        match written {
            Ok(outcomes) if outcomes.iter().any(has_moved) => Err(lost),
            Err(_) if self.held.group.leading_term() != Some(self.tenure.term) => Err(lost),
            written => written,
        }
    }
}
