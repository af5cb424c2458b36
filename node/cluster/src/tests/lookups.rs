//! Batches with ids that only other regions can know, in virtual time.

use super::*;
use crate::{
    backend::{Read, Results},
    routing::Asked,
};
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use sojourn_core::{
    Fields, Token,
    key_leases::{self, Intent},
    policy::Consistency,
    region::RegionCommand,
    residency::Residency,
    slot_move::SLOTS_TOGETHER_MAX,
};
use std::collections::BTreeSet;
use tokio::sync::Notify;

const ROUND_TRIP: Duration = Duration::from_millis(300);

/// A distant region without sessions, which counts how often it is asked.
#[derive(Default)]
struct Distant(AtomicU64);

impl RemoteRegions for Distant {
    fn lease(&self, _: RegionId, _: Key, _: Projection, _: Intent, _: Deadline) -> Asked<Answer> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async {
            tokio::time::sleep(ROUND_TRIP).await;
            Ok(Answer::Leased { view: None, token: None, rivals: [].into() })
        })
    }
    fn recall(&self, _: RegionId, _: Option<Key>) -> Asked<()> {
        Box::pin(async {
            tokio::time::sleep(ROUND_TRIP).await;
            Ok(())
        })
    }
    fn round_trip(&self) -> Duration {
        ROUND_TRIP
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![RegionId(1)]
    }
}

/// A region in which the even ids below 40 exist.
async fn half_known() -> (World, Arc<Distant>) {
    let (world, distant) = (World::founded(73, 1).await, Arc::new(Distant::default()));
    let written = world.node(1).store.write((0..40).step_by(2).map(|id| set(id, 0)).collect()).await;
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
    let answers = world.node(1).store.read(reads.collect()).await;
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
    let outcomes = world.node(1).store.write(each(Op::Destroy).chain(each(Op::Increment { by: 5 })).collect()).await;
    let counts = [[1, 0].repeat(20), [5].repeat(40)].concat();
    assert_eq!(outcomes, Vec::from_iter(counts.into_iter().map(|count| Ok(Outcome::Count(count)))));
    assert!(began.elapsed() < 2 * ROUND_TRIP, "{:?}", began.elapsed());
    assert_eq!(distant.0.load(Ordering::Relaxed), 20);
}

#[tokio::test(start_paused = true)]
async fn keys_are_created_between_the_batches_of_a_long_slot_move() {
    let world = World::founded(83, 1).await;
    let (node, policy) = (world.node(1), Policy { consistency: Consistency::Strong, ..Policy::default() });
    let change = RegionCommand::SetNamespace { name: "default".to_owned(), policy };
    node.store.change_region(change).await.expect("changed");
    world.connect(Arc::new(Distant::default()));
    node.operator.spread_slots(1).await.expect("wanted");
    assert!(!world.rests());
    // That shard takes part in every batch.
    let slots = node.store.region().slots.clone();
    let ids = (0..).filter(|id| slots.shard(key(*id).slot()) == ShardId(0));
    let moved = || node.store.region().slots.count(ShardId(0)) as usize;
    for id in ids.take_while(|_| !world.rests()) {
        let (value, condition) = (Default::default(), Condition::IfAbsent);
        let op = Op::Set { value, expiry: Expiry::Never, condition, get: false, owner: None };
        let (began, moved_before) = (Instant::now(), moved());
        assert_eq!(node.store.write(vec![Command { op, ..set(id, 0) }]).await, [Ok(Outcome::Done)]);
        let (took, passed) = (began.elapsed(), moved() - moved_before);
        assert!(passed <= 2 * SLOTS_TOGETHER_MAX, "key {id} has waited for {passed} slots");
        assert!((ROUND_TRIP..6 * ROUND_TRIP).contains(&took), "key {id} took {took:?}");
    }
}

/// A region of another area, which creates the session while its answer to the first lookup is in transit.
#[derive(Default)]
struct CreatingLate {
    was_asked: AtomicBool,
    first_answer: Arc<Notify>,
    /// The ids of the writes that it received. A shard applies each id once.
    requests: Mutex<BTreeSet<(u64, u64)>>,
}

impl RemoteRegions for CreatingLate {
    fn lease(
        &self,
        region: RegionId,
        key: Key,
        projection: Projection,
        _: Intent,
        deadline: Deadline,
    ) -> Asked<Answer> {
        self.read(region, key, projection, deadline)
    }
    fn read(&self, _: RegionId, _: Key, _: Projection, _: Deadline) -> Asked<Answer> {
        let (has_created, first_answer) = (self.was_asked.swap(true, Ordering::Relaxed), self.first_answer.clone());
        Box::pin(async move {
            if has_created {
                return Ok(Answer::Seen { view: Some(Box::default()), token: Some(Token::default()), age_ms: 0 });
            }
            first_answer.notified().await;
            Ok(Answer::Leased { view: None, token: None, rivals: [].into() })
        })
    }
    fn recall(&self, _: RegionId, _: Option<Key>) -> Asked<()> {
        Box::pin(ready(Ok(())))
    }
    fn write(&self, _: RegionId, commands: Vec<Command>, _: Deadline) -> BoxFuture<'static, Results<Outcome>> {
        self.requests.lock().extend(commands.iter().map(|command| (command.request.origin, command.request.sequence)));
        Box::pin(ready(vec![Ok(Outcome::Done); commands.len()]))
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![RegionId(1)]
    }
}

#[tokio::test(start_paused = true)]
async fn a_pinned_write_whose_slot_moves_during_its_lookup_reaches_a_session_created_meanwhile() {
    // In `local`, the old shard logs and refuses the write. In `strong`, reserving the key finds the session first.
    for consistency in [Consistency::Local, Consistency::Strong] {
        write_during_slot_move(consistency).await;
    }
}

async fn write_during_slot_move(consistency: Consistency) {
    let (world, other) = (World::founded(82, 1).await, Arc::new(CreatingLate::default()));
    let node = world.node(1);
    let policy = Policy { consistency, ..Policy::default() };
    node.store
        .change_region(RegionCommand::SetNamespace { name: "default".to_owned(), policy })
        .await
        .expect("changed");
    let residency = Residency { version: 1, staying: [NamespaceId(0)].into(), ..Residency::default() };
    let pin = |key| Command::internal(key, Op::Confine { as_of: 1, residency: Box::new(residency.clone()) });
    let pins = node.store.shard_keys(NamespaceId(0)).into_values().map(pin).collect();
    assert_eq!(node.store.write(pins).await, vec![Ok(Outcome::Done); SHARDS as usize]);
    world.connect(other.clone());
    tokio::time::sleep(Duration::from_millis(2 * key_leases::LEASE_MS)).await;
    let move_slot = async {
        world.until("the lookup", |_| other.was_asked.load(Ordering::Relaxed)).await;
        world.move_slot(key(7).slot()).await;
        other.first_answer.notify_one();
    };
    let op = Op::Patch { set: Fields::new(), remove: Vec::new(), if_version: None, expiry: Expiry::Never, owner: None };
    let (outcomes, ()) = tokio::join!(node.store.write(vec![Command { op, ..set(7, 0) }]), move_slot);
    assert_eq!((outcomes, other.requests.lock().len()), (vec![Ok(Outcome::Done)], 1), "{consistency:?}");
}
