//! Keeps two requests from working on one session at the same time.
//!
//! What is done to a session in two stores takes several steps, and they must not mix with those of another request. There is a
//! fixed number of locks, so two sessions may share one; then one request waits for the other in vain, which costs only time.

use sojourn_cluster::backend::{REQUEST_TIMEOUT, Unavailable};
use sojourn_core::Key;
use std::{collections::BTreeSet, sync::LazyLock};
use tokio::{
    sync::{Mutex, MutexGuard, Semaphore},
    time::timeout,
};

/// How many locks there are. Few enough that they cost little memory, many enough that requests rarely meet.
const LOCKS: usize = 16_384;

/// How many client requests may wait for locks. Each keeps its value in memory.
const WAITING_MAX: usize = 4_096;

/// The locks of the sessions that this node serves. They take most of a megabyte, and only once a session is locked: most nodes
/// never have a namespace that moves.
pub struct SessionLocks {
    locks: LazyLock<Vec<Mutex<()>>>,
    waiting: Semaphore,
}

impl Default for SessionLocks {
    fn default() -> Self {
        Self {
            locks: LazyLock::new(|| (0..LOCKS).map(|_| Mutex::default()).collect()),
            waiting: Semaphore::new(WAITING_MAX),
        }
    }
}

impl SessionLocks {
    /// Waits until nobody else works on these sessions, and keeps it so until the guards are dropped. Whoever asks first is first.
    pub async fn lock<'a>(&self, keys: impl IntoIterator<Item = &'a Key>) -> Vec<MutexGuard<'_, ()>> {
        // In the same order for everybody, so that no two wait for each other.
        let places: BTreeSet<usize> = keys.into_iter().map(|key| (key.hash() % LOCKS as u64) as usize).collect();
        let mut held = Vec::with_capacity(places.len());
        for place in places {
            held.push(self.locks[place].lock().await);
        }
        held
    }

    /// The same for a client's request. Behind a slow old store, these would pile up long after their clients have given up.
    pub async fn lock_for_client(&self, keys: &[Key]) -> Result<Vec<MutexGuard<'_, ()>>, Unavailable> {
        let _place =
            self.waiting.try_acquire().map_err(|_| Unavailable::Overloaded { requests_max: WAITING_MAX as u64 })?;
        timeout(REQUEST_TIMEOUT, self.lock(keys)).await.map_err(|_| Unavailable::OldStore {
            reason: "earlier requests for the session are still waiting for the old store".to_owned(),
            retry_after_ms: 1_000,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use sojourn_core::NamespaceId;

    #[tokio::test]
    async fn a_session_is_held_by_one_at_a_time_and_no_two_wait_for_each_other() {
        let (locks, key) =
            (SessionLocks::default(), |id: &str| Key::new(NamespaceId(1), id.as_bytes()).expect("a key"));
        let (one, two) = (key("one"), key("two"));
        let held = locks.lock([&one, &two, &one]).await;
        assert!(locks.lock([&two]).now_or_never().is_none());
        drop(held);
        assert!(locks.lock([&two, &one]).now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn the_queue_of_clients_is_bounded_in_length_and_time() {
        let (locks, keys) = (SessionLocks::default(), [Key::new(sojourn_core::NamespaceId(0), b"a").expect("a key")]);
        let held = locks.lock(&keys).await;
        let results = futures::future::join_all((0..WAITING_MAX + 3).map(|_| locks.lock_for_client(&keys))).await;
        assert_eq!(results.iter().filter(|result| matches!(result, Err(Unavailable::Overloaded { .. }))).count(), 3);
        assert!(results.iter().all(Result::is_err));
        drop(held);
        assert!(locks.lock_for_client(&keys).await.is_ok());
    }
}
