//! Runs what would keep a serving thread from its work: access to files, and keys that take long to derive.

use crate::{StoreError, clock::within};
use futures::{StreamExt, TryStreamExt, stream};
use std::{num::NonZero, thread, time::Duration};
use tokio::task;

/// Runs something on a thread that may block, and gives up waiting for it after a while.
pub(crate) async fn run<R: Send + 'static>(
    limit: Duration,
    work: impl FnOnce() -> R + Send + 'static,
) -> Result<R, StoreError> {
    let ended = within(limit, task::spawn_blocking(work)).await?;
    ended.map_err(|error| StoreError::Failed(format!("internal error: {error}")))
}

/// Does the same with each item, in order. Half of the processors stay free for requests.
pub(crate) async fn each<T: Send + 'static, R: Send + 'static>(
    items: Vec<T>,
    limit: Duration,
    work: impl Fn(T) -> R + Clone + Send + 'static,
) -> Result<Vec<R>, StoreError> {
    let at_once = thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2);
    let tasks = items.into_iter().map(|item| {
        let work = work.clone();
        run(limit, move || work(item))
    });
    stream::iter(tasks).buffered(at_once).try_collect().await
}
