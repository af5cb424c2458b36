//! `sojourn dev` and the admin commands as people type them: real processes, killed for real.

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use sojourn_cluster::region::backend::REQUEST_TIMEOUT;
use sojourn_test_kit::{Attended, PATIENCE, Request, Response, Said, free_ports, said, until, until_found};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// For how long a node may refuse for now, on a busy machine.
const REFUSED_MAX: Duration = Duration::from_secs(60);

/// What a node answers Redis clients that may ask again.
const FOR_NOW: [&str; 3] = ["-CLUSTERDOWN", "-TRYAGAIN", "-LOADING"];

/// What the commands say of something that may succeed when it is done again.
const AGAIN: [&str; 5] = ["again", "no leader", "have not all met", "have not all connected", "did not answer within"];

/// Where the Redis port of a node of the first region is, from the first port on. Its HTTP port is the next one.
pub const fn na(node: u16) -> u16 {
    10 * node + 1
}

/// The same for the second region.
pub const fn eu(node: u16) -> u16 {
    100 + na(node)
}

/// A running `sojourn dev`.
pub struct World {
    process: Attended,
    pub base_port: u16,
    pub data_dir: PathBuf,
    /// Behind the process, so that it goes after it.
    _own_dir: Option<TempDir>,
}

impl World {
    /// Starts a world on so many free ports and in a directory of its own, and waits until it says how to use it.
    pub fn start(ports: u16, more: &[&str]) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let world = Self::start_with(free_ports(ports), directory.path(), more);
        Self { _own_dir: Some(directory), ..world }
    }

    /// As [`World::start`], where the test says.
    pub fn start_with(base_port: u16, data_dir: &Path, more: &[&str]) -> Self {
        Self::start_in(crate::sojourn(), base_port, data_dir, more)
    }

    /// As [`World::start_with`], by a command that has the environment of the nodes.
    pub fn start_in(mut command: Command, base_port: u16, data_dir: &Path, more: &[&str]) -> Self {
        command.args(["dev", "--base-port", &base_port.to_string(), "--data-dir"]).arg(data_dir).args(more);
        let mut process = Attended::start(command.stdout(Stdio::piped()));
        let mut lines = BufReader::new(process.0.stdout.take().expect("piped")).lines();
        let ready = lines.by_ref().map_while(Result::ok).any(|line| line == "Ctrl-C ends all of it.");
        assert!(ready, "dev ended before it was ready");
        // What it says later must not fill the pipe.
        std::thread::spawn(move || lines.for_each(drop));
        Self { process, base_port, data_dir: data_dir.to_owned(), _own_dir: None }
    }

    /// The address of the port that is so far from the first.
    pub fn at(&self, port: u16) -> String {
        format!("127.0.0.1:{}", self.base_port + port)
    }

    /// Runs `sojourn` with these arguments against this world.
    pub fn run(&self, arguments: &[&str]) -> Said {
        let nodes = [2, 12, 22].map(|port| self.at(port)).join(",");
        let mut command = crate::sojourn();
        command.args(arguments).env("SOJOURN_NODE", nodes).env("SOJOURN_NAMESPACE_PASSWORD", "secret");
        said(&mut command)
    }

    /// As [`World::run`], for what must succeed. It is run again as long as that is the advice.
    pub fn done(&self, arguments: &[&str]) -> Said {
        let began = Instant::now();
        loop {
            let said = self.run(arguments);
            if said.code == 0 {
                return said;
            }
            let is_for_now = AGAIN.iter().any(|advice| said.err.contains(advice));
            assert!(is_for_now && began.elapsed() < PATIENCE, "{arguments:?}: {said:?}");
        }
    }

    /// As [`World::done`], for what answers JSON.
    pub fn json(&self, arguments: &[&str]) -> Value {
        let said = self.done(&[arguments, &["-o", "json"]].concat());
        serde_json::from_str(&said.out).expect("JSON")
    }

    /// As [`World::run`], at the node with this HTTP port.
    pub fn run_at(&self, port: u16, arguments: &[&str]) -> Said {
        self.run(&[arguments, &["--node", &self.at(port)]].concat())
    }

    /// As [`World::done`], at the node with this HTTP port.
    pub fn done_at(&self, port: u16, arguments: &[&str]) -> Said {
        self.done(&[arguments, &["--node", &self.at(port)]].concat())
    }

    /// What the node with this HTTP port shows as JSON at present; null if it does not.
    pub fn shown_at(&self, port: u16, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.run_at(port, &[arguments, &["-o", "json"]].concat()).out).unwrap_or_default()
    }

    /// Changes settings of the default namespace, and waits until all nodes have heard of that.
    pub fn set_default(&self, settings: &[(&str, &str)]) {
        let flags =
            settings.iter().flat_map(|(name, value)| [format!("--{}", name.replace('_', "-")), value.to_string()]);
        let flags: Vec<String> = flags.collect();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        self.done(&[&["namespace", "set", "default"], &flags[..]].concat());
        for node in self.nodes() {
            let http: SocketAddr = node["http"].as_str().and_then(|http| http.parse().ok()).expect("an address");
            let shown = || self.shown_at(http.port() - self.base_port, &["namespace", "show", "default"]);
            let has_heard = |shown: &Value| settings.iter().all(|(name, value)| shown["settings"][*name] == *value);
            until_found(&format!("{http} has heard of the settings"), shown, has_heard);
        }
    }

    /// The exit code of `sojourn doctor` with these flags, and what it finds.
    pub fn findings(&self, flags: &[&str]) -> (i32, Vec<Value>) {
        let Said { code, out, err } = self.run(&[&["doctor", "--output=json"], flags].concat());
        let mut said: Value = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{out}{err}"));
        (code, serde_json::from_value(said["findings"].take()).expect("a list"))
    }

    /// The first message that a node sends to the dashboard.
    pub fn live(&self, port: u16) -> Value {
        let mut stream = BufReader::new(TcpStream::connect(self.at(port)).expect("connected"));
        let request = "GET /v1/live HTTP/1.1\r\nHost: localhost\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\
                       Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
        stream.get_mut().write_all(request.as_bytes()).expect("written");
        stream.by_ref().lines().map_while(Result::ok).find(String::is_empty);
        // So long is the head of a frame of 126 bytes to 64 KiB.
        stream.read_exact(&mut [0; 4]).expect("a frame");
        serde_json::Deserializer::from_reader(stream).into_iter().next().expect("one").expect("JSON")
    }

    /// The figures of the node with this HTTP port.
    pub fn metrics(&self, port: u16) -> String {
        http_get(self.base_port + port, "/metrics").expect("answered").body
    }

    /// The JSON that the first node answers to `GET path`, once it can.
    pub fn get(&self, path: &str) -> Value {
        let answer = Request { timeout: PATIENCE, ..Request::get(path) };
        let answer = answer.until_done(([127, 0, 0, 1], self.base_port + 2).into(), PATIENCE).expect("answered");
        serde_json::from_str(&answer.body).expect("JSON")
    }

    /// Pastes a line into a shell that stands in `directory`, and that finds `sojourn`.
    pub fn paste(&self, line: &str, directory: &Path) -> Said {
        let path = format!("{}:/usr/bin:/bin", Path::new(&crate::program()).parent().expect("a directory").display());
        said(Command::new("/bin/sh").args(["-c", line]).current_dir(directory).env("PATH", path))
    }

    /// `sojourn dev <act>`.
    pub fn dev(&self, act: &[&str]) -> Said {
        said(crate::sojourn().arg("dev").args(act).arg("--data-dir").arg(&self.data_dir))
    }

    /// The same for each node of a region of three.
    pub fn dev_all(&self, act: &str, region: &str) {
        (0..3).for_each(|node| drop(self.dev(&[act, &format!("{region}-{node}")]).done()));
    }

    fn nodes(&self) -> Vec<Value> {
        serde_json::from_str(&self.dev(&["status", "-o", "json"]).out).expect("JSON")
    }

    /// The processes of its nodes.
    pub fn pids(&self) -> Vec<i32> {
        let pids = self.nodes().into_iter().filter_map(|node| node["pid"].as_i64());
        pids.map(|pid| i32::try_from(pid).expect("a pid")).collect()
    }

    /// Kills the cluster, and waits until its nodes have ended.
    pub fn end(self) {
        let pids = self.pids();
        self.signal(Signal::KILL);
        until("the nodes end with their cluster", || pids.iter().all(|pid| !is_running(*pid)));
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process.0), signal).expect("signalled");
    }

    /// Sends requests to the port that is so far from the first, as a Redis client would; the lines that come from then on.
    pub fn send(&self, port: u16, requests: &str) -> impl Iterator<Item = String> + use<> {
        let mut stream = TcpStream::connect(self.at(port)).expect("connected");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        stream.write_all(requests.as_bytes()).expect("written");
        BufReader::new(stream).lines().map(|line| line.expect("answered"))
    }

    /// The same for one inline command; the first line of the answer, or its value.
    pub fn redis_at(&self, port: u16, line: &str) -> String {
        let mut lines = self.send(port, &format!("{line}\r\n"));
        let first = lines.next().expect("answered");
        match first.strip_prefix('$').filter(|length| *length != "-1") {
            Some(_length) => lines.next().expect("a value"),
            None => first,
        }
    }

    /// What a node answers once it does not refuse for now, as it may while a leader or another region is looked for.
    pub fn answer_at(&self, port: u16, line: &str) -> String {
        let began = Instant::now();
        loop {
            let asked = Instant::now();
            let answer = self.redis_at(port, line);
            if !is_for_now(&answer) {
                return answer;
            }
            let has_looked = !answer.contains("has no leader") || asked.elapsed() >= REQUEST_TIMEOUT;
            assert!(has_looked, "{line} is refused after {:?}: {answer}", asked.elapsed());
            assert!(began.elapsed() < REFUSED_MAX, "{line} is refused for too long: {answer}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Has a node do something that answers `right` at the first time and `again` at others. What it has refused for now may have
    /// been done, as has what other regions were too slow to confirm.
    pub fn change_at(&self, port: u16, line: &str, right: &str, again: &str) {
        let first = self.redis_at(port, line);
        if is_for_now(&first) || first.starts_with("-NOREPLICAS") {
            let later = self.answer_at(port, line);
            assert!([right, again].contains(&later.as_str()), "{line}: {first}, then {later}");
        } else {
            assert_eq!(first, right, "{line}");
        }
    }
}

/// The entry of a list that has this name under `key`; null if there is none.
pub fn entry<'a>(list: &'a Value, key: &str, name: &str) -> &'a Value {
    list.as_array().into_iter().flatten().find(|entry| entry[key] == name).unwrap_or(&Value::Null)
}

