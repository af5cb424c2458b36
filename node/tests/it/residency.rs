//! Sessions stay in their area, in a world of real processes with three areas. In the end all bytes on all disks are searched.

use sha2::{Digest, Sha256};
use sojourn_client::{Client, NewSession, Owner, Patch};
use sojourn_test_kit::{
    client::cli::entry,
    cluster::{Cluster, eu, na},
    said, until, until_found,
};
use std::{
    cell::RefCell,
    collections::BTreeSet,
    fs,
    process::Command,
    thread::{scope, sleep},
    time::Duration,
};

/// The Redis ports of the regions. One node each is enough here: the simulation erases regions of three.
const NA: u16 = na(0);
const EU: u16 = eu(0);
const APAC: u16 = 200 + NA;
const NORTH: u16 = 300 + NA;

const EUROPE: &[&str] = &["eu", "north"];
const AMERICAS: &[&str] = &["na"];
const ASIA: &[&str] = &["apac"];
const ALL: &[&str] = &["apac", "eu", "na", "north"];

struct Story {
    world: Cluster,
    /// Texts that were stored, each with the regions that may have it.
    marks: RefCell<Vec<(String, &'static [&'static str])>>,
}

#[test]
#[ignore = "four regions, two failovers and searches of whole disks: run by .ci/full"]
fn no_byte_of_a_session_is_on_a_disk_outside_its_area() {
    let world = crate::spec("na,eu,apac,north", 1).dev();
    let story = Story { world, marks: RefCell::default() };
    story.what_was_everywhere_is_erased();
    story.sessions_come_in_by_every_way();
    story.marks_are_only_in_their_areas();
    story.requests_from_elsewhere_can_be_refused();
    story.only_its_area_takes_over_for_a_region();
    story.a_region_that_is_alone_is_waited_for();
    story.marks_are_only_in_their_areas();
    story.sessions_leave_their_area_only_if_that_is_meant();
    story.the_setting_is_changed_there_and_back();
    story.sealed_sessions_are_used_from_elsewhere();
    story.marks_are_only_in_their_areas();
}

#[test]
#[ignore = "waits ten seconds for the check that follows an outage: run by .ci/full"]
fn an_id_that_is_duplicated_in_a_short_isolation_is_reported() {
    duplicate_an_id_in_isolation(|_| {});
}

#[test]
#[ignore = "a failover, and the check that follows an outage: run by .ci/full"]
fn an_id_that_is_duplicated_in_isolation_is_reported_after_the_failback() {
    duplicate_an_id_in_isolation(|cluster| {
        let phase = || {
            let status = cluster.shown_at(EU + 1, &["region", "status"]);
            entry(&status["regions"], "region", "na")["phase"].as_str().unwrap_or_default().to_owned()
        };
        until_found("na is failed over", phase, |phase| phase == "open");
    });
}

#[test]
#[ignore = "waits until the first session is too old to be checked by its own area: run by .ci/full"]
fn an_id_that_is_duplicated_in_isolation_is_reported_after_a_restart() {
    let cluster = pinned_cluster();
    assert_eq!(cluster.answer_at(APAC, "SET twice first"), "+OK");
    sleep(Duration::from_secs(135));
    isolate_na(&cluster);
    assert_eq!(cluster.answer_at(NA, "SET twice second"), "+OK");
    for command in [&["kill", "na"][..], &["wan", "heal"], &["start", "na"]] {
        cluster.dev(command).done();
    }
    expect_duplicate(&cluster);
}

