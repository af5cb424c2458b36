//! `sojourn dev` and the admin commands as people type them: real processes, killed for real.

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use sojourn_cluster::region::backend::REQUEST_TIMEOUT;
use sojourn_test_kit::{Attended, PATIENCE, Request, Response, Said, free_ports, said, until, until_seen};
use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

/// For how long a node may refuse for now, on a busy machine.
const REFUSED_MAX: Duration = Duration::from_secs(60);

/// What a node answers Redis clients that may ask again.
const FOR_NOW: [&str; 3] = ["-CLUSTERDOWN", "-TRYAGAIN", "-LOADING"];

/// What the commands say of something that may succeed when it is done again.
const AGAIN: [&str; 4] = ["again", "no leader", "have not all met", "did not answer within"];

/// A running `sojourn dev`.
pub struct World<'a> {
    process: Attended,
    pub base_port: u16,
    data_dir: &'a Path,
}

impl<'a> World<'a> {
    /// Starts a world of one region and waits until it says how to use it.
    fn start(base_port: u16, data_dir: &'a Path) -> Self {
        Self::start_with(base_port, data_dir, &["--regions", "na"])
    }

    /// As [`World::start`], with more arguments.
    pub fn start_with(base_port: u16, data_dir: &'a Path, more: &[&str]) -> Self {
        Self::start_in(crate::sojourn(), base_port, data_dir, more)
    }

    /// As [`World::start_with`], by a command that has the environment of the nodes.
    pub fn start_in(mut command: Command, base_port: u16, data_dir: &'a Path, more: &[&str]) -> Self {
        command.args(["dev", "--base-port", &base_port.to_string(), "--data-dir"]).arg(data_dir).args(more);
        let mut process = Attended::start(command.stdout(Stdio::piped()));
        let mut lines = BufReader::new(process.0.stdout.take().expect("piped")).lines();
        let ready = lines.by_ref().map_while(Result::ok).any(|line| line == "Ctrl-C ends all of it.");
        assert!(ready, "dev ended before it was ready");
        // What it says later must not fill the pipe.
        std::thread::spawn(move || lines.for_each(drop));
        Self { process, base_port, data_dir }
    }

    /// Runs `sojourn` with these arguments against this world.
    pub fn run(&self, arguments: &[&str]) -> Said {
        let nodes = [2, 12, 22].map(|port| format!("127.0.0.1:{}", self.base_port + port)).join(",");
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

    /// Changes settings of the default namespace, and waits until all nodes have heard of that.
    pub fn set_default(&self, settings: &[(&str, &str)]) {
        let flags =
            settings.iter().flat_map(|(name, value)| [format!("--{}", name.replace('_', "-")), value.to_string()]);
        let flags: Vec<String> = flags.collect();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        self.done(&[&["namespace", "set", "default"], &flags[..]].concat());
        let nodes: Value = serde_json::from_str(&self.dev(&["status", "-o", "json"]).out).expect("JSON");
        for node in nodes.as_array().expect("nodes") {
            let node = node["http"].as_str().expect("an address");
            until_seen("all nodes have heard of the settings", || {
                let shown = self.run(&["namespace", "show", "default", "-o", "json", "--node", node]);
                let shown: Value = serde_json::from_str(&shown.out).unwrap_or_default();
                let has_heard = settings.iter().all(|(name, value)| shown["settings"][*name] == *value);
                if has_heard { Ok(()) } else { Err(format!("{node}: {shown}")) }
            });
        }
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
        said(crate::sojourn().arg("dev").args(act).arg("--data-dir").arg(self.data_dir))
    }

    /// The processes of its nodes.
    pub fn pids(&self) -> Vec<i32> {
        let status = self.dev(&["status", "-o", "json"]);
        let nodes: Value = serde_json::from_str(&status.out).expect("JSON");
        let pids = nodes.as_array().expect("nodes").iter().filter_map(|node| node["pid"].as_i64());
        pids.map(|pid| i32::try_from(pid).expect("a pid")).collect()
    }

    fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(i32::try_from(self.process.0.id()).expect("a pid")).expect("a pid");
        kill_process(pid, signal).expect("signalled");
    }

