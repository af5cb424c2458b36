//! Serves the sessions of the shards that this node leads while they move between two stores.

use crate::{
    locating::Creations,
    locks::SessionLocks,
    old_store::{OldStore, SimulatedStores},
    primary::Tenures,
    questions::{Question, Reply},
};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use sojourn_cluster::{
    backend::{
        Backend, LISTS_SINCE, Unavailable,
        admit::redaction,
        moving::{FENCED_MIGRATION_SINCE, Mover, MovingAnswer, MovingRequest},
    },
    controller::ControllerGroup,
    node::RegionNode,
    pipeline::{Pipeline, migration::MigrationRouter, store::Store},
    status::Reporter,
};
use sojourn_core::{Key, Kind, NamespaceId, RegionId, migration::Migration, policy::Policy, region::RegionState};
use sojourn_proto::wire::{decode_all, encode};
use sojourn_stores::{Found, StoreError, StoredSession};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};
use tokio::sync::{Notify, RwLock};

/// When clients should try again if the old store does not answer.
const RETRY_AFTER_MS: u64 = 1_000;

/// What moves sessions at one node.
pub struct SessionMover {
    /// Sojourn's own sessions.
    pub(crate) backend: Store,
    pub(crate) pipeline: Pipeline,
    pub(crate) router: Arc<MigrationRouter>,
    pub(crate) reporter: Arc<Reporter>,
    pub(crate) controllers: ControllerGroup,
    pub(crate) locks: SessionLocks,
    /// The namespaces that move, as they were last served.
    known: Mutex<BTreeMap<NamespaceId, Sources>>,
    /// Shared by all that write; whoever has it alone keeps the others waiting.
    pub(crate) gate: Arc<RwLock<()>>,
    /// Woken when a session was written that the old store lacks.
    pub(crate) behind: Notify,
    pub(crate) tenures: Tenures,
    pub(crate) creations: Creations,
    pub(crate) simulated: SimulatedStores,
}

/// The migration of a namespace with one of its old stores, as it is served now.
pub(crate) struct Served {
    /// The agreed state that this follows from.
    region: Arc<RegionState>,
    pub namespace: NamespaceId,
    pub migration: Migration,
    pub policy: Policy,
    /// The store's region, which is the home of the sessions from it.
    pub home: RegionId,
    pub settings: BTreeMap<String, String>,
    pub store: Arc<OldStore>,
}

/// The same for each store of a namespace, in the order of [`Migration::stores`].
pub(crate) type Sources = Arc<[Arc<Served>]>;

impl SessionMover {
    /// The mover of a node. It answers once the node knows it: see [`MigrationRouter::set_mover`].
    pub fn new(node: RegionNode) -> Arc<Self> {
        Self::with_stores(node, SimulatedStores::new())
    }

    /// The same with `simulated` old stores.
    pub fn with_stores(node: RegionNode, simulated: SimulatedStores) -> Arc<Self> {
        let (locks, known, gate, behind, tenures, creations) = Default::default();
        let mover = Arc::new(Self {
            pipeline: node.pipeline(),
            controllers: node.controllers.group(),
            backend: node.store,
            router: node.migration,
            reporter: node.reporter,
            locks,
            known,
            gate,
            behind,
            tenures,
            creations,
            simulated,
        });
        let weak: Weak<Self> = Arc::downgrade(&mover);
        mover.router.set_mover(weak);
        mover
    }

    /// The old stores of a namespace; none if it is not being migrated.
    ///
    /// # Errors
    /// The settings of one are not valid.
    pub(crate) fn sources(&self, namespace: NamespaceId) -> Result<Sources, Unavailable> {
        let region = self.backend.region();
        let mut known = self.known.lock();
        if let Some(sources) = known.get(&namespace).filter(|sources| Arc::ptr_eq(&sources[0].region, &region)) {
            return Ok(sources.clone());
        }
        let policy = region.namespaces.get(&namespace).map(|namespace| &namespace.policy);
        let Some((policy, migration)) = policy.and_then(|it| Some((it, it.moving.migration.as_ref()?))) else {
            known.remove(&namespace);
            return Ok(Sources::default());
        };
        let serve = |(home, settings): (RegionId, &BTreeMap<String, String>)| {
            let mut before = known.get(&namespace).into_iter().flat_map(|sources| sources.iter());
            let store = match before.find(|served| served.home == home && served.settings == *settings) {
                Some(served) => served.store.clone(),
                None => Arc::new(OldStore::new(settings, &self.simulated).map_err(away)?),
            };
            let (region, migration, policy) = (region.clone(), migration.clone(), policy.clone());
            Ok(Arc::new(Served { region, namespace, migration, policy, home, settings: settings.clone(), store }))
        };
        let sources: Sources = migration.stores().map(serve).collect::<Result<_, Unavailable>>()?;
        known.insert(namespace, sources.clone());
        Ok(sources)
    }

    /// The old store of a region; the first one if none is named.
    pub(crate) fn source(
        &self,
        namespace: NamespaceId,
        home: Option<RegionId>,
    ) -> Result<Option<Arc<Served>>, Unavailable> {
        let sources = self.sources(namespace)?;
        Ok(sources.iter().find(|served| home.is_none_or(|home| served.home == home)).cloned())
    }

    /// The old stores of all namespaces whose region this region is a primary of.
    pub(crate) fn served_here(&self) -> Vec<Arc<Served>> {
        let region = self.backend.region();
        let all = region.namespaces.keys().flat_map(|id| self.sources(*id).unwrap_or_default().to_vec());
        all.filter(|served| self.router.primary_regions(served.home).contains(&region.region)).collect()
    }

    /// Whether the data format lets movers of different regions work together.
    pub(crate) fn is_fenced(&self) -> bool {
        self.backend.written_format() >= FENCED_MIGRATION_SINCE
    }

    /// What was found in an old store, as far as this region can have it, and without what the namespace never stores.
    pub(crate) fn taken(&self, served: &Served, found: Found) -> Found {
        match found {
            Found::Session(session) if session.kind == Kind::List && self.backend.written_format() < LISTS_SINCE => {
                Found::Unreadable(
                    "the value is a list, which the region's data format does not support yet: run `sojourn cluster \
                     upgrade finalize`"
                        .to_owned(),
                )
            }
            Found::Session(session) => {
                let fields = redaction::session(&served.policy, session.kind, session.fields);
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
