//! The same commands to Sojourn and to a real Redis: the bytes that come back must be the same.
//!
//! `commands.txt` has one command a line. What differs by design is compared as far as it can be:
//!
//! - `~` in front: a collection whose order Redis does not promise; compared sorted. `~2` for pairs.
//! - `?`: times; integers are compared within 1 %, and as long as one of both was asked later; of other replies only the kind.
//! - `??`: numbers of the server's own; only the kind of reply.
//! - `!`: an error whose text is ours; only that it is one.

use super::spring::compare_sessions;
use crate::{
    scripts::PAUSED,
    wire::{Client, bulk, parts, shown, words},
};
use sojourn_core::policy::Policy;
use sojourn_test_kit::{PATIENCE, cluster::in_process::Region, servers::Server};
use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

/// How two replies are compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Compared {
    Exactly,
    /// In groups of so many.
    Sorted(usize),
    Roughly,
    Kind,
    BothErrors,
}

impl Compared {
    /// The comparison and the command of a line.
    pub fn of_line(line: &str) -> (Self, &str) {
        for (prefix, compared) in [
            ("~2 ", Self::Sorted(2)),
            ("~ ", Self::Sorted(1)),
            ("?? ", Self::Kind),
            ("? ", Self::Roughly),
            ("! ", Self::BothErrors),
        ] {
            if let Some(command) = line.strip_prefix(prefix) {
                return (compared, command);
            }
        }
        (Self::Exactly, line)
    }

    /// Whether the replies to a command are the same. One of both may have been asked `late`, then or when the times were set.
    pub fn holds(self, (ours, redis): (&[u8], &[u8]), command: &[u8], late: Duration) -> bool {
        match self {
            Self::Exactly => ours == redis,
            Self::Sorted(_) if !b"*~%".contains(&ours[0]) => ours == redis,
            Self::Sorted(group) => ours[..2] == redis[..2] && sorted(ours, group) == sorted(redis, group),
            Self::Roughly => {
                let late = if command.starts_with(b"P") { late.as_millis() } else { late.as_secs().into() };
                let late = i64::try_from(late).expect("a short time");
                let number = |reply: &[u8]| std::str::from_utf8(&reply[1..reply.len() - 2]).ok()?.parse::<i64>().ok();
                match (ours[0] == redis[0], number(ours), number(redis)) {
                    (true, Some(ours), Some(redis)) if ours < 0 || redis < 0 => ours == redis,
                    (true, Some(ours), Some(redis)) => (ours - redis).abs() <= 1 + redis / 100 + late,
                    (same, ..) => same,
                }
            }
            Self::Kind => ours[0] == redis[0],
            Self::BothErrors => ours[0] == b'-' && redis[0] == b'-',
        }
    }
}

fn sorted(reply: &[u8], group: usize) -> Vec<Vec<&[u8]>> {
    let mut groups: Vec<Vec<&[u8]>> = parts(reply).chunks(group).map(<[&[u8]]>::to_vec).collect();
    groups.sort();
    groups
}

/// Asks both and collects what differs.
pub struct Both {
    ours: Client,
    redis: Client,
    differences: Vec<String>,
    /// The longest time that it took to ask both.
    late: Duration,
}

impl Both {
    pub async fn connect(ours: SocketAddr, redis: &Server) -> Self {
        let (ours, redis) = (Client::connect(ours).await, Client::connect(redis.address).await);
        Self { ours, redis, differences: Vec::new(), late: Duration::ZERO }
    }

    pub async fn ask(&mut self, compared: Compared, command: &str, context: &str) {
        let words = words(command);
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        self.ask_words(compared, &words, &format!("{context}: {command}")).await;
    }

    /// For a read that may lag behind.
    pub async fn ask_until_same(&mut self, compared: Compared, command: &str, context: &str) {
        let (began, known) = (Instant::now(), self.differences.len());
        self.ask(compared, command, context).await;
        while self.differences.len() > known && began.elapsed() < PATIENCE {
            self.differences.truncate(known);
            tokio::time::sleep(Duration::from_millis(20)).await;
            self.ask(compared, command, context).await;
        }
    }

