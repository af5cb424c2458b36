use super::*;
use proptest::prelude::*;

/// A control group whose leader carries out the plan. Node 21 is the first node of region 2.
struct Group {
    view: GroupView,
    nominees: BTreeSet<NodeId>,
    dead: BTreeSet<NodeId>,
}

fn nodes(numbers: impl IntoIterator<Item = u64>) -> BTreeSet<NodeId> {
    numbers.into_iter().map(NodeId).collect()
}

fn region_of(node: NodeId) -> RegionId {
    RegionId((node.0 / 10) as u16)
}

impl Group {
    /// A group as it is founded, with one voter for each region. Regions nominate as many nodes as `sizes` says.
    fn founded(sizes: &[u64]) -> Self {
        let nominees =
            nodes((1..).zip(sizes).flat_map(|(region, size)| (1..=*size).map(move |node| 10 * region + node)));
        let voters = nominees.iter().copied().filter(|node| node.0 % 10 == 1).collect();
        Self { view: GroupView { leader: NodeId(11), voters, ..GroupView::default() }, nominees, dead: nodes([]) }
    }

    /// Carries out all steps, and returns every set of voters on the way.
    fn converge(&mut self) -> Vec<BTreeSet<NodeId>> {
        let mut history = Vec::new();
        for _ in 0..100 {
            let view = &mut self.view;
            view.alive = &(&view.voters | &view.learners) - &self.dead;
            view.caught_up = view.alive.clone();
            let mut regions: BTreeMap<RegionId, Candidates> = BTreeMap::new();
            for node in &self.nominees {
                regions.entry(region_of(*node)).or_default().nominees.insert(*node);
            }
            for node in &view.voters {
                regions.entry(region_of(*node)).or_default().voters.insert(*node);
            }
            match plan_membership(view, &regions) {
                None => return history,
                Some(Step::AddLearner(node)) => assert!(view.learners.insert(node)),
                Some(Step::RemoveLearner(node)) => assert!(view.learners.remove(&node)),
                Some(Step::Transfer(node)) => view.leader = node,
                Some(Step::ChangeVoters(voters)) => {
                    view.learners = &(&view.learners | &view.voters) - &voters;
                    view.voters = voters.clone();
                    history.push(voters);
                }
            }
        }
        panic!("the plan does not end: {:?}", self.view);
    }

    fn survives(&self, is_lost: impl Fn(NodeId) -> bool) -> bool {
        2 * self.view.voters.iter().filter(|voter| !is_lost(**voter)).count() > self.view.voters.len()
    }
}

#[test]
fn three_regions_of_three_survive_a_node_in_each_or_a_region_and_a_node() {
    let mut group = Group::founded(&[3, 3, 3]);
    assert_eq!(group.converge(), [group.nominees.clone()], "in one step");
    assert!(group.survives(|node| node.0 % 10 == 1));
    assert!(group.survives(|node| region_of(node) == RegionId(1) || node.0 == 21));
}

#[test]
fn a_large_region_gets_no_more_votes_than_the_others_can_replace() {
    let votes = |sizes: &[u64]| {
        let mut group = Group::founded(sizes);
        group.converge();
        let of = |region| group.view.voters.iter().filter(|voter| region_of(**voter) == RegionId(region)).count();
        Vec::from_iter((1..=sizes.len() as u16).map(of))
    };
    assert_eq!(votes(&[3, 1, 1]), [1, 1, 1]);
    assert_eq!(votes(&[3, 2, 1]), [2, 2, 1]);
    assert_eq!(votes(&[3, 3, 1]), [3, 3, 1]);
    assert_eq!(votes(&[3, 1]), [1, 1]);
    assert_eq!(votes(&[3, 3]), [3, 3]);
    assert_eq!(votes(&[3]), [3]);
}

#[test]
fn a_learner_replaces_a_dead_voter_of_its_region() {
    let mut group = Group::founded(&[1, 3, 1]);
    group.converge();
    group.dead = nodes([21]);
    assert_eq!(group.converge(), [nodes([11, 22, 31])]);
    group.dead = nodes([]);
    assert_eq!(group.converge(), [], "it does not get its vote back");
}

#[test]
fn a_lost_region_keeps_its_votes() {
    let mut group = Group::founded(&[3, 3, 3]);
    group.converge();
    group.dead = nodes([31, 32, 33]);
    assert_eq!(group.converge(), []);
}

#[test]
fn the_group_grows_while_a_region_is_lost() {
    let mut group = Group::founded(&[3, 3, 3]);
    group.dead = nodes([31, 32, 33]);
    assert_eq!(group.converge(), [nodes([11, 12, 13, 21, 22, 23, 31])]);
}

#[test]
fn a_voter_stays_until_its_replacement_has_caught_up() {
    let mut group = Group::founded(&[1, 1, 1]);
    (group.nominees, group.dead) = (nodes([12, 21, 31]), nodes([12]));
    assert_eq!(group.converge(), []);
    group.dead = nodes([]);
    assert_eq!(group.converge(), [nodes([12, 21, 31])]);
    assert_eq!((group.view.leader, &group.view.learners), (NodeId(21), &nodes([])));
}

#[test]
fn the_only_voter_hands_over_to_its_replacement() {
    let mut group = Group::founded(&[1]);
    group.nominees = nodes([12]);
    assert_eq!(group.converge(), [nodes([11, 12]), nodes([12])]);
}

#[test]
fn an_unhealthy_nominee_is_replaced_only_by_a_healthy_node() {
    let chosen = |eligible: u64, unhealthy: &[u64]| {
        choose_nominees(
            NodeId(2),
            &nodes([2, 3, 4]),
            &nodes(1..=eligible),
            &nodes(unhealthy.iter().copied()),
            &Zones::default(),
        )
    };
    assert_eq!(chosen(5, &[]), nodes([2, 3, 4]));
    assert_eq!(chosen(5, &[1, 3]), nodes([2, 4, 5]));
    assert_eq!(chosen(5, &[1, 3, 5]), nodes([2, 3, 4]));
    assert_eq!(chosen(2, &[]), nodes([1, 2]), "the others were removed");
}

#[test]
fn nominees_leave_a_lost_zone_and_return_to_it() {
    let zones = Zones { by_node: (1..).map(NodeId).zip("aabbcc".chars().map(String::from)).collect() };
    let chosen = |current, unhealthy| choose_nominees(NodeId(2), &nodes(current), &nodes(1..=6), &unhealthy, &zones);
    assert_eq!(chosen([1, 2, 4], nodes([])), nodes([2, 4, 5]));
    assert_eq!(chosen([2, 4, 5], nodes([5])), nodes([2, 4, 6]));
    assert_eq!(chosen([2, 4, 6], nodes([5, 6])), nodes([1, 2, 4]));
}

proptest! {
    /// One vote for each region gave this, and more votes must never take it away.
    #[test]
    fn any_minority_of_regions_may_be_lost(sizes in proptest::collection::vec(1..=3_u64, 1..=7), lost in any::<u8>()) {
        let mut group = Group::founded(&sizes);
        group.converge();
        let lost = (1..=sizes.len() as u16).filter(|region| lost >> region & 1 == 1).take((sizes.len() - 1) / 2);
        let lost: Vec<RegionId> = lost.map(RegionId).collect();
        prop_assert!(group.survives(|node| lost.contains(&region_of(node))));
    }
}
