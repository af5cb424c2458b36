//! The commands of the control group and their answers.

use super::{Admitted, AreaRefusal, Cause, ControlState, FailoverMode, Report, Stage, Successors};
use crate::{
    access::{User, UserRefusal},
    ids::{NamespaceId, NodeId, RegionId, Stamp},
    lease::{LEASE_MS_MAX, LEASE_MS_MIN, shortest_ms},
    policy::{Consistency, Namespace, Policy},
    reconciliation::Tally,
    routing::Coordinates,
};
use std::collections::{BTreeMap, BTreeSet};

/// A change of the world's agreed state.
#[derive(Clone, Debug, PartialEq)]
pub enum ControlCommand {
    /// The first entry of a world. Refused if another world was founded before.
    Found {
        /// Drawn at random, not 0.
        world: u128,
        /// The consistency of the default namespace.
        consistency: Consistency,
        /// See [`ControlState::rehomes_by_default`](super::ControlState::rehomes_by_default).
        rehoming: bool,
    },
    /// Adds a region, or returns the number of the region with this mark. Answers `Region`.
    Join {
        /// The number it is configured with. Refused if another region has it.
        region: RegionId,
        /// A random number drawn when the region was founded. It distinguishes a region that joins again from another
        /// one with the same name.
        mark: u128,
        /// Its name: 1 to 32 of `a-z 0-9 -`.
        name: String,
        /// The addresses of its nodes for other regions, each as `host:port`.
        entrances: BTreeSet<String>,
        /// Its geographic position.
        place: Option<Coordinates>,
        /// Its delegate: see [`super::Region::voter`].
        voter: Option<NodeId>,
    },
    /// Changes the settings of a region.
    Amend {
        /// The region.
        region: RegionId,
        /// The addresses of its nodes for other regions.
        entrances: BTreeSet<String>,
        /// Its geographic position.
        place: Option<Coordinates>,
        /// The regions that should take over if it is lost, in order of preference; if none of them can, the nearest
        /// region takes over.
        heirs: Vec<RegionId>,
        /// Its delegate: see [`super::Region::voter`].
        voter: Option<NodeId>,
    },
    /// Replaces the addresses at which a region's nodes take gRPC clients.
    TellClients {
        /// The region.
        region: RegionId,
        /// The addresses, each as `host:port`.
        clients: BTreeSet<String>,
    },
    /// Replaces the nodes that a region nominates for the control group.
    Nominate {
        /// The region.
        region: RegionId,
        /// See [`super::Region::nominees`].
        nominees: BTreeSet<NodeId>,
    },
    /// Starts or stops moving sessions to other home regions. The region keeps acting for the sessions that it still
    /// has.
    Drain {
        /// The region.
        region: RegionId,
        /// Whether to drain it.
        draining: bool,
    },
    /// Sets who decides that a region is lost, and how long leases last.
    SetFailover {
        /// Who decides.
        mode: FailoverMode,
        /// The length of leases, in ms.
        lease_ms: u64,
    },
    /// Records that every shard of a region has logged this version of the failover mode. Refused if the mode has
    /// changed since.
    Adopt {
        /// The region.
        region: RegionId,
        /// The version that the shards logged.
        mode_version: u64,
    },
    /// Replaces the routing table. Refused if its version is no longer `over`.
    SetRouting {
        /// The version that is replaced.
        over: u64,
        /// The region of each country, by country code.
        countries: BTreeMap<String, RegionId>,
        /// The region for all other clients; `None` for the region whose node was asked.
        fallback: Option<RegionId>,
    },
    /// Creates a namespace. Answers `Namespace`.
    CreateNamespace {
        /// Its name: 1 to 64 of `a-z A-Z 0-9 _ -`.
        name: String,
        /// Its settings.
        policy: Box<Policy>,
    },
    /// Adds a namespace that a region had before it joined, keeping its number. Answers `Namespace`.
    BringNamespace {
        /// The namespace as the region has it.
        namespace: Box<Namespace>,
    },
    /// Replaces a namespace's policy. Refused if its version is no longer `over`. Answers `Namespace`.
    SetNamespace {
        /// The namespace.
        name: String,
        /// The version that is replaced; `None` for any.
        over: Option<u64>,
        /// The new policy.
        policy: Box<Policy>,
    },
    /// Drops a namespace; the default one cannot be dropped. Answers `Namespace`.
    DropNamespace {
        /// The namespace.
        name: String,
    },
    /// Adds or changes a user.
    PutUser {
        /// The user's name.
        name: String,
        /// The version that is replaced; 0 for a new user.
        over: u64,
        /// The user.
        user: Box<User>,
    },
    /// Removes a user.
    DropUser {
        /// The user's name.
        name: String,
    },
    /// Fences a region: takes away its right to act for its own and for other home regions. Each of these gets a new
    /// epoch.
    Fence {
        /// The region.
        region: RegionId,
        /// Why, and who decided it.
        cause: Cause,
        /// The proposer's wall clock.
        at: Stamp,
    },
    /// Starts to give a returned and reconciled region the right to act for its own sessions again, under a new
    /// epoch.
    Failback {
        /// The region.
        region: RegionId,
        /// The proposer's wall clock.
        at: Stamp,
    },
    /// A step in handing over the right to act for a home region. Refused if `epoch` is not the home region's current
    /// epoch.
    Handover {
        /// The home region.
        home: RegionId,
        /// The epoch that the proposer knows.
        epoch: u32,
        /// The step.
        step: Step,
    },
    /// Stops keeping tombstones for a region for which others act, so that it has to return by copy: see
    /// [`WayBack::Copy`](super::WayBack::Copy).
    Outrun {
        /// The region.
        region: RegionId,
        /// How many tombstones the proposer keeps.
        tombstones: u64,
        /// The proposer's wall clock.
        at: Stamp,
    },
    /// Takes a region out of the world that is gone for good. Refused unless others act for it.
    Forget {
        /// The region.
        region: RegionId,
        /// The proposer's wall clock.
        at: Stamp,
    },
    /// Lets a region connect and join that the other nodes' configuration does not list.
    Admit {
        /// Its number.
        region: RegionId,
        /// Its name and addresses.
        admitted: Admitted,
    },
    /// Undoes `Admit`.
    WithdrawAdmission {
        /// A region that has not joined.
        region: RegionId,
    },
    /// Removes a region that is failed over and has reconciled its writes.
    Retire {
        /// The region.
        region: RegionId,
        /// The proposer's wall clock.
        at: Stamp,
    },
    /// `Join` and `Amend` for a [`super::Witness`]. Failover becomes automatic when it joins.
    JoinWitness {
        /// The number with which it was admitted.
        region: RegionId,
        /// See [`super::Witness::mark`].
        mark: u128,
        /// Its name.
        name: String,
        /// Its peer address.
        entrances: BTreeSet<String>,
        /// Its node.
        voter: NodeId,
    },
    /// Takes a witness's vote away, whether it runs or not.
    RetireWitness {
        /// Its number.
        region: RegionId,
    },
    /// Records that each of a witness's regions has all logouts that did not wait for it.
    ConfirmSync {
        /// See [`ControlState::awaited_sync`].
        since: u64,
    },
    /// Sets how many tombstones a region keeps for one that is away.
    KeepTombstones {
        /// See [`super::FailoverPolicy::tombstones_max`].
        count_max: u64,
    },
    /// Turns automatic failback on or off.
    SetFailback {
        /// See [`super::FailoverPolicy::automatic_failback`].
        is_automatic: bool,
    },
    /// Sets what a region does without a lease.
    SetIsolation {
        /// See [`super::FailoverPolicy::serves_in_isolation`].
        keeps_serving: bool,
    },
    /// [`Self::Fence`] with an entry in the history. It replaces that from format 14 on.
    FailOver {
        /// The region.
        region: RegionId,
        /// Who has decided it.
        cause: Cause,
        /// The proposer's wall clock.
        at: Stamp,
        /// What the proposer knows of the region.
        diagnosis: super::Diagnosis,
    },
    /// A forced [`Self::FailOver`] that also applies to the handovers in progress. It replaces that from format 15 on.
    ForceFailOver {
        /// The region.
        region: RegionId,
        /// The proposer's wall clock.
        at: Stamp,
        /// What the proposer knows of the region.
        diagnosis: super::Diagnosis,
    },
    /// Names the area of every region, or of none.
    SetAreas {
        /// The area of each region.
        areas: BTreeMap<RegionId, String>,
        /// Drawn at random: see [`crate::residency::Residency::key`]. Only the first one counts.
        key: u128,
        /// Whether a region may take sessions that stay to another area.
        leaves_area: bool,
    },
    /// Reports how far a region has followed a change of where sessions may be held.
    Comply {
        /// The region.
        region: RegionId,
        /// See [`crate::residency::Residency::version`]. Refused unless it is the latest.
        version: u64,
        /// The stage that it has reached.
        stage: Stage,
    },
    /// Replaces the nodes that grant leases: see [`super::Grantors`].
    SetGrantors {
        /// By their numbers between regions.
        nodes: BTreeSet<NodeId>,
    },
    /// Records that no lease is granted under earlier terms any more.
    SealGrantors {
        /// See [`super::Grantors::since`].
        since: u64,
    },
    /// Records that all leases under earlier terms have ended.
    ExpireLeases {
        /// See [`super::Grantors::since`].
        since: u64,
        /// How long ago the proposer saw that the former grantors are sealed.
        waited_ms: u64,
    },
    /// The first entry of a control group that was founded anew: see [`super::Founding`].
    GoOnFrom {
        /// The state to go on from.
        state: Box<ControlState>,
    },
}

