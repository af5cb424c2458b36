//! The old store of one namespace as this node reaches it: its ids, and what happens while it does not answer.

use crate::{mover::away, recent_writes::RecentWrites};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use sojourn_cluster::{
    backend::Unavailable,
    pipeline::migration::primary::{MigrationPrimary, Tenure},
};
use sojourn_core::Key;
use sojourn_stores::{Found, ScanPage, SessionStore, StoreError, StoreSettings, StoredSession, open};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{sync::OnceCell, time::Instant};

/// The setting for what a Redis client puts before an id when it talks to Sojourn. The store itself does not know it.
pub const CLIENT_PREFIX: &str = "client_prefix";

/// The setting for how many sessions are copied per second at most.
const RATE: &str = "rate";

/// For how long a save that has failed counts as trouble, unless another one succeeds.
const FAILED_SAVE_COUNTS: Duration = Duration::from_secs(60);

/// How long whoever wants to know of trouble waits for the store. Nodes that take longer than a few seconds to report count as down.
const ASKED_WITHIN: Duration = Duration::from_secs(2);

/// What connect-redis puts before an id.
const USUAL_PREFIX: &str = "sess:";

/// After this many calls without an answer, the next ones fail at once.
const FAILURES_MAX: u32 = 5;

/// How long they do, before one call finds out whether the store answers again.
const REST: Duration = Duration::from_secs(1);

/// After this time without an answer a store counts as lost, and other regions go on without it. Longer than a planned failover.
const LOST_AFTER: Duration = Duration::from_secs(5);

/// The beginning of a session of express-session whose cookie lives as long as the browser.
const COOKIE: &[u8] = br#"{"cookie":{"originalMaxAge":null,"expires":null,"httpOnly":true,"path":"/"}"#;

/// How many sessions may be copied in a second, if the settings limit that.
pub fn rate(settings: &BTreeMap<String, String>) -> Option<u32> {
    settings.get(RATE)?.parse().ok().filter(|rate| *rate > 0)
}

/// The stores that stand for those with these URLs.
pub type SimulatedStores = BTreeMap<String, Arc<dyn SessionStore>>;

/// The connection to an old store.
pub struct OldStore {
    settings: StoreSettings,
    /// How long a call may take.
    pub timeout: Duration,
    client_prefix: String,
    store: OnceCell<Arc<dyn SessionStore>>,
    breaker: Mutex<Breaker>,
    /// When and why the last save failed. A store that is full or a replica answers all reads.
    failed_save: Mutex<Option<(Instant, StoreError)>>,
    pub recent: Mutex<RecentWrites<Tenure>>,
}

/// Whether a store is asked at all.
#[derive(Debug, Default)]
struct Breaker {
    failures: u32,
    rests_until: Option<Instant>,
    last: Option<StoreError>,
    /// The first and the latest of the calls that have failed in a row.
    failing: Option<(Instant, Instant)>,
}

impl Breaker {
    /// Lets a call be made, or returns the error with which it fails without that.
    fn admit(&mut self, now: Instant) -> Option<StoreError> {
        match self.rests_until {
            Some(until) if now < until => self.last.clone(),
            Some(_) => {
                // One call tries; the others go on failing until it has an answer.
                self.rests_until = Some(now + REST);
                None
            }
            None => None,
        }
    }

    fn note(&mut self, error: Option<&StoreError>, now: Instant) {
        // A session that does not fit says nothing about the store.
        let last = error.filter(|error| !matches!(error, StoreError::Unfit(_))).cloned();
        if !last.as_ref().is_some_and(StoreError::is_passing) {
            // It has answered, if only that the password is wrong, so it may be asked again at once.
            return *self = Self { last, ..Self::default() };
        }
        self.failures += 1;
        self.failing = Some((self.failing.map_or(now, |(since, _)| since), now));
        self.last = last;
        if self.failures >= FAILURES_MAX {
            self.rests_until = Some(now + REST);
        }
    }

    fn is_lost(&self) -> bool {
        self.failing.is_some_and(|(since, latest)| latest - since >= LOST_AFTER)
    }
}

impl OldStore {
    /// The store that these settings name, unless it is `simulated`.
    ///
    /// # Errors
    /// A setting is missing or unknown.
    pub fn new(settings: &BTreeMap<String, String>, simulated: &SimulatedStores) -> Result<Self, StoreError> {
        let store = OnceCell::new_with(settings.get("url").and_then(|url| simulated.get(url)).cloned());
        let mut settings = settings.clone();
        let client_prefix = settings.remove(CLIENT_PREFIX);
        settings.remove(RATE);
        let settings = StoreSettings::new(settings)?;
        let is_redis = ["redis", "valkey", "sojourn"].iter().any(|name| settings.scheme().starts_with(name));
        let own = settings.values().get("prefix").filter(|_| is_redis).cloned();
        let client_prefix = client_prefix.or(own).unwrap_or_else(|| USUAL_PREFIX.to_owned());
        let (breaker, failed_save, recent) = Default::default();
        Ok(Self { timeout: settings.timeout()?, settings, client_prefix, store, breaker, failed_save, recent })
    }

