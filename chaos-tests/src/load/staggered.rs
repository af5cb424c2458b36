//! Fills a store in pipelines, with sessions that expire one after another.

use super::{keys::key_of, net::runtime, resp::RespConnection, target::Target, values::Values};
use anyhow::ensure;
use futures::future::try_join_all;
use rand::{SeedableRng, rngs::SmallRng};
use sojourn_test_kit::history::now_ms;
use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// Sessions in one pipeline, and connections to each node.
pub(super) const PIPELINE: u64 = 500;
pub(super) const CONNECTIONS_PER_NODE: usize = 2;

/// The pause before a pipeline is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Creates sessions from number 0 on, of which `per_s` expire in a second, until `sessions` are live. Returns the next number.
///
/// # Errors
/// A write failed for good, or the first sessions expire faster than new ones are created.
pub fn fill_staggered(target: &Target, sessions: u64, per_s: u64, values: &Values) -> anyhow::Result<u64> {
    let (began, began_ms, next) = (Instant::now(), now_ms(), Cell::new(0));
    let expired = || (began.elapsed().as_secs_f64() * per_s as f64) as u64;
    let fill = async |(address, seed)| {
        let (mut connection, mut random) =
            (RespConnection::open(address, &target.protocol).await?, SmallRng::seed_from_u64(seed));
        while next.get() < sessions + expired() {
            ensure!(
                expired() < sessions + next.get() / 2,
                "sessions are created too slowly to replace {per_s} a second"
            );
            let first = next.replace(next.get() + PIPELINE);
            let session = |number: u64| (key_of(number), values.draw(&mut random), began_ms + number * 1_000 / per_s);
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
