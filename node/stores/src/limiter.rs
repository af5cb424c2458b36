//! Bounds the work in flight at a store. A timeout does not stop a server or a thread, so a call counts until its work has
//! ended, even if the caller has given up long before.

use crate::{StoreError, clock::timed_out};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};

/// Runs a limited number of calls at once, each with a timeout that includes its wait in the queue.
pub(crate) struct Limiter {
    permits: Arc<Semaphore>,
    timeout: Duration,
}

impl Limiter {
    pub fn new(calls_max: u32, timeout: Duration) -> Self {
        Self { permits: Arc::new(Semaphore::new(calls_max as usize)), timeout }
    }

    /// Runs `work` to its end in a task of its own. It never starts if the caller gives up while it is queued.
    pub async fn run<T, F>(&self, work: impl FnOnce(Deadline) -> F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        let (at, caller) = (Instant::now() + self.timeout, Arc::new(()));
        let deadline = Deadline { at, timeout: self.timeout, caller: Arc::downgrade(&caller) };
        let call = async {
            let permit = self.permits.clone().acquire_owned().await.map_err(StoreError::internal)?;
            deadline.check()?;
            let work = work(deadline);
            let task = tokio::spawn(async move {
                let _permit = permit;
                work.await
            });
            task.await.map_err(StoreError::internal)?
        };
        timeout_at(at, call).await.map_err(|_| timed_out(self.timeout))?
    }
}

/// Until when a caller waits.
pub(crate) struct Deadline {
    pub at: Instant,
    pub timeout: Duration,
    caller: Weak<()>,
}

impl Deadline {
    /// Fails once the caller has given up. Nothing may be written after that, since it could replace a newer write.
    pub fn check(&self) -> Result<(), StoreError> {
        let is_awaited = self.caller.strong_count() > 0 && Instant::now() < self.at;
        is_awaited.then_some(()).ok_or_else(|| timed_out(self.timeout))
    }

    /// The time after which the server must cancel a statement that is sent now, so that its error arrives before the deadline.
    /// It is a multiple of a tenth of the timeout, so a connection's setting seldom has to change.
    ///
    /// # Errors
    /// Too little time is left to send one.
    pub fn statement_timeout(&self) -> Result<Duration, StoreError> {
        self.check()?;
        let left = self.at.duration_since(Instant::now()).saturating_sub(self.timeout / 20);
        let limit = (1..10).rev().map(|tenths| self.timeout / 10 * tenths).find(|limit| *limit <= left);
        // Servers take a 32-bit number of milliseconds, and zero turns their limit off.
        let accepted = |limit: Duration| limit.clamp(Duration::from_millis(1), Duration::from_secs(86_400));
        limit.map(accepted).ok_or_else(|| timed_out(self.timeout))
    }
}