    /// Whether it has not answered for several seconds. [`crate::store_failover`] keeps asking it.
    pub fn is_lost(&self) -> bool {
        self.breaker.lock().is_lost()
    }

    /// What decides which sessions the store shows.
    pub fn selection(&self) -> &'static str {
        match self.settings.scheme().as_str() {
            "file" => "the directory and --extension",
            "mongodb" | "mongodb+srv" | "sqlite" => "table",
            "postgres" | "postgresql" | "mysql" | "mariadb" => "--table and --time-zone",
            _redis => "--prefix and the database number",
        }
    }

    /// Whether only libraries of Express keep sessions in such a store in a way that can move.
    pub fn is_of_express(&self) -> bool {
        let scheme = self.settings.scheme();
        ["postgres", "mysql", "mariadb", "sqlite", "mongodb", "file"].iter().any(|name| scheme.starts_with(name))
    }

    /// The id of a session in the old store; `None` if the key does not begin as the application's sessions do. Then it is
    /// something else, which only Sojourn has.
    pub fn id(&self, key: &Key) -> Option<Box<[u8]>> {
        key.id().strip_prefix(self.client_prefix.as_bytes()).filter(|id| !id.is_empty()).map(Box::from)
    }

    /// A session of Sojourn as the application's library wants it back. Those for Express fail without a `cookie`, which sessions
    /// that were made by another client do not have.
    pub fn fitted(&self, session: StoredSession) -> StoredSession {
        let fitted = session.as_value().filter(|_| self.is_of_express()).and_then(|text| {
            let rest = text.trim_ascii().strip_prefix(b"{")?;
            let fields: BTreeMap<String, serde::de::IgnoredAny> = serde_json::from_slice(text).ok()?;
            let comma: &[u8] = if fields.is_empty() { b"" } else { b"," };
            (!fields.contains_key("cookie"))
                .then(|| StoredSession::value([COOKIE, comma, rest].concat(), session.deadline))
        });
        fitted.unwrap_or(session)
    }

    /// The id under which Sojourn has a session of the old store.
    pub fn client_id(&self, id: &[u8]) -> Vec<u8> {
        [self.client_prefix.as_bytes(), id].concat()
    }

    /// Calls the store, unless it has not answered lately.
    ///
    /// # Errors
    /// The error of the call, or that of an earlier one.
    pub async fn call<'a, T>(
        &'a self,
        call: impl FnOnce(&'a dyn SessionStore) -> BoxFuture<'a, Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        if let Some(error) = self.breaker.lock().admit(Instant::now()) {
            return Err(error);
        }
        let result = match self.store.get_or_try_init(|| open(&self.settings)).await {
            Ok(store) => call(&**store).await,
            Err(error) => Err(error),
        };
        self.breaker.lock().note(result.as_ref().err(), Instant::now());
        result
    }

    /// What is there under these ids.
    pub async fn get(&self, ids: &[Box<[u8]>]) -> Result<Vec<Found>, StoreError> {
        self.call(|store| store.get(ids)).await
    }

    /// Ends sessions. The store is not asked if there are none.
    pub async fn destroy(&self, primary: &MigrationPrimary, keys: &[Key]) -> Result<(), Unavailable> {
        let Some(first) = keys.first() else { return Ok(()) };
        let ids = Vec::from_iter(keys.iter().filter_map(|key| self.id(key)));
        primary.confirm(first).await?;
        keys.iter().try_for_each(|key| primary.check(key))?;
        self.call(|store| store.destroy(&ids)).await.map_err(away)?;
        keys.iter().for_each(|key| self.recent.lock().add(key, primary.tenure, None));
        Ok(())
    }

    /// Saves a session. The inner error is the store's.
    pub async fn save(
        &self,
        primary: &MigrationPrimary,
        key: &Key,
        session: StoredSession,
    ) -> Result<Result<(), StoreError>, Unavailable> {
        primary.confirm(key).await?;
        let saved = self.set(&self.id(key).unwrap_or_default(), &session).await;
        Ok(saved.map(|()| self.recent.lock().add(key, primary.tenure, Some(session))))
    }

    /// Gives a session whose contents the store has its new deadline. Returns whether it was there.
    pub async fn touch(
        &self,
        primary: &MigrationPrimary,
        key: &Key,
        session: &StoredSession,
    ) -> Result<bool, Unavailable> {
        let id = self.id(key).unwrap_or_default();
        primary.confirm(key).await?;
        let was_there = self.call(|store| store.touch(&id, session.deadline)).await.map_err(away)?;
        if was_there {
            self.recent.lock().add(key, primary.tenure, Some(session.clone()));
        }
        Ok(was_there)
    }

    async fn set(&self, id: &[u8], session: &StoredSession) -> Result<(), StoreError> {
        let saved = self.call(|store| store.set(id, session)).await;
        *self.failed_save.lock() = saved.clone().err().map(|error| (Instant::now(), error));
        saved
    }

    /// Some ids, and what is there under each.
    pub async fn read_page(&self, from: Option<String>, count: usize) -> Result<(ScanPage, Vec<Found>), StoreError> {
        let page = self.call(|store| store.scan(from.as_deref(), count)).await?;
        let found = self.get(&page.ids).await?;
        Ok((page, found))
    }

    /// See [`SessionStore::run_id`].
    pub async fn run_id(&self) -> Result<Option<String>, StoreError> {
        self.call(|store| store.run_id()).await
    }

    /// Whether the store answers.
    pub async fn ping(&self) -> Result<(), StoreError> {
        self.get(&[(*b"-").into()]).await.map(drop)
    }

    /// Why the store is of no use at present; `None` if it is. This asks it, because at night a request may be long in coming.
    pub async fn trouble(&self) -> Option<String> {
        let answer = tokio::time::timeout(ASKED_WITHIN, self.ping()).await;
        let mut failed_save = self.failed_save.lock();
        let late = |_| Err(StoreError::Away(format!("timed out after {ASKED_WITHIN:?}")));
        if let Err(error) = answer.unwrap_or_else(late) {
            *failed_save = None;
            return Some(error.to_string());
        }
        let (at, error) = failed_save.as_ref().filter(|(at, _)| at.elapsed() < FAILED_SAVE_COUNTS)?;
        Some(format!("the last write to the old store failed {} s ago: {error}", at.elapsed().as_secs()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::NamespaceId;

    #[test]
    fn a_silent_store_is_asked_by_one_at_a_time() {
        let (mut breaker, began, away) = (Breaker::default(), Instant::now(), StoreError::Away("gone".to_owned()));
        for _ in 0..FAILURES_MAX {
            assert_eq!(breaker.admit(began), None);
            breaker.note(Some(&away), began);
        }
        assert_eq!(breaker.admit(began), Some(away.clone()));
        assert_eq!(breaker.admit(began + REST), None, "one finds out");
        assert_eq!(breaker.admit(began + REST), Some(away), "the others do not");
        assert!(!breaker.is_lost());
        breaker.note(Some(&StoreError::Away("gone".to_owned())), began + LOST_AFTER);
        assert!(breaker.is_lost());
        breaker.note(None, began + LOST_AFTER);
        assert_eq!((breaker.admit(began + LOST_AFTER), breaker.is_lost()), (None, false));
    }

    #[tokio::test]
    async fn a_store_that_refuses_is_in_trouble_too() {
        let store = |url: String| OldStore::new(&[("url".to_owned(), url)].into(), &[].into()).expect("valid settings");
        let trouble = store("file:/there/is/no/such/directory".to_owned()).trouble().await;
        assert!(trouble.as_ref().is_some_and(|trouble| trouble.contains("not set up")), "{trouble:?}");

        let store = store(format!("file:{}", std::env::temp_dir().display()));
        assert_eq!(store.trouble().await, None);
        store.set(b"id", &StoredSession::value(*b"no JSON", None)).await.expect_err("refused");
        let trouble = store.trouble().await;
        assert!(trouble.as_ref().is_some_and(|trouble| trouble.starts_with("the last write")), "{trouble:?}");
    }

    #[test]
    fn ids_lose_what_the_client_put_before_them() {
        let store = |pairs: &[(&str, &str)]| {
            let pairs = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            OldStore::new(&pairs.collect(), &[].into()).expect("valid settings")
        };
        let key = |id: &str| Key::new(NamespaceId(1), id.as_bytes()).expect("a key");
        let postgres = store(&[("url", "postgres://db/app")]);
        assert_eq!(postgres.id(&key("sess:abc")).as_deref(), Some(b"abc".as_slice()));
        assert_eq!((postgres.id(&key("lock:1")), postgres.client_id(b"abc")), (None, b"sess:abc".to_vec()));
        let text =
            |text: &str| postgres.fitted(StoredSession::value(text.as_bytes(), None)).as_value().map(<[u8]>::to_vec);
        let cookie = String::from_utf8_lossy(COOKIE);
        assert_eq!(text(r#"{"user":7}"#), Some(format!(r#"{cookie},"user":7}}"#).into_bytes()));
        assert_eq!(text("{}"), Some(format!("{cookie}}}").into_bytes()));
        assert_eq!(text(r#"{"cookie":{}}"#).as_deref(), Some(br#"{"cookie":{}}"#.as_slice()));
        let all = store(&[("url", "redis://cache"), ("prefix", "")]);
        assert_eq!(all.id(&key("sess:abc")).as_deref(), Some(b"sess:abc".as_slice()));
        let renamed = store(&[("url", "redis://cache"), ("prefix", "old:"), ("client_prefix", "s:")]);
        assert_eq!(renamed.id(&key("s:abc")).as_deref(), Some(b"abc".as_slice()));
    }
}
