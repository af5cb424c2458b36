//! Keys that all regions use at once.

use super::{create, number};
use crate::availability::{
    Run,
    connection::{Connection, Failure},
    finding::Symptom,
    request::{Home, Operation},
    scenario::REGIONS,
};
use futures::future::join_all;
use parking_lot::Mutex;
use sojourn_core::policy::Consistency;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

const LIMITER: &str = "local hits = redis.call('incrby', KEYS[1], 1) redis.call('expire', KEYS[1], 3600) return hits";

#[derive(Default)]
struct Locks {
    held: Mutex<BTreeSet<String>>,
    first_used: Mutex<BTreeMap<String, Duration>>,
}

/// Two clients in each region compete for three locks.
pub async fn locks(run: Arc<Run>) {
    let locks = Locks::default();
    join_all((0..2 * REGIONS.len()).map(|client| lock_client(&run, client / 2, &locks))).await;
}

async fn lock_client(run: &Arc<Run>, region: usize, Locks { held, first_used }: &Locks) {
    let connection = Connection::new(run, region);
    while run.pause(0..400).await {
        // After an error a lock may stay taken, so the names change now and then.
        let lock = format!("lock:{}:{}", run.now().as_secs() / 15, run.random(0..3));
        let age = run.now() - *first_used.lock().entry(lock.clone()).or_insert(run.now());
        let operation = if age.as_secs() < 4 { Operation::NewLock } else { Operation::Lock };
        let reply = connection.send(operation, Home::Anywhere, &format!("SET {lock} 1 NX EX 60")).await;
        if reply.is_none_or(|reply| reply != ["OK"]) {
            continue;
        }
        let is_exclusive =
            run.scenario.consistency != Consistency::Local && !run.scenario.may_have_lost_writes(run.now());
        if !held.lock().insert(lock.clone()) && is_exclusive {
            run.report(Symptom::TwoLockHolders, lock.clone());
        }
        run.pause(0..100).await;
        held.lock().remove(&lock);
        connection.send(operation, Home::Anywhere, &format!("DEL {lock}")).await;
    }
}

#[derive(Default)]
struct Calls {
    /// Without those that were refused.
    sent: i64,
    counts: BTreeSet<i64>,
}

/// All regions count their requests with one script on one key, most of them in its home region.
pub async fn rate_limiter(run: Arc<Run>) {
    let (home, calls) = (run.random(0..REGIONS.len()), Mutex::default());
    create(&run, home, "limit").await;
    join_all((0..REGIONS.len()).map(|region| limited_client(&run, region, home, &calls))).await;
}

async fn limited_client(run: &Arc<Run>, region: usize, home: usize, calls: &Mutex<Calls>) {
    let connection = Connection::new(run, region);
    while run.pause(if region == home { 50..200 } else { 500..2_000 }).await {
        calls.lock().sent += 1;
        let words = ["EVAL", LIMITER, "1", "limit"].map(str::to_owned).into();
        let count = match connection.send_words(Operation::Script, Home::In(home), words).await {
            Ok(reply) => number(reply),
            Err(failure) => {
                calls.lock().sent -= i64::from(!matches!(failure, Failure::InDoubt));
                continue;
            }
        };
        let may_repeat = (home == run.scenario.victim.region || run.scenario.is_rehoming)
            && run.scenario.may_have_lost_writes(run.now());
        let mut calls = calls.lock();
        if count > calls.sent || !calls.counts.insert(count) && !may_repeat {
            run.report(Symptom::WrongCount, format!("{count} after {} calls", calls.sent));
        }
    }
}
