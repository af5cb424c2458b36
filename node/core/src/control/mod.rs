//! The world's agreed state: its regions, which region acts for which home region, its namespaces and its routing
//! table. It is replicated by the control group, one Raft group across regions, and only [`ControlState::apply`]
//! changes it.
//!
//! The region that *acts* for a home region orders the writes of that home region's sessions: at first the home
//! region itself, after a failover others, each for a range of slots. Before another region may act, the home region
//! gets a new epoch from a counter that the whole world shares. So for each home region, slot and epoch at most one
//! region ever acts, and a region that has lost the right is recognised by its old epoch. `handover` is the state
//! machine that moves the right to act without two regions ever having it.

mod areas;
mod clears;
mod command;
mod distance;
mod failback;
mod forced;
mod forget;
mod founding;
mod grantors;
mod handover;
mod incidents;
mod lifecycle;
mod namespaces;
mod region;
mod regions;
mod sample_world;
#[cfg(test)]
pub(crate) mod samples;
mod successors;
#[cfg(test)]
mod tests;
mod voters;
mod witness;

pub use areas::{AreaRefusal, Compliance, Stage};
pub use command::{ControlCommand, ControlOutcome, ControlRefusal, Step};
pub use distance::{GroupTiming, RoundTrips};
pub use failback::Failures;
pub use forget::WayBack;
pub use founding::Founding;
pub use grantors::Grantors;
pub use incidents::{Diagnosis, INCIDENTS_MAX, Incident};
pub use lifecycle::{Admitted, NotRetirable};
pub use namespaces::WorldNamespace;
pub use region::{Cause, FeedPosition, Gap, Handover, Phase, Region, Report};
pub use sample_world::sample_world;
pub use successors::Successors;
pub use voters::{Candidates, NOMINEES_MAX, choose_nominees, plan_membership};
pub use witness::{Witness, WitnessRefusal};

use crate::{
    access::{self, Users},
    ids::{NamespaceId, RegionId, Slot},
    policy::{Namespace, default_namespace},
    residency::Residency,
};
use std::collections::{BTreeMap, BTreeSet};

/// The epoch of a region that has not joined a world; a world draws higher ones.
pub const EPOCH_ALONE: u32 = 1;

/// With fewer regions than this, the loss of a region cannot be distinguished from a network partition, so an
/// operator decides.
pub const AUTOMATIC_REGIONS_MIN: usize = 3;

/// Who decides that a region is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailoverMode {
    /// The control group, by leases: a region that cannot renew its lease acknowledges no writes.
    Automatic,
    /// An operator. There are no leases: a region that is cut off keeps serving its own users.
    #[default]
    Operator,
}

impl FailoverMode {
    /// The mode that belongs to a version. A world starts with [`FailoverMode::Operator`] at version 0, and every
    /// change of mode raises the version by one. So a shard that has logged a version knows from it alone whether it
    /// needs leases.
    pub fn of_version(mode_version: u64) -> Self {
        if mode_version.is_multiple_of(2) { Self::Operator } else { Self::Automatic }
    }
}

/// How lost regions are handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailoverPolicy {
    /// Who decides that a region is lost.
    pub mode: FailoverMode,
    /// Raised with each change of `mode`. A region writes under leases once it reports that its shards have logged
    /// this version.
    pub mode_version: u64,
    /// The length of leases, in ms.
    pub lease_ms: u64,
    /// How many tombstones a region keeps for one that is away and for which others act; `None` for
    /// [`TOMBSTONES_MAX_DEFAULT`].
    pub tombstones_max: Option<u64>,
    /// Whether an automatic failover is undone automatically.
    pub automatic_failback: bool,
    /// Whether a region that gets no lease keeps serving its own sessions, although others may take them over.
    pub serves_in_isolation: bool,
}

/// How many tombstones a region keeps by default for one that is away. Each node of the region needs 13 MiB for them.
///
/// Keeping more would save little. Until so many sessions have ended, the change feeds have long forgotten where the
/// absent region was, so it copies the shards in any case.
pub const TOMBSTONES_MAX_DEFAULT: u64 = 50_000;

