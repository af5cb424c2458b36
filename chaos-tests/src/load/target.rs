//! What load is sent to, and a connection to it.

use super::{
    etcd::EtcdConnection,
    keys::KEY_BYTES,
    nats::NatsConnection,
    resp::{Login, RespConnection},
};
use sojourn_test_kit::cluster::Region;
use std::{net::SocketAddr, time::Duration};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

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
    /// Reads a session and extends it; every tenth is saved instead. Only for the Redis protocol without TLS.
    View,
    /// The same without saves.
    Extend,
    /// Reads a session that is not there. Only for the Redis protocol without TLS.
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

/// One connection of a load, which waits for each answer before it asks again.
pub enum Connection {
    /// See [`Protocol::Resp`].
    Resp(RespConnection),
    /// See [`Protocol::Secured`].
    Secured(Box<RespConnection<TlsStream<TcpStream>>>),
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
            Protocol::Resp(confirm) => Self::Resp(RespConnection::open(address, *confirm).await?),
            Protocol::Expiring(lifetime_s) => {
                Self::Resp(RespConnection::open(address, Confirm::None).await?.expiring(*lifetime_s))
            }
            Protocol::Secured(login) => Self::Secured(Box::new(RespConnection::log_in(address, login).await?)),
            Protocol::Etcd => Self::Etcd(EtcdConnection::open(address).await?),
            Protocol::Nats => Self::Nats(NatsConnection::open(address).await?),
        })
    }

    /// Does one operation; `value` matters to writes.
    ///
    /// # Errors
    /// The connection broke, the server refused, or a session that is read is not there.
    pub async fn perform(&mut self, operation: Operation, key: &[u8; KEY_BYTES], value: &[u8]) -> anyhow::Result<()> {
        let write = operation != Operation::Get;
        match self {
            Self::Resp(connection) if operation == Operation::View => connection.view(key, value).await,
            Self::Resp(connection) if operation == Operation::Extend => connection.extend(key).await,
            Self::Resp(connection) if operation == Operation::Miss => connection.miss(key).await,
            _ if matches!(operation, Operation::View | Operation::Extend | Operation::Miss) => {
                anyhow::bail!("the operation `{}` needs the Redis protocol without TLS", operation.name())
            }
            Self::Resp(connection) if write => connection.set(key, value).await,
            Self::Resp(connection) => connection.get(key).await,
            Self::Secured(connection) if write => connection.set(key, value).await,
            Self::Secured(connection) => connection.get(key).await,
            Self::Etcd(connection) if write => connection.put(key, value).await,
            Self::Etcd(connection) => connection.get(key).await,
            Self::Nats(connection) if write => connection.put(key, value).await,
            Self::Nats(connection) => connection.get(key).await,
        }
    }

    /// The same, again and again while the server refuses for now. Returns how often it did.
    ///
    /// # Errors
    /// The operation failed for good.
    pub async fn until_done(
        &mut self,
        operation: Operation,
        key: &[u8; KEY_BYTES],
        value: &[u8],
    ) -> anyhow::Result<u64> {
        let mut refused = 0;
        while let Err(error) = self.perform(operation, key, value).await {
            if !error.is::<Refused>() {
                return Err(error.context(format!("{} of {}", operation.name(), key.escape_ascii())));
            }
            refused += 1;
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Ok(refused)
    }

    /// The same for several sessions in one pipeline, all of which is repeated after a refusal. Only for reads and writes over the Redis
    /// protocol without TLS.
    pub(super) async fn until_all_done(
        &mut self,
        operation: Operation,
        sessions: &[([u8; KEY_BYTES], &[u8])],
    ) -> anyhow::Result<u64> {
        let mut refused = 0;
        loop {
            match (&mut *self, sessions) {
                (_, [(key, value)]) => return self.until_done(operation, key, value).await,
                (Self::Resp(connection), _) => match connection.pipeline(operation, sessions).await? {
                    0 => return Ok(refused),
                    more => refused += more,
                },
                _ => anyhow::bail!("pipelines need the Redis protocol without TLS"),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
