//! A namespace is migrated from simulated stores and back. `operator` changes phases through any node, `users` log in, save and log
//! out in all regions, and `store` is an old store. The oracle `migrated` judges what the users were told.

mod operator;
mod store;
mod users;

pub use operator::{begin, complete, operate};
pub use users::{Call, read_all};

use super::Regions;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sojourn_cluster::backend::Backend;
use sojourn_core::{Key, NamespaceId, migration::Phase};
use sojourn_migrate::SimulatedStores;
use sojourn_storage::env::tasks;
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};
use store::OldStore;
use tokio::{sync::watch, task::JoinHandle, time::sleep};

/// The namespace. It is created after the one that is cleared.
const NAMESPACE: NamespaceId = NamespaceId(2);
const NAME: &str = "migrated";

const USERS: u64 = 8;

/// How often the nodes' phases are sampled.
pub const SAMPLE_EVERY: Duration = Duration::from_millis(50);

/// What a run has for its migration.
#[derive(Default)]
pub struct Migration {
    /// One, or those of the first regions.
    pub stores: Vec<Arc<OldStore>>,
    /// The calls for each session. One user has it, so they do not overlap.
    pub calls: Mutex<BTreeMap<Key, Vec<Call>>>,
    /// When some node was in phase 4 or 5.
    pub switched_at: Mutex<Vec<Duration>>,
    /// When phase 4 was asked for with `--force`.
    pub forced_at: Mutex<Vec<Duration>>,
    /// Whether the faults are over, and it has to reach one of its ends.
    pub is_completing: AtomicBool,
}

impl Migration {
    pub fn new(stores: usize) -> Self {
        Self { stores: (0..stores).map(|_| Arc::default()).collect(), ..Self::default() }
    }

    /// The stores as nodes know them.
    pub fn simulated(&self) -> SimulatedStores {
        self.stores.iter().enumerate().map(|(index, store)| (url(index), store.clone() as _)).collect()
    }
}

fn url(store: usize) -> String {
    format!("redis://simulated-{store}")
}

/// Starts the users, who ask until told to end.
pub fn start(regions: &Arc<Regions>, mut rng: StdRng, end: &watch::Receiver<bool>) -> Vec<JoinHandle<()>> {
    let user = |user| tasks::spawn(users::run(regions.clone(), user, StdRng::seed_from_u64(rng.random()), end.clone()));
    (0..USERS).map(user).chain([tasks::spawn(sample_phases(regions.clone(), end.clone()))]).collect()
}

async fn sample_phases(regions: Arc<Regions>, end: watch::Receiver<bool>) {
    while !*end.borrow() {
        note_phases(&regions);
        sleep(SAMPLE_EVERY).await;
    }
}

fn note_phases(regions: &Regions) {
    let phases = regions.all.iter().flat_map(|world| world.all_running()).filter_map(|running| {
        Some(running.node.store.region().namespaces.get(&NAMESPACE)?.policy.moving.migration.as_ref()?.phase)
    });
    if phases.max() >= Some(Phase::Switched) {
        regions.migration.switched_at.lock().push(regions.history.ledger.now());
    }
}

/// The session of Sojourn for an id of the old store.
fn key(id: &str) -> Option<Key> {
    Key::new(NAMESPACE, format!("sess:{id}").as_bytes()).ok()
}
