//! Worlds for tests, and the steps that lead through their handovers.

use super::{
    Acting, Cause, ControlCommand, ControlOutcome, ControlRefusal, ControlState, FailoverMode, Phase, Report, Step,
    Successors,
};
use crate::{
    NamespaceId, RegionId, Slot, Stamp,
    policy::{Policy, Stay},
    reconciliation::Tally,
    routing::Coordinates,
};
use std::collections::BTreeSet;

pub const NA: RegionId = RegionId(0);
pub const EU: RegionId = RegionId(1);
pub const APAC: RegionId = RegionId(2);

/// The wall clock of whoever proposes a command.
pub const AT: Stamp = 2_000;

/// The region with this number, which is also its mark, joins.
pub fn join(number: u16, name: &str, place: Option<Coordinates>) -> ControlCommand {
    let (region, mark) = (RegionId(number), number.into());
    ControlCommand::Join { region, mark, name: name.to_owned(), entrances: BTreeSet::new(), place, voter: None }
}

/// A world with this number of regions.
pub fn world(regions: u16) -> ControlState {
    world_at((0..regions).map(|_| None))
}

/// A world with a region at each of these places.
pub fn world_at(places: impl IntoIterator<Item = Option<Coordinates>>) -> ControlState {
    let mut state = ControlState::default();
    done(&mut state, ControlCommand::Found { world: 7, consistency: Default::default(), rehoming: false });
    for (number, place) in (0..).zip(places) {
        assert_eq!(state.apply(join(number, &format!("r{number}"), place)), ControlOutcome::Region(RegionId(number)));
    }
    state
}

/// The same world after all regions have adopted leases, so that they are failed over automatically.
pub fn leased(mut state: ControlState, lease_ms: u64) -> ControlState {
    done(&mut state, ControlCommand::SetFailover { mode: FailoverMode::Automatic, lease_ms });
    for region in state.regions.clone().into_keys() {
        done(&mut state, ControlCommand::Adopt { region, mode_version: 1 });
    }
    state
}

pub fn done(state: &mut ControlState, command: ControlCommand) {
    assert_eq!(state.apply(command.clone()), ControlOutcome::Done, "{command:?}");
}

/// Why a command is refused. It must not change anything.
pub fn refused(state: &mut ControlState, command: ControlCommand) -> ControlRefusal {
    let before = state.clone();
    let outcome = state.apply(command);
    let ControlOutcome::Refused(refusal) = outcome else { panic!("{outcome:?}") };
    assert_eq!(*state, before);
    refusal
}

/// Applies a command that creates, changes or drops a namespace; returns the number of that.
pub fn namespace_done(state: &mut ControlState, command: ControlCommand) -> NamespaceId {
    let outcome = state.apply(command);
    let ControlOutcome::Namespace(id) = outcome else { panic!("{outcome:?}") };
    id
}

pub fn create_namespace(state: &mut ControlState, name: &str, policy: Policy) -> NamespaceId {
    namespace_done(state, ControlCommand::CreateNamespace { name: name.into(), policy: Box::new(policy) })
}

/// The regions are in these areas, in the order of their numbers.
pub fn areas(names: &[&str]) -> ControlCommand {
    let areas = (0..).map(RegionId).zip(names.iter().map(|name| (*name).to_owned())).collect();
    ControlCommand::SetAreas { areas, key: 7, leaves_area: false }
}

pub fn staying() -> Policy {
    Policy { stay: Stay::Area, ..Policy::default() }
}

pub fn drop_namespace(state: &mut ControlState, name: &str) -> NamespaceId {
    namespace_done(state, ControlCommand::DropNamespace { name: name.into() })
}

/// An operator gives a region up.
pub fn give_up(region: RegionId) -> ControlCommand {
    ControlCommand::Fence { region, cause: Cause::Operator { force: true }, at: AT }
}

/// The home regions that are changing hands.
pub fn changing_hands(state: &ControlState) -> Vec<RegionId> {
    state.regions.values().filter(|home| home.handover().is_some()).map(|home| home.id).collect()
}

/// The region that a node sends the writes of a namespace to. There is none while a write that waited for other regions may be
/// known only to regions that have not answered.
pub fn serving(state: &ControlState, home: RegionId, namespace: NamespaceId) -> Option<Acting> {
    let is_covered = state.is_covered(namespace, &state.regions[&home]);
    state.acting(home, Slot::of(b"s")).filter(|_| is_covered)
}

/// A step under the current epoch of `home`.
pub fn step(state: &ControlState, home: RegionId, step: Step) -> ControlCommand {
    let epoch = state.regions.get(&home).map_or(0, |home| home.epoch);
    ControlCommand::Handover { home, epoch, step }
}

pub fn take(state: &mut ControlState, home: RegionId, taken: Step) {
    let command = step(state, home, taken);
    done(state, command);
}

pub fn refuse(state: &mut ControlState, home: RegionId, taken: Step) -> ControlRefusal {
    let command = step(state, home, taken);
    refused(state, command)
}

/// Names `heir` to act for `home`, and lets it begin.
pub fn hand_to(state: &mut ControlState, home: RegionId, heir: RegionId) {
    take(state, home, Step::Name { successors: Successors::one(heir) });
    take(state, home, Step::Ready { region: heir, reporters: [].into() });
}

/// Ends the wait for old leases of `home`, and lets these regions answer.
pub fn gather(state: &mut ControlState, home: RegionId, answering: impl IntoIterator<Item = RegionId>) {
    take(state, home, Step::Waited { quiet_ms: u64::MAX });
    for region in answering {
        take(state, home, Step::Report { region, report: Report::new() });
    }
}

/// The next valid step in the handover of `home`, if there is one; `by` is the region that answers if one has to.
pub fn onward(state: &ControlState, home: RegionId, by: RegionId) -> Option<ControlCommand> {
    let region = state.regions.get(&home)?;
    let taken = match &region.phase {
        Phase::Serving => return None,
        Phase::Fenced(_) => Step::Waited { quiet_ms: u64::MAX },
        Phase::Gathering(handover) if 2 * handover.reports.len() <= state.regions.len() => {
            Step::Report { region: by, report: Report::new() }
        }
        Phase::Gathering(_) => Step::Name { successors: Successors::one(by) },
        Phase::CatchingUp { successors, .. } => {
            Step::Ready { region: successors.of(Slot::new(0)?), reporters: [].into() }
        }
        Phase::Open(_) => Step::Return,
        Phase::Returning(_) if region.diverged && region.orphans.is_none() => {
            Step::Settled { by: home, orphans: Tally::default() }
        }
        Phase::Returning(_) if region.diverged => Step::Reconciled,
        Phase::Returning(_) => return Some(ControlCommand::Failback { region: home, at: AT }),
    };
    Some(step(state, home, taken))
}
