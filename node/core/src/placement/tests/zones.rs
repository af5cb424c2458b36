//! No plan, and no step towards one, makes a group depend on a single zone.

use super::*;
use crate::region::{Addresses, RegionCommand, RegionOutcome};
use proptest::prelude::*;

/// A new region whose nodes are in these zones, one letter each.
fn region_in(zones: &str, shards: u32) -> RegionState {
    let mut region = region(zones.len() as u64, shards);
    region.zones.by_node = (1..).map(NodeId).zip(zones.chars().map(String::from)).collect();
    region.next_node = zones.len() as u64 + 1;
    region
}

/// Counts votes by itself, so that it does not share a mistake with [`Zones::is_safe`].
fn survives(zones: &Zones, voters: &BTreeSet<NodeId>) -> bool {
    let outside =
        |lost: &String| voters.iter().filter(|voter| zones.of(**voter).is_some_and(|zone| zone != lost)).count();
    voters.iter().all(|voter| zones.by_node.get(voter).is_some_and(|lost| 2 * outside(lost) > voters.len()))
}

#[test]
fn a_new_region_repairs_itself_and_is_balanced_within_each_zone() {
    for (zones, replicas, system) in [
        ("aabc", &[3, 3, 6, 6][..], 3),
        ("aaabc", &[2, 2, 2, 6, 6], 3),
        ("aabbcc", &[3; 6], 5),
        ("aaabbbccc", &[2; 9], 5),
    ] {
        let mut region = region_in(zones, 6);
        settle(&mut region);
        assert!(region.placement.values().all(|voters| survives(&region.zones, voters)), "{zones}");
        assert_eq!(
            (spread(&region).as_slice(), region.placement[&GroupName::System].len()),
            (replicas, system),
            "{zones}"
        );
    }
}

#[test]
fn the_last_node_of_a_zone_is_drained_only_once_it_has_a_replacement() {
    let mut region = region_in("abca", 4);
    settle(&mut region);
    region.apply(RegionCommand::DrainMember { id: NodeId(2), draining: true });
    assert_eq!(settle(&mut region), 0);
    region.members.extend([member(5)]);
    assert_eq!(settle(&mut region), 0, "its zone is not known yet");
    region.apply(RegionCommand::SetZone { id: NodeId(5), zone: Some("b".to_owned()) });
    settle(&mut region);
    assert_eq!(spread(&region), [2, 0, 4, 2, 4]);
}

#[test]
fn five_replicas_are_spread_over_three_zones() {
    let mut region = RegionState { replicas: 5, ..region_in("aaaabbc", 4) };
    settle(&mut region);
    assert!(region.placement.values().all(|voters| voters.len() == 5 && survives(&region.zones, voters)));
}

#[derive(Clone, Copy, Debug)]
enum Event {
    /// The node reports this zone at the next event.
    Join(char),
    ToggleDrain(usize),
    Remove(usize),
}

/// A region whose groups lag behind the plan.
struct Model {
    region: RegionState,
    groups: BTreeMap<GroupName, GroupView>,
    joining: Option<RegionCommand>,
}

impl Model {
    fn new(zones: &str, shards: u32) -> Self {
        let region = region_in(zones, shards);
        let view = |voters: &BTreeSet<NodeId>| GroupView {
            leader: *voters.first().expect("a voter"),
            voters: voters.clone(),
            ..GroupView::default()
        };
        let groups = region.placement.iter().map(|(name, voters)| (*name, view(voters))).collect();
        Self { region, groups, joining: None }
    }

    fn finish_join(&mut self) {
        if let Some(report) = self.joining.take() {
            self.region.apply(report);
        }
    }

    fn apply(&mut self, event: Event) {
        self.finish_join();
        let members = Vec::from_iter(self.region.members.keys().copied());
        let command = match event {
            Event::Join(zone) => {
                let id = NodeId(self.region.next_node);
                self.joining = Some(RegionCommand::SetZone { id, zone: Some(zone.into()) });
                RegionCommand::AddMember {
                    name: format!("n{}", id.0),
                    addresses: Addresses::default(),
                    disk: Some(id.0.into()),
                }
            }
            Event::ToggleDrain(index) => {
                let id = members[index % members.len()];
                RegionCommand::DrainMember { id, draining: !self.region.members[&id].draining }
            }
            Event::Remove(_) if members.len() <= 3 => return,
            Event::Remove(index) => RegionCommand::RemoveMember { id: members[index % members.len()] },
        };
        assert!(!matches!(self.region.apply(command), RegionOutcome::Refused(_)));
    }

    /// Lets the coordinator and each leader act. `caught_up` has a bit for each node. Returns whether anything changed.
    fn step(&mut self, caught_up: u64) -> bool {
        let (zones, mut has_changed) = (self.region.zones.clone(), false);
        loop {
            let settled = self.groups.iter().filter(|(name, view)| view.voters == self.region.placement[name]);
            let Some((name, to)) = plan_place(&self.region, &settled.map(|(name, _)| *name).collect()) else { break };
            let from = self.region.placement.insert(name, to.clone()).expect("a group");
            assert!(from != to && (survives(&zones, &to) || !survives(&zones, &from)), "plan: {from:?} to {to:?}");
            has_changed = true;
        }
        for (name, view) in &mut self.groups {
            let (planned, from) = (&self.region.placement[name], view.voters.clone());
            view.alive = &view.voters | &view.learners;
            view.caught_up = view.alive.iter().copied().filter(|node| caught_up >> node.0 & 1 == 1).collect();
            let Some(step) = plan_step_in_zones(view, planned, &BTreeSet::new(), &zones) else { continue };
            carry_out(view, step, &BTreeSet::new());
            let must_survive = survives(&zones, &from) && survives(&zones, planned);
            assert!(survives(&zones, &view.voters) || !must_survive, "step: {from:?} to {:?}", view.voters);
            has_changed = true;
        }
        has_changed
    }
}

fn events() -> impl Strategy<Value = Vec<(Event, Vec<u64>)>> {
    let event = prop_oneof![
        2 => prop::char::range('a', 'd').prop_map(Event::Join),
        4 => (0..60_usize).prop_map(Event::ToggleDrain),
        1 => (0..60_usize).prop_map(Event::Remove),
    ];
    prop::collection::vec((event, prop::collection::vec(any::<u64>(), 0..6)), 0..20)
}

proptest! {
    #[test]
    fn groups_survive_a_zone_through_joins_drains_and_removals(zones in "[a-c]{3,9}", shards in 1..6_u32, events in events()) {
        let mut model = Model::new(&zones, shards);
        for (event, steps) in events {
            model.apply(event);
            for caught_up in steps {
                model.step(caught_up);
            }
        }
        model.finish_join();
        prop_assert!((0..1_000).any(|_| !model.step(u64::MAX)), "replicas never stop moving");
        let (able, zones) = (model.region.able_nodes(), &model.region.zones);
        let has_three_zones = BTreeSet::from_iter(able.iter().map(|node| zones.of(*node))).len() >= 3;
        for (name, view) in &model.groups {
            prop_assert_eq!(&view.voters, &model.region.placement[name]);
            if has_three_zones {
                prop_assert!(survives(zones, &view.voters) && view.voters.is_subset(&able), "{}: {:?}", name, view.voters);
            }
        }
    }
}
