//! Keeps two requests from working on one session at the same time.
//!
//! What is done to a session in two stores takes several steps, and they must not mix with those of another request. There is a
//! fixed number of locks, so two sessions may share one; then one request waits for the other in vain, which costs only time.

use sojourn_core::Key;
use std::{collections::BTreeSet, sync::LazyLock};
use tokio::sync::{Mutex, MutexGuard};

/// How many locks there are. Few enough that they cost little memory, many enough that requests rarely meet.
const LOCKS: usize = 16_384;

/// The locks of the sessions that this node serves. They take most of a megabyte, and only once a session is locked: most nodes
/// never have a namespace that moves.
pub struct SessionLocks(LazyLock<Vec<Mutex<()>>>);

impl Default for SessionLocks {
    fn default() -> Self {
        Self(LazyLock::new(|| (0..LOCKS).map(|_| Mutex::default()).collect()))
    }
}

impl SessionLocks {
    /// Waits until nobody else works on these sessions, and keeps it so until the guards are dropped. Whoever asks first is first.
    pub async fn lock<'a>(&self, keys: impl IntoIterator<Item = &'a Key>) -> Vec<MutexGuard<'_, ()>> {
        // In the same order for everybody, so that no two wait for each other.
        let places: BTreeSet<usize> = keys.into_iter().map(|key| (key.hash() % LOCKS as u64) as usize).collect();
        let mut held = Vec::with_capacity(places.len());
        for place in places {
            held.push(self.0[place].lock().await);
        }
        held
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
}
