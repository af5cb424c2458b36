//! How long the shards of a killed node have no leader, and that a silent one is given more time.

use super::*;

/// A region in which no lead is about to be handed over.
async fn at_rest(seed: u64) -> World {
    let world = World::balanced(seed).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    world
}

/// The leader of the shard that [`key`] 7 is in.
fn leader(world: &World) -> u64 {
    world.leader(world.any().store.region().slots.shard(key(7).slot()).0).expect("a leader")
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_process_has_ended_is_replaced_at_once() {
    let mut world = at_rest(70).await;
    let killed = leader(&world);
    let (survivor, began) = (world.node(killed % 3 + 1).clone(), Instant::now());
    let write = async { (survivor.store.write_one(set(7, 1)).await, began.elapsed()) };
    let ((), (written, took)) = tokio::join!(world.crash(killed), write);
    assert_eq!(written, Ok(Outcome::Done));
    assert!(took < Duration::from_millis(300), "took {took:?}, as long as an election without the news");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_silent_for_a_second_stays() {
    let world = at_rest(71).await;
    let terms = || world.any().store.topology().shards.values().map(|place| place.term).collect::<Vec<_>>();
    let (silent, before) = (leader(&world), terms());
    let hush = |hushed| {
        for other in (1..=3).filter(|number| *number != silent) {
            world.network.hush(NodeId(silent), NodeId(other), hushed);
            world.network.hush(NodeId(other), NodeId(silent), hushed);
        }
    };
    hush(true);
    tokio::time::sleep(Duration::from_secs(1)).await;
    hush(false);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!((leader(&world), terms()), (silent, before));
}

#[tokio::test(start_paused = true)]
async fn requests_through_a_node_without_a_replica_leave_a_silent_leader_after_the_election() {
    let world = World::founded(72, 5).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    let (silent, shard) = (leader(&world), world.any().store.region().slots.shard(key(7).slot()));
    let mut nodes = (1..=5).map(|number| world.node(number));
    let outsider = nodes.find(|node| node.host.shards.get(shard).is_none()).expect("a shard has three replicas");
    assert_eq!(outsider.store.write_one(set(7, 0)).await, Ok(Outcome::Done));
    for other in (1..=5).filter(|number| *number != silent) {
        world.network.hush(NodeId(silent), NodeId(other), true);
        world.network.hush(NodeId(other), NodeId(silent), true);
    }

    let election = async {
        let leads = |number| world.node(number).host.shards.get(shard).is_some_and(|held| held.leads());
        while !(1..=5).any(|number| number != silent && leads(number)) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Instant::now()
    };
    let writes = (1..16).map(async |number| {
        tokio::time::sleep(Duration::from_millis(100 * number)).await;
        assert_eq!(outsider.store.write_one(set(7, number)).await, Ok(Outcome::Done));
    });
    let (elected, _) = tokio::join!(election, futures::future::join_all(writes));
    assert!(elected.elapsed() < Duration::from_millis(400), "the last write ended {:?} later", elected.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_only_replica_of_a_shard_is_named_as_its_leader_again_after_it_has_refused_a_request() {
    let world = World::founded(78, 1).await;
    let (node, shard) = (world.node(1), world.any().store.region().slots.shard(key(7).slot()));
    node.store.route.leaders.refute(shard, node.store.route.own_lead(shard).expect("it leads"));
    assert_eq!(node.store.route.leader(shard), None);
    assert_eq!(node.store.write_one(set(7, 1)).await, Ok(Outcome::Done));
    assert_eq!(node.store.route.leader(shard), Some(NodeId(1)));
}

#[tokio::test(start_paused = true)]
async fn an_idle_node_learns_again_of_a_leader_that_once_did_not_answer() {
    let world = at_rest(79).await;
    let (leader, shard) = (leader(&world), world.any().store.region().slots.shard(key(7).slot()));
    let nodes = || (1..=3).map(|number| world.node(number));
    nodes()
        .for_each(|node| node.store.route.leaders.refute(shard, node.store.route.own_lead(shard).expect("a leader")));
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(
        Vec::from_iter(nodes().map(|node| node.store.topology().shards[&shard].leader)),
        [Some(NodeId(leader)); 3]
    );
}
