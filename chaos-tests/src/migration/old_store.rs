//! The server from which sessions move, and how the application's own library would see them there.

use crate::load::runtime;
use anyhow::Context;
use clap::ValueEnum;
use sojourn_stores::{Found, SessionStore, StoreSettings, StoredSession};
use sojourn_test_kit::{
    PATIENCE,
    client::resp::Client,
    history::now_ms,
    installed, run,
    servers::{self, Server},
    until_done,
};
use std::{net::SocketAddr, process::Command, sync::Arc, time::Duration};
use tokio::runtime::Runtime;

/// What connect-pg-simple asks people to create.
const TABLE: &str =
    "CREATE TABLE session (sid varchar PRIMARY KEY, sess json NOT NULL, expire timestamp(6) NOT NULL);\n";

/// Which store it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum StoreKind {
    /// Redis, as connect-redis uses it.
    #[default]
    Redis,
    /// PostgreSQL, as connect-pg-simple uses it.
    Postgres,
    /// MongoDB, as connect-mongo uses it.
    Mongodb,
}

/// A server that a kill costs nothing of what it has acknowledged.
pub struct OldStore {
    kind: StoreKind,
    server: Server,
    runtime: Runtime,
    /// What the application's library would do with it.
    store: Arc<dyn SessionStore>,
}

impl OldStore {
    /// Starts it on a free port.
    ///
    /// # Errors
    /// It is not installed or does not start.
    pub fn start(kind: StoreKind) -> anyhow::Result<Self> {
        let synced = ["--save", "", "--appendonly", "yes", "--appendfsync", "always"];
        let server = Server::start(|address, directory| match kind {
            StoreKind::Redis => servers::redis(address, directory, &synced),
            StoreKind::Postgres => servers::postgres(address, directory, None),
            StoreKind::Mongodb => servers::mongodb(address, directory),
        })?;
        let runtime = runtime()?;
        let settings = [("url", url(kind, server.address)), ("timeout", "60s".to_owned())];
        let settings = StoreSettings::new(settings.map(|(name, value)| (name.to_owned(), value)).into())?;
        let store = runtime.block_on(sojourn_stores::open(&settings))?;
        let mut old = Self { kind, server, runtime, store };
        if kind == StoreKind::Postgres {
            until_done("PostgreSQL to answer", PATIENCE, || old.sql(TABLE))?;
        }
        old.start_again()?;
        Ok(old)
    }

    /// Starts it after it was killed.
    ///
    /// # Errors
    /// It does not start.
    pub fn start_again(&mut self) -> anyhow::Result<()> {
        let answers = || {
            self.server.start_again()?;
            Ok(self.runtime.block_on(self.store.count())?)
        };
        until_done("the old store to answer", PATIENCE, answers).with_context(|| self.server.tail()).map(drop)
    }

    /// Ends it without a chance to tidy up.
    ///
    /// # Errors
    /// It could not be waited for.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.server.kill()
    }

    /// Puts a session there, as the application did before anything moved.
    ///
    /// # Errors
    /// The store does not take it.
    pub fn add(&self, id: &str, text: &str, lifetime: Duration) -> anyhow::Result<()> {
        let session = StoredSession::value(text.as_bytes().to_vec(), Some(now_ms() + lifetime.as_millis() as u64));
        Ok(self.runtime.block_on(self.store.set(id.as_bytes(), &session))?)
    }

    /// A connection to a Redis.
    ///
    /// # Errors
    /// It does not answer.
    pub fn connect(&self) -> anyhow::Result<Client> {
        Client::connect(self.server.address, PATIENCE)
    }

    /// Runs statements at a PostgreSQL, as a connection with the server's own settings does.
    ///
    /// # Errors
    /// One fails.
    pub fn sql(&self, statements: &str) -> anyhow::Result<()> {
        run(Command::new(installed("psql")?).args(["-X", "-c", statements, &self.url()])).map(drop)
    }

    /// Starts a PgBouncer before a PostgreSQL, which gives each transaction any of two connections. Returns its URL, too.
    ///
    /// # Errors
    /// It is not installed or does not start.
    pub fn pooler(&self) -> anyhow::Result<(Server, String)> {
        let pooler =
            Server::start(|address, directory| servers::pgbouncer(address, directory, self.server.address, 2))?;
        let url = url(self.kind, pooler.address);
        Ok((pooler, url))
    }

    /// Its URL.
    pub fn url(&self) -> String {
        url(self.kind, self.server.address)
    }

    /// The text of a session, as the application's library reads it.
    ///
    /// # Errors
    /// The store does not answer, or has something else there.
    pub fn session(&self, id: &str) -> anyhow::Result<Option<String>> {
        let found = self.runtime.block_on(self.store.get(&[id.as_bytes().into()]))?;
        match found.into_iter().next() {
            Some(Found::Session(session)) => {
                let value = session.as_value().context("a session that is not one value")?;
                Ok(Some(String::from_utf8(value.to_vec())?))
            }
            Some(Found::Nothing) => Ok(None),
            other => anyhow::bail!("the old store has {other:?}"),
        }
    }
}

fn url(kind: StoreKind, address: SocketAddr) -> String {
    match kind {
        StoreKind::Redis => format!("redis://{address}"),
        StoreKind::Postgres => format!("postgres://app@{address}/postgres"),
        StoreKind::Mongodb => format!("mongodb://{address}/app?directConnection=true&journal=true"),
    }
}
