//! Plans where replicas and leaders should be, and the next single step to get there. Nothing is carried out here.
//!
//! Two plans work together. The voters that each group should have are agreed state, planned by [`plan_place`] and
//! changed one group at a time. The leader of a group brings it to that state by [`plan_step`], which looks only at
//! the group's current membership. So after a crash at any point the next leader can continue.

mod zone_repair;
mod zone_steps;

pub use zone_steps::plan_step_in_zones;

use crate::{
    ids::{NodeId, ShardId},
    region::{Member, RegionState},
    zones::Zones,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
};

/// A Raft group of a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum GroupName {
    /// The group that stores members, slots and namespaces.
    System,
    /// A group that stores sessions.
    Shard(ShardId),
}

impl fmt::Display for GroupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::System => f.write_str("system"),
            Self::Shard(shard) => write!(f, "{}", shard.0),
        }
    }
}

/// The voters of each group.
pub type Placement = BTreeMap<GroupName, BTreeSet<NodeId>>;

/// The initial voters of the system group: up to three founders all vote; of four, three do; of more, five.
pub fn system_founders(founders: impl IntoIterator<Item = NodeId>) -> BTreeSet<NodeId> {
    let founders: BTreeSet<NodeId> = founders.into_iter().collect();
    let count = match founders.len() {
        few @ 0..=3 => few,
        4 => 3,
        _ => 5,
    };
    founders.into_iter().take(count).collect()
}

/// The initial placement of a new region's groups.
pub fn found(members: &BTreeMap<NodeId, Member>, shards: impl Iterator<Item = ShardId>, replicas: u32) -> Placement {
    let mut placement = Placement::from([(GroupName::System, system_founders(members.keys().copied()))]);
    for shard in shards {
        let loads = loads(&placement);
        let voters = (0..replicas).fold(BTreeSet::new(), |mut voters, _| {
            voters.extend(least_loaded(members.keys().copied(), &loads, &voters));
            voters
        });
        placement.insert(GroupName::Shard(shard), voters);
    }
    placement
}

/// The first voters of the shards that a region lacks to have `count`.
pub fn plan_new_shards(region: &RegionState, count: u32) -> BTreeMap<ShardId, BTreeSet<NodeId>> {
    let (takers, mut loads) = (region.able_nodes(), loads(&region.placement));
    let place = |shard| {
        let add = |voters, _| with_best(&voters, &takers, &region.zones, &loads).unwrap_or(voters);
        let voters = (0..region.replicas).fold(BTreeSet::new(), add);
        voters.iter().for_each(|voter| *loads.entry(*voter).or_default() += 1);
        (ShardId(shard), voters)
    };
    (region.shard_count()..count).map(place).collect()
}

/// The number of shard replicas, or of leads, planned for each node; none for nodes without any.
type Loads = BTreeMap<NodeId, usize>;

fn load(loads: &Loads, node: &NodeId) -> usize {
    loads.get(node).copied().unwrap_or(0)
}

fn loads<'a>(placement: impl IntoIterator<Item = (&'a GroupName, &'a BTreeSet<NodeId>)>) -> Loads {
    let mut loads = Loads::new();
    let shards = placement.into_iter().filter(|(group, _)| **group != GroupName::System);
    for node in shards.flat_map(|(_, voters)| voters) {
        *loads.entry(*node).or_default() += 1;
    }
    loads
}

/// The loads that decide where a replica goes. Shards that share the sessions are evened out among themselves: if the
/// others, which hold hardly any, counted as much, one node could get all sessions and another one none.
struct LoadsByKind {
    busy: BTreeSet<GroupName>,
    of_busy: Loads,
    of_all: Loads,
}

impl LoadsByKind {
    fn of(region: &RegionState) -> Self {
        let busy: BTreeSet<GroupName> = region.busy_shards().into_iter().map(GroupName::Shard).collect();
        let of_busy = loads(region.placement.iter().filter(|(group, _)| busy.contains(group)));
        Self { busy, of_busy, of_all: loads(&region.placement) }
    }

    fn for_group(&self, group: &GroupName) -> &Loads {
        if self.busy.contains(group) { &self.of_busy } else { &self.of_all }
    }
}

fn least_loaded(nodes: impl Iterator<Item = NodeId>, loads: &Loads, except: &BTreeSet<NodeId>) -> Option<NodeId> {
    nodes.filter(|node| !except.contains(node)).min_by_key(|node| (load(loads, node), *node))
}

