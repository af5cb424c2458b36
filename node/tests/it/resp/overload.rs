//! Admission control on one node. Slow scripts make its capacity small, however fast the machine is.

use crate::wire::{Client, request, shown};
use sojourn_core::admission::READ_DEADLINE;
use sojourn_test_kit::{
    cluster::{Cluster, na},
    within,
};
use std::{net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncWriteExt, copy, sink},
    net::TcpStream,
    task::JoinSet,
    time::{Instant, interval, sleep},
};

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn overload_refuses_new_sessions_and_neither_users_nor_imports() {
    let node = crate::spec("na", 1).serve();
    let connect = || Client::connect(node.first().resp);
    let (mut user, mut neighbour, mut import) = (connect().await, connect().await, connect().await);
    neighbour.expect("SELECT 1", "+OK").await;
    user.expect("SET sess:ada cart EX 3600", "+OK").await;

    let flood = JoinSet::from_iter((0..32).map(|_| flood(node.first().resp, || slow_requests(8))));
    let is_reported = async || {
        user.expect("SET sess:ada cart EX 3600", "+OK").await;
        neighbour.expect(r#"EVAL "return redis.call('set', KEYS[1], 1)" 1 sess:bob"#, "+OK").await;
        refused(&node, "new") > 0.0 && node.run(&["doctor"]).out.contains("Most requests come from 127.0.0.1")
    };
    within(TIMEOUT, "doctor names the cause of refusals", is_reported).await;

    // A node cannot tell a missing session from a login that has not reached its replica.
    let read_missing = async |number| {
        let (mut visitor, began) = (connect().await, Instant::now());
        (visitor.ask(&format!("GET sess:missing{number}")).await, began.elapsed())
    };
    for (reply, waited) in futures::future::join_all((0..200).map(read_missing)).await {
        assert!(reply == "$-1" || waited >= READ_DEADLINE, "after {waited:?}: {reply}");
    }

    // The save is behind more than one turn of work, so the logout overtakes it.
    import.send_raw(&[slow_requests(200), request(&[b"SET", b"sess:ada", b"cart", b"EX", b"3600"])].concat()).await;
    sleep(Duration::from_secs(1)).await;
    drop(flood);
    let first = import.replies(1).await;
    user.expect("DEL sess:ada", ":1").await;
    assert!([first, import.replies(199).await].concat().iter().all(|reply| reply == b":1\r\n"));
    import.reply().await;
    user.expect("EXISTS sess:ada", ":0").await;
    assert_eq!(refused(&node, "existing"), 0.0);
}

/// Django takes a refused read for a missing session. Its workers have one request each, which bounds their queue.
#[tokio::test(flavor = "multi_thread")]
async fn a_read_of_a_session_waits_until_its_deadline_while_the_excess_is_refused() {
    // Scripts on one key would queue behind each other, and not for admission.
    const SESSIONS: u64 = 500;
    fn slow_read() -> Vec<u8> {
        let key = format!("sess:{}", next_number() % SESSIONS);
        request(&[b"EVAL", b"for i = 1, 1e6 do end return redis.call('exists', KEYS[1])", b"1", key.as_bytes()])
    }
    let node = crate::spec("na", 1).serve();
    let address = node.first().resp;
    let mut user = Client::connect(address).await;
    user.expect(&format!("MSET{}", String::from_iter((0..SESSIONS).map(|it| format!(" sess:{it} 1")))), "+OK").await;

    let flood = JoinSet::from_iter((0..32).map(|_| flood(address, || (0..8).flat_map(|_| slow_read()).collect())));
    let is_refusal = |line: &str| line.starts_with("sojourn_admission_refused_total") && !line.ends_with(" 0");
    within(TIMEOUT, "the flood is refused", async || node.metrics(na(0) + 1).lines().any(is_refusal)).await;
    let worker = async move || {
        let (mut worker, began) = (Client::connect(address).await, Instant::now());
        worker.send_raw(&slow_read()).await;
        (shown(&worker.reply().await), began.elapsed())
    };
    for (reply, waited) in futures::future::join_all((0..100).map(|_| worker())).await {
        assert!(reply == ":1" || waited >= READ_DEADLINE, "after {waited:?}: {reply}");
    }
    drop(flood);
    user.expect("EXISTS sess:0", ":1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scans_are_bounded_and_the_remedies_for_a_flood_spare_users() {
    const KEYS: usize = 5_000;
    let node = sojourn_test_kit::cluster::Spec { shards: 1, ..crate::spec("na", 1) }.serve();
    let mut client = Client::connect(node.first().resp).await;
    client.send_raw(String::from_iter((0..KEYS).map(|number| format!("SET key:{number} 1\r\n"))).as_bytes()).await;
    assert!(client.replies(KEYS).await.iter().all(|reply| reply == b"+OK\r\n"));
    const END: &str = r"*2\r\n$1\r\n0\r\n*0";
    assert_ne!(client.ask("SCAN 0 MATCH *absent COUNT 10").await, END);
    client.expect("SCAN 0 MATCH *absent COUNT 10000", END).await;

    node.set_default(&[("max_sessions", "100")]);
    let is_full = async || client.ask(&format!("SET new:{} 1", next_number())).await.starts_with("-OOM");
    within(TIMEOUT, "the namespace is full", is_full).await;
    client.expect("SET key:1_LOCK token NX PX 300000", "+OK").await;
    client.expect_start("SET django {} NX EX 300", "-OOM").await;
}

fn refused(node: &Cluster, priority: &str) -> f64 {
    let name = format!(r#"sojourn_admission_refused_total{{namespace="default",priority="{priority}"}}"#);
    node.first().metric(&name).expect("the metric")
}

/// Sends in open loop, and discards the replies.
async fn flood(node: SocketAddr, batch: fn() -> Vec<u8>) {
    let (mut replies, mut requests) = TcpStream::connect(node).await.expect("connected").into_split();
    let (mut ticks, mut discarded) = (interval(Duration::from_millis(50)), sink());
    let send = async {
        while requests.write_all(&batch()).await.is_ok() {
            ticks.tick().await;
        }
    };
    let _closed = tokio::join!(send, copy(&mut replies, &mut discarded));
}

/// Each is for a key that does not exist.
fn slow_requests(count: usize) -> Vec<u8> {
    let one = |_| request(&[b"EVAL", b"for i = 1, 3e5 do end return 1", b"1", next_number().to_string().as_bytes()]);
    (0..count).flat_map(one).collect()
}

fn next_number() -> u64 {
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Relaxed)
}
