//! Faults, one after the other. `sojourn doctor`, `cluster status`, the dashboard, the log and the metrics name each of them alike, and
//! what they say is pasted into a shell and mends it.

mod clients;

use rustix::thread::{UnshareFlags, unshare_unsafe};
use serde_json::Value;
use sojourn_test_kit::{cluster::Cluster, said, skip, until, until_found, until_seen};
use std::{
    cell::Cell,
    env,
    fs::{self, File},
    io::Write,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Instant,
};

/// Only the disk that is filled on purpose may be full, and how quick this machine is, is not the question.
const LENIENT: [&str; 3] = ["--lasting=500ms", "--disk-free=2,1", "--slow=1m"];

/// The room on the disk of `na-0`: its log takes up to half of it.
const DISK: &str = "size=512m";

/// Among three, a stream that lags would take a detour.
const REGIONS: [&str; 4] = ["na", "eu", "apac", "sa"];

type Fault = (&'static str, fn(&Ward));

#[test]
#[ignore = "long scenario matrix: run by .ci/full"]
fn faults_are_named_alike_everywhere_and_mended_by_what_is_said() {
    let worlds: [fn(&Path) -> Vec<&'static str>; 3] = [in_a_region, in_four_regions, clients::at_one_node];
    // Each world waits for most of the time.
    let mended = thread::scope(|scope| {
        let worlds = worlds.map(|world| scope.spawn(move || world(tempfile::tempdir().expect("a directory").path())));
        worlds.map(|world| world.join().expect("all are mended")).concat()
    });
    assert!(mended.len() == 21 || env::var_os("CI").is_none(), "{mended:?}");
}

fn in_a_region(directory: &Path) -> Vec<&'static str> {
    let disk = directory.join("disk");
    fs::create_dir(&disk).expect("created");
    let is_small = mount(&disk);
    if !is_small {
        skip("a full disk and a full log need root, to mount a small disk");
    }
    let (data_dir, own) = (directory.join(".data/dev"), disk.join("sojourn"));
    for place in [&data_dir, &own] {
        fs::create_dir_all(place).expect("created");
    }
    symlink(own, data_dir.join("na-0")).expect("linked");
    let ward = Ward::new(crate::spec("na", 3).directory(&data_dir).dev(), directory);
    let full: [Fault; 2] = [("full disk", a_disk_is_full), ("full log", a_log_is_full)];
    let others: [Fault; 6] = [
        ("dead node", |ward| a_node_is_silent(ward, "kill")),
        ("frozen node", |ward| a_node_is_silent(ward, "stop")),
        ("paused rebalancing", rebalancing_is_paused),
        ("wrong clock", a_clock_is_wrong),
        ("unbalanced leads", leads_are_unbalanced),
        ("lost quorum", a_quorum_is_lost),
    ];
    ward.go_through(others.into_iter().chain(full.into_iter().filter(|_| is_small)))
}

fn in_four_regions(directory: &Path) -> Vec<&'static str> {
    certify(directory, &["init"]);
    certify(directory, &["node", "world"]);
    let mut spec = crate::spec(&REGIONS.join(","), 1).directory(&directory.join(".data/dev"));
    for (key, file) in [("tls.certificate", "world.pem"), ("tls.key", "world.key"), ("tls.authority", "authority.pem")]
    {
        spec = spec.set(key, directory.join("certs").join(file).display());
    }
    let ward = Ward::new(spec.dev(), directory);
    let faults: [Fault; 5] = [
        ("certificate near its end", a_certificate_ends_soon),
        ("authority near its end", the_authority_ends_soon),
        ("lagging stream", a_stream_lags),
        ("cut region", a_region_is_cut_off),
        ("lost region", a_region_is_lost),
    ];
    ward.go_through(faults)
}

/// Mounts a small disk that only this thread and what it starts can see. It ends with them.
fn mount(disk: &Path) -> bool {
    // SAFETY: this thread goes on sharing its open files.
    #[allow(unsafe_code)]
    let unshared = unsafe { unshare_unsafe(UnshareFlags::NEWNS) };
    let mount =
        |arguments: &[&str]| Command::new("mount").args(arguments).status().is_ok_and(|status| status.success());
    let disk = disk.to_str().expect("text");
    unshared.is_ok() && mount(&["--make-rprivate", "/"]) && mount(&["-t", "tmpfs", "-o", DISK, "sojourn", disk])
}

