//! Panics in a running node. The product cannot be told to panic, so this test program runs a node with a clock that does.

use super::{metric, terminate};
use crate::wire;
use rustix::process::{Resource, Rlimit, Signal, setrlimit};
use sojourn_gateway::client_tasks;
use sojourn_node::{config::Given, rebuild::RebuildRequest, run::serve, telemetry::init_logs};
use sojourn_storage::env::{Clock, Env};
use sojourn_test_kit::{
    Attended,
    cluster::{in_process::unsynced, na},
    eventually, free_addresses, http_get, until, until_found,
};
use std::{
    env,
    fs::{self, File},
    io::{Write, stdin},
    net::SocketAddr,
    os::unix::process::ExitStatusExt,
    process::{Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

const IS_CHILD: &str = "PANICKING_NODE";

/// Whether the next background task, or the next client's task, that reads the clock panics.
static IN_BACKGROUND: AtomicBool = AtomicBool::new(false);
static IN_CLIENT: AtomicBool = AtomicBool::new(false);

struct PanickingClock(Arc<dyn Clock>);

impl Clock for PanickingClock {
    fn wall_ms(&self) -> u64 {
        let armed = if client_tasks::is_current() { &IN_CLIENT } else { &IN_BACKGROUND };
        assert!(tokio::task::try_id().is_none() || !armed.swap(false, Ordering::SeqCst), "injected");
        self.0.wall_ms()
    }

    fn boot(&self) -> Duration {
        self.0.boot()
    }
}

/// Runs a node that panics where the lines of its standard input say.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the child process of the other tests"]
async fn panicking_node() {
    if env::var_os(IS_CHILD).is_none() {
        return;
    }
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).expect("no core dumps");
    let given = Given::read([].into(), None).expect("the environment");
    let config = given.node().expect("a configuration");
    init_logs(&config.log).expect("logs");
    thread::spawn(|| {
        for place in stdin().lines().map_while(Result::ok) {
            match place.as_str() {
                "background" => IN_BACKGROUND.store(true, Ordering::SeqCst),
                "client" => IN_CLIENT.store(true, Ordering::SeqCst),
                _ => drop(thread::Builder::new().name(place).spawn(|| panic!("injected"))),
            }
            eprintln!("armed");
        }
        std::process::exit(0)
    });
    let env = unsynced::env();
    let env = Env { clock: Arc::new(PanickingClock(env.clock.clone())), ..env };
    serve(env, config, given, RebuildRequest::default()).await.expect("it serves");
}

struct PanickingNode {
    child: Attended,
    resp: SocketAddr,
    http: SocketAddr,
    grpc: SocketAddr,
    directory: tempfile::TempDir,
}

impl PanickingNode {
    async fn start(log_level: &str) -> Self {
        let (directory, addresses) = (tempfile::tempdir().expect("a directory"), free_addresses(4).expect("ports"));
        let mut command = Command::new(env::current_exe().expect("this program"));
        command.args(["--ignored", "--nocapture", "panics::panicking_node"]).env(IS_CHILD, "1");
        command.env("SOJOURN_NODE_DATA_DIR", directory.path().join("data")).env("SOJOURN_LOG_LEVEL", log_level);
        for (name, address) in ["RESP", "HTTP", "GRPC", "PEERS"].iter().zip(&addresses) {
            command.env(format!("SOJOURN_LISTEN_{name}"), address.to_string());
        }
        let log = File::create(directory.path().join("log")).expect("a file");
        let child = Attended::start(command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log));
        let is_ready = async || http_get(addresses[1], "/readyz").is_ok_and(|(status, _)| status == 200);
        eventually("the node is ready", is_ready).await;
        Self { child, resp: addresses[0], http: addresses[1], grpc: addresses[2], directory }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).expect("a log")
    }

    fn inject(&mut self, place: &str) {
        writeln!(self.child.0.stdin.as_mut().expect("piped"), "{place}").expect("written");
    }

    fn break_next_request(&mut self) {
        let before = self.log().matches("armed").count();
        self.inject("client");
        until("the clock is armed", || self.log().matches("armed").count() > before);
    }
}

