//! Each of three regions migrates from its own Redis, with its own prefix, into one pinned namespace.

use super::{query, start_redis, stored};
use sojourn_test_kit::{
    cluster::{Cluster, eu, na},
    said,
    servers::Server,
    until, until_found,
};
use std::{process::Command, thread};

const REGIONS: [&str; 3] = ["na", "eu", "apac"];
const PORTS: [u16; 3] = [na(0), eu(0), 200 + na(0)];
const MISSING: &str = "$-1";

struct Story {
    world: Cluster,
    stores: [Server; 3],
}

#[test]
#[ignore = "migrates three stores there and back: run by .ci/full"]
fn each_region_migrates_from_its_own_store_and_back() {
    let [Some(na), Some(eu), Some(apac)] = REGIONS.map(|_| start_redis()) else { return };
    let world = crate::spec("na,eu,apac", 1).dev();
    let mut story = Story { world, stores: [na, eu, apac] };
    story.start();
    story.every_region_serves_all(1);
    story.one_region_gets_a_lock();
    story.others_go_on_without_a_lost_store();
    for phase in 2..=5 {
        story.advance_to(phase);
        story.every_region_serves_all(phase);
    }
    story.each_area_has_only_its_sessions();
    story.roll_back();
}

/// The value of the session that a region's store has from the start. It looks random, so that no compression hides it.
fn secret(region: &str) -> String {
    format!("q7Zk{region}X19vLp{region}0wRb")
}

impl Story {
    fn start(&self) {
        let run = |line: &str| until(line, || self.world.run(&Vec::from_iter(line.split(' '))).code == 0);
        run("region areas set americas=na europe=eu asia=apac");
        run("namespace set default --residency area");
        for (at, (region, store)) in REGIONS.into_iter().zip(&self.stores).enumerate() {
            let set = |id: &str, value: &str, seconds: usize| {
                query::<()>(store.address, &format!("SET {region}:{id} {value} EX {seconds}")).expect("stored");
            };
            set(&format!("of-{region}"), &secret(region), 3_600);
            set("shared", region, if region == "eu" { 7_200 } else { 3_600 });
            (0..=5).for_each(|phase| set(&format!("leaves-{phase}"), region, 3_600));
            let line = format!(
                "migrate start default --url redis://{} --prefix {region}: --client-prefix sess:",
                store.address
            );
            let start = |port: u16, more: &[&str]| {
                self.world.run_at(port + 1, &[&Vec::from_iter(line.split(' ')), more].concat())
            };
            if at == 0 {
                start(PORTS[at], &[]).done();
                continue;
            }
            start(PORTS[at], &[]).reports(1, &["--add"]);
            start(PORTS[0], &["--add"]).reports(1, &["region na has one already"]);
            start(PORTS[at], &["--add", "--dry-run"])
                .prints(0, &["7 of 8 sampled ids are also in another region's store"]);
            start(PORTS[at], &["--add"]).prints(0, &[&format!("{} in {region}", store.address)]);
        }
        for (region, port) in REGIONS.into_iter().zip(PORTS) {
            assert_eq!(self.world.answer_at(port, "GET sess:shared"), region, "as before the migration");
        }
        self.world.run(&["region", "drain", "eu"]).reports(1, &["several stores"]);
    }

    fn advance_to(&self, phase: u8) {
        let advance: &[&str] =
            if phase == 5 { &["migrate", "advance", "default", "--force"] } else { &["migrate", "advance", "default"] };
        let status = || self.world.shown_at(PORTS[1] + 1, &["migrate", "status", "default"])["migrations"][0].clone();
        until(&format!("phase {phase} begins"), || {
            status()["currentPhase"] == phase || self.world.run_at(PORTS[1] + 1, advance).code == 0
        });
        if phase == 4 {
            assert!(status()["progress"]["duplicates"].as_u64() >= Some(2), "{}", status());
            self.all_read("sess:shared", "eu");
        }
    }

