//! What a failover must keep: each write once, whole transactions, and with the policy for it, service in isolation.

use super::*;
use sojourn_cluster::backend::Backend;
use sojourn_core::{
    Command, Key, NamespaceId, Op, Outcome, Request,
    control::{Cause, ControlCommand},
};

async fn propose(run: &Run, command: ControlCommand) {
    up(run, run.scenario.victim).propose(command).await.expect("an answer").expect("agreed");
}

#[test]
fn a_planned_failover_and_its_failback_apply_each_write_once() {
    let configure = |scenario: &mut Scenario| scenario.has_planned_failover = true;
    play_script(Fault::None, configure, async |run| {
        let (region, has_ended) = (RegionId(run.scenario.victim.region as u16), std::cell::Cell::new(false));
        User::new(run).send("MSET plain 0 scripted 0").await;
        sleep(seconds(1)).await;
        let over_resp = async |(from, command): (usize, &str)| {
            let (user, mut counts) = (User::at(run, from), Vec::new());
            while !has_ended.get() {
                counts.push(user.send(command).await.parse::<i64>().expect("a number"));
                sleep(Duration::from_millis(60)).await;
            }
            counts
        };
        // As a gRPC call does, with an id of its own and outside any connection.
        let with_ids = async |from: usize| {
            let (running, mut counts) = (up(run, Node { region: from, machine: 0 }), Vec::new());
            for sequence in (1..).take_while(|_| !has_ended.get()) {
                let command =
                    Command::internal(Key::new(NamespaceId(0), b"plain").expect("an id"), Op::Increment { by: 1 });
                let request = Request { origin: 1 + from as u64, sequence, settled: sequence };
                match running.node.store.write(vec![Command { request, ..command }]).await[..] {
                    [Ok(Outcome::Count(count))] => counts.push(count),
                    ref other => panic!("in region {from} at {:?}: {other:?}", run.now()),
                }
                sleep(Duration::from_millis(60)).await;
            }
            counts
        };
        let operate = async {
            sleep(seconds(1)).await;
            let running = up(run, run.scenario.victim);
            let (cause, at) = (Cause::Operator { force: false }, running.node.store.now_ms());
            propose(run, ControlCommand::Fence { region, cause, at }).await;
            sleep(seconds(8)).await;
            running.fail_back(region, false).await.expect("an answer").expect("reconciled");
            sleep(seconds(5)).await;
            assert!(!is_failed_over(run));
            has_ended.set(true);
        };
        let all = |command| join_all((0..3).map(|from| over_resp((from, command))).collect::<Vec<_>>());
        let script = "EVAL return(redis.call('incr',KEYS[1])) 1 scripted";
        let (plain, named, scripted, ()) =
            futures::join!(all("INCR plain"), join_all((0..3).map(with_ids)), all(script), operate);
        for mut counts in [[plain, named].concat().concat(), scripted.concat()] {
            counts.sort_unstable();
            assert_eq!(counts, Vec::from_iter(1..=counts.len() as i64));
        }
    });
}

#[test]
fn a_failback_holds_up_no_logout_of_the_acting_primarys_own_users() {
    let configure =
        |scenario: &mut Scenario| (scenario.has_planned_failover, scenario.delay) = (true, Duration::from_millis(80));
    play_script(Fault::None, configure, async |run| {
        let victim = run.scenario.victim;
        let (region, running) = (RegionId(victim.region as u16), up(run, victim));
        let elsewhere = |number: u32| User::at(run, (victim.region + 1 + number as usize % 2) % 3);
        join_all((0..600).map(async |number| User::new(run).send(&format!("SET cart{number} old EX 3600")).await))
            .await;
        let (cause, at) = (Cause::Operator { force: false }, running.node.store.now_ms());
        propose(run, ControlCommand::Fence { region, cause, at }).await;
        sleep(seconds(8)).await;
        // Some of these saves are still to be sent when the acting primary is fenced.
        let save = async |number: u32| {
            sleep(seconds(1) + number * Duration::from_millis(2)).await;
            elsewhere(number).send(&format!("SET cart{number} new EX 3600")).await;
        };
        let log_out = async |number: u32| {
            let user = elsewhere(number);
            user.send(&format!("SET other{number} user EX 3600")).await;
            sleep(seconds(1) + number * Duration::from_millis(15)).await;
            let began = run.now();
            assert_eq!(user.send(&format!("DEL other{number}")).await, "1");
            run.now() - began
        };
        let fail_back = async {
            sleep(seconds(1)).await;
            running.fail_back(region, false).await.expect("an answer").expect("reconciled");
        };
        let (_, logouts, ()) = futures::join!(join_all((0..600).map(save)), join_all((0..160).map(log_out)), fail_back);
        let slowest = logouts.into_iter().max().expect("logouts");
        assert!(slowest < Duration::from_millis(300), "{slowest:?}");
    });
}

