//! What a node has lately written to the old store. If another server takes that store's place, it may lack these writes.

use sojourn_core::Key;
use sojourn_stores::StoredSession;
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};
use tokio::time::Instant;

/// How long a write is kept: as long as a replica may lag behind, plus the time until its promotion is noticed.
const KEPT_FOR: Duration = Duration::from_secs(30);

/// How much is kept at most, in bytes. The oldest writes go first.
const BYTES_MAX: u64 = 32 << 20;

/// The approximate size of a write without the session's fields, in bytes.
const OVERHEAD_BYTES: u64 = 256;

/// The last write of each session, with the `Tenure` in which it was made.
pub struct RecentWrites<Tenure> {
    /// `None` for a logout.
    last: BTreeMap<Key, (Instant, Tenure, Option<StoredSession>)>,
    /// In the order of time, including writes that were replaced. With their sizes.
    order: VecDeque<(Instant, Key, u64)>,
    bytes: u64,
    /// The server that has them all, once one has answered.
    server: Option<String>,
}

impl<Tenure> Default for RecentWrites<Tenure> {
    fn default() -> Self {
        Self { last: BTreeMap::new(), order: VecDeque::new(), bytes: 0, server: None }
    }
}

impl<Tenure: PartialEq> RecentWrites<Tenure> {
    /// Adds a write that the old store has acknowledged.
    pub fn add(&mut self, key: &Key, tenure: Tenure, session: Option<StoredSession>) {
        let (now, bytes) = (Instant::now(), OVERHEAD_BYTES + session.as_ref().map_or(0, |it| it.fields.bytes()));
        self.last.insert(key.clone(), (now, tenure, session));
        self.order.push_back((now, key.clone(), bytes));
        self.bytes += bytes;
        while self.bytes > BYTES_MAX {
            self.drop_oldest();
        }
    }

    /// The last write of a session, unless another node may have written it since.
    pub fn last(&self, key: &Key, tenure: &Tenure) -> Option<&Option<StoredSession>> {
        self.last.get(key).filter(|(_, written_in, _)| written_in == tenure).map(|(.., session)| session)
    }

    /// Whether `server` is another one than that which has all writes.
    pub fn is_new(&self, server: &str) -> bool {
        self.server.as_ref().is_some_and(|known| known != server)
    }

    /// The sessions that `server` may lack.
    pub fn missing_on(&self, server: &str) -> Vec<Key> {
        if self.is_new(server) { self.last.keys().cloned().collect() } else { Vec::new() }
    }

    /// Records that `server` has all writes. Only then do they age, so an outage of any length loses none.
    pub fn confirm(&mut self, server: String) {
        self.server = Some(server);
        while self.order.front().is_some_and(|(at, ..)| at.elapsed() > KEPT_FOR) {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        let Some((at, key, bytes)) = self.order.pop_front() else { return };
        self.bytes -= bytes;
        if self.last.get(&key).is_some_and(|(last_at, ..)| *last_at == at) {
            self.last.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::NamespaceId;

    #[tokio::test(start_paused = true)]
    async fn writes_are_kept_for_another_server_until_they_are_old_or_too_many() {
        let key = |id: u32| Key::new(NamespaceId(0), id.to_string().as_bytes()).expect("a key");
        let mut recent = RecentWrites::default();
        recent.confirm("first".to_owned());
        recent.add(&key(1), 7, Some(StoredSession::value(*b"v", None)));
        recent.add(&key(2), 7, None);
        tokio::time::advance(2 * KEPT_FOR).await;
        recent.add(&key(1), 7, None);
        assert_eq!((recent.missing_on("first").len(), recent.missing_on("second").len()), (0, 2));
        assert_eq!((recent.last(&key(1), &7), recent.last(&key(1), &8)), (Some(&None), None));
        recent.confirm("second".to_owned());
        assert_eq!(recent.missing_on("third"), [key(1)]);
        (0..100).for_each(|id| recent.add(&key(id), 7, Some(StoredSession::value(vec![0; 1 << 20], None))));
        assert_eq!(recent.missing_on("third").len(), 31);
    }
}
