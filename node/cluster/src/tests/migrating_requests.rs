//! Clients' requests that one region forwards to another during a migration, while the two know different phases or primaries.

use super::*;
use crate::{
    backend::{
        Results, Unavailable,
        moving::{Mover, MovingAnswer, MovingRequest},
        only,
    },
    pipeline::remote_requests::{ReadPurpose, RemoteRequests},
    routing::{Asked, ForwardScope},
};
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use sojourn_core::{
    Incarnation, Request, Rules, Stamp, Token, Version, View,
    control::{ControlState, sample_world},
    key_leases::Intent,
    late_saves::{Basis, Known},
    migration::{Migration, Moving, Phase},
    region::RegionCommand,
};
use std::{
    future::{pending, ready},
    sync::{
        Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};
use tokio::time::{Instant, sleep};

const HERE: RegionId = RegionId(0);
const OTHER: RegionId = RegionId(1);

/// The sessions of an old store have this outcome and no token, unlike Sojourn's own.
const AT_MOVER: Outcome = Outcome::Count(42);

/// Other regions that have every session in both stores, and a mover.
struct Everything;

fn own_record() -> Answer {
    let token = Token { incarnation: Incarnation::default(), version: Version::default(), ended: false };
    Answer::Seen { view: Some(Box::default()), token: Some(token), age_ms: 0 }
}

fn in_old_store() -> Answer {
    Answer::Seen { view: Some(Box::default()), token: None, age_ms: 0 }
}

impl RemoteRegions for Everything {
    fn read(&self, _: RegionId, _: Key, _: Projection, _: Deadline) -> Asked<Answer> {
        Box::pin(ready(Ok(own_record())))
    }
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
    fn read_migrating(&self, _: RegionId, _: Key, _: Projection, _: Deadline) -> Asked<Answer> {
        Box::pin(ready(Ok(in_old_store())))
    }
    fn write_migrating(
        &self,
        _: RegionId,
        commands: Vec<Command>,
        _: Deadline,
    ) -> BoxFuture<'static, Results<Outcome>> {
        Box::pin(ready(vec![Ok(AT_MOVER); commands.len()]))
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![OTHER]
    }
}

impl Mover for Everything {
    fn serve(self: Arc<Self>, requests: Vec<MovingRequest>) -> BoxFuture<'static, Results<MovingAnswer>> {
        Box::pin(ready(vec![Ok(MovingAnswer::Written(AT_MOVER)); requests.len()]))
    }
    fn log_out(self: Arc<Self>, _: NamespaceId, _: Box<[u8]>) -> BoxFuture<'static, Result<u64, Unavailable>> {
        Box::pin(pending())
    }
    fn answer(self: Arc<Self>, _: Bytes) -> BoxFuture<'static, Vec<u8>> {
        Box::pin(pending())
    }
}

/// Region 0 in a phase of a migration from the store of `home`; without one, after the migration.
async fn region_in(phase: Option<Phase>, home: RegionId) -> World {
    let others = Arc::new(Everything);
    let world = region_beside(others.clone(), phase, home).await;
    world.node(1).migration.set_mover(Arc::downgrade(&others) as Weak<dyn Mover>);
    world
}

async fn region_beside(others: Arc<dyn RemoteRegions>, phase: Option<Phase>, home: RegionId) -> World {
    let world = World::founded(78, 1).await;
    adopt(&world, 1, phase, home).await;
    connect(&world, others);
    world
}

fn connect(world: &World, others: Arc<dyn RemoteRegions>) {
    let metadata = sample_world(ControlState::default(), &["r0", "r1"], None);
    world.node(1).connect_regions(others, WatchSender::new(Some(Arc::new(metadata))).subscribe());
}

async fn adopt(world: &World, epoch: u64, phase: Option<Phase>, home: RegionId) {
    let migration = phase.map(|phase| Migration { phase, target: phase, ..Migration::new([].into(), home, 0, 0) });
    let policy = Policy { moving: Moving { epoch, migration }, ..Policy::default() };
    let change = RegionCommand::SetNamespace { name: "default".to_owned(), policy };
    world.node(1).metadata.change(change).await.expect("changed");
}

async fn read_for_other(world: &World, purpose: ReadPurpose) -> Result<Answer, Unavailable> {
    only(
        RemoteRequests { store: world.node(1).store.clone() }
            .read_for(OTHER, (key(7), Projection::Whole), purpose, None)
            .await,
    )
}

fn from_other(world: &World) -> crate::pipeline::context::Context {
    crate::pipeline::context::Context::new(&world.node(1).host, ForwardScope::For(OTHER), None)
}

#[tokio::test(start_paused = true)]
async fn forwarded_requests_say_that_they_are_for_the_migration() {
    let world = region_in(Some(Phase::Relayed), OTHER).await;
    let get = Query::GetSince { key: key(7), projection: Projection::Whole, token: None };
    assert!(matches!(
        world.node(1).store.read_one(None, get).await,
        Ok(Answer::Seen { view: Some(_), token: None, .. })
    ));
    assert_eq!(world.node(1).store.write_one(set(7, 1)).await, Ok(AT_MOVER));
}

/// The read arrives after a failover has made its sender the primary.
#[tokio::test(start_paused = true)]
async fn a_read_that_a_failover_overtakes_is_sent_back() {
    let world = region_in(Some(Phase::Copied), OTHER).await;
    assert_eq!(read_for_other(&world, ReadPurpose::Migrating).await, Ok(Answer::Elsewhere(OTHER)));
    let for_its_mover = read_for_other(&world, ReadPurpose::Record).await;
    assert!(matches!(for_its_mover, Ok(Answer::Seen { view: None, .. })), "{for_its_mover:?}");
}