/// The next change to the planned voters of a group; `None` if no change is needed.
///
/// Replicas on removed or draining nodes are replaced first. A group grows only when it is `settled`: it has the
/// voters planned for it, and no change is in progress. Replicas are spread over zones and then balanced one at a time,
/// when all groups are settled: several snapshots at once would be noticeable. Each node gets its part of the
/// sessions, and its part of all replicas, as far as zones allow. While an operator has paused rebalancing, only missing
/// replicas are replaced.
pub fn plan_place(region: &RegionState, settled: &BTreeSet<GroupName>) -> Option<(GroupName, BTreeSet<NodeId>)> {
    let takers = &region.able_nodes();
    // Counted once: this is asked several times a second, and a large region has hundreds of groups.
    let loads = LoadsByKind::of(region);
    let is_forming = |name: &GroupName| matches!(name, GroupName::Shard(shard) if region.forming.contains(shard));
    let groups = || {
        region.placement.iter().filter(|(name, _)| !is_forming(name)).map(|(name, voters)| Group {
            name: *name,
            voters,
            region,
            takers,
            loads: loads.for_group(name),
        })
    };
    let first = |plan: &dyn Fn(&Group<'_>) -> Option<BTreeSet<NodeId>>| {
        groups().find_map(|group| Some((group.name, plan(&group)?)))
    };
    let needed = first(&|group| group.plan_departure())
        .or_else(|| first(&|group| group.plan_size().filter(|_| settled.contains(&group.name))));
    if needed.is_some() || region.rebalancing.paused || !region.placement.keys().all(|name| settled.contains(name)) {
        return needed;
    }
    first(&|group| group.plan_zone_repair()).or_else(|| first(&|group| group.plan_even()))
}

/// A group, with all that decides where its replicas go.
struct Group<'a> {
    name: GroupName,
    voters: &'a BTreeSet<NodeId>,
    region: &'a RegionState,
    /// The nodes that may be given replicas.
    takers: &'a BTreeSet<NodeId>,
    loads: &'a Loads,
}

impl Group<'_> {
    /// The voters without those that were removed, or else without one that is being drained.
    fn plan_departure(&self) -> Option<BTreeSet<NodeId>> {
        let RegionState { members, zones, rebalancing, .. } = self.region;
        if !self.voters.iter().all(|voter| members.contains_key(voter)) {
            // All that are gone leave at once: a plan with one of them would be refused.
            let rest = self.voters.iter().copied().filter(|voter| members.contains_key(voter)).collect();
            // A replica in a crowded zone is better than none.
            let voters = with_best(&rest, self.takers, zones, self.loads).unwrap_or(rest);
            // The last replica stays even if its node was removed: its data may come back.
            return (!voters.is_empty()).then_some(voters);
        }
        let mut draining = self.voters.iter().filter(|voter| members[voter].draining && !rebalancing.paused).peekable();
        draining.peek()?;
        let mut replaced =
            draining.filter_map(|leaver| with_best(&without(self.voters, *leaver), self.takers, zones, self.loads));
        replaced.find(|voters| zones.is_safe(voters) || !zones.is_safe(self.voters)).or_else(|| self.one_per_zone())
    }

    /// The voters with one more or one less, if they are not as many as wanted.
    fn plan_size(&self) -> Option<BTreeSet<NodeId>> {
        let (wanted, zones) = (self.region.replicas as usize, &self.region.zones);
        if self.voters.len() < wanted {
            return with_best(self.voters, self.takers, zones, self.loads);
        }
        // The system group may have been founded with more voters.
        if self.voters.len() == wanted || self.name == GroupName::System {
            return None;
        }
        self.busiest_first().map(|leaver| without(self.voters, leaver)).min_by_key(|voters| zones.exposure(voters))
    }

    /// The voters with a busy one replaced, if that evens the loads out and exposes the shard no further.
    fn plan_even(&self) -> Option<BTreeSet<NodeId>> {
        if self.name == GroupName::System {
            return None;
        }
        let (zones, exposure) = (&self.region.zones, self.region.zones.exposure(self.voters));
        self.first_swap(|leaver, taker| {
            load(self.loads, &leaver) >= load(self.loads, &taker) + 2
                && zones.exposure(&swapped(self.voters, leaver, taker)).is_within(exposure)
        })
    }

    /// Replaces the busiest voter by the least loaded node, among the pairs for which that `helps`.
    fn first_swap(&self, helps: impl Fn(NodeId, NodeId) -> bool) -> Option<BTreeSet<NodeId>> {
        self.busiest_first().find_map(|leaver| {
            let takers = self.takers.iter().copied().filter(|taker| helps(leaver, *taker));
            Some(swapped(self.voters, leaver, least_loaded(takers, self.loads, self.voters)?))
        })
    }

    fn busiest_first(&self) -> impl Iterator<Item = NodeId> {
        let mut voters = Vec::from_iter(self.voters.iter().copied());
        voters.sort_by_key(|voter| load(self.loads, voter));
        voters.into_iter().rev()
    }
}

