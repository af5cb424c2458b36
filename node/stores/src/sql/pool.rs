//! Opens connections and keeps the idle ones. The driver's own pool does not fit: it pings each returned connection without a
//! timeout, so a lost server uses it up, and it has no place for a connection's state.

use super::connections::{Driver, explain};
use crate::{StoreError, StoreSettings, limiter::Deadline};
use parking_lot::Mutex;
use ring::rand::{SystemRandom, generate};
use sqlx::{ConnectOptions, Connection, Database, Error};
use std::{collections::VecDeque, io::ErrorKind, time::Duration};
use tokio::time::{Instant, sleep};

/// How long a connection may have been idle before it is tried first. A connection that was just used most likely works, and
/// trying it would take as long as the statement itself.
const IDLE_MAX: Duration = Duration::from_secs(1);

/// Older connections are closed, which shrinks the pool after a peak.
const AGE_MAX: Duration = Duration::from_secs(1_800);

/// The pause between attempts to connect to a server that is restarting.
const RECONNECT_AFTER: Duration = Duration::from_millis(100);

type Options<DB> = <<DB as Database>::Connection as Connection>::Options;

/// Makes the driver's options. It is called for each connection, since the password may change.
pub type Configure<DB> = fn(&StoreSettings) -> Result<Options<DB>, StoreError>;

/// A place in the pool, with its connection if that is open and between statements.
pub struct Slot<DB: Driver> {
    /// A unique SQL comment, by which its statements are found in the server's process list.
    pub tag: String,
    pub connection: Option<DB::Connection>,
    /// What was last set on the connection.
    pub statement_timeout: Option<Duration>,
    created: Instant,
    used: Instant,
}

/// It grows only when all its connections are in use, so limiting the callers limits the connections.
pub struct Pool<DB: Driver> {
    idle: Mutex<Idle<DB>>,
    settings: StoreSettings,
    configure: Configure<DB>,
    /// The latest that could be made: the password file may be missing while it is replaced.
    options: Mutex<Options<DB>>,
}

struct Idle<DB: Driver> {
    slots: VecDeque<Slot<DB>>,
    cleared: Instant,
}

impl<DB: Driver> Pool<DB> {
    /// An empty pool.
    ///
    /// # Errors
    /// The settings are not understood.
    pub fn new(settings: &StoreSettings, configure: Configure<DB>) -> Result<Self, StoreError> {
        let options = Mutex::new(configure(settings)?);
        let idle = Mutex::new(Idle { slots: VecDeque::new(), cleared: Instant::now() });
        Ok(Self { idle, settings: settings.clone(), configure, options })
    }

    /// An idle slot, or else a new one.
    pub fn take(&self) -> Result<Slot<DB>, StoreError> {
        if let Some(slot) = self.idle.lock().slots.pop_front() {
            return Ok(slot);
        }
        let id: [u8; 8] = generate(&SystemRandom::new()).map_err(StoreError::internal)?.expose();
        let (tag, now) = (format!("/* sojourn {} */", hex::encode(id)), Instant::now());
        Ok(Slot { tag, connection: None, statement_timeout: None, created: now, used: now })
    }

    /// Keeps a slot for later, or closes its connection.
    pub async fn put_back(&self, slot: Slot<DB>) {
        let Some(connection) = self.keep(slot) else { return };
        // MySQL logs a warning for each client that just hangs up.
        let _broken = connection.close().await;
    }

    fn keep(&self, slot: Slot<DB>) -> Option<DB::Connection> {
        let mut idle = self.idle.lock();
        if slot.connection.is_none() || slot.created < idle.cleared || slot.created.elapsed() > AGE_MAX {
            return slot.connection;
        }
        idle.slots.push_back(Slot { used: Instant::now(), ..slot });
        None
    }

    /// Closes the idle connections now and the others when they come back: the address may lead to another server by now.
    pub fn clear(&self) {
        *self.idle.lock() = Idle { slots: VecDeque::new(), cleared: Instant::now() };
    }

    /// Takes the connection out of a slot, or opens one for it.
    pub async fn connection(&self, slot: &mut Slot<DB>, deadline: &Deadline) -> Result<DB::Connection, StoreError> {
        if let Some(mut connection) = slot.connection.take()
            && (slot.used.elapsed() <= IDLE_MAX || connection.ping().await.is_ok())
        {
            return Ok(connection);
        }
        slot.statement_timeout = None;
        loop {
            match self.connect().await {
                Err(error) if is_transient(&error) && deadline.statement_timeout().is_ok() => {
                    sleep(RECONNECT_AFTER).await;
                }
                other => return other.map_err(explain::<DB>),
            }
        }
    }

    /// Makes one attempt to connect.
    pub async fn connect(&self) -> Result<DB::Connection, Error> {
        if let Ok(options) = (self.configure)(&self.settings) {
            *self.options.lock() = options;
        }
        let options = self.options.lock().clone().disable_statement_logging();
        options.connect().await
    }
}

fn is_transient(error: &Error) -> bool {
    match error {
        Error::Io(error) => error.kind() == ErrorKind::ConnectionRefused,
        Error::Database(error) => error.is_transient_in_connect_phase(),
        _ => false,
    }
}
