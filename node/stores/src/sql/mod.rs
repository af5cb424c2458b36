//! Stores in SQL databases. `library` knows what the libraries call their tables, `table` what the server says of one,
//! `statement` writes the SQL by a `dialect`, of which there is one for each kind of server; `connections` runs it.

mod check;
mod connections;
mod dialect;
mod library;
mod mysql;
mod postgres;
mod settings;
mod sqlite;
mod statement;
mod store;
mod table;
#[cfg(test)]
mod tests;
mod zone;

use crate::{SessionStore, StoreError, StoreSettings};
use connections::{Connections, Pooled};
use dialect::Dialect;
use library::{LIFETIME, Names};
use std::sync::Arc;
use store::SqlStore;

/// Opens a store in a SQL database.
///
/// # Errors
/// The settings are not understood.
#[expect(clippy::unused_async, reason = "every store is opened in the same way")]
pub async fn open(from: &StoreSettings) -> Result<Arc<dyn SessionStore>, StoreError> {
    let is_server = from.scheme() != "sqlite";
    settings::check(from, is_server)?;
    let (timeout, zone) = (settings::timeout(from)?, settings::time_zone(from)?);
    let (dialect, connections): (Box<dyn Dialect>, Box<dyn Connections>) = match from.scheme().as_str() {
        "mysql" | "mariadb" => (
            Box::new(mysql::MySqlDialect { zone }),
            Box::new(Pooled::<sqlx::MySql>::new(from, timeout, mysql::options)?),
        ),
        "sqlite" => {
            (Box::new(sqlite::SqliteDialect), Box::new(Pooled::<sqlx::Sqlite>::new(from, timeout, sqlite::options)?))
        }
        _ => (
            Box::new(postgres::PostgresDialect { zone }),
            Box::new(Pooled::<sqlx::Postgres>::new(from, timeout, postgres::options)?),
        ),
    };
    let mut store = SqlStore::new(dialect, connections, Names::new(from)?, settings::lifetime(from)?, timeout);
    store.finds_zone = from.scheme().starts_with("postgres") && from.get("time_zone").is_none();
    Ok(Arc::new(store))
}
