//! Waits that the contract's bounds are too wide to notice.

use super::*;
use futures::future::OptionFuture;
use sojourn_cluster::backend::{Backend, Unavailable};
use sojourn_core::{NodeId, Op, ShardId, Slot, placement::GroupName};

#[test]
fn only_the_first_lookup_holds_up_a_shared_connection() {
    after(Fault::RegionFrozen, async |run| {
        let region = run.scenario.healthy_region();
        let (shared, own) = (Connection::multiplexed(run, region), Connection::new(run, region));
        let look_up =
            |connection: &Connection, key| connection.send(Operation::Lookup, Home::Anywhere, &format!("GET {key}"));
        let first = look_up(&shared, "a");
        sleep(Duration::from_millis(200)).await;
        assert_eq!(futures::join!(look_up(&shared, "b"), first), (None, None));

        let later = timeout(Duration::from_millis(100), look_up(&shared, "c")).await;
        assert_eq!(later, Ok(None), "it fails at once");
        let missing = Some(vec![String::new()]);
        assert_eq!(look_up(&own, "d").await, missing, "a user's own connection waits");
        sleep(Duration::from_secs(1)).await;
        assert_eq!(look_up(&shared, "e").await, missing, "lookups go on without the silent region");
    });
}

#[test]
fn no_lookup_fails_once_a_flapping_region_is_failed_over() {
    after(Fault::Flapping, async |run| {
        let region = run.scenario.healthy_region();
        let shared = Connection::multiplexed(run, region);
        let look_up = async |number: u64| {
            sleep(Duration::from_millis(30_000 + number * 100)).await;
            let sent = run.now();
            let reply = shared.send(Operation::Lookup, Home::In(region), &format!("GET {number}")).await;
            reply.is_none().then(|| run.now() - sent)
        };
        let failed_after = join_all((0..380).map(look_up)).await;
        assert_eq!(failed_after.into_iter().flatten().min(), None);
    });
}

/// How long one region takes to rename a key of the second to a key of the third, which is created after a pause.
async fn rename(run: &Arc<Run>, number: usize, pause: Option<Duration>) -> Option<Duration> {
    let [client, source, target] = [0, 1, 2].map(|steps| Connection::new(run, (number + steps) % 3));
    let [a, b] = ["a", "b"].map(|key| format!("{{{number}}}{key}"));
    source.send(Operation::Create, Home::Anywhere, &format!("SET {a} 0")).await?;
    OptionFuture::from(pause.map(sleep)).await;
    target.send(Operation::Create, Home::Anywhere, &format!("SET {b} 1")).await?;
    let sent = run.now();
    client.send(Operation::Move, Home::Anywhere, &format!("RENAME {a} {b}")).await.map(|_| run.now() - sent)
}

#[test]
fn commands_that_move_keys_succeed_over_slow_links() {
    let script = async |run: &Arc<Run>| {
        run.until(run.scenario.fault_at).await;
        let took = join_all((0..9).map(|number| rename(run, number, None))).await;
        assert!(took.iter().all(Option::is_some), "{took:?}");
    };
    play_script(Fault::DelayJump, |scenario| scenario.is_ack_geo = true, script);
}