#[tokio::test]
async fn a_panic_in_a_background_task_or_thread_is_logged_and_ends_the_process() {
    for (place, level, event) in [("background", "info", "panic in a background task"), ("thread", "off", "panicked")] {
        let mut node = PanickingNode::start(level).await;
        node.inject(place);
        let status = until_found("the node exits", || node.child.0.try_wait().expect("a status"), Option::is_some);
        let log = node.log();
        assert_eq!(status.and_then(|status| status.signal()), Some(Signal::ABORT.as_raw()), "{log}");
        assert!([event, "injected", file!()].iter().all(|part| log.contains(part)), "{log}");
    }
}

#[tokio::test]
async fn a_panic_in_a_request_affects_only_its_client() {
    let mut node = PanickingNode::start("info").await;
    let (mut victim, mut bystander) = (wire::Client::connect(node.resp).await, wire::Client::connect(node.resp).await);
    // Setting up a connection reads the clock too, so each is complete before the clock is armed.
    victim.expect("PING", "+PONG").await;
    bystander.expect("PING", "+PONG").await;

    node.break_next_request();
    victim.send(&[b"TIME"]).await;
    assert_eq!(victim.try_reply().await, None);
    node.break_next_request();
    assert!(http_get(node.http, "/v1/backup").is_err());
    let grpc = sojourn_client::Client::connect([node.grpc.to_string()]).await.expect("connected");
    node.break_next_request();
    let _may_be_retried = grpc.create(sojourn_client::NewSession::new().field("cart", "apples")).await;

    assert_eq!(node.log().matches("panic while serving a client").count(), 3, "{}", node.log());
    bystander.expect("SET sess:1 served", "+OK").await;
}

#[tokio::test]
async fn a_panic_during_compaction_is_reported_as_corruption() {
    let mut node = PanickingNode::start("info").await;
    let threads = fs::read_dir(format!("/proc/{}/task", node.child.0.id())).expect("threads").flatten();
    let mut names = threads.filter_map(|thread| fs::read_to_string(thread.path().join("comm")).ok());
    node.inject(names.find(|name| name.contains("fjall")).expect("the engine's thread").trim());
    until("the node reports corruption", || {
        let (_, metrics) = http_get(node.http, "/metrics").expect("it still runs");
        metrics.lines().any(|line| line.starts_with("sojourn_storage_corrupt") && line.ends_with(" 1"))
    });
}

#[test]
#[ignore = "the gate has another rebuild: run by .ci/full"]
fn a_file_that_makes_the_engine_panic_leads_to_a_rebuild() {
    let world = crate::spec("na", 3).dev();
    assert_eq!(world.answer_at(na(0), "SET sess:1 kept"), "+OK");
    terminate(&world, 0);
    // The engine asserts that the number of levels, which is the first 7 in its manifests, has not changed.
    let current = world.data_dir.join("na-0/engine/keyspaces/0/current");
    let mut pointer = fs::read(&current).expect("read");
    let manifest =
        current.with_file_name(format!("v{}", u64::from_le_bytes(*pointer.first_chunk().expect("a number"))));
    let mut bytes = fs::read(&manifest).expect("read");
    *bytes.iter_mut().find(|byte| **byte == 7).expect("the number of levels") = 6;
    // With a wrong checksum, the engine would not be opened.
    pointer[8..24].copy_from_slice(&xxhash_rust::xxh3::xxh3_128(&bytes).to_le_bytes());
    fs::write(manifest, bytes).and_then(|()| fs::write(current, pointer)).expect("written");
    world.dev(&["start", "na-0"]).done();
    until("it is rebuilt", || metric(&world, 0, "last_rebuild_timestamp_seconds") > Some(0.0));
    let log = fs::read_to_string(world.data_dir.join("na-0.log")).expect("a log");
    assert!(log.contains("panic in the storage engine"), "{log}");
    assert_eq!(world.answer_at(na(0), "GET sess:1"), "kept");
}
