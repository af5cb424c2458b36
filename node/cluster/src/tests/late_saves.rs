//! Which session a waiting save means while its node's replica is behind another region.

use super::{
    missing_ids::{HOME, replicate},
    *,
};
use crate::{
    backend::{
        Results,
        caller::{Caller, Delay},
    },
    routing::Asked,
};
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use sojourn_core::{
    Life, Refusal, Stamp, State, key_leases::Intent, late_saves::Known, policy::Consistency, region::RegionCommand,
};

/// The sessions of a region whose stream has not arrived, and its time.
struct Primary(Mutex<State>, Stamp);

impl RemoteRegions for Primary {
    fn lease(&self, home: RegionId, key: Key, projection: Projection, _: Intent, deadline: Deadline) -> Asked<Answer> {
        self.read(home, key, projection, deadline)
    }
    fn read(&self, _: RegionId, key: Key, projection: Projection, _: Deadline) -> Asked<Answer> {
        Box::pin(ready(Ok(self.0.lock().query(self.1, &|_, _| None, &Query::GetAtHome { key, projection }).0)))
    }
    fn recall(&self, _: RegionId, _: Option<Key>) -> Asked<()> {
        Box::pin(ready(Ok(())))
    }
    fn write(&self, _: RegionId, commands: Vec<Command>, _: Deadline) -> BoxFuture<'static, Results<Outcome>> {
        let apply = |command| Ok(self.0.lock().apply(self.1, command, &mut Vec::new()));
        Box::pin(ready(commands.into_iter().map(apply).collect()))
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![HOME]
    }
}