#[test]
fn a_handover_wastes_no_round_trip() {
    let script = async |run: &Arc<Run>| {
        for (region, key) in [(0, "lost"), (1, "own")] {
            Connection::new(run, region).send(Operation::Login, Home::In(region), &format!("SET {key} 1")).await;
        }
        run.until(run.scenario.fault_at).await;
        let control = up(run, Node { region: 1, machine: 0 }).control.expect("eu has joined");
        let until = async |is_reached: fn(&Phase) -> bool| {
            while !control.watch().borrow().as_ref().is_some_and(|world| is_reached(&world.regions[&RegionId(0)].phase))
            {
                sleep(Duration::from_millis(5)).await;
            }
            run.now()
        };
        let handover = async {
            (
                until(|phase| matches!(phase, Phase::CatchingUp { .. })).await,
                until(|phase| matches!(phase, Phase::Open(_))).await,
            )
        };
        let read = async {
            sleep(Duration::from_secs(1)).await;
            Connection::new(run, 1).send(Operation::Read, Home::In(0), "GET lost").await.expect("it waits");
            run.now()
        };
        // A shard notices each step of the handover only if it is in use.
        let traffic = async {
            let connection = Connection::new(run, 1);
            for _ in 0..100 {
                connection.send(Operation::Write, Home::In(1), "SET own 1").await;
                sleep(Duration::from_millis(50)).await;
            }
        };
        let ((named, opened), served, ()) = futures::join!(handover, read, traffic);
        let round_trips = [opened - named, served - opened].map(|took| took.div_duration_f64(2 * run.scenario.delay));
        assert!(round_trips[0] < 4.0 && round_trips[1] < 1.9, "{round_trips:?}");
    };
    play_script(Fault::RegionKilled, |scenario| (scenario.victim.region, scenario.shards) = (0, 1), script);
}

#[test]
fn a_script_waits_for_its_turn_at_a_frozen_leader_only_until_the_election() {
    let script = async |run: &Arc<Run>| {
        run.until(run.scenario.fault_at + Duration::from_millis(10)).await;
        let other = Node::all_in(run.scenario.victim.region).find(|node| *node != run.scenario.victim);
        let pipeline = other.and_then(|node| run.cluster.running(node)).expect("it is up").node.pipeline();
        let began = run.now();
        join_all((0..20).map(async |key| drop(pipeline.turn(Slot::of(&[key, key]), true).await))).await;
        let waited = run.now() - began;
        assert!((300..2_500).contains(&waited.as_millis()), "{waited:?}");
    };
    // Each node leads one shard.
    play_script(Fault::NodeFrozen, |scenario| scenario.shards = 3, script);
}

#[test]
fn a_lock_does_not_wait_for_a_lost_region_that_has_used_it() {
    let script = async |run: &Arc<Run>| {
        let [lost, home, other] = regions(run).map(|region| Connection::new(run, region));
        let send = |connection: &Connection, command| connection.send(Operation::Lock, Home::Anywhere, command);
        send(&home, "SET lock 1 NX EX 60").await;
        run.until(run.scenario.fault_at - Duration::from_secs(1)).await;
        send(&lost, "DEL lock").await;
        sleep(Duration::from_secs(15)).await;
        let taken = timeout(Duration::from_millis(900), send(&other, "SET lock 1 NX EX 60")).await;
        assert_eq!(taken, Ok(Some(vec!["OK".to_owned()])));
    };
    play(Fault::RegionKilled, script);
}

/// The leader of the first shard, as a node knows it.
fn leader(run: &Run, node: Node) -> NodeId {
    up(run, node).node.pipeline().topology().leader(ShardId(0)).expect("a leader").id
}

/// Holds up what a node sends to other regions.
fn silence(run: &Run, node: Node) {
    let remote = Node::all().filter(|other| other.region != node.region);
    remote.for_each(|other| run.cluster.wan.hush(node.id(), other.id(), true));
}

/// The three regions, beginning with that of the fault.
fn regions(run: &Run) -> [usize; 3] {
    [0, 1, 2].map(|steps| (run.scenario.victim.region + steps) % 3)
}

#[test]
fn an_acknowledged_write_puts_the_next_one_in_no_doubt() {
    let script = async |run: &Arc<Run>| {
        let [lost, near, far] = regions(run);
        let user = async |number: usize| {
            let (set, home) = (format!("SET {number} 1"), Home::In(lost));
            Connection::new(run, lost).send(Operation::Login, home, &set).await;
            let traveller = Connection::new(run, [near, far][number % 2]);
            // The first write has replicated when the region fails, and the second is still on its way there.
            run.until(run.scenario.fault_at - Duration::from_millis(225 + number as u64)).await;
            for _ in 0..2 {
                traveller.send(Operation::Write, home, &set).await;
            }
        };
        join_all((0..16).map(user)).await;
    };
    play(Fault::RegionKilled, script);
}