/// A step of a handover, reported by the control group's leader or by the region that the step names.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// The control group's leader has seen the fence, and by its boot clock no region that acted has been granted a
    /// lease for this long.
    Waited {
        /// The shortest [`crate::lease::Grants::quiet_ms`] of these regions.
        quiet_ms: u64,
    },
    /// Reports how much a region has of what the previous acting regions wrote. All shards of the region have logged
    /// the promise: they no longer write for the home region under an earlier epoch, and accept writes from one only
    /// from the regions that act next.
    Report {
        /// The region.
        region: RegionId,
        /// Its position in each shard's changes.
        report: Report,
    },
    /// Names the regions that take over.
    Name {
        /// The regions, by ranges of slots.
        successors: Successors,
    },
    /// A named region has received everything that the most advanced reports contain.
    Ready {
        /// The region.
        region: RegionId,
        /// The regions whose reports it went by. Empty before format 12.
        reporters: BTreeSet<RegionId>,
    },
    /// A region that had not answered during the handover has logged the promise by now, and the acting regions have
    /// received everything it has.
    Absorbed {
        /// The region.
        from: RegionId,
    },
    /// An operator accepts that writes which waited for another region may be lost.
    GoOn,
    /// The home region itself is back and knows that others act for it.
    Return,
    /// A region (the home region, or one that acted for it and was lost) has settled its last writes that the others
    /// did not have.
    Settled {
        /// The region.
        by: RegionId,
        /// The results, counted.
        orphans: Tally,
    },
    /// The home region has settled its writes and has received what others wrote since, so it may take over again.
    Reconciled,
    /// The home region returns by copy. It has settled its writes and dropped all that it had, so it may copy now.
    Emptied,
    /// Shards of a region know an epoch for the home region that this control group has not given them. They have it
    /// from another [founding](super::Founding) of the group.
    Stray {
        /// The region.
        by: RegionId,
        /// The highest epoch that its shards know.
        under: u32,
        /// Whether they wrote for the home region under an epoch of that founding.
        acted: bool,
    },
}

