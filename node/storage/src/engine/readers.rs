//! Threads for blocking disk reads, so that async tasks do not block.

use crate::env::{Env, Work};
use futures::FutureExt;
use std::{future::Future, io, sync::Arc};
use tokio::sync::{Mutex, mpsc, oneshot};

/// How many reads of evicted sessions run at the same time.
const READERS: usize = 2;

/// A small thread pool for short reads. Cheap to clone; the threads end when the last clone is dropped.
#[derive(Clone)]
pub struct Readers {
    // Unbounded, but every caller waits for its result, so the number of callers is the bound.
    jobs: mpsc::UnboundedSender<Work>,
}

impl Readers {
    /// Starts the threads.
    pub fn start(env: &Env) -> Self {
        let (jobs, queue) = mpsc::unbounded_channel();
        let queue = Arc::new(Mutex::new(queue));
        for _ in 0..READERS {
            env.spawn.spawn_blocking("engine-reader", Box::pin(run(queue.clone())));
        }
        Self { jobs }
    }

    /// Runs `job` on one of the threads.
    ///
    /// # Errors
    /// The error of `job`.
    pub async fn read<T: Send + 'static>(&self, job: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
        let (sender, receiver) = oneshot::channel();
        let work = Box::pin(async move {
            // The caller may have given up.
            let _gone = sender.send(job());
        });
        self.jobs.send(work).map_err(|_| ended())?;
        receiver.await.unwrap_or_else(|_| Err(ended()))
    }
}

async fn run(queue: Arc<Mutex<mpsc::UnboundedReceiver<Work>>>) {
    loop {
        let job = queue.lock().await.recv().await;
        let Some(job) = job else { return };
        job.await;
    }
}

/// Runs `work` on a new thread and waits for its result.
///
/// # Errors
/// The error of `work`, or an error if it panicked.
pub async fn blocking<T: Send + 'static>(
    env: &Env,
    name: &'static str,
    work: impl Future<Output = io::Result<T>> + Send + 'static,
) -> io::Result<T> {
    let (sender, receiver) = oneshot::channel();
    let work = work.map(move |result| {
        // The caller may have given up.
        let _gone = sender.send(result);
    });
    env.spawn.spawn_blocking(name, Box::pin(work));
    receiver.await.unwrap_or_else(|_| Err(ended()))
}

fn ended() -> io::Error {
    io::Error::other("a storage engine task ended without a result; this is a bug in Sojourn")
}
