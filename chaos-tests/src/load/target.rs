//! What load is sent to, and a connection to it.

use super::{
    etcd::EtcdConnection,
    keys::KEY_BYTES,
    nats::NatsConnection,
    resp::{Login, RespConnection},
};
use anyhow::Context;
use sojourn_test_kit::cluster::Region;
use std::{net::SocketAddr, time::Duration};

/// Between a refusal and the next try.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// What every operation does to one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Operation {
    /// Writes a session that was not there.
    Create,
    /// Replaces a session that is there.
    Update,
    /// Reads a session that is there.
    Get,
    /// Reads a session and extends it; every tenth is saved instead. Only for the Redis protocol.
    View,
    /// The same without saves.
    Extend,
    /// Reads a session that is not there. Only for the Redis protocol.
    Miss,
}

impl Operation {
    /// Its name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Update => "update",
            Self::Get => "get",
            Self::View => "view",
            Self::Extend => "view without saves",
            Self::Miss => "unknown key",
        }
    }
}

/// What a Redis is asked after every write, in the same packet, before the write counts as done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirm {
    /// Nothing: what answers a write has it.
    None,
    /// `WAIT 1`: one replica has received it.
    Received,
    /// `WAITAOF 1 1`: this server and one replica have synced it.
    Synced,
}

/// What a server speaks.
#[derive(Clone, Debug)]
pub enum Protocol {
    /// Redis's, and what makes a write done.
    Resp(Confirm),
    /// Redis's, with sessions that expire after this many seconds instead of a day.
    Expiring(u64),
    /// Redis's over TLS, by a user.
    Secured(Login),
    /// etcd's API over gRPC.
    Etcd,
    /// NATS's, to a JetStream key-value bucket.
    Nats,
}

/// Where load goes.
#[derive(Clone, Debug)]
pub struct Target {
    /// Connections are spread evenly over these.
    pub addresses: Vec<SocketAddr>,
    /// What is spoken there.
    pub protocol: Protocol,
}

impl Target {
    /// The nodes of a region that run.
    pub fn of(region: &Region) -> Self {
        Self { addresses: region.resp_addresses(), protocol: Protocol::Resp(Confirm::None) }
    }

    /// The same, at one address.
    #[must_use]
    pub fn only(&self, address: SocketAddr) -> Self {
        Self { addresses: vec![address], protocol: self.protocol.clone() }
    }
}

/// A server cannot answer now, and says so: the same may be asked again. Happens when a leader is looked for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("refused for now: {0}")]
pub struct Refused(pub String);

/// A key, and the value that a write gives it.
pub type Session<'a> = ([u8; KEY_BYTES], &'a [u8]);

/// One connection of a load, which waits for each answer before it asks again.
pub enum Connection {
    /// See [`Protocol::Resp`].
    Resp(RespConnection),
    /// See [`Protocol::Etcd`].
    Etcd(EtcdConnection),
    /// See [`Protocol::Nats`].
    Nats(NatsConnection),
}

impl Connection {
    /// Connection `number` of a load.
    ///
    /// # Errors
    /// Nobody listens.
    pub async fn open(target: &Target, number: usize) -> anyhow::Result<Self> {
        let address = target.addresses[number % target.addresses.len()];
        Ok(match &target.protocol {
            Protocol::Etcd => Self::Etcd(EtcdConnection::open(address).await?),
            Protocol::Nats => Self::Nats(NatsConnection::open(address).await?),
            protocol => Self::Resp(RespConnection::open(address, protocol).await?),
        })
    }

    /// Does an operation on sessions, in one pipeline. Returns how many were refused for now.
    ///
    /// # Errors
    /// The connection broke, the server refused for good, or a session that is read is not there.
    pub async fn perform(&mut self, operation: Operation, sessions: &[Session<'_>]) -> anyhow::Result<u64> {
        let done = match (self, operation, sessions) {
            (Self::Resp(connection), ..) => return connection.perform(operation, sessions).await,
            (Self::Etcd(connection), Operation::Get, [(key, _)]) => connection.get(key).await,
            (Self::Nats(connection), Operation::Get, [(key, _)]) => connection.get(key).await,
            (Self::Etcd(etcd), Operation::Create | Operation::Update, [(key, value)]) => etcd.put(key, value).await,
            (Self::Nats(nats), Operation::Create | Operation::Update, [(key, value)]) => nats.put(key, value).await,
            _ => anyhow::bail!("pipelines, page views and unknown keys need the Redis protocol"),
        };
        done.map(|()| 0).or_else(|error| if error.is::<Refused>() { Ok(1) } else { Err(error) })
    }

    /// The same, again and again while the server refuses any for now. Returns how often it did.
    ///
    /// # Errors
    /// The operation failed for good.
    pub async fn until_done(&mut self, operation: Operation, sessions: &[Session<'_>]) -> anyhow::Result<u64> {
        let mut refused = 0;
        loop {
            let done = self.perform(operation, sessions).await;
            match done.with_context(|| format!("{} of {}", operation.name(), sessions[0].0.escape_ascii()))? {
                0 => return Ok(refused),
                more => refused += more,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
