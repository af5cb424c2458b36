//! Tells the panic hook which tasks serve a single client.
//!
//! A panic in such a task ends only that connection or call. If it ended the process, a client that retries its request would take
//! down every node in turn. Tasks spawned by a client's task are not marked, because other clients may depend on them.

use futures::{FutureExt, Stream, StreamExt};
use std::cell::Cell;
use tokio::task;

thread_local! {
    /// The client task that ran last on this thread. A task-local value cannot be added to the tasks that tonic and axum spawn.
    static MARKED: Cell<Option<task::Id>> = const { Cell::new(None) };
}

/// Marks the running task as a client's, at least until it yields.
pub fn mark_current() {
    MARKED.set(task::try_id());
}

/// Whether the running task is marked.
pub fn is_current() -> bool {
    MARKED.get().is_some_and(|marked| task::try_id() == Some(marked))
}

/// Marks the task that polls `future`.
pub fn future<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> {
    std::future::poll_fn(move |cx| {
        mark_current();
        future.poll_unpin(cx)
    })
}

/// Marks the task that polls `stream`.
pub fn stream<S: Stream + Unpin>(mut stream: S) -> impl Stream<Item = S::Item> {
    futures::stream::poll_fn(move |cx| {
        mark_current();
        stream.poll_next_unpin(cx)
    })
}
