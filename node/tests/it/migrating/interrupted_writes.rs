//! Writes to the old store that are repeated, slow or only half done.

use super::{query, start_redis, stored};
use sojourn_cluster::backend::Backend;
use sojourn_core::{
    Command, Key, NamespaceId, Op, Outcome, Request,
    migration::{Migration, Phase},
    region::RegionCommand,
};
use sojourn_test_kit::{cluster::in_process::Region, said, until, until_found, until_ok};
use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};
use tokio::sync::Mutex;

/// Longer than a new leader waits for writes that it knows nothing of, shorter than the store's timeout.
const STALL: Duration = Duration::from_millis(1_700);

/// Runs `sojourn` until it succeeds.
fn run(region: &Region, line: &str) {
    let node = region.http(0).to_string();
    until(line, || said(crate::sojourn().args(line.split(' ')).args(["--node", &node])).code == 0);
}

async fn migrating_from(store: SocketAddr, shards: u32) -> Region {
    let region = Region::start_sharded(shards).await;
    run(&region, &format!("migrate start default --url redis://{store}"));
    region
}

#[tokio::test]
async fn a_late_attempt_of_an_answered_write_is_not_applied_again() {
    let Some(store) = start_redis() else { return };
    let region = migrating_from(store.address, 1).await;
    let key = Key::new(NamespaceId(0), b"sess:visits").expect("a key");
    let visit = async |origin| {
        let request = Request { origin, sequence: 1, settled: 1 };
        let command = Command { request, ..Command::internal(key.clone(), Op::Increment { by: 1 }) };
        until_ok(async || region.node(0).store.write_one(command.clone()).await).await
    };
    assert_eq!((visit(7).await, visit(8).await), (Outcome::Count(1), Outcome::Count(2)));
    run(&region, &format!("cluster transfer-leader 0 {}", other_than_leader(&region)));
    assert_eq!((visit(7).await, stored(&store, "sess:visits")), (Outcome::Count(1), Some("2".to_owned())));
}

fn other_than_leader(region: &Region) -> u64 {
    region.node((region.leader(0) + 1) % 3).store.topology().this_node.0
}

#[tokio::test]
async fn a_slow_save_does_not_undo_a_logout_at_the_next_leader() {
    let Some(store) = start_redis() else { return };
    let (proxy, stalls) = stalling(store.address, b"slow-value");
    let region = migrating_from(proxy, 1).await;
    let node = region.resp(0);
    until("the user logs in", || query::<()>(node, "SET sess:ann first").is_ok());
    let save = thread::spawn(move || query::<()>(node, "SET sess:ann slow-value XX"));
    stalls.recv().expect("the save is on its way");
    run(&region, &format!("cluster transfer-leader 0 {}", other_than_leader(&region)));
    until("the user logs out", || query::<()>(node, "DEL sess:ann").is_ok());
    stalls.recv().expect("the save has been passed on");
    let _either = save.join().expect("no panic");
    assert_eq!(stored(&store, "sess:ann"), None);
}

#[tokio::test]
async fn nor_does_a_slow_copy_to_the_old_store_in_phase_4() {
    let Some(store) = start_redis() else { return };
    let (proxy, stalls) = stalling(store.address, b"slow-value");
    let region = migrating_from(proxy, 1).await;
    (0..3).for_each(|_phase| run(&region, "migrate advance default --force"));
    let node = region.resp(0);
    until("the user logs in", || query::<()>(node, "SET sess:ann slow-value").is_ok());
    stalls.recv().expect("the copy is on its way");
    run(&region, &format!("cluster transfer-leader 0 {}", other_than_leader(&region)));
    until("the user logs out", || query::<()>(node, "DEL sess:ann").is_ok());
    stalls.recv().expect("the copy has been passed on");
    thread::sleep(STALL / 10);
    until("the old store has the logout", || stored(&store, "sess:ann").is_none());
}

