//! Users of an application that talks Redis. Each has one session at a time, and now and then goes to another region.

use super::{key, note_phases};
use crate::{
    refusals,
    regions::{
        Regions,
        history::Moment,
        strong::{Request, send},
        travels,
    },
    scenes::redis::Redis,
};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use redis::Value as Reply;
use sojourn_core::Key;
use sojourn_stores::StoredSession;
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};

/// Sessions that the old store has from the start. Each user takes some of them up.
const SLEEPERS: u64 = 48;

/// In the ids of those that all old stores have. Each region would save to its own, so they are only read and deleted.
const SHARED: &str = "shared-";

const PAUSE_MS_MAX: u64 = 200;

/// How often the last read of a session is tried.
const TRIES_MAX: usize = 20;

/// What a user asked and was told.
#[derive(Clone, Debug)]
pub struct Call {
    pub region: usize,
    pub invoked: Moment,
    pub ended: Moment,
    pub is_write: bool,
    /// Whether there was a reply that is no error.
    pub is_answered: bool,
    /// The value that it wrote or saw; `None` for no session.
    pub value: Option<i64>,
}

fn sleeper(number: u64) -> String {
    format!("{{contested {}}}{}sleeper-{number}", number % 3, if number.is_multiple_of(5) { SHARED } else { "" })
}

fn is_shared(id: &[u8]) -> bool {
    String::from_utf8_lossy(id).contains(SHARED)
}

/// Fills the old stores.
pub fn log_in_before(regions: &Regions) {
    let at = regions.history.moment(format_args!("the old store is filled"));
    let stores = &regions.migration.stores;
    for (number, id) in (0..SLEEPERS).map(sleeper).enumerate() {
        let has_it = |(index, _): &(usize, _)| *index == number / 3 % stores.len() || is_shared(id.as_bytes());
        for (_, store) in stores.iter().enumerate().filter(has_it) {
            store.with(|all| all.insert(id.as_bytes().into(), StoredSession::value(*b"0", None)));
        }
        let call = Call { region: 0, invoked: at, ended: at, is_write: true, is_answered: true, value: Some(0) };
        regions.migration.calls.lock().extend(key(&id).map(|key| (key, vec![call])));
    }
}

pub async fn run(regions: Arc<Regions>, user: u64, mut rng: StdRng, end: watch::Receiver<bool>) {
    let mut sleepers = (user..SLEEPERS / 2).step_by(super::USERS as usize).map(sleeper);
    let (mut region, mut connection) = (user as usize % regions.all.len(), None);
    // The region of the login. Elsewhere, a plain `SET` may create a second session, as `docs/reference/consistency.md` says.
    let (mut session, mut born_in, mut past, mut written) = (None::<Key>, None, Vec::new(), 0);
    while !*end.borrow() {
        sleep(Duration::from_millis(rng.random_range(1..=PAUSE_MS_MAX))).await;
        if rng.random_ratio(1, 15) {
            (region, connection) = (rng.random_range(0..regions.all.len()), None);
        }
        let Some(redis) = &mut connection else {
            connection = Redis::in_database(regions.all[region].any(&mut rng)).await;
            continue;
        };
        written += 1;
        let (key, request) = match (session.clone(), rng.random_range(0..20)) {
            (None, 0..5) => {
                (session, born_in) = (sleepers.next().and_then(|id| key(&id)), None);
                continue;
            }
            (None, _) => {
                // In the slots that move between shards.
                let Some(key) = key(&format!("{{contested {}}}{user}-{written}", written % 3)) else { return };
                (session, born_in) = (Some(key.clone()), Some(region));
                (key, Request::Set(written))
            }
            (Some(key), drawn @ (0 | 2..5)) if drawn == 0 || is_shared(key.id()) => {
                past.extend(session.take());
                (key, Request::Delete)
            }
            (Some(key), 1) => {
                past.extend(session.take());
                (key, Request::Get)
            }
            (Some(key), _) if is_shared(key.id()) => (key, Request::Get),
            (Some(key), 2) if regions.plan.travels() => {
                travels::move_anywhere(&regions, region, key, &mut rng);
                continue;
            }
            (Some(key), 2..6) if born_in == Some(region) => (key, Request::Set(written)),
            (Some(key), 2..10) => (key, Request::SetIfPresent(written)),
            (Some(key), 10..14) => (past.choose(&mut rng).cloned().unwrap_or(key), Request::Get),
            (Some(key), 14..17) => (key, Request::Extend),
            (Some(key), _) => (key, Request::Get),
        };
        if ask(&regions, (region, redis), &key, request).await.is_none() {
            connection = None;
        }
    }
}

/// Reads every session once more, when all is quiet.
pub async fn read_all(regions: &Regions, mut rng: StdRng) {
    sleep(Duration::from_secs(2)).await;
    let (keys, remaining) = (Vec::from_iter(regions.migration.calls.lock().keys().cloned()), regions.remaining());
    let region = remaining.choose(&mut rng).copied().unwrap_or(0);
    let (mut connection, mut failures) = (None, 0);
    for key in keys {
        loop {
            note_phases(regions);
            if let Some(redis) = &mut connection
                && ask(regions, (region, redis), &key, Request::Get).await == Some(true)
            {
                break;
            }
            if failures == TRIES_MAX {
                return regions.history.ledger.violation("progress", format!("{key:?} cannot be read in the end"));
            }
            // Leases in the simulation are shorter than an election of the control group.
            if failures > 0 {
                sleep(Duration::from_millis(250)).await;
            }
            (connection, failures) = (Redis::in_database(regions.all[region].any(&mut rng)).await, failures + 1);
        }
    }
}

/// Whether the reply was no error; `None` if the connection is of no more use.
async fn ask(regions: &Regions, (region, redis): (usize, &mut Redis), key: &Key, request: Request) -> Option<bool> {
    let id = String::from_utf8_lossy(key.id());
    // The name goes into the hash of the trace, which must stay the same for a seed.
    let name = if request == Request::Extend { "Expire".to_owned() } else { format!("{request:?}") };
    let invoked = regions.history.moment(format_args!("migrated {id} {key:?} {name} in region {region}"));
    let reply = send(redis, key, request).await;
    let ended = regions.history.moment(format_args!("migrated {id} {name} in region {region} told {reply:?}"));
    let (is_write, value) = match (&reply, request) {
        // It shows that there is a session, but not its value.
        (Some(Reply::Int(1)), Request::Extend) => return Some(true),
        (Some(reply), _) if refusals::is_refusal(reply) => return Some(false),
        (Some(Reply::Nil), _) => (false, None),
        (Some(Reply::BulkString(text)), _) => (false, String::from_utf8_lossy(text).parse().ok()),
        (_, Request::Set(value) | Request::SetIfPresent(value)) => (true, Some(value)),
        _ => (request == Request::Delete, None),
    };
    let is_answered = !matches!(reply, None | Some(Reply::ServerError(_)));
    let call = Call { region, invoked, ended, is_write, is_answered, value };
    regions.migration.calls.lock().entry(key.clone()).or_default().push(call);
    reply.map(|_| is_answered)
}
