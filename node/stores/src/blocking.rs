//! Runs what would keep a serving thread from its work: access to files, and keys that take long to derive.

use crate::{
    StoreError,
    limiter::{Deadline, Limiter},
};
use futures::{StreamExt, TryStreamExt, stream};
use std::{num::NonZero, thread, time::Duration};
use tokio::task;

/// Threads per store. A hung file system must not take all of the runtime's, which the node needs too.
const THREADS_MAX: u32 = 32;

/// A store's share of the threads that may block.
pub(crate) struct Threads(Limiter);

impl Threads {
    pub fn new(timeout: Duration) -> Self {
        Self(Limiter::new(THREADS_MAX, timeout))
    }

    /// Runs something on one of them, and gives up waiting for it after the timeout.
    pub async fn run<R: Send + 'static>(
        &self,
        work: impl FnOnce(&Deadline) -> R + Send + 'static,
    ) -> Result<R, StoreError> {
        let work =
            |deadline| async move { task::spawn_blocking(move || work(&deadline)).await.map_err(StoreError::internal) };
        self.0.run(work).await
    }

    /// Does the same with each item, in order. Half of the processors stay free for requests.
    pub async fn each<T: Send + 'static, R: Send + 'static>(
        &self,
        items: Vec<T>,
        work: impl Fn(T) -> R + Clone + Send + 'static,
    ) -> Result<Vec<R>, StoreError> {
        let at_once = thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2);
        let tasks = items.into_iter().map(|item| {
            let work = work.clone();
            self.run(move |_| work(item))
        });
        stream::iter(tasks).buffered(at_once).try_collect().await
    }
}
