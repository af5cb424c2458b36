//! Random traces, for bounds that are too large to search exhaustively. They can find a violation, but not rule one out.

use crate::{
    actions::Action,
    bounds::Bounds,
    interning::WordHasher,
    properties::Property,
    trace::Violation,
    world::{PerRegion, REGIONS, World},
};
use std::{hash::Hasher, ops::Range};

/// A walk ends after this many steps. Only the exhaustive search reports livelocks.
const STEPS_MAX: usize = 400;

/// The first violation in the walks with these seeds, with as many actions removed from its trace as possible.
pub fn walk(bounds: &Bounds, properties: &[Property], seeds: Range<u64>) -> Option<Violation> {
    let initial = World::initial(bounds);
    seeds.into_iter().find_map(|seed| {
        let mut violation = run(initial, bounds, properties, random_choice(seed, bounds))?;
        while let Some(shorter) = shortened(&violation, initial, bounds) {
            violation = shorter;
        }
        Some(violation)
    })
}

/// Takes the steps that `choose` picks among the possible ones, until it picks none or a property is violated.
fn run(
    initial: World,
    bounds: &Bounds,
    properties: &[Property],
    mut choose: impl FnMut(&[(Action, World)]) -> Option<(Action, World)>,
) -> Option<Violation> {
    let (mut world, mut steps) = (initial, Vec::new());
    while steps.len() < STEPS_MAX {
        let candidates = Action::candidates(&world, bounds).into_iter();
        let mut possible =
            Vec::from_iter(candidates.filter_map(|action| Some((action, action.apply(&world, bounds)?))));
        possible.retain(|(_, next)| *next != world);
        let is_idle = !possible.iter().any(|(action, _)| action.is_automatic());
        for property in properties {
            if let Some(problem) = property.violation(&world, is_idle) {
                return Some(Violation::new(*property, problem, &initial, &steps));
            }
        }
        let step = choose(&possible)?;
        world = step.1;
        steps.push(step);
    }
    None
}

/// Uniform choices would use up the budget at once, and would hardly ever let a region miss a whole handover. So the
/// system is left alone for some steps after each request or fault, and regions pause for long stretches.
fn random_choice(seed: u64, bounds: &Bounds) -> impl FnMut(&[(Action, World)]) -> Option<(Action, World)> {
    let mut hasher = WordHasher::default();
    let mut below = move |limit: usize| {
        hasher.write_u64(seed);
        (hasher.finish() % limit as u64) as usize
    };
    let (mut prefix, mut is_paused) = (bounds.prefix.iter(), PerRegion::<bool>::default());
    let (pause_steps, mut quiet_steps) = (10 + below(60), 0);
    move |possible| {
        if let Some(wanted) = prefix.next() {
            return possible.iter().find(|(action, _)| action == wanted).copied();
        }
        for id in REGIONS {
            is_paused[id] ^= below(if is_paused[id] { pause_steps } else { 2 * pause_steps }) == 0;
        }
        let is_preferred = |action: Action| match action {
            Action::Stream { from, to, .. } => !is_paused[from] && !is_paused[to],
            Action::Learn { at }
            | Action::AdvanceMove { at }
            | Action::Drive { at, .. }
            | Action::CompleteDuty { at, .. } => !is_paused[at],
            Action::ResumeLeases { of } => !is_paused[of],
            Action::Lead { .. } | Action::Expire { .. } => true,
            _ => quiet_steps == 0,
        };
        let preferred = Vec::from_iter(possible.iter().copied().filter(|(action, _)| is_preferred(*action)));
        let choices = if preferred.is_empty() { possible } else { &preferred };
        let (action, next) = *choices.get(below(choices.len().max(1)))?;
        let is_internal = action.is_automatic() || matches!(action, Action::Lead { .. } | Action::Stream { .. });
        quiet_steps = if is_internal { usize::saturating_sub(quiet_steps, 1) } else { below(2) * below(30) };
        Some((action, next))
    }
}

/// A shorter violation of the same property: one action is left out, as are those that become impossible, and automatic
/// actions complete the trace.
fn shortened(violation: &Violation, initial: World, bounds: &Bounds) -> Option<Violation> {
    (0..violation.actions.len()).rev().find_map(|left_out| {
        let mut script = violation.actions.iter().enumerate().filter(|(at, _)| *at != left_out);
        let shorter = run(initial, bounds, &[violation.property], |possible| {
            let scripted = script.find_map(|(_, wanted)| possible.iter().find(|(action, _)| action == wanted));
            let learns = || possible.iter().find(|(action, _)| matches!(action, Action::Learn { .. }));
            scripted.or_else(learns).or_else(|| possible.iter().find(|(action, _)| action.is_automatic())).copied()
        })?;
        (shorter.actions.len() < violation.actions.len()).then_some(shorter)
    })
}