fn certify(directory: &Path, arguments: &[&str]) {
    said(crate::sojourn().arg("certs").args(arguments).current_dir(directory)).done();
}

/// A world, and somebody who knows nothing of it but what the doctor says.
struct Ward {
    world: Cluster,
    /// Where `sojourn dev` was started.
    directory: PathBuf,
    /// The region whose first node is looked at.
    region: Cell<&'static str>,
}

impl Ward {
    fn new(world: Cluster, directory: &Path) -> Self {
        Self { world, directory: directory.to_owned(), region: Cell::new("na") }
    }

    /// Brings about one fault after the other, each in a world that is well. Returns those that were mended.
    fn go_through(&self, faults: impl IntoIterator<Item = Fault>) -> Vec<&'static str> {
        self.is_well("before anything happens");
        let mended = faults.into_iter().map(|(fault, happens)| {
            happens(self);
            self.is_well(fault);
            fault
        });
        mended.collect()
    }

    /// How far the HTTP port of the node that is looked at is from the first port.
    fn port(&self) -> u16 {
        let before = REGIONS.iter().take_while(|region| **region != self.region.get()).count();
        100 * u16::try_from(before).expect("small") + 2
    }

    /// The alerts in the first message that the dashboard gets.
    fn on_the_dashboard(&self) -> Vec<Value> {
        serde_json::from_value(self.world.live(self.port())["alerts"].take()).expect("a list")
    }

    /// Waits until nobody has anything to say.
    fn is_well(&self, after: &str) {
        until_seen(&format!("all is well: {after}"), || {
            let figures = self.world.metrics(self.port());
            let is_of_machine = |line: &str| line.contains("kind=\"slow\"") || line.contains("kind=\"disk_fills\"");
            match figures.lines().find(|line| line.starts_with("sojourn_finding{") && !is_of_machine(line)) {
                Some(found) if !found.contains("region_back") => return Err(found.to_owned()),
                _ => {}
            }
            let (code, findings) = self.world.findings(&LENIENT);
            // On a busy machine others may have begun to act for a region, which takes over again when somebody says so.
            for finding in findings.iter().filter(|finding| finding["kind"] == "region_back") {
                self.paste(finding["remedy"].as_str().expect("a line"));
            }
            if code == 0 { Ok(()) } else { Err(format!("{findings:?}")) }
        });
    }

    /// Waits until all places name a problem of this kind. Returns what the doctor says of it.
    fn named(&self, (severity, kind): (&str, &str), problem: &str) -> Value {
        let (began, mut said) = (Instant::now(), Value::Null);
        let is_it = |finding: &Value, sentence: &str| {
            let says = finding[sentence].as_str().is_some_and(|named| named.contains(problem));
            says && finding["kind"] == kind && finding["severity"] == severity
        };
        // First where it is found although nobody looks.
        let figure = format!("kind=\"{kind}\",severity=\"{severity}\"}} 1");
        let found = || {
            thread::sleep(std::time::Duration::from_millis(100));
            let figures = self.world.metrics(self.port());
            figures.lines().filter(|line| line.starts_with("sojourn_finding{")).collect::<String>()
        };
        until_found(&figure, found, |found| found.contains(&figure));
        eprintln!("{kind} ({problem}): found after {:.1?}", began.elapsed());
        until_seen(problem, || {
            let (code, findings) = self.world.findings(&LENIENT);
            said = findings.iter().find(|finding| is_it(finding, "problem")).ok_or(format!("{findings:?}"))?.clone();
            assert!(code == 2 || code == 1 && severity == "warning", "{code}: {said}");
            let alerts = self.on_the_dashboard();
            let is_same = |alert: &Value| {
                is_it(alert, "what") && ["about", "runbook"].iter().all(|same| alert[same] == said[same])
            };
            let alert = alerts.iter().find(|alert| is_same(alert)).ok_or(format!("on the dashboard: {alerts:?}"))?;
            let status = self.world.run_at(self.port(), &["cluster", "status"]).out;
            let is_told = status.contains(problem) && status.contains(alert["mend"].as_str().expect("a line"));
            if is_told { Ok(()) } else { Err(status) }
        });
        let log = fs::read_to_string(self.world.data_dir.join(format!("{}-0.log", self.region.get()))).expect("a log");
        let level = if severity == "warning" { "WARN" } else { "ERROR" };
        let is_logged = log.lines().any(|line| line.contains(level) && line.contains(&format!("\"{kind}\"")));
        assert!(is_logged, "{kind} in {log}");
        said
    }

    /// The same, and does what the doctor says, which begins with `remedy`. Returns what that prints.
    fn mend(&self, what: (&str, &str), problem: &str, remedy: &str) -> String {
        let said = self.named(what, problem);
        let line = said["remedy"].as_str().expect("a line");
        assert!(line.starts_with(remedy), "{problem}: {line}");
        self.paste(line)
    }

    fn paste(&self, line: &str) -> String {
        // While a leader is looked for, a person does it once more.
        let paste = || self.world.paste(line, &self.directory);
        // A file may go while `du` looks at it.
        until_found(line, paste, |pasted| pasted.code == 0 || line.starts_with("du ")).out
    }

    /// A figure of the first node.
    fn figure(&self, name: &str) -> f64 {
        let figures = self.world.metrics(2);
        let value = figures.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        value.unwrap_or_else(|| panic!("no {name} in {figures}"))
    }
}

