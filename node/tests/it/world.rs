//! Two regions of real processes: sessions are read and written in both, and ended in both.

use sojourn_test_kit::{
    cluster::{Cluster, eu, na},
    until,
};

#[test]
fn a_session_is_the_same_in_both_regions() {
    let world = crate::spec("na,eu", 3).dev();

    what_one_region_writes_the_other_reads(&world);
    what_is_destroyed_in_one_region_is_gone_in_both(&world);
    a_session_moves_by_command(&world);
    a_killed_leader_at_home_is_waited_for(&world);
    a_lost_region_takes_its_own_sessions_with_it_and_no_others(&world);
    a_namespace_is_cleared_in_both_regions(&world);
}

/// Whether this node of each region counts so many sessions.
fn both_hold(world: &Cluster, node: u16, count: &str) -> bool {
    [eu(node), na(node)].into_iter().all(|port| world.redis_at(port, "DBSIZE") == count)
}

fn what_one_region_writes_the_other_reads(world: &Cluster) {
    // On a busy machine, `sojourn dev` shows regions that have not met yet.
    until("the regions have met", || {
        world.redis_at(na(0), "SET sess:0 at-first EX 3600") == "+OK"
            && world.redis_at(eu(0), "GET sess:0") == "at-first"
    });
    for number in 0..40_u16 {
        let (id, node) = (format!("sess:{number}"), number % 3);
        assert_eq!(world.answer_at(na(node), &format!("SET {id} first EX 3600")), "+OK");
        assert_eq!(world.answer_at(eu(node), &format!("GET {id}")), "first", "{id} was acknowledged");
        assert_eq!(world.answer_at(eu(0), &format!("SET {id} second EX 3600")), "+OK");
        assert_eq!(world.answer_at(na(2), &format!("GET {id}")), "second");
        assert_eq!(world.answer_at(eu(1), &format!("GET {id}")), "second", "its own write");
    }
    world.change_at(eu(0), "HSET cart a 1", ":1", ":0");
    world.change_at(na(0), "HINCRBY cart a 4", ":5", ":9");
    let count = world.answer_at(eu(2), "HGET cart a");
    assert!(["5", "9"].contains(&count.as_str()), "{count}");
    for number in 0..10 {
        // So new that no copy has come, and nobody has read it there.
        world.change_at(na(0), &format!("HSET new:{number} a 1"), ":1", ":0");
        world.change_at(eu(1), &format!("HINCRBY new:{number} a 4"), ":5", ":9");
        assert_eq!(world.answer_at(na(1), &format!("SET brief:{number} v")), "+OK");
        // Logged out at once.
        world.change_at(eu(2), &format!("DEL brief:{number}"), ":1", ":0");
    }
    until("both regions hold all", || both_hold(world, 1, ":51"));
}

fn what_is_destroyed_in_one_region_is_gone_in_both(world: &Cluster) {
    for (number, by) in [(0, eu(0)), (1, na(1)), (2, eu(2))] {
        let id = format!("sess:{number}");
        world.change_at(by, &format!("DEL {id}"), ":1", ":0");
        let get = |port| world.answer_at(port, &format!("GET {id}"));
        assert!((0..3).all(|node| get(na(node)) == "$-1"), "its home");
        if by == eu(0) || by == eu(2) {
            assert!((0..3).all(|node| get(eu(node)) == "$-1"), "the region that ended it");
        }
        until("the other region has heard", || get(eu(1)) == "$-1");
    }
    until("both regions have let them go", || both_hold(world, 1, ":48"));
}

