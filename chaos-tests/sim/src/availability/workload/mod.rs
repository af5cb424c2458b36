//! What applications do. Every run has sessions, logouts, devices and the data of `applications`; each other pattern is in half of the runs.

mod account;
pub mod applications;
mod contention;
pub mod devices;
pub mod logouts;
mod ordering;
mod sessions;

use super::{
    Run,
    connection::{Connection, Reply},
    request::{Home, Operation},
    scenario::{REGIONS, seconds},
};
use futures::future::{FutureExt, join_all};
use sojourn_storage::env::tasks;
use std::sync::Arc;
use tokio::time::sleep;

pub async fn run(run: &Arc<Run>) {
    let mut patterns = vec![
        contention::locks(run.clone()).boxed(),
        contention::rate_limiter(run.clone()).boxed(),
        ordering::transactions(run.clone()).boxed(),
        ordering::pipelined_renames(run.clone()).boxed(),
        ordering::unlocks(run.clone()).boxed(),
        sessions::moves(run.clone()).boxed(),
    ];
    patterns.retain(|_| run.random(0..2) == 0);
    patterns.push(ordering::monotonic_reads(run.clone()).boxed());
    patterns.push(applications::at_home(run.clone()).boxed());
    patterns.push(applications::indexes(run.clone()).boxed());
    for region in 0..REGIONS.len() {
        patterns.push(sessions::shared_connection(run.clone(), region).boxed());
        patterns.push(sessions::own_connections(run.clone(), region).boxed());
        patterns.push(logouts::at_home(run.clone(), region).boxed());
        patterns.push(devices::in_region(run.clone(), region).boxed());
        patterns.push(logouts::elsewhere(run.clone(), region).boxed());
    }
    // A panic is a finding of its own.
    drop(join_all(patterns.into_iter().map(tasks::spawn)).await);
}

/// The region `steps` after this one.
fn next(region: usize, steps: usize) -> usize {
    (region + steps) % REGIONS.len()
}

/// Creates a key with the value 0 in its home region, and gives it time to replicate. Returns whether that was acknowledged.
async fn create(run: &Arc<Run>, home: usize, key: &str) -> bool {
    let connection = Connection::new(run, home);
    let reply = connection.send(Operation::Login, Home::In(home), &format!("SET {key} 0 EX 3600")).await;
    sleep(seconds(1)).await;
    reply.is_some()
}

/// The first value of a reply, or -1 for nil.
fn number(reply: Reply) -> i64 {
    reply.first().and_then(|value| value.parse().ok()).unwrap_or(-1)
}