fn is_for_now(answer: &str) -> bool {
    FOR_NOW.iter().any(|code| answer.starts_with(code))
}

fn is_running(pid: i32) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}

#[test]
fn a_world_is_started_broken_mended_and_ended() {
    let directory = tempfile::tempdir().expect("a directory");
    let base_port = free_ports(100);
    let mut world = World::start_with(base_port, directory.path(), &["--regions", "na"]);

    only_one_world_at_a_time(&world);
    sessions_are_listed_and_ended(&world);
    namespaces_come_and_go(&world);
    a_killed_node_stays_down_until_it_is_started(&world);
    a_node_that_does_not_start_says_why(&world);
    moves_are_shown_and_held_up(&world);
    misuse_is_told_apart_from_failure(&world);

    let pids = world.pids();
    world.signal(Signal::INT);
    assert!(world.process.0.wait().expect("ended").success());
    assert!(pids.iter().all(|pid| !is_running(*pid)), "a node outlived Ctrl-C");
    drop(world);

    // What was stored is there again; and however the world ends, its nodes end with it.
    let world = World::start_with(base_port, directory.path(), &["--regions", "na"]);
    until("all sessions are counted", || world.json(&["session", "count"])["sessions"] == 2);
    let pids = world.pids();
    assert_eq!(pids.len(), 3);
    world.signal(Signal::KILL);
    until("the nodes end with their world", || pids.iter().all(|pid| !is_running(*pid)));
    world.dev(&["status"]).reports(1, &["no development cluster is running in"]);
}

