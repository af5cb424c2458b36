//! Connections to a server of any kind, through which statements are run.

use super::statement::{Statement, Value};
use crate::StoreError;
use async_trait::async_trait;
use futures::TryStreamExt;
use sqlx::{
    AssertSqlSafe, ColumnIndex, Connection, Database, Decode, Either, Encode, Error, Executor, IntoArguments, Row as _,
    Type, database::HasStatementCache, error::DatabaseError, raw_sql,
};
use std::time::Duration;

/// The cells of a row, each as text.
pub type Row = Vec<Option<Vec<u8>>>;

/// What a server means that refuses writes as a replica.
pub fn read_only() -> StoreError {
    StoreError::Away("it is read-only: unless a failover is in progress, use the primary's address".to_owned())
}

/// What runs statements.
#[async_trait]
pub trait Connections: Send + Sync + 'static {
    /// Makes a connection of its own, so that an error says why there is none.
    async fn reach(&self) -> Result<(), StoreError>;

    /// Runs a statement.
    async fn run(&self, statement: Statement) -> Result<Answer, StoreError>;
}

/// What a statement has led to.
#[derive(Default)]
pub struct Answer {
    /// The rows that it yields.
    pub rows: Vec<Row>,
    /// How many rows it met.
    pub met: u64,
}

/// What the driver of a kind of server does in its own way.
pub trait Driver: Database + HasStatementCache {
    /// Whether a pooler such as PgBouncer may stand in between, which keeps a client at one server for a transaction only. The
    /// driver prepares a statement and runs it in two exchanges, so each gets a transaction then, and none is kept for later.
    const MAY_BE_POOLED: bool = false;

    /// SQL that makes the server cancel statements after `limit`: those of the transaction if it may be pooled, else those of
    /// the connection.
    fn set_timeout(limit: Duration) -> String;

    /// A query that yields a row while another connection runs a statement with this comment; `None` if there is no server.
    fn find_running(tag: &str) -> Option<String>;

    /// How many rows a statement met.
    fn met(result: &Self::QueryResult) -> u64;

    /// What an error of the server means. The text must not hold values.
    fn explain(error: &dyn DatabaseError) -> StoreError;
}

/// One connection of any driver.
#[async_trait]
pub trait Client {
    /// Runs SQL without values in one round trip, and returns the number of rows.
    async fn command(&mut self, text: String) -> Result<usize, Error>;

    /// Prepares a statement and runs it.
    async fn statement(&mut self, statement: Statement) -> Result<Answer, Error>;
}

#[async_trait]
impl<DB: Driver, C: Connection<Database = DB>> Client for C
where
    DB::Arguments: IntoArguments<DB>,
    for<'c> &'c mut C: Executor<'c, Database = DB>,
    for<'q> Option<String>: Encode<'q, DB>,
    for<'q> String: Encode<'q, DB> + Type<DB>,
    for<'q> i64: Encode<'q, DB> + Type<DB>,
    for<'r> Vec<u8>: Decode<'r, DB>,
    usize: ColumnIndex<DB::Row>,
{
    async fn command(&mut self, text: String) -> Result<usize, Error> {
        Ok(self.fetch_all(raw_sql(AssertSqlSafe(text))).await?.len())
    }

    async fn statement(&mut self, Statement { text, values }: Statement) -> Result<Answer, Error> {
        // Its names are quoted, and its values are bound.
        let query = values.into_iter().fold(sqlx::query::<DB>(AssertSqlSafe(text)), |query, value| match value {
            Value::Text(text) => query.bind(text),
            Value::Number(number) => query.bind(number),
            Value::Nothing => query.bind(None::<String>),
        });
        let parts: Vec<_> = self.fetch_many(query.persistent(!DB::MAY_BE_POOLED)).try_collect().await?;
        let cells = |row: &DB::Row| (0..row.len()).map(|cell| row.try_get_unchecked(cell)).collect::<Result<Row, _>>();
        let mut answer = Answer::default();
        for part in parts {
            match part {
                Either::Left(result) => answer.met += DB::met(&result),
                Either::Right(row) => answer.rows.push(cells(&row)?),
            }
        }
        Ok(answer)
    }
}

/// What an error means that did not come from the server itself.
pub fn explain<DB: Driver>(error: Error) -> StoreError {
    match error {
        Error::Database(error) => DB::explain(&*error),
        Error::Io(error) => StoreError::Away(error.to_string()),
        Error::WorkerCrashed => StoreError::Away("the connection was closed".to_owned()),
        Error::Tls(error) => StoreError::setting(
            "url",
            format!(
                "TLS connection failed: {error}; set sslmode in the URL, and the CA certificate to trust with --ca-file"
            ),
        ),
        Error::Configuration(error) => StoreError::setting("url", error.to_string()),
        // The others may quote what they failed at.
        _ => StoreError::Failed("unexpected response from the server".to_owned()),
    }
}