impl Default for FailoverPolicy {
    fn default() -> Self {
        // Every log is replayed from this state, so it does not follow the defaults of new clusters.
        Self {
            mode: FailoverMode::Operator,
            mode_version: 0,
            lease_ms: 10_000,
            tombstones_max: None,
            automatic_failback: false,
            serves_in_isolation: false,
        }
    }
}

impl FailoverPolicy {
    /// The length of the leases that are granted now; 0 if none are.
    fn granted_ms(&self) -> u64 {
        match self.mode {
            FailoverMode::Automatic => self.lease_ms,
            FailoverMode::Operator => 0,
        }
    }
}

/// The home region of new sessions, by the country of the client's address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Routing {
    /// Raised with each change.
    pub version: u64,
    /// The region of each country, by country code as in the address database.
    pub countries: BTreeMap<String, RegionId>,
    /// The region for all other clients; `None` for the region whose node was asked.
    pub fallback: Option<RegionId>,
}

/// The world's agreed state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControlState {
    /// A random number drawn when the world was founded; 0 before.
    pub world: u128,
    /// Raised with each change, so that watchers notice it. Its upper half is the number of the control group's
    /// [`Founding`].
    pub version: u64,
    /// Regions, by number; they are never removed.
    pub regions: BTreeMap<RegionId, Region>,
    /// The highest epoch drawn so far for any region.
    pub last_epoch: u32,
    /// The version at which a region last lost or gained the right to act.
    pub last_change_of_hands: u64,
    /// How lost regions are handled.
    pub failover: FailoverPolicy,
    /// Namespaces, by number.
    pub namespaces: BTreeMap<NamespaceId, WorldNamespace>,
    /// The next namespace number; all higher ones are unused.
    pub next_namespace: u32,
    /// Numbers of dropped namespaces. A region that joins late may still have a namespace of its own under one of
    /// them.
    pub dropped_namespaces: BTreeSet<NamespaceId>,
    /// The home region of new sessions.
    pub routing: Routing,
    /// Who may use the world.
    pub users: Users,
    /// Where sessions may be held.
    pub residency: Residency,
    /// The nodes that grant leases.
    pub grantors: Grantors,
    /// The regions that are being added.
    pub admitted: BTreeMap<RegionId, Admitted>,
    /// Whether namespaces start with rehoming on.
    pub rehomes_by_default: bool,
    /// The recent failovers, oldest first.
    pub incidents: Vec<Incident>,
    /// All witnesses that have ever joined. Only the last one may still vote.
    pub witnesses: Vec<Witness>,
}

/// The region that orders writes, and its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acting {
    /// The region that orders the writes.
    pub region: RegionId,
    /// The epoch under which it writes.
    pub epoch: u32,
}

/// What a region needs in order to write for a home region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// A lease of this length, counted from when the region requested it.
    Lease {
        /// The length of the lease, in ms.
        ms: u64,
    },
    /// Nothing: an operator decides about lost regions.
    NoneNeeded,
}

impl Default for ControlState {
    /// A world that has not been founded.
    fn default() -> Self {
        let Namespace { id, name, policy } = default_namespace();
        let default = WorldNamespace { id, name, policy, version: 0 };
        Self {
            world: 0,
            version: 0,
            regions: BTreeMap::new(),
            last_epoch: EPOCH_ALONE,
            last_change_of_hands: 0,
            failover: FailoverPolicy::default(),
            next_namespace: id.0 + 1,
            namespaces: BTreeMap::from([(id, default)]),
            dropped_namespaces: BTreeSet::new(),
            routing: Routing::default(),
            users: Users::new(),
            residency: Residency::default(),
            grantors: Grantors::default(),
            admitted: BTreeMap::new(),
            rehomes_by_default: false,
            incidents: Vec::new(),
            witnesses: Vec::new(),
        }
    }
}

impl ControlState {
    /// Applies one change. A refused command changes nothing.
    pub fn apply(&mut self, command: ControlCommand) -> ControlOutcome {
        match self.change(command) {
            Ok(outcome) => {
                self.update_incidents();
                self.version += 1;
                outcome
            }
            Err(refusal) => ControlOutcome::Refused(refusal),
        }
    }

