//! Plans reach their goal from any starting point, and never lead to a group without a majority.

mod zones;

use super::*;
use crate::{
    ids::SlotTable,
    samples::{member, region},
};

fn nodes(numbers: impl IntoIterator<Item = u64>) -> BTreeSet<NodeId> {
    numbers.into_iter().map(NodeId).collect()
}

/// Follows the plan to its end, with every group settled immediately.
fn settle(region: &mut RegionState) -> usize {
    let all: BTreeSet<GroupName> = region.placement.keys().copied().collect();
    for step in 0..1_000 {
        let Some((group, voters)) = plan_place(region, &all) else { return step };
        assert_ne!(region.placement[&group], voters, "a step that changes nothing");
        region.placement.insert(group, voters);
    }
    panic!("the plan never ends: {:?}", region.placement);
}

fn spread(region: &RegionState) -> Vec<usize> {
    let loads = loads(&region.placement);
    region.members.keys().map(|node| loads.get(node).copied().unwrap_or(0)).collect()
}

#[test]
fn three_nodes_hold_everything_and_lead_two_one_one() {
    let mut region = region(3, 4);
    assert!(region.placement.values().all(|voters| *voters == nodes(1..=3)));
    assert_eq!(settle(&mut region), 0);
    let leaders = plan_leaders(&region.placement, &nodes(1..=3));
    let mut counts = BTreeMap::<NodeId, usize>::new();
    leaders.values().for_each(|node| *counts.entry(*node).or_default() += 1);
    let mut counts: Vec<usize> = counts.into_values().collect();
    counts.sort_unstable();
    assert_eq!(counts, [1, 1, 2]);
}

#[test]
fn a_fourth_node_takes_its_share_and_a_drained_one_gives_everything_away() {
    let mut region = region(3, 4);
    region.members.extend([member(4)]);
    settle(&mut region);
    assert_eq!(spread(&region), [3, 3, 3, 3]);
    region.members.get_mut(&NodeId(2)).expect("a member").draining = true;
    settle(&mut region);
    assert_eq!(spread(&region), [4, 0, 4, 4]);
    assert!(region.placement.values().all(|voters| voters.len() == 3 && !voters.contains(&NodeId(2))));
}

#[test]
fn each_node_has_its_part_of_the_sessions_while_a_region_grows_and_shrinks() {
    // Four of the shards share the sessions.
    let mut region = RegionState { slots: SlotTable::spread(16, 4), ..region(3, 16) };
    let busy = |group: &GroupName| (0..4).any(|shard| *group == GroupName::Shard(ShardId(shard)));
    let is_even = |region: &RegionState, loads: &Loads| {
        let counts = || region.members.keys().map(|node| loads.get(node).copied().unwrap_or(0));
        counts().max() <= counts().min().map(|least| least + 1)
    };
    let check = |region: &RegionState| {
        let of_busy = loads(region.placement.iter().filter(|(group, _)| busy(group)));
        assert!(is_even(region, &of_busy) && is_even(region, &loads(&region.placement)), "{:?}", region.placement);
    };
    for id in 4..=9 {
        let before = region.placement.clone();
        region.members.extend([member(id)]);
        settle(&mut region);
        check(&region);
        let moved = region.placement.iter().filter(|(group, voters)| busy(group) && before[*group] != **voters).count();
        assert!(moved <= 12 / id as usize, "{moved} shards with sessions were copied for node {id}");
    }
    for id in 1..=6 {
        region.members.get_mut(&NodeId(id)).expect("a member").draining = true;
        settle(&mut region);
        region.members.remove(&NodeId(id));
        settle(&mut region);
        check(&region);
    }
}

#[test]
fn replicas_are_evened_out_one_after_the_other() {
    let mut region = region(3, 4);
    region.members.extend([member(4)]);
    let all: BTreeSet<GroupName> = region.placement.keys().copied().collect();
    let (group, voters) = plan_place(&region, &all).expect("node 4 takes its share");
    region.placement.insert(group, voters);
    let settled = all.iter().copied().filter(|other| *other != group).collect();
    assert_eq!(plan_place(&region, &settled), None, "one is on its way");
    // Replacing a removed node's replicas does not wait for other changes.
    region.members.remove(&NodeId(2));
    assert!(plan_place(&region, &settled).is_some());
}

#[test]
fn what_leaves_a_node_waits_for_no_group_to_settle() {
    let (mut region, none) = (region(9, 9), BTreeSet::new());
    region.members.extend([member(10)]);
    assert_eq!(plan_place(&region, &none), None, "what is only evened out waits");
    region.members.remove(&NodeId(10));
    region.members.get_mut(&NodeId(9)).expect("a member").draining = true;
    let mut moved = 0;
    while let Some((group, voters)) = plan_place(&region, &none) {
        assert!(region.placement[&group].contains(&NodeId(9)) && !voters.contains(&NodeId(9)));
        region.placement.insert(group, voters);
        moved += 1;
    }
    assert_eq!(moved, 3, "a ninth of 27 replicas");
    let mut held = spread(&region);
    held.sort_unstable();
    assert_eq!(held, [0, 3, 3, 3, 3, 3, 4, 4, 4]);
}

#[test]
fn leads_are_as_even_as_the_placement_allows() {
    // If leaders were assigned shard by shard, node 4 would get none.
    let placed = [[1, 2, 4], [1, 3, 4], [2, 3, 4], [1, 2, 3]];
    let shards = (0..).map(|shard| GroupName::Shard(ShardId(shard)));
    let placement: Placement = shards.zip(placed.map(nodes)).collect();
    let leaders = plan_leaders(&placement, &nodes(1..=4));
    assert_eq!(leaders.values().copied().collect::<BTreeSet<_>>(), nodes(1..=4));
    assert!(leaders.iter().all(|(shard, leader)| placement[&GroupName::Shard(*shard)].contains(leader)));
}

