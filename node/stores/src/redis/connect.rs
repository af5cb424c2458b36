//! Connects to a server, to the primary that Sentinel names, or to a cluster.

use super::address::{Address, Topology};
use crate::{StoreError, StoreSettings};
use base64::{Engine, engine::general_purpose::STANDARD};
use futures::future::select_ok;
use redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionAddr, FromRedisValue, IntoConnectionInfo, Pipeline,
    RedisConnectionInfo, RedisFuture, RedisResult, TlsCertificates, TlsMode, Value,
    aio::{ConnectionLike, MultiplexedConnection},
    cluster::ClusterClientBuilder,
    cluster_async::ClusterConnection,
    sentinel::{SentinelClient, SentinelClientBuilder, SentinelServerType},
};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// How often Sentinel is asked whether the server is still the primary.
const ASK_SENTINEL_EVERY: Duration = Duration::from_millis(500);

/// What it takes to connect, beside the address.
pub(super) struct Access {
    password: Option<String>,
    sentinel_user: Option<String>,
    sentinel_password: Option<String>,
    certificates: TlsCertificates,
    timeout: Duration,
}

impl Access {
    /// Reads the password and the certificates, which may change while a node runs.
    ///
    /// # Errors
    /// One of them is not there.
    pub fn of(settings: &StoreSettings, address: &Address, timeout: Duration) -> Result<Self, StoreError> {
        // A user without a password is one that needs none; Redis wants to hear an empty one.
        let password = settings.password()?.or_else(|| address.user.as_ref().map(|_| String::new()));
        let root_cert = settings.get("ca_file").map(authorities).transpose()?;
        Ok(Self {
            password,
            sentinel_user: settings.get("sentinel_user").map(str::to_owned),
            sentinel_password: settings.secret_of("sentinel_password_file", "sentinel_password_env")?,
            certificates: TlsCertificates { client_tls: None, root_cert },
            timeout,
        })
    }
}

/// The authorities in a file and the public ones: the client library takes either these or those.
fn authorities(path: &str) -> Result<Vec<u8>, StoreError> {
    let mut pem = std::fs::read(path)
        .map_err(|error| StoreError::setting("ca_file", format!("{path} cannot be read on this node: {error}")))?;
    for certificate in rustls_native_certs::load_native_certs().certs {
        let text = STANDARD.encode(certificate);
        pem.extend(format!("\n-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n").bytes());
    }
    Ok(pem)
}

/// A connection that carries any number of calls at once.
#[derive(Clone)]
pub(super) enum Connection {
    Node(MultiplexedConnection),
    Cluster(ClusterConnection),
}

impl ConnectionLike for Connection {
    fn req_packed_command<'a>(&'a mut self, command: &'a Cmd) -> RedisFuture<'a, Value> {
        match self {
            Self::Node(node) => node.req_packed_command(command),
            Self::Cluster(cluster) => cluster.req_packed_command(command),
        }
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        pipeline: &'a Pipeline,
        offset: usize,
        count: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        match self {
            Self::Node(node) => node.req_packed_commands(pipeline, offset, count),
            Self::Cluster(cluster) => cluster.req_packed_commands(pipeline, offset, count),
        }
    }

    fn get_db(&self) -> i64 {
        match self {
            Self::Node(node) => node.get_db(),
            Self::Cluster(cluster) => cluster.get_db(),
        }
    }
}

/// A server, or a cluster of them, to which there is a connection.
#[derive(Clone)]
pub(super) struct Server {
    pub connection: Connection,
    /// The lowest version among its nodes; zeros if it does not tell, so that it is spoken to as the oldest.
    pub version: (u32, u32),
    /// Set once Sentinel names another primary.
    is_replaced: Arc<AtomicBool>,
}

impl Server {
    /// Connects.
    ///
    /// # Errors
    /// Nobody answers, or the user and password are refused.
    pub async fn connect(address: &Address, access: &Access) -> RedisResult<Self> {
        let is_replaced = Arc::default();
        let connection = match &address.topology {
            Topology::Node => Connection::Node(connect_node(address, access).await?),
            Topology::Sentinel(primary) => {
                Connection::Node(connect_primary(address, access, primary, &is_replaced).await?)
            }
            Topology::Cluster => Connection::Cluster(connect_cluster(address, access).await?),
        };
        let mut server = Self { connection, version: (0, 0), is_replaced };
        server.version = match server.info("server").await {
            Ok(nodes) => nodes.values().map(|text| version(text)).min().unwrap_or_default(),
            // A cluster is of use while one of its nodes is down.
            Err(error) if server.is_cluster() || matches!(error.code(), Some("ERR" | "NOPERM")) => (0, 0),
            Err(error) => return Err(error),
        };
        Ok(server)
    }

    pub fn is_replaced(&self) -> bool {
        self.is_replaced.load(Ordering::Relaxed)
    }

    pub fn is_cluster(&self) -> bool {
        matches!(self.connection, Connection::Cluster(_))
    }

    /// Sends a command.
    pub async fn ask<T: FromRedisValue>(&mut self, command: &Cmd) -> RedisResult<T> {
        command.query_async(&mut self.connection).await
    }

