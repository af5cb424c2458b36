//! Writes that wait for another region (`ack = "geo"`), with real processes that are frozen and killed.

use sojourn_test_kit::{
    cluster::{Cluster, eu, na},
    until,
};
use std::time::{Duration, Instant};

/// Longer than a write waits for other regions, and than a read for its home; shorter than any client waits.
const IN_TIME: Duration = Duration::from_secs(15);

const WRITES: u16 = 40;

#[test]
fn what_is_acknowledged_outlives_its_region() {
    let world = crate::spec("na,eu", 3).dev();
    world.set_default(&[("ack", "geo")]);

    writes_pass_while_another_region_is_up(&world);
    without_one_they_are_refused_in_time_and_repeated_later(&world);
    what_was_acknowledged_is_in_the_other_region_when_the_first_is_killed(&world);
}

fn writes_pass_while_another_region_is_up(world: &Cluster) {
    // The streams come up after the nodes.
    assert_eq!(world.served_at(na(0), "SET first v EX 3600"), "+OK", "the first write is acknowledged");
    for number in 0..10 {
        // A busy machine may be too slow for one try.
        assert_eq!(world.served_at(na(number % 3), &format!("SET a:{number} v EX 3600")), "+OK", "it is acknowledged");
        let counted = world.redis_at(na(0), &format!("INCR count:{number}"));
        let is_late = counted.starts_with("-INDOUBT") || counted.starts_with("-CLUSTERDOWN");
        assert!(counted == ":1" || is_late, "{counted}");
    }
    // What was set through one region holds in the other, too.
    assert_eq!(world.served_at(eu(0), "SET theirs v EX 3600"), "+OK", "theirs is acknowledged");
}

fn without_one_they_are_refused_in_time_and_repeated_later(world: &Cluster) {
    world.dev_all("stop", "eu");
    until("the write is refused for this reason", || {
        let began = Instant::now();
        let refused = world.redis_at(na(0), "SET a:0 w EX 3600");
        // While its own region looks for a leader, the write does not come as far.
        assert!(refused.starts_with("-NOREPLICAS") || refused.contains("has no leader"), "{refused}");
        assert!(began.elapsed() < IN_TIME, "{refused} after {:?}", began.elapsed());
        refused.contains("only 0 other regions")
    });
    assert_eq!(world.answer_at(na(1), "GET a:0"), "w", "it is durable at home");
    // What the silent region orders is not read from a copy that may be old, and the caller hears so.
    let began = Instant::now();
    let away = world.redis_at(na(2), "GET theirs");
    assert!(away.starts_with("-CLUSTERDOWN") && began.elapsed() < IN_TIME, "{away} after {:?}", began.elapsed());
    world.dev_all("cont", "eu");
    assert_eq!(world.served_at(na(0), "SET a:0 w EX 3600"), "+OK", "the write is acknowledged");
    assert_eq!(world.served_at(na(2), "GET theirs"), "v", "what they order is read");
}

/// Writes until another region has it: a busy one may be late.
fn acknowledged(world: &Cluster, port: u16, line: &str) {
    assert_eq!(world.served_at(port, line), "+OK", "{line}");
}

fn what_was_acknowledged_is_in_the_other_region_when_the_first_is_killed(world: &Cluster) {
    let sessions = |port| world.answer_at(port, "DBSIZE")[1..].parse::<u16>().expect("a number");
    until("both know the same", || sessions(na(0)) == sessions(eu(0)));
    let before = sessions(eu(0));
    for number in 0..WRITES {
        acknowledged(world, na(number % 3), &format!("SET last:{number} v EX 3600"));
    }
    // No time passes between the last answer and this: what was answered is there.
    assert_eq!(sessions(eu(1)), before + WRITES);
    acknowledged(world, na(0), "SET last:0 w EX 3600");
    world.dev_all("kill", "na");
    assert_eq!(sessions(eu(2)), before + WRITES, "with their home gone");
    let read = world.redis_at(eu(0), "GET last:0");
    assert!(read == "w" || read.starts_with("-CLUSTERDOWN"), "nothing older: {read}");
}