#[test]
fn with_three_nodes_a_draining_one_keeps_its_replicas() {
    let mut region = region(3, 4);
    region.members.get_mut(&NodeId(2)).expect("a member").draining = true;
    assert_eq!(settle(&mut region), 0);
    let able = nodes([1, 3]);
    assert!(plan_leaders(&region.placement, &able).values().all(|leader| able.contains(leader)));
}

#[test]
fn a_removed_node_is_replaced_or_at_least_not_waited_for() {
    let mut region = region(3, 4);
    region.members.remove(&NodeId(3));
    settle(&mut region);
    assert!(region.placement.values().all(|voters| *voters == nodes([1, 2])));
    region.members.extend([member(4)]);
    settle(&mut region);
    assert!(region.placement.values().all(|voters| *voters == nodes([1, 2, 4])));
}

#[test]
fn nothing_is_given_to_a_node_that_has_not_come_yet() {
    let mut region = region(3, 4);
    region.members.extend([member(4)]);
    region.members.get_mut(&NodeId(4)).expect("a member").disk = None;
    assert_eq!(settle(&mut region), 0);
}

/// Carries a step out; all nodes that are not in `dead` respond.
fn carry_out(view: &mut GroupView, step: Step, dead: &BTreeSet<NodeId>) {
    match step {
        Step::AddLearner(node) => assert!(view.learners.insert(node)),
        Step::RemoveLearner(node) => assert!(view.learners.remove(&node)),
        Step::Transfer(node) => {
            assert!(view.voters.contains(&node) && !dead.contains(&node));
            view.leader = node;
        }
        Step::ChangeVoters(voters) => {
            for side in [&view.voters, &voters] {
                assert!(side.difference(dead).count() > side.len() / 2, "no majority of {side:?} without {dead:?}");
            }
            assert!(voters.contains(&view.leader), "the leader lost its vote");
            let removed = view.voters.difference(&voters).copied();
            let learners = view.learners.iter().copied().chain(removed);
            view.learners = learners.filter(|node| !voters.contains(node)).collect();
            view.voters = voters;
        }
    }
    let all: BTreeSet<NodeId> = view.voters.union(&view.learners).copied().collect();
    view.alive = all.difference(dead).copied().collect();
    view.caught_up = view.alive.clone();
}

#[test]
fn every_group_of_up_to_five_nodes_comes_to_every_other_with_a_majority_all_the_way() {
    let subsets = |size_max: u32| {
        (1_u32..32)
            .filter(move |bits| bits.count_ones() <= size_max)
            .map(|bits| nodes((0..5_u32).filter(|bit| bits & 1 << bit != 0).map(|bit| u64::from(bit) + 1)))
    };
    let mut reached = 0;
    for (from, to) in subsets(3).flat_map(|from| subsets(3).map(move |to| (from.clone(), to))) {
        for dead in std::iter::once(BTreeSet::new()).chain((1..=5).map(|node| nodes([node]))) {
            if from.difference(&dead).count() <= from.len() / 2 {
                continue;
            }
            let leader = *from.difference(&dead).next().expect("a living voter");
            let alive: BTreeSet<NodeId> = from.difference(&dead).copied().collect();
            let mut view =
                GroupView { leader, voters: from.clone(), caught_up: alive.clone(), alive, ..GroupView::default() };
            let mut steps = 0;
            while let Some(step) = plan_step(&view, &to, &BTreeSet::new()) {
                carry_out(&mut view, step, &dead);
                steps += 1;
                assert!(steps < 30, "{from:?} to {to:?} without {dead:?} goes in circles: {view:?}");
            }
            if to.is_disjoint(&dead) {
                assert_eq!(view.voters, to, "from {from:?} without {dead:?}");
                assert!(view.learners.is_empty());
                reached += 1;
            }
        }
    }
    assert!(reached > 1_000, "{reached}");
}

#[test]
fn a_change_that_a_crash_left_between_two_sets_is_finished() {
    let coming = Some(nodes([1, 2, 4]));
    let view = GroupView { leader: NodeId(1), voters: nodes(1..=4), coming, ..GroupView::default() };
    assert_eq!(plan_step(&view, &nodes(1..=3), &BTreeSet::new()), Some(Step::ChangeVoters(nodes([1, 2, 4]))));
    assert_eq!(plan_step(&GroupView { pending: true, ..view }, &nodes(1..=3), &BTreeSet::new()), None);
}

#[test]
fn a_leader_without_a_vote_passes_the_lead_on_before_it_is_removed() {
    let mut view = GroupView {
        leader: NodeId(4),
        voters: nodes(1..=3),
        learners: nodes([4, 5]),
        alive: nodes(1..=5),
        caught_up: nodes(1..=5),
        ..GroupView::default()
    };
    for step in [Step::RemoveLearner(NodeId(5)), Step::Transfer(NodeId(1)), Step::RemoveLearner(NodeId(4))] {
        assert_eq!(plan_step(&view, &nodes(1..=3), &BTreeSet::new()), Some(step.clone()));
        carry_out(&mut view, step, &BTreeSet::new());
    }
    assert_eq!(plan_step(&view, &nodes(1..=3), &BTreeSet::new()), None);
    let nobody_is_ready = GroupView { leader: NodeId(4), learners: nodes([4]), caught_up: nodes([4]), ..view };
    assert_eq!(plan_step(&nobody_is_ready, &nodes(1..=3), &BTreeSet::new()), None);
}