    /// A section of what servers say of themselves, by the addresses of a cluster's primaries; that of a single server is empty.
    pub async fn info(&mut self, section: &str) -> RedisResult<BTreeMap<String, String>> {
        let command = redis::cmd("INFO").arg(section).take();
        if self.is_cluster() {
            self.ask(&command).await
        } else {
            Ok([(String::new(), self.ask(&command).await?)].into())
        }
    }
}

/// The value of a line of [`Server::info`].
pub(super) fn line<'a>(info: &'a str, name: &str) -> &'a str {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap_or_default().trim_end()
}

fn version(info: &str) -> (u32, u32) {
    let mut numbers = line(info, "redis_version").split('.').map(|number| number.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

/// The addresses, with or without TLS.
fn hosts(address: &Address) -> impl Iterator<Item = ConnectionAddr> {
    address.hosts.iter().cloned().map(|(host, port)| match address.tls {
        true => ConnectionAddr::TcpTls { host, port, insecure: false, tls_params: None },
        false => ConnectionAddr::Tcp(host, port),
    })
}

fn config(access: &Access) -> AsyncConnectionConfig {
    // How long an answer may take is for the caller of a whole operation to say.
    AsyncConnectionConfig::new().set_connection_timeout(Some(access.timeout)).set_response_timeout(None)
}

/// Connects to whichever host answers first.
async fn connect_node(address: &Address, access: &Access) -> RedisResult<MultiplexedConnection> {
    let mut login =
        RedisConnectionInfo::default().set_db(address.database).set_lib_name("sojourn", env!("CARGO_PKG_VERSION"));
    if let Some(user) = &address.user {
        login = login.set_username(user);
    }
    if let Some(password) = &access.password {
        login = login.set_password(password);
    }
    let config = config(access);
    let connect = async |host: ConnectionAddr| {
        let info = host.into_connection_info()?.set_redis_settings(login.clone());
        let client =
            if address.tls { Client::build_with_tls(info, access.certificates.clone()) } else { Client::open(info) };
        client?.get_multiplexed_async_connection_with_config(&config).await
    };
    Ok(select_ok(hosts(address).map(|host| Box::pin(connect(host)))).await?.0)
}

/// Asks Sentinel for the primary and connects to it. Some Sentinels want the password of the servers, others refuse any.
async fn connect_primary(
    address: &Address,
    access: &Access,
    primary: &str,
    is_replaced: &Arc<AtomicBool>,
) -> RedisResult<MultiplexedConnection> {
    let client = async |sentinel_password: Option<&String>| {
        let mut builder = SentinelClientBuilder::new(hosts(address), primary, SentinelServerType::Master)?
            .set_client_to_redis_db(address.database);
        if let Some(user) = &address.user {
            builder = builder.set_client_to_redis_username(user);
        }
        if let Some(password) = &access.password {
            builder = builder.set_client_to_redis_password(password);
        }
        if let Some(user) = &access.sentinel_user {
            builder = builder.set_client_to_sentinel_username(user);
        }
        if let Some(password) = sentinel_password {
            builder = builder.set_client_to_sentinel_password(password);
        }
        if address.tls {
            builder = builder
                .set_client_to_redis_tls_mode(TlsMode::Secure)
                .set_client_to_redis_certificates(access.certificates.clone())
                .set_client_to_sentinel_certificates(access.certificates.clone());
        }
        let mut sentinel = builder.build()?;
        sentinel.async_get_client().await.map(|client| (sentinel, client))
    };
    let found = match client(access.sentinel_password.as_ref()).await {
        Err(error) if error.code() == Some("NOAUTH") && access.password.is_some() => {
            client(access.password.as_ref()).await
        }
        other => other,
    };
    let (sentinel, client) = found?;
    let connection = client.get_multiplexed_async_connection_with_config(&config(access)).await?;
    drop(tokio::spawn(watch_primary(sentinel, client, access.timeout, Arc::downgrade(is_replaced))));
    Ok(connection)
}

/// Ends with the connection, or when Sentinel names another primary. The former one would not tell: after a planned failover it
/// accepts writes for some seconds, and then discards them.
async fn watch_primary(
    mut sentinel: SentinelClient,
    primary: Client,
    patience: Duration,
    is_replaced: Weak<AtomicBool>,
) {
    loop {
        sleep(ASK_SENTINEL_EVERY).await;
        let Some(is_replaced) = is_replaced.upgrade() else { return };
        if let Ok(Ok(named)) = timeout(patience, sentinel.async_get_client()).await
            && named.get_connection_info().addr() != primary.get_connection_info().addr()
        {
            return is_replaced.store(true, Ordering::Relaxed);
        }
    }
}

async fn connect_cluster(address: &Address, access: &Access) -> RedisResult<ClusterConnection> {
    let mut builder = ClusterClientBuilder::new(hosts(address))
        .connection_timeout(access.timeout)
        .response_timeout(access.timeout)
        .database_id(address.database);
    if let Some(user) = &address.user {
        builder = builder.username(user);
    }
    if let Some(password) = &access.password {
        builder = builder.password(password);
    }
    if address.tls {
        builder = builder.certs(access.certificates.clone());
    }
    builder.build()?.get_async_connection().await
}
