//! Connections to a server of any kind, through which statements are run.

use super::statement::{Statement, Value};
use crate::{StoreError, StoreSettings};
use async_trait::async_trait;
use futures::TryStreamExt;
use parking_lot::Mutex;
use sqlx::{
    AssertSqlSafe, ColumnIndex, ConnectOptions, Connection, Database, Decode, Either, Encode, Error, Executor,
    IntoArguments, Pool, Row as _, Type,
    database::HasStatementCache,
    error::DatabaseError,
    pool::{PoolConnection, PoolOptions},
};
use std::{sync::Arc, time::Duration};

/// The cells of a row, each as text.
pub type Row = Vec<Option<Vec<u8>>>;

/// How long a connection may have been idle before it is tried first. A connection that was just used most likely works, and
/// trying it would take as long as the statement itself.
const IDLE_MAX: Duration = Duration::from_secs(1);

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

    /// How many rows a statement met.
    fn met(result: &Self::QueryResult) -> u64;

    /// What an error of the server means. The text must not hold values.
    fn explain(error: &dyn DatabaseError) -> StoreError;
}

type Options<DB> = <<DB as Database>::Connection as Connection>::Options;

/// Connections that are kept open. If one breaks, is silent or leads to a replica, all are reopened: the address may lead to
/// another server by now.
pub struct Pooled<DB: Driver> {
    pool: Mutex<Arc<Pool<DB>>>,
    settings: StoreSettings,
    options: fn(&StoreSettings) -> Result<Options<DB>, StoreError>,
}

impl<DB: Driver> Pooled<DB> {
    /// Connects when a connection is first needed.
    ///
    /// # Errors
    /// The settings are not understood.
    pub fn new(
        settings: &StoreSettings,
        options: fn(&StoreSettings) -> Result<Options<DB>, StoreError>,
    ) -> Result<Self, StoreError> {
        let pool = PoolOptions::new()
            .max_connections(settings.number("connections", 10)?.max(1))
            .acquire_timeout(settings.timeout()?)
            .test_before_acquire(false)
            .before_acquire(|connection: &mut DB::Connection, state| {
                Box::pin(async move {
                    if state.idle_for > IDLE_MAX {
                        connection.ping().await?;
                    }
                    Ok(true)
                })
            })
            .connect_lazy_with(options(settings)?.disable_statement_logging());
        Ok(Self { pool: Mutex::new(Arc::new(pool)), settings: settings.clone(), options })
    }

    async fn connection(&self, pool: &Pool<DB>) -> Result<PoolConnection<DB>, StoreError> {
        match pool.acquire().await {
            // The password may have been changed since it was read.
            Err(Error::Database(_)) => {
                pool.set_connect_options((self.options)(&self.settings)?.disable_statement_logging());
                pool.acquire().await.map_err(explain::<DB>)
            }
            other => other.map_err(explain::<DB>),
        }
    }
}

/// A statement in flight. Unless the server has answered as a primary when this is dropped, the pool is replaced. That includes
/// a caller who has given up.
struct Attempt<'a, DB: Driver> {
    current: &'a Mutex<Arc<Pool<DB>>>,
    pool: Arc<Pool<DB>>,
    connection: Option<PoolConnection<DB>>,
    is_answered: bool,
}

impl<DB: Driver> Drop for Attempt<'_, DB> {
    fn drop(&mut self) {
        if self.is_answered {
            return;
        }
        // The pool would wait for the server's answer before it takes the connection back.
        drop(self.connection.take().map(PoolConnection::detach));
        let mut current = self.current.lock();
        if Arc::ptr_eq(&current, &self.pool) {
            let (options, connect) = (self.pool.options().clone(), (*self.pool.connect_options()).clone());
            *current = Arc::new(options.connect_lazy_with(connect));
        }
    }
}

#[async_trait]
impl<DB: Driver> Connections for Pooled<DB>
where
    DB::Arguments: IntoArguments<DB>,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'q> Option<String>: Encode<'q, DB>,
    for<'q> String: Encode<'q, DB> + Type<DB>,
    for<'q> i64: Encode<'q, DB> + Type<DB>,
    for<'r> Vec<u8>: Decode<'r, DB>,
    usize: ColumnIndex<DB::Row>,
{
    async fn reach(&self) -> Result<(), StoreError> {
        let connection = (self.options)(&self.settings)?.connect().await.map_err(explain::<DB>)?;
        connection.close().await.map_err(explain::<DB>)
    }

    async fn run(&self, Statement { text, values }: Statement) -> Result<Answer, StoreError> {
        let pool = self.pool.lock().clone();
        let mut attempt = Attempt { current: &self.pool, pool, connection: None, is_answered: false };
        let connection = attempt.connection.insert(self.connection(&attempt.pool).await?);
        // Its names are quoted, and its values are bound.
        let query = values.into_iter().fold(sqlx::query::<DB>(AssertSqlSafe(text)), |query, value| match value {
            Value::Text(text) => query.bind(text),
            Value::Number(number) => query.bind(number),
            Value::Nothing => query.bind(None::<String>),
        });
        let run = async {
            if !DB::MAY_BE_POOLED {
                return connection.fetch_many(query).try_collect().await;
            }
            let mut transaction = connection.begin().await?;
            let parts = transaction.fetch_many(query.persistent(false)).try_collect().await?;
            transaction.commit().await.map(|()| parts)
        };
        let parts: Result<Vec<Either<DB::QueryResult, DB::Row>>, Error> = run.await;
        attempt.is_answered = match &parts {
            Err(Error::Database(error)) => DB::explain(&**error) != read_only(),
            other => other.is_ok(),
        };
        let parts = parts.map_err(explain::<DB>)?;
        let cells = |row: &DB::Row| (0..row.len()).map(|cell| row.try_get_unchecked(cell)).collect::<Result<Row, _>>();
        let mut answer = Answer::default();
        for part in parts {
            match part {
                Either::Left(result) => answer.met += DB::met(&result),
                Either::Right(row) => answer.rows.push(cells(&row).map_err(explain::<DB>)?),
            }
        }
        Ok(answer)
    }
}

/// What an error means that did not come from the server itself.
fn explain<DB: Driver>(error: Error) -> StoreError {
    match error {
        Error::Database(error) => DB::explain(&*error),
        Error::Io(error) => StoreError::Away(error.to_string()),
        Error::PoolTimedOut => StoreError::Away("timed out waiting for a connection".to_owned()),
        Error::PoolClosed | Error::WorkerCrashed => StoreError::Away("the connection was closed".to_owned()),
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
