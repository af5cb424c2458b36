//! Locks and collections that applications keep beside their sessions, while their region is cut off.

use super::*;

/// Saves a cart if the lock is still held.
const CHECKED_SAVE: &str = "EVAL if(redis.call('get',KEYS[1]))then(redis.call)('set',KEYS[2],'saved')end 2 $lock $cart";

#[test]
fn a_save_that_has_checked_a_lock_survives_its_release() {
    let configure = |scenario: &mut Scenario| (scenario.lasts, scenario.shards) = (Some(seconds(6)), 1);
    play_script(Fault::RegionPartitioned, configure, async |run| {
        let user = async |(number, (save, lock)): (u32, (&str, &str))| {
            let (user, cart, lock) =
                (User::new(run), format!("{{{number}}}cart"), lock.replace('#', &number.to_string()));
            user.send_all(&format!("SET {cart} old EX 3600;SET {lock} me NX EX 50")).await;
            user.send_at(1_000, &save.replace("$lock", &lock).replace("$cart", &cart)).await;
            user.send_at(4_000, &format!("DEL {lock}")).await;
            sleep(seconds(5)).await;
            assert_eq!(user.send(&format!("GET {cart}")).await, "saved", "{save} with {lock}");
        };
        let watched_save = "WATCH $lock;MULTI;SET $cart saved EX 3600;EXEC";
        let cases =
            [(CHECKED_SAVE, "{#}lock"), (watched_save, "{#}lock"), (CHECKED_SAVE, "lock#"), (watched_save, "lock#")];
        join_all((0..).zip(cases.repeat(5)).map(user)).await;
        assert!(is_failed_over(run));
    });
}

#[test]
fn removing_the_last_member_erases_nothing_that_the_successor_has_acknowledged() {
    let configure = |scenario: &mut Scenario| (scenario.lasts, scenario.is_ack_geo) = (Some(seconds(7)), true);
    play_script(Fault::RegionPartitioned, configure, async |run| {
        let case = async |[first, remove, add, list]: [&str; 4]| {
            let (home, elsewhere) = (User::new(run), User::at(run, run.scenario.healthy_region()));
            home.send(first).await;
            run.until(run.scenario.fault_at + seconds(1)).await;
            futures::join!(home.send(remove), elsewhere.send(add));
            sleep(seconds(3)).await;
            assert_eq!([home.send(list).await, elsewhere.send(list).await], ["new"; 2], "{remove}");
        };
        let cases = [
            ["SADD set old", "SREM set old", "SADD set new", "SMEMBERS set"],
            ["ZADD sorted 1 old", "ZREM sorted old", "ZADD sorted 2 new", "ZRANGE sorted 0 -1"],
            ["RPUSH list old", "LPOP list", "RPUSH list new", "LRANGE list 0 -1"],
            ["HSET hash old 1", "HDEL hash old", "HSET hash new 1", "HKEYS hash"],
        ];
        join_all(cases.map(case)).await;
    });
}

#[test]
fn a_lock_that_was_taken_during_a_failover_is_local_again_after_the_failback() {
    play(Fault::RegionReturns, async |run| {
        let take_and_release = async || {
            let (user, began) = (User::new(run), run.now());
            assert_eq!([user.send("SET lock me NX EX 20").await, user.send("DEL lock").await], ["OK", "1"]);
            run.now() - began
        };
        take_and_release().await;
        run.until(run.scenario.fault_at + seconds(35)).await;
        assert!(take_and_release().await > run.scenario.delay && is_failed_over(run));
        run.until(run.scenario.fault_at + seconds(75)).await;
        take_and_release().await;
        assert!(take_and_release().await < run.scenario.delay);
    });
}