    /// Sends one inline command to the port that is so far from the first, as a Redis client would; the first line of the answer.
    pub fn redis_at(&self, port: u16, line: &str) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.base_port + port)).expect("connected");
        stream.write_all(format!("{line}\r\n").as_bytes()).expect("written");
        let mut lines = BufReader::new(stream).lines().map(|line| line.expect("answered"));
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
    /// been done.
    pub fn change_at(&self, port: u16, line: &str, right: &str, again: &str) {
        let first = self.redis_at(port, line);
        if is_for_now(&first) {
            let later = self.answer_at(port, line);
            assert!([right, again].contains(&later.as_str()), "{line}: {first}, then {later}");
        } else {
            assert_eq!(first, right, "{line}");
        }
    }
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
    let mut world = World::start(base_port, directory.path());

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
    let world = World::start(base_port, directory.path());
    until("all sessions are counted", || world.json(&["session", "count"])["sessions"] == 2);
    let pids = world.pids();
    assert_eq!(pids.len(), 3);
    world.signal(Signal::KILL);
    until("the nodes end with their world", || pids.iter().all(|pid| !is_running(*pid)));
    let status = world.dev(&["status"]);
    assert!(status.code == 1 && status.err.contains("no world runs in"), "{status:?}");
}

fn only_one_world_at_a_time(world: &World<'_>) {
    let again = world.dev(&[]);
    assert!(again.code == 1 && again.err.contains("a world runs in"), "{again:?}");
    let elsewhere = tempfile::tempdir().expect("a directory");
    let mut command = crate::sojourn();
    command.args(["dev", "--base-port", &world.base_port.to_string(), "--data-dir"]).arg(elsewhere.path());
    let taken = said(&mut command);
    assert!(taken.code == 1 && taken.err.contains("--base-port"), "{taken:?}");
}