fn a_node_is_silent(ward: &Ward, how: &str) {
    ward.world.dev(&[how, "na-2"]).done();
    let problem = "na-2 is unreachable. Until it recovers, quorum depends on na-0 and na-1.";
    ward.mend(("warning", "node_down"), problem, "sojourn dev start na-2");
}

fn a_clock_is_wrong(ward: &Ward) {
    ward.world.dev(&["clock", "na-1", "--ahead", "2h"]).done();
    ward.mend(("warning", "clock_off"), "The clock on na-1 is ", "sojourn dev clock na-1");
}

fn rebalancing_is_paused(ward: &Ward) {
    ward.world.done(&["cluster", "rebalance", "--pause"]);
    ward.mend(("warning", "rebalance_paused"), "Rebalancing is paused in na", "sojourn cluster rebalance --resume ");
}

fn leads_are_unbalanced(ward: &Ward) {
    ward.world.done(&["cluster", "drain", "na-1"]);
    let problem = "Leadership is unbalanced: na-1 leads no shards";
    ward.mend(("warning", "leads"), problem, "sojourn cluster drain na-1 --undo --node ");
    until_it_leads(ward, "na-1");
}

fn until_it_leads(ward: &Ward, node: &str) {
    until("the node leads a shard", || {
        let status = ward.world.json(&["cluster", "members"]);
        let members = status["members"].as_array().expect("a list");
        members.iter().any(|member| member["node"] == node && member["leads"] != Value::Array(Vec::new()))
    });
}

fn a_quorum_is_lost(ward: &Ward) {
    ward.world.dev(&["kill", "na-1"]).done();
    ward.world.dev(&["kill", "na-2"]).done();
    let visits = clients::Visits::begin(ward.world.base_port + 1, "", |_| "SET visit v\r\n".to_owned());
    ward.named(("critical", "no_leader"), "of na have no leader: the affected sessions cannot be read or written");
    ward.mend(("critical", "requests_fail"), "% of all requests): shard ", "sojourn dev start na-1");
    drop(visits);
    ward.mend(("warning", "node_down"), "na-2 is unreachable", "sojourn dev start na-2");
}

/// The file that fills the disk of `na-0`, as one does that nobody rotates.
const LARGE: &str = "access.log";

fn fill_the_disk(ward: &Ward) {
    // An idle node has one file of its log in use and one ready. While it makes that, its disk is not full for long.
    until("the node prepares nothing", || ward.figure("sojourn_log_room_bytes") > 6e7);
    let mut file = File::create(ward.directory.join("disk").join(LARGE)).expect("created");
    let lines = vec![b'x'; 1 << 20];
    while file.write_all(&lines).is_ok() {}
}

/// Deletes what a list of large files names.
fn delete(listed: &str) {
    let mut paths = listed.lines().filter_map(|line| line.split_once('\t')).map(|(_size, path)| path);
    let large = paths.find(|path| path.ends_with(LARGE)).unwrap_or_else(|| panic!("not in {listed}"));
    fs::remove_file(large).expect("deleted");
}

fn a_disk_is_full(ward: &Ward) {
    fill_the_disk(ward);
    delete(&ward.mend(("critical", "disk_fills"), "The disk of na-0 has ", "du -ahx "));
}