fn a_session_moves_by_command(world: &Cluster) {
    let moved = |id: &str, to: &str| world.run(&["session", "move", id, "--to", to]);
    for node in 0..3 {
        // Written a moment ago through any node of either region, and by nobody since.
        assert_eq!(world.answer_at(na(node), "SET sess:7 here EX 3600"), "+OK");
        assert_eq!(world.answer_at(eu(node), "SET sess:7 there EX 3600"), "+OK");
    }
    // What comes before may be over before the regions have met.
    until("all regions have met", || !moved("sess:7", "na").err.contains("have not all connected yet"));
    let there = world.done(&["session", "move", "sess:7", "--to", "eu"]);
    // Whoever has to ask again may find it there.
    assert!(there.out.contains("home region is now eu") || there.out.contains("already"), "{there:?}");
    until("it is at home there", || world.json(&["session", "get", "sess:7"])["home"] == "eu");
    assert_eq!(world.answer_at(na(1), "GET sess:7"), "there");
    assert_eq!(world.answer_at(na(0), "SET sess:7 moved EX 3600"), "+OK");
    assert!((0..3).all(|node| world.answer_at(eu(node), "GET sess:7") == "moved"), "its home");
    assert!((0..3).all(|node| world.answer_at(na(node), "GET sess:7") == "moved"), "who wrote it");
    let again = world.done(&["session", "move", "sess:7", "--to", "eu"]);
    assert!(again.out.contains("already"), "{again:?}");
    moved("sess:7", "mars").reports(1, &["its regions are na, eu"]);
    until("what is over is not found", || {
        let none = moved("sess:0", "eu");
        assert_eq!(none.code, 1, "{none:?}");
        none.err.contains("no session with this id exists")
    });
}

fn a_killed_leader_at_home_is_waited_for(world: &Cluster) {
    let (mut acknowledged, mut failed) = (0, 0);
    assert_eq!(world.answer_at(na(0), "SET count 0"), "+OK");
    for step in 0..60 {
        if step == 20 {
            world.dev(&["kill", "na-1"]).done();
        }
        match world.redis_at(eu(step % 3), "INCR count") {
            number if number.starts_with(':') => acknowledged += 1,
            error => {
                assert!(error.starts_with("-CLUSTERDOWN"), "{error}");
                failed += 1;
            }
        }
    }
    let counted: i64 = world.answer_at(eu(0), "GET count").parse().expect("a number");
    assert!((acknowledged..=acknowledged + failed).contains(&counted), "{acknowledged} + {failed}: {counted}");
    assert!(acknowledged >= 50, "{failed} failed");
    world.dev(&["start", "na-1"]).done();
}

fn a_lost_region_takes_its_own_sessions_with_it_and_no_others(world: &Cluster) {
    assert_eq!(world.answer_at(eu(0), "SET sess:eu mine EX 3600"), "+OK");
    world.dev_all("kill", "na");
    assert_eq!(world.answer_at(eu(1), "GET sess:eu"), "mine");
    assert_eq!(world.answer_at(eu(1), "SET sess:eu still EX 3600"), "+OK");
    assert_eq!(world.answer_at(eu(2), "SET sess:7 still EX 3600"), "+OK", "it has moved");
    until("its home is named", || {
        let refused = world.redis_at(eu(2), "SET sess:5 no EX 3600");
        assert!(refused.starts_with("-CLUSTERDOWN"), "{refused}");
        refused.starts_with("-CLUSTERDOWN region na is needed")
    });
    until("it is said why nothing is decided", || {
        let lonely = world.run_at(102, &["namespace", "create", "shop"]);
        assert_eq!(lonely.code, 1, "{lonely:?}");
        lonely.err.contains("more than half of the regions must be up")
    });
    world.dev_all("start", "na");
    assert_eq!(world.served_at(eu(2), "GET sess:5"), "second", "the region is back");
    assert_eq!(world.answer_at(na(0), "GET sess:eu"), "still");
    until("na has heard", || world.redis_at(na(0), "GET sess:7") == "still");
}

fn a_namespace_is_cleared_in_both_regions(world: &Cluster) {
    // A region that has just come back writes nothing before the world has said that it still may.
    until("na may write again", || world.redis_at(eu(1), "FLUSHDB") == "+OK");
    until("both regions are empty", || both_hold(world, 0, ":0"));
}