    pub async fn ask_words(&mut self, compared: Compared, words: &[&[u8]], context: &str) {
        let began = Instant::now();
        let (mut ours, redis) = (self.ours.call(words).await, self.redis.call(words).await);
        for _again in 0..10 {
            // A machine that stands still may take all the time that a script has; nothing of it was written then.
            if !ours.starts_with(PAUSED.as_bytes()) {
                break;
            }
            ours = self.ours.call(words).await;
        }
        self.late = self.late.max(began.elapsed());
        if !compared.holds((&ours, &redis), words[0], self.late) {
            let cut = |reply: &[u8]| shown(reply).chars().take(300).collect::<String>();
            self.differences.push(format!("{context}\n   ours: {}\n  redis: {}", cut(&ours), cut(&redis)));
        }
    }

    pub fn assert_same(self) {
        let count = self.differences.len();
        assert!(count == 0, "{count} differences\n{}", self.differences.join("\n"));
    }
}

/// Compares what `ask` asks of servers without keys.
pub async fn compare(region: &Region, node: usize, redis: &Server, ask: impl AsyncFn(&mut Both)) {
    let mut both = Both::connect(region.resp(node), redis).await;
    both.ask(Compared::Exactly, "FLUSHALL", "at first").await;
    ask(&mut both).await;
    both.assert_same();
}

/// A region that keeps a key without an expiry as long as Redis does.
pub async fn region_like_redis() -> Region {
    let region = Region::start().await;
    // Redis keeps a key as long as it is told to.
    const MILLENNIUM_MS: u64 = 1_000 * 366 * 24 * 60 * 60 * 1_000;
    let policy = Policy { database: Some(0), foreign_absolute_ms: 2 * MILLENNIUM_MS, ..Policy::default() };
    region.set_namespace("default", policy).await;
    region
}

/// Asks the commands of a table, in this version of the protocol.
pub async fn run_table(both: &mut Both, protocol: &str, table: &str) {
    both.ask(Compared::Roughly, &format!("HELLO {protocol}"), "handshake").await;
    let lines = table.lines().enumerate();
    for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let (compared, command) = Compared::of_line(line);
        both.ask(compared, command, &format!("RESP{protocol}, line {}", number + 1)).await;
    }
}

/// Compares what subscribers hear while a table of commands runs. Its keys are in one slot, so there is one right order.
async fn compare_events(region: &Region, node: usize, redis: &Server) {
    let mut heard = Vec::new();
    for address in [region.resp(node), redis.address] {
        let (mut listener, mut client) = (Client::connect(address).await, Client::connect(address).await);
        client.expect("CONFIG SET notify-keyspace-events EAn", "+OK").await;
        listener.ask("PSUBSCRIBE __keyevent@0__:*").await;
        for command in include_str!("events.txt").lines() {
            client.ask(command).await;
        }
        let mut events: Vec<String> = Vec::new();
        // The last key expires.
        while events.last().is_none_or(|last| !last.starts_with("expired")) {
            let message = listener.reply().await;
            let [_, _, channel, key] = parts(&message)[..] else { panic!("no event: {}", shown(&message)) };
            let (name, key) = (shown(bulk(channel)).replace("__keyevent@0__:", ""), shown(bulk(key)));
            // Others were flushed a moment ago.
            if key.starts_with("{e}") {
                events.push(format!("{name} {key}"));
            }
        }
        heard.push(events);
    }
    assert_eq!(heard[0], heard[1], "ours and those of Redis");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_table_of_commands_is_answered_as_redis_does() {
    let Some(redis) = crate::redis_server() else { return };
    let region = region_like_redis().await;
    for (protocol, node) in [("2", 0), ("3", 2)] {
        compare(&region, node, &redis, async |both: &mut Both| {
            run_table(both, protocol, include_str!("commands.txt")).await
        })
        .await;
        compare_events(&region, node, &redis).await;
    }
    compare_sessions(&region, &redis).await;
    region.stop().await;
}
