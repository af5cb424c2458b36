//! Two of a region's three disks are gone.

use super::{commands, follow, follow_all};
use sojourn_test_kit::{
    cluster::{CONTINENTS, eu, na},
    until, until_found,
};
use std::fs;

const RECOVER: &str = "sojourn recover --data-dir /var/lib/sojourn --lost na-1,na-2";
const REMOVED: &str = "was removed from the region";

#[test]
fn a_region_goes_on_from_its_survivor_and_refuses_its_former_members() {
    let world = crate::spec("na", 3).dev();
    let ids = Vec::from_iter((0..20).map(|number| format!("sess:{number}")));
    // So that it has all that is acknowledged.
    world.dev(&["kill", "na-2"]).done();
    ids.iter().for_each(|id| assert_eq!(world.answer_at(na(0), &format!("SET {id} kept")), "+OK"));
    assert_eq!(world.answer_at(na(0), "DEL sess:0"), ":1");

    follow(&world, RECOVER).reports(1, &["locked by another process"]);
    world.dev(&["kill", "na-0"]).done();
    follow(&world, RECOVER).reports(1, &["na-1 accepts connections"]);
    world.dev(&["kill", "na-1"]).done();
    for (lost, why) in
        [("na-2", "every group has a quorum"), ("na-0,na-1", "names this node"), ("na-7", "are na-0, na-1")]
    {
        follow(&world, &RECOVER.replace("na-1,na-2", lost)).reports(1, &[why]);
    }
    let starting = std::thread::scope(|scope| {
        // It runs, but does not become ready.
        let starting = scope.spawn(|| world.dev(&["start", "na-0"]));
        until("it is refused with advice", || {
            world.run_at(2, &["cluster", "remove-node", "na-1", "--force"]).err.contains("sojourn recover")
        });
        let said = follow_all(&world, "quorum.md");
        assert!(said.contains("continues from this node") && said.contains("includes logouts"), "{said}");
        starting.join()
    });
    drop(starting);
    let has_all = |port| {
        assert_eq!(world.answer_at(port, "GET sess:0"), "$-1");
        ids[1..].iter().for_each(|id| assert_eq!(world.answer_at(port, &format!("GET {id}")), "kept"));
    };
    has_all(na(0));

    for former in ["na-1", "na-2"] {
        let started = world.dev(&["start", former]);
        if started.out.contains("not ready yet") {
            // On a busy machine, `dev start` stops waiting first.
            let log = world.data_dir.join(format!("{former}.log"));
            until("it is refused", || fs::read_to_string(&log).is_ok_and(|log| log.contains(REMOVED)));
            world.dev(&["kill", former]);
        } else {
            started.reports(1, &[REMOVED]);
        }
        fs::remove_dir_all(world.data_dir.join(former)).expect("removed");
    }
    let _new = [1, 2].map(|node| world.regions()[0].join(node, &[]).expect("started"));
    until("all groups have three voters", || {
        let groups = world.shown_at(2, &["cluster", "status"])["groups"].take();
        let voters = |group: &serde_json::Value| {
            group["replicas"].as_array().map(|all| all.iter().filter(|it| it["votes"] == true).count())
        };
        groups
            .as_array()
            .is_some_and(|groups| groups.iter().all(|group| voters(group) == Some(3) && group["changing"] == false))
    });
    world.dev(&["kill", "na-0"]).done();
    has_all(na(1));
}

#[test]
#[ignore = "nine nodes: run by .ci/full"]
fn a_survivor_that_is_behind_the_other_regions_takes_their_writes_back() {
    let world = crate::spec("na,eu,apac", 3).delays(CONTINENTS).dev();
    let set = |port, id: &str, value: &str| assert_eq!(world.answer_at(port, &format!("SET sess:{id} {value}")), "+OK");
    let has = |port, id: &str, value: &str| {
        until_found(id, || world.redis_at(port, &format!("GET sess:{id}")), |answer| answer == value);
    };
    ["saved", "ended", "same"].into_iter().for_each(|id| set(na(0), id, "old"));
    has(eu(0), "same", "old");
    world.dev(&["kill", "na-0"]).done();
    (0..30).for_each(|number| set(na(1), "saved", &number.to_string()));
    set(na(1), "new", "new");
    // The other regions may not follow the new leader yet, and so cannot confirm it.
    world.change_at(na(1), "DEL sess:ended", ":1", ":0");
    until("eu has replicas of these", || {
        world.redis_at(eu(0), "DBSIZE") == ":3" && world.redis_at(eu(0), "GET sess:new") == "new"
    });
    for lost in ["na-1", "na-2"] {
        world.dev(&["kill", lost]).done();
        fs::remove_dir_all(world.data_dir.join(lost)).expect("removed");
    }
    set(eu(0), "meanwhile", "1");
    has(eu(0), "saved", "29");

    follow(&world, RECOVER).reports(1, &["sojourn region failover na", "--force"]);
    assert!(commands("quorum.md").iter().any(|command| command.ends_with(RECOVER)));
    follow(&world, &format!("{RECOVER} --force")).done();
    world.dev(&["start", "na-0"]).done();
    until("it has failed back", || world.run_at(102, &["region", "failback", "na"]).code == 0);
    for (id, value) in [("saved", "29"), ("ended", "$-1"), ("same", "old"), ("new", "new"), ("meanwhile", "1")] {
        assert_eq!(world.answer_at(na(0), &format!("GET sess:{id}")), value, "{id}");
    }
    set(na(0), "saved", "later");
    // In the same slot, so that it follows the save in its stream. Each shard resumes its streams by itself.
    let created = "{sess:saved}";
    set(na(0), created, "later");
    until("eu has replicas of these", || world.redis_at(eu(0), "DBSIZE") == ":5");
    world.dev(&["kill", "na-0"]).done();
    ["saved", created].into_iter().for_each(|id| has(eu(1), id, "later"));
}