fn only_one_world_at_a_time(world: &World) {
    world.dev(&[]).reports(1, &["a development cluster is already running in"]);
    let elsewhere = tempfile::tempdir().expect("a directory");
    let mut command = crate::sojourn();
    command.args(["dev", "--base-port", &world.base_port.to_string(), "--data-dir"]).arg(elsewhere.path());
    said(&mut command).reports(1, &["--base-port"]);
}

fn sessions_are_listed_and_ended(world: &World) {
    for (node, id) in [(0, "sess:a"), (1, "sess:b"), (2, "sess:c")] {
        assert_eq!(world.answer_at(na(node), &format!("SET {id} value EX 3600")), "+OK");
    }
    assert_eq!(world.json(&["session", "count"])["sessions"], 3);
    assert_eq!(world.json(&["session", "count", "--expiring-within", "30m"])["sessions"], 0);
    let listed = world.run(&["session", "list", "--pattern", "sess:*"]);
    assert!(listed.code == 0 && !listed.out.contains("sess:") && listed.out.contains('#'), "{listed:?}");
    let shown = world.json(&["session", "list", "--show-ids", "--pattern", "sess:b"]);
    assert_eq!(shown[0]["id"], "sess:b");
    let shown = world.json(&["session", "get", "sess:a", "--values"]);
    assert_eq!((&shown["fields"][""], &shown["home"]), (&"value".into(), &"na".into()));
    let ttl = world.json(&["session", "ttl", "sess:a", "--set", "10m"])["ttl_ms"].as_u64().expect("a number");
    assert!((500_000..=600_000).contains(&ttl), "{ttl}");
    world.done(&["session", "destroy", "sess:c"]);
    world.run(&["session", "get", "sess:c"]).reports(1, &["no session with this id"]);
    assert_eq!(world.answer_at(11, "GET sess:c"), "$-1");
}

