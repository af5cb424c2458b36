//! Faults between regions that once lost data or stopped the cluster, on real processes. Each runs in a new cluster, and
//! in one that was upgraded from the third release in the middle of a failover.

use serde_json::Value;
use sojourn_test_kit::{
    client::cli::entry,
    cluster::{CONTINENTS, Cluster, Spec, eu, na},
    released, until, until_found,
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// The Redis port of the first node of each region.
const NA: u16 = na(0);
const EU: u16 = eu(0);
const APAC: u16 = 200 + NA;

/// Three regions of one node each.
fn small() -> Spec {
    crate::spec("na,eu,apac", 1)
}

/// A cluster whose nodes were all killed, and replaced by this build, while eu was primary for na. It is finalized in
/// that state, and then failed back.
fn upgraded(spec: Spec) -> Cluster {
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = spec.program(released::sojourn(released::THIRD, directory.path()).expect("the release")).dev();
    assert_eq!(cluster.answer_at(NA, "SET before-upgrade kept EX 3600"), "+OK");
    cluster.done_at(EU + 1, &["region", "failover", "na"]);
    until("na has a new primary", || region(&cluster, "na")["phase"] == "returning");
    cluster.kill_dev();
    cluster.start_dev(crate::program().as_ref()).expect("this build starts");
    until("the upgrade is finalized", || cluster.run_at(NA + 1, &["cluster", "upgrade", "finalize"]).code == 0);
    fail_back(&cluster, "na");
    assert_eq!(cluster.answer_at(NA, "GETDEL before-upgrade"), "kept");
    cluster
}

/// Has a region take its sessions back as soon as it can.
fn fail_back(cluster: &Cluster, name: &str) {
    until("the region is its own primary again", || {
        let is_serving = region(cluster, name)["phase"] == "serving";
        if !is_serving {
            cluster.run_at(EU + 1, &["region", "failback", name]);
        }
        is_serving
    });
}

/// What eu says of a region.
fn region(world: &Cluster, name: &str) -> Value {
    entry(&world.shown_at(EU + 1, &["region", "status"])["regions"], "region", name).clone()
}

/// Declares the two tests of a scenario, which gets a cluster that was started from this spec. Attributes are for the new cluster.
macro_rules! in_new_and_upgraded_clusters {
    ($(#[$attribute:meta])* $scenario:ident, $spec:expr) => {
        mod $scenario {
            use super::*;

            #[test]
            $(#[$attribute])*
            fn in_a_new_cluster() {
                $scenario(&$spec.dev());
            }

            #[test]
            #[ignore = "starts each cluster twice: run by .ci/full"]
            fn after_an_upgrade() {
                if released::are_available() {
                    $scenario(&upgraded($spec));
                }
            }
        }
    };
}

in_new_and_upgraded_clusters!(
    #[ignore = "three failovers: run by .ci/full"]
    replication_in_an_area_goes_on_after_a_missed_failover,
    crate::spec_with_defaults("na,eu,apac", 1)
);

fn replication_in_an_area_goes_on_after_a_missed_failover(cluster: &Cluster) {
    cluster.done(&["region", "areas", "set", "west=na,eu", "east=apac"]);
    cluster.set_default(&[("stay", "area")]);
    cluster.dev(&["kill", "na"]).done();
    until("eu has taken over", || region(cluster, "na")["phase"] == "open");
    cluster.all(EU, 12, "SET moved:{} value EX 3600", "+OK");
    for number in 0..12 {
        cluster.done_at(EU + 1, &["session", "move", &format!("moved:{number}"), "--to", "apac", "--leave-area"]);
    }
    let before = region(cluster, "apac")["epoch"].clone();
    cluster.done_at(EU + 1, &["region", "failover", "apac", "--force"]);
    until("apac is its own primary again", || {
        let apac = region(cluster, "apac");
        apac["phase"] == "serving" && apac["epoch"] != before
    });
    cluster.dev(&["start", "na"]).done();
    fail_back(cluster, "na");

    cluster.all(EU, 100, "SET new:{} value EX 3600", "+OK");
    let held = || cluster.shown_at(NA + 1, &["session", "count", "--pattern", "new:*"])["sessions"].clone();
    until_found("na has replicas of the new sessions", held, |held| *held == 100);
    cluster.dev(&["kill", "eu"]).done();
    cluster.all(NA, 100, "EXPIRE new:{} 7200", ":1");
}

in_new_and_upgraded_clusters!(
    #[ignore = "waits out a long lease: run by .ci/full"]
    a_write_before_a_move_on_both_sides_of_a_partition_is_logged,
    small()
);

fn a_write_before_a_move_on_both_sides_of_a_partition_is_logged(cluster: &Cluster) {
    const COUNT: usize = 4;
    let move_all = |port: u16| {
        let move_one = |number| cluster.run_at(port + 1, &["session", "move", &format!("s:{number}"), "--to", "apac"]);
        std::thread::scope(|scope| (0..COUNT).for_each(|number| drop(scope.spawn(move || move_one(number)))));
    };
    cluster.all(NA, COUNT, "SET s:{} first EX 3600", "+OK");
    cluster.wait_for_count(EU, COUNT);
    for link in ["na-eu", "na-apac"] {
        cluster.dev(&["wan", "cut", link]).done();
    }
    let writes = String::from_iter((0..COUNT).map(|number| format!("SET s:{number} unreplicated EX 3600\r\n")));
    assert_eq!(Vec::from_iter(cluster.send(NA, &writes).take(COUNT)), ["+OK"; COUNT], "na still has its lease");
    move_all(NA);
    until("eu has taken over", || region(cluster, "na")["phase"] == "open");
    until("the sessions are in apac", || {
        move_all(EU);
        region(cluster, "apac")["homes"] == COUNT
    });
    cluster.all(APAC, COUNT, "SET s:{} last EX 3600", "+OK");

    // na hears from apac while it still believes that it is primary, unless it hears of the failover first.
    cluster.dev(&["wan", "heal"]).done();
    until("na has reconciled its writes", || region(cluster, "na")["orphans"].is_object());
    let conflicts = || cluster.run_at(EU + 1, &["region", "conflicts", "-o", "json"]).out;
    until_found("the writes are in the conflict log", conflicts, |log| log.matches("unreplicated").count() == COUNT);
    until("all regions agree", || [NA, EU, APAC].iter().all(|port| cluster.answer_at(*port, "GET s:0") == "last"));
}

in_new_and_upgraded_clusters!(
    #[ignore = "waits for sessions to expire: run by .ci/full"]
    active_users_stay_logged_in_after_a_forced_failover,
    crate::spec("na,eu", 1)
);

fn active_users_stay_logged_in_after_a_forced_failover(cluster: &Cluster) {
    const COUNT: usize = 20;
    const TIMEOUT: Duration = Duration::from_secs(20);
    let began = Instant::now();
    for kind in ["saved", "touched", "idle", "destroyed"] {
        cluster.all(NA, COUNT, &format!("SET {kind}:{{}} first EX {}", TIMEOUT.as_secs()), "+OK");
    }
    cluster.wait_for_count(EU, 4 * COUNT);
    cluster.dev(&["wan", "cut", "na-eu"]).done();
    cluster.all(NA, COUNT, "DEL destroyed:{}", ":1");
    cluster.done_at(EU + 1, &["region", "failover", "na", "--force"]);
    cluster.all(EU, COUNT, "SET saved:{} second XX EX 3600", "+OK");
    cluster.all(EU, COUNT, "EXPIRE destroyed:{} 3600", ":1");
    // With an unchanged timeout this is a touch, which gives a session no new version.
    let touch = || cluster.all(EU, COUNT, &format!("EXPIRE touched:{{}} {}", TIMEOUT.as_secs()), ":1");
    while began.elapsed() < TIMEOUT || cluster.redis_at(NA, "DBSIZE") != ":0" {
        touch();
        sleep(Duration::from_millis(500));
    }

    cluster.dev(&["wan", "heal"]).done();
    until("na has reconciled its writes", || {
        touch();
        region(cluster, "na")["diverged"] == false
    });
    fail_back(cluster, "na");
    for port in [NA, EU] {
        for (kind, exists) in [("saved", ":1"), ("touched", ":1"), ("destroyed", ":0")] {
            cluster.all(port, COUNT, &format!("EXISTS {kind}:{{}}"), exists);
        }
    }
    // After a failover, expiry may be late.
    let idle = String::from_iter((0..COUNT).map(|number| format!(" idle:{number}")));
    for port in [NA, EU] {
        until("the idle sessions expire", || cluster.served_at(port, &format!("EXISTS{idle}")) == ":0");
    }
    // Only the writes that the deletes have erased are conflicts. No expiry is one.
    let conflicts: Vec<Value> = serde_json::from_value(cluster.json(&["region", "conflicts"])).expect("a list");
    assert_eq!(conflicts.len(), COUNT);
    assert!(conflicts.iter().all(|it| it["kept"] == "mine" && it["mine"]["life"] == "destroyed"), "{conflicts:?}");
}

in_new_and_upgraded_clusters!(
    #[ignore = "nine nodes: run by .ci/full"]
    the_control_group_survives_what_the_data_survives,
    crate::spec_with_defaults("na,eu,apac", 3)
);

fn the_control_group_survives_what_the_data_survives(cluster: &Cluster) {
    const LEASE: Duration = Duration::from_secs(3);
    let control = || cluster.shown_at(eu(1) + 1, &["region", "status"])["control"].clone();
    let answering = |control: &Value| {
        control["voters"].as_array().into_iter().flatten().filter(|voter| voter["silent"] == false).count()
    };
    // Longer than a lease, so that every region has needed the control group.
    let serves = |ports: &[u16]| {
        sleep(2 * LEASE);
        for port in ports {
            cluster.all(*port, 20, &format!("SET {port}:{{}} value EX 3600"), "+OK");
        }
    };
    cluster.done(&["region", "policy", "--lease", &format!("{}s", LEASE.as_secs())]);
    until_found("all nodes vote", control, |control| answering(control) == 9);
    cluster.all(NA, 20, "SET old:{} value EX 3600", "+OK");
    cluster.wait_for_count(EU, 20);

    for node in ["na-0", "eu-0", "apac-0"] {
        cluster.dev(&["kill", node]).done();
    }
    serves(&[na(1), eu(1), APAC + 10]);

    // A whole region and one node elsewhere.
    cluster.dev(&["start", "apac-0"]).done();
    until_found("apac-0 votes again", control, |control| answering(control) == 7);
    for node in ["na-1", "na-2"] {
        cluster.dev(&["kill", node]).done();
    }
    serves(&[eu(1), APAC]);
    cluster.all(eu(1), 20, "EXPIRE old:{} 7200", ":1");
}

in_new_and_upgraded_clusters!(a_clear_during_a_failover_ends_all_sessions, small().delays(CONTINENTS));

fn a_clear_during_a_failover_ends_all_sessions(cluster: &Cluster) {
    cluster.all(NA, 100, "SET s:{} value EX 3600", "+OK");
    cluster.wait_for_count(EU, 100);
    cluster.done_at(NA + 1, &["region", "failover", "na"]);
    assert_eq!(cluster.answer_at(APAC, "FLUSHDB"), "+OK");
    for port in [NA, EU, APAC] {
        cluster.wait_for_count(port, 0);
    }

    // A region that is down, and has a new primary, is not needed.
    until("na has a new primary", || region(cluster, "na")["phase"] == "returning");
    cluster.dev(&["kill", "na"]).done();
    cluster.all(APAC, 1, "SET later value EX 3600", "+OK");
    assert_eq!(cluster.answer_at(EU, "FLUSHDB"), "+OK");
    assert_eq!(cluster.answer_at(APAC, "EXISTS later"), ":0");
}

#[test]
fn a_lost_region_brings_back_no_session_from_before_a_clear() {
    let cluster = small().dev();
    cluster.done(&["region", "policy", "--failover", "operator"]);
    until("na writes without a lease", || region(&cluster, "na")["leased"] != true);
    for link in ["na-eu", "na-apac"] {
        cluster.dev(&["wan", "cut", link]).done();
    }
    cluster.all(NA, 20, "SET unreplicated:{} value EX 3600", "+OK");
    cluster.dev(&["kill", "na"]).done();
    cluster.done_at(EU + 1, &["region", "failover", "na", "--force"]);
    until("the clear succeeds", || cluster.answer_at(EU, "FLUSHDB") == "+OK");
    cluster.all(EU, 1, "SET later value EX 3600", "+OK");

    cluster.dev(&["wan", "heal"]).done();
    cluster.dev(&["start", "na"]).done();
    fail_back(&cluster, "na");
    assert_eq!(region(&cluster, "na")["orphans"]["fast_forwarded"], 20, "na has sent its sessions");
    for port in [NA, EU, APAC] {
        cluster.wait_for_count(port, 1);
    }
}

#[test]
#[ignore = "five regions and two failovers: run by .ci/full"]
fn a_clear_is_not_confirmed_while_one_lost_region_could_take_over_from_another() {
    let world = crate::spec("na,eu,apac,sa,af", 1).dev();
    assert_eq!(world.answer_at(EU, "SET s value EX 3600"), "+OK");
    let voters = || world.shown_at(EU + 1, &["region", "status"])["control"]["voters"].as_array().map(Vec::len);
    until_found("all regions vote", voters, |voters| *voters == Some(5));
    world.done(&["region", "policy", "--failover", "operator"]);
    for lost in ["sa", "af"] {
        world.dev(&["kill", lost]).done();
        until("it is fenced", || {
            world.run_at(EU + 1, &["region", "failover", lost, "--force"]);
            region(&world, lost)["away"] == true
        });
        until("it has a new primary", || region(&world, lost)["phase"] == "open");
    }
    until_found(
        "the clear names a lost region",
        || world.redis_at(EU, "FLUSHDB"),
        |answer| {
            assert_ne!(answer, "+OK");
            answer.contains("region sa has not confirmed the clear")
        },
    );
    assert_eq!(world.answer_at(EU, "EXISTS s"), ":0", "what can be reached is cleared");
    world.dev(&["start", "sa"]).done();
    until("the clear succeeds", || world.redis_at(EU, "FLUSHDB") == "+OK");
}

#[test]
#[ignore = "waits for streams to time out: run by .ci/full"]
fn a_move_needs_its_destination_but_no_third_region() {
    let cluster = small().dev();
    cluster.done(&["region", "policy", "--failover", "operator"]);
    cluster.all(NA, 1, "SET s first EX 3600", "+OK");
    cluster.wait_for_count(APAC, 1);
    cluster.dev(&["kill", "apac"]).done();
    // By then na has closed its streams to apac.
    until("apac is unreachable", || region(&cluster, "apac")["silent_ms"].as_u64() > Some(5_000));
    let move_to = |region| cluster.run_at(NA + 1, &["session", "move", "s", "--to", region]);
    let refused = move_to("apac");
    assert!(refused.code != 0 && refused.err.contains("apac"), "{}", refused.err);
    assert_eq!(cluster.answer_at(NA, "SET s second XX EX 3600"), "+OK", "the session is not frozen");

    move_to("eu").done();
    assert_eq!(cluster.answer_at(EU, "GET s"), "second");
}

#[test]
fn a_logout_at_a_lost_acting_primary_wins_although_the_id_was_reused() {
    let cluster = small().dev();
    let at_na = |name| entry(&cluster.shown_at(NA + 1, &["region", "status"])["regions"], "region", name).clone();
    cluster.set_default(&[("consistency", "bounded")]);
    // So that eu still writes when it is cut off.
    cluster.done(&["region", "policy", "--failover", "operator"]);
    until("eu needs no lease", || at_na("eu")["leased"] == false && at_na("na")["leased"] == false);
    cluster.all(NA, 1, "SET s:{} ended EX 3600", "+OK");
    cluster.done(&["region", "failover", "na"]);
    until("na is reconciled", || at_na("na")["phase"] == "returning" && at_na("na")["diverged"] == false);
    cluster.all(EU, 1, "EXPIRE s:{} 7200", ":1");

    ["na-eu", "eu-apac"].into_iter().for_each(|link| drop(cluster.dev(&["wan", "cut", link]).done()));
    assert_eq!(cluster.answer_at(EU, "DEL s:0"), ":1");
    assert_eq!(cluster.answer_at(EU, "SET s:0 reused EX 3600"), "+OK");
    cluster.dev(&["kill", "eu"]).done();
    until("eu is failed over", || {
        cluster.run_at(NA + 1, &["region", "failover", "eu", "--force", "--no-wait"]);
        at_na("eu")["phase"] == "open"
    });
    until("na is its own primary again", || {
        cluster.run_at(NA + 1, &["region", "failback", "na", "--no-wait"]);
        at_na("na")["phase"] == "serving"
    });
    until("the failover has undone the logout", || cluster.answer_at(NA, "GET s:0") == "ended");

    cluster.dev(&["wan", "heal"]).done();
    cluster.dev(&["start", "eu"]).done();
    until("all regions agree", || [NA, EU, APAC].iter().all(|port| cluster.answer_at(*port, "GET s:0") == "reused"));
}
