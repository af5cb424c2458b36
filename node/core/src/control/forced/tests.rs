//! From every reachable state, and whichever regions stay down, forcing those gives every home region a primary.
//!
//! The planner and the state machine are the real ones. Regions that return by copy, and areas, are left out: those are refused as
//! successors on purpose.

use super::*;
use crate::{
    NodeId,
    control::{ControlCommand, ControlOutcome, Report, Step, Successors, samples::*, witness::tests::witnessed},
    failover::{FailoverTimeouts, Observed, plan_handover},
    lease::Grants,
};
use proptest::{prelude::*, sample::Index};
use std::collections::{BTreeMap, HashSet, VecDeque};

/// All leases have ended by then.
const NOW_MS: u64 = 1_000_000;

fn force(region: RegionId) -> ControlCommand {
    ControlCommand::ForceFailOver { region, at: AT, diagnosis: Diagnosis::default() }
}

fn fail_over(region: RegionId, cause: Cause) -> ControlCommand {
    ControlCommand::FailOver { region, cause, at: AT, diagnosis: Diagnosis::default() }
}

/// The states after those of `commands` that are accepted.
fn after(state: &ControlState, commands: impl IntoIterator<Item = ControlCommand>) -> Vec<ControlState> {
    let applied = |command| {
        let mut next = state.clone();
        (next.apply(command) == ControlOutcome::Done).then_some(next)
    };
    commands.into_iter().filter_map(applied).collect()
}

fn after_a_fence(state: &ControlState) -> Vec<ControlState> {
    let fences = state.regions.keys().flat_map(|&region| {
        let failovers = [Cause::Lost, Cause::Operator { force: false }, FORCED].map(|cause| fail_over(region, cause));
        failovers.into_iter().chain([force(region), ControlCommand::Failback { region, at: AT }])
    });
    after(state, fences)
}

fn after_a_step(state: &ControlState) -> Vec<ControlState> {
    let of_regions = state.regions.keys().flat_map(|&region| {
        [
            Step::Report { region, report: Report::new() },
            Step::Name { successors: Successors::one(region) },
            Step::Ready { region, reporters: [].into() },
            Step::Settled { by: region, orphans: Default::default() },
        ]
    });
    let steps = Vec::from_iter(of_regions.chain([Step::Waited { quiet_ms: u64::MAX }, Step::Return, Step::Reconciled]));
    let commands = state.regions.keys().flat_map(|home| steps.iter().map(|taken| step(state, *home, taken.clone())));
    after(state, commands).into_iter().filter(|next| next.regions != state.regions).collect()
}

/// What the regions that are `up` do next by themselves, or else the leader of the control group.
fn next_automatic(state: &ControlState, up: &BTreeSet<RegionId>) -> Option<ControlCommand> {
    let duty = |home: &Region, region: RegionId| match &home.phase {
        Phase::Fenced(handover) if !handover.holders.contains(&region) => None,
        Phase::Fenced(handover) | Phase::Gathering(handover) => {
            (!handover.reports.contains_key(&region)).then(|| Step::Report { region, report: Report::new() })
        }
        Phase::CatchingUp { successors, .. } => {
            successors.regions().contains(&region).then(|| Step::Ready { region, reporters: [].into() })
        }
        Phase::Serving | Phase::Open(_) | Phase::Returning(_) => None,
    };
    let of_home = |home: &Region| Some(step(state, home.id, up.iter().find_map(|region| duty(home, *region))?));
    state.regions.values().find_map(of_home).or_else(|| {
        let observed = Observed {
            now_ms: NOW_MS,
            wall: AT,
            grants: Grants::new(0),
            available_since_ms: 0,
            heard_ms: up.iter().map(|region| (*region, NOW_MS)).collect(),
            changed_ms: BTreeMap::new(),
        };
        plan_handover(state, &observed, &FailoverTimeouts::default())
    })
}

fn recovers(mut state: ControlState, up: &BTreeSet<RegionId>, commands: impl Iterator<Item = ControlCommand>) -> bool {
    for command in commands.map(Some).chain([None]) {
        // A refusal is right if there is nothing to force.
        command.map(|command| state.apply(command));
        while let Some(command) = next_automatic(&state, up) {
            done(&mut state, command);
        }
    }
    state.regions.values().all(|home| home.handover().is_none() && home.holders().is_subset(up))
}