/// Adds the taker that exposes the group least, and of several the least loaded.
fn with_best(
    voters: &BTreeSet<NodeId>,
    takers: &BTreeSet<NodeId>,
    zones: &Zones,
    loads: &Loads,
) -> Option<BTreeSet<NodeId>> {
    let with = |taker: &NodeId| voters.iter().chain([taker]).copied().collect();
    takers.difference(voters).min_by_key(|taker| (zones.exposure(&with(taker)), load(loads, taker))).map(with)
}

fn without(voters: &BTreeSet<NodeId>, leaver: NodeId) -> BTreeSet<NodeId> {
    voters.iter().copied().filter(|voter| *voter != leaver).collect()
}

fn swapped(voters: &BTreeSet<NodeId>, leaver: NodeId, taker: NodeId) -> BTreeSet<NodeId> {
    voters.iter().map(|voter| if *voter == leaver { taker } else { *voter }).collect()
}

/// The membership of a group as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupView {
    /// The leader.
    pub leader: NodeId,
    /// The current voters; during a joint configuration, those of both sets.
    pub voters: BTreeSet<NodeId>,
    /// The new set of voters during a joint configuration.
    pub coming: Option<BTreeSet<NodeId>>,
    /// Replicas without a vote.
    pub learners: BTreeSet<NodeId>,
    /// Whether the last membership change is not committed yet.
    pub pending: bool,
    /// Replicas that respond, including the leader.
    pub alive: BTreeSet<NodeId>,
    /// Replicas that respond and are nearly up to date.
    pub caught_up: BTreeSet<NodeId>,
}

/// One membership change of a group, carried out by its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Starts replicating to a node as a learner, with entries or a snapshot.
    AddLearner(NodeId),
    /// Changes the voters, using a joint configuration.
    ChangeVoters(BTreeSet<NodeId>),
    /// Stops replicating to a learner.
    RemoveLearner(NodeId),
    /// Transfers leadership, because the leader is about to lose its vote or has none.
    Transfer(NodeId),
}

/// The next step towards the planned `voters`, with replicas also at `learners`. `None` if the group is there, or has
/// to wait: for a change to be committed, a learner to catch up, or voters to respond again.
pub fn plan_step(view: &GroupView, voters: &BTreeSet<NodeId>, learners: &BTreeSet<NodeId>) -> Option<Step> {
    plan_step_by(view, voters, learners, || plan_voters(view, voters))
}

fn plan_step_by(
    view: &GroupView,
    voters: &BTreeSet<NodeId>,
    learners: &BTreeSet<NodeId>,
    plan_votes: impl FnOnce() -> Option<Step>,
) -> Option<Step> {
    if view.pending {
        return None;
    }
    if let Some(coming) = &view.coming {
        return Some(Step::ChangeVoters(coming.clone()));
    }
    let wanted: BTreeSet<NodeId> = voters.union(learners).copied().collect();
    let missing = wanted.iter().find(|node| !view.voters.contains(node) && !view.learners.contains(node));
    if let Some(node) = missing {
        return Some(Step::AddLearner(*node));
    }
    plan_votes().or_else(|| plan_removal(view, &wanted))
}

/// Removes a replica that is not wanted and has no vote. The leader can be one, if it finished a change that a crash
/// had left between two sets. It passes the lead on first: a leader that is no member cannot change the group any
/// more, and all writes would wait for an election.
fn plan_removal(view: &GroupView, wanted: &BTreeSet<NodeId>) -> Option<Step> {
    let mut unwanted = view.learners.difference(wanted);
    if let Some(node) = unwanted.clone().find(|node| **node != view.leader) {
        return Some(Step::RemoveLearner(*node));
    }
    unwanted.next()?;
    view.voters.intersection(&view.caught_up).next().map(|heir| Step::Transfer(*heir))
}