#[test]
fn transactions_are_reconciled_whole_and_a_rewrite_as_a_save() {
    cut_off(seconds(9), async |run| {
        let (home, abroad, cut) = (User::new(run), User::at(run, run.scenario.healthy_region()), run.scenario.fault_at);
        home.send_all("MSET {a}from 9 {a}to 0 {b}from 9 {b}to 0;HSET cart items 1").await;
        home.send_at(300, "MULTI;DECR {a}from;INCR {a}to;EXEC").await;
        home.send_all("MULTI;DECR {b}from;INCR {b}to;EXEC;MULTI;DEL cart;HSET cart items 2;EXEC").await;
        abroad.send_at(7_000, "DECRBY {a}from 4;HSET cart items 3").await;
        run.until(cut + seconds(13)).await;
        for user in [home, abroad] {
            assert_eq!(user.send("MGET {a}from {a}to {b}from {b}to").await, "5081");
            assert_eq!(user.send("HGET cart items").await, "3");
        }
    });
}

#[test]
fn watch_notices_that_a_key_was_created_and_deleted() {
    play(Fault::None, async |run| {
        let (user, other) = (User::new(run), User::at(run, run.scenario.healthy_region()));
        for (key, write) in [("a", "SET a 1"), ("b", "EVAL return(redis.call('set',KEYS[1],1)) 1 b")] {
            for (meanwhile, value) in [("SETNX $ 0;DEL $", ""), ("SETNX $ 0;DEL $", ""), ("GET $", "1")] {
                user.send(&format!("WATCH {key}")).await;
                other.send_all(&meanwhile.replace('$', key)).await;
                user.send_all(&format!("MULTI;{write};EXEC")).await;
                assert_eq!(user.send(&format!("GET {key}")).await, value, "{write} after {meanwhile}");
            }
        }
    });
}

#[test]
fn a_region_that_keeps_serving_harms_nobody_and_all_logouts_hold_afterwards() {
    cut_off(seconds(14), async |run| {
        propose(run, ControlCommand::SetIsolation { keeps_serving: true }).await;
        let log_out = async {
            let (home, abroad) = (User::new(run), User::at(run, run.scenario.healthy_region()));
            home.send("MSET here user there user").await;
            abroad.send_at(8_000, "DEL there;SET here saved").await;
            home.send_all("DEL here;SET there saved").await;
            assert!(run.now() < run.scenario.fault_at + seconds(10), "nothing waits for the link");
            run.until(run.scenario.fault_at + seconds(19)).await;
            for user in [home, abroad] {
                assert_eq!(user.send("EXISTS here there old48").await, "0");
            }
        };
        futures::join!(nobody_is_harmed(run), log_out);
        assert!(is_failed_over(run));
    });
}

/// The oracles rely on this for an isolation that is shorter than the time between their samples.
#[test]
fn a_node_remembers_that_it_has_just_served_in_isolation() {
    cut_off(seconds(3), async |run| {
        propose(run, ControlCommand::SetIsolation { keeps_serving: true }).await;
        let (running, period) = (up(run, run.scenario.victim), Duration::from_millis(100));
        let host = &running.node.host;
        assert!(!host.has_served_in_isolation_within(seconds(60)));
        run.until(run.scenario.fault_at + seconds(3)).await;
        assert!(host.leases().has_waiver());
        while host.leases().has_waiver() {
            assert!(run.pause(10..20).await, "the isolation has not ended");
        }
        assert!(host.has_served_in_isolation_within(period));
        sleep(2 * period).await;
        assert!(!host.has_served_in_isolation_within(period));
    });
}

#[test]
fn a_move_to_a_region_that_cannot_receive_holds_up_no_other() {
    let configure = |scenario: &mut Scenario| (scenario.victim.region, scenario.lease) = (0, seconds(10));
    play_script(Fault::CannotReceive, configure, async |run| {
        let (user, eu) = (User::at(run, 1), up(run, Node { region: 1, machine: 0 }));
        user.send("MSET {s}stuck 1 {s}other 2").await;
        run.until(run.scenario.fault_at + Duration::from_millis(100)).await;
        for (id, to) in [("{s}stuck", 0), ("{s}other", 2)] {
            let key = Key::new(NamespaceId(0), id.as_bytes()).expect("an id");
            let release = Command::internal(key, Op::Release { to: RegionId(to), leaves_area: false });
            assert!(matches!(eu.node.store.write(vec![release]).await[..], [Ok(Outcome::Written { .. })]));
            sleep(Duration::from_millis(250)).await;
        }
        assert_eq!(timeout(Duration::from_millis(800), user.send("GET {s}other")).await.as_deref(), Ok("2"));
    });
}

#[test]
fn a_logout_follows_the_renames_of_the_other_side() {
    cut_off(seconds(12), async |run| {
        propose(run, ControlCommand::SetIsolation { keeps_serving: true }).await;
        let (home, abroad) = (User::new(run), User::at(run, run.scenario.healthy_region()));
        home.send("MSET a user b user c user d user").await;
        home.send_at(8_000, "DEL a;RENAME b b2;RENAME b2 {b2}3;EXPIRE c 1;SET d saved").await;
        abroad.send_all("RENAME a a2;DEL b;RENAME c {c}2;RENAME d d2").await;
        run.until(run.scenario.fault_at + seconds(19)).await;
        for user in [home, abroad] {
            for key in ["a2", "{b2}3", "{c}2"] {
                assert_eq!(user.send(&format!("EXISTS {key}")).await, "0", "{key}");
            }
            assert_eq!(user.send("GET d2").await, "user");
        }
    });
}