    fn all_read(&self, key: &str, value: &str) {
        for port in PORTS {
            assert_eq!(self.world.answer_at(port, &format!("GET {key}")), value, "{key} at {port}");
        }
    }

    fn stored(&self, id: &str) -> Vec<Option<String>> {
        REGIONS.iter().zip(&self.stores).map(|(region, store)| stored(store, &format!("{region}:{id}"))).collect()
    }

    fn every_region_serves_all(&self, phase: u8) {
        for (at, region) in REGIONS.into_iter().enumerate() {
            self.all_read(&format!("sess:of-{region}"), &secret(region));
            // A user logs in, and travels.
            let id = format!("new-{region}-{phase}");
            assert_eq!(self.world.answer_at(PORTS[at], &format!("SET sess:{id} first EX 3600")), "+OK");
            assert_eq!(self.world.answer_at(PORTS[(at + 1) % 3], &format!("SET sess:{id} second XX EX 3600")), "+OK");
            self.all_read(&format!("sess:{id}"), "second");
            if phase < 5 {
                self.is_only_in_store(at, &id);
            }
        }
        self.world.change_at(PORTS[usize::from(phase) % 3], &format!("DEL sess:leaves-{phase}"), ":1", ":0");
        self.all_read(&format!("sess:leaves-{phase}"), MISSING);
        until_found(
            "no store has it",
            || self.stored(&format!("leaves-{phase}")),
            |all| all.iter().all(Option::is_none),
        );
    }

    fn is_only_in_store(&self, at: usize, id: &str) {
        let wanted = Vec::from_iter((0..3).map(|store| (store == at).then(|| "second".to_owned())));
        until_found(&format!("{id} is in its region's store"), || self.stored(id), |all| *all == wanted);
    }

    fn one_region_gets_a_lock(&self) {
        for round in 0..5 {
            let line = format!("SET sess:lock-{round} held NX EX 60");
            let take = |port| self.world.redis_at(port, &line) == "+OK";
            let winners = thread::scope(|scope| {
                PORTS.map(|port| scope.spawn(move || take(port))).map(|it| it.join().expect("no panic"))
            });
            assert!(winners.iter().filter(|has_won| **has_won).count() <= 1, "{winners:?}");
            assert_eq!(self.stored(&format!("lock-{round}")).into_iter().flatten().count(), 1);
        }
    }

    fn others_go_on_without_a_lost_store(&mut self) {
        self.stores[2].kill().expect("killed");
        assert_eq!(self.world.answer_at(PORTS[0], "GET sess:of-na"), secret("na"));
        until("users log in", || self.world.redis_at(PORTS[0], "SET sess:meanwhile v EX 3600") == "+OK");
        until("users log out", || self.world.redis_at(PORTS[0], "DEL sess:leaves-0").starts_with(':'));
        self.world.run(&["migrate", "status"]).prints(0, &["LOGINS FAIL", "region apac"]);
        self.stores[2].start_again().expect("started");
        self.all_read("sess:leaves-0", MISSING);
        until_found("the logout has reached it", || self.stored("leaves-0"), |all| all.iter().all(Option::is_none));
    }

    fn each_area_has_only_its_sessions(&self) {
        for region in REGIONS {
            let mut grep = Command::new("grep");
            let files =
                said(grep.args(["-ralFs", "--devices=skip", &secret(region), "."]).current_dir(&self.world.data_dir))
                    .out;
            let is_own = |file: &str| file.starts_with(&format!("./{region}-"));
            assert!(!files.is_empty() && files.lines().all(is_own), "{region}: {files}");
        }
    }

    fn roll_back(&self) {
        self.world.done(&["migrate", "rollback", "default", "--to", "1"]);
        self.world.done(&["migrate", "abort", "default"]);
        for (at, region) in REGIONS.into_iter().enumerate() {
            (1..=5).for_each(|phase| self.is_only_in_store(at, &format!("new-{region}-{phase}")));
            assert_eq!(self.stored(&format!("of-{region}"))[at], Some(secret(region)));
        }
    }
}
