//! Runs a command with very many keys in consecutive chunks.
//!
//! Sent at once, it would take all of a shard's in-flight permits from other clients, and all its keys would share one timeout.

use sojourn_cluster::backend::Results;

/// The most keys in a chunk: one log entry, and a quarter of what a node may have in flight in a shard.
pub const KEYS_MAX: usize = 1_024;

/// Returns one result per request. The first error fails the command, so later chunks are not sent and get that error too.
pub async fn run<R, T, F>(requests: Vec<R>, send: impl Fn(Vec<R>) -> F) -> Results<T>
where
    F: Future<Output = Results<T>>,
{
    let (mut results, mut rest) = (Vec::with_capacity(requests.len()), requests.into_iter());
    loop {
        let chunk = Vec::from_iter(rest.by_ref().take(KEYS_MAX));
        let answered = send(chunk).await;
        let error = answered.iter().find_map(|result| result.as_ref().err().cloned());
        results.extend(answered);
        if let Some(error) = error {
            results.extend(rest.by_ref().map(|_| Err(error.clone())));
        }
        if rest.as_slice().is_empty() {
            return results;
        }
        // A single replica answers reads without ever waiting.
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_cluster::backend::Unavailable;
    use std::{cell::RefCell, future::ready};

    #[tokio::test]
    async fn results_keep_their_order_and_no_chunk_follows_an_error() {
        let sizes = RefCell::new(Vec::new());
        let result = |number: usize| if number == KEYS_MAX + 1 { Err(Unavailable::DiskFull) } else { Ok(number) };
        let send = |chunk: Vec<usize>| {
            sizes.borrow_mut().push(chunk.len());
            ready(Vec::from_iter(chunk.into_iter().map(result)))
        };
        assert_eq!(run(Vec::from_iter(0..=KEYS_MAX), send).await, Vec::from_iter((0..=KEYS_MAX).map(Ok)));
        assert_eq!(sizes.take(), [KEYS_MAX, 1]);

        let results = run(Vec::from_iter(0..=2 * KEYS_MAX), send).await;
        assert_eq!(results[2 * KEYS_MAX - 1..], [Ok(2 * KEYS_MAX - 1), Err(Unavailable::DiskFull)]);
        assert_eq!(sizes.take(), [KEYS_MAX, KEYS_MAX]);
    }
}
