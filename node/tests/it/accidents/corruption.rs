//! Flipped bits, truncated files and missing files in the data directory of one node.

use super::{follow_all, metric, terminate};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sojourn_test_kit::{
    cluster::{CONTINENTS, Cluster, eu, na},
    history::{History, Operation},
    said, until, until_found,
    workload::{Options, Step, User, Workload},
};
use std::{
    collections::BTreeMap,
    env,
    fs::{self, OpenOptions},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    time::Duration,
};

/// So that most reads go to the disk.
const SMALL_CACHE: &str = "16KiB";

fn files(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Stops `na-0`, and flips a bit in its engine's copy of a session.
fn corrupt_a_session(world: &Cluster) -> String {
    let value = format!("MARK{}", String::from_iter((0..60).map(|_| format!("{:x}", rand::random::<u128>()))));
    assert_eq!(world.answer_at(na(0), &format!("SET sess:marked {value}")), "+OK");
    until("all replicas have it", || (0..3).all(|node| metric(world, node, "raft_unapplied_entries") == Some(0.0)));
    terminate(world, 0);
    let flipped = files(&world.data_dir.join("na-0/engine")).into_iter().filter(|file| {
        let mut bytes = fs::read(file).expect("read");
        let found = bytes.windows(4).position(|window| window == b"MARK");
        found.inspect(|at| bytes[at + 30] ^= 1).inspect(|_| fs::write(file, &bytes).expect("written")).is_some()
    });
    assert_eq!(flipped.count(), 1);
    value
}

fn has_finding(world: &Cluster, kind: &str) -> bool {
    world.findings(&["--lasting=0ms"]).1.iter().any(|finding| finding["kind"] == kind && finding["about"] == "na-0")
}

/// Waits until a node has verified its files, and makes it answer for the sessions.
fn let_serve(world: &Cluster, node: u16) {
    sojourn_test_kit::until_seen("the node is sound", || {
        let [scrubbed, corrupt] =
            ["last_scrub_timestamp_seconds", "storage_corrupt"].map(|name| metric(world, node, name));
        if !(scrubbed > Some(0.0) && corrupt == Some(0.0)) {
            return Err(format!("scrubbed at {scrubbed:?}, corrupt: {corrupt:?}"));
        }
        let at_peer = |command| world.run_at(10 * ((node + 1) % 3) + 2, &["cluster", command]);
        let said = at_peer("ok-to-stop");
        if said.code == 0 { Ok(()) } else { Err(said.out + &said.err + &at_peer("status").out) }
    });
    for shard in ["0", "1"] {
        until("it leads", || world.run(&["cluster", "transfer-leader", shard, &format!("na-{node}")]).code == 0);
    }
}

#[test]
fn a_corrupt_node_steps_down_and_is_rebuilt_once_the_others_have_a_quorum() {
    let world = crate::spec("na", 3).dev();
    let value = corrupt_a_session(&world);
    world.dev(&["kill", "na-2"]).done();
    world.dev(&["start", "na-0"]).done();

    until("the scrub has found it", || has_finding(&world, "corrupt"));
    until("it leads nothing", || metric(&world, 0, "raft_is_leader") == Some(0.0));
    assert_eq!(world.answer_at(na(0), "GET sess:marked"), value);
    assert_eq!(world.answer_at(na(0), "SET sess:meanwhile 1"), "+OK", "it still makes the quorum");
    assert_eq!(metric(&world, 0, "last_rebuild_timestamp_seconds"), Some(0.0));

    world.dev(&["start", "na-2"]).done();
    until("it is rebuilt", || has_finding(&world, "rebuilt"));
    let_serve(&world, 0);
    let said = follow_all(&world, "corruption.md");
    assert!(
        said.contains("replaced them from its peers") && said.contains("\"reason\": \"the storage engine's"),
        "{said}"
    );
    world.dev(&["kill", "na-1"]).done();
    assert_eq!(
        ["marked", "meanwhile"].map(|id| world.answer_at(na(0), &format!("GET sess:{id}"))),
        [value, "1".to_owned()]
    );
}

#[test]
fn a_node_without_peers_keeps_its_files_and_says_what_to_do() {
    let world = crate::spec("na", 1).dev();
    assert_eq!(world.answer_at(na(0), "SET sess:1 kept"), "+OK");
    terminate(&world, 0);
    let (log, aside) = (world.data_dir.join("na-0/log"), world.data_dir.join("aside"));
    fs::rename(&log, &aside).expect("moved");
    for _attempt in 0..2 {
        world.dev(&["start", "na-0"]).reports(1, &["cannot be rebuilt from peers", "restore a backup", "is missing"]);
    }
    fs::rename(&aside, &log).expect("moved back");
    fs::write(world.data_dir.join("na-0/identity"), "sojo").expect("written");
    world.dev(&["start", "na-0"]).done();
    assert_eq!(world.answer_at(na(0), "GET sess:1"), "kept");
}

#[test]
#[ignore = "nine nodes: run by .ci/full"]
fn a_node_that_loses_its_log_is_rebuilt_among_three_regions() {
    let world = crate::spec("na,eu,apac", 3).delays(CONTINENTS).dev();
    world.done(&["cluster", "upgrade", "status"]);
    assert_eq!(world.answer_at(eu(0), "SET sess:eu 1"), "+OK");
    assert_eq!(world.answer_at(na(0), "SET sess:na 2"), "+OK");
    for node in 0..3 {
        let name = format!("na-{node}");
        world.dev(&["kill", &name]).done();
        fs::remove_dir_all(world.data_dir.join(&name).join("log")).expect("removed");
        world.dev(&["start", &name]).done();
        let_serve(&world, node);
        assert!(metric(&world, node, "last_rebuild_timestamp_seconds") > Some(0.0));
        assert_eq!(["eu", "na"].map(|id| world.answer_at(na(node), &format!("GET sess:{id}"))), ["1", "2"]);
    }
    // The control group now needs the rebuilt voters.
    world.dev_all("kill", "apac");
    until("the other regions agree", || world.run(&["namespace", "create", "shop"]).code == 0);
    world.change_at(na(0), "DEL sess:eu", ":1", ":0");
    until_found("the logout has arrived", || world.redis_at(eu(1), "GET sess:eu"), |answer| answer == "$-1");
}

/// Damages one file, and says how. Each kind of file is equally likely; names that differ only in digits are of one kind.
fn damage(data_dir: &Path, rng: &mut StdRng) -> Option<String> {
    let mut kinds = BTreeMap::<String, Vec<PathBuf>>::new();
    for file in files(data_dir) {
        let kind = file.strip_prefix(data_dir).ok()?.to_str()?.replace(|letter: char| letter.is_ascii_digit(), "");
        kinds.entry(kind).or_default().push(file);
    }
    let kinds = Vec::from_iter(kinds);
    // Those with sessions, and the metadata that locates them, twice.
    let favoured = ["log/", "tables", "blobs", "current", "/v", "control"];
    let weight = |(kind, _): &(String, _)| 1 + u32::from(favoured.iter().any(|part| kind.contains(part)));
    let (kind, files) = kinds.choose_weighted(rng, weight).ok()?;
    damage_file(files.choose(rng)?, rng).map(|how| format!("{kind} {how}"))
}

fn damage_file(path: &Path, rng: &mut StdRng) -> Option<&'static str> {
    let bytes = fs::read(path).ok()?;
    let used = Vec::from_iter(bytes.chunks(512).enumerate().filter(|(_, sector)| *sector != [0; 512]));
    let (sector, content) = used.choose(rng).filter(|_| bytes.len() < 1 << 20 || used.len() > 1)?;
    let at = sector * 512 + rng.random_range(0..content.len());
    let file = OpenOptions::new().write(true).open(path).ok()?;
    let (how, done) = match rng.random_range(0..4) {
        0 => ("removed", fs::remove_file(path)),
        1 => ("truncated", file.set_len(at as u64)),
        // That makes an unknown version, which is left to the operator.
        _ if path.ends_with("engine/version") && at == 3 => return None,
        _ => ("flipped", file.write_all_at(&[bytes[at] ^ 1 << rng.random_range(0..8)], at as u64)),
    };
    done.ok().map(|()| how)
}

