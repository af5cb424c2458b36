//! Batches with ids that only other regions can know, in virtual time.

use super::*;
use crate::region::{backend::Read, remote::Asked};
use sojourn_core::key_leases::{self, Intent};

const ROUND_TRIP: Duration = Duration::from_millis(300);

/// A distant region without sessions, which counts how often it is asked.
#[derive(Default)]
struct Distant(AtomicU64);

impl RemoteRegions for Distant {
    fn lease(&self, _: RegionId, _: Key, _: Projection, _: Intent) -> Asked<Answer> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async {
            tokio::time::sleep(ROUND_TRIP).await;
            Ok(Answer::Leased { view: None, token: None, rivals: [].into() })
        })
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![RegionId(1)]
    }
}

/// A region in which the even ids below 40 exist.
async fn half_known() -> (World, Arc<Distant>) {
    let (world, distant) = (World::founded(73, 1).await, Arc::new(Distant::default()));
    let written = world.node(1).write((0..40).step_by(2).map(|id| set(id, 0)).collect()).await;
    assert!(written.iter().all(Result::is_ok));
    world.connect(distant.clone());
    // New leaders first wait out the leases that a predecessor may have granted.
    tokio::time::sleep(Duration::from_millis(2 * key_leases::LEASE_MS)).await;
    (world, distant)
}

#[tokio::test(start_paused = true)]
async fn reads_look_up_each_unknown_id_once_and_all_in_one_round() {
    let (world, distant) = half_known().await;
    let get = |id, projection| Read { shard: None, query: Query::Get { key: key(id), projection } };
    let reads = (0..40).map(|id| get(id, Projection::Whole)).chain((0..40).map(|id| get(id, Projection::Summary)));
    let began = Instant::now();
    let answers = world.node(1).read(reads.collect()).await;
    let missing = Vec::from_iter(answers.into_iter().map(|answer| answer.expect("answered") == Answer::Record(None)));
    assert_eq!(missing, [false, true].repeat(40));
    assert!(began.elapsed() < 2 * ROUND_TRIP, "{:?}", began.elapsed());
    assert_eq!(distant.0.load(Ordering::Relaxed), 20);
}

#[tokio::test(start_paused = true)]
async fn writes_look_up_each_unknown_id_once_and_all_in_one_round() {
    let (world, distant) = half_known().await;
    let each = |op: Op| (0..40).map(move |id| Command { op: op.clone(), ..set(id, 0) });
    let began = Instant::now();
    let outcomes = world.node(1).write(each(Op::Destroy).chain(each(Op::Increment { by: 5 })).collect()).await;
    let counts = [[1, 0].repeat(20), [5].repeat(40)].concat();
    assert_eq!(outcomes, Vec::from_iter(counts.into_iter().map(|count| Ok(Outcome::Count(count)))));
    assert!(began.elapsed() < 2 * ROUND_TRIP, "{:?}", began.elapsed());
    assert_eq!(distant.0.load(Ordering::Relaxed), 20);
}