#[tokio::test]
async fn a_save_that_is_in_flight_when_phase_3_begins_is_copied() {
    let Some(store) = start_redis() else { return };
    let (region, gate) = (Region::start_sharded(1).await, Arc::new(Mutex::new(())));
    let (closed, waiting) = (gate.clone().lock_owned().await, gate);
    let (proxy, stalls) = holding(store.address, b"slow-value", move || drop(waiting.blocking_lock()));
    run(&region, &format!("migrate start default --url redis://{proxy} --timeout 60s"));
    let node = region.resp(0);
    let save = thread::spawn(move || until("it saves", || query::<()>(node, "SET sess:ann slow-value").is_ok()));
    stalls.recv().expect("the save is on its way");

    // As if the first round had ended. `migrate advance` would wait for the store until the save is given up.
    let mut policy = region.node(0).store.region().namespaces[&NamespaceId(0)].policy.clone();
    let copied = |migration| Migration { phase: Phase::Copied, target: Phase::Copied, is_copied: true, ..migration };
    policy.moving = policy.moving.changed(policy.moving.migration.clone().map(copied));
    let change = RegionCommand::SetNamespace { name: "default".to_owned(), policy: policy.clone() };
    until_ok(async || region.node(0).store.change_region(change.clone()).await).await;
    let knows = |number| region.node(number).store.region().namespaces[&NamespaceId(0)].policy.moving == policy.moving;
    until("all nodes are in phase 3", || (0..3).all(knows));
    drop(closed);
    save.join().expect("no panic");

    (0..2).for_each(|_phase| run(&region, "migrate advance default --force"));
    let read = until_found("it answers", || query::<Option<String>>(node, "GET sess:ann").ok(), Option::is_some);
    assert_eq!(read.flatten().as_deref(), Some("slow-value"));
}

/// A proxy that holds back requests with this text for [`STALL`], and reports when it begins and ends to.
fn stalling(store: SocketAddr, text: &'static [u8]) -> (SocketAddr, mpsc::Receiver<()>) {
    holding(store, text, || thread::sleep(STALL))
}

/// The same until `hold` returns.
fn holding(
    store: SocketAddr,
    text: &'static [u8],
    hold: impl Fn() + Clone + Send + 'static,
) -> (SocketAddr, mpsc::Receiver<()>) {
    let (listener, (report, stalls)) = (TcpListener::bind("127.0.0.1:0").expect("a port"), mpsc::channel());
    let address = listener.local_addr().expect("an address");
    let pass_on = move |mut node: TcpStream| -> io::Result<()> {
        let (mut store, mut buffer) = (TcpStream::connect(store)?, [0; 4_096]);
        let (mut replies, mut back) = (store.try_clone()?, node.try_clone()?);
        thread::spawn(move || io::copy(&mut replies, &mut back));
        while let length @ 1.. = node.read(&mut buffer)? {
            let is_slow = buffer[..length].windows(text.len()).any(|part| part == text) && report.send(()).is_ok();
            is_slow.then(&hold);
            store.write_all(&buffer[..length])?;
            let _heard = is_slow.then(|| report.send(()));
        }
        Ok(())
    };
    thread::spawn(move || {
        for node in listener.incoming().flatten() {
            let pass_on = pass_on.clone();
            thread::spawn(move || pass_on(node));
        }
    });
    (address, stalls)
}

#[tokio::test]
async fn a_rename_that_fails_half_way_is_completed() {
    let Some(store) = start_redis() else { return };
    let region = migrating_from(store.address, 4).await;
    let node = region.resp(0);
    // The first pair is in one slot, and most others are in two shards.
    let ids = Vec::from_iter((0..6).map(|user| match user {
        0 => ("sess:{a}guest".to_owned(), "sess:{a}user".to_owned()),
        _ => (format!("sess:guest-{user}"), format!("sess:user-{user}")),
    }));
    for (old, _) in &ids {
        until("a visitor comes", || query::<()>(node, &format!("SET {old} cart EX 3600")).is_ok());
    }
    query::<()>(store.address, "ACL SETUSER default -del -unlink").expect("deletes fail from now on");
    for (old, new) in &ids {
        until("the new id is written", || {
            query::<()>(node, &format!("RENAME {old} {new}")).expect_err("the old id cannot be deleted");
            stored(&store, new).is_some()
        });
    }
    // This visitor's application goes on with the old id.
    until("it saves", || query::<()>(node, &format!("SET {} later EX 3600", ids[1].0)).is_ok());
    query::<()>(store.address, "ACL SETUSER default +@all").expect("deletes work again");
    for (user, (old, new)) in ids.iter().enumerate() {
        until(&format!("{old} has ended"), || stored(&store, old).is_none());
        assert_eq!(stored(&store, new).as_deref(), Some(if user == 1 { "later" } else { "cart" }));
    }
}
