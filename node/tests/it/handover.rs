//! A region of real processes is lost, others act for it, and it comes back.

use serde_json::Value;
use sojourn_test_kit::{
    client::{cli::entry, transient::is_retryable},
    cluster::{Cluster, eu, na},
    until,
};
use std::time::{Duration, Instant};

const fn apac(node: u16) -> u16 {
    200 + na(node)
}

/// The lease of [`crate::spec`]. It leaves a busy machine the time to write in a region that is cut off.
const LEASE: Duration = Duration::from_secs(10);

/// What taking over may take beyond the lease: the control group loses its leader too, and waits from its next one's lead on.
const SLACK: Duration = Duration::from_secs(20);

/// For so long after it was cut off, a region certainly has its lease.
const STILL_LEASED: Duration = Duration::from_secs(5);

#[test]
#[ignore = "nine nodes: run by .ci/full"]
fn others_act_for_a_region_that_stops_and_it_acknowledges_nothing_stale_when_it_goes_on() {
    let world = crate::spec("na,eu,apac", 3).dev();
    write_under_leases(&world);
    log_in(&world);
    an_heir_acts_within_the_lease_and_a_moment(&world);
    what_was_written_before_is_there(&world);
    what_goes_on_acknowledges_nothing_stale(&world);
    what_lost_is_shown_in_every_region(&world);
}

/// What the node with this Redis port says of region `name`.
fn region(world: &Cluster, port: u16, name: &str) -> Value {
    entry(&world.shown_at(port + 1, &["region", "status"])["regions"], "region", name).clone()
}

fn write_under_leases(world: &Cluster) {
    until("the regions agree", || region(world, eu(0), "apac")["phase"] == "serving");
    until("the policy is accepted", || {
        world.run(&["region", "policy", "--failover", "automatic", "--failback", "operator"]).code == 0
    });
    for name in ["na", "eu", "apac"] {
        until("a region writes under leases", || region(world, eu(0), name)["leased"] == true);
    }
}

/// Sessions of users who came in through na.
fn log_in(world: &Cluster) {
    for number in 0..20 {
        assert_eq!(world.served_at(na(number % 3), &format!("SET sess:{number} first EX 3600")), "+OK");
    }
}

fn an_heir_acts_within_the_lease_and_a_moment(world: &Cluster) {
    until("eu holds what na has written", || world.redis_at(eu(1), "DBSIZE") == ":20");
    let parted = Instant::now();
    // Written and acknowledged while na has its lease still, and heard of by nobody else.
    for pair in ["na-eu", "na-apac"] {
        world.dev(&["wan", "cut", pair]).done();
    }
    let unheard = world.redis_at(na(0), "SET sess:4 unheard EX 3600");
    assert_eq!(unheard, "+OK", "{:?} after the cut", parted.elapsed());
    world.dev(&["stop", "na"]).prints(0, &["na-2 is frozen"]);
    let lost = Instant::now();
    let stolen = world.redis_at(eu(0), "SET sess:0 stolen EX 3600");
    assert!(stolen.starts_with("-CLUSTERDOWN") || parted.elapsed() > STILL_LEASED, "na may still write: {stolen}");
    assert_eq!(world.served_at(eu(0), "SET sess:0 second EX 3600"), "+OK", "somebody writes sessions of na");
    let took = lost.elapsed();
    eprintln!("sessions of na are writable {took:?} after it was stopped");
    assert!(took < LEASE + SLACK, "the failover took {took:?}");
    until("it is known who acts, and what may be missing", || {
        let na = region(world, eu(0), "na");
        na["phase"] == "open" && na["away"] == true && na["cut"].as_array().is_some_and(|cut| !cut.is_empty())
    });
}