fn corrupt_under_load(rounds: u64, seed: u64) {
    let world = crate::spec("na", 3).set("limits.memory_bytes_max", SMALL_CACHE).dev();
    let users = [1, 2].map(|number| {
        let options = Options { has_payloads: true, lifetime: Duration::from_secs(86_400), ..Options::default() };
        let mut user = User::new(number, world.regions()[0].nodes(), options);
        user.sessions.extend((0..300).map(|session| History::new(format!("sess:{number}:{session}"))));
        user
    });
    let mut workload = Workload::run(users, random_request).expect("started");
    let (mut rng, mut rebuilds) = (StdRng::seed_from_u64(seed), 0);
    for round in 1..=rounds {
        let node = rng.random_range(0..3);
        let (name, way) = (format!("na-{node}"), *["running", "killed", "stopped"].choose(&mut rng).expect("one"));
        let rebuilt_before = fs::read(world.data_dir.join(&name).join("last-rebuild.json")).ok();
        match way {
            "killed" => drop(world.dev(&["kill", &name]).done()),
            "stopped" => terminate(&world, node),
            _ => {}
        }
        let what = (0..).find_map(|_| damage(&world.data_dir.join(&name), &mut rng)).expect("a file");
        eprintln!("round {round}: {name} {way}: {what}");
        if way == "running" {
            check_all(&mut workload);
            // It may be restarting by itself.
            let _killed = world.dev(&["kill", &name]);
        }
        world.dev(&["start", &name]).done();
        let_serve(&world, node);
        check_all(&mut workload);
        rebuilds += u64::from(fs::read(world.data_dir.join(&name).join("last-rebuild.json")).ok() != rebuilt_before);
    }
    workload.finish().expect("no wrong reply");
    let backup = world.data_dir.join("backup");
    said(crate::sojourn().arg("backup").arg(backup).args(["--node", &world.at(2)])).done();
    let acknowledged = workload.take_counts().visits;
    eprintln!("{rounds} corruptions, {rebuilds} rebuilds, {acknowledged} acknowledged writes");
    assert!(rebuilds > 0 && acknowledged > rounds);
}

