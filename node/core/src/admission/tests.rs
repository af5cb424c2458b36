use super::{Priority::*, *};
use crate::ShardId;

const SHOP: NamespaceId = NamespaceId(1);
const NOISY: NamespaceId = NamespaceId(2);
const LOG: Resource = Resource::Log(ShardId(0));

type Node = Rounds<Demand>;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn add(node: &mut Node, waiters: usize, namespace: NamespaceId, priority: Priority, cost: u32) -> Vec<Position> {
    let demand = Demand { namespace, priority, cost, refusable: cost };
    (0..waiters).map(|_| node.enqueue(demand, None, demand)).collect()
}

/// Whom so many rounds admit, each of which takes `took_ms`.
fn run(node: &mut Node, rounds: usize, took_ms: u64, now_ms: u64) -> Vec<Demand> {
    let mut admitted = Vec::new();
    for _ in 0..rounds {
        node.begin(ms(took_ms), ms(now_ms), |demand| admitted.push(demand));
    }
    admitted
}

/// When a request that has waited for a second is first refused, within a minute.
fn first_refusal_ms(node: &mut Node, priority: Priority) -> Option<u64> {
    (0..60_000).step_by(100).find(|now| node.sheds(SHOP, priority, ms(1_000), ms(*now)))
}

#[test]
fn the_quantum_follows_the_length_of_rounds() {
    let mut node = Node::new(2);
    add(&mut node, 100_000, SHOP, Existing, 1);
    run(&mut node, 10, 50, 0);
    assert_eq!(run(&mut node, 1, 50, 0).len(), 64);
    run(&mut node, 40, 1, 0);
    assert_eq!(run(&mut node, 1, 1, 0).len(), 2_048);
}

#[test]
fn namespaces_get_equal_shares_whatever_their_connections_and_priorities() {
    let mut node = Node::new(1);
    add(&mut node, 5_000, NOISY, Logout, 200);
    assert!(node.credit(SHOP).try_take(1) && !node.credit(NOISY).try_take(1));
    add(&mut node, 1_000, SHOP, New, 10);
    let admitted = run(&mut node, 300, 50, 0);
    let total = |of| admitted.iter().filter(|it| it.namespace == of).map(|it| it.cost).sum::<u32>();
    assert!(total(SHOP) > 4_000 && total(SHOP).abs_diff(total(NOISY)) <= 200);
}

#[test]
fn higher_priorities_get_more_and_none_starves() {
    let mut node = Node::new(1);
    for priority in Priority::ALL {
        add(&mut node, 2_000, SHOP, priority, 1);
    }
    let admitted = run(&mut node, 60, 50, 0);
    let counts = Priority::ALL.map(|of| admitted[..1_145].iter().filter(|it| it.priority == of).count());
    assert_eq!((admitted[0].priority, counts), (Logout, [5, 20, 160, 320, 640]));
}

#[test]
fn a_single_request_passes_pipelines_and_a_refusal_costs_no_seniority() {
    let mut node = Node::new(1);
    let first = add(&mut node, 50, SHOP, New, 200)[0];
    node.cancel(first);
    let again = Demand { namespace: SHOP, priority: New, cost: 200, refusable: 7 };
    node.enqueue(again, Some(first.seniority), again);
    add(&mut node, 1, SHOP, New, 1);
    assert_eq!(Vec::from_iter(run(&mut node, 1, 1, 0).iter().map(|it| it.refusable)), [1, 7]);
}

#[test]
fn a_burst_waits_and_a_standing_queue_is_cut_from_the_lowest_priority() {
    for (overloaded, expected) in [
        (New, [true, true, false, false, false]),
        (Existing, [true, true, true, false, false]),
        (Read, [true, true, true, true, false]),
    ] {
        let mut node = Node::new(1);
        add(&mut node, 100, SHOP, overloaded, 10);
        assert_eq!(first_refusal_ms(&mut node, overloaded), Some(1_600));
        assert_eq!(Priority::ALL.map(|priority| node.sheds(SHOP, priority, ms(5_000), ms(1_600))), expected);
        assert!(!node.sheds(SHOP, overloaded, ms(200), ms(1_600)), "it can still be in time");
        assert!(!node.sheds(NOISY, Bulk, ms(5_000), ms(1_600)), "another namespace");
        assert!(!node.sheds(SHOP, overloaded, ms(1_000), ms(2_400)), "a new burst");
    }
}

#[test]
fn a_slow_machine_a_few_loaders_and_logouts_see_no_refusal() {
    for (waiters, priority, cost) in [(500, New, 1), (7, Bulk, 256), (5_000, Logout, 1)] {
        let mut node = Node::new(1);
        add(&mut node, waiters, SHOP, priority, cost);
        assert_eq!(first_refusal_ms(&mut node, priority), None);
    }
}