    fn change(&mut self, command: ControlCommand) -> Result<ControlOutcome, ControlRefusal> {
        match command {
            ControlCommand::Found { world, consistency, rehoming } => self.found(world, consistency, rehoming)?,
            ControlCommand::Join { region, mark, name, entrances, place, voter } => {
                return self.join(region, mark, name, entrances, place, voter);
            }
            ControlCommand::Amend { region, entrances, place, heirs, voter } => {
                self.amend(region, entrances, place, heirs, voter)?;
            }
            ControlCommand::TellClients { region, clients } => {
                self.refuse_forgotten(region)?;
                self.region_mut(region)?.clients = clients;
            }
            ControlCommand::Nominate { region, nominees } => {
                self.refuse_forgotten(region)?;
                self.region_mut(region)?.nominees = nominees;
            }
            ControlCommand::Drain { region, draining } => self.region_mut(region)?.draining = draining,
            ControlCommand::SetFailover { mode, lease_ms } => self.set_failover(mode, lease_ms)?,
            ControlCommand::Adopt { region, mode_version } => self.adopt(region, mode_version)?,
            ControlCommand::SetRouting { over, countries, fallback } => self.set_routing(over, countries, fallback)?,
            ControlCommand::CreateNamespace { name, policy } => {
                return self.add_namespace(NamespaceId(self.next_namespace), name, *policy);
            }
            ControlCommand::SetNamespace { name, over, policy } => return self.set_namespace(name, over, *policy),
            ControlCommand::BringNamespace { namespace } => return self.bring_namespace(*namespace),
            ControlCommand::DropNamespace { name } => return self.drop_namespace(&name),
            ControlCommand::Fence { region, cause, at } => self.fence(region, cause, at)?,
            ControlCommand::FailOver { region, cause, at, diagnosis } => {
                self.fail_over(region, (cause, diagnosis), at)?
            }
            ControlCommand::ForceFailOver { region, at, diagnosis } => self.force_fail_over(region, diagnosis, at)?,
            ControlCommand::SetIsolation { keeps_serving } => self.failover.serves_in_isolation = keeps_serving,
            ControlCommand::Failback { region, at } => self.fail_back(region, at)?,
            ControlCommand::Handover { home, epoch, step } => self.step(home, epoch, step)?,
            ControlCommand::Outrun { region, tombstones, at } => self.outrun(region, tombstones, at)?,
            ControlCommand::Forget { region, at } => self.forget_region(region, at)?,
            ControlCommand::Admit { region, admitted } => self.admit(region, admitted)?,
            ControlCommand::WithdrawAdmission { region } => self.withdraw_admission(region)?,
            ControlCommand::Retire { region, at } => self.retire(region, at)?,
            ControlCommand::JoinWitness { region: id, mark, name, entrances, voter } => {
                let (voter, behind) = (Some(voter), BTreeSet::new());
                self.join_witness(Witness { id, name, mark, entrances, voter, behind, behind_since: 0 })?;
            }
            ControlCommand::RetireWitness { region } => self.retire_witness(region)?,
            ControlCommand::ConfirmSync { since } => self.confirm_sync(since)?,
            ControlCommand::KeepTombstones { count_max } => self.failover.tombstones_max = Some(count_max),
            ControlCommand::SetFailback { is_automatic } => self.failover.automatic_failback = is_automatic,
            ControlCommand::PutUser { name, over, user } => access::put_user(&mut self.users, name, over, *user)?,
            ControlCommand::DropUser { name } => access::drop_user(&mut self.users, &name)?,
            ControlCommand::SetAreas { areas, key, leaves_area } => self.set_areas(areas, key, leaves_area)?,
            ControlCommand::Comply { region, version, stage } => self.comply(region, version, stage)?,
            ControlCommand::SetGrantors { nodes } => self.set_grantors(nodes)?,
            ControlCommand::SealGrantors { since } => self.seal_grantors(since)?,
            ControlCommand::ExpireLeases { since, waited_ms } => self.expire_leases(since, waited_ms)?,
            ControlCommand::GoOnFrom { state } => self.go_on_from(*state)?,
        }
        Ok(ControlOutcome::Done)
    }

    /// The region that orders writes to the sessions of `home` in `slot`; `None` during a handover.
    pub fn acting(&self, home: RegionId, slot: Slot) -> Option<Acting> {
        let home = self.regions.get(&home)?;
        home.acting(slot).map(|region| Acting { region, epoch: home.epoch })
    }