fn random_request(user: &mut User) -> Step {
    if rand::random_ratio(1, 50) {
        user.roam();
    }
    let session = rand::random_range(0..user.sessions.len());
    match rand::random_range(0..10) {
        0..4 => user.send(session, Operation::Read),
        4 => user.send(session, Operation::Delete),
        // A login reads first. A save that queues at a starting node is refused if the logout came after that node opened its port.
        _ if user.sessions[session].is_logged_out() || user.sessions[session].is_logging_out() => {
            user.send(session, Operation::Read)?;
            user.save(session)
        }
        _ => user.save(session),
    }
}

/// Interrupts the workload to read every session.
fn check_all(workload: &mut Workload) {
    let mut users = workload.finish().expect("no wrong reply");
    for user in &mut users {
        for session in 0..user.sessions.len() {
            if session.is_multiple_of(50) {
                user.roam();
            }
            user.complete(session, Operation::Read).expect("no wrong reply");
        }
    }
    *workload = Workload::run(users, random_request).expect("started");
}

#[test]
#[ignore = "200 restarts of a node: run by .ci/full"]
fn random_corruptions_under_load_give_no_wrong_answer_and_lose_no_write() {
    let number = |name, default| env::var(name).map_or(default, |number| number.parse().expect("a number"));
    corrupt_under_load(number("CORRUPTIONS", 200), number("SEED", 1));
}

/// Snapshot files exist only during a transfer, and the control file only with several regions.
#[test]
#[ignore = "fills the log: run by .ci/full"]
fn random_corruptions_of_snapshots_and_control_files_stop_no_node() {
    let mut rng = StdRng::seed_from_u64(env::var("SEED").map_or(1, |seed| seed.parse().expect("a number")));
    let world = crate::spec("na,eu", 1).dev();
    assert_eq!(world.answer_at(eu(0), "SET sess:eu 1"), "+OK");
    for _ in 0..4 {
        let control = world.data_dir.join("na-0/control");
        until("the control file is written", || fs::metadata(&control).is_ok_and(|file| file.len() > 0));
        world.dev(&["kill", "na-0"]).done();
        eprintln!("control {}", damage_file(&control, &mut rng).expect("damaged"));
        world.dev(&["start", "na-0"]).done();
        assert_eq!(world.answer_at(na(0), "GET sess:eu"), "1");
    }
    drop(world);

    let world = crate::spec("na", 1).set("limits.log_bytes_max", "256MiB").dev();
    let value = "v".repeat(40_000);
    for _ in 0..20 {
        let requests = String::from_iter((0..250).map(|number| format!("SET sess:{number} {value}\r\n")));
        assert!(world.send(na(0), &requests).take(250).all(|answer| answer == "+OK"));
    }
    world.done(&["cluster", "rebalance", "--limit", "2MiB"]);
    let _joined = [1, 2].map(|position| world.regions()[0].join(position, &[]).expect("started"));
    let mut damaged = Vec::new();
    until("three snapshot files are damaged", || {
        let is_snapshot =
            |file: &PathBuf| file.parent().is_some_and(|it| it.ends_with("snapshots")) && !damaged.contains(file);
        if let Some(file) = Vec::from_iter(files(&world.data_dir).into_iter().filter(is_snapshot)).choose(&mut rng)
            && let Some(how) = damage_file(file, &mut rng)
        {
            eprintln!("{} {how}", file.display());
            damaged.push(file.clone());
        }
        damaged.len() == 3
    });
    world.done(&["cluster", "rebalance", "--limit", "0"]);
    for node in [1, 2] {
        let_serve(&world, node);
        assert_eq!(world.answer_at(na(node), "GET sess:7"), value);
        assert_eq!(metric(&world, node, "last_rebuild_timestamp_seconds"), Some(0.0));
    }
}
