//! Runs statements without ever occupying more than the configured number of the server's connections, and one to probe it.
//!
//! Closing a socket does not end a statement that waits for a lock, so the server is told to cancel each one before its
//! deadline. If there is still no reply then, either the server is stuck, as in a commit that waits for a standby, or it is gone.
//! Replacing the connection would exhaust the former, and keeping it would miss a failover, so a probe finds out which it is.

use super::{
    connections::{Answer, Client, Connections, Driver, explain, read_only},
    pool::{Configure, Pool, Slot},
    statement::Statement,
};
use crate::{
    StoreError, StoreSettings,
    clock::{timed_out, within},
    limiter::{Deadline, Limiter},
};
use async_trait::async_trait;
use sqlx::{Connection, Error};
use std::{future::pending, sync::Arc, time::Duration};
use tokio::{
    select,
    sync::{Mutex, watch},
    time::{sleep, sleep_until},
};

/// The connections of one store.
pub struct Runner<DB: Driver> {
    limiter: Limiter,
    server: Arc<Server<DB>>,
    /// Dropping it ends the tasks that still wait for the server.
    open: watch::Sender<()>,
}

struct Server<DB: Driver> {
    pool: Pool<DB>,
    /// Held while the probe's connection is open.
    probing: Mutex<()>,
}

impl<DB: Driver> Runner<DB> {
    /// Connects when a connection is first needed.
    ///
    /// # Errors
    /// The settings are not understood.
    pub fn new(settings: &StoreSettings, configure: Configure<DB>) -> Result<Self, StoreError> {
        let limiter = Limiter::new(settings.connections()?, settings.timeout()?);
        let server = Arc::new(Server { pool: Pool::new(settings, configure)?, probing: Mutex::default() });
        Ok(Self { limiter, server, open: watch::Sender::new(()) })
    }
}

#[async_trait]
impl<DB: Driver> Connections for Runner<DB>
where
    DB::Connection: Client,
{
    async fn reach(&self) -> Result<(), StoreError> {
        let connection = self.server.pool.connect().await.map_err(explain::<DB>)?;
        connection.close().await.map_err(explain::<DB>)
    }

    async fn run(&self, statement: Statement) -> Result<Answer, StoreError> {
        let (server, mut open) = (self.server.clone(), self.open.subscribe());
        let work = |deadline: Deadline| async move {
            let mut slot = server.pool.take()?;
            let tag = slot.tag.clone();
            let answer = select! {
                biased;
                answer = server.run(&mut slot, statement, &deadline) => answer,
                () = server.until_lost(&tag, &deadline) => Err(timed_out(deadline.timeout)),
                _closed = open.changed() => Err(timed_out(deadline.timeout)),
            };
            server.pool.put_back(slot).await;
            answer
        };
        self.limiter.run(work).await
    }
}

impl<DB: Driver> Server<DB>
where
    DB::Connection: Client,
{
    /// Leaves the connection in the slot only if the server has answered as a primary.
    async fn run(&self, slot: &mut Slot<DB>, statement: Statement, deadline: &Deadline) -> Result<Answer, StoreError> {
        let mut connection = self.pool.connection(slot, deadline).await?;
        let statement = Statement { text: format!("{} {}", slot.tag, statement.text), ..statement };
        let answer = match deadline.statement_timeout() {
            Ok(limit) if DB::MAY_BE_POOLED => {
                Self::in_transaction(&mut connection, &slot.tag, statement, limit, deadline).await
            }
            Ok(limit) => Self::in_session(&mut connection, slot, statement, limit, deadline).await,
            Err(late) => Ok(Err(late)),
        };
        match &answer {
            Ok(answer) if answer.as_ref().err() != Some(&read_only()) => slot.connection = Some(connection),
            _ => self.pool.clear(),
        }
        answer.map_err(explain::<DB>)?
    }

    /// The outer error means that the connection is unusable.
    async fn in_transaction(
        connection: &mut DB::Connection,
        tag: &str,
        statement: Statement,
        limit: Duration,
        deadline: &Deadline,
    ) -> Result<Result<Answer, StoreError>, Error> {
        connection.command(format!("BEGIN; {}", DB::set_timeout(limit))).await?;
        let answer = match connection.statement(statement).await {
            Ok(answer) => deadline.check().map(|()| answer),
            Err(Error::Database(error)) => Err(DB::explain(&*error)),
            Err(broken) => return Err(broken),
        };
        // After the semicolon, the tag does not make a new entry in pg_stat_statements.
        connection.command(format!("{}; {tag}", if answer.is_ok() { "COMMIT" } else { "ROLLBACK" })).await?;
        Ok(answer)
    }

    /// The outer error means that the connection is unusable.
    async fn in_session(
        connection: &mut DB::Connection,
        slot: &mut Slot<DB>,
        statement: Statement,
        limit: Duration,
        deadline: &Deadline,
    ) -> Result<Result<Answer, StoreError>, Error> {
        if slot.statement_timeout != Some(limit) {
            match connection.command(DB::set_timeout(limit)).await {
                // A proxy or a compatible server may lack these variables.
                Ok(_) | Err(Error::Database(_)) => slot.statement_timeout = Some(limit),
                Err(broken) => return Err(broken),
            }
        }
        if let Err(late) = deadline.check() {
            return Ok(Err(late));
        }
        match connection.statement(statement).await {
            Err(Error::Database(error)) => {
                // The server closes the connection after some errors.
                connection.ping().await.map(|()| Err(DB::explain(&*error))).map_err(|_| Error::Database(error))
            }
            other => other.map(Ok),
        }
    }

    /// Returns when the deadline has passed, and the server now at the address is not running the statement.
    async fn until_lost(&self, tag: &str, deadline: &Deadline) {
        let Some(query) = DB::find_running(tag) else { return pending().await };
        sleep_until(deadline.at).await;
        self.pool.clear();
        loop {
            let probing = self.probing.lock().await;
            // While the probe cannot connect, neither could a replacement.
            if within(deadline.timeout, self.finds(query.clone())).await == Ok(Ok(false)) {
                return;
            }
            drop(probing);
            sleep(deadline.timeout / 2).await;
        }
    }

    async fn finds(&self, query: String) -> Result<bool, StoreError> {
        let mut connection = self.pool.connect().await.map_err(explain::<DB>)?;
        let rows = connection.command(query).await.map_err(explain::<DB>);
        let _broken = connection.close().await;
        match rows {
            // Without access to the process list, the statement timeout has to suffice.
            Err(error) if !error.is_passing() => Ok(false),
            rows => Ok(rows? > 0),
        }
    }
}