fn namespaces_come_and_go(world: &World) {
    let create = ["namespace", "create", "shop", "--idle-timeout", "30m", "--fields", "json", "--user-path", "user"];
    world.done(&create);
    let names = || world.json(&["namespace", "list"]).as_array().expect("a list").len();
    until("the node has heard of it", || names() == 2);
    world.done(&["namespace", "set", "shop", "--touch-interval", "never", "--db", "3", "--password"]);
    let shop = || world.json(&["namespace", "show", "shop"]);
    until_found("the node has heard of the change", shop, |shop| {
        let settings = &shop["settings"];
        settings["idle_timeout"] == "30m" && settings["touch_interval"] == "never" && shop["has_password"] == true
    });
    world.run(&["namespace", "set", "shap", "--db", "4"]).reports(1, &["shap", "namespace list"]);
    world.done(&["namespace", "drop", "shop"]);
    until("the node has heard of its end", || names() == 1);
}

fn a_killed_node_stays_down_until_it_is_started(world: &World) {
    world.dev(&["kill", "na-0"]).prints(0, &["na-0 is down"]);
    assert_eq!(world.pids().len(), 2);
    // The first node that is asked is the one that is down.
    until("the others lead all shards", || world.run(&["cluster", "status"]).out.contains("not ready: na-0"));
    assert_eq!(world.json(&["session", "get", "sess:b"])["id"], "sess:b");
    world.dev(&["start", "na-0"]).done();
    until("the node is back", || world.run(&["cluster", "members"]).out.contains("3 of 3 nodes ready\n"));
    world.dev(&["stop", "na-1"]).done();
    let status = world.dev(&["status"]);
    assert!(status.out.contains("frozen"), "{status:?}");
    what_clients_gave_up_while_a_node_was_frozen_is_not_done(world);
    until_led_by(world, "na-2");
}

/// `na-1` is frozen.
fn what_clients_gave_up_while_a_node_was_frozen_is_not_done(world: &World) {
    const PORT: u16 = 11;
    let login = |id: &str| world.send(PORT, &format!("SET {id} v EX 3600\r\n"));
    drop(login("sess:given-up"));
    let mut waits = login("sess:waited-for");
    // A pause has to be longer than what a busy node takes.
    std::thread::sleep(Duration::from_millis(1_500));
    world.dev(&["cont", "na-1"]).done();
    let answer = waits.next().expect("answered");
    if is_for_now(&answer) {
        world.answer_at(PORT, "SET sess:waited-for v EX 3600");
    }
    assert!(answer == "+OK" || is_for_now(&answer), "{answer}");
    assert_eq!(world.answer_at(PORT, "GET sess:waited-for"), "v");
    assert_eq!(world.answer_at(PORT, "GET sess:given-up"), "$-1", "it may have been sent again, and ended since");
    world.change_at(PORT, "DEL sess:waited-for", ":1", ":0");
}

fn a_node_that_does_not_start_says_why(world: &World) {
    let (data, kept) = (world.data_dir.join("na-1"), world.data_dir.join("kept"));
    world.dev(&["kill", "na-1"]).done();
    std::fs::rename(&data, &kept).expect("moved");
    // On a busy machine `dev start` may stop waiting before the node has asked the others.
    let is_refused = |said: &Said| said.code == 1 && said.err.contains("another data directory");
    until_found("the node is refused", || world.dev(&["start", "na-1"]), is_refused);
    std::fs::remove_dir_all(&data).expect("removed");
    std::fs::rename(&kept, &data).expect("moved back");
    world.dev(&["start", "na-1"]).done();
    until("the node is back", || world.run(&["cluster", "members"]).out.contains("3 of 3 nodes ready\n"));
}

/// Gives the lead of shard 0 to `node`, once it can take it.
fn until_led_by(world: &World, node: &str) {
    let hand_over = || (world.run(&["cluster", "transfer-leader", "0", node]), world.json(&["cluster", "status"]));
    until_found("the lead is handed over", hand_over, |(_, then)| {
        entry(&then["groups"], "group", "0")["leader"] == node
    });
}

