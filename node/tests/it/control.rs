//! Three regions of real processes agree on who acts for whom.

use serde_json::Value;
use sojourn_test_kit::{Attended, client::cli::entry, cluster::Cluster, until, until_found, until_seen};
use std::{
    io::{BufRead, BufReader},
    process::Stdio,
    time::{Duration, Instant},
};

/// How long `sojourn dev` waits for regions before it shows a world that has not met.
const MEET_MAX: Duration = Duration::from_secs(30);

/// How long a node waits until it has heard itself of what it was asked to have decided.
const HEARD_MAX: Duration = Duration::from_secs(3);

/// How far the HTTP port of a region's first node is from the first port.
const REGIONS: [(&str, u16); 3] = [("na", 2), ("eu", 102), ("apac", 202)];

#[test]
#[ignore = "nine nodes: run by .ci/full"]
fn three_regions_agree_and_decide_over_a_lost_one() {
    let began = Instant::now();
    let world = crate::spec("na,eu,apac", 3).dev();

    what_is_called_ready_can_lose_a_region(&world, began.elapsed() < MEET_MAX);
    all_nodes_know_the_three_regions(&world);
    what_one_region_decides_the_others_see(&world);
    a_namespace_is_the_same_in_all_regions(&world);
    the_loss_of_a_voter_is_survived(&world);
    wishes_that_cannot_be_are_refused_with_what_to_do(&world);
    a_region_that_is_given_up_is_fenced_and_the_others_are_asked(&world);
}

/// What the node with this HTTP port says of the regions.
fn status_at(world: &Cluster, port: u16) -> Value {
    until_found("the node answers", || world.shown_at(port, &["region", "status"]), |status| !status.is_null())
}

/// Does something at a node, which has to show it at once. One that needs longer than [`HEARD_MAX`] to hear of it answers before.
fn seen_at_once(act: impl FnOnce(), is_seen: impl Fn() -> bool) {
    let began = Instant::now();
    act();
    if began.elapsed() >= HEARD_MAX {
        until("the node that was asked hears of it", &is_seen);
    }
    assert!(is_seen(), "who asked sees it at once");
}

fn region<'a>(status: &'a Value, name: &str) -> &'a Value {
    entry(&status["regions"], "region", name)
}

fn voters(status: &Value) -> usize {
    status["control"]["voters"].as_array().map_or(0, Vec::len)
}

fn what_is_called_ready_can_lose_a_region(world: &Cluster, was_waited_for: bool) {
    let is_ready =
        |status: &Value| voters(status) == 9 && REGIONS.iter().all(|(name, _)| region(status, name)["leased"] == true);
    for (_, first) in REGIONS {
        let is_told = |status: &Value| status["control"].is_object() && (was_waited_for || is_ready(status));
        let status = until_found("the leader of the control group answers", || status_at(world, first), is_told);
        assert!(is_ready(&status), "{status}");
    }
}

fn all_nodes_know_the_three_regions(world: &Cluster) {
    for (_, first) in REGIONS {
        for node in 0..3 {
            until("a node knows all regions, and who votes for them", || {
                let status = status_at(world, first + 10 * node);
                voters(&status) == 9 && REGIONS.iter().all(|(name, _)| region(&status, name)["phase"] == "serving")
            });
        }
    }
    let metrics = world.metrics(112);
    assert!(metrics.contains("sojourn_region_served{region=\"apac\"} 1\n"), "{metrics}");
    let text = world.run(&["region", "status"]).out;
    assert!(text.starts_with("Control group: ") && text.contains("automatic failover, lease "), "{text}");
}

fn what_one_region_decides_the_others_see(world: &Cluster) {
    seen_at_once(
        || drop(world.done_at(212, &["region", "drain", "na"])),
        || region(&status_at(world, 212), "na")["draining"] == true,
    );
    until("another region sees it", || region(&status_at(world, 122), "na")["draining"] == true);
    world.done(&["region", "drain", "na", "--undo"]);
    world.done_at(102, &["region", "policy", "--lease", "4s", "--failover", "operator"]);
    until("the policy is known", || {
        let status = status_at(world, 222);
        status["lease_ms"] == 4_000 && status["failover"] == "operator"
    });
}

fn a_namespace_is_the_same_in_all_regions(world: &Cluster) {
    let act = |act: &[&str], port: u16| world.run_at(port, &[&["namespace"], act].concat());
    let done = |act: &[&str], port: u16| drop(world.done_at(port, &[&["namespace"], act].concat()));
    let setting = |port: u16, name: &str| world.shown_at(port, &["namespace", "show", "shop"])["settings"][name].take();
    seen_at_once(
        || done(&["create", "shop", "--idle-timeout", "30m", "--db", "3", "--password"], 112),
        || setting(112, "idle_timeout") == "30m",
    );
    until("another region has it", || setting(222, "idle_timeout") == "30m");
    done(&["set", "shop", "--idle-timeout", "45m"], 222);
    until("the change is known", || setting(2, "idle_timeout") == "45m" && setting(122, "idle_timeout") == "45m");
    assert_eq!(setting(2, "db"), "3", "what was not named stays");
    act(&["create", "shop"], 2).reports(1, &["the namespace shop exists"]);
    seen_at_once(|| done(&["drop", "shop"], 2), || act(&["show", "shop"], 2).code == 1);
    until("it is gone in another region", || act(&["show", "shop"], 202).code == 1);
}

