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

    /// Restricts the client to the regions of the given addresses. By default it uses every reachable region of the
    /// cluster and prefers the nearest.
    #[must_use]
    pub fn only_given_regions(mut self) -> Self {
        self.stays = true;
        self
    }

    /// Enables client-side encryption, so that servers never see session values. See [`Seal`] for what it protects.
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

    /// Sets a metrics callback that runs after each call, except listings and watches. It must return quickly. Each
    /// call also has a `tracing` span at `debug` level.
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

    /// Enables TLS and trusts these CA certificates (PEM).
    #[must_use]
    pub fn authority(mut self, pem: impl AsRef<[u8]>) -> Self {
        self.tls = Some(self.tls.unwrap_or_default().ca_certificate(Certificate::from_pem(pem)));
        self
    }

    /// Sets the client certificate and key (PEM) for mutual TLS. Nodes require one if `client_tls.authority` is set.
    #[must_use]
    pub fn certificate(mut self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        self.tls = Some(self.tls.unwrap_or_default().identity(Identity::from_pem(certificate, key)));
        self
    }

    /// Selects a namespace other than `default`.
    ///
    /// # Errors
    /// [`Error::Refused`] if the name is not printable ASCII.
    pub fn namespace(self, name: &str) -> Result<Self, Error> {
        self.with_metadata(NAMESPACE_METADATA, "the namespace name", name)
    }

    /// Authenticates as this user. Set the password with [`Builder::password`].
    ///
    /// # Errors
    /// [`Error::Refused`] if the name is not printable ASCII.
    pub fn user(self, name: &str) -> Result<Self, Error> {
        self.with_metadata(USER_METADATA, "the user name", name)
    }

    /// Authenticates with a bearer token from `sojourn user token`.
    ///
    /// # Errors
    /// [`Error::Refused`] if the token is not printable ASCII.
    pub fn token(self, token: &str) -> Result<Self, Error> {
        self.with_metadata("authorization", "the token", &format!("Bearer {token}"))
    }

    /// Sets the password of the namespace, or of the user given to [`Builder::user`].
    ///
    /// # Errors
    /// [`Error::Refused`] if the password is not printable ASCII, which gRPC metadata requires.
    pub fn password(self, password: &str) -> Result<Self, Error> {
        self.with_metadata(PASSWORD_METADATA, "the password", password)
    }

    /// Sets the timeout of each call, including retries. The default is 10 s. Writes are retried for at most a minute
    /// regardless, because after that the nodes may no longer be able to deduplicate them.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Sets the retry backoff and the timeout of each attempt.
    #[must_use]
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        self.retry = policy;
        self
    }

    /// Enables an in-process cache of up to `bytes_max` bytes for [`Client::get`].
    ///
    /// Nodes invalidate changed or deleted sessions within a round trip. The cache stops serving after two seconds
    /// without hearing from the nodes, and never serves an entry older than `age_max`. Under any failure, `age_max`
    /// therefore bounds how long the cache can return a revoked session. [`Client::patch`] keeps a session cached
    /// unless another client also changed it.
    ///
    /// The cache helps when a user's requests come in bursts, or when the application is far from the nodes.
    #[must_use]
    pub fn near_cache(mut self, bytes_max: usize, age_max: Duration) -> Self {
        self.near = Some((bytes_max, age_max));
        self
    }

    /// Connects by trying each address until a node returns its region's topology.
    ///
    /// # Errors
    /// Fails immediately with [`Error::Refused`] if an address is invalid or none of them is a Sojourn gRPC port. Also
    /// fails if no node responds before the deadline, the namespace does not exist, or authentication fails.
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

    /// Builds a client with these options on an in-memory store. Use it to test an application that sets its own
    /// options, such as a [`Seal`].
    #[inline]
    pub fn in_memory(self, store: &MemoryStore) -> Client {
        let client = Self { memory: Some(store.0.clone()), ..self }.client(vec![memory::ADDRESS.to_owned()]);
        client.nodes().link(memory::ADDRESS, store.link());
        client.learn(&store.0.topology(), Some((memory::ADDRESS, Duration::ZERO)));
        Self::finished(client)
    }

    fn with_metadata(mut self, key: &'static str, what: &str, text: &str) -> Result<Self, Error> {
        let refused = |_| Error::malformed(format!("{what} must contain only printable ASCII characters"));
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
            Some(_) => "the password is wrong",
            None => {
                "it requires authentication: use `Builder::password`. A namespace without a password accepts only \
                 clients on a node's own machine"
            }
        };
        Error::Locked(format!(
            "the namespace {name} does not exist (create it with `sojourn namespace create {name}`), or {password}"
        ))
    }
}