fn moves_are_shown_and_held_up(world: &World) {
    let [peers, resp, grpc, http] = ["--peers", "--resp", "--grpc", "--http"].map(|flag| [flag, "127.0.0.1:9"]);
    let node = [peers, resp, grpc, http].concat();
    let planned = world.run(&[&["cluster", "add-node", "na-3", "--dry-run"], &node[..]].concat());
    assert!(planned.out.contains("Nothing was changed") && planned.out.contains("to na-3"), "{planned:?}");
    assert_eq!(world.json(&["cluster", "members"])["members"].as_array().expect("a list").len(), 3);
    let drained = world.run(&["cluster", "drain", "na-2", "--dry-run"]);
    assert!(drained.out.contains("move leadership from na-2 to na-"), "{drained:?}");
    let held = world.json(&["cluster", "rebalance", "--pause", "--limit", "10MiB"]);
    assert_eq!((&held["paused"], &held["bytes_per_s_max"]), (&true.into(), &(10 << 20).into()));
    assert_eq!(world.json(&["cluster", "rebalance", "--resume", "--limit", "0"])["paused"], false);
    world.run(&["cluster", "advice"]).prints(0, &["No recommendation yet"]);
}

fn misuse_is_told_apart_from_failure(world: &World) {
    assert_eq!(world.run(&["session", "list", "--label", "x"]).code, 2);
    assert_eq!(world.run(&["sesion"]).code, 2);
    world.run(&["cluster", "drain", "na-9"]).reports(1, &["node na-9 not found"]);
    world.dev(&["kill", "na-9"]).reports(1, &["it has na-0, na-1, na-2"]);
    said(crate::sojourn().args(["cluster", "status", "--node", "127.0.0.1:1"]))
        .reports(1, &["cannot connect to a node"]);
}

/// Founder `number` of three, whose ports follow `base`.
fn founder(number: u16, base: u16, directory: &Path) -> Attended {
    let at = |node: u16, port: u16| format!("127.0.0.1:{}", base + 10 * node + port);
    let founders =
        (0..3).map(|node| format!("{}:na-{node}={}", node + 1, [3, 1, 0, 2].map(|port| at(node, port)).join("/")));
    let founders = founders.collect::<Vec<_>>().join(",");
    let mut command = crate::sojourn();
    command.args(["serve", "--node-id", &(number + 1).to_string(), "--region-founders", &founders]);
    command.args(["--region-world", "7", "--log-format", "json"]);
    command.arg("--node-data-dir").arg(directory.join(number.to_string()));
    for (flag, port) in [("--listen-grpc", 0), ("--listen-resp", 1), ("--listen-http", 2), ("--listen-peers", 3)] {
        command.args([flag, &at(number, port)]);
    }
    Attended::start(command.stderr(Stdio::null()))
}

/// `GET path` at a port of the loopback.
pub fn http_get(port: u16, path: &str) -> Option<Response> {
    Request { timeout: PATIENCE, ..Request::get(path) }.send(([127, 0, 0, 1], port).into()).ok()
}

#[test]
fn a_founder_says_what_it_waits_for_and_then_what_it_is() {
    let directory = tempfile::tempdir().expect("a directory");
    let base = free_ports(100) + 26;
    let get = |path: &str| http_get(base + 2, path);
    let is = |path: &str, status: u16| get(path).is_some_and(|answer| answer.status == status);

    let _lone = founder(0, base, directory.path());
    until("the node lives", || is("/livez", 200));
    until("it says for whom it waits", || {
        get("/readyz").is_some_and(|answer| answer.body.contains("na-2 at 127.0.0.1:"))
    });
    assert!(is("/readyz", 503));
    let figures = get("/metrics").expect("answered").body;
    for name in ["sojourn_ready 0", "sojourn_process_open_fds"] {
        assert!(figures.contains(name), "{name} in {figures}");
    }
    let status = get("/v1/status").expect("answered");
    assert!(status.status == 503 && status.body.contains("a quorum of the initial members"), "{status:?}");

    let _other = founder(1, base, directory.path());
    until("two of three found the region", || is("/readyz", 200));
    let figures = get("/metrics").expect("answered").body;
    for name in ["sojourn_ready 1", "sojourn_log_syncs_total", "sojourn_raft_term{group=\"0\"}"] {
        assert!(figures.contains(name), "{name} in {figures}");
    }
    let lost = get("/v1/nowhere").expect("answered");
    assert!(lost.status == 404 && lost.body.contains("GET / lists"), "{lost:?}");
}
