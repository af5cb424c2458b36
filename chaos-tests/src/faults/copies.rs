//! Watches how long it takes until what was written in one region is read in another.

use sojourn_test_kit::{
    client::{
        admin::ASK_TIMEOUT,
        resp::{Client, Reply, text},
    },
    cluster::Node,
    wait_until,
};
use std::{
    net::SocketAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread::{sleep, spawn},
    time::{Duration, Instant},
};

/// How long a write may stay unseen before the run is given up.
const SEEN_MAX: Duration = Duration::from_secs(120);

/// The pause before each question.
const PAUSE: Duration = Duration::from_millis(20);

/// A thread for each way between two regions. They end when this is dropped.
pub(super) struct Copies(Vec<Arc<Way>>);

#[derive(Default)]
struct Way {
    seen: AtomicU64,
    longest_ms: AtomicU64,
}

impl Copies {
    /// Begins to watch regions, by asking these nodes of each.
    pub fn watch(regions: &[&[Node]]) -> Self {
        let asker =
            |region: usize| Asker { nodes: regions[region].iter().map(|node| node.resp).collect(), client: None };
        let pairs = (0..regions.len()).flat_map(|from| (0..regions.len()).map(move |to| (from, to)));
        let ways = pairs.filter(|(from, to)| from != to).map(|(from, to)| {
            let way = Arc::<Way>::default();
            let (watched, writer, reader) = (Arc::downgrade(&way), asker(from), asker(to));
            spawn(move || watch(&watched, &format!("copied:{from}:{to}"), writer, reader));
            way
        });
        Self(ways.collect())
    }

    /// Waits until one more write was seen on every way.
    pub fn wait_seen(&self) -> anyhow::Result<()> {
        let before: Vec<u64> = self.0.iter().map(|way| way.seen.load(Relaxed)).collect();
        let is_seen = || self.0.iter().zip(&before).all(|(way, before)| way.seen.load(Relaxed) > *before);
        wait_until("every region to show what the others write", SEEN_MAX, is_seen)
    }

    /// The longest time from an acknowledgement until the write was read elsewhere, since the last call.
    pub fn take_longest_ms(&self) -> u64 {
        self.0.iter().map(|way| way.longest_ms.swap(0, Relaxed)).max().unwrap_or(0)
    }
}

fn watch(way: &Weak<Way>, name: &str, mut writer: Asker, mut reader: Asker) {
    let mut written: Option<(String, Instant)> = None;
    while let Some(way) = way.upgrade() {
        sleep(PAUSE);
        let seen = way.seen.load(Relaxed);
        // Another session now and then, since a drain moves the present one away.
        let key = format!("{name}:{}", seen / 50);
        match &written {
            None => {
                written = writer.say(&format!("SET {key} {seen} EX 600")).map(|_| (seen.to_string(), Instant::now()))
            }
            Some((value, at))
                if reader.say(&format!("GET {key}")).and_then(|reply| text(&reply)).as_ref() == Some(value) =>
            {
                way.longest_ms.fetch_max(u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX), Relaxed);
                way.seen.fetch_add(1, Relaxed);
                written = None;
            }
            Some(_) => {}
        }
    }
}

/// Asks one node of a region, and the next one after a failure.
struct Asker {
    nodes: Vec<SocketAddr>,
    client: Option<Client>,
}

impl Asker {
    fn say(&mut self, command: &str) -> Option<Reply> {
        self.client = self.client.take().or_else(|| Client::connect(self.nodes[0], ASK_TIMEOUT).ok());
        let reply = self.client.as_mut().and_then(|client| client.say(command).ok());
        if reply.is_none() {
            self.client = None;
            self.nodes.rotate_left(1);
        }
        reply
    }
}
