//! Redis clients in all regions race on a few keys of a `strong` namespace. Each key is used for some seconds, in which it is created,
//! changed, deleted and created again. The oracle `linearizable` judges what they were told.

use super::{Regions, areas, history::Moment, settling};
use crate::scenes::Redis;
use parking_lot::Mutex;
use rand::{Rng, SeedableRng, rngs::StdRng};
use redis::Value as Reply;
use sojourn_core::{
    Key, NamespaceId, RegionId,
    policy::{Consistency, Policy, Stay},
};
use sojourn_storage::env::tasks;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{sync::watch, task::JoinHandle, time::sleep};

/// The namespace. It is created after the one that is cleared.
pub const NAMESPACE: NamespaceId = NamespaceId(2);

/// The most calls for one key, which bounds the oracle's search.
pub const CALLS_MAX: usize = 128;

const CLIENTS_PER_REGION: usize = 2;
const PAUSE_MS_MAX: u64 = 120;

/// So many keys are in use at a time, and the oldest is replaced this often.
const KEYS: u64 = 3;
const NEXT_KEY_EVERY_MS: u64 = 1_000;

/// How often replication lag is sampled.
pub const SAMPLE_EVERY: Duration = Duration::from_millis(100);

/// A Redis command on a key whose value is a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    Get,
    Set(i64),
    SetIfAbsent(i64),
    SetIfPresent(i64),
    Increment,
    Delete,
}

/// What a client asked and was told.
#[derive(Clone, Debug)]
pub struct Call {
    pub region: usize,
    pub request: Request,
    pub invoked: Moment,
    /// `None` after an error or a timeout: a write may then be applied at any time.
    pub ended: Option<(Moment, Reply)>,
}

/// What the oracle needs.
#[derive(Default)]
pub struct Record {
    /// In the order in which they were made.
    pub calls: BTreeMap<Key, Vec<Call>>,
    /// When a region's replication lag from another one was over a second, and what it was.
    pub lags: Vec<(Duration, usize, RegionId, Duration)>,
}

/// The same while the run goes on.
pub type Strong = Mutex<Record>;

/// Creates the namespace, and waits until every node knows it.
pub async fn begin(regions: &Arc<Regions>) {
    let stay = if regions.plan.areas { Stay::Area } else { Stay::Anywhere };
    let policy = Policy { consistency: Consistency::Strong, database: Some(1), stay, ..Policy::default() };
    settling::create_namespace(regions, (NAMESPACE, "strong"), policy).await;
    if regions.plan.areas {
        areas::until_done(regions).await;
    }
}

/// Starts the clients, which ask until told to end.
pub fn start(regions: &Arc<Regions>, mut rng: StdRng, end: &watch::Receiver<bool>) -> Vec<JoinHandle<()>> {
    let homes = (0..regions.all.len()).flat_map(|region| [region; CLIENTS_PER_REGION]);
    let clients = homes
        .map(|region| tasks::spawn(run(regions.clone(), region, StdRng::seed_from_u64(rng.random()), end.clone())));
    clients.chain([tasks::spawn(sample_lags(regions.clone(), end.clone()))]).collect()
}

async fn run(regions: Arc<Regions>, region: usize, mut rng: StdRng, end: watch::Receiver<bool>) {
    let mut connection = None;
    while !*end.borrow() {
        sleep(Duration::from_millis(rng.random_range(1..=PAUSE_MS_MAX))).await;
        let Some(redis) = &mut connection else {
            connection = connect(&regions, region, &mut rng).await;
            continue;
        };
        let number = regions.history.ledger.now().as_millis() as u64 / NEXT_KEY_EVERY_MS + rng.random_range(0..KEYS);
        // In the slots of the other workload, which are the ones that move between shards.
        let id = format!("{{contested {}}}{number}", number % 3);
        let Ok(key) = Key::new(NAMESPACE, id.as_bytes()) else { return };
        if regions.plan.travels() && rng.random_ratio(1, 40) {
            let to = RegionId(rng.random_range(0..regions.plan.regions));
            let running = regions.all[region].any(&mut rng);
            drop(running.map(|running| running.spawn(|node| async move { node.move_session(key, to, false).await })));
            continue;
        }
        let may_set = number as usize % regions.all.len() == region;
        if !ask(&regions, (region, redis), &key, choose(may_set, &mut rng)).await {
            connection = None;
        }
    }
}

async fn connect(regions: &Regions, region: usize, rng: &mut StdRng) -> Option<Redis> {
    let mut redis = Redis::connect(&regions.all[region].any(rng)?);
    (redis.say(&[b"SELECT", b"1"]).await? == Reply::Okay).then_some(redis)
}

/// Plain `SET`s of a new key in two regions are the documented exception, so only one region `may_set` each key.
fn choose(may_set: bool, rng: &mut StdRng) -> Request {
    let value = 1_000 * rng.random_range(1..1_000_000);
    match rng.random_range(0..24) {
        0..3 if may_set => Request::Set(value),
        3..5 => Request::SetIfAbsent(value),
        5 => Request::SetIfPresent(value),
        6..8 => Request::Increment,
        8 => Request::Delete,
        _ => Request::Get,
    }
}

/// Returns whether the connection is still usable.
async fn ask(regions: &Regions, (region, redis): (usize, &mut Redis), key: &Key, request: Request) -> bool {
    let invoked = regions.history.moment(format_args!("strong {key:?} in region {region}: {request:?}"));
    let number = {
        let mut record = regions.strong.lock();
        let calls = record.calls.entry(key.clone()).or_default();
        if calls.len() == CALLS_MAX {
            return true;
        }
        calls.push(Call { region, request, invoked, ended: None });
        calls.len() - 1
    };
    let (name, arguments) = match request {
        Request::Get => ("GET", String::new()),
        Request::Set(value) => ("SET", value.to_string()),
        Request::SetIfAbsent(value) => ("SET", format!("{value} NX")),
        Request::SetIfPresent(value) => ("SET", format!("{value} XX")),
        Request::Increment => ("INCR", String::new()),
        Request::Delete => ("DEL", String::new()),
    };
    let words = [name.as_bytes(), key.id()].into_iter().chain(arguments.split_whitespace().map(str::as_bytes));
    let reply = redis.say(&Vec::from_iter(words)).await;
    let ended = regions.history.moment(format_args!("strong {key:?} in region {region}: {request:?} told {reply:?}"));
    let Some(reply) = reply else { return false };
    if matches!(reply, Reply::ServerError(_)) {
        regions.history.ledger.count("strong: errors");
    } else if let Some(calls) = regions.strong.lock().calls.get_mut(key) {
        calls[number].ended = Some((ended, reply));
    }
    true
}

async fn sample_lags(regions: Arc<Regions>, end: watch::Receiver<bool>) {
    while !*end.borrow() {
        sleep(SAMPLE_EVERY).await;
        let now = regions.history.ledger.now();
        for (region, world) in regions.all.iter().enumerate() {
            let lags = world.all_running().flat_map(|running| running.node.stream_lags());
            let long = lags.filter(|(_, lag)| lag.age > Duration::from_secs(1));
            regions.strong.lock().lags.extend(long.map(|(_, lag)| (now, region, lag.region, lag.age)));
        }
    }
}
