//! One sorted set of all sessions, as Spring Session keeps it, in three regions.

use redis::{Connection, cmd};
use sojourn_test_kit::{
    client::{cli::entry, transient::is_retryable},
    cluster::{Cluster, eu, na},
    until, until_found, until_seen,
};
use std::collections::BTreeMap;

const INDEX: &str = "spring:session:sessions:expirations";
const REGIONS: [(&str, u16); 3] = [("na", na(0)), ("eu", eu(0)), ("apac", 100 + eu(0))];

/// As long as a UUID, and as hard to compress.
fn member(number: u64) -> String {
    format!("{:036x}", u128::from(number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
}

struct Index<'a> {
    world: &'a Cluster,
    key: &'static str,
    /// The members by score, which is unique.
    expected: BTreeMap<u64, String>,
}

impl Index<'_> {
    fn connect(&self, port: u16) -> redis::RedisResult<Connection> {
        redis::Client::open(format!("redis://{}", self.world.at(port)))?.get_connection()
    }

    /// Repeats a command while its error is retryable.
    fn ask<T: redis::FromRedisValue>(&self, port: u16, command: &redis::Cmd) -> T {
        until_seen("an answer", || {
            command.query(&mut self.connect(port).expect("connected")).map_err(|error| {
                assert!(error.code().is_some_and(is_retryable), "{error}");
                error.to_string()
            })
        })
    }

    fn add(&mut self, port: u16, scores: std::ops::Range<u64>) {
        let members = Vec::from_iter(scores.map(|score| (score, member(score))));
        self.ask::<u64>(port, cmd("ZADD").arg(self.key).arg(&members));
        self.expected.extend(members);
    }

    /// What Spring does once a minute: it finds some sessions that have expired, and removes them.
    fn clean_up(&mut self, port: u16) {
        let now = self.expected.keys().nth(150).copied().expect("members");
        let found: Vec<String> = self.ask(port, cmd("ZREVRANGEBYSCORE").arg((self.key, now, 0, "LIMIT", 0, 100)));
        let expired = Vec::from_iter(self.expected.range(..=now).rev().take(100).map(|(score, _)| *score));
        assert_eq!(found, Vec::from_iter(expired.iter().filter_map(|score| self.expected.remove(score))));
        self.ask::<u64>(port, cmd("ZREM").arg(self.key).arg(&found));
    }

    fn assert_complete(&self, port: u16) {
        let all =
            || self.ask::<Vec<String>>(port, cmd("ZRANGE").arg((self.key, 0, -1))).iter().eq(self.expected.values());
        until("the index is complete", all);
    }

    /// The bytes that the nodes of na have sent to eu.
    fn sent_bytes(&self, nodes: u16) -> u64 {
        let of_node = |node| {
            let metrics = self.world.metrics(na(node) + 1);
            let line = metrics.lines().find(|line| line.starts_with("sojourn_abroad_sent_bytes_total{region=\"eu\""));
            line.and_then(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).expect("a counter")
        };
        (0..nodes).map(of_node).sum()
    }

    /// Waits until the other regions have logged all writes so far, and returns how many bytes that took for eu.
    fn replicated_bytes(&mut self, nodes: u16, write: impl FnOnce(&mut Self)) -> u64 {
        let before = self.sent_bytes(nodes);
        write(self);
        for (_, port) in &REGIONS[1..] {
            // A region lists only its own replicas, but would ask the primary about a key that it lacks.
            until("the key is replicated", || self.ask::<Vec<String>>(*port, cmd("KEYS").arg("*")) == [self.key]);
            let size = format!(":{}", self.expected.len());
            until_found(
                "the index is replicated",
                || self.world.answer_at(*port, &format!("ZCARD {}", self.key)),
                |got| *got == size,
            );
        }
        self.sent_bytes(nodes) - before
    }

    fn wait_for_phase(&self, phase: &str, mut act: impl FnMut()) {
        until(phase, || {
            let status = self.world.shown_at(eu(0) + 1, &["region", "status"]);
            entry(&status["regions"], "region", "na")["phase"] == phase || {
                act();
                false
            }
        });
    }
}

fn an_index_is_replicated_moved_and_restored(members: u64, nodes: u16) {
    let world = crate::spec("na,eu,apac", nodes.into()).dev();
    let manual = include_str!("../../../docs/frameworks/spring.md");
    let command = manual.lines().find_map(|line| line.trim().strip_prefix("sojourn namespace set default --size-max "));
    // With `local`, each region answers from its replica.
    world.set_default(&[("size_max", command.expect("the setting for Spring")), ("consistency", "local")]);
    let mut index = Index { world: &world, key: "old-name", expected: BTreeMap::new() };
    // On a busy machine, larger commands stall a debug build for so long that its region is failed over.
    for first in (0..members).step_by(5_000) {
        index.add(na(0), first..first + 5_000);
    }

    // Under a new key, other regions have nothing that an edit could apply to.
    index.replicated_bytes(nodes, |index| {
        // A rename is confirmed like a logout, and a debug build may need too long to replicate this one.
        let reply = world.answer_at(na(0), &format!("RENAME {} {INDEX}", index.key));
        assert!(reply == "+OK" || reply.starts_with("-INDOUBT the write is durable in its own region"), "{reply}");
        index.key = INDEX;
    });
    let bytes = index
        .replicated_bytes(nodes, |index| (members..members + 200).for_each(|score| index.add(na(0), score..score + 1)));
    eprintln!("{} bytes to eu per ZADD", bytes / 200);
    assert!(bytes / 200 < 1_000, "{bytes} bytes for 200 writes");
    index.add(eu(0), members + 200..members + 201);
    index.clean_up(na(0));
    REGIONS.iter().for_each(|(_, port)| index.assert_complete(*port));

    let slot = index.ask::<u16>(na(0), cmd("CLUSTER").arg(("KEYSLOT", INDEX))).to_string();
    let moved = ["0", "1"].map(|from| {
        world.run(&["cluster", "move-slots", "--from", from, "--to", "3", "--slots", &slot, "--yes", "--wait"]).code
    });
    assert!(moved.contains(&0), "one of the two shards has the slot");
    index.clean_up(na(0));

    world.done_at(eu(0) + 1, &["region", "failover", "na"]);
    index.add(eu(0), members + 201..members + 202);
    index.wait_for_phase("serving", || drop(world.run_at(eu(0) + 1, &["region", "failback", "na"])));
    index.clean_up(na(0));

    for act in ["kill", "start"] {
        (0..nodes).for_each(|node| drop(world.dev(&[act, &format!("apac-{node}")]).done()));
    }
    index.add(na(0), members + 202..members + 203);
    REGIONS.iter().for_each(|(_, port)| index.assert_complete(*port));

    let backup = world.data_dir.join("backup.sojourn").to_string_lossy().into_owned();
    world.done(&["backup", &backup]);
    assert_eq!(world.answer_at(na(0), "FLUSHALL"), "+OK");
    world.done(&["restore", &backup, "--undelete", "--accept-revived"]);
    REGIONS.iter().for_each(|(_, port)| index.assert_complete(*port));
}

#[test]
fn an_index_larger_than_one_message() {
    an_index_is_replicated_moved_and_restored(120_000, 1);
}

#[test]
#[ignore = "takes minutes: run by .ci/full"]
fn an_index_of_a_million_members() {
    an_index_is_replicated_moved_and_restored(1_000_000, 1);
}

#[test]
#[ignore = "takes a minute: run by .ci/full"]
fn an_index_in_regions_of_three_nodes() {
    an_index_is_replicated_moved_and_restored(200_000, 3);
}
