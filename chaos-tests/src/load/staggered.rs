//! Fills a store with many sessions, in pipelines.

use super::{
    keys::key_of,
    net::runtime,
    resp::{LIFETIME_S, RespConnection},
    target::{Confirm, Target},
    values::Values,
};
use anyhow::ensure;
use futures::future::try_join_all;
use rand::{SeedableRng, rngs::SmallRng};
use std::{
    cell::Cell,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

/// Sessions in one pipeline, and connections to each node.
const PIPELINE: u64 = 500;
const CONNECTIONS_PER_NODE: usize = 2;

/// The pause before a pipeline is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Creates at least so many sessions from number 0 on, with the usual lifetime.
///
/// # Errors
/// A write failed for good.
pub fn fill_pipelined(target: &Target, sessions: u64, values: &Values) -> anyhow::Result<u64> {
    fill(target, sessions, 0, values, |_, elapsed| elapsed.as_millis() as u64 + LIFETIME_S * 1_000)
}

/// Creates sessions from number 0 on, of which `per_s` expire in a second, until `sessions` are live. Returns the next number.
///
/// # Errors
/// A write failed for good, or the first sessions expire faster than new ones are created.
pub fn fill_staggered(target: &Target, sessions: u64, per_s: u64, values: &Values) -> anyhow::Result<u64> {
    fill(target, sessions, per_s, values, |number, _| number * 1_000 / per_s)
}

/// `deadline_ms` counts from the start, and depends on a session's number and the time so far.
fn fill(
    target: &Target,
    sessions: u64,
    per_s: u64,
    values: &Values,
    deadline_ms: impl Fn(u64, Duration) -> u64,
) -> anyhow::Result<u64> {
    let (began, next) = (Instant::now(), Cell::new(0));
    let began_ms = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    let expired = || (began.elapsed().as_secs_f64() * per_s as f64) as u64;
    let fill = async |(address, seed)| {
        let (mut connection, mut random) =
            (RespConnection::open(address, Confirm::None).await?, SmallRng::seed_from_u64(seed));
        while next.get() < sessions + expired() {
            ensure!(
                expired() < sessions + next.get() / 2,
                "sessions are created too slowly to replace {per_s} a second"
            );
            let first = next.replace(next.get() + PIPELINE);
            let session = |number: u64| {
                (key_of(number), values.draw(&mut random), began_ms + deadline_ms(number, began.elapsed()))
            };
            let batch = Vec::from_iter((first..first + PIPELINE).map(session));
            while !connection.set_all(&batch).await? {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        Ok(())
    };
    let addresses = target.addresses.repeat(CONNECTIONS_PER_NODE);
    runtime()?.block_on(try_join_all(addresses.into_iter().zip(0..).map(fill)))?;
    Ok(next.get())
}