/// The answer to a control command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlOutcome {
    /// The command was applied.
    Done,
    /// The region's number.
    Region(RegionId),
    /// The namespace's number.
    Namespace(NamespaceId),
    /// Nothing changed, for this reason.
    Refused(ControlRefusal),
}

/// Why a control command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ControlRefusal {
    /// The world is another one, or was not founded yet.
    #[error(
        "cluster {0:032x} is not the requested cluster; a region belongs permanently to the cluster that it was \
         bootstrapped in"
    )]
    World(u128),
    /// No region has this number.
    #[error("no region {} in this cluster; `sojourn region status` lists them", .0.0)]
    UnknownRegion(RegionId),
    /// Another region has this number.
    #[error(
        "region {} of this cluster is a different region, called {name}: two regions were bootstrapped with the same \
         id, or one was bootstrapped a second time with empty data directories. Bootstrap the new region with a \
         unique `region.id` and `region.name`",
        region.0
    )]
    RegionNumberTaken {
        /// The number.
        region: RegionId,
        /// The name of the region that has it.
        name: String,
    },
    /// Another region has this name.
    #[error("a region called {0} already exists; bootstrap the new region with a different `region.name`")]
    RegionNameTaken(String),
    /// Not a valid region name.
    #[error("{0:?} is not a valid region name: use 1 to 32 lowercase letters, digits or `-`")]
    BadRegionName(String),
    /// The preferred successors must be other regions, each named once.
    #[error("the preferred successors of a region must be other regions of the cluster, each listed once")]
    BadHeirs,
    /// A lease that is too short to be renewed in time, or too long to wait for.
    #[error("the lease must be {LEASE_MS_MIN} to {LEASE_MS_MAX} ms, not {0} ms")]
    BadLease(u64),
    /// A lease that a region far away could not renew in time.
    #[error(
        "the round-trip time between regions is up to {round_trip_ms} ms, so the lease must be at least {} ms, not \
         {lease_ms} ms",
        shortest_ms(*.round_trip_ms)
    )]
    LeaseBelowDistance {
        /// The lease that was asked for.
        lease_ms: u64,
        /// The longest way between two regions, there and back.
        round_trip_ms: u64,
    },
    /// The version was changed in the meantime.
    #[error(
        "the cluster metadata that this request is based on is stale: it was modified concurrently and is now at \
         version {now}; read it and try again"
    )]
    Changed {
        /// The current version.
        now: u64,
    },
    /// No namespace has this name.
    #[error("no namespace {0}; `sojourn namespace list` shows them")]
    UnknownNamespace(String),
    /// A namespace with this name exists.
    #[error("the namespace {0} exists; change it with `sojourn namespace set`")]
    NamespaceExists(String),
    /// Not a valid namespace name.
    #[error("{0:?} is not a valid namespace name: use 1 to 64 letters, digits, `_` or `-`")]
    BadNamespaceName(String),
    /// Sessions refer to their namespace by its number, so numbers are not reused.
    #[error("the namespace number {} has already been used in this cluster", .0.0)]
    NamespaceNumberUsed(NamespaceId),
    /// Two namespaces cannot have the same database number.
    #[error("the namespace {owner} already has database {database}")]
    DatabaseTaken {
        /// The number for `SELECT`.
        database: u32,
        /// The name of the namespace that has it.
        owner: String,
    },
    /// The default namespace cannot be dropped.
    #[error("the default namespace cannot be dropped")]
    DefaultNamespace,
    /// The caller does not act for the home region, or not under its current epoch.
    #[error("the caller is not the primary for region {} at its current epoch {epoch}", home.0)]
    NotActing {
        /// The home region.
        home: RegionId,
        /// Its current epoch.
        epoch: u32,
    },
    /// The step is not possible in the home region's current phase.
    #[error("this step is not possible in the current failover phase of region {}; `sojourn region status` shows the \
         phase", .0.0)]
    Phase(RegionId),
    /// Only an operator can fail this region over.
    #[error(
        "region {} cannot be failed over automatically: that requires `failover = \"automatic\"`, at least three \
         regions, a majority of regions up, and that the region has already switched to leases. \
         To fail over manually, run \
         `sojourn region failover {} --force`", .0.0, .0.0
    )]
    NotAutomatic(RegionId),
    /// Leases that were granted may still be valid, or a region writes without leases and was not given up.
    #[error(
        "region {} may still be accepting writes: its lease has not expired, or it does not use leases. Wait or, if \
         you are certain that it is down, run `sojourn region failover {} --force`", .0.0, .0.0
    )]
    MayStillWrite(RegionId),
    /// A named region has not answered, is fenced itself, or has writes that are not reconciled.
    #[error("region {} cannot become the acting primary now: it has not responded, or is itself being recovered", .0.0)]
    NotAble(RegionId),
    /// Not more than half of the regions have answered.
    #[error("only {answered} of {regions} regions responded; a majority is required")]
    NoQuorum {
        /// How many have answered.
        answered: u64,
        /// How many regions there are.
        regions: u64,
    },
    /// The writes that the region made after the cut have not been settled.
    #[error("region {} is not reconciled yet; `sojourn region status` shows the progress", .0.0)]
    NotReconciled(RegionId),
    /// Only a region for which others act can be forgotten.
    #[error(
        "region {} has not been failed over, or has returned since. If it is running, use `sojourn region retire {}`. If \
         it is permanently lost, first run `sojourn region failover {} --force`", .0.0, .0.0, .0.0
    )]
    NotGone(RegionId),
    /// The region was forgotten.
    #[error(
        "region {} was permanently removed from this cluster and cannot rejoin. Bootstrap its nodes as a new region, \
         with empty data directories and a new `region.id` and `region.name`", .0.0
    )]
    Forgotten(RegionId),
    /// The region may have a write that waited for other regions, and nobody else has it.
    #[error("region {} is still needed: writes that were acknowledged with `ack = geo` may exist only there", .0.0)]
    HasAwaitedWrites(RegionId),
    /// All 2^32 epochs have been used.
    #[error("all epoch numbers have been used")]
    EpochsExhausted,
    /// A change of users.
    #[error(transparent)]
    User(#[from] UserRefusal),
    /// Something that concerns areas.
    #[error(transparent)]
    Area(#[from] AreaRefusal),
    /// Something that concerns a witness.
    #[error(transparent)]
    Witness(#[from] super::WitnessRefusal),
}

impl ControlRefusal {
    /// The message with the region's name in place of its number, which is all that nodes send each other.
    pub fn explain(&self, state: &ControlState) -> String {
        if let Self::RegionNumberTaken { region, name } = self
            && state.is_witness(*region)
        {
            return format!(
                "id {} belongs to the witness {name}. If this is that witness, it has lost its data directory and must \
                 not vote again: run `sojourn region retire {name}`, and add it under a new `region.name` and `region.id`",
                region.0
            );
        }
        let (Self::NotActing { home: id, .. }
        | Self::Phase(id)
        | Self::NotAutomatic(id)
        | Self::MayStillWrite(id)
        | Self::NotAble(id)
        | Self::NotReconciled(id)
        | Self::NotGone(id)
        | Self::Forgotten(id)
        | Self::HasAwaitedWrites(id)) = self
        else {
            return self.to_string();
        };
        let Some(name) = state.name_of(*id) else { return self.to_string() };
        let name_after = |text: String, word| text.replace(&format!("{word} {}", id.0), &format!("{word} {name}"));
        ["region", "failover", "retire"].into_iter().fold(self.to_string(), name_after)
    }
}
