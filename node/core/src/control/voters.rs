//! Which nodes vote in the control group.
//!
//! Each region nominates up to three nodes, and each nominee keeps a replica. With three voters in each of three regions,
//! the group survives what the data survives: one node in every region at once, or a whole region and one more node.
//!
//! Raft counts nodes, not regions. So where regions differ in size, the larger ones get fewer votes than they have
//! nominees: otherwise the loss of one of them would take the majority with it. Their other nominees are learners, and
//! one of these replaces a voter that stops answering.

use crate::{
    ids::{NodeId, RegionId},
    placement::{GroupView, Step, plan_step},
    zones::Zones,
};
use std::collections::{BTreeMap, BTreeSet};

/// How many nodes a region nominates, if it has that many.
pub const NOMINEES_MAX: usize = 3;

/// The nodes that a region should nominate: its delegate, then healthy nodes in different zones, of these first the `current`
/// nominees. An unhealthy nominee stays until there is a healthy node to replace it.
pub fn choose_nominees(
    delegate: NodeId,
    current: &BTreeSet<NodeId>,
    eligible: &BTreeSet<NodeId>,
    unhealthy: &BTreeSet<NodeId>,
    zones: &Zones,
) -> BTreeSet<NodeId> {
    let mut chosen = BTreeSet::new();
    for _ in 0..NOMINEES_MAX {
        let rank = |node: &NodeId| {
            (*node != delegate, unhealthy.contains(node), zones.count_beside(*node, &chosen), !current.contains(node))
        };
        let next = eligible.difference(&chosen).copied().min_by_key(rank);
        chosen.extend(next);
    }
    chosen
}

/// The nodes of one region, by their numbers in the control group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidates {
    /// Those that should have a replica.
    pub nominees: BTreeSet<NodeId>,
    /// Those that vote now.
    pub voters: BTreeSet<NodeId>,
}

impl Candidates {
    /// The nodes that could vote from now on, the most suitable first. There are never more than nominees, but a voter
    /// that is no longer nominated is among them until its replacement has caught up.
    fn ranked(&self, view: &GroupView) -> Vec<NodeId> {
        let ready = &self.nominees & &view.caught_up;
        let mut nodes = Vec::from_iter(&self.voters | &ready);
        nodes.sort_by_key(|node| {
            let is_nominated = self.nominees.contains(node);
            (!is_nominated, !view.alive.contains(node), !self.voters.contains(node), *node != view.leader)
        });
        nodes.truncate(self.nominees.len());
        nodes
    }
}

/// The next change of the control group's membership; `None` if there is nothing to do, or it has to wait.
pub fn plan_membership(view: &GroupView, regions: &BTreeMap<RegionId, Candidates>) -> Option<Step> {
    if view.pending {
        return None;
    }
    let nominees = regions.values().flat_map(|region| region.nominees.iter().copied()).collect();
    plan_step(view, &view.voters, &nominees).or_else(|| plan_votes(view, regions))
}

/// Changes all votes in one step: one by one, a region would hold a majority of them in between.
fn plan_votes(view: &GroupView, regions: &BTreeMap<RegionId, Candidates>) -> Option<Step> {
    let ranked: Vec<Vec<NodeId>> = regions.values().map(|region| region.ranked(view)).collect();
    let votes_max = votes_max(ranked.iter().map(Vec::len));
    let mut voters: BTreeSet<NodeId> = ranked.iter().flat_map(|nodes| nodes.iter().take(votes_max).copied()).collect();
    if !voters.contains(&view.leader) {
        let heir = voters.iter().find(|node| view.voters.contains(node) && view.caught_up.contains(node));
        match heir {
            Some(heir) => return Some(Step::Transfer(*heir)),
            // Only a voter can take over, so the leader stays until there is one.
            None => voters.insert(view.leader),
        };
    }
    let has_majority = 2 * voters.intersection(&view.alive).count() > voters.len();
    (voters != view.voters && has_majority).then_some(Step::ChangeVoters(voters))
}

/// The most votes per region with which the group survives the loss of any minority of the regions, and in which no
/// region can outvote all others. `sizes` says how many nodes of each region could vote.
fn votes_max(sizes: impl Iterator<Item = usize>) -> usize {
    let mut sizes: Vec<usize> = sizes.filter(|size| *size > 0).collect();
    sizes.sort_unstable_by(|one, other| other.cmp(one));
    let is_balanced = |votes_max: &usize| {
        let votes_of = |regions: usize| sizes.iter().take(regions).map(|size| size.min(votes_max)).sum::<usize>();
        let (all, minority) = (votes_of(sizes.len()), sizes.len().saturating_sub(1) / 2);
        2 * votes_of(minority) < all && (sizes.len() == 1 || 2 * votes_of(1) <= all)
    };
    (1..=NOMINEES_MAX).rev().find(is_balanced).unwrap_or(1)
}

#[cfg(test)]
mod tests;