#[test]
fn a_move_does_not_wait_for_requests_on_other_keys() {
    let script = async |run: &Arc<Run>| {
        let [lost, home, to] = regions(run);
        for (region, key) in [(lost, "slow"), (home, "{s}neighbour"), (home, "{s}moved")] {
            Connection::new(run, region).send(Operation::Login, Home::In(region), &format!("SET {key} 1")).await;
        }
        run.until(run.scenario.fault_at - Duration::from_secs(1)).await;
        // Its sender never settles this request.
        Connection::new(run, lost).send(Operation::Write, Home::In(home), "SET {s}neighbour 2").await;
        run.until(run.scenario.fault_at + Duration::from_millis(200)).await;
        // Each node has one that is open until the failover.
        let connections = [(); 12].map(|()| Connection::new(run, home));
        let _open = connections.each_ref().map(|user| user.send(Operation::SharedWrite, Home::In(lost), "SET slow 2"));
        sleep(Duration::from_millis(50)).await;
        Connection::new(run, home).send(Operation::Write, Home::In(home), "SET {s}moved 2").await;

        let (key, to) = (crate::asking::key("{s}moved").expect("a key"), RegionId(to as u16));
        let running = up(run, Node { region: home, machine: 0 });
        let moving = running.move_session(key, to);
        assert!(matches!(timeout(Duration::from_secs(1), moving).await, Ok(Ok(Ok(_)))));
        sleep(Duration::from_secs(6)).await;
    };
    play_script(Fault::RegionKilled, |scenario| scenario.shards = 1, script);
}

#[test]
fn keys_move_between_two_other_regions_without_a_wasted_round_trip() {
    let script = async |run: &Arc<Run>| {
        let took = join_all((0..6).map(|number| rename(run, number, Some(seconds(5 + 5 * number as u64))))).await;
        let is_quick = |took: Duration| took.div_duration_f64(2 * run.scenario.delay) < 6.4;
        assert!(took.iter().all(|took| took.is_some_and(is_quick)), "{took:?}");
    };
    play_script(Fault::None, |scenario| scenario.delay = Duration::from_millis(250), script);
}

#[test]
fn each_region_gets_its_turn_at_a_contended_script() {
    let script = async |run: &Arc<Run>| {
        let client = async |region: usize, key: usize| {
            let connection = Connection::new(run, region);
            let count = format!("EVAL return(redis.call('incr',KEYS[1])+redis.call('expire',KEYS[1],3600)) 1 {key}");
            for _ in 0..10 {
                connection.send(Operation::Script, Home::In(0), &count).await;
            }
        };
        // The home region's client is at another node each time.
        for key in 0..6 {
            Connection::new(run, 0).send(Operation::Create, Home::In(0), &format!("SET {key} 0 EX 3600")).await;
            sleep(Duration::from_secs(1)).await;
            join_all((0..3).map(|region| client(region, key))).await;
        }
    };
    let configure =
        |scenario: &mut Scenario| (scenario.consistency, scenario.is_ack_geo) = (Consistency::Bounded, true);
    play_script(Fault::None, configure, script);
}

