//! Sojourn as the store of other middlewares for sessions.
//!
//! Those read a session's data as a whole and hand it back as a whole. So that two requests at the same time lose
//! nothing, the data takes a note along of what it was when it was read; only what differs from that is written.

#[cfg(feature = "actix-session")]
mod actix_session;
mod saves;
#[cfg(feature = "tower-sessions")]
mod tower_sessions;

use crate::{Client, Error, Expiry, NewSession, Patch, Put, SessionId};
use saves::Saves;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

/// The key of the note in a session's data. It is never stored.
const NOTE: &str = "sojourn.read";

/// A session's values as JSON, by key.
type Values = BTreeMap<String, String>;

/// A session store for `tower-sessions` and `actix-session`, enabled by the features of the same names.
///
/// Each value is stored as a session field, so concurrent changes to different values all take effect. A slow request
/// cannot resurrect a deleted session: its changes are discarded.
///
/// ```no_run
/// # fn example(client: sojourn_client::Client, key: actix_web::cookie::Key) {
/// use sojourn_client::SojournStore;
///
/// let for_axum = tower_sessions::SessionManagerLayer::new(SojournStore::new(client.clone()));
/// let for_actix = actix_session::SessionMiddleware::new(SojournStore::new(client), key);
/// # }
/// ```
#[derive(Clone)]
pub struct SojournStore {
    client: Client,
    saves: Arc<Saves>,
}

impl fmt::Debug for SojournStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SojournStore").finish_non_exhaustive()
    }
}

impl SojournStore {
    /// Creates a store that uses `client`.
    pub fn new(client: Client) -> Self {
        Self { client, saves: Arc::default() }
    }

    /// Reads the values of a session, and when it ends unless it is used.
    async fn read(&self, id: &SessionId) -> Result<Option<(Values, u64)>, Error> {
        let found = match self.client.get(id).await {
            Err(Error::ForgedId) => None,
            found => found?,
        };
        Ok(found.map(|session| {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let values = session.fields.iter().map(|(key, value)| (text(key), text(value))).collect();
            (values, session.idle_deadline_ms.min(session.absolute_deadline_ms))
        }))
    }

    /// Writes what differs from the `note`, or was saved with it before; without one, all values.
    async fn write(&self, id: &SessionId, note: Option<&str>, values: Values, expiry: Expiry) -> Result<(), Error> {
        let written = match note.and_then(|note| serde_json::from_str::<(u64, Values)>(note).ok()) {
            Some((request, before)) => {
                let names = self.saves.add(request, differing(&before, &values));
                self.client.patch(id, patch(&names, &values).expiry(expiry)).await
            }
            None => {
                let put = values.iter().fold(Put::new(), |put, (key, value)| put.field(key, value));
                self.client.put(id, put.expiry(expiry)).await
            }
        };
        match written {
            // As if the save had come just before the end. These middlewares make an empty 500 of any error.
            Err(Error::Gone) => {
                tracing::info!(session = %id, "session changes discarded: the session was deleted or expired during the request");
                Ok(())
            }
            written => written.map(drop),
        }
    }
}

fn new_session(values: &Values, expiry: Expiry) -> NewSession {
    values.iter().fold(NewSession::new(), |new, (key, value)| new.field(key, value)).expiry(expiry)
}

/// A note for a request that has read these values, or begun a session with them: a number for the request, and the values.
fn note(values: &Values) -> String {
    // Numbers and texts can always be written as JSON.
    serde_json::to_string(&(rand::random::<u64>(), values)).unwrap_or_default()
}

/// The names of the values that were added, changed or removed.
fn differing(before: &Values, after: &Values) -> BTreeSet<String> {
    let names = before.keys().chain(after.keys());
    names.filter(|name| before.get(*name) != after.get(*name)).cloned().collect()
}

/// Writes the values of these names as they are; those that are not there are removed.
fn patch(names: &BTreeSet<String>, values: &Values) -> Patch {
    names.iter().fold(Patch::new(), |patch, name| match values.get(name) {
        Some(value) => patch.set(name, value),
        None => patch.remove(name),
    })
}