#[test]
#[ignore = "an isolation and its failback: run by .ci/full"]
fn a_tombstone_does_not_hide_a_session_that_an_isolated_area_has_created() {
    let cluster = pinned_cluster();
    let ids = ["{id}read", "{id}saved", "{id}scripted", "{id}deleted", "{id}deleted-early", "{id}deleted-in-eu"];
    for id in ids {
        assert_eq!(cluster.answer_at(APAC, &format!("SET {id} first")), "+OK");
        assert_eq!(cluster.answer_at(APAC, &format!("DEL {id}")), ":1");
    }
    isolate_na(&cluster);
    for id in ids {
        assert_eq!(cluster.answer_at(NA, &format!("SET {id} second")), "+OK");
    }
    assert_eq!(cluster.answer_at(APAC, "DEL {id}deleted-early"), ":0");
    for command in ["EXISTS {id}deleted-in-eu", "DEL {id}deleted-in-eu"] {
        assert_eq!(cluster.answer_at(EU, command), ":0", "{command}");
    }
    cluster.dev(&["wan", "heal"]).done();
    until("na is reachable", || cluster.answer_at(EU, "GET {id}read") == "second");
    until("the deletes have arrived", || cluster.answer_at(NA, "EXISTS {id}deleted-early {id}deleted-in-eu") == ":0");
    until("apac finds the session", || cluster.answer_at(APAC, "GET {id}read") == "second");

    for (command, reply) in [
        ("EXISTS {id}read {id}saved {id}deleted-early", ":2"),
        ("SET {id}saved third XX", "+OK"),
        (r#"EVAL "return redis.call('APPEND', KEYS[1], '!')" 1 {id}scripted"#, ":7"),
        ("DEL {id}deleted", ":1"),
    ] {
        assert_eq!(cluster.answer_at(APAC, command), reply, "{command}");
    }
    for port in [NA, EU, APAC] {
        let read = |command| cluster.answer_at(port, command);
        let replies = ["GET {id}saved", "GET {id}scripted", "EXISTS {id}deleted {id}deleted-early"].map(read);
        assert_eq!(replies, ["third", "second!", ":0"]);
    }
}

#[test]
#[ignore = "an isolation, then races over a slow link: run by .ci/full"]
fn a_delete_that_races_a_creation_replies_whether_it_has_ended_the_session() {
    const DELAY: Duration = Duration::from_millis(100);
    let cluster = &pinned_cluster();
    cluster.dev(&["wan", "set", "eu-apac", "--delay", &format!("{}ms", DELAY.as_millis())]).done();
    isolate_na(cluster);
    for port in [EU, APAC] {
        assert_eq!(cluster.served_at(port, "DEL {race}unknown"), ":0");
    }
    // The deletes begin at every stage of the creation: its lookup, its reservation and its commit.
    let race = |step: u32| {
        let id = format!("{{race}}{step}");
        // Now eu has to recall apac's absence lease, which takes a second round trip.
        assert_eq!(cluster.served_at(APAC, &format!("EXISTS {id}")), ":0");
        scope(|scope| {
            let created = scope.spawn(|| cluster.redis_at(EU, &format!("SET {id} value NX")));
            sleep(DELAY * step / 2);
            let deleted = cluster.redis_at(APAC, &format!("DEL {id}"));
            (id.clone(), created.join().unwrap(), deleted)
        })
    };
    let races = Vec::from_iter((0..12).map(race));

    // Long enough for a tombstone to reach eu.
    sleep(DELAY * 10);
    let answered = races.iter().filter(|(_, created, deleted)| created == "+OK" && deleted.starts_with(':'));
    assert!(answered.clone().count() > races.len() / 2, "{races:?}");
    for (id, _, deleted) in answered {
        let exists = cluster.served_at(EU, &format!("EXISTS {id}"));
        assert_ne!(exists, *deleted, "EXISTS and DEL of {id} in {races:?}");
    }
}

#[test]
#[ignore = "a cluster with three areas: run by .ci/full"]
fn a_logout_that_reads_nothing_is_not_refused_in_another_area() {
    let cluster = pinned_cluster();
    cluster.done(&["namespace", "set", "default", "--out-of-area", "refuse"]);
    assert_eq!(cluster.answer_at(EU, "SET kept value"), "+OK");
    for command in ["GET kept", "GETDEL kept", "EXPIRE kept 100"] {
        until_found(command, || cluster.answer_at(NA, command), |it| it.ends_with("send the request to region eu"));
    }
    for logout in ["DEL ended", "UNLINK ended", "EXPIRE ended 0", "PEXPIREAT ended 1"] {
        assert_eq!(cluster.answer_at(EU, "SET ended value"), "+OK");
        cluster.change_at(NA, logout, ":1", ":0");
        assert_eq!(cluster.answer_at(EU, "EXISTS ended"), ":0", "{logout}");
    }
}

/// Three areas, whose regions keep serving in isolation.
fn pinned_cluster() -> Cluster {
    let cluster = crate::spec_with_defaults("na,eu,apac", 1).flags(&["--wan-delay", "10ms"]).dev();
    cluster.done(&["region", "areas", "set", "americas=na", "europe=eu", "asia=apac"]);
    cluster.done(&["region", "policy", "--keep-serving", "true"]);
    cluster.done(&["namespace", "set", "default", "--residency", "area"]);
    cluster
}

fn isolate_na(cluster: &Cluster) {
    for link in ["na-eu", "na-apac"] {
        cluster.dev(&["wan", "cut", link]).done();
    }
}

/// An isolated region cannot tell another area's id from a new one, and creates a second session.
fn duplicate_an_id_in_isolation(before_healing: impl Fn(&Cluster)) {
    let cluster = pinned_cluster();
    assert_eq!(cluster.answer_at(APAC, "SET twice first"), "+OK");
    isolate_na(&cluster);
    assert_eq!(cluster.answer_at(NA, "SET twice second"), "+OK");
    before_healing(&cluster);
    cluster.dev(&["wan", "heal"]).done();
    expect_duplicate(&cluster);
}

fn expect_duplicate(cluster: &Cluster) {
    let conflicts = || cluster.shown_at(NA + 1, &["region", "conflicts", "--show-ids"]);
    let found = until_found("the duplicate id is reported", conflicts, |found| found[0]["session"] == "twice");
    assert_eq!([&found[0]["kept"], &found[0]["home"], &found[0]["theirs"]["home"]], ["both", "na", "apac"]);
    assert_eq!([NA, APAC].map(|port| cluster.answer_at(port, "GET twice")), ["second", "first"]);
    cluster.change_at(NA, "DEL twice", ":1", ":0");
    until("both sessions have ended", || [NA, APAC].map(|port| cluster.answer_at(port, "EXISTS twice")) == [":0"; 2]);
}

impl Story {
    /// A text for a session of this area. It looks random, so that no compression hides it.
    fn mark(&self, area: &'static [&'static str]) -> String {
        let mut marks = self.marks.borrow_mut();
        let mark: String =
            Sha256::digest(marks.len().to_be_bytes())[..16].iter().map(|byte| format!("{byte:02x}")).collect();
        marks.push((mark.clone(), area));
        mark
    }

    /// For each mark, the regions in whose directories it is: logs, engines, snapshots, audit logs and the nodes' own lines.
    fn search(&self) -> Vec<(String, &'static [&'static str], BTreeSet<String>)> {
        let marks = self.marks.borrow();
        let mut grep = Command::new("grep");
        grep.env("LC_ALL", "C")
            .args(["-raoFs", "--devices=skip"])
            .args(marks.iter().flat_map(|(mark, _)| ["-e", mark]));
        let found = said(grep.arg(".").current_dir(&self.world.data_dir)).out;
        let regions_with = |mark: &String| {
            let files = found.lines().filter(|line| line.ends_with(mark));
            files.filter_map(|line| Some(line.strip_prefix("./")?.split_once('-')?.0.to_owned())).collect()
        };
        marks.iter().map(|(mark, area)| (mark.clone(), *area, regions_with(mark))).collect()
    }

    fn marks_are_only_in_their_areas(&self) {
        for (at, (mark, area, regions)) in self.search().into_iter().enumerate() {
            assert!(
                regions.iter().all(|region| area.contains(&region.as_str())),
                "mark {at}, {mark} of {area:?}, is in {regions:?}"
            );
        }
    }

    fn is_found_in(&self, mark: &str, regions: &[&str]) {
        let holders = || self.search().into_iter().find(|(other, ..)| other == mark).map(|(.., regions)| regions);
        until_found(&format!("{mark} is found in {regions:?}"), holders, |found| found.iter().flatten().eq(regions));
    }

    fn set(&self, port: u16, id: &str, value: &str) {
        assert_eq!(self.world.answer_at(port, &format!("SET {id} {value} EX 3600")), "+OK");
    }

    fn is_read_everywhere(&self, id: &str, value: &str) {
        for port in [EU, NORTH, NA, APAC] {
            until_found(
                &format!("{id} is read at {port}"),
                || self.world.answer_at(port, &format!("GET {id}")),
                |read| read == value,
            );
        }
    }

    fn phase(&self, port: u16, region: &str) -> String {
        let status = self.world.shown_at(port + 1, &["region", "status"]);
        entry(&status["regions"], "region", region)["phase"].as_str().unwrap_or_default().to_owned()
    }

    fn what_was_everywhere_is_erased(&self) {
        let world = &self.world;
        until("the regions agree", || ALL.iter().all(|region| self.phase(EU, region) == "serving"));
        let (early, ended) = (self.mark(EUROPE), self.mark(EUROPE));
        self.set(EU, "early", &early);
        self.set(EU, "ended", &ended);
        self.is_found_in(&ended, ALL);
        world.change_at(EU, "DEL ended", ":1", ":0");
        world.run(&["namespace", "set", "default", "--stay", "area"]).reports(1, &["is in no area"]);
        world.done(&["region", "areas", "set", "europe=eu,north", "americas=na", "asia=apac"]);
        world.done(&["namespace", "set", "default", "--stay", "area"]);
        self.marks_are_only_in_their_areas();
        self.is_read_everywhere("early", &early);
        assert_eq!([NA, NORTH].map(|port| world.answer_at(port, "DBSIZE")), [":0", ":1"]);
    }

    fn sessions_come_in_by_every_way(&self) {
        let world = &self.world;
        for (port, id, area) in [(EU, "sess:eu", EUROPE), (NA, "sess:na", AMERICAS), (APAC, "sess:apac", ASIA)] {
            self.set(port, id, &self.mark(area));
            // Whoever writes it next, it stays where it is.
            for port in [NA, APAC, NORTH] {
                let value = self.mark(area);
                self.set(port, id, &value);
                self.is_read_everywhere(id, &value);
            }
        }
        for command in ["HSET cart", "RPUSH list", "SADD set"] {
            for port in [EU, NA] {
                let answer = world.answer_at(port, &format!("{command} {} {}", self.mark(EUROPE), self.mark(EUROPE)));
                assert!(answer.starts_with(':'), "{command}: {answer}");
            }
        }
        for port in [EU, APAC] {
            let value = self.mark(EUROPE);
            let script = format!(
                "EVAL \"redis.call('GET',KEYS[1]) return redis.call('SET',KEYS[1],ARGV[1])\" 1 scripted {value}"
            );
            assert_eq!(world.answer_at(port, &script), "+OK");
            self.is_read_everywhere("scripted", &value);
        }
        self.a_session_keeps_its_area_under_another_id();
        self.sessions_come_in_by_grpc();
        self.sessions_come_in_by_migration();
        self.sessions_come_in_by_restore();
    }

    fn a_session_keeps_its_area_under_another_id(&self) {
        let value = self.mark(EUROPE);
        self.set(EU, "name:0", &value);
        // Some of these ids are in one shard, others in two.
        for step in 0..6 {
            self.world.change_at(NA, &format!("RENAME name:{step} name:{}", step + 1), "+OK", "-ERR no such key");
        }
        self.is_read_everywhere("name:6", &value);
        self.set(EU, "{one}eu", &self.mark(EUROPE));
        self.set(NA, "{one}na", &self.mark(AMERICAS));
        let joined = self.world.answer_at(NA, "RENAME {one}eu {one}na");
        assert!(joined.starts_with('-') && joined.contains("area"), "{joined}");
    }

    fn sessions_come_in_by_grpc(&self) {
        let [cart, theme, user] = [(); 3].map(|()| self.mark(EUROPE));
        tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
            // An application in America serves a user in England.
            let client = Client::connect([self.world.at(NA - 1)]).await.expect("connected");
            let client = client.on_behalf_of([81, 2, 69, 142].into());
            let visitor = client.create(NewSession::new().field("cart", cart.clone())).await.expect("created");
            let owner = Owner::from(client.begin_login(&user).await.expect("begun"));
            let session =
                client.log_in(&visitor.id, Patch::new().set("theme", theme).owner(owner)).await.expect("logged in");
            let read = client.get(&session.id).await.expect("read").expect("it lives");
            assert_eq!(read.text("cart"), Some(cart.as_str()));
            let revoked = client.revoke_everywhere(&user, sojourn_test_kit::PATIENCE).await.expect("revoked");
            assert_eq!(client.get(&session.id).await.expect("read"), None, "{revoked:?}");
        });
        self.is_found_in(&cart, EUROPE);
    }

    fn sessions_come_in_by_migration(&self) {
        let (world, files, value) = (&self.world, tempfile::tempdir().expect("a directory"), self.mark(EUROPE));
        let session = format!(r#"{{"cookie":{{"originalMaxAge":null,"path":"/"}},"cart":"{value}"}}"#);
        fs::write(files.path().join("old.json"), session).expect("written");
        let at_eu = |arguments: &[&str]| world.done_at(EU + 1, arguments);
        at_eu(&["namespace", "create", "moved", "--db", "2", "--stay", "area"]);
        at_eu(&["migrate", "start", "moved", "--url", &format!("file:{}", files.path().display())]);
        for _ in 2..=3 {
            until("the next phase begins", || world.run_at(EU + 1, &["migrate", "advance", "moved"]).code == 0);
        }
        self.is_found_in(&value, EUROPE);
        let read = || world.send(NA, "SELECT 2\r\nGET sess:old\r\nQUIT\r\n").collect::<String>();
        until_found("it is read from elsewhere", read, |read| read.contains(&value));
        until("Sojourn answers", || world.run_at(EU + 1, &["migrate", "advance", "moved"]).code == 0);
        let newcomer = format!(
            "SELECT 2\r\nGET sess:new\r\nSET sess:new '{{\"cart\":\"{}\"}}' EX 3600\r\nQUIT\r\n",
            self.mark(EUROPE)
        );
        let answers = || world.send(APAC, &newcomer).collect::<String>();
        until_found("a new visitor is served elsewhere", answers, |answers| {
            answers.ends_with("+OK+OK") && !answers.contains("-CLUSTERDOWN")
        });
    }

    fn sessions_come_in_by_restore(&self) {
        let (world, files, value) = (&self.world, tempfile::tempdir().expect("a directory"), self.mark(EUROPE));
        let backup = files.path().join("europe").display().to_string();
        let in_saved =
            |port, command: &str| world.send(port, &format!("SELECT 3\r\n{command}\r\nQUIT\r\n")).collect::<String>();
        world.done(&["namespace", "create", "saved", "--db", "3", "--stay", "area"]);
        until("it is written", || in_saved(EU, &format!("SET kept {value} EX 3600")) == "+OK+OK+OK");
        world.run(&["backup", &backup, "--area", "europe"]).reports(1, &["europe"]);
        world.done_at(EU + 1, &["backup", &backup, "--area", "europe"]);
        world.done(&["namespace", "drop", "saved"]);
        until("it is dropped", || {
            [NA, NORTH].iter().all(|port| world.run_at(port + 1, &["namespace", "show", "saved"]).code == 1)
        });
        let restore = ["restore", &backup, "--namespace", "saved", "--accept-revived"];
        world.run(&restore).reports(1, &["--leave-area"]);
        world.done_at(NORTH + 1, &restore);
        until_found("it is read from elsewhere", || in_saved(APAC, "GET kept"), |read| read.contains(&value));
    }

    fn requests_from_elsewhere_can_be_refused(&self) {
        let world = &self.world;
        world.set_default(&[("abroad", "refuse")]);
        for command in ["GET sess:eu".to_owned(), format!("SET sess:eu {}", self.mark(&[]))] {
            until_found(
                "it is refused",
                || world.answer_at(NA, &command),
                |answer| answer.ends_with("send the request to region eu"),
            );
        }
        assert!(!world.answer_at(NORTH, "GET sess:eu").starts_with('-'));
        self.set(NA, "newcomer", &self.mark(AMERICAS));
        self.an_id_is_used_in_one_area_after_the_other("refused");
        world.set_default(&[("abroad", "forward")]);
        self.an_id_is_used_in_one_area_after_the_other("forwarded");
    }

    fn an_id_is_used_in_one_area_after_the_other(&self, id: &str) {
        self.set(NA, id, &self.mark(AMERICAS));
        self.world.change_at(EU, &format!("DEL {id}"), ":1", ":0");
        self.set(EU, id, &self.mark(EUROPE));
    }

    fn only_its_area_takes_over_for_a_region(&self) {
        let (world, before, meanwhile) = (&self.world, self.mark(EUROPE), self.mark(EUROPE));
        self.set(EU, "lost", &before);
        self.is_found_in(&before, EUROPE);
        world.dev(&["kill", "eu"]).done();
        until_found("north has taken over", || world.redis_at(NA, "GET lost"), |read| *read == before);
        self.set(APAC, "lost", &meanwhile);
        world.dev(&["start", "eu"]).done();
        until("eu has its sessions back", || {
            world.run(&["region", "failback", "eu", "--yes"]);
            self.phase(EU, "eu") == "serving" && self.phase(NA, "eu") == "serving"
        });
        self.is_read_everywhere("lost", &meanwhile);
    }

    fn a_region_that_is_alone_is_waited_for(&self) {
        let (world, kept) = (&self.world, self.mark(ASIA));
        self.set(APAC, "closed", &kept);
        self.set(APAC, "logged-out", &self.mark(ASIA));
        self.set(APAC, "again", &self.mark(ASIA));
        self.set(APAC, "twice", &self.mark(ASIA));
        let anywhere =
            |port, command: &str| world.send(port, &format!("SELECT 4\r\n{command}\r\nQUIT\r\n")).collect::<String>();
        world.done(&["namespace", "create", "anywhere", "--db", "4"]);
        until("it is written", || anywhere(APAC, "SET free v EX 3600") == "+OK+OK+OK");
        until("it is copied", || [NA, EU, NORTH].iter().all(|port| anywhere(*port, "DBSIZE") == "+OK:1+OK"));
        self.is_read_everywhere("closed", &kept);
        world.dev(&["kill", "apac"]).done();
        until("what need not stay goes on", || anywhere(NA, "APPEND free w").contains(":"));
        self.set(NA, "visitor", &self.mark(AMERICAS));
        let update = format!("SET closed {} XX", self.mark(ASIA));
        assert_eq!(world.answer_at(NA, &update), "$-1");
        let pipeline = format!("SET new a XX\r\nSET new b\r\n{update}\r\nSET new c XX\r\nGET new\r\nQUIT\r\n");
        assert_eq!(world.send(NA, &pipeline).collect::<Vec<_>>(), ["$-1", "+OK", "$-1", "+OK", "$1", "c", "+OK"]);
        self.marks_are_only_in_their_areas();
        assert_eq!(world.answer_at(EU, "DEL logged-out"), ":0");
        assert_eq!(world.answer_at(EU, "DEL again"), ":0");
        let again = self.mark(EUROPE);
        self.set(EU, "again", &again);
        self.set(NA, "twice", &self.mark(AMERICAS));
        world.dev(&["start", "apac"]).done();
        until("it takes over again by itself", || {
            ALL.len() == [NA, EU, APAC, NORTH].iter().filter(|port| self.phase(**port, "apac") == "serving").count()
        });
        self.is_read_everywhere("closed", &kept);
        self.is_read_everywhere("logged-out", "$-1");
        self.is_read_everywhere("again", &again);
        let conflicts = |port: u16| world.shown_at(port + 1, &["region", "conflicts", "--show-ids"]);
        until_found("the duplicate id is reported", || conflicts(NA), |found| found[0]["session"] == "twice");
        let found = conflicts(NA);
        assert_eq!([&found[0]["kept"], &found[0]["home"], &found[0]["theirs"]["home"]], ["both", "na", "apac"]);
        assert!(found[1].is_null() && conflicts(EU)[0].is_null(), "an id that was deleted first is no duplicate");
        world.change_at(NA, "DEL twice", ":1", ":0");
        self.is_read_everywhere("twice", "$-1");
    }

    fn sessions_leave_their_area_only_if_that_is_meant(&self) {
        let (world, inside, leaving) = (&self.world, self.mark(EUROPE), self.mark(AMERICAS));
        self.set(EU, "inside", &inside);
        self.set(EU, "leaving", &leaving);
        world.done(&["session", "move", "inside", "--to", "north"]);
        world.run(&["session", "move", "inside", "--to", "na"]).reports(1, &["--leave-area"]);
        world.done(&["session", "move", "leaving", "--to", "na", "--leave-area"]);
        self.is_read_everywhere("inside", &inside);
        self.is_read_everywhere("leaving", &leaving);
        let later = self.mark(AMERICAS);
        self.set(NORTH, "leaving", &later);
        self.is_read_everywhere("leaving", &later);
        self.is_found_in(&later, AMERICAS);
    }

    fn the_setting_is_changed_there_and_back(&self) {
        let (world, value) = (&self.world, self.mark(EUROPE));
        self.set(EU, "last", &value);
        world.done(&["namespace", "set", "default", "--stay", "anywhere"]);
        let counts = || [NA, EU, APAC, NORTH].map(|port| world.answer_at(port, "DBSIZE"));
        until_found("every region has all", counts, |counts| counts.iter().all(|count| *count == counts[0]));
        self.is_found_in(&value, ALL);
        world.done(&["namespace", "set", "default", "--stay", "area"]);
        self.is_read_everywhere("last", &value);
        self.is_found_in(&value, EUROPE);
    }

    fn sealed_sessions_are_used_from_elsewhere(&self) {
        let (first, second) = (self.mark(&[]), self.mark(&[]));
        self.world.set_default(&[("seal", "true")]);
        self.set(EU, "sealed", &first);
        self.is_read_everywhere("sealed", &first);
        self.set(NA, "sealed", &second);
        self.is_read_everywhere("sealed", &second);
    }
}
