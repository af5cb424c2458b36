//! The comparisons with a real Redis on three regions with WAN delay. Consecutive commands go to different regions.

use super::{
    random,
    same::{Both, Compared},
};
use crate::wire::{Client, words};
use sojourn_test_kit::{
    cluster::{eu, na},
    servers::Server,
};
use std::net::SocketAddr;

/// Far longer than a command takes locally, so that each one would overtake replication. Short enough for thousands of them.
const DELAYS: &[(&str, &str, u64)] = &[("na", "eu", 8), ("na", "apac", 15), ("eu", "apac", 12)];

#[tokio::test(flavor = "multi_thread")]
async fn three_regions_answer_as_one_redis_does() {
    let Some(redis) = crate::redis_server() else { return };
    let world = crate::spec("na,eu,apac", 1).delays(DELAYS).dev();
    // Redis keeps a key as long as it is told to.
    world.set_default(&[("foreign_absolute_timeout", "732000d")]);
    let regions = [na(0), eu(0), 200 + na(0)].map(|port| world.at(port).parse().expect("an address"));

    // The rest of that table is about connections and servers.
    let (commands, _) = include_str!("commands.txt").split_once("# Connection\n").expect("sections");
    for table in [commands, include_str!("scripts.txt"), include_str!("spring.txt")] {
        spread_table(&regions, &redis, table).await;
    }
    let mut clients = Vec::new();
    for region in regions {
        clients.push(Client::connect(region).await);
    }
    random::compare(clients, &redis, random::SHORT_CHUNKS).await;
}

async fn spread_table(regions: &[SocketAddr], redis: &Server, table: &str) {
    let mut all = Vec::new();
    for region in regions {
        all.push(Both::connect(*region, redis).await);
    }
    all[0].ask(Compared::Exactly, "FLUSHALL", "at first").await;
    for both in &mut all {
        both.ask_until_same(Compared::Exactly, "DBSIZE", "at first").await;
    }
    let (mut turn, mut connection) = (0, Connection::default());
    for (number, line) in table.lines().enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let (compared, command) = Compared::of_line(line);
        let name = command.split(' ').next().unwrap_or_default().to_uppercase();
        turn = match name.as_str() {
            _ if connection.has_state() => turn,
            // Scripts are cached per node.
            "SCRIPT" | "EVALSHA" | "EVALSHA_RO" => 0,
            _ => (turn + 1) % all.len(),
        };
        let (both, context) = (&mut all[turn], format!("region {turn}, line {}", number + 1));
        match name.as_str() {
            _ if connection.is_queuing => both.ask(compared, command, &context).await,
            // These come from local replicas.
            "KEYS" | "SCAN" | "DBSIZE" | "RANDOMKEY" => both.ask_until_same(compared, command, &context).await,
            "SET" | "SETEX" | "PSETEX" | "MSET" => {
                read_first(both, command, &context).await;
                both.ask(compared, command, &context).await;
            }
            _ => both.ask(compared, command, &context).await,
        }
        connection.follow(&name, command);
    }
    all.into_iter().for_each(Both::assert_same);
}

/// Plain `SET`s of a new key in two regions are ordered only if the key is read first, as `docs/reference/consistency.md` says.
async fn read_first(both: &mut Both, command: &str, context: &str) {
    let words = words(command);
    let step = if words[0].eq_ignore_ascii_case(b"MSET") { 2 } else { words.len() };
    for key in words.iter().skip(1).step_by(step) {
        both.ask_words(Compared::Exactly, &[b"EXISTS", key], context).await;
    }
}

/// What ties the next command to the connection of the last one.
#[derive(Default)]
struct Connection {
    is_queuing: bool,
    is_watching: bool,
    has_selected: bool,
}

impl Connection {
    fn has_state(&self) -> bool {
        self.is_queuing || self.is_watching || self.has_selected
    }

    fn follow(&mut self, name: &str, command: &str) {
        match name {
            "MULTI" => self.is_queuing = true,
            "EXEC" | "DISCARD" => (self.is_queuing, self.is_watching) = (false, false),
            "WATCH" | "UNWATCH" => self.is_watching = name == "WATCH",
            "SELECT" => self.has_selected = command != "SELECT 0",
            _ => {}
        }
    }
}
