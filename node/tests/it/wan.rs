//! A world whose regions are far apart: what goes between them takes its time, stands still while it is cut, and goes on.

use serde_json::Value;
use sojourn_test_kit::{cluster::Cluster, said, until, until_seen};
use std::time::{Duration, Instant};

/// Redis ports of the regions' only nodes, from the first port on.
const NA: u16 = 1;
const EU: u16 = 101;

const DELAY: Duration = Duration::from_millis(60);

#[test]
fn a_delayed_world_replicates_and_a_cut_one_says_what_it_cannot_know() {
    let world = crate::spec("na,eu", 1).delays(&[("na", "eu", 60)]).dev();
    world.set_default(&[("consistency", "bounded")]);

    what_is_new_is_asked_for_and_then_copied(&world);
    figures_tell_how_far_copies_are_behind(&world, true);
    a_partition_invalidates_client_caches(&world);
    what_is_cut_is_unavailable_until_it_is_healed(&world);
    cut_one_way_no_copy_answers_either(&world);
    broken_connections_are_opened_again(&world);
    regions_that_there_are_not_are_refused(&world);
}

fn link(world: &Cluster, from: &str) -> Value {
    let links: Vec<Value> = serde_json::from_str(&world.dev(&["wan", "show", "-o", "json"]).done()).expect("JSON");
    links.into_iter().find(|link| link["from"] == from).expect("a way")
}

/// What a command is answered once it is not refused for now, and how long that answer takes.
fn timed(world: &Cluster, port: u16, line: &str) -> (String, Duration) {
    until_seen(line, || {
        let (began, answer) = (Instant::now(), world.redis_at(port, line));
        if answer.starts_with("-CLUSTERDOWN") { Err(answer) } else { Ok((answer, began.elapsed())) }
    })
}

/// Whether eu gives this answer sooner than one could come from na at first.
fn is_answered_nearby(world: &Cluster, line: &str, right: &str) -> bool {
    let (answer, took) = timed(world, EU, line);
    answer == right && took < 2 * DELAY
}

fn what_is_new_is_asked_for_and_then_copied(world: &Cluster) {
    assert_eq!(world.served_at(EU, "GET nothing"), "$-1", "the regions have met");
    assert_eq!(world.answer_at(NA, "SET sess:1 first EX 3600"), "+OK");
    let (answer, took) = timed(world, EU, "HGET nobody:knows field");
    assert_eq!(answer, "$-1");
    assert!(took >= 2 * DELAY, "the other region is asked: {took:?}");
    // One after another, these lookups would exceed the request timeout.
    let unknown: String = (0..120).map(|number| format!(" {{one-shard}}:{number}")).collect();
    for command in ["EXISTS", "DEL"] {
        assert_eq!(world.answer_at(EU, &format!("{command}{unknown}")), ":0");
    }
    until("the copy answers by itself", || is_answered_nearby(world, "GET sess:1", "first"));
    let (answer, took) = timed(world, EU, "SET sess:1 second EX 3600");
    assert_eq!(answer, "+OK");
    assert!(took >= 2 * DELAY, "its home writes it: {took:?}");
    assert_eq!(world.answer_at(NA, "GET sess:1"), "second");
    let way = link(world, "na");
    assert_eq!((&way["delay_ms"], &way["cut"]), (&60.into(), &false.into()));
    assert!(way["bytes_total"].as_u64() > Some(100) && way["connections"].as_u64() > Some(0), "{way}");
}

/// A figure of eu's node about na; the largest of all shards.
fn figure(world: &Cluster, name: &str) -> f64 {
    let figures = world.metrics(EU + 1);
    let begins = format!("sojourn_{name}{{region=\"na\"");
    let lines = figures.lines().filter(|line| line.starts_with(&begins));
    let values = lines.map(|line| line.rsplit(' ').next().and_then(|value| value.parse().ok()).expect("a number"));
    values.reduce(f64::max).unwrap_or_else(|| panic!("no {name} in {figures}"))
}

fn figures_tell_how_far_copies_are_behind(world: &Cluster, fresh: bool) {
    until("the age of copies shows", || (figure(world, "stream_lag_seconds") < 1.0) == fresh);
    let age = figure(world, "stream_lag_seconds");
    assert!(age >= DELAY.as_secs_f64(), "no copy is younger than the way: {age}");
    until("what is known of is here", || figure(world, "stream_lag_entries") == 0.0);
    assert!(figure(world, "abroad_received_bytes_total") > 100.0 && figure(world, "abroad_sent_bytes_total") > 100.0);
}

