//! Stores in SQL databases. `library` knows what the libraries call their tables, `table` what the server says of one,
//! `statement` writes the SQL by a `dialect`, of which there is one for each kind of server; `runner` runs it on a connection
//! from `pool`.

mod check;
mod connections;
mod dialect;
mod library;
mod mysql;
mod pool;
mod postgres;
mod runner;
mod settings;
mod sqlite;
mod statement;
mod store;
mod table;
#[cfg(test)]
mod tests;
mod zone;

use crate::{SessionStore, StoreError, StoreSettings};
use connections::Connections;
use dialect::Dialect;
use library::{LIFETIME, Names};
use mysql::MySqlDialect;
use parking_lot::Mutex;
use postgres::PostgresDialect;
use runner::Runner;
use sqlite::SqliteDialect;
use sqlx::{MySql, Postgres, Sqlite};
use std::sync::Arc;
use store::SqlStore;

/// Opens a store in a SQL database.
///
/// # Errors
/// The settings are not understood.
pub fn open(from: &StoreSettings) -> Result<Arc<dyn SessionStore>, StoreError> {
    settings::check(from)?;
    let (timeout, is_postgres) = (from.timeout()?, from.scheme().starts_with("postgres"));
    let zone = settings::time_zone(from.get("time_zone").unwrap_or(settings::UTC), is_postgres)?;
    let (dialect, connections): (Box<dyn Dialect>, Box<dyn Connections>) = match from.scheme().as_str() {
        "mysql" | "mariadb" => (Box::new(MySqlDialect { zone }), Box::new(Runner::<MySql>::new(from, mysql::options)?)),
        "sqlite" => (Box::new(SqliteDialect), Box::new(Runner::<Sqlite>::new(from, sqlite::options)?)),
        _ => (Box::new(PostgresDialect { zone }), Box::new(Runner::<Postgres>::new(from, postgres::options)?)),
    };
    let (names, lifetime) = (Names::new(from)?, from.duration("idle_timeout", LIFETIME)?);
    let finds_zone = is_postgres && from.get("time_zone").is_none();
    Ok(Arc::new(SqlStore { dialect, connections, finds_zone, names, lifetime, timeout, table: Mutex::default() }))
}
