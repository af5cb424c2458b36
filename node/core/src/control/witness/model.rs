//! An exhaustive search of two regions, a witness and one logout of a session of na.
//!
//! The control state is the real one. Its leader proposes anything in any order, so only the state machine keeps the logout. A region
//! that is down or cut off is one whose steps are not taken. The witness always votes.

use super::tests::{lose, witnessed};
use crate::{
    NamespaceId, RegionId,
    control::{ControlCommand, ControlOutcome, ControlState, Phase, Report, Step, Successors, samples::*},
};
use std::collections::{BTreeMap, BTreeSet};

const REGIONS: [RegionId; 2] = [NA, EU];

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    /// An index into [`Search::controls`].
    control: usize,
    fences: u8,
    /// The region that may still apply the logout, by the metadata that its lease is based on.
    primary: Option<Primary>,
    has_logout: [bool; 2],
    is_acknowledged: bool,
    /// The leader has seen the regions in sync, and its proposal is on its way.
    confirmation: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Primary {
    region: usize,
    last_change: u64,
    waits: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Shortcut {
    #[default]
    None,
    NobodyIsBehind,
    ConfirmsBeforeLeasesEnd,
    ConfirmsWithoutCatchUp,
}

#[derive(Default)]
struct Search {
    shortcut: Shortcut,
    controls: Vec<ControlState>,
    numbers: BTreeMap<String, usize>,
    successors: BTreeMap<(usize, Option<u64>), Vec<(ControlCommand, usize)>>,
}

impl Search {
    fn intern(&mut self, mut state: ControlState) -> usize {
        let witness = &mut state.witnesses[0];
        witness.behind.retain(|_| self.shortcut != Shortcut::NobodyIsBehind);
        // Counting every command would make each repetition of an idempotent one a new state.
        state.version = state.last_change_of_hands.max(witness.behind_since);
        let text = format!("{:?}", (&state.regions, &state.witnesses, state.last_change_of_hands));
        *self.numbers.entry(text).or_insert_with(|| {
            self.controls.push(state);
            self.controls.len() - 1
        })
    }

    fn commits(&mut self, world: World) -> Vec<(ControlCommand, usize)> {
        let key = (world.control, world.confirmation);
        if !self.successors.contains_key(&key) {
            let state = self.controls[world.control].clone();
            let confirm = world.confirmation.map(|since| ControlCommand::ConfirmSync { since });
            let accepted = Vec::from_iter(proposals(&state).into_iter().chain(confirm).filter_map(|command| {
                let mut next = state.clone();
                (next.apply(command.clone()) == ControlOutcome::Done).then(|| (command, self.intern(next)))
            }));
            self.successors.insert(key, accepted);
        }
        self.successors[&key].clone()
    }

    fn next(&mut self, world: World) -> Vec<World> {
        let commits = self.commits(world);
        let state = &self.controls[world.control];
        let committed = |(command, control)| after_commit(World { control, ..world }, state, &command);
        let mut next = Vec::from_iter(commits.into_iter().filter_map(committed));
        let acting = state.regions[&NA].holders().pop_first();
        let renewed = acting.map(|region| Primary {
            region: region.0.into(),
            last_change: state.last_change_of_hands,
            waits: state.logout_quorum(state.logout_witnesses(region, NA, NamespaceId(0)).len()) > 0,
        });
        next.extend([None, renewed].map(|primary| World { primary, ..world }));
        if let Some(Primary { region, waits, .. }) = world.primary {
            let has_logout = [0, 1].map(|other| world.has_logout[other] || other == region || waits);
            next.push(World { has_logout, is_acknowledged: true, ..world });
        }
        let have_leases_ended = world.primary.is_none_or(|primary| primary.last_change == state.last_change_of_hands);
        if let Some(since) = state.awaited_sync()
            && (have_leases_ended || self.shortcut == Shortcut::ConfirmsBeforeLeasesEnd)
        {
            let is_copied = world.is_acknowledged && self.shortcut != Shortcut::ConfirmsWithoutCatchUp;
            let has_logout = world.has_logout.map(|has| has || is_copied);
            next.push(World { confirmation: Some(since), has_logout, ..world });
        }
        next
    }

    /// `None` if a region becomes primary without the logout. Otherwise, whether eu has taken over after its own failover.
    fn run(mut self) -> Option<bool> {
        let mut pending = vec![World { control: self.intern(witnessed()), ..World::default() }];
        let (mut seen, mut has_recovered) = (BTreeSet::new(), false);
        while let Some(world) = pending.pop() {
            let regions = &self.controls[world.control].regions;
            let lacks = |primary: &RegionId| !world.has_logout[usize::from(primary.0)];
            if world.is_acknowledged && regions[&NA].holders().iter().any(lacks) {
                return None;
            }
            has_recovered |= matches!(regions[&NA].phase, Phase::Open(_)) && regions[&EU].orphans.is_some();
            pending.extend(self.next(world).into_iter().filter(|next| next.fences <= 3 && seen.insert(*next)));
        }
        Some(has_recovered)
    }
}

fn proposals(state: &ControlState) -> Vec<ControlCommand> {
    let mut all = Vec::new();
    for home in REGIONS {
        let of_regions = REGIONS.into_iter().flat_map(|region| {
            [
                Step::Report { region, report: Report::new() },
                Step::Name { successors: Successors::one(region) },
                Step::Ready { region, reporters: [].into() },
                Step::Settled { by: region, orphans: Default::default() },
            ]
        });
        let steps = of_regions.chain([Step::Waited { quiet_ms: u64::MAX }, Step::Return, Step::Reconciled]);
        all.extend(steps.map(|taken| step(state, home, taken)));
        all.extend([lose(home), ControlCommand::Failback { region: home, at: AT }]);
    }
    all
}

/// What a command that was accepted in `before` means for the regions; `None` if it could not have been proposed.
fn after_commit(mut world: World, before: &ControlState, command: &ControlCommand) -> Option<World> {
    world.fences += u8::from(matches!(command, ControlCommand::Fence { .. } | ControlCommand::Failback { .. }));
    let ControlCommand::Handover { home: NA, step, .. } = command else { return Some(world) };
    if let Step::Ready { region, .. } = step {
        let mut reporters = before.regions[&NA].handover()?.reports.keys();
        world.has_logout[usize::from(region.0)] = reporters.any(|from| world.has_logout[usize::from(from.0)]);
    }
    let needs_stop = matches!(step, Step::Waited { .. } | Step::Report { .. });
    (!needs_stop || world.primary.is_none()).then_some(world)
}

#[test]
fn no_region_becomes_primary_without_an_acknowledged_logout() {
    assert_eq!(Search::default().run(), Some(true));
}

#[test]
fn each_rule_is_needed() {
    for shortcut in [Shortcut::NobodyIsBehind, Shortcut::ConfirmsBeforeLeasesEnd, Shortcut::ConfirmsWithoutCatchUp] {
        assert_eq!(Search { shortcut, ..Search::default() }.run(), None);
    }
}