/// Survivors that `command` cannot make the primaries of all home regions, with or without a new control group.
fn stranded(state: &ControlState, command: fn(RegionId) -> ControlCommand) -> Option<BTreeSet<RegionId>> {
    let all = BTreeSet::from_iter(state.regions.keys().copied());
    let subset = |bits: u32| BTreeSet::from_iter(all.iter().copied().filter(|region| bits >> region.0 & 1 == 1));
    // Of several survivors that are all unreconciled, the operator has to choose one and stop the others.
    let needs_choice = |up: &BTreeSet<RegionId>| up.len() > 1 && up.iter().all(|id| state.regions[id].diverged);
    (1..1 << all.len()).map(subset).filter(|up| !needs_choice(up)).find(|up| {
        let down = Vec::from_iter(all.difference(up).copied());
        let founder = up.first().filter(|_| 2 * up.len() <= state.sites().count());
        let recovered = founder.map(|by| state.founded_anew(*by, NodeId(1), up).expect("a new control group"));
        // A region that was forced before the last handover began has to be forced again.
        let commands = || down.iter().chain(down.iter().rev().skip(1)).copied().map(command);
        recovered.iter().chain([state]).any(|state| !recovers(state.clone(), up, commands()))
    })
}

/// What decides the further course. Epochs and counters would make each repetition a new state.
fn essence(state: &ControlState) -> String {
    let regions = state.regions.values().map(|home| (&home.phase, home.away, home.diverged, home.orphans));
    format!("{:?} {:?}", Vec::from_iter(regions), state.witness().map(|witness| &witness.behind))
}

/// Searches the states that are reachable from `first` with so many fences for one without a way out.
fn dead_end(first: ControlState, fences_max: u32, command: fn(RegionId) -> ControlCommand) -> Option<String> {
    let (mut seen, mut phases) = (HashSet::new(), HashSet::new());
    // Ordered by the number of fences, so that each state is first seen with the fewest.
    let mut pending = VecDeque::from([(first, 0)]);
    while let Some((state, fences)) = pending.pop_front() {
        if !seen.insert(essence(&state)) {
            continue;
        }
        if let Some(up) = stranded(&state, command) {
            return Some(format!("{up:?} cannot recover from {}", essence(&state)));
        }
        phases.insert(std::mem::discriminant(&state.regions[&NA].phase));
        let synced = after(&state, state.awaited_sync().map(|since| ControlCommand::ConfirmSync { since }));
        after_a_step(&state).into_iter().chain(synced).for_each(|next| pending.push_front((next, fences)));
        if fences < fences_max {
            pending.extend(after_a_fence(&state).into_iter().map(|next| (next, fences + 1)));
        }
    }
    assert_eq!(phases.len(), 6, "not all phases were reached");
    None
}

#[test]
fn two_regions_have_a_way_out_of_every_phase() {
    for first in [world(2), witnessed()] {
        assert_eq!(dead_end(first, 2, force), None);
    }
}

#[test]
#[ignore = "larger bounds: run by .ci/full"]
fn also_after_any_number_of_fences() {
    for first in [world(2), witnessed()] {
        assert_eq!(dead_end(first, u32::MAX, force), None);
    }
}

#[test]
fn the_search_finds_the_dead_ends_of_format_14() {
    for first in [world(2), witnessed()] {
        assert!(dead_end(first, 2, |region| fail_over(region, FORCED)).is_some());
    }
}

#[test]
fn an_unreconciled_region_goes_on_alone_once_both_others_are_given_up() {
    let mut state = leased(world(3), 3_000);
    done(&mut state, fail_over(NA, Cause::Lost));
    gather(&mut state, NA, [EU, APAC]);
    hand_to(&mut state, NA, EU);
    let recovers = |forced: &[RegionId]| recovers(state.clone(), &[NA].into(), forced.iter().copied().map(force));
    assert!(recovers(&[EU, APAC]) && recovers(&[APAC, EU]) && !recovers(&[EU]));
}

#[test]
fn giving_up_a_bystander_leaves_an_automatic_failover_its_majority() {
    let mut state = leased(world(5), 3_000);
    done(&mut state, fail_over(NA, Cause::Lost));
    gather(&mut state, NA, [EU]);
    done(&mut state, force(APAC));
    let name = Step::Name { successors: Successors::one(EU) };
    assert_eq!(refuse(&mut state, NA, name), ControlRefusal::NoQuorum { answered: 1, regions: 5 });
    done(&mut state, force(NA));
    hand_to(&mut state, NA, EU);
}

proptest! {
    /// Three regions have too many states to visit them all.
    #[test]
    fn three_regions_have_a_way_out_after_any_walk(
        is_leased: bool,
        walk in proptest::collection::vec((0..8, any::<Index>()), 1..40),
    ) {
        let mut state = if is_leased { leased(world(3), 3_000) } else { world(3) };
        for (die, choice) in walk {
            let steps = Some(after_a_step(&state)).filter(|steps| die > 0 && !steps.is_empty());
            state = choice.get(&steps.unwrap_or_else(|| after_a_fence(&state))).clone();
        }
        prop_assert_eq!(stranded(&state, force), None, "{}", essence(&state));
    }
}