fn what_was_written_before_is_there(world: &Cluster) {
    assert_eq!(world.served_at(apac(1), "GET sess:0"), "second", "who does not act asks who does");
    for number in 1..20_u16 {
        for port in [eu(number % 3), apac(number % 3)] {
            // Shards begin one after the other, and are heard of in the next region later.
            until("the session is read", || {
                let answer = world.redis_at(port, &format!("GET sess:{number}"));
                assert!(answer == "first" || answer.starts_with("-CLUSTERDOWN"), "{answer}");
                answer == "first"
            });
        }
    }
    assert_eq!(world.answer_at(apac(0), "SET sess:1 third EX 3600"), "+OK");
    assert_eq!(world.answer_at(eu(2), "GET sess:1"), "third");
    assert_eq!(world.answer_at(apac(1), "SET sess:4 meanwhile EX 3600"), "+OK");
    // Logged out while its home is away.
    world.change_at(eu(1), "DEL sess:2", ":1", ":0");
    assert_eq!(world.answer_at(apac(2), "SET new:1 fresh EX 3600"), "+OK", "a new visitor");
}

fn what_goes_on_acknowledges_nothing_stale(world: &Cluster) {
    world.dev(&["cont", "na"]).done();
    world.dev(&["wan", "heal"]).done();
    // From the first moment on: an answer is as the others have it, or none.
    let answers = |port, command: &str, right: &str| {
        let answer = world.redis_at(port, command);
        assert!(answer == right || is_retryable(&answer), "{command}: {answer}");
        answer == right
    };
    for round in 0..30 {
        answers(na(round % 3), "GET sess:0", "second");
        answers(na(round % 3), "GET sess:2", "$-1");
        answers(na(round % 3), "GET sess:1", "third");
    }
    until("na asks who acts", || answers(na(1), "GET sess:0", "second") && answers(na(2), "GET sess:2", "$-1"));
    assert_eq!(world.served_at(na(0), "SET sess:3 fourth EX 3600"), "+OK", "na sends writes on");
    assert_eq!(world.answer_at(eu(0), "GET sess:3"), "fourth");
    assert_eq!(world.answer_at(na(0), "GET sess:3"), "fourth");
    until("it is known to be back", || region(world, eu(0), "na")["phase"] == "returning");
}

/// What `region conflicts` says at the node with this Redis port.
fn conflicts(world: &Cluster, port: u16, more: &[&str]) -> String {
    world.done_at(port + 1, &[&["region", "conflicts"], more].concat()).out
}

fn what_lost_is_shown_in_every_region(world: &Cluster) {
    until("what na wrote is settled", || region(world, eu(0), "na")["orphans"]["journaled"] == 1);
    for port in [na(2), eu(1), apac(0)] {
        until("the journal says so", || conflicts(world, port, &["--show-ids"]).contains("sess:4"));
        let told: Value = serde_json::from_str(&conflicts(world, port, &["-o", "json", "--show-ids"])).expect("JSON");
        let told = told.as_array().expect("a list");
        assert_eq!(told.len(), 1, "{told:?}");
        let entry = &told[0];
        assert_eq!(
            (&entry["session"], &entry["home"], &entry["kept"]),
            (&"sess:4".into(), &"na".into(), &"theirs".into())
        );
        assert_eq!(entry["differs"], serde_json::json!(["value"]), "{entry}");
        let values = (&entry["mine"]["fields"][""], &entry["theirs"]["fields"][""]);
        assert_eq!(values, (&"unheard".into(), &"meanwhile".into()));
        let lines = conflicts(world, port, &["--namespace", "default"]);
        assert!(lines.contains('#') && !lines.contains("sess:4") && lines.contains("other version"), "{lines}");
        assert_eq!(conflicts(world, port, &["--user", "nobody"]), "No conflicts.\n");
        assert_eq!(conflicts(world, port, &["--user", "nobody", "-o", "json"]), "[]\n");
    }
    until("it is counted", || world.run(&["region", "status"]).out.contains("The conflict log has 1 entry"));
    assert_eq!(world.answer_at(na(1), "GET sess:4"), "meanwhile");
}