/// What has been written cannot be saved on a full disk, so the log has to keep it.
fn a_log_is_full(ward: &Ward) {
    const COUNT: usize = 8;
    // A follower's full log fails no request.
    until_it_leads(ward, "na-0");
    // Otherwise it would hand its shards over.
    let drain_others = |flags: &[&str]| {
        for node in ["na-1", "na-2"] {
            // At na-1, because a node with a full disk cannot audit the change.
            ward.world.done_at(12, &[&["cluster", "drain", node], flags].concat());
        }
    };
    drain_others(&[]);
    fill_the_disk(ward);
    let value = "x".repeat(1_000_000);
    let set = |number: usize| format!("*3\r\n$3\r\nSET\r\n$7\r\nlarge:{number}\r\n$1000000\r\n{value}\r\n");
    let requests = (0..COUNT).map(set).collect::<String>();
    let write = || ward.world.send(1, &requests).take(COUNT).collect::<Vec<_>>();
    until("the log of na-0 is full", || {
        write();
        ward.figure("sojourn_log_space_refused") == 1.0
    });
    // The log cannot grow any more, but its last segment may still have room.
    let revoke = || {
        write();
        ward.world.redis_at(1, "SOJOURN.REVOKE alice")
    };
    let is_logged = |reply: &str| reply == ":0" || reply.contains("cannot find its sessions' users");
    let refused = until_found("the last segment is full", revoke, |reply| !is_logged(reply));
    assert!(refused.starts_with('-') && refused.contains("disk"), "a revocation does not wait for space: {refused}");
    drain_others(&["--undo"]);
    until("nodes with space lead", || write().iter().all(|answer| answer == "+OK"));
    delete(&ward.mend(
        ("critical", "disk_full"),
        "na-0 is rejecting writes: it has no disk space for its log",
        "du -ahx ",
    ));
    until("writes are taken again", || write().iter().all(|answer| answer == "+OK"));
}

fn a_certificate_ends_soon(ward: &Ward) {
    certify(&ward.directory, &["node", "world", "--days", "2"]);
    ward.mend(("critical", "certificate"), "Certificate tls on na-0 expires in ", "sojourn certs renew --dir /");
}

fn the_authority_ends_soon(ward: &Ward) {
    certify(&ward.directory, &["renew", "--within", "40000d", "--days", "20"]);
    ward.mend(("warning", "certificate"), "Certificate authority on na-0 expires in ", "sojourn certs renew --dir /");
}

/// The regions, that of the control group's leader first.
fn regions(ward: &Ward) -> [&'static str; 4] {
    let status = || ward.world.json(&["region", "status"]);
    let status = until_found("the control group has a leader", status, |told| told["control"]["leader"].is_object());
    let mut regions = REGIONS;
    regions.sort_by_key(|region| status["control"]["leader"]["region"] != *region);
    regions
}

fn a_stream_lags(ward: &Ward) {
    // Links are left in a row, from one over the two in the middle to the other. Both reach the leader, and not each other.
    let [leader, middle, one, other] = regions(ward);
    ward.region.set(other);
    for (from, to) in [(one, leader), (middle, other), (one, other)] {
        ward.world.dev(&["wan", "cut", &format!("{from}-{to}")]).done();
    }
    let problem = format!("Replication from {one} to {other} is behind by ");
    ward.mend(("warning", "lag"), &problem, &format!("sojourn dev wan heal {one}-{other} --fully"));
    // The doctor names the link at both ends, a dashboard only at those in its region.
    ward.named(("warning", "link_relayed"), &format!("The link from {other}-0 to {middle} "));
    ward.world.dev(&["wan", "heal"]).done();
}

fn a_region_is_cut_off(ward: &Ward) {
    let [leader, one, other, cut] = regions(ward);
    for reached in [leader, one, other] {
        ward.world.dev(&["wan", "cut", &format!("{cut}-{reached}")]).done();
    }
    ward.region.set(cut);
    ward.named(("critical", "no_lease"), "has no valid lease");
    ward.region.set(leader);
    ward.mend(("critical", "region_away"), "; its sessions have failed over to ", "sojourn dev wan heal");
}

fn a_region_is_lost(ward: &Ward) {
    let [leader, others @ ..] = regions(ward);
    // The doctor finds the others through the first region.
    let lost = others.into_iter().find(|region| *region != "na").expect("one");
    ward.region.set(leader);
    ward.world.done(&["region", "policy", "--failback", "operator"]);
    ward.world.dev(&["kill", lost]).done();
    ward.mend(
        ("critical", "region_away"),
        &format!("{lost} is down or unreachable; "),
        &format!("sojourn dev start {lost}"),
    );
    ward.mend(
        ("warning", "region_back"),
        &format!("{lost} is back and ready for failback"),
        &format!("sojourn region failback {lost}"),
    );
}