fn the_loss_of_a_voter_is_survived(world: &Cluster) {
    let leader = || status_at(world, 2)["control"]["leader"].take();
    let leader = until_found("the control group has a leader", leader, Value::is_object);
    let (of, node) = (leader["region"].as_str().expect("a region"), leader["node"].as_u64().expect("a node"));
    let name = format!("{of}-{}", node - 1);
    world.dev(&["kill", &name]).done();
    let (_, first) = REGIONS.iter().find(|(region, _)| *region == of).expect("one of the three");
    let port = first + if node == 2 { 20 } else { 10 };
    until("another node leads", || {
        let next = status_at(world, port)["control"]["leader"].take();
        next.is_object() && (&next["region"], &next["node"]) != (&leader["region"], &leader["node"])
    });
    seen_at_once(
        || drop(world.done_at(port, &["region", "drain", "eu"])),
        || region(&status_at(world, port), "eu")["draining"] == true,
    );
    world.done_at(port, &["region", "drain", "eu", "--undo"]);
    world.dev(&["start", &name]).done();
    let again = first + 10 * u16::try_from(node - 1).expect("small");
    until("it has heard what was agreed on meanwhile", || {
        let status = status_at(world, again);
        status["version"] == status_at(world, port)["version"] && voters(&status) == 9
    });
}

fn wishes_that_cannot_be_are_refused_with_what_to_do(world: &Cluster) {
    for (wish, says) in [
        (["failback", "eu"], "eu is already primary for its own sessions"),
        (["failover", "mars"], "region mars not found in this cluster; its regions are na, eu, apac"),
    ] {
        until(says, || {
            let refused = world.run(&[&["region"], &wish[..]].concat());
            assert_eq!(refused.code, 1, "{refused:?}");
            refused.err.contains(says)
        });
    }
    world.run(&["region", "policy", "--lease", "10ms"]).reports(1, &["the lease must be 1000 to"]);
}

fn a_region_that_is_given_up_is_fenced_and_the_others_are_asked(world: &Cluster) {
    let before = region(&status_at(world, 102), "na")["epoch"].as_u64().expect("an epoch");
    world.dev_all("kill", "na");
    until("two regions have a leader", || status_at(world, 112)["control"]["leader"]["region"].is_string());
    world.done_at(112, &["region", "failover", "na", "--force"]);
    until("nobody is waited for any more", || {
        let status = status_at(world, 222);
        let na = region(&status, "na");
        // Who goes on from there is told elsewhere.
        let gathers = ["gathering", "catching_up", "open"].iter().any(|phase| na["phase"] == *phase);
        gathers && na["away"] == true && na["epoch"].as_u64().is_some_and(|epoch| epoch > before)
    });
    assert_eq!(region(&status_at(world, 222), "eu")["phase"], "serving");
}

/// A cluster in which na is ready for its failback, but cannot catch up because of this `dev wan` fault on its links.
fn with_lagging_region(fault: &str, flags: &[&str]) -> Cluster {
    // So that na is not fenced again.
    let world = crate::spec("na,eu,apac", 1).set("world.lease", "10m").dev();
    until("na is reconciled after a failover", || {
        let status = status_at(&world, 102);
        let na = region(&status, "na");
        if na["phase"] == "serving" {
            world.run_at(102, &["region", "failover", "na", "--no-wait"]);
        }
        na["phase"] == "returning" && na["diverged"] == false
    });
    ["na-eu", "na-apac"].into_iter().for_each(|pair| drop(world.dev(&[&["wan", fault, pair], flags].concat()).done()));
    world
}

#[test]
fn a_failback_waits_until_the_region_has_caught_up() {
    let world = with_lagging_region("cut", &[]);
    let phase = || region(&status_at(&world, 102), "na")["phase"].clone();
    let (mut waiting, _errors) = until_seen("the command says that it waits", || {
        let mut command = crate::sojourn();
        command.args(["region", "failback", "na", "--wait", "--node", &world.at(102)]);
        let mut waiting = Attended::start(command.stdout(Stdio::null()).stderr(Stdio::piped()));
        let mut errors = BufReader::new(waiting.0.stderr.take().expect("piped")).lines().map_while(Result::ok);
        let waits = errors.any(|line| line.starts_with("Waiting") && line.contains("the region is unreachable"));
        assert_eq!(phase(), "returning", "its acting primary goes on");
        waits.then_some((waiting, errors)).ok_or_else(|| "it has ended".to_owned())
    });

    world.run_at(102, &["region", "failback", "na"]).reports(1, &["the region is unreachable"]);
    world.dev(&["wan", "heal"]).done();
    let ended = until_found("the command ends", || waiting.0.try_wait().expect("a child"), Option::is_some);
    assert!(ended.is_some_and(|status| status.success()), "{ended:?}");
    until("na serves again", || phase() == "serving");
    // As for a script that an automatic failback has overtaken.
    world.done_at(102, &["region", "failback", "na"]);
}

#[test]
#[ignore = "waits for a failover and a slow link: run by .ci/full"]
fn a_caller_that_does_not_wait_is_not_refused_because_of_lag() {
    let world = with_lagging_region("set", &["--delay", "1600ms"]);
    let epoch = || region(&status_at(&world, 102), "na")["epoch"].clone();
    let before = epoch();
    // The control group may be electing a leader.
    until("the failback starts", || {
        let said = world.run_at(102, &["region", "failback", "na"]);
        assert!(!said.err.contains("has not caught up"), "{said:?}");
        epoch() != before
    });
}
