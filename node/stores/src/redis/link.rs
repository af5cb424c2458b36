//! Keeps one connection open, makes another when it breaks, and gives up what takes too long.

use super::{
    address::Address,
    connect::{Access, Server},
    failure,
};
use crate::{StoreError, StoreSettings};
use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use parking_lot::Mutex;
use redis::{RedisError, RedisResult};
use std::{io, sync::Arc, time::Duration};
use tokio::time::{Instant, timeout, timeout_at};

/// A connection that is there or being made: all calls wait for the same one.
type Connecting = Shared<BoxFuture<'static, RedisResult<Server>>>;

/// How many times as long as a call connecting may take: it asks a Sentinel and then a server, or several nodes in turn.
const CONNECTING_TIMEOUTS: u32 = 5;

/// The way to a store.
pub(super) struct Link {
    pub address: Arc<Address>,
    settings: StoreSettings,
    timeout: Duration,
    current: Mutex<Option<Connecting>>,
}

impl Link {
    /// Connects when first asked.
    ///
    /// # Errors
    /// The settings are not understood, or the password is not where they say.
    pub fn new(settings: &StoreSettings) -> Result<Self, StoreError> {
        let address = Arc::new(Address::of(settings)?);
        let timeout = settings.timeout()?;
        Access::of(settings, &address, timeout)?;
        Ok(Self { address, settings: settings.clone(), timeout, current: Mutex::default() })
    }

    /// Runs an operation. If the connection turns out to be broken, it runs once more on another: every operation here may
    /// be repeated.
    pub async fn call<T, F>(&self, operation: impl Fn(Server) -> F) -> Result<T, StoreError>
    where
        F: Future<Output = RedisResult<T>>,
    {
        let until = Instant::now() + self.timeout;
        let mut again = true;
        loop {
            let connecting = self.connecting()?;
            let answer = timeout_at(until, async { operation(connecting.clone().await?).await });
            let error = match answer.await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => error,
                Err(_) => late(self.timeout),
            };
            let broken = failure::is_of_connection(&error) && self.forget(&connecting);
            // A retry after the deadline would send a write that nobody waits for, and then discard a healthy connection.
            if !(broken && again && Instant::now() < until) {
                return Err(failure::translate(&error));
            }
            again = false;
        }
    }

    /// The connection, or the attempt to make it. It goes on when those who wait for it have given up.
    fn connecting(&self) -> Result<Connecting, StoreError> {
        let mut current = self.current.lock();
        if let Some(connecting) = &*current
            && connecting.peek().is_none_or(|made| made.as_ref().is_ok_and(|server| !server.is_replaced()))
        {
            return Ok(connecting.clone());
        }
        let (address, access) = (Arc::clone(&self.address), Access::of(&self.settings, &self.address, self.timeout)?);
        let limit = CONNECTING_TIMEOUTS * self.timeout;
        let task = tokio::spawn(async move {
            timeout(limit, Server::connect(&address, &access)).await.unwrap_or_else(|_| Err(late(limit)))
        });
        let connecting =
            task.map(|ended| ended.unwrap_or_else(|error| Err(io::Error::other(error).into()))).boxed().shared();
        *current = Some(connecting.clone());
        Ok(connecting)
    }

    /// Lets go of a connection that does not work any longer; whether there was one.
    fn forget(&self, broken: &Connecting) -> bool {
        let was_made = matches!(broken.peek(), Some(Ok(_)));
        let mut current = self.current.lock();
        if was_made && current.as_ref().is_some_and(|current| current.ptr_eq(broken)) {
            *current = None;
        }
        was_made
    }
}

fn late(limit: Duration) -> RedisError {
    io::Error::new(io::ErrorKind::TimedOut, format!("timed out after {limit:?}")).into()
}
