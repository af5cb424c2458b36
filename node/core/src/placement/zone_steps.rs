//! Orders a group's membership changes so that it survives the loss of a zone throughout.
//!
//! If two replicas move at once, promoting whichever learner is ready and demoting any leaver could put two votes into one zone.
//! A joint configuration needs a majority of both its sets, so it is safe if both are.

use super::{GroupView, Step, plan_step, plan_step_by, swapped};
use crate::{ids::NodeId, zones::Zones};
use std::collections::BTreeSet;

/// Like [`plan_step`]. If both the current and the planned voters survive the loss of any zone, so do all in between.
pub fn plan_step_in_zones(
    view: &GroupView,
    voters: &BTreeSet<NodeId>,
    learners: &BTreeSet<NodeId>,
    zones: &Zones,
) -> Option<Step> {
    if view.voters != *voters && zones.is_safe(&view.voters) && zones.is_safe(voters) {
        plan_step_by(view, voters, learners, || plan_votes(view, voters, zones))
    } else {
        plan_step(view, voters, learners)
    }
}

fn plan_votes(view: &GroupView, wanted: &BTreeSet<NodeId>, zones: &Zones) -> Option<Step> {
    let newcomers = wanted - &view.voters;
    let ready = &newcomers & &view.caught_up;
    let swaps = view
        .voters
        .difference(wanted)
        .flat_map(|leaver| ready.iter().map(|taker| swapped(&view.voters, *leaver, *taker)));
    // The size changes in one step, because four voters in three zones are never safe.
    let all_at_once = (ready == newcomers).then(|| wanted.clone());
    let alive = |voters: &BTreeSet<NodeId>| voters.intersection(&view.alive).count();
    let safe = swaps.chain(all_at_once).filter(|voters| zones.is_safe(voters) && 2 * alive(voters) > voters.len());
    let next = safe.max_by_key(|voters| (voters.contains(&view.leader), alive(voters)))?;
    if next.contains(&view.leader) {
        return Some(Step::ChangeVoters(next));
    }
    let heirs = next.intersection(&view.voters).filter(|node| view.caught_up.contains(node));
    heirs.min_by_key(|node| !wanted.contains(node)).map(|heir| Step::Transfer(*heir))
}
