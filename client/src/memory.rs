//! A store in the memory of this process, for the tests of applications. It has the state machine of the nodes, so it decides
//! as they do; `calls` does what their gateway would.

mod calls;
mod served;

use crate::{Builder, Client, clock::millis, link::Link};
use futures_util::FutureExt;
use parking_lot::Mutex;
use served::Served;
use sojourn_core::{RegionId, State, minted_ids::MintKey};
use sojourn_proto::sessions::{
    MESSAGE_BYTES_MAX,
    answers::Change,
    v1::{self, sessions_server::SessionsServer},
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use tokio::sync::broadcast;
use tonic::codegen::Service;

/// What its one node is called in errors.
pub(crate) const ADDRESS: &str = "memory";

/// How long a call tries while the store is down. No test should wait for the usual ten seconds.
const DEADLINE: Duration = Duration::from_secs(1);

/// How many changes a watcher may be behind.
const CHANGES_KEPT: usize = 1_024;

/// Sessions in the memory of this process, by the rules of a namespace with its default settings. For tests: it needs no server,
/// port or disk, and each is empty at first. Clones are the same store.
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
#[derive(Clone)]
pub struct MemoryStore(Arc<Inner>);

struct Inner {
    state: Mutex<State>,
    mint_key: MintKey,
    changes: broadcast::Sender<Change>,
    skipped_ms: AtomicU64,
    is_down: AtomicBool,
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self::new()
    }
}

impl MemoryStore {
    /// A store without sessions.
    pub fn new() -> Self {
        Self(Arc::new(Inner {
            state: Mutex::new(State::new(RegionId::default(), 1)),
            mint_key: MintKey::new(rand::random()),
            changes: broadcast::Sender::new(CHANGES_KEPT),
            skipped_ms: AtomicU64::new(0),
            is_down: AtomicBool::new(false),
        }))
    }

    /// A client of this store. [`Builder::in_memory`] makes one with other options.
    #[inline]
    pub fn client(&self) -> Client {
        Builder::new(Vec::new()).deadline(DEADLINE).in_memory(self)
    }

    /// Lets time pass at once, so that sessions expire.
    pub fn skip(&self, time: Duration) {
        self.0.skipped_ms.fetch_add(u64::try_from(time.as_millis()).unwrap_or(u64::from(u32::MAX) << 16), Relaxed);
    }

    /// Lets all calls fail as while no node answers, or work again. The sessions stay.
    pub fn set_down(&self, is_down: bool) {
        self.0.is_down.store(is_down, Relaxed);
    }

    pub(crate) fn now_ms(&self) -> u64 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        millis(now).saturating_add(self.0.skipped_ms.load(Relaxed))
    }

    /// This and its callers are inline, so that the service is compiled only into programs that use it.
    #[inline]
    pub(crate) fn link(&self) -> Link {
        let server = SessionsServer::new(Served(self.clone())).max_decoding_message_size(MESSAGE_BYTES_MAX);
        Link::Memory(Arc::new(move |request| server.clone().call(request).map(|Ok(response)| response).boxed()))
    }

    pub(crate) fn topology(&self) -> v1::TopologyResponse {
        let nodes = vec![v1::Node { id: 1, address: ADDRESS.to_owned(), ..Default::default() }];
        v1::TopologyResponse { region: ADDRESS.to_owned(), node: 1, now_ms: self.now_ms(), nodes, ..Default::default() }
    }
}
