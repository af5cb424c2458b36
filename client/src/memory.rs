//! A store in the memory of this process, for the tests of applications. It has the state machine of the nodes, so it decides
//! as they do; `calls` does what their gateway would.

mod calls;
mod served;

pub(crate) use calls::{ADDRESS, Store};

use crate::{Builder, Client, link::Link};
use futures_util::FutureExt;
use served::Served;
use sojourn_proto::sessions::{MESSAGE_BYTES_MAX, v1::sessions_server::SessionsServer};
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tonic::codegen::Service;

/// How long a call tries while the store is down. No test should wait for the usual ten seconds.
const DEADLINE: Duration = Duration::from_secs(1);

/// An in-process session store for tests, with default namespace settings. It starts empty and needs no server, port or
/// disk. Clones share the same store.
///
/// ```
/// use sojourn_client::{MemoryStore, NewSession};
/// use std::time::Duration;
///
/// # #[tokio::main] async fn main() -> Result<(), sojourn_client::Error> {
/// let store = MemoryStore::new();
/// let client = store.client();
/// let id = client.create(NewSession::new().idle_timeout(Duration::from_secs(1_800))).await?.id;
/// store.skip(Duration::from_secs(1_801));
/// assert_eq!(client.get(&id).await?, None);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct MemoryStore(pub(crate) Arc<Store>);

impl MemoryStore {
    /// Creates an empty store.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a client for this store. Use [`Builder::in_memory`] to set client options.
    #[inline]
    pub fn client(&self) -> Client {
        Builder::new(Vec::new()).deadline(DEADLINE).in_memory(self)
    }

    /// Advances the store's clock, so that sessions expire.
    pub fn skip(&self, time: Duration) {
        self.0.skipped_ms.fetch_add(u64::try_from(time.as_millis()).unwrap_or(u64::from(u32::MAX) << 16), Relaxed);
    }

    /// Starts or ends a simulated outage, during which all calls fail. Sessions are kept.
    pub fn set_down(&self, is_down: bool) {
        self.0.is_down.store(is_down, Relaxed);
    }

    /// This and its callers are inline, so that the service is compiled only into programs that use it.
    #[inline]
    pub(crate) fn link(&self) -> Link {
        let server = SessionsServer::new(Served(self.0.clone())).max_decoding_message_size(MESSAGE_BYTES_MAX);
        Link::Memory(Arc::new(move |request| server.clone().call(request).map(|Ok(response)| response).boxed()))
    }
}
