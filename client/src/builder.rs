//! Options for connecting.

use crate::{
    Call, Client, Error, MemoryStore, Seal,
    address::parsed,
    client::Inner,
    clock::NodeClock,
    memory,
    near::{Cache, Near},
    nodes::Nodes,
    requests::Requests,
    retry::RetryPolicy,
    token::Tokens,
};
use sojourn_proto::sessions::{NAMESPACE_METADATA, PASSWORD_METADATA, USER_METADATA};
use std::{sync::Arc, time::Duration};
use tonic::{
    metadata::{AsciiMetadataValue, MetadataMap},
    transport::{Certificate, ClientTlsConfig, Identity},
};

/// The deadline of a call, retries included, unless [`Builder::deadline`] sets another.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(10);

/// Options for connecting to Sojourn.
///
/// ```no_run
/// # async fn example() -> Result<(), sojourn_client::Error> {
/// use sojourn_client::Client;
/// use std::time::Duration;
///
/// let client = Client::builder(["10.0.0.1:7400", "10.0.0.2:7400"])
///     .namespace("shop")?
///     .password("the namespace's password")?
///     .deadline(Duration::from_secs(3))
///     .near_cache(64 << 20, Duration::from_secs(10))
///     .connect()
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Builder {
    addresses: Vec<String>,
    /// What says who asks.
    pub(crate) metadata: MetadataMap,
    pub(crate) deadline: Duration,
    pub(crate) retry: RetryPolicy,
    pub(crate) seal: Option<Seal>,
    pub(crate) observer: Option<Arc<dyn Fn(&Call<'_>) + Send + Sync>>,
    pub(crate) memory: Option<Arc<memory::Store>>,
    pub(crate) tls: Option<ClientTlsConfig>,
    near: Option<(usize, Duration)>,
    stays: bool,
}

impl Builder {
    pub(crate) fn new(addresses: Vec<String>) -> Self {
        Self {
            addresses,
            metadata: MetadataMap::new(),
            deadline: DEADLINE_DEFAULT,
            retry: RetryPolicy::default(),
            seal: None,
            observer: None,
            memory: None,
            tls: None,
            near: None,
            stays: false,
        }
    }

    /// Uses only the regions that the given addresses belong to. Without this, the client uses all regions of the world that it
    /// can reach, and prefers the nearest.
    #[must_use]
    pub fn only_given_regions(mut self) -> Self {
        self.stays = true;
        self
    }

    /// Encrypts the values of sessions in this process, so that no server sees them: [`Seal`] says what that hides.
    ///
    /// ```no_run
    /// # async fn example(secret: &str) -> Result<(), sojourn_client::Error> {
    /// use sojourn_client::{Client, Seal};
    ///
    /// let client = Client::builder(["127.0.0.1:7400"]).seal(Seal::new(secret)?).connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn seal(mut self, seal: Seal) -> Self {
        self.seal = Some(seal);
        self
    }

    /// Calls `observe` after each call, for the application's metrics. It must return quickly. Listings and watches are not told.
    /// There is also a span of `tracing` for each call, at the level `debug`.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), sojourn_client::Error> {
    /// use sojourn_client::{Call, Client};
    ///
    /// let observe = |call: &Call<'_>| println!("{} took {:?}, {} tries", call.name, call.time, call.tries);
    /// let client = Client::builder(["127.0.0.1:7400"]).on_call(observe).connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn on_call(mut self, observe: impl Fn(&Call<'_>) + Send + Sync + 'static) -> Self {
        self.observer = Some(Arc::new(observe));
        self
    }

    /// Speaks TLS with the nodes, and trusts certificates of these authorities, which are in PEM format.
    #[must_use]
    pub fn authority(mut self, pem: impl AsRef<[u8]>) -> Self {
        self.tls = Some(self.tls.unwrap_or_default().ca_certificate(Certificate::from_pem(pem)));
        self
    }

    /// Shows the nodes a certificate, which they ask for where `client_tls.authority` is set. Both are in PEM format.
    #[must_use]
    pub fn certificate(mut self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        self.tls = Some(self.tls.unwrap_or_default().identity(Identity::from_pem(certificate, key)));
        self
    }

    /// Uses this namespace instead of the default one.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that no namespace can have.
    pub fn namespace(self, name: &str) -> Result<Self, Error> {
        self.with_metadata(NAMESPACE_METADATA, "the namespace's name", name)
    }

    /// Logs a user in, whose password is then that of [`Builder::password`].
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that no user can have.
    pub fn user(self, name: &str) -> Result<Self, Error> {
        self.with_metadata(USER_METADATA, "the user's name", name)
    }

    /// Logs a user in by a token, as `sojourn user token` prints it.
    ///
    /// # Errors
    /// [`Error::Refused`] for what cannot be a token.
    pub fn token(self, token: &str) -> Result<Self, Error> {
        self.with_metadata("authorization", "the token", &format!("Bearer {token}"))
    }

    /// Authenticates to the namespace with its password, or logs the user in: see [`Builder::user`].
    ///
    /// # Errors
    /// [`Error::Refused`] for passwords with other than printable ASCII characters, which gRPC metadata cannot carry.
    pub fn password(self, password: &str) -> Result<Self, Error> {
        self.with_metadata(PASSWORD_METADATA, "the password", password)
    }

    /// Sets how long a call may take, retries included. The default is 10 s. A write is sent again for at most a
    /// minute, however long this is: after that the nodes may no longer know whether it was applied.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Sets when and how often calls are retried.
    #[must_use]
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        self.retry = policy;
        self
    }

    /// Keeps sessions that were read in this process, up to so many bytes, and answers [`Client::get`] with them. The
    /// nodes tell of every change, so a session that was changed or ended elsewhere is forgotten within a round trip.
    /// Nothing is answered from here once the nodes have been silent for two seconds, and nothing that was read more
    /// than `age_max` ago: that is the longest for which a revoked session may still be seen, whatever fails.
    /// A session that [`Client::patch`] changes stays here, unless others have changed it, too.
    ///
    /// Worth it where a user's requests come in bursts, or from an application that is far from the nodes.
    #[must_use]
    pub fn near_cache(mut self, bytes_max: usize, age_max: Duration) -> Self {
        self.near = Some((bytes_max, age_max));
        self
    }

    /// Connects: asks node after node for its region's topology until one answers.
    ///
    /// # Errors
    /// [`Error::Refused`] at once if an address is none, or if all are ports for something else. No node answers before the deadline,
    /// or the namespace does not exist or does not accept the password.
    pub async fn connect(self) -> Result<Client, Error> {
        let given = self.addresses.iter().map(|address| parsed(address, self.tls.is_some()));
        let given = given.collect::<Result<Vec<String>, Error>>()?;
        let client = self.client(given.clone());
        tokio::select! {
            met = client.meet() => met.map_err(|error| client.inner.options.explained(error))?,
            Some(wrong) = client.wrong_ports(&given) => return Err(wrong),
        }
        Ok(Self::finished(client))
    }

    /// Uses a store in memory instead of the nodes, with all other options as they are: for tests of an application that has
    /// options of its own, such as a [`Seal`].
    #[inline]
    pub fn in_memory(self, store: &MemoryStore) -> Client {
        let client = Self { memory: Some(store.0.clone()), ..self }.client(vec![memory::ADDRESS.to_owned()]);
        client.nodes().link(memory::ADDRESS, store.link());
        client.learn(&store.0.topology(), Some((memory::ADDRESS, Duration::ZERO)));
        Self::finished(client)
    }

    fn with_metadata(mut self, key: &'static str, what: &str, text: &str) -> Result<Self, Error> {
        let refused = |_| Error::malformed(format!("{what} must be of printable ASCII characters"));
        self.metadata.insert(key, text.parse::<AsciiMetadataValue>().map_err(refused)?);
        Ok(self)
    }

    /// A client that has not met any node yet.
    pub(crate) fn client(self, given: Vec<String>) -> Client {
        let inner = Inner {
            nodes: Nodes::new(given, self.tls.clone(), !self.stays),
            options: self,
            requests: Requests::new(rand::random()),
            clock: NodeClock::new(0),
            tokens: Tokens::default(),
        };
        Client { inner: Arc::new(inner), end_user: None, stale: None, asked_last: Vec::new(), near: None }
    }

    /// The client with what needs a node.
    fn finished(client: Client) -> Client {
        let Some((bytes_max, age_max)) = client.inner.options.near else { return client };
        let cache = Arc::new(Cache::new(bytes_max, age_max));
        let task = tokio::spawn(client.watch().tell(Arc::clone(&cache))).abort_handle();
        Client { near: Some(Arc::new(Near { cache, task })), ..client }
    }

    /// Nodes do not tell strangers whether a namespace exists, and speak of metadata.
    fn explained(&self, error: Error) -> Error {
        let Error::Locked(_) = error else { return error };
        let name = self.metadata.get(NAMESPACE_METADATA).and_then(|name| name.to_str().ok()).unwrap_or("default");
        let password = match self.metadata.get(PASSWORD_METADATA) {
            Some(_) => "has another password",
            None => {
                "wants a login: `Builder::password`. One without a password is open to the nodes' own machines only"
            }
        };
        Error::Locked(format!(
            "the namespace {name} does not exist (`sojourn namespace create {name}` makes it), or {password}"
        ))
    }
}
