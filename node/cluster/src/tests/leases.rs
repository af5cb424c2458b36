//! Shards that answer only under leases.

use super::*;
use crate::{backend::Unavailable, routing::ForwardScope};
use futures::future::{BoxFuture, join_all};
use sojourn_core::{Token, control::EPOCH_ALONE, key_leases::Intent, region::RegionCommand};

const LEASE_MS: u64 = 2_000;

/// Has every shard log a version of the failover mode.
pub(super) async fn adopt(world: &World, mode_version: u64) {
    let keys = world.node(1).store.shard_keys(NamespaceId(0)).into_values();
    let commands = keys.map(|key| Command::internal(key, Op::Adopt { mode_version })).collect();
    for outcome in world.node(1).store.write_within(ForwardScope::Region, commands).await {
        assert_eq!(outcome, Ok(Outcome::Done));
    }
}

/// Grants every node a lease for this epoch, as if it had asked for it just now.
pub(super) fn grant(world: &World, epoch: u32) {
    for running in world.running.values() {
        let leases = running.node.host.leases();
        let (home, ..) = running.node.host.identity();
        leases.renewed(home, epoch, leases.now_ms(), LEASE_MS);
    }
}

async fn write(world: &World, value: u64) -> Result<Outcome, Unavailable> {
    world.node(1).store.write_one(set(7, value)).await
}

async fn read(world: &World) -> Result<u64, Unavailable> {
    world.node(2).store.read_one(None, Query::Get { key: key(7), projection: Projection::Whole }).await.map(stored)
}

fn is_refused<T>(answer: &Result<T, Unavailable>) -> bool {
    matches!(answer, Err(Unavailable::NotActing { .. }))
}

#[tokio::test(start_paused = true)]
async fn a_shard_under_leases_answers_only_while_one_of_its_epoch_runs() {
    let world = World::founded(60, 3).await;
    assert_eq!(write(&world, 1).await, Ok(Outcome::Done), "a person decides over losses: no leases");
    adopt(&world, 1).await;
    let began = Instant::now();
    assert!(is_refused(&write(&world, 2).await) && is_refused(&read(&world).await));
    assert!(began.elapsed() < Duration::from_secs(1), "fast");
    grant(&world, EPOCH_ALONE + 1);
    assert!(is_refused(&write(&world, 2).await), "a lease to write under another epoch");

    let world = World::founded(61, 3).await;
    adopt(&world, 1).await;
    grant(&world, EPOCH_ALONE);
    assert_eq!((write(&world, 3).await, read(&world).await), (Ok(Outcome::Done), Ok(3)));
    tokio::time::sleep(Duration::from_millis(LEASE_MS)).await;
    assert!(is_refused(&write(&world, 4).await) && is_refused(&read(&world).await));
    grant(&world, EPOCH_ALONE);
    assert_eq!(read(&world).await, Ok(3), "what was refused before it was proposed was not written");
    tokio::time::sleep(Duration::from_millis(LEASE_MS)).await;
    adopt(&world, 2).await;
    assert_eq!((write(&world, 5).await, read(&world).await), (Ok(Outcome::Done), Ok(5)), "a person decides again");
}

#[tokio::test(start_paused = true)]
async fn a_region_that_comes_to_need_leases_and_has_them_refuses_nobody() {
    let world = World::founded(65, 3).await;
    let leased = async || {
        let shards = world.node(1).store.shard_reports().await.expect("all have leaders");
        shards.values().map(|shard| shard.is_leased).collect::<Vec<_>>()
    };
    assert_eq!(leased().await, [false; SHARDS as usize]);
    grant(&world, EPOCH_ALONE);
    assert_eq!(leased().await, [true; SHARDS as usize], "from now on leases may be required");
    let writes = join_all((0..50).map(|value| write(&world, value)));
    let (written, ()) = tokio::join!(writes, adopt(&world, 1));
    assert!(written.iter().all(|outcome| *outcome == Ok(Outcome::Done)), "{written:?}");
}

