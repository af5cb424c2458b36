//! A node in a process of its own, for what can only be measured from outside.

use crate::wire;
use sojourn_test_kit::cluster::{Cluster, Spec};
use std::fs;

/// One node, whose process runs these shell commands first.
fn node_after(setup: &str) -> Spec {
    Spec { shell_setup: Some(setup.to_owned()), ..crate::spec("na", 1) }
}

/// The path of one of the node's files in `/proc`.
fn proc_file(node: &Cluster, name: &str) -> String {
    format!("/proc/{}/{name}", node.first().child().expect("the node runs").id())
}

/// Whoever reads the lines may have gone, and the disk that they are written to may be full, as that of the sessions may be.
#[tokio::test]
async fn a_node_whose_log_lines_nobody_takes_keeps_sessions() {
    for redirection in ["exec 2>/dev/full", "mkfifo pipe && exec 3<>pipe 2>pipe 3<&-"] {
        let node = node_after(redirection).set("log.level", "debug").serve();
        let mut client = wire::Client::connect(node.first().resp).await;
        client.expect("SET ready yes", "+OK").await;
        client.expect("GET ready", r"$3\r\nyes").await;
    }
}

/// Each would take 2 MiB for the few KiB of it that the allocator uses.
#[test]
fn a_node_takes_no_huge_pages() {
    let node = crate::spec("na", 1).serve();
    let status = fs::read_to_string(proc_file(&node, "status")).expect("the node runs");
    assert!(status.contains("THP_enabled:\t0\n"), "{status}");
}

/// Connections are files: those who open as many as they can must leave the node what its log and its engine need.
#[tokio::test]
async fn a_node_keeps_files_for_itself_whoever_connects() {
    const OPEN_FILES_MAX: usize = 300;
    let node = node_after(&format!("ulimit -n {OPEN_FILES_MAX}")).serve();
    let mut first = wire::Client::connect(node.first().resp).await;
    first.expect("PING", "+PONG").await;
    let mut crowd = Vec::new();
    for (address, count) in [(node.first().resp, 150), (node.first().grpc, 80), (node.first().http, 80)] {
        for _ in 0..count {
            crowd.push(tokio::net::TcpStream::connect(address).await.expect("at least in the queue"));
        }
    }
    let mut late = wire::Client::connect(node.first().resp).await;
    assert!(wire::shown(&late.reply().await).ends_with(" max number of clients reached"));
    let open = fs::read_dir(proc_file(&node, "fd")).expect("the node runs").count();
    assert!(open < OPEN_FILES_MAX * 2 / 3, "{open} files are open");
    first.expect("SET still v", "+OK").await;
}

/// All that one transaction reads is in memory at the same time, unless shards have it apart.
#[tokio::test]
async fn a_transaction_reads_no_more_than_a_reply_may_have() {
    const MEMORY_BYTES_MAX: u64 = 800 << 20;
    let node = crate::spec("na", 1).serve();
    let value = vec![b'v'; 1_000_000];
    for keys in [["{t}a", "{t}b"], ["a", "b"]] {
        let mut client = wire::Client::connect(node.first().resp).await;
        for key in keys {
            assert_eq!(client.call(&[b"SET", key.as_bytes(), &value]).await, b"+OK\r\n");
        }
        let reads = format!("GET {}\r\nGET {}\r\n", keys[0], keys[1]).repeat(300);
        client.send_raw(format!("MULTI\r\n{reads}EXEC\r\n").as_bytes()).await;
        // The connection ends instead of the last one.
        while client.try_reply().await.is_some() {}
        let most = node.first().usage().resident_bytes_peak;
        assert!(most < MEMORY_BYTES_MAX, "{keys:?} took {most} bytes");
    }
    // Of each value, only a byte is sent.
    let mut client = wire::Client::connect(node.first().resp).await;
    client.send_raw(format!("MULTI\r\n{}EXEC\r\n", "GETRANGE {t}a 0 0\r\n".repeat(70)).as_bytes()).await;
    let _queued = client.replies(71).await;
    let reply = client.reply().await;
    let parts = wire::parts(&reply);
    assert_eq!(parts[67], b"$1\r\nv\r\n");
    assert!(
        parts[68].starts_with(b"-READFAILED the commands of this transaction read more"),
        "{}",
        wire::shown(parts[68])
    );
}
