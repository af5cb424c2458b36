use super::*;
use crate::health::healthy;
use sojourn_admin::api::{Kept, Lead};

fn names_of(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// A region with the nodes `na-0` to `na-2`, of which `na-2` leads shard 0 and votes in shards 0 and 1.
fn region() -> Status {
    let mut status = healthy::world().regions[0].status.clone();
    for member in &mut status.members {
        let is_it = member.node == "na-2";
        member.leads = if is_it { names_of(&["0"]) } else { Vec::new() };
        member.votes_in = if is_it { names_of(&["0", "1"]) } else { Vec::new() };
    }
    status
}

fn moves(moves: Vec<Move>, kept: &[&str], spare_nodes: u64) -> Rebalance {
    let kept = Kept { node: "na-2".to_owned(), groups: names_of(kept) };
    Rebalance {
        moves,
        leads: vec![Lead { group: "0".to_owned(), from: Some("na-2".to_owned()), to: "na-0".to_owned() }],
        kept: Some(kept).filter(|kept| !kept.groups.is_empty()).into_iter().collect(),
        spare_nodes: Some(spare_nodes),
        ..Rebalance::default()
    }
}

fn one(group: &str, from: &[&str], to: &[&str]) -> Move {
    Move { group: group.to_owned(), from: names_of(from), to: names_of(to), bytes: Some(3 << 29) }
}

#[test]
fn a_drain_says_what_goes_where_and_what_may_fail() {
    let (before, after) = (["na-0", "na-1", "na-2"], ["na-0", "na-1", "na-3"]);
    let plan = moves(vec![one("0", &before, &after), one("1", &before, &after)], &[], 1);
    let expected = "\
na-2 will transfer 1 leadership to na-0 immediately.
2 replicas move from it to na-3, one at a time: about 3.0 GiB.
The region tolerates one node failure after the drain.
Sessions remain available throughout.
";
    assert_eq!(foreseen("na-2", &plan, &region()), expected);
    let one_moves = foreseen("na-2", &moves(vec![one("0", &before, &after)], &[], 1), &region());
    assert!(one_moves.contains("\n1 replica moves from it to na-3, "), "{one_moves}");
    let paused = foreseen("na-2", &Rebalance { paused: true, ..plan.clone() }, &region());
    assert!(paused.contains("replicas will not move until you run `sojourn cluster rebalance --resume`"), "{paused}");
    let mut without_leader = region();
    without_leader.groups[1].leader = None;
    let lost = foreseen("na-2", &plan, &without_leader);
    assert!(lost.ends_with("their sessions are unavailable: `sojourn doctor` shows which nodes to start.\n"), "{lost}");
}

#[test]
fn who_drains_a_node_for_good_is_told_to_spread_the_sessions() {
    let (before, after) = (["na-0", "na-1", "na-2"], ["na-0", "na-1", "na-3"]);
    let (plan, mut status) = (moves(vec![one("0", &before, &after)], &[], 1), region());
    let is_told = |plan: &Rebalance, status: &Status| foreseen("na-2", plan, status).contains("cluster spread --over");
    status.groups.iter_mut().filter(|group| group.group != "system").for_each(|group| group.slots = Some(4_096));
    assert!(!is_told(&plan, &status), "each of two nodes leads one of two shards");
    status.groups.extend_from_within(1..);
    assert!(is_told(&plan, &status));
    assert!(!is_told(&moves(Vec::new(), &["0", "1"], 1), &status), "it comes back, since nobody can take what it has");
    status.groups.iter_mut().for_each(|group| group.slots = Some(1));
    assert!(!is_told(&plan, &status), "they rest");
}

#[test]
fn what_no_node_can_take_is_said_before_and_not_waited_for() {
    let (plan, mut status) = (moves(Vec::new(), &["0", "1"], 1), region());
    let text = foreseen("na-2", &plan, &status);
    assert!(text.contains("2 replicas stay on na-2, because every other eligible node"), "{text}");
    let kept = kept("na-2", &plan);
    let all = left(member(&status, "na-2").expect("a member"), &kept);
    status.members.iter_mut().for_each(|member| member.draining = true);
    let going = Progress::Going { done: 0, of: 1, what: "1 leadership and 0 replicas left on na-2".to_owned() };
    assert_eq!(progress(&status, "na-2", &kept, all), going);
    status.members.iter_mut().for_each(|member| member.leads.clear());
    let over = Progress::Over("na-2 is no longer a leader and keeps 2 replicas".to_owned());
    assert_eq!(progress(&status, "na-2", &kept, all), over);
}

#[test]
fn who_waits_is_told_what_is_left_and_why() {
    let mut status = region();
    status.members.iter_mut().for_each(|member| member.draining = member.node == "na-2");
    status.groups.iter_mut().for_each(|group| group.changing = group.group == "0");
    let what = "1 leadership and 2 replicas left on na-2: shard 0 (membership change in progress); shard 1 (no other \
                node can take it)";
    let going = Progress::Going { done: 0, of: 3, what: what.to_owned() };
    assert_eq!(progress(&status, "na-2", &BTreeSet::new(), 3), going);
}

#[test]
fn a_removal_says_whether_another_loss_is_borne() {
    let plan = moves(vec![one("0", &["na-0", "na-1", "node 3"], &["na-0", "na-1"])], &[], 0);
    let text = foreseen_without("na-2", &plan);
    let expected = "na-2 can never rejoin with its current data.\n\
                    The region tolerates no node failure after the removal: some sessions";
    assert!(text.starts_with(expected), "{text}");
}