#[test]
fn a_full_window_holds_only_its_namespace_and_lets_users_through() {
    let mut node = Node::new(1);
    node.window(NOISY, LOG).occupy(1_000, ms(0));
    add(&mut node, 1, NOISY, New, 1);
    add(&mut node, 1, NOISY, Existing, 1);
    add(&mut node, 1, SHOP, Bulk, 1);
    assert_eq!(Vec::from_iter(run(&mut node, 5, 1, 10).iter().map(|it| it.priority)), [Bulk, Existing]);
    assert_eq!(node.begin(ms(1), ms(10), |_| {}), NextRound::AfterPause);
    node.window(NOISY, LOG).release(990, Some(ms(20)));
    assert_eq!(node.begin(ms(1), ms(20), |_| {}), NextRound::None);
}

#[test]
fn a_shard_without_a_leader_stops_holding_up_the_others() {
    let mut node = Node::new(1);
    node.window(SHOP, LOG).occupy(4_000, ms(0));
    add(&mut node, 1, SHOP, New, 1);
    node.window(SHOP, LOG).release(1, None);
    assert_eq!((run(&mut node, 1, 1, 300).len(), run(&mut node, 1, 1, 400).len()), (0, 1));
}

#[test]
fn a_slow_log_that_serves_in_bunches_keeps_a_short_queue() {
    let (mut node, mut now_ms, mut bunch) = (Node::new(1), 0, 2_000);
    add(&mut node, 20_000, SHOP, New, 1);
    node.window(SHOP, LOG).occupy(bunch, ms(0));
    for _ in 0..20 {
        // It serves one request per ms.
        now_ms += u64::from(bunch);
        (0..std::mem::take(&mut bunch)).for_each(|_| node.window(SHOP, LOG).release(1, Some(ms(now_ms))));
        while let admitted @ 1.. = run(&mut node, 1, 1, now_ms).len() as u32 {
            node.window(SHOP, LOG).occupy(admitted, ms(now_ms));
            bunch += admitted;
        }
    }
    assert!((90..250).contains(&bunch), "{bunch}");
}

#[test]
fn locks_are_told_from_new_sessions() {
    assert!(is_lock(b"PHPREDIS_SESSION:a_LOCK", 20, None) && is_lock(b"session:a", 16, Some(10_000)));
    assert!(!is_lock(b"django", 5, Some(300_000)) && !is_lock(b"sess:reserved", 0, Some(60_000)));
}

#[test]
fn a_window_is_refilled_by_a_whole_log_entry() {
    let mut node = Node::new(1);
    add(&mut node, 20_000, SHOP, New, 1);
    run(&mut node, 40, 1, 0);
    // Entries of 500 writes every 50 ms, of which the window holds two.
    for now_ms in (0..3_000).step_by(50) {
        node.window(SHOP, LOG).occupy(500, ms(now_ms));
        node.window(SHOP, LOG).release(500, Some(ms(now_ms + 50)));
    }
    node.window(SHOP, LOG).occupy(1_000, ms(3_000));
    add(&mut node, 2_000, SHOP, New, 1);
    assert!(run(&mut node, 1, 1, 3_000).is_empty());
    node.window(SHOP, LOG).release(500, Some(ms(3_050)));
    let refilled = run(&mut node, 1, 1, 3_050).len();
    assert!((400..=500).contains(&refilled), "{refilled}");
}

#[test]
fn a_kept_credit_overtakes_no_queue_and_ends_with_its_namespace() {
    let mut node = Node::new(1);
    let kept = node.credit(SHOP).clone();
    let waiter = add(&mut node, 1, SHOP, Existing, 1)[0];
    assert!(!kept.try_take(1));
    node.cancel(waiter);
    for now_ms in [0, 5_000] {
        assert!(kept.try_take(1), "each use keeps the namespace active");
        run(&mut node, 1, 1, now_ms);
    }
    run(&mut node, 1, 1, 10_000);
    assert!(!kept.try_take(1) && node.credit(SHOP).try_take(1));
}

#[test]
fn a_kept_window_ends_with_its_namespace() {
    let mut node = Node::new(1);
    let kept = node.window(SHOP, LOG).clone();
    for now_ms in [0, 5_000, 10_000] {
        assert!(kept.occupy(1, ms(now_ms)), "each use keeps the namespace active");
        kept.release(1, Some(ms(now_ms)));
        run(&mut node, 1, 1, now_ms);
    }
    run(&mut node, 1, 1, 15_000);
    assert!(!kept.occupy(1, ms(15_000)) && node.window(SHOP, LOG).occupy(1, ms(15_000)));
}
