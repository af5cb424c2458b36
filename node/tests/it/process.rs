//! A node in a process of its own, for what can only be measured from outside.

use crate::wire;
use sojourn_test_kit::{Attended, Usage, eventually, free_ports, usage};
use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::{Command, Stdio},
};

/// The answer to a client without a login, where the node wants one even on its own machine.
const NO_LOGIN: &str = "-NOAUTH Authentication required.";

/// A region of one node; it ends with this value.
pub struct Process {
    child: Attended,
    /// Where it takes Redis clients.
    pub resp: SocketAddr,
    /// Where its administration is.
    pub http: SocketAddr,
    /// Where it takes gRPC clients.
    pub grpc: SocketAddr,
    _directory: tempfile::TempDir,
}

impl Process {
    /// Starts it and waits until it answers.
    pub async fn start() -> Self {
        Self::start_with(&[]).await
    }

    /// The same with more flags.
    pub async fn start_with(flags: &[&str]) -> Self {
        Self::start_at(Ipv4Addr::LOCALHOST, flags).await
    }

    /// The same with its administration at another address than the loopback.
    pub async fn start_at(http: Ipv4Addr, flags: &[&str]) -> Self {
        let mut program = crate::sojourn();
        program.stderr(Stdio::null());
        Self::start_by(program, http, flags).await
    }

    /// The same by a program that becomes `sojourn`.
    async fn start_by(mut program: Command, http: Ipv4Addr, flags: &[&str]) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let first = free_ports(4);
        let [peers, resp, grpc] = [0, 1, 2].map(|at| SocketAddr::from((Ipv4Addr::LOCALHOST, first + at)));
        let http = SocketAddr::from((http, first + 3));
        program
            .arg("serve")
            .args(["--node-data-dir", &directory.path().display().to_string()])
            .args(["--region-founders", &format!("1:alone={peers}/{resp}/{grpc}/{http}")])
            .args(["--listen-peers", &peers.to_string(), "--listen-resp", &resp.to_string()])
            .args(["--listen-grpc", &grpc.to_string(), "--listen-http", &http.to_string()])
            .args(flags)
            .stdout(Stdio::null());
        let child = Attended::start(&mut program);
        let process = Self { child, resp, http, grpc, _directory: directory };
        until_ready(process.resp).await;
        process
    }

    /// How many files it has open.
    fn open_files(&self) -> usize {
        let open = std::fs::read_dir(Path::new("/proc").join(self.child.0.id().to_string()).join("fd"));
        open.expect("the node runs").count()
    }

    /// What it has used.
    pub fn usage(&self) -> Usage {
        usage(self.child.0.id()).expect("the node runs")
    }

    /// What the kernel says of it after `name`: see proc_pid_status(5).
    fn status(&self, name: &str) -> String {
        let status = std::fs::read_to_string(Path::new("/proc").join(self.child.0.id().to_string()).join("status"));
        let status = status.expect("the node runs");
        status.lines().find_map(|line| line.strip_prefix(name)).expect("a line of that name").trim().to_owned()
    }
}

/// Waits until a node takes writes where it listens for Redis clients.
pub async fn until_ready(resp: SocketAddr) {
    eventually("the node listens", async || tokio::net::TcpStream::connect(resp).await.is_ok()).await;
    eventually("the node takes writes", async || {
        let answer = wire::Client::connect(resp).await.ask("SET ready yes").await;
        ["+OK", NO_LOGIN].contains(&answer.as_str())
    })
    .await;
}

/// Whoever reads the lines may have gone, and the disk that they are written to may be full, as that of the sessions may be.
#[tokio::test]
async fn a_node_whose_log_lines_nobody_takes_keeps_sessions() {
    let full = std::fs::File::options().write(true).open("/dev/full").expect("a device without room");
    let (reader, pipe) = std::io::pipe().expect("a pipe");
    drop(reader);
    for log in [Stdio::from(full), Stdio::from(pipe)] {
        let mut program = crate::sojourn();
        program.stderr(log);
        let node = Process::start_by(program, Ipv4Addr::LOCALHOST, &["--log-level", "debug"]).await;
        let mut client = wire::Client::connect(node.resp).await;
        client.expect("GET ready", r"$3\r\nyes").await;
    }
}

/// Each would take 2 MiB for the few KiB of it that the allocator uses.
#[tokio::test]
async fn a_node_takes_no_huge_pages() {
    assert_eq!(Process::start().await.status("THP_enabled:"), "0");
}

/// Connections are files: those who open as many as they can must leave the node what its log and its engine need.
#[tokio::test]
async fn a_node_keeps_files_for_itself_whoever_connects() {
    const OPEN_FILES_MAX: usize = 300;
    let mut program = Command::new("sh");
    program
        .args(["-c", &format!("ulimit -n {OPEN_FILES_MAX} && exec \"$0\" \"$@\""), &crate::program()])
        .stderr(Stdio::null());
    let node = Process::start_by(program, Ipv4Addr::LOCALHOST, &[]).await;
    let mut first = wire::Client::connect(node.resp).await;
    first.expect("PING", "+PONG").await;
    let mut crowd = Vec::new();
    for (address, count) in [(node.resp, 150), (node.grpc, 80), (node.http, 80)] {
        for _ in 0..count {
            crowd.push(tokio::net::TcpStream::connect(address).await.expect("at least in the queue"));
        }
    }
    let mut late = wire::Client::connect(node.resp).await;
    assert_eq!(wire::shown(&late.reply().await), "-ERR max number of clients reached");
    assert!(node.open_files() < OPEN_FILES_MAX * 2 / 3, "{} files are open", node.open_files());
    first.expect("SET still v", "+OK").await;
}

/// All that one transaction reads is in memory at the same time, unless shards have it apart.
#[tokio::test]
async fn a_transaction_reads_no_more_than_a_reply_may_have() {
    const MEMORY_BYTES_MAX: u64 = 800 << 20;
    let node = Process::start().await;
    let value = vec![b'v'; 1_000_000];
    for keys in [["{t}a", "{t}b"], ["a", "b"]] {
        let mut client = wire::Client::connect(node.resp).await;
        for key in keys {
            assert_eq!(client.call(&[b"SET", key.as_bytes(), &value]).await, b"+OK\r\n");
        }
        let reads = format!("GET {}\r\nGET {}\r\n", keys[0], keys[1]).repeat(300);
        client.send_raw(format!("MULTI\r\n{reads}EXEC\r\n").as_bytes()).await;
        // The connection ends instead of the last one.
        while client.try_reply().await.is_some() {}
        let most = node.usage().resident_bytes_peak;
        assert!(most < MEMORY_BYTES_MAX, "{keys:?} took {most} bytes");
    }
    // Of each value, only a byte is sent.
    let mut client = wire::Client::connect(node.resp).await;
    client.send_raw(format!("MULTI\r\n{}EXEC\r\n", "GETRANGE {t}a 0 0\r\n".repeat(70)).as_bytes()).await;
    let _queued = client.replies(71).await;
    let reply = client.reply().await;
    let parts = wire::parts(&reply);
    assert_eq!(parts[67], b"$1\r\nv\r\n");
    assert!(parts[68].starts_with(b"-ERR the commands of this transaction read more"), "{}", wire::shown(parts[68]));
}
