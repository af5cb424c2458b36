//! What goes on around a node: signals, supervisors, Sentinel and cluster clients.

use rustix::process::{Pid, Signal, kill_process};
use sojourn_test_kit::{
    Said,
    cluster::{Cluster, na},
    until, until_found, until_seen,
};
use std::{
    collections::BTreeSet,
    io::Write,
    net::TcpStream,
    time::{Duration, Instant},
};

const NODES: [u16; 3] = [0, 1, 2];

/// Half of the time for which an unfinished HTTP request is waited for while a node runs.
const ENDED_WITHIN: Duration = Duration::from_secs(30);

#[test]
fn a_region_gets_along_with_what_is_around_it() {
    let world = crate::spec("na", 3).dev();
    a_selected_database_can_be_given_to_a_namespace(&world);
    all_sentinels_name_one_primary_and_tell_of_the_next(&world);
    sighup_ends_nobody_and_sigterm_waits_for_no_half_request(&world);
    no_second_node_may_stop(&world);
}

fn a_selected_database_can_be_given_to_a_namespace(world: &Cluster) {
    assert_eq!(world.answer_at(1, "SELECT 5"), "+OK");
    world.done(&["namespace", "create", "basket", "--db", "5"]);
}

/// Sends a command to a node; the lines of what it says from then on.
fn listen(world: &Cluster, node: u16, command: &str) -> impl Iterator<Item = String> + use<> {
    world.send(na(node), &format!("{command}\r\n"))
}

fn all_sentinels_name_one_primary_and_tell_of_the_next(world: &Cluster) {
    let port = |node| listen(world, node, "SENTINEL GET-MASTER-ADDR-BY-NAME cache").nth(4).expect("a port");
    let named = || BTreeSet::from(NODES.map(port));
    let named = until_found("all nodes name the same primary", named, |named| named.len() == 1);
    let port_of = |node: &u16| (world.base_port + na(*node)).to_string();
    let next = NODES.into_iter().find(|node| !named.contains(&port_of(node))).expect("another node");
    let mut news = listen(world, 0, "SUBSCRIBE +switch-master");
    assert_eq!(news.nth(5).as_deref(), Some(":1"));
    until("another node leads", || {
        world.run(&["cluster", "transfer-leader", "system", &format!("na-{next}")]).code == 0
    });
    assert!(news.any(|line| line.starts_with("cache 127.0.0.1 ") && line.ends_with(&port_of(&next))));
}

fn sighup_ends_nobody_and_sigterm_waits_for_no_half_request(world: &Cluster) {
    let pid = Pid::from_raw(world.pids()[2]).expect("a pid");
    let mut half = TcpStream::connect(world.at(22)).expect("connected");
    half.write_all(b"GET /readyz HTTP/1.1\r\nHo").expect("written");
    kill_process(pid, Signal::HUP).expect("signalled");
    assert_eq!(world.answer_at(21, "SET after:hup 1"), "+OK");
    let asked = Instant::now();
    kill_process(pid, Signal::TERM).expect("it is still there");
    until("the node has ended", || !world.pids().contains(&pid.as_raw_pid()));
    assert!(asked.elapsed() < ENDED_WITHIN);
}

fn no_second_node_may_stop(world: &Cluster) {
    let is_needed = |said: &Said| said.code == 1 && said.err.contains("until na-2 is back");
    until_found("a node says that it is needed", || world.run(&["cluster", "ok-to-stop"]), is_needed);
    world.dev(&["start", "na-2"]).done();
    assert!(world.done(&["cluster", "ok-to-stop", "--wait"]).out.ends_with("can be stopped.\n"));
}

#[test]
fn in_cluster_mode_each_key_counts_at_one_node() {
    let world = crate::spec("na", 3).set("resp.cluster", true).dev();
    for key in 0..20 {
        let is_taken = |node: &u16| world.redis_at(na(*node), &format!("SET key:{key} 1")) == "+OK";
        until("its leader takes the key", || NODES.iter().any(is_taken));
    }
    for command in ["DBSIZE", "KEYS *"] {
        until_seen("the nodes have all keys together", || {
            let said = NODES.map(|node| listen(&world, node, command).next().expect("an answer"));
            let sum: u32 = said.iter().filter_map(|said| said[1..].parse::<u32>().ok()).sum();
            (sum == 20).then_some(()).ok_or(format!("{command}: {said:?}"))
        });
    }
}