#[test]
fn requests_leave_a_leader_that_hands_over_beside_a_frozen_node() {
    let script = async |run: &Arc<Run>| {
        let [region, other, _] = regions(run);
        let alive = Vec::from_iter(Node::all_in(region).filter(|node| *node != run.scenario.victim));
        let send_at = async |operation, home, command: String, time_ms: u64| {
            run.until(run.scenario.fault_at + Duration::from_millis(time_ms)).await;
            let (connection, sent) = (Connection::to(run, alive[time_ms as usize % 2]), run.now());
            connection.send(operation, Home::In(home), &command).await;
            run.now() - sent
        };
        for (key, home) in (0..40).map(|key| (key, other)).chain([(40, region)]) {
            Connection::new(run, home).send(Operation::Login, Home::In(home), &format!("SET {key} 1")).await;
        }
        let transfer = async {
            run.until(run.scenario.fault_at + Duration::from_secs(15)).await;
            let leader = leader(run, alive[0]);
            let to =
                alive.iter().map(|node| NodeId(node.machine as u64 + 1)).find(|id| *id != leader).expect("a follower");
            assert!(matches!(up(run, alive[0]).transfer_leader(GroupName::Shard(ShardId(0)), to).await, Ok(Ok(()))));
        };
        // The transfer first waits a second for the frozen node's status.
        let reads =
            join_all((15_000..16_200).map(|time_ms| send_at(Operation::Read, region, "GET 40".into(), time_ms)));
        let logouts =
            join_all((0..40).map(|key| send_at(Operation::Logout, other, format!("DEL {key}"), 14_500 + key * 41)));
        let (reads, logouts, ()) = futures::join!(reads, logouts, transfer);
        let [read_ms, logout_ms] = [reads, logouts].map(|took| took.into_iter().max().unwrap_or_default().as_millis());
        assert!(read_ms < 150 && logout_ms < 2_000, "{read_ms} and {logout_ms} ms");
    };
    let configure = |scenario: &mut Scenario| {
        (scenario.consistency, scenario.shards, scenario.delay) = (Consistency::Local, 1, Duration::from_millis(250));
    };
    play_script(Fault::NodeFrozen, configure, script);
}

#[test]
fn a_region_that_is_heard_through_a_relay_is_not_silent() {
    after(Fault::LinkCut, async |run| {
        let (home, visited) = (run.scenario.victim.region, run.scenario.healthy_region());
        sleep(Duration::from_secs(3)).await;
        Connection::new(run, home).send(Operation::Login, Home::In(home), "SET a 1").await;
        sleep(Duration::from_secs(1)).await;
        let visitor = Connection::new(run, visited);
        let reply = timeout(Duration::from_secs(1), visitor.send(Operation::Write, Home::In(home), "INCR a")).await;
        assert_eq!(reply, Ok(Some(vec!["2".to_owned()])));
    });
}

#[test]
fn a_shared_connection_outlasts_the_start_of_a_distant_relay() {
    let script = async |run: &Arc<Run>| {
        let home = run.scenario.victim.region;
        let shared = Connection::multiplexed(run, run.scenario.healthy_region());
        let visit = async |key: u32| {
            Connection::new(run, home).send(Operation::Login, Home::In(home), &format!("SET {key} 1")).await;
            run.until(run.scenario.fault_at - Duration::from_secs(1) + key * Duration::from_millis(100)).await;
            shared.send(Operation::Write, Home::In(home), &format!("INCR {key}")).await
        };
        assert_eq!(join_all((0..30).map(visit)).await, vec![Some(vec!["2".to_owned()]); 30]);
    };
    play_script(Fault::LinkCut, |scenario| scenario.delay = Duration::from_millis(200), script);
}

#[test]
fn a_node_that_resumes_without_a_lease_fails_no_request() {
    let script = async |run: &Arc<Run>| {
        let region = run.scenario.victim.region;
        Connection::new(run, region).send(Operation::Login, Home::In(region), "SET a 0").await;
        run.until(run.scenario.fault_at + Duration::from_secs(2)).await;
        let preferred = leader(run, run.scenario.victim);
        let [paused, other] = [2, 0].map(|steps| Node { region, machine: (preferred.0 as usize + steps) % 3 });
        silence(run, paused);
        for is_frozen in [true, false] {
            run.cluster.regions[region].stop(paused.machine, is_frozen);
            sleep(Duration::from_millis(3_500)).await;
        }
        assert_ne!(leader(run, other), preferred, "balancing waits for its lease");

        let forced = up(run, other).transfer_leader(GroupName::Shard(ShardId(0)), preferred).await;
        assert!(matches!(forced, Ok(Ok(()))));
        let client = Connection::to(run, other);
        let reply = client.send(Operation::Lock, Home::In(region), "INCR a");
        sleep(Duration::from_millis(100)).await;
        run.cluster.wan.heal();
        assert_eq!(reply.await, Some(vec!["1".to_owned()]));
    };
    play_script(Fault::LinkCut, |scenario| (scenario.shards, scenario.delay) = (1, Duration::from_millis(80)), script);
}

