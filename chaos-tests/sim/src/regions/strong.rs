//! Redis clients in all regions race on a few keys of a `strong` or `bounded` namespace. Each key is used for some seconds, in which it is
//! created, changed, deleted and created again. The oracle `linearizable` judges what they were told.

use super::{Regions, areas, history::Moment, settling, travels};
use crate::{refusals, scenes::redis::Redis};
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use redis::Value as Reply;
use sojourn_core::{
    Key, NamespaceId,
    policy::{Policy, Stay},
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

/// The timeout of keys, which no run reaches.
const TIMEOUT_S: u64 = 86_400;

/// So many keys are in use at a time, and the oldest is replaced this often.
const KEYS: u64 = 3;
const NEXT_KEY_EVERY_MS: u64 = 1_000;

/// A Redis command on a key whose value is a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    Get,
    Set(i64),
    SetIfAbsent(i64),
    SetIfPresent(i64),
    Increment,
    Extend,
    Delete,
}

impl Request {
    /// Whether it never changes the value.
    pub fn is_read(self) -> bool {
        matches!(self, Self::Get | Self::Extend)
    }
}

/// What a client asked and was told.
#[derive(Clone, Debug)]
pub struct Call {
    pub region: usize,
    pub request: Request,
    pub invoked: Moment,
    /// `None` after an error or a timeout: a write may then be applied at any time, unless it was refused.
    pub ended: Option<(Moment, Reply)>,
    /// Whether its error means that it was not applied.
    pub is_refused: bool,
}

/// The calls for each key, in the order in which they were made.
pub type Strong = Mutex<BTreeMap<Key, Vec<Call>>>;

/// Creates the namespace, and waits until every node knows it.
pub async fn begin(regions: &Arc<Regions>) {
    let stay = if regions.plan.areas { Stay::Area } else { Stay::Anywhere };
    let policy = Policy { consistency: regions.plan.consistency(), database: Some(1), stay, ..Policy::default() };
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
    clients.collect()
}

async fn run(regions: Arc<Regions>, region: usize, mut rng: StdRng, end: watch::Receiver<bool>) {
    let mut connection = None;
    while !*end.borrow() {
        sleep(Duration::from_millis(rng.random_range(1..=PAUSE_MS_MAX))).await;
        let Some(redis) = &mut connection else {
            connection = Redis::in_database(regions.all[region].any(&mut rng)).await;
            continue;
        };
        let number = regions.history.ledger.now().as_millis() as u64 / NEXT_KEY_EVERY_MS + rng.random_range(0..KEYS);
        // In the slots of the other workload, which are the ones that move between shards.
        let id = format!("{{contested {}}}{number}", number % 3);
        let Ok(key) = Key::new(NAMESPACE, id.as_bytes()) else { return };
        if regions.plan.travels() && rng.random_ratio(1, 40) {
            travels::move_anywhere(&regions, region, key, &mut rng);
            continue;
        }
        let may_set = number as usize % regions.all.len() == region;
        // Each key has a partner in its slot. It is used by itself too, so that the two get different homes.
        let Ok(partner) = Key::new(NAMESPACE, format!("{id} partner").as_bytes()) else { return };
        let keys = match rng.random_range(0..24) {
            0 => vec![key, partner],
            1..4 => vec![partner],
            _ => vec![key],
        };
        let requests = Vec::from_iter(keys.into_iter().map(|key| (key, choose(may_set, &mut rng))));
        if !ask(&regions, (region, redis), &requests).await {
            connection = None;
        }
    }
}

/// Plain `SET`s of a new key in two regions are the documented exception, so only one region `may_set` each key.
fn choose(may_set: bool, rng: &mut StdRng) -> Request {
    let value = 1_000 * rng.random_range(1..1_000_000);
    match rng.random_range(0..24) {
        0..3 if may_set => Request::Set(value),
        3..5 => Request::SetIfAbsent(value),
        5 => Request::SetIfPresent(value),
        6..8 => Request::Increment,
        8 | 9 => Request::Delete,
        10 => Request::Extend,
        _ => Request::Get,
    }
}

/// Sends one command, or several as a transaction. Returns whether the connection is still usable.
async fn ask(regions: &Regions, (region, redis): (usize, &mut Redis), requests: &[(Key, Request)]) -> bool {
    // The debug output of a key hides its id, and is the same for all ids of one slot and length.
    let named = Vec::from_iter(requests.iter().map(|(key, request)| (String::from_utf8_lossy(key.id()), request)));
    let invoked = regions.history.moment(format_args!("strong {named:?} in region {region}"));
    let mut numbers = Vec::new();
    {
        let mut record = regions.strong.lock();
        if requests.iter().any(|(key, _)| record.get(key).is_some_and(|calls| calls.len() == CALLS_MAX)) {
            return true;
        }
        for (key, request) in requests {
            let calls = record.entry(key.clone()).or_default();
            numbers.push(calls.len());
            calls.push(Call { region, request: *request, invoked, ended: None, is_refused: false });
        }
    }
    let reply = match requests {
        [(key, request)] => send(redis, key, *request).await,
        _several => transact(redis, requests).await,
    };
    let ended = regions.history.moment(format_args!("strong {named:?} in region {region} told {reply:?}"));
    let replies = match reply {
        None => return false,
        Some(Reply::Array(replies)) => {
            regions.history.ledger.count("strong: transactions");
            replies
        }
        // The error of a transaction is that of all its commands.
        Some(reply) => vec![reply; requests.len()],
    };
    for (((key, _), number), reply) in requests.iter().zip(numbers).zip(replies) {
        let mut record = regions.strong.lock();
        let Some(call) = record.get_mut(key).and_then(|calls| calls.get_mut(number)) else { continue };
        if matches!(reply, Reply::ServerError(_)) {
            call.is_refused = refusals::is_refusal(&reply);
            regions.history.ledger.count(if call.is_refused { "strong: refusals" } else { "strong: errors" });
        } else {
            call.ended = Some((ended, reply));
        }
    }
    true
}

async fn transact(redis: &mut Redis, requests: &[(Key, Request)]) -> Option<Reply> {
    redis.say(&[b"MULTI"]).await?;
    for (key, request) in requests {
        send(redis, key, *request).await?;
    }
    redis.say(&[b"EXEC"]).await
}

/// Sends one command, and waits for its reply.
pub async fn send(redis: &mut Redis, key: &Key, request: Request) -> Option<Reply> {
    let (name, arguments) = match request {
        Request::Get => ("GET", String::new()),
        Request::Set(value) => ("SET", format!("{value} EX {TIMEOUT_S}")),
        Request::SetIfAbsent(value) => ("SET", format!("{value} NX EX {TIMEOUT_S}")),
        Request::SetIfPresent(value) => ("SET", format!("{value} XX EX {TIMEOUT_S}")),
        Request::Increment => ("INCR", String::new()),
        Request::Extend => ("EXPIRE", TIMEOUT_S.to_string()),
        Request::Delete => ("DEL", String::new()),
    };
    let words = [name.as_bytes(), key.id()].into_iter().chain(arguments.split_whitespace().map(str::as_bytes));
    redis.say(&Vec::from_iter(words)).await
}