fn sessions_are_listed_and_ended(world: &World<'_>) {
    for (node, id) in [(0, "sess:a"), (1, "sess:b"), (2, "sess:c")] {
        assert_eq!(world.answer_at(10 * node + 1, &format!("SET {id} value EX 3600")), "+OK");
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
    let gone = world.run(&["session", "get", "sess:c"]);
    assert!(gone.code == 1 && gone.err.contains("no session with this id"), "{gone:?}");
    assert_eq!(world.answer_at(11, "GET sess:c"), "$-1");
}

fn namespaces_come_and_go(world: &World<'_>) {
    let create = ["namespace", "create", "shop", "--idle-timeout", "30m", "--fields", "json", "--user-path", "user"];
    world.done(&create);
    let names = || world.json(&["namespace", "list"]).as_array().expect("a list").len();
    until("the node has heard of it", || names() == 2);
    world.done(&["namespace", "set", "shop", "--touch-interval", "never", "--db", "3", "--password"]);
    until_seen("the node has heard of the change", || {
        let shop = world.json(&["namespace", "show", "shop"]);
        let settings = &shop["settings"];
        let is_right = settings["idle_timeout"] == "30m" && settings["touch_interval"] == "never";
        if is_right && shop["has_password"] == true { Ok(()) } else { Err(shop.to_string()) }
    });
    let unknown = world.run(&["namespace", "set", "shap", "--db", "4"]);
    assert!(unknown.code == 1 && unknown.err.contains("shap") && unknown.err.contains("namespace list"), "{unknown:?}");
    world.done(&["namespace", "drop", "shop"]);
    until("the node has heard of its end", || names() == 1);
}

fn a_killed_node_stays_down_until_it_is_started(world: &World<'_>) {
    let killed = world.dev(&["kill", "na-0"]);
    assert!(killed.code == 0 && killed.out.contains("na-0 is down"), "{killed:?}");
    assert_eq!(world.pids().len(), 2);
    // The first node that is asked is the one that is down.
    until("the others lead all shards", || world.run(&["cluster", "status"]).out.contains("not ready: na-0"));
    assert_eq!(world.json(&["session", "get", "sess:b"])["id"], "sess:b");
    let started = world.dev(&["start", "na-0"]);
    assert_eq!(started.code, 0, "{started:?}");
    until("the node is back", || world.run(&["cluster", "members"]).out.contains("3 of 3 nodes ready\n"));
    assert_eq!(world.dev(&["stop", "na-1"]).code, 0);
    let status = world.dev(&["status"]);
    assert!(status.out.contains("frozen"), "{status:?}");
    what_clients_gave_up_while_a_node_was_frozen_is_not_done(world);
    until_led_by(world, "na-2");
}

/// `na-1` is frozen.
fn what_clients_gave_up_while_a_node_was_frozen_is_not_done(world: &World<'_>) {
    const PORT: u16 = 11;
    let login = |id: &str| {
        let mut stream = TcpStream::connect(("127.0.0.1", world.base_port + PORT)).expect("connected");
        stream.write_all(format!("SET {id} v EX 3600\r\n").as_bytes()).expect("written");
        stream
    };
    drop(login("sess:given-up"));
    let waits = login("sess:waited-for");
    // A pause has to be longer than what a busy node takes.
    std::thread::sleep(Duration::from_millis(1_500));
    assert_eq!(world.dev(&["cont", "na-1"]).code, 0);
    let answer = BufReader::new(waits).lines().next().expect("answered").expect("a line");
    if is_for_now(&answer) {
        world.answer_at(PORT, "SET sess:waited-for v EX 3600");
    }
    assert!(answer == "+OK" || is_for_now(&answer), "{answer}");
    assert_eq!(world.answer_at(PORT, "GET sess:waited-for"), "v");
    assert_eq!(world.answer_at(PORT, "GET sess:given-up"), "$-1", "it may have been sent again, and ended since");
    world.change_at(PORT, "DEL sess:waited-for", ":1", ":0");
}

fn a_node_that_does_not_start_says_why(world: &World<'_>) {
    let (data, kept) = (world.data_dir.join("na-1"), world.data_dir.join("kept"));
    assert_eq!(world.dev(&["kill", "na-1"]).code, 0);
    std::fs::rename(&data, &kept).expect("moved");
    // On a busy machine `dev start` may stop waiting before the node has asked the others.
    until_seen("the node is refused", || match world.dev(&["start", "na-1"]) {
        refused if refused.code == 1 && refused.err.contains("another data directory") => Ok(()),
        said => Err(format!("{said:?}")),
    });
    std::fs::remove_dir_all(&data).expect("removed");
    std::fs::rename(&kept, &data).expect("moved back");
    assert_eq!(world.dev(&["start", "na-1"]).code, 0);
    until("the node is back", || world.run(&["cluster", "members"]).out.contains("3 of 3 nodes ready\n"));
}

/// Gives the lead of shard 0 to `node`, once it can take it.
fn until_led_by(world: &World<'_>, node: &str) {
    until_seen("the lead is handed over", || {
        let handed_over = world.run(&["cluster", "transfer-leader", "0", node]);
        let groups = world.json(&["cluster", "status"])["groups"].clone();
        let shard = groups.as_array().expect("groups").iter().find(|group| group["group"] == "0").expect("shard 0");
        if shard["leader"] == node { Ok(()) } else { Err(format!("{handed_over:?} {shard}")) }
    });
}

fn moves_are_shown_and_held_up(world: &World<'_>) {
    let [peers, resp, grpc, http] = ["--peers", "--resp", "--grpc", "--http"].map(|flag| [flag, "127.0.0.1:9"]);
    let node = [peers, resp, grpc, http].concat();
    let planned = world.run(&[&["cluster", "add-node", "na-3", "--dry-run"], &node[..]].concat());
    assert!(planned.out.contains("Nothing was changed") && planned.out.contains("to na-3"), "{planned:?}");
    assert_eq!(world.json(&["cluster", "members"])["members"].as_array().expect("a list").len(), 3);
    let drained = world.run(&["cluster", "drain", "na-2", "--dry-run"]);
    assert!(drained.out.contains("the lead from na-2 to na-"), "{drained:?}");
    let held = world.json(&["cluster", "rebalance", "--pause", "--limit", "10MiB"]);
    assert_eq!((&held["paused"], &held["bytes_per_s_max"]), (&true.into(), &(10 << 20).into()));
    assert_eq!(world.json(&["cluster", "rebalance", "--resume", "--limit", "0"])["paused"], false);
    let advice = world.run(&["cluster", "advice"]);
    assert!(advice.code == 0 && advice.out.contains("not judged yet"), "{advice:?}");
}

fn misuse_is_told_apart_from_failure(world: &World<'_>) {
    assert_eq!(world.run(&["session", "list", "--label", "x"]).code, 2);
    assert_eq!(world.run(&["sesion"]).code, 2);
    let unknown = world.run(&["cluster", "drain", "na-9"]);
    assert!(unknown.code == 1 && unknown.err.contains("no node na-9"), "{unknown:?}");
    let refused = world.dev(&["kill", "na-9"]);
    assert!(refused.code == 1 && refused.err.contains("it has na-0, na-1, na-2"), "{refused:?}");
    let nowhere = said(crate::sojourn().args(["cluster", "status", "--node", "127.0.0.1:1"]));
    assert!(nowhere.code == 1 && nowhere.err.contains("no node answers"), "{nowhere:?}");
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
    assert!(status.status == 503 && status.body.contains("a majority of the founders"), "{status:?}");

    let _other = founder(1, base, directory.path());
    until("two of three found the region", || is("/readyz", 200));
    let figures = get("/metrics").expect("answered").body;
    for name in ["sojourn_ready 1", "sojourn_log_syncs_total", "sojourn_raft_term{group=\"0\"}"] {
        assert!(figures.contains(name), "{name} in {figures}");
    }
    let lost = get("/v1/nowhere").expect("answered");
    assert!(lost.status == 404 && lost.body.contains("GET / lists"), "{lost:?}");
}
