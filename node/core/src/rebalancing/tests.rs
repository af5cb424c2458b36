use super::*;
use crate::{
    region::{RegionCommand, RegionOutcome},
    samples::{member, region},
};

/// The forecast while all nodes answer.
fn foresee(region: &RegionState) -> Forecast {
    super::foresee(region, &BTreeSet::new())
}

#[test]
fn what_is_foreseen_is_what_happens() {
    let mut region = region(3, 4);
    assert_eq!(foresee(&region).moves, [], "all is as it should be");
    region.members.extend([member(4)]);
    let foreseen = foresee(&region);
    assert_eq!(foreseen.moves.len(), 3, "of twelve replicas the fourth node takes its share");
    assert_eq!(foreseen.leaders.values().copied().collect::<BTreeSet<_>>().len(), 4, "and a lead");
    let settled = region.placement.keys().copied().collect();
    for PlannedMove { group, from, to } in foreseen.moves {
        assert_eq!(plan_place(&region, &settled), Some((group, to.clone())));
        let over = from.clone();
        assert_eq!(region.apply(RegionCommand::Place { group, over, voters: to }), RegionOutcome::Done);
    }
    assert_eq!(plan_place(&region, &settled), None);
}

#[test]
fn while_it_is_held_up_only_what_is_missing_is_replaced() {
    let mut region = region(4, 4);
    let settled = region.placement.keys().copied().collect();
    let pause = |paused| RegionCommand::SetRebalancing { paused: Some(paused), bytes_per_s_max: None };
    assert_eq!(region.apply(pause(true)), RegionOutcome::Done);
    assert_eq!(region.apply(RegionCommand::DrainMember { id: NodeId(2), draining: true }), RegionOutcome::Done);
    assert_eq!(plan_place(&region, &settled), None, "nobody is drained");
    assert!(!foresee(&region).moves.is_empty(), "but it is shown what would be");

    let mut lost = region.clone();
    assert_eq!(lost.apply(RegionCommand::RemoveMember { id: NodeId(1) }), RegionOutcome::Done);
    let (_, voters) = plan_place(&lost, &settled).expect("what a removed node held is replaced");
    assert!(!voters.contains(&NodeId(1)));

    assert_eq!(region.apply(pause(false)), RegionOutcome::Done);
    assert!(plan_place(&region, &settled).is_some());
}

#[test]
fn a_group_that_has_lost_two_voters_at_once_gets_a_plan_that_is_accepted() {
    let mut region = region(3, 4);
    for id in [2, 3].map(NodeId) {
        assert_eq!(region.apply(RegionCommand::RemoveMember { id }), RegionOutcome::Done);
    }
    while let Some((group, voters)) = plan_place(&region, &BTreeSet::new()) {
        let over = region.placement[&group].clone();
        assert_eq!(region.apply(RegionCommand::Place { group, over, voters }), RegionOutcome::Done);
    }
    assert!(region.placement.values().all(|voters| *voters == [NodeId(1)].into()));
}

#[test]
fn what_nobody_can_take_stays_and_is_foreseen() {
    let mut few = region(3, 4);
    few.apply(RegionCommand::DrainMember { id: NodeId(2), draining: true });
    let foreseen = foresee(&few);
    let all: BTreeSet<GroupName> = few.placement.keys().copied().collect();
    assert_eq!((foreseen.moves, foreseen.kept), (Vec::new(), BTreeMap::from([(NodeId(2), all)])));
    assert!(foreseen.leaders.values().all(|leader| *leader != NodeId(2)), "its leads go all the same");

    let mut enough = region(4, 4);
    enough.apply(RegionCommand::DrainMember { id: NodeId(2), draining: true });
    let foreseen = foresee(&enough);
    assert!(foreseen.kept.is_empty() && !foreseen.moves.is_empty());
    assert_eq!(foreseen.spare_nodes, 1);

    few.apply(RegionCommand::RemoveMember { id: NodeId(2) });
    assert_eq!(foresee(&few).spare_nodes, 0, "two are left, and each group needs both");
}

#[test]
fn a_silent_node_leads_nothing_and_is_one_that_has_failed() {
    let region = region(3, 4);
    let silent = BTreeSet::from([NodeId(1)]);
    let foreseen = super::foresee(&region, &silent);
    assert!(foreseen.leaders.values().all(|leader| *leader != NodeId(1)), "{foreseen:?}");
    assert_eq!((foreseen.leaders.len(), foreseen.spare_nodes), (4, 0));
    assert_eq!(foresee(&region).spare_nodes, 1);
}

#[test]
fn settings_change_one_by_one() {
    let mut region = region(3, 4);
    let set = |paused, bytes_per_s_max| RegionCommand::SetRebalancing { paused, bytes_per_s_max };
    region.apply(set(None, Some(7)));
    region.apply(set(Some(true), None));
    assert_eq!(region.rebalancing, Rebalancing { paused: true, bytes_per_s_max: 7 });
    region.apply(set(None, Some(0)));
    assert_eq!(region.rebalancing, Rebalancing { paused: true, bytes_per_s_max: 0 });
}