/// A region whose replica of session 7 is of an earlier one than its primary has.
async fn behind_primary() -> World {
    let world = World::founded(74, 1).await;
    let (node, policy) = (world.node(1), Policy { consistency: Consistency::Strong, ..Policy::default() });
    node.store
        .change_region(RegionCommand::SetNamespace { name: "default".to_owned(), policy })
        .await
        .expect("changed");
    replicate(&world, Life::Live).await;
    let (mut state, now) = (State::new(HOME, 1), node.host.now_ms());
    state.apply(now, set(7, 1), &mut Vec::new());
    world.connect(Arc::new(Primary(Mutex::new(state), now)));
    tokio::time::sleep(Duration::from_secs(10)).await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_save_that_has_not_waited_is_applied_although_the_replica_is_behind() {
    let world = behind_primary().await;
    let pipeline = world.node(1).pipeline().for_caller(Caller::default()).expect("a pipeline");
    let early = Box::new(|_, outcome| assert_eq!(outcome, Ok(Outcome::Done)));
    assert_eq!(pipeline.write_reporting(vec![set(7, 2), set(8, 2)], early).await, vec![Ok(Outcome::Done); 2]);
    assert_eq!(pipeline.write(vec![set(7, 3), set(7, 4)]).await, vec![Ok(Outcome::Done); 2]);
    let read = pipeline.read_one(None, Query::Get { key: key(7), projection: Projection::Whole }).await;
    assert_eq!(read.map(stored), Ok(4));
}

#[tokio::test(start_paused = true)]
async fn a_waiting_save_means_the_session_that_a_prompt_read_has_shown() {
    let world = behind_primary().await;
    let node = world.node(1);
    let save_after_waiting = async || {
        let caller = Caller::default();
        tokio::time::sleep(Duration::from_millis(1)).await;
        caller.note_waiting(Delay::Queue);
        node.pipeline().for_caller(caller).expect("a pipeline").write_one(set(7, 2)).await
    };
    assert_eq!(save_after_waiting().await, Ok(Outcome::Refused(Refusal::Destroyed)), "it means the replica's session");
    let read = node.pipeline().read_one(None, Query::Get { key: key(7), projection: Projection::Whole }).await;
    assert_eq!(read.map(stored), Ok(1));
    assert_eq!(save_after_waiting().await, Ok(Outcome::Done));
}

#[tokio::test(start_paused = true)]
async fn a_waiting_save_follows_its_own_delete_whatever_reads_are_pipelined_with_them() {
    let world = World::founded(75, 1).await;
    let caller = Caller::default();
    let pipeline = world.node(1).pipeline().for_caller(caller.clone()).expect("a pipeline");
    assert_eq!(pipeline.write_one(set(7, 1)).await, Ok(Outcome::Done));
    tokio::time::sleep(Duration::from_secs(1)).await;
    caller.note_sent_after(tokio::time::Instant::now(), true);
    tokio::time::sleep(Duration::from_millis(1)).await;
    caller.note_waiting(Delay::Queue);
    assert_eq!(pipeline.write_one(Command { op: Op::Destroy, ..set(7, 0) }).await, Ok(Outcome::Count(1)));
    caller.note_reads([&key(7)].into_iter());
    assert_eq!(pipeline.write_one(set(7, 2)).await, Ok(Outcome::Done));
}

#[tokio::test(start_paused = true)]
async fn a_save_that_is_held_on_its_way_to_the_leader_means_the_session_of_the_time_when_it_was_sent() {
    let world = World::founded(76, 3).await;
    let connect = |node| world.node(node).pipeline().for_caller(Caller::default()).expect("a pipeline");
    assert_eq!(connect(1).write(vec![set(7, 1), set(8, 1)]).await, vec![Ok(Outcome::Done); 2]);
    for (number, is_deleted_first) in [(7, false), (8, true)] {
        let shard = world.node(1).host.region().slots.shard(key(number).slot());
        let leader = world.node(1).store.route.leader(shard).expect("elected");
        let follower = NodeId(leader.0 % 3 + 1);
        let log_out = async || connect(leader.0).write_one(Command { op: Op::Destroy, ..set(number, 0) }).await;
        world.network.hush(follower, leader, true);
        if is_deleted_first {
            assert_eq!(log_out().await, Ok(Outcome::Count(1)));
        }
        let heal = async {
            tokio::time::sleep(Duration::from_millis(50)).await;
            assert_eq!(log_out().await, Ok(Outcome::Count((!is_deleted_first).into())));
            tokio::time::sleep(Duration::from_millis(100)).await;
            world.network.hush(follower, leader, false);
        };
        let (saved, ()) = futures::join!(connect(follower.0).write(vec![set(number, 2)]), heal);
        assert_eq!(saved, [Ok(if is_deleted_first { Outcome::Done } else { Outcome::Refused(Refusal::Destroyed) })]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_restarted_refuses_no_save_for_a_logout_before_its_start() {
    for logs_out_meanwhile in [false, true] {
        let mut world = World::founded(78, 3).await;
        let log_in_again = async |node: &RegionNode, value| {
            let pipeline = node.pipeline();
            assert_eq!(pipeline.write_one(Command { op: Op::Destroy, ..set(7, 0) }).await, Ok(Outcome::Count(1)));
            assert_eq!(pipeline.write_one(set(7, value)).await, Ok(Outcome::Done));
        };
        assert_eq!(world.node(1).pipeline().write_one(set(7, 1)).await, Ok(Outcome::Done));
        let shard = world.node(1).host.region().slots.shard(key(7).slot());
        let leader = world.node(1).store.route.leader(shard).expect("elected");
        let follower = NodeId(leader.0 % 3 + 1);
        tokio::time::sleep(Duration::from_secs(5)).await;
        world.crash(follower.0).await;
        log_in_again(world.node(leader.0), 2).await;
        tokio::time::sleep(Duration::from_secs(5)).await;

        world.network.hush(follower, leader, true);
        world.restart(follower.0).await;
        let caller = Caller::default();
        tokio::time::sleep(Duration::from_millis(1)).await;
        caller.note_waiting(Delay::Queue);
        let pipeline = world.node(follower.0).pipeline().for_caller(caller).expect("a pipeline");
        let heal = async {
            tokio::time::sleep(Duration::from_millis(20)).await;
            if logs_out_meanwhile {
                log_in_again(world.node(leader.0), 3).await;
            }
            world.network.hush(follower, leader, false);
        };
        let (saved, ()) = futures::join!(pipeline.write_one(set(7, 4)), heal);
        assert_eq!(saved, Ok(if logs_out_meanwhile { Outcome::Refused(Refusal::Destroyed) } else { Outcome::Done }));

        let sessions = world.node(follower.0).host.sessions(shard).expect("a replica");
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(matches!(sessions.known_at(tokio::time::Instant::now(), &key(7)), Known::Session(_)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_save_behind_a_read_that_its_leader_has_held_has_waited_too() {
    let world = World::bootstrapped(World { has_links: true, ..World::new(77, 3) }).await;
    let connect = |node: NodeId| world.node(node.0).pipeline().for_caller(Caller::default()).expect("a pipeline");
    assert_eq!(connect(NodeId(1)).write_one(set(7, 1)).await, Ok(Outcome::Done));
    let shard = world.node(1).host.region().slots.shard(key(7).slot());
    let leader = world.node(1).store.route.leader(shard).expect("elected");
    let follower = NodeId(leader.0 % 3 + 1);
    let (script, others) = (connect(follower), Vec::from_iter((1..=3).map(NodeId).filter(|it| *it != follower)));
    others.iter().for_each(|other| world.network.hush(follower, *other, true));
    let log_out = async {
        tokio::time::sleep(Duration::from_millis(250)).await;
        assert_eq!(connect(leader).write_one(Command { op: Op::Destroy, ..set(7, 0) }).await, Ok(Outcome::Count(1)));
        others.iter().for_each(|other| world.network.hush(follower, *other, false));
    };
    assert_eq!(futures::join!(script.read_session(key(7), Projection::Whole), log_out).0, Ok(None));
    assert_eq!(script.write_one(set(7, 2)).await, Ok(Outcome::Refused(Refusal::Destroyed)));
}