/// The sender is in phase 4, and the session was created in phase 5 and has no replica here yet.
#[tokio::test(start_paused = true)]
async fn requests_from_an_earlier_phase_find_the_sessions_of_other_regions() {
    for phase in [Some(Phase::Alone), None] {
        let world = region_in(phase, HERE).await;
        let logout = Command { op: Op::Destroy, ..set(7, 1) };
        assert_eq!(
            world.node(1).migration.write_for(&from_other(&world), vec![logout]).await,
            [Ok(AT_MOVER)],
            "{phase:?}"
        );
        assert_eq!(read_for_other(&world, ReadPurpose::Migrating).await, Ok(own_record()), "{phase:?}");
    }
}

/// Another region that has taken over in phase 3, copied each session again, and gone on to phase 4.
struct Successor(Incarnation);

impl RemoteRegions for Successor {
    fn read_migrating(&self, _: RegionId, _: Key, _: Projection, _: Deadline) -> Asked<Answer> {
        let view = Some(Box::new(View { incarnation: self.0, ..View::default() }));
        Box::pin(ready(Ok(Answer::Seen { view, token: None, age_ms: 0 })))
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![OTHER]
    }
}

/// A returning region still has its own copy. A save that named it would be refused, as if its user had logged out.
#[tokio::test(start_paused = true)]
async fn a_save_means_the_session_that_the_mover_has_shown() {
    let later = Incarnation { stamp: Stamp::MAX / 4, region: OTHER };
    let world = World::founded(78, 1).await;
    let node = world.node(1);
    assert_eq!(node.store.write_one(set(7, 1)).await, Ok(Outcome::Done));
    adopt(&world, 1, Some(Phase::Copied), OTHER).await;
    connect(&world, Arc::new(Successor(later)));
    let replica = node.host.sessions(node.store.region().slots.shard(key(7).slot())).expect("a replica");
    let meant = || replica.known_at(Instant::now(), &key(7));
    assert!(matches!(meant(), Known::Session(own) if own.incarnation < later.stamp), "{:?}", meant());

    let found = node.store.read_one(None, Query::Get { key: key(7), projection: Projection::Whole }).await;
    assert!(matches!(found, Ok(Answer::Record(Some(_)))), "{found:?}");
    assert_eq!(meant(), Known::Session(Basis::since(&key(7), later.stamp)));
}

/// Another region that creates every session at some time, and counts what is written there.
#[derive(Default)]
struct Creating {
    has_created: AtomicBool,
    writes: AtomicUsize,
}

impl RemoteRegions for Creating {
    fn read(&self, _: RegionId, _: Key, _: Projection, _: Deadline) -> Asked<Answer> {
        let missing = Answer::Seen { view: None, token: None, age_ms: 0 };
        Box::pin(ready(Ok(if self.has_created.load(Relaxed) { own_record() } else { missing })))
    }
    fn write(&self, _: RegionId, commands: Vec<Command>, _: Deadline) -> BoxFuture<'static, Results<Outcome>> {
        self.writes.fetch_add(1, Relaxed);
        Box::pin(ready(vec![Ok(Outcome::Count(1)); commands.len()]))
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![OTHER]
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_attempt_of_a_write_that_missed_does_not_reach_a_later_session() {
    let other = Arc::new(Creating::default());
    let world = region_beside(other.clone(), Some(Phase::Alone), HERE).await;
    let primary =
        world.node(1).migration.migration_primary(world.node(1).store.region().slots.shard(key(7).slot()), HERE);
    let primary = primary.expect("the primary");
    let logout = async |sequence| {
        let request = Request { origin: 5, sequence, settled: 1 };
        primary.write(vec![Command { op: Op::Destroy, request, ..set(7, 1) }]).await
    };
    assert_eq!(logout(1).await, Ok(vec![Outcome::Count(0)]));
    other.has_created.store(true, Relaxed);
    assert_eq!((logout(1).await, other.writes.load(Relaxed)), (Ok(vec![Outcome::Count(0)]), 0));
    assert_eq!(logout(2).await, Ok(vec![Outcome::Count(1)]), "a new request");
}

/// Another region that takes half a second to say that it lacks a session.
struct Slow;

impl RemoteRegions for Slow {
    fn read(&self, _: RegionId, _: Key, _: Projection, _: Deadline) -> Asked<Answer> {
        Box::pin(sleep(Duration::from_millis(500)).map(|()| Ok(Answer::Seen { view: None, token: None, age_ms: 0 })))
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![OTHER]
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_of_phase_five_that_a_rollback_overtakes_goes_to_the_mover() {
    let (world, mover) = (region_beside(Arc::new(Slow), Some(Phase::Alone), HERE).await, Arc::new(Everything));
    world.node(1).migration.set_mover(Arc::downgrade(&mover) as Weak<dyn Mover>);
    assert_eq!(world.node(1).store.write_one(set(6, 1)).await, Ok(Outcome::Done));
    let rollback = async {
        sleep(Duration::from_millis(100)).await;
        adopt(&world, 2, Some(Phase::Relayed), HERE).await;
    };
    let (written, ()) = tokio::join!(world.node(1).store.write_one(set(7, 1)), rollback);
    assert_eq!(written, Ok(AT_MOVER));

    let bypassing = Command { rules: Rules { bypasses_migration: true, ..set(6, 2).rules }, ..set(6, 2) };
    let forwarded = world.node(1).migration.route_writes(&from_other(&world), vec![bypassing]).await;
    assert_eq!(forwarded, [Err(Unavailable::POSTPONED)]);
}