fn plan_voters(view: &GroupView, wanted: &BTreeSet<NodeId>) -> Option<Step> {
    let ready = wanted.intersection(&view.learners).find(|node| view.caught_up.contains(node)).copied();
    let complete = wanted.is_subset(&view.voters);
    let mut leavers: Vec<NodeId> = view.voters.difference(wanted).copied().collect();
    // Nodes that do not respond are removed first, the leader last.
    leavers.sort_by_key(|node| (*node == view.leader, view.alive.contains(node)));
    let leaver = leavers.first().copied();
    let may_leave = complete || (ready.is_some() && view.voters.len() >= wanted.len());
    if may_leave && leaver == Some(view.leader) {
        let heir = wanted.intersection(&view.voters).find(|node| view.caught_up.contains(node));
        if let Some(heir) = heir {
            return Some(Step::Transfer(*heir));
        }
    }
    let leaver = leaver.filter(|node| may_leave && *node != view.leader);
    if ready.is_none() && leaver.is_none() {
        return None;
    }
    let voters: BTreeSet<NodeId> =
        view.voters.iter().copied().filter(|node| Some(*node) != leaver).chain(ready).collect();
    let alive = voters.intersection(&view.alive).count();
    (alive > voters.len() / 2).then_some(Step::ChangeVoters(voters))
}

/// Assigns a leader to each shard, from the nodes in `able`. The assignment is as even as the placement allows, and
/// the same on every node that computes it.
pub fn plan_leaders(placement: &Placement, able: &BTreeSet<NodeId>) -> BTreeMap<ShardId, NodeId> {
    let candidates = placement.iter().filter_map(|(group, voters)| match group {
        GroupName::System => None,
        GroupName::Shard(shard) => Some((*shard, voters.intersection(able).copied().collect::<Vec<_>>())),
    });
    let mut candidates: Vec<(ShardId, Vec<NodeId>)> = candidates.collect();
    // Shards with the fewest candidates come first.
    candidates.sort_by_key(|(shard, nodes)| (nodes.len(), *shard));
    let (mut leads, mut leaders) = (Loads::new(), BTreeMap::new());
    for (shard, nodes) in candidates {
        if let Some(leader) = least_loaded(nodes.into_iter(), &leads, &BTreeSet::new()) {
            *leads.entry(leader).or_default() += 1;
            leaders.insert(shard, leader);
        }
    }
    while let Some(path) = shift(placement, able, &leaders) {
        leaders.extend(path);
    }
    leaders
}

/// Leaderships to pass on, each to the next node of a path, so that a node which leads two more shards than another
/// one leads one less. Assigning shard by shard cannot find such improvements. `None` if the assignment is as even as
/// the placement allows. This is an augmenting path, found breadth first.
fn shift(
    placement: &Placement,
    able: &BTreeSet<NodeId>,
    leaders: &BTreeMap<ShardId, NodeId>,
) -> Option<Vec<(ShardId, NodeId)>> {
    // Counted once: every node of a large region plans this every second.
    let mut counts: Loads = able.iter().map(|node| (*node, 0)).collect();
    leaders.values().for_each(|leader| *counts.entry(*leader).or_default() += 1);
    let leads = |node: &NodeId| load(&counts, node);
    let least = counts.values().min().copied()?;
    let mut nodes: Vec<NodeId> = able.iter().copied().filter(|node| leads(node) >= least + 2).collect();
    nodes.sort_by_key(|node| (std::cmp::Reverse(leads(node)), *node));
    for from in nodes {
        // The shard through which each node was reached.
        let mut reached: BTreeMap<NodeId, Option<ShardId>> = BTreeMap::from([(from, None)]);
        let mut frontier = VecDeque::from([from]);
        while let Some(node) = frontier.pop_front() {
            if leads(&from) >= leads(&node) + 2 {
                return Some(path_to(node, &reached, leaders));
            }
            for (shard, _) in leaders.iter().filter(|(_, leader)| **leader == node) {
                let heirs = placement.get(&GroupName::Shard(*shard)).into_iter().flatten();
                for heir in heirs.filter(|heir| able.contains(heir)) {
                    if !reached.contains_key(heir) {
                        reached.insert(*heir, Some(*shard));
                        frontier.push_back(*heir);
                    }
                }
            }
        }
    }
    None
}

fn path_to(
    end: NodeId,
    reached: &BTreeMap<NodeId, Option<ShardId>>,
    leaders: &BTreeMap<ShardId, NodeId>,
) -> Vec<(ShardId, NodeId)> {
    let (mut path, mut node) = (Vec::new(), end);
    while let Some(Some(shard)) = reached.get(&node) {
        path.push((*shard, node));
        let Some(before) = leaders.get(shard) else { break };
        node = *before;
    }
    path
}

#[cfg(test)]
mod tests;
