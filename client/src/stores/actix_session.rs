//! The store for `actix-session`. Version 0.11 has a session's values as texts of JSON, 0.12 as JSON; they are stored alike.

use super::{NOTE, SojournStore, Values, new_session, note};
use crate::{Error, Expiry, SessionId};
use serde_json::{Map, Value};
use std::collections::HashMap;
use time::Duration;

/// A session's values as a version has them.
trait State: Sized {
    fn of(values: Values) -> anyhow::Result<Self>;
    fn taken_apart(self) -> (Option<String>, Values);
}

impl State for HashMap<String, String> {
    fn of(values: Values) -> anyhow::Result<Self> {
        let note = note(&values);
        Ok(values.into_iter().chain([(NOTE.to_owned(), note)]).collect())
    }

    fn taken_apart(mut self) -> (Option<String>, Values) {
        (self.remove(NOTE), self.into_iter().collect())
    }
}

impl State for Map<String, Value> {
    fn of(values: Values) -> anyhow::Result<Self> {
        let parsed = values.into_iter().map(|(key, json)| Ok((key, serde_json::from_str(&json)?)));
        let mut state = parsed.collect::<anyhow::Result<Self>>()?;
        // Of what JSON makes of the values, so that one that is written differently is no change.
        state.insert(NOTE.to_owned(), note(&state.clone().taken_apart().1).into());
        Ok(state)
    }

    fn taken_apart(mut self) -> (Option<String>, Values) {
        let note = self.remove(NOTE).and_then(|note| Some(note.as_str()?.to_owned()));
        (note, self.into_iter().map(|(key, value)| (key, value.to_string())).collect())
    }
}

macro_rules! store_for {
    ($version:ident, $state:ty) => {
        const _: () = {
            use $version::storage::{LoadError, SaveError, SessionKey, SessionStore, UpdateError};

            impl SessionStore for SojournStore {
                async fn load(&self, key: &SessionKey) -> Result<Option<$state>, LoadError> {
                    let found = self.read(&id(key)).await.map_err(|error| LoadError::Other(error.into()))?;
                    found.map(|(values, _)| State::of(values)).transpose().map_err(LoadError::Deserialization)
                }

                async fn save(&self, state: $state, ttl: &Duration) -> Result<SessionKey, SaveError> {
                    let created = self.client.create(new_session(&state.taken_apart().1, expiry(ttl))).await;
                    let created = created.map_err(|error| SaveError::Other(error.into()))?;
                    let key = created.id.expose_text().unwrap_or_default().to_owned();
                    key.try_into().map_err(|error| SaveError::Other(anyhow::Error::new(error)))
                }

                async fn update(
                    &self,
                    key: SessionKey,
                    state: $state,
                    ttl: &Duration,
                ) -> Result<SessionKey, UpdateError> {
                    let (note, values) = state.taken_apart();
                    let written = self.write(&id(&key), note.as_deref(), values, expiry(ttl)).await;
                    written.map(|()| key).map_err(|error| UpdateError::Other(error.into()))
                }

                async fn update_ttl(&self, key: &SessionKey, _ttl: &Duration) -> anyhow::Result<()> {
                    match self.client.touch(&id(key)).await {
                        Ok(_) | Err(Error::Gone) => Ok(()),
                        Err(error) => Err(error.into()),
                    }
                }

                async fn delete(&self, key: &SessionKey) -> anyhow::Result<()> {
                    Ok(self.client.destroy(&id(key)).await.map(drop)?)
                }
            }
        };
    };
}

store_for!(actix_session, Map<String, Value>);
store_for!(actix_session_0_11, HashMap<String, String>);

fn id(key: &impl AsRef<str>) -> SessionId {
    SessionId::from(key.as_ref())
}

fn expiry(ttl: &Duration) -> Expiry {
    Expiry::After(ttl.unsigned_abs())
}
