//! The binary form of the world's agreed state.

use super::{Reader, Wire, WireError, Writer};
use crate::{wire_enum, wire_struct};
use sojourn_core::{
    RegionId, Slot,
    control::{
        Acting, Admitted, AreaRefusal, Cause, Compliance, ControlCommand, ControlOutcome, ControlRefusal, ControlState,
        Diagnosis, FailoverMode, FailoverPolicy, Failures, FeedPosition, Gap, Grant, Grantors, Handover, Incident,
        Phase, Region, Routing, Stage, Step, Successors, WayBack, Witness, WitnessRefusal, WorldNamespace,
    },
    lease::{GrantReport, LeaseRequest},
    liveness::Failure,
    reconciliation::Tally,
    residency::Residency,
    routing::Coordinates,
};

impl Wire for Successors {
    /// Encoded as the last slot of each range with its region.
    fn put(&self, out: &mut Writer) {
        self.ranges().put(out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let ranges: Vec<(Slot, RegionId)> = Wire::take(input)?;
        Self::from_ranges(ranges).ok_or(WireError::Invalid("a slot-to-region map"))
    }
}

impl Wire for Coordinates {
    fn put(&self, out: &mut Writer) {
        i64::from(self.latitude_mdeg()).put(out);
        i64::from(self.longitude_mdeg()).put(out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let mut degrees = || i32::try_from(i64::take(input)?).map_err(|_| WireError::Invalid("coordinates"));
        Self::new(degrees()?, degrees()?).ok_or(WireError::Invalid("coordinates"))
    }
}

wire_struct!(Tally { already_applied, merged, fast_forwarded, journaled });
wire_struct!(FeedPosition { stamp, index, head, age_ms, @12 copied });
wire_struct!(Gap { at, index, stamp, entries, ms, fenced });
wire_enum!(Cause { 0 => Lost, 1 => Operator { force }, 2 => Failback });
wire_struct!(Handover { cause, since, holders, released, given_up, reports });
wire_enum!(Phase {
    0 => Serving,
    1 => Fenced[handover],
    2 => Gathering[handover],
    3 => CatchingUp { handover, successors, ready },
    4 => Open[successors],
    5 => Returning[successors],
});
wire_struct!(Region {
    id,
    name,
    mark,
    entrances,
    place,
    heirs,
    voter,
    draining,
    adopted,
    epoch,
    lease_ms_max,
    phase,
    away,
    diverged,
    unheard,
    cut,
    orphans,
    lost_successors,
    @4 way_back,
    @7 clients,
    @11 compliance,
    @12 nominees,
    @13 failures,
});
wire_struct!(Failures { is_automatic, count, last });
wire_enum!(WayBack { 0 => Merge, 1 => Copy { tombstones, since }, 2 => Copying, 3 => Never { since } });
wire_enum!(FailoverMode { 0 => Automatic, 1 => Operator });
wire_struct!(FailoverPolicy { mode, mode_version, lease_ms, @4 tombstones_max, @13 automatic_failback, @14 serves_in_isolation });
wire_enum!(Failure { 0 => Silent, 1 => Unhealthy, 2 => Flapping });
wire_struct!(Diagnosis { failure, silent_ms });
wire_struct!(Incident { region, at, cause, diagnosis, successors, unreplicated_ms, reconciled, failback_at, is_over });
wire_struct!(Routing { version, countries, fallback });
wire_struct!(Residency { version, tightened, areas, staying, pseudonymous, key }, may_be_left_out: |residency| *residency == Residency::default());
wire_struct!(Compliance { sorted, erased });
wire_enum!(Stage { 0 => Sorting, 1 => Erasing, 2 => Done });
wire_enum!(AreaRefusal {
    0 => Missing[region],
    1 => BadName[name],
    2 => NotAtRest[region],
    3 => WouldLeave[region],
    4 => TooFewForAck { namespace, area },
    5 => OnlyHolder[region],
});
wire_struct!(WorldNamespace { id, name, policy + 0, version });
wire_struct!(ControlState {
    world,
    version,
    regions,
    last_epoch,
    last_change_of_hands,
    failover,
    namespaces,
    next_namespace,
    dropped_namespaces,
    routing,
    @6 users,
    @11 residency,
    @13 grantors,
    @13 admitted,
    @13 rehomes_by_default,
    @14 incidents,
    @14 witnesses,
});
wire_struct!(Admitted { name, entrances, @14 is_witness });
wire_struct!(Witness { id, name, mark, entrances, voter, behind, behind_since });
wire_enum!(WitnessRefusal { 0 => NeedsTwoRegions, 1 => Exists[name], 2 => WrongRole[name] });
wire_struct!(Grantors { nodes, since, unsealed, has_older_leases }, may_be_left_out: |grantors| grantors.nodes.is_empty());
wire_struct!(LeaseRequest { node, seen, homes, is_healthy });
wire_struct!(GrantReport { uptime_ms, quiet_ms });
wire_struct!(Acting { region, epoch });
wire_enum!(Grant { 0 => Lease { ms }, 1 => NoneNeeded });

wire_enum!(ControlCommand {
    0 => Found { world, @12 consistency, @13 rehoming },
    1 => Join { region, mark, name, entrances, place, voter },
    2 => Amend { region, entrances, place, heirs, voter },
    3 => Drain { region, draining },
    4 => SetFailover { mode, lease_ms },
    5 => Adopt { region, mode_version },
    6 => SetRouting { over, countries, fallback },
    7 => CreateNamespace { name, policy + 0 },
    8 => SetNamespace { name, over, policy + 0 },
    9 => DropNamespace { name },
    10 => Fence { region, cause, at },
    11 => Failback { region, at },
    12 => Handover { home, epoch, step },
    13 => BringNamespace { namespace },
    @4 16 => Outrun { region, tombstones, at },
    @4 17 => Forget { region, at },
    @4 18 => KeepTombstones { count_max },
    @4 15 => GoOnFrom { state },
    @6 19 => PutUser { name, over, user },
    @6 20 => DropUser { name },
    @7 21 => TellClients { region, clients },
    @11 22 => SetAreas { areas, key, leaves_area },
    @11 23 => Comply { region, version, stage },
    @12 24 => Nominate { region, nominees },
    @13 80 => SetGrantors { nodes },
    @13 81 => SealGrantors { since },
    @13 82 => ExpireLeases { since, waited_ms },
    @13 83 => SetFailback { is_automatic },
    @13 84 => Admit { region, admitted },
    @13 85 => Retire { region, at },
    @14 96 => FailOver { region, cause, at, diagnosis },
    @14 97 => SetIsolation { keeps_serving },
    @14 98 => WithdrawAdmission { region },
    @14 99 => JoinWitness { region, mark, name, entrances, voter },
    @14 100 => RetireWitness { region },
    @14 101 => ConfirmSync { since },
    @15 102 => ForceFailOver { region, at, diagnosis },
});

wire_enum!(Step {
    0 => Waited { quiet_ms },
    1 => Report { region, report },
    2 => Name { successors },
    3 => Ready { region, @12 reporters },
    4 => Absorbed { from },
    5 => GoOn,
    6 => Return,
    7 => Settled { by, orphans },
    8 => Reconciled,
    @4 10 => Emptied,
    @4 9 => Stray { by, under, acted },
});

wire_enum!(ControlOutcome { 0 => Done, 1 => Region[region], 2 => Namespace[namespace], 3 => Refused[refusal] });

wire_enum!(ControlRefusal {
    0 => World[world],
    1 => UnknownRegion[region],
    2 => RegionNameTaken[name],
    3 => BadRegionName[name],
    4 => BadHeirs,
    5 => BadLease[lease_ms],
    6 => Changed { now },
    7 => UnknownNamespace[name],
    8 => NamespaceExists[name],
    9 => BadNamespaceName[name],
    10 => DatabaseTaken { database, owner },
    11 => DefaultNamespace,
    13 => NotActing { home, epoch },
    14 => Phase[home],
    15 => NotAutomatic[region],
    16 => MayStillWrite[home],
    17 => NotAble[region],
    18 => NoQuorum { answered, regions },
    19 => NotReconciled[home],
    20 => EpochsExhausted,
    21 => RegionNumberTaken { region, name },
    22 => NamespaceNumberUsed[namespace],
    @4 26 => NotGone[region],
    @4 27 => Forgotten[region],
    @4 28 => HasAwaitedWrites[region],
    @4 25 => LeaseBelowDistance { lease_ms, round_trip_ms },
    @6 29 => User[refusal],
    @11 30 => Area[refusal],
    @14 31 => Witness[refusal],
});
