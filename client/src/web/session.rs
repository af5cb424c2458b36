//! The handle that handlers have of the visitor's session.

use super::{
    SessionError,
    kept::Winner,
    shared::{Options, Received, Shared},
    state::{Live, OWN, REMEMBERED, json, parsed},
};
use crate::{
    Client, Error,
    clock::{boot_time, millis},
};
use axum_core::extract::FromRequestParts;
use http::{StatusCode, request::Parts};
use serde::{Serialize, de::DeserializeOwned};
use std::{mem, sync::Arc, time::Duration};

/// The longest pause after a conflict, as pauses grow.
const CONFLICT_PAUSE_MS_MAX: u64 = 10;

/// The visitor's session. In axum it is an extractor; with plain tower it is in the request extensions.
///
/// The session is loaded on first use. Changes are saved after the handler returns and before the response is sent.
/// Only changed values are written, so concurrent changes to different values all take effect. Clones refer to the same
/// session.
///
/// ```no_run
/// # async fn example(session: sojourn_client::web::Session) -> Result<(), sojourn_client::web::SessionError> {
/// session.insert("theme", "dark").await?;
/// let theme: Option<String> = session.get("theme").await?;
/// session.remove("theme").await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Session {
    pub(super) shared: Arc<Shared>,
}

impl Session {
    pub(super) fn of(client: Client, options: Arc<Options>, request: Received) -> Self {
        let (state, revoked) = Default::default();
        Self { shared: Arc::new(Shared { client, options, request, state, revoked }) }
    }

    /// Reads a value. Returns `None` if the key or the session does not exist.
    ///
    /// # Errors
    /// Fails if the store is unreachable or the value has a different type.
    pub async fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, SessionError> {
        self.shared.read().await?.typed(key)
    }

    /// Sets a value, creating the session if necessary.
    ///
    /// # Errors
    /// Fails if the store is unreachable or the value cannot be serialized as JSON.
    pub async fn insert(&self, key: &str, value: impl Serialize) -> Result<(), SessionError> {
        let value = json(key, &value)?;
        self.shared.read().await?.change(key, Some(value));
        Ok(())
    }

    /// Removes a value. Returns whether it existed.
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn remove(&self, key: &str) -> Result<bool, SessionError> {
        let mut state = self.shared.read().await?;
        let was_there = state.value(key).is_some();
        state.change(key, None);
        Ok(was_there)
    }

    /// Returns all keys, sorted.
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn keys(&self) -> Result<Vec<String>, SessionError> {
        Ok(self.shared.read().await?.keys().into_iter().filter(|key| !key.starts_with(OWN)).collect())
    }

    /// Removes all values. The user stays logged in.
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn clear(&self) -> Result<(), SessionError> {
        let keys = self.keys().await?;
        let mut state = self.shared.read().await?;
        keys.iter().for_each(|key| state.change(key, None));
        Ok(())
    }

    /// "Remember me": sets this session's idle timeout and makes its cookie persist across browser restarts. `None`
    /// restores the layer's default. No session outlives its namespace's `absolute_timeout`, 30 days by default.
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn remember(&self, time: impl Into<Option<Duration>>) -> Result<(), SessionError> {
        let value = time.into().map(|time| json(REMEMBERED, &millis(time))).transpose()?;
        self.shared.read().await?.change(REMEMBERED, value);
        Ok(())
    }

    /// Atomically updates a value that concurrent requests may also change, such as a cart, and saves it immediately.
    /// On a conflict, `change` runs again on the newer value. A missing value starts as `T::default()`.
    ///
    /// ```no_run
    /// # async fn example(session: sojourn_client::web::Session) -> Result<(), sojourn_client::web::SessionError> {
    /// let visits = session
    ///     .update("visits", |visits: &mut u64| {
    ///         *visits += 1;
    ///         *visits
    ///     })
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Session::get`] and [`Session::insert`].
    pub async fn update<T, R>(&self, key: &str, mut change: impl FnMut(&mut T) -> R) -> Result<R, SessionError>
    where
        T: Default + DeserializeOwned + Serialize,
    {
        let shared = &*self.shared;
        let mut state = shared.read().await?;
        let before = state.changes.clone();
        let deadline = boot_time() + shared.client.deadline();
        let (mut pause_ms_max, mut turn) = (0, None);
        loop {
            let mut value: T = state.typed(key)?.unwrap_or_default();
            let answer = change(&mut value);
            state.change(key, Some(json(key, &value)?));
            if state.changes.is_empty() || state.outage.is_some() {
                return Ok(answer);
            }
            let version = state.live.as_ref().map(|live| live.version);
            match shared.save(&mut state, version).await {
                Ok(()) => return Ok(answer),
                Err(SessionError::Store(Error::Conflict { current })) if boot_time() < deadline => {
                    state.changes.clone_from(&before);
                    if turn.is_none() {
                        turn = Some(shared.options.turns.of(&current.id).await);
                    }
                    state.live = Some(Live::read(*current, shared.client.now_ms()));
                }
                Err(error) => {
                    state.changes = before;
                    return Err(error);
                }
            }
            tokio::time::sleep(Duration::from_millis(rand::random_range(0..=pause_ms_max))).await;
            pause_ms_max = CONFLICT_PAUSE_MS_MAX.min(pause_ms_max + 1);
        }
    }

    /// Saves pending changes immediately, so that the handler gets the result. Once the response has started, for
    /// example in a body stream or a spawned task, changes are not saved automatically: call this method.
    ///
    /// # Errors
    /// The save failed, or its outcome is unknown.
    pub async fn save(&self) -> Result<(), SessionError> {
        let mut state = self.shared.read_at_home().await?;
        if state.changes.is_empty() { Ok(()) } else { self.shared.write(&mut state, None, None).await }
    }

    /// Returns whether the session is temporary or has changes buffered only in the browser; see
    /// [`SojournLayer::degraded`](super::SojournLayer::degraded).
    pub async fn is_degraded(&self) -> bool {
        self.shared.read().await.is_ok_and(|state| state.is_degraded())
    }

    /// Returns a value that was buffered during an outage and is not in the session, because the stored value won the
    /// merge or because of [`Recovery::Ask`](super::Recovery::Ask). The browser keeps it for an hour.
    ///
    /// # Errors
    /// As [`Session::get`].
    pub async fn kept<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, SessionError> {
        parsed(key, self.shared.read().await?.waiting.get(key).and_then(|change| change.value.as_ref()))
    }

    /// Merges the values of [`Session::kept`] into the session. Maps and lists are merged as a union; on a conflict,
    /// the buffered value wins.
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn merge_kept(&self) -> Result<(), SessionError> {
        let mut state = self.shared.read().await?;
        let waiting = mem::take(&mut state.waiting);
        state.merge(waiting, Winner::Kept);
        Ok(())
    }

    /// Discards the values of [`Session::kept`].
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn drop_kept(&self) -> Result<(), SessionError> {
        self.shared.read().await?.waiting.clear();
        Ok(())
    }
}

impl<S: Sync> FromRequestParts<S> for Session {
    type Rejection = (StatusCode, &'static str);

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Self::Rejection> {
        const MISSING: &str = "session middleware is missing: add `SojournLayer` to the router, after this route";
        parts.extensions.get::<Self>().cloned().ok_or((StatusCode::INTERNAL_SERVER_ERROR, MISSING))
    }
}