#[tokio::test(start_paused = true)]
async fn a_write_whose_lease_ends_before_it_is_logged_is_not_acknowledged() {
    let world = World::balanced(62).await;
    adopt(&world, 1).await;
    let shard = world.any().store.region().slots.shard(key(7).slot());
    let leader = world.leader(shard.0).expect("a leader");
    let node = world.node(leader).clone();
    grant(&world, EPOCH_ALONE);
    tokio::time::sleep(Duration::from_millis(LEASE_MS - 100)).await;
    // The leader can still propose writes, but reaches no follower for a moment.
    let others = || (1..=3).filter(|number| *number != leader).map(NodeId);
    others().for_each(|other| world.network.cut(NodeId(leader), other, true));
    let write = |value| spawn(node.store.write_one(set(7, value)));
    let logged = write(8);
    tokio::time::sleep(Duration::from_millis(10)).await;
    let waiting = write(9);
    tokio::time::sleep(Duration::from_millis(150)).await;
    world.network.heal();
    for writing in [logged, waiting] {
        assert!(is_refused(&writing.await.expect("it does not panic")));
    }
    grant(&world, EPOCH_ALONE);
    assert_eq!(read(&world).await, Ok(8), "what was proposed is logged all the same, nobody knows; what waited is not");
}

/// Another region that orders all sessions, and counts what is written there.
#[derive(Default)]
pub(crate) struct Elsewhere(pub AtomicU64);

impl RemoteRegions for Elsewhere {
    fn write(
        &self,
        _: RegionId,
        commands: Vec<Command>,
        _: Deadline,
    ) -> BoxFuture<'static, Vec<Result<Outcome, Unavailable>>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move { vec![Ok(Outcome::Done); commands.len()] })
    }
    fn read(&self, _: RegionId, _: Key, _: Projection, _: Deadline) -> BoxFuture<'static, Result<Answer, Unavailable>> {
        Box::pin(async { Ok(Answer::Seen { view: None, token: Some(Token::default()), age_ms: 0 }) })
    }
    fn lease(
        &self,
        region: RegionId,
        key: Key,
        projection: Projection,
        _: Intent,
        deadline: Deadline,
    ) -> BoxFuture<'static, Result<Answer, Unavailable>> {
        self.read(region, key, projection, deadline)
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![RegionId(1)]
    }
}

#[tokio::test(start_paused = true)]
async fn a_region_whose_lease_is_over_passes_nothing_on_either() {
    let world = World::founded(63, 3).await;
    let other = Arc::new(Elsewhere::default());
    world.connect(other.clone());
    adopt(&world, 1).await;
    grant(&world, EPOCH_ALONE);
    assert_eq!(write(&world, 1).await, Ok(Outcome::Done));
    assert_eq!(other.0.load(Ordering::Relaxed), 1);
    // As after a pause: by now clients have given up, and may have sent the write again and ended the session
    // elsewhere.
    tokio::time::sleep(Duration::from_millis(LEASE_MS)).await;
    assert!(is_refused(&write(&world, 2).await));
    assert_eq!(other.0.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_answers_nobody_before_it_can_ask_the_other_regions() {
    let mut world = World::new(64, 3);
    world.has_neighbours = true;
    world.found(&[1, 2, 3]).await;
    world.until("all shards have leaders", |world| (0..SHARDS).all(|shard| world.leader(shard).is_some())).await;
    assert!(world.running.values().all(|running| !running.node.host.is_ready()));
    assert_eq!((write(&world, 1).await, read(&world).await), (Err(Unavailable::Loading), Err(Unavailable::Loading)));
    let name = RegionCommand::CreateNamespace { name: "shop".to_owned(), policy: Policy::default() };
    assert_eq!(
        world.node(1).store.change_region(name).await,
        Err(Unavailable::Loading),
        "the world decides over names"
    );
    assert_eq!(
        world.node(1).metadata.finalize_upgrade().await,
        Err(Unavailable::Loading),
        "the others may have earlier builds"
    );

    let other = Arc::new(Elsewhere::default());
    world.connect(other.clone());
    assert!(world.all_ready());
    assert_eq!((write(&world, 1).await, other.0.load(Ordering::Relaxed)), (Ok(Outcome::Done), 1));
}
