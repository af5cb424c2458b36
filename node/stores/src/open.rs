//! Connects to a store by its settings.

use crate::{SessionStore, StoreError, StoreSettings, files, mongo, redis, sql};
use std::sync::Arc;

/// Opens a store. Connections are made when they are first needed, so a store that is down is no error here.
///
/// # Errors
/// The settings name no store that is known, or do not fit it.
pub async fn open(settings: &StoreSettings) -> Result<Arc<dyn SessionStore>, StoreError> {
    match settings.scheme().as_str() {
        "redis" | "rediss" | "sojourn" | "sojourns" | "redis+sentinel" | "rediss+sentinel" | "redis+cluster"
        | "rediss+cluster" | "valkey" | "valkeys" => redis::open(settings),
        "postgres" | "postgresql" | "mysql" | "mariadb" | "sqlite" => sql::open(settings),
        "mongodb" | "mongodb+srv" => mongo::open(settings).await,
        "file" => files::open(settings),
        other => Err(StoreError::setting(
            "url",
            format!("{other:?} is no store that is known here: use redis, postgres, mysql, sqlite, mongodb or file"),
        )),
    }
}