fn what_is_cut_is_unavailable_until_it_is_healed(world: &Cluster) {
    world.dev(&["wan", "cut", "na-eu"]).prints(0, &["na-eu is partitioned"]);
    let carried = link(world, "na")["bytes_total"].clone();
    until("the copy is too old", || world.redis_at(EU, "GET sess:1").starts_with("-CLUSTERDOWN region na is needed"));
    assert_eq!(world.answer_at(NA, "SET sess:1 third EX 3600"), "+OK", "its home goes on");
    assert_eq!(link(world, "na")["bytes_total"], carried, "nothing gets across");
    figures_tell_how_far_copies_are_behind(world, false);
    world.dev(&["wan", "heal"]).prints(0, &["no link is partitioned"]);
    until("the copy has followed", || is_answered_nearby(world, "GET sess:1", "third"));
}

/// Otherwise the application in eu would keep a user logged in who has logged out in na.
fn a_partition_invalidates_client_caches(world: &Cluster) {
    until("the last write has arrived", || is_answered_nearby(world, "GET sess:1", "second"));
    let mut caching = world.send(EU, "HELLO 3\r\nCLIENT TRACKING ON\r\nGET sess:1\r\n");
    assert!(caching.any(|line| line == "second"));
    world.dev(&["wan", "cut", "na-eu"]).done();
    assert_eq!(Vec::from_iter(caching.take(4)), [">2", "$10", "invalidate", "_"]);
    world.dev(&["wan", "heal"]).done();
    until("the copy answers again", || is_answered_nearby(world, "GET sess:1", "second"));
}

fn cut_one_way_no_copy_answers_either(world: &Cluster) {
    world.dev(&["wan", "cut", "eu-na", "--one-way"]).done();
    assert_eq!((&link(world, "eu")["cut"], &link(world, "na")["cut"]), (&true.into(), &false.into()));
    // What na sends still arrives, but nobody can say how far it was asked.
    until("the copy is too old", || world.redis_at(EU, "GET sess:1").starts_with("-CLUSTERDOWN"));
    world.dev(&["wan", "heal", "na-eu"]).done();
    assert_eq!(world.served_at(EU, "GET sess:1"), "third", "the copy answers again");
}

fn broken_connections_are_opened_again(world: &Cluster) {
    world.dev(&["wan", "drop", "na-eu"]).done();
    assert_eq!(world.answer_at(NA, "SET sess:1 fourth EX 3600"), "+OK");
    until("the stream goes on", || world.redis_at(EU, "GET sess:1") == "fourth");
    world.dev(&["wan", "set", "eu-na", "--delay", "5ms", "--limit", "1MiB"]).done();
    until("a shorter way", || is_answered_nearby(world, "SET sess:1 fifth EX 3600", "+OK"));
}

fn regions_that_there_are_not_are_refused(world: &Cluster) {
    world.dev(&["wan", "cut", "na-apac"]).reports(1, &["no region apac in this cluster: it has na, eu"]);
    assert_eq!(world.dev(&["wan", "set", "na-eu"]).code, 2, "nothing to set");
    assert_eq!(world.dev(&["wan", "cut", "naeu"]).code, 2);
    let elsewhere = tempfile::tempdir().expect("a directory");
    let arguments = ["dev", "--wan-delay", "na-moon=80ms", "--data-dir"];
    said(crate::sojourn().args(arguments).arg(elsewhere.path())).reports(1, &["no region moon"]);
}

#[test]
fn a_released_lock_is_taken_from_another_region_without_waiting_for_a_backlog() {
    const BULK: usize = 200;
    let world = crate::spec("na,eu", 1).dev();
    assert_eq!(world.served_at(NA, "SET first 1"), "+OK");
    world.wait_for_count(EU, 1);
    world.dev(&["wan", "set", "na-eu", "--limit", "100KiB"]).done();
    for number in 0..BULK {
        // Compression halves it, so all take the link 40 s.
        let value = String::from_iter((0..2_500).map(|_| format!("{:016x}", rand::random::<u64>())));
        assert_eq!(world.answer_at(NA, &format!("SET bulk:{number} {value}")), "+OK");
    }
    assert_eq!(world.answer_at(NA, "SET lock na NX EX 60"), "+OK");
    assert_eq!(world.answer_at(NA, "DEL lock"), ":1");
    assert_eq!(world.answer_at(EU, "SET lock eu NX EX 60"), "+OK");
    assert_eq!(world.answer_at(NA, "GET lock"), "eu");
    let replicated: usize = world.answer_at(EU, "DBSIZE")[1..].parse().expect("a count");
    assert!(replicated < BULK, "the backlog has drained");
}