#[test]
fn a_full_disk_does_not_deny_a_write_whose_reply_was_lost() {
    let script = async |run: &Arc<Run>| {
        let [home, visited, _] = regions(run);
        Connection::new(run, home).send(Operation::Login, Home::In(home), "SET counter 0").await;
        run.until(run.scenario.fault_at).await;
        // It has no vote in the control group, whose status would show a fault that the scenario does not have.
        let (leader, id) = (Node { region: home, machine: 2 }, NodeId(3));
        let moved = up(run, leader).transfer_leader(GroupName::Shard(ShardId(0)), id).await;
        moved.expect("it is up").expect("a new leader");
        sleep(seconds(1)).await;
        let key = crate::asking::key("counter").expect("a key");
        let command = crate::asking::nameless(&key, Op::Increment { by: 1 });
        let traveller = up(run, Node { region: visited, machine: 0 });
        let written = traveller.spawn(|node| async move { node.pipeline().write(vec![command]).await });

        assert_eq!(self::leader(run, leader), id);
        silence(run, leader);
        sleep(2 * run.scenario.delay).await;
        let log = up(run, leader).node.storage.log().clone();
        let taken = Vec::from_iter(std::iter::from_fn(|| log.reserve(&[1 << 10], 48 << 10)));

        let outcomes = written.await.expect("it is up");
        assert!(!matches!(outcomes[..], [Err(Unavailable::DiskFull)]), "an applied write was refused");
        drop(taken);
        run.cluster.wan.heal();
        let count = Connection::new(run, home).send(Operation::Read, Home::In(home), "GET counter").await;
        assert_eq!(count, Some(vec!["1".to_owned()]));
    };
    play_script(Fault::None, |scenario| (scenario.shards, scenario.delay) = (1, Duration::from_millis(80)), script);
}

#[test]
fn a_returning_region_saves_the_session_that_it_has_just_read() {
    let script = async |run: &Arc<Run>| {
        let [home, other, _] = regions(run);
        let user = async |key: u32| {
            let send =
                |connection: &Connection, command: String| connection.send(Operation::Write, Home::In(home), &command);
            send(&Connection::new(run, home), format!("SET {key} old EX 3600")).await;
            run.until(run.scenario.fault_at + Duration::from_secs(10)).await;
            let elsewhere = Connection::new(run, other);
            send(&elsewhere, format!("DEL {key}")).await;
            send(&elsewhere, format!("SET {key} new EX 3600")).await;
            run.until(run.scenario.fault_at + Duration::from_secs(13) + key * Duration::from_millis(150)).await;
            let returning = Connection::new(run, home);
            let read = returning.send(Operation::Read, Home::In(home), &format!("GET {key}")).await?;
            let saved = send(&returning, format!("SET {key} newer EX 3600")).await;
            Some((read.concat(), saved.map(|reply| reply.concat())))
        };
        let pages = Vec::from_iter(join_all((0..30).map(user)).await.into_iter().flatten());
        let is_saved = |page: &(String, Option<String>)| *page == ("new".to_owned(), Some("OK".to_owned()));
        assert!(pages.len() >= 10 && pages.iter().all(is_saved), "{pages:?}");
    };
    play_script(Fault::RegionPartitioned, briefly, script);
}
