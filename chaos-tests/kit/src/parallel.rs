//! Clients that block, side by side.

use anyhow::anyhow;
use std::thread::scope;

/// Works on each item in a thread of its own, and returns the results in their order.
///
/// # Errors
/// The first error of any, once all have ended.
pub fn in_parallel<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<T>> {
    let work = &work;
    scope(|scope| {
        // All are started before the first is waited for.
        let threads = Vec::from_iter(items.into_iter().map(|item| scope.spawn(move || work(item))));
        threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a thread panicked"))?).collect()
    })
}
