//! Serves the sessions of the shards that this node leads while they move between two stores.

use crate::{
    locks::SessionLocks,
    old_store::OldStore,
    primary::Tenures,
    questions::{Question, Reply},
};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use sojourn_cluster::{
    api::redaction,
    region::{
        RegionNode,
        backend::{Backend, LISTS_SINCE, Unavailable},
        moving::{FENCED_MIGRATION_SINCE, Mover, MovingAnswer, MovingRequest},
    },
};
use sojourn_core::{Key, Kind, NamespaceId, migration::Migration, policy::Policy, region::RegionState};
use sojourn_proto::wire::{decode_all, encode};
use sojourn_stores::{Found, SessionStore, StoreError, StoredSession};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};
use tokio::sync::{Notify, RwLock};

/// When clients should try again if the old store does not answer.
const RETRY_AFTER_MS: u64 = 1_000;

/// What moves sessions at one node.
pub struct SessionMover {
    pub(crate) node: RegionNode,
    pub(crate) locks: SessionLocks,
    /// The namespaces that move, as they were last served.
    known: Mutex<BTreeMap<NamespaceId, Arc<Served>>>,
    /// Shared by all that write; whoever has it alone keeps the others waiting.
    pub(crate) gate: Arc<RwLock<()>>,
    /// Woken when a session was written that the old store lacks.
    pub(crate) behind: Notify,
    pub(crate) tenures: Tenures,
    /// The store that stands for any that the settings name.
    pub(crate) simulated: Option<Arc<dyn SessionStore>>,
}

/// A namespace that moves, as it is served now.
pub(crate) struct Served {
    /// The agreed state that this follows from.
    region: Arc<RegionState>,
    pub migration: Migration,
    pub policy: Policy,
    pub store: Arc<OldStore>,
}

impl SessionMover {
    /// The mover of a node. It answers once the node knows it: see [`RegionNode::set_mover`].
    pub fn new(node: RegionNode) -> Arc<Self> {
        Self::with_store(node, None)
    }

    /// The same with a `simulated` old store.
    pub fn with_store(node: RegionNode, simulated: Option<Arc<dyn SessionStore>>) -> Arc<Self> {
        let (locks, known, gate, behind, tenures) = Default::default();
        let mover = Arc::new(Self { node, locks, known, gate, behind, tenures, simulated });
        let weak: Weak<Self> = Arc::downgrade(&mover);
        mover.node.set_mover(weak);
        mover
    }

    /// How a namespace is served now; `None` if it does not move.
    ///
    /// # Errors
    /// The settings of its old store are not valid.
    pub(crate) fn served(&self, namespace: NamespaceId) -> Result<Option<Arc<Served>>, Unavailable> {
        let region = self.node.region();
        let mut known = self.known.lock();
        if let Some(served) = known.get(&namespace).filter(|served| Arc::ptr_eq(&served.region, &region)) {
            return Ok(Some(served.clone()));
        }
        let policy = region.namespaces.get(&namespace).map(|namespace| &namespace.policy);
        let Some((policy, migration)) = policy.and_then(|it| Some((it.clone(), it.moving.migration.clone()?))) else {
            known.remove(&namespace);
            return Ok(None);
        };
        let store = match known.get(&namespace).filter(|served| served.migration.store == migration.store) {
            Some(served) => served.store.clone(),
            None => Arc::new(OldStore::new(&migration.store, self.simulated.clone()).map_err(away)?),
        };
        let served = Arc::new(Served { region: region.clone(), migration, policy, store });
        known.insert(namespace, served.clone());
        Ok(Some(served))
    }

    /// The namespaces that move, and whose home region this region is a primary of.
    pub(crate) fn served_here(&self) -> Vec<(NamespaceId, Arc<Served>)> {
        let region = self.node.region();
        let served = region.namespaces.keys().filter_map(|id| Some((*id, self.served(*id).ok()??)));
        served
            .filter(|(_, served)| self.node.primary_regions(served.migration.region).contains(&region.region))
            .collect()
    }

    /// Whether the data format lets movers of different regions work together.
    pub(crate) fn is_fenced(&self) -> bool {
        self.node.written_format() >= FENCED_MIGRATION_SINCE
    }

    /// What was found in an old store, as far as this region can have it, and without what the namespace never stores.
    pub(crate) fn taken(&self, served: &Served, found: Found) -> Found {
        match found {
            Found::Session(session) if session.kind == Kind::List && self.node.written_format() < LISTS_SINCE => {
                Found::Unreadable(
                    "the value is a list, which the region's data format does not support yet: run `sojourn cluster \
                     upgrade finalize`"
                        .to_owned(),
                )
            }
            Found::Session(session) => {
                let fields = redaction::fields(&served.policy, session.kind, session.fields);
                Found::Session(StoredSession { fields, ..session })
            }
            found => found,
        }
    }

    async fn serve_one(&self, request: MovingRequest) -> Result<MovingAnswer, Unavailable> {
        match request {
            MovingRequest::Write(command) => self.write(*command).await.map(MovingAnswer::Written),
            MovingRequest::Read(query) => self.read(*query).await.map(MovingAnswer::Read),
        }
    }
}

impl Mover for SessionMover {
    fn serve(
        self: Arc<Self>,
        requests: Vec<MovingRequest>,
    ) -> BoxFuture<'static, Vec<Result<MovingAnswer, Unavailable>>> {
        Box::pin(async move {
            let count = requests.len();
            // What concerns one session is done in order, the rest at the same time.
            let mut chains: BTreeMap<Option<Key>, Vec<(usize, MovingRequest)>> = BTreeMap::new();
            for (at, request) in requests.into_iter().enumerate() {
                chains.entry(request.key().cloned()).or_default().push((at, request));
            }
            let run = chains.into_values().map(|chain| async {
                let mut answers: Vec<(usize, Result<MovingAnswer, Unavailable>)> = Vec::with_capacity(chain.len());
                for (at, request) in chain {
                    let answer = match answers.last() {
                        // These are tried again, and must not be overtaken.
                        Some((_, Err(error @ (Unavailable::NoLeader { .. } | Unavailable::Overloaded { .. })))) => {
                            Err(error.clone())
                        }
                        Some(_) | None => self.serve_one(request).await,
                    };
                    answers.push((at, answer));
                }
                answers
            });
            let mut answers: Vec<Result<MovingAnswer, Unavailable>> = vec![Err(Unavailable::Loading); count];
            for (at, answer) in join_all(run).await.into_iter().flatten() {
                answers[at] = answer;
            }
            answers
        })
    }

    fn log_out(
        self: Arc<Self>,
        namespace: NamespaceId,
        user: Box<[u8]>,
    ) -> BoxFuture<'static, Result<u64, Unavailable>> {
        Box::pin(self.end_sessions_of(namespace, user))
    }

    fn answer(self: Arc<Self>, question: Bytes) -> BoxFuture<'static, Vec<u8>> {
        Box::pin(async move {
            let reply = match decode_all::<Question>(&question) {
                Ok(question) => self.reply(question).await,
                Err(error) => {
                    Reply::Failed(format!("cannot decode a request from a node that runs a different version: {error}"))
                }
            };
            encode(&reply)
        })
    }
}

/// The error for a client whose request needed the old store.
pub(crate) fn away(error: StoreError) -> Unavailable {
    match error {
        StoreError::Unfit(_) => Unavailable::Refused(error.to_string()),
        error => Unavailable::OldStore { reason: error.to_string(), retry_after_ms: RETRY_AFTER_MS },
    }
}
