//! Follows what clients ask for, in every protocol: the latest operations that took long, and for what each has waited.
//!
//! Redis's own `SLOWLOG` is apart from this: its tools set its limit, and empty it.

mod record;

pub use record::{SlowOperation, Wait};

use axum::http::HeaderMap;
use parking_lot::Mutex;
use sojourn_cluster::backend::Backend;
use sojourn_consensus::trace::{self, Served, TraceParent, Tracer};
use sojourn_core::{Key, NamespaceId};
use sojourn_storage::env::millis;
use std::{collections::VecDeque, fmt, net::SocketAddr, sync::Arc, time::Duration};

/// How many slow operations are kept.
const KEPT: usize = 512;

/// Follows the operations of a node's clients.
pub struct SlowOperations {
    tracer: Tracer,
    /// How long an operation takes that is slow; none is if this is zero.
    slow_after: Duration,
    backend: Arc<dyn Backend>,
    latest: Mutex<VecDeque<Noted>>,
}

/// What a client has asked for.
#[derive(Clone, Debug)]
pub struct Operation {
    /// `redis`, `grpc` or `http`.
    pub protocol: &'static str,
    /// The command, call or path.
    pub name: String,
    /// The namespace, if the client was let into one.
    pub namespace: Option<NamespaceId>,
    /// The session, if it is about one and [`trace::name_session`] has not said so.
    pub key: Option<Key>,
    /// The client's address.
    pub client: Option<SocketAddr>,
}

/// An operation that took long, and for what it has waited, the longest first. The waits are put into it when it is shown,
/// since the names of their nodes may be known only then.
pub type Noted = (SlowOperation, Vec<trace::Wait>);

impl fmt::Debug for SlowOperations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SlowOperations").field("slow_after", &self.slow_after).finish_non_exhaustive()
    }
}

impl SlowOperations {
    /// Follows operations with `tracer`. Those are slow that take at least `slow_after`; none is if that is zero.
    pub fn new(tracer: Tracer, slow_after: Duration, backend: Arc<dyn Backend>) -> Arc<Self> {
        Arc::new(Self { tracer, slow_after, backend, latest: Mutex::default() })
    }

    /// Follows the operations of a connection, one after the other.
    pub fn connection(&self) -> Served {
        self.tracer.client(None)
    }

    /// Follows one operation, which may belong to a trace of its caller.
    pub fn request(&self, headers: &HeaderMap) -> Served {
        let parent = headers.get("traceparent").and_then(|value| value.to_str().ok());
        self.tracer.client(parent.and_then(TraceParent::of_header))
    }

    /// How long an operation takes that is slow; zero if none is.
    pub fn slow_after(&self) -> Duration {
        self.slow_after
    }

    /// Ends the present operation, which took this long. `about` is asked only if somebody wants to know of it.
    pub fn end(&self, took: Duration, about: impl FnOnce() -> Operation) {
        let is_slow = !self.slow_after.is_zero() && took >= self.slow_after;
        let Some(mut story) = trace::end(is_slow) else { return };
        let Operation { protocol, name, namespace, key, client } = about();
        let region = self.backend.region();
        let key = key.or_else(|| story.session.take());
        let session = key.map(|key| region.mint_key.pseudonym(key.namespace(), key.id()));
        let namespace = namespace.and_then(|id| region.namespaces.get(&id)).map(|namespace| namespace.name.clone());
        let client = client.map(|client| client.to_string());
        if story.is_slow {
            let waits = story.waits.clone();
            let took_ms = millis(took);
            tracing::debug!(protocol, operation = name, namespace, session, took_ms, ?waits, "slow operation");
            let slow = SlowOperation {
                at: self.backend.now_ms(),
                took_ms,
                protocol: protocol.to_owned(),
                operation: name.clone(),
                namespace: namespace.clone(),
                session: session.clone(),
                client: client.clone(),
                waits: Vec::new(),
                trace: story.trace().map(|trace| format!("{trace:032x}")),
            };
            let mut latest = self.latest.lock();
            latest.push_front((slow, waits));
            latest.truncate(KEPT);
        }
        let facts = [
            ("protocol", Some(protocol.to_owned())),
            ("namespace", namespace),
            ("session", session),
            ("client", client),
        ];
        story.tell(name, took, facts.into_iter().filter_map(|(fact, value)| Some((fact, value?))).collect());
    }

    /// The latest slow operations, the newest first.
    pub fn latest(&self) -> Vec<Noted> {
        self.latest.lock().iter().cloned().collect()
    }
}
