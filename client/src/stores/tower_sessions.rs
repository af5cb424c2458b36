//! The store for `tower-sessions`.

use super::{NOTE, SojournStore, Values, new_session, note};
use crate::{Error, Expiry, SessionId};
use async_trait::async_trait;
use serde_json::Value;
use std::collections::HashMap;
use time::OffsetDateTime;
use tower_sessions_core::{
    SessionStore,
    session::{Id, Record},
    session_store::{self, Result},
};

const NANOS_PER_MS: i128 = 1_000_000;

#[async_trait]
impl SessionStore for SojournStore {
    async fn create(&self, record: &mut Record) -> Result<()> {
        let (_, values) = taken_apart(&record.data);
        // After `flush` the record still has the id that has just ended, which must not open anything again.
        if self.client.token(&key(&record.id)).is_some() {
            record.id = Id::default();
        }
        loop {
            let new = new_session(&values, expiry(record)).id(key(&record.id));
            match self.client.create(new).await {
                Ok(_) => break,
                Err(Error::Exists) => record.id = Id::default(),
                Err(error) => return Err(failed(error)),
            }
        }
        record.data.insert(NOTE.to_owned(), note(&values).into());
        Ok(())
    }

    async fn save(&self, record: &Record) -> Result<()> {
        let (note, values) = taken_apart(&record.data);
        self.write(&key(&record.id), note, values, expiry(record)).await.map_err(failed)
    }

    async fn load(&self, id: &Id) -> Result<Option<Record>> {
        let Some((stored, deadline_ms)) = self.read(&key(id)).await.map_err(failed)? else {
            return Ok(None);
        };
        let parsed = stored.into_iter().map(|(key, json)| Ok((key, serde_json::from_str(&json)?)));
        let data: serde_json::Result<HashMap<String, Value>> = parsed.collect();
        let mut data = data.map_err(|error| session_store::Error::Decode(error.to_string()))?;
        // Of what JSON makes of the values, so that one that is written differently is no change.
        let (_, values) = taken_apart(&data);
        data.insert(NOTE.to_owned(), note(&values).into());
        let expiry_date = OffsetDateTime::from_unix_timestamp_nanos(i128::from(deadline_ms) * NANOS_PER_MS)
            .unwrap_or_else(|_| OffsetDateTime::now_utc());
        Ok(Some(Record { id: *id, data, expiry_date }))
    }

    async fn delete(&self, id: &Id) -> Result<()> {
        self.client.destroy(&key(id)).await.map(drop).map_err(failed)
    }
}

/// The note and the values in a record's data.
fn taken_apart(data: &HashMap<String, Value>) -> (Option<&str>, Values) {
    let values = data.iter().filter(|(key, _)| *key != NOTE).map(|(key, value)| (key.clone(), value.to_string()));
    (data.get(NOTE).and_then(Value::as_str), values.collect())
}

/// Ids of `tower-sessions` have 128 random bits, too few for a minted one.
fn key(id: &Id) -> SessionId {
    SessionId::new(id.to_string())
}

fn expiry(record: &Record) -> Expiry {
    Expiry::AtMs(u64::try_from(record.expiry_date.unix_timestamp_nanos() / NANOS_PER_MS).unwrap_or(0))
}

fn failed(error: Error) -> session_store::Error {
    session_store::Error::Backend(error.to_string())
}
