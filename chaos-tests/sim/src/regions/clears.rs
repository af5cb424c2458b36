//! A second namespace, in which sessions are created and moved all the time, and which is cleared now and then. The oracle
//! `cleared` judges it.

use super::{Regions, settling};
use crate::asking::set;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sojourn_cluster::{
    api::clear::clear,
    backend::{Backend, bulk::CLOCKS_APART_MS},
};
use sojourn_core::{Command, Expiry, Key, NamespaceId, Outcome, RegionId, Stamp, policy::Policy};
use sojourn_storage::env::tasks;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// The namespace. It is the first that is created.
pub const NAMESPACE: NamespaceId = NamespaceId(1);

/// The longest pauses between two sessions of one region, and between two clears, in ms.
const CREATE_PAUSE_MS_MAX: u64 = 500;
const CLEAR_PAUSE_MS_MAX: u64 = 4_000;

/// What was acknowledged.
#[derive(Clone, Default)]
pub struct Acknowledged {
    /// The sessions, with the virtual time of the acknowledgement.
    pub sessions: Vec<(Key, Duration)>,
    /// When the last successful clear began.
    pub cleared_at: Option<Duration>,
    /// No clear, successful or not, may destroy a session that was created at this stamp or later.
    pub spared_from: Stamp,
}

/// The same while the run goes on.
pub type Clears = Mutex<Acknowledged>;

/// Creates the namespace, and waits until every node knows it.
pub async fn begin(regions: &Regions) {
    let policy = Policy { consistency: regions.plan.consistency(), ..Policy::default() };
    settling::create_namespace(regions, (NAMESPACE, "cleared"), policy).await;
}

/// Creates, moves and clears sessions until the faults are `over`.
pub async fn run(regions: Arc<Regions>, mut rng: StdRng, over: Duration) {
    let ledger = &regions.history.ledger;
    for region in 0..regions.all.len() {
        drop(tasks::spawn(create(regions.clone(), region, StdRng::seed_from_u64(rng.random()), over)));
    }
    while ledger.now() < over {
        sleep(Duration::from_millis(rng.random_range(0..CLEAR_PAUSE_MS_MAX))).await;
        let region = rng.random_range(0..regions.all.len());
        let Some(running) = regions.all[region].any(&mut rng) else { continue };
        let (began, shared) = (ledger.now(), regions.clone());
        ledger.note(format_args!("region {region} is asked to clear"));
        let cleared = running.spawn(|node| async move {
            let before = node.store.now_ms() + CLOCKS_APART_MS;
            let spared_from = before.max(shared.clears.lock().spared_from);
            shared.clears.lock().spared_from = spared_from;
            drop(shared);
            clear(&node.store, NAMESPACE, Policy::default().rules(false)).await
        });
        let cleared = cleared.await;
        ledger.note(format_args!("the clear was told {cleared:?}"));
        if let Ok(Ok(_)) = cleared {
            regions.clears.lock().cleared_at = Some(began);
        }
        ledger.count(if matches!(cleared, Ok(Ok(_))) { "clears that succeeded" } else { "clears that failed" });
    }
}

async fn create(regions: Arc<Regions>, region: usize, mut rng: StdRng, over: Duration) {
    let ledger = &regions.history.ledger;
    for number in (0..).take_while(|_| ledger.now() < over) {
        sleep(Duration::from_millis(rng.random_range(0..CREATE_PAUSE_MS_MAX))).await;
        let key = Key::new(NAMESPACE, format!("{region}.{number}").as_bytes());
        let (Ok(key), Some(running)) = (key, regions.all[region].any(&mut rng)) else { continue };
        let written = running.write(Command::new(key.clone(), Policy::default().rules(false), set(b"", Expiry::Never)));
        drop(running);
        let Ok(Ok(Outcome::Done)) = written.await else { continue };
        ledger.note(format_args!("region {region} has created {key:?}"));
        regions.clears.lock().sessions.push((key.clone(), ledger.now()));
        if let Some(running) = regions.all[region].any(&mut rng).filter(|_| rng.random_ratio(1, 3)) {
            let to = RegionId(rng.random_range(0..regions.plan.regions));
            drop(running.move_session(key, to));
        }
    }
}