    /// What `holder` needs to write to sessions of `home` under `epoch`; `seen` is the version of this state that it
    /// knows. Call this only while a quorum of the control group confirms that this state is current.
    ///
    /// # Errors
    /// `holder` does not act for the home region, or not under this epoch. Or it does not know which regions act for
    /// the other home regions, or has not answered in a handover that is under way: it may have been given sessions
    /// by a region that had lost the right to give them away.
    pub fn grant(&self, home: RegionId, epoch: u32, holder: RegionId, seen: u64) -> Result<Grant, ControlRefusal> {
        if seen < self.last_change_of_hands || self.is_awaited(holder) {
            return Err(ControlRefusal::Changed { now: self.version });
        }
        let region = self.region(home)?;
        if region.epoch != epoch || !region.holders().contains(&holder) {
            return Err(ControlRefusal::NotActing { home, epoch: region.epoch });
        }
        Ok(match self.failover.mode {
            // The answer still confirms the caller's state.
            FailoverMode::Automatic if self.has_grantors() => Grant::Lease { ms: 0 },
            FailoverMode::Automatic => Grant::Lease { ms: self.failover.lease_ms },
            FailoverMode::Operator => Grant::NoneNeeded,
        })
    }

    /// Whether a handover is in progress in which `region` has not reported. It gets no lease until that ends.
    pub fn is_awaited(&self, region: RegionId) -> bool {
        // Once both sides of a failback have reported, it needs no other report, and its catch-up may outlast a lease.
        let needs_no_more = |home: &Region| {
            let Phase::CatchingUp { handover, .. } = &home.phase else { return false };
            let mut sides = handover.holders.iter().chain([&home.id]);
            handover.cause == Cause::Failback && sides.all(|side| handover.reports.contains_key(side))
        };
        self.regions.values().any(|home| home.awaits(region) && !needs_no_more(home))
    }

    /// Whether `region` acknowledges writes only under leases, in all of its shards.
    pub fn is_leased(&self, region: RegionId) -> bool {
        let adopted = self.regions.get(&region).and_then(|region| region.adopted);
        self.failover.mode == FailoverMode::Automatic && adopted == Some(self.failover.mode_version)
    }

    /// Whether `region` may be failed over without an operator: there are enough regions, it writes under leases
    /// only, and fewer than half of the regions would be away.
    pub fn is_automatic(&self, region: RegionId) -> bool {
        let away = self.members().filter(|other| other.id != region && other.away).count();
        let sites = self.sites().count();
        sites >= AUTOMATIC_REGIONS_MIN && self.is_leased(region) && 2 * (away + 1) < sites
    }

    /// The numbers and names of all regions and witnesses that have ever joined.
    pub fn names(&self) -> impl Iterator<Item = (RegionId, &String)> {
        let regions = self.regions.values().map(|region| (region.id, &region.name));
        regions.chain(self.witnesses.iter().map(|witness| (witness.id, &witness.name)))
    }

    /// The name of a region or witness.
    pub fn name_of(&self, id: RegionId) -> Option<&String> {
        self.names().find(|(known, _)| *known == id).map(|(_, name)| name)
    }

    fn region(&self, id: RegionId) -> Result<&Region, ControlRefusal> {
        self.regions.get(&id).ok_or(ControlRefusal::UnknownRegion(id))
    }

    fn region_mut(&mut self, id: RegionId) -> Result<&mut Region, ControlRefusal> {
        self.regions.get_mut(&id).ok_or(ControlRefusal::UnknownRegion(id))
    }

    /// Whether others may have acted for a home region at some time. Each region draws one epoch when it joins, so a higher
    /// one than these follows a change of hands. So does a return, which is remembered unless the region was fenced again.
    pub fn may_have_changed_hands(&self, home: &Region) -> bool {
        u64::from(home.epoch) > u64::from(EPOCH_ALONE) + self.regions.len() as u64 || home.orphans.is_some()
    }

    /// An epoch that no region has had before.
    fn draw(&mut self) -> Result<u32, ControlRefusal> {
        self.last_epoch = self.last_epoch.checked_add(1).ok_or(ControlRefusal::EpochsExhausted)?;
        Ok(self.last_epoch)
    }
}
