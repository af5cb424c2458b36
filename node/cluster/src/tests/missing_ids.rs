//! Ids of sessions that have ended, and that some regions have forgotten earlier than others; and ids of regions that are silent.

use super::*;
use crate::{
    backend::{
        REQUEST_TIMEOUT, Unavailable,
        moving::{Mover, MovingAnswer, MovingRequest},
    },
    routing::{Asked, ForwardScope},
    shards::staleness::Staleness,
};
use futures::{FutureExt, future::BoxFuture};
use sojourn_core::{
    Body, Fields, Incarnation, Kind, Life, Record, Slot, Token, Version,
    change_stream::{Absorbed, Piece, Source},
    control::{self, Cause, ControlCommand, ControlOutcome, ControlState, EPOCH_ALONE, sample_world},
    ids::NEVER,
    key_leases::Intent,
    migration::{Migration, Moving, Phase},
    minted_ids::Minted,
    policy::Consistency,
    region::RegionCommand,
    state::HomeEpochs,
};
use std::collections::BTreeSet;

pub(super) const HOME: RegionId = RegionId(1);

/// The home region of a session, which has forgotten it, and another one that answers as given.
struct Others(Answer);

impl RemoteRegions for Others {
    fn read(
        &self,
        region: RegionId,
        _: Key,
        _: Projection,
        _: Deadline,
    ) -> BoxFuture<'static, Result<Answer, Unavailable>> {
        let forgotten = Answer::Seen { view: None, token: None, age_ms: 0 };
        let answer = if region == HOME { forgotten } else { self.0.clone() };
        Box::pin(async move { Ok(answer) })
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
        vec![HOME, RegionId(2)]
    }
}

async fn ask(world: &World, query: Query) -> Result<Answer, Unavailable> {
    world.node(1).store.read_one(None, query).await
}

/// A region beside two others, the second of which answers as given.
async fn beside(seed: u64, answer: Answer) -> World {
    let world = World::founded(seed, 1).await;
    world.connect(Arc::new(Others(answer)));
    world
}

#[tokio::test(start_paused = true)]
async fn an_id_whose_home_has_forgotten_it_is_missing_although_another_region_still_has_the_tombstone() {
    let get = Query::Get { key: key(7), projection: Projection::Whole };
    let world = beside(69, Answer::EndedElsewhere(HOME)).await;
    let began = Instant::now();
    assert_eq!(ask(&world, get.clone()).await, Ok(Answer::Record(None)));
    assert!(began.elapsed() < Duration::from_millis(500), "nobody waits for it");
    let world = beside(70, Answer::Elsewhere(HOME)).await;
    assert!(ask(&world, get).await.is_err(), "a session that lives may be on its way");
}

#[tokio::test(start_paused = true)]
async fn a_key_that_the_region_of_a_recent_write_lacks_is_looked_up_everywhere() {
    let created = Answer::Seen { view: None, token: Some(Token::default()), age_ms: 0 };
    let world = beside(74, created.clone()).await;
    note_forwarded_write(&world, HOME);
    let get = Query::GetSince { key: key(7), projection: Projection::Whole, token: None };
    assert_eq!(ask(&world, get).await, Ok(created));
}

#[tokio::test(start_paused = true)]
async fn so_is_one_that_the_home_of_an_outdated_replica_has_given_away() {
    let created = Answer::Seen { view: None, token: Some(Token::default()), age_ms: 0 };
    let world = World::founded(75, 1).await;
    let policy = Policy { consistency: Consistency::Strong, ..Policy::default() };
    let change = RegionCommand::SetNamespace { name: "default".to_owned(), policy };
    world.node(1).store.change_region(change).await.expect("changed");
    world.connect(Arc::new(Others(created.clone())));
    replicate(&world, Life::Dead { at: 1, collect_at: NEVER, expired: false }).await;
    let get = Query::GetSince { key: key(7), projection: Projection::Whole, token: None };
    assert_eq!(ask(&world, get).await, Ok(created));
}

/// Has the region remember that it has just sent a write of session 7 to another one.
fn note_forwarded_write(world: &World, to: RegionId) {
    let node = world.node(1);
    for led in node.host.led() {
        let copies = Staleness::new(led.term, node.host.env().clock.clone(), PlantedBugs::default());
        copies.note_remote_write(&key(7), to, false);
        led.set_staleness(Arc::new(copies));
    }
}

/// Otherwise the region that looks it up waits for the session to arrive, and the write's retries keep it waiting.
#[tokio::test(start_paused = true)]
async fn a_forwarded_write_that_may_have_missed_is_not_reported_as_a_session_in_transit() {
    let world = beside(80, Answer::EndedElsewhere(HOME)).await;
    note_forwarded_write(&world, HOME);
    let query = Query::GetAtHome { key: key(7), projection: Projection::Whole };
    assert_eq!(ask(&world, query).await, Ok(Answer::EndedElsewhere(HOME)));
}

#[tokio::test(start_paused = true)]
async fn a_minted_id_is_missing_if_its_home_points_to_a_region_that_lacks_it() {
    for pointed_to in [RegionId(0), HOME] {
        let world = beside(81, Answer::EndedElsewhere(pointed_to)).await;
        let node = world.node(1);
        let minted =
            Minted { region: RegionId(2), absolute_deadline: node.store.now_ms() + Policy::default().absolute_ms };
        let id = node.store.region().mint_key.mint(NamespaceId(0), minted, 7, Slot::default());
        let get = Query::Get { key: Key::new(NamespaceId(0), &id).expect("an id"), projection: Projection::Whole };
        assert_eq!(ask(&world, get).await, Ok(Answer::Record(None)), "{pointed_to:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_for_a_lease_on_a_minted_id_is_sent_on_to_its_primary() {
    let world = World::founded(82, 1).await;
    let (store, policy) = (&world.node(1).store, Policy { consistency: Consistency::Strong, ..Policy::default() });
    let minted = Minted { region: HOME, absolute_deadline: store.now_ms() + policy.absolute_ms };
    store.change_region(RegionCommand::SetNamespace { name: "default".to_owned(), policy }).await.expect("changed");
    world.connect(Arc::new(Others(Answer::Record(None))));
    let key = Key::new(NamespaceId(0), &store.region().mint_key.mint(NamespaceId(0), minted, 7, Slot::default()));
    let (key, third) = (key.expect("an id"), RegionId(2));
    for (by, intent, is_sent_on) in
        [(third, Intent::Read, true), (HOME, Intent::Read, false), (third, Intent::Create, false)]
    {
        let query = Query::GetLeased { key: key.clone(), projection: Projection::Whole, by, intent };
        let answer = ask(&world, query).await.expect("an answer");
        assert_eq!(answer == Answer::EndedElsewhere(HOME), is_sent_on, "{by:?} {intent:?}: {answer:?}");
    }
}

/// Gives the region a replica of session 7 of the home region.
pub(super) async fn replicate(world: &World, life: Life) {
    let replica = Record {
        incarnation: Incarnation { stamp: 1, region: HOME },
        version: Version { epoch: 1, home_epoch: 0, sequence: 1 },
        home: HOME,
        kind: Kind::String,
        life: life.into(),
        written: 1,
        idle_timeout_ms: 0,
        idle_deadline: NEVER,
        absolute_deadline: NEVER,
        ban: None,
        owner: None,
        body: Body::Hot(Fields::new()),
    };
    let piece =
        Piece::Held { asked: NEVER, home: HOME, epoch: 0, records: vec![(key(7), replica)], edits: Default::default() };
    let source = Source { region: HOME, shard: ShardId(0) };
    let absorbed = Box::new(Absorbed {
        source,
        as_of: 0,
        believed: HomeEpochs::new(),
        unreconciled: [].into(),
        piece,
        receipts: Vec::new(),
    });
    let command = Command { op: Op::Absorb { absorbed }, ..set(7, 0) };
    let outcome = world.node(1).store.write_within(ForwardScope::Region, vec![command]).await.pop();
    assert_eq!(outcome, Some(Ok(Outcome::Count(1))));
}

#[tokio::test(start_paused = true)]
async fn a_fresh_replica_does_not_answer_once_its_primary_has_rolled_back_to_an_old_store() {
    let world = World::founded(77, 1).await;
    let (node, get) = (world.node(1), Query::Get { key: key(7), projection: Projection::Whole });
    let policy = Policy { consistency: Consistency::Bounded, ..Policy::default() };
    node.store
        .change_region(RegionCommand::SetNamespace { name: "default".to_owned(), policy })
        .await
        .expect("changed");
    world.connect(Arc::new(Others(Answer::EndedElsewhere(HOME))));
    replicate(&world, Life::Live).await;
    for is_rolled_back in [false, true] {
        tokio::time::sleep(Duration::from_millis(10)).await;
        for led in node.host.led() {
            let copies = Staleness::new(led.term, node.host.env().clock.clone(), PlantedBugs::default());
            let old_stores = BTreeSet::from_iter(is_rolled_back.then_some(NamespaceId(0)));
            let (source, slot) = (Source { region: HOME, shard: ShardId(0) }, key(7).slot());
            copies.hear(source, &[(slot, slot)], ([HOME].into(), old_stores), node.host.env().clock.boot());
            led.set_staleness(Arc::new(copies));
        }
        // The home region answers that the session is gone.
        let answer = ask(&world, get.clone()).await;
        assert!(matches!(&answer, Ok(Answer::Record(view)) if view.is_none() == is_rolled_back), "{answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn who_has_a_copy_of_another_region_s_session_says_whether_it_has_ended() {
    let world = beside(71, Answer::EndedElsewhere(HOME)).await;
    let dead = Life::Dead { at: 1, collect_at: NEVER, expired: false };
    for (life, answer) in [(Life::Live, Answer::Elsewhere(HOME)), (dead, Answer::EndedElsewhere(HOME))] {
        replicate(&world, life).await;
        let query = Query::GetAtHome { key: key(7), projection: Projection::Whole };
        assert_eq!(ask(&world, query).await, Ok(answer));
    }
}

/// A region that has no answer to any read, and none of whose nodes has said anything for so long.
struct Silent(Duration);

impl RemoteRegions for Silent {
    fn unanswered_for(&self, _: RegionId) -> Duration {
        self.0
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![HOME]
    }
}

/// A region that has had no stream from the other one for a minute.
async fn without_streams(unanswered: Duration) -> World {
    let world = World::founded(72, 1).await;
    let node = world.node(1);
    world.connect(Arc::new(Silent(unanswered)));
    let unheard = |term| Arc::new(Staleness::new(term, node.host.env().clock.clone(), PlantedBugs::default()));
    node.host.led().iter().for_each(|led| led.set_staleness(unheard(led.term)));
    tokio::time::sleep(Duration::from_secs(60)).await;
    world
}

#[tokio::test(start_paused = true)]
async fn an_id_is_missing_without_a_region_only_if_that_answers_nothing_and_nobody_has_seen_the_session() {
    let (key, projection) = (key(7), Projection::Whole);
    let get = Query::Get { key: key.clone(), projection: projection.clone() };
    assert!(ask(&without_streams(Duration::ZERO).await, get.clone()).await.is_err(), "it has no leader, say");
    let world = without_streams(Duration::from_secs(60)).await;
    assert_eq!(ask(&world, get).await, Ok(Answer::Record(None)));
    let (incarnation, version) =
        (Incarnation { stamp: 1, region: HOME }, Version { epoch: 1, home_epoch: 0, sequence: 1 });
    let token = Some(Token { incarnation, version, ended: false });
    assert!(ask(&world, Query::GetSince { key, projection, token }).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_plain_set_finds_the_session_of_a_region_that_answers_although_its_stream_is_far_behind() {
    let (incarnation, version) =
        (Incarnation { stamp: 1, region: RegionId(2) }, Version { epoch: 1, home_epoch: 0, sequence: 1 });
    let token = Some(Token { incarnation, version, ended: false });
    let world = beside(74, Answer::Seen { view: None, token, age_ms: 0 }).await;
    let node = world.node(1);
    let unheard = |term| Arc::new(Staleness::new(term, node.host.env().clock.clone(), PlantedBugs::default()));
    node.host.led().iter().for_each(|led| led.set_staleness(unheard(led.term)));
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(node.store.write_one(set(7, 0)).await.is_err(), "it goes to that region, which takes no writes here");
}

/// Two regions that answer every read with this error.
struct Failing(Unavailable);

impl RemoteRegions for Failing {
    fn read(&self, _: RegionId, _: Key, _: Projection, _: Deadline) -> BoxFuture<'static, Result<Answer, Unavailable>> {
        Box::pin(std::future::ready(Err(self.0.clone())))
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![HOME, RegionId(2)]
    }
}

/// The metadata of three regions, of which these are being failed over.
fn with_fenced(regions: &[RegionId]) -> ControlState {
    let mut metadata = ControlState::default();
    metadata.apply(ControlCommand::Found { world: 7, consistency: Consistency::Local, rehoming: false });
    for number in 0..3 {
        let (region, name, entrances) = (RegionId(number), format!("r{number}"), [format!("r{number}:1")].into());
        metadata.apply(ControlCommand::Join {
            region,
            mark: u128::from(number) + 1,
            name,
            entrances,
            place: None,
            voter: None,
        });
    }
    for &region in regions {
        let fence = ControlCommand::Fence { region, cause: Cause::Operator { force: true }, at: 1 };
        assert_eq!(metadata.apply(fence), ControlOutcome::Done);
    }
    metadata
}

/// Region 2 never answers. The home region answers as in [`Others`].
struct Hanging;

impl RemoteRegions for Hanging {
    fn read(&self, region: RegionId, _: Key, _: Projection, _: Deadline) -> Asked<Answer> {
        let forgotten = Answer::Seen { view: None, token: None, age_ms: 0 };
        if region == HOME { std::future::ready(Ok(forgotten)).boxed() } else { std::future::pending().boxed() }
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
    fn regions(&self) -> Vec<RegionId> {
        vec![HOME, RegionId(2)]
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_does_not_ask_the_region_of_a_recent_write_once_that_is_failed_over() {
    let world = World::founded(83, 1).await;
    let metadata = WatchSender::new(Some(Arc::new(with_fenced(&[RegionId(2)]))));
    world.node(1).connect_regions(Arc::new(Hanging), metadata.subscribe());
    replicate(&world, Life::Live).await;
    note_forwarded_write(&world, RegionId(2));
    assert_eq!(ask(&world, Query::Get { key: key(7), projection: Projection::Whole }).await, Ok(Answer::Record(None)));
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_read_times_out_although_the_leader_answers_later_requests() {
    let world = World::balanced(84).await;
    let shard_of = |id: &u64| world.any().store.region().slots.shard(key(*id).slot());
    let other = (8..).find(|id| shard_of(id) == shard_of(&7)).expect("a key");
    let follower = world.node(world.leader(shard_of(&7).0).expect("a leader") % 3 + 1);
    follower.store.write_one(set(other, 0)).await.expect("written");
    world.connect(Arc::new(Hanging));
    let get = |id| follower.store.read_one(None, Query::Get { key: key(id), projection: Projection::Whole });
    tokio::time::sleep(REQUEST_TIMEOUT).await;
    let traffic = async {
        loop {
            get(other).await.expect("answered");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        read = tokio::time::timeout(REQUEST_TIMEOUT + Duration::from_secs(1), get(7)) => assert!(matches!(read, Ok(Err(_)))),
        () = traffic => {}
    }
}

#[tokio::test(start_paused = true)]
async fn an_id_is_not_missing_while_all_other_regions_are_being_failed_over() {
    let metadata = with_fenced(&[HOME, RegionId(2)]);
    let policy = metadata.namespaces[&NamespaceId(0)].policy.clone();
    let metadata = WatchSender::new(Some(Arc::new(metadata)));
    for error in [Unavailable::not_acting(HOME, None), Unavailable::home_away(HOME, None)] {
        let world = World::founded(73, 1).await;
        let local = RegionCommand::SetNamespace { name: "default".to_owned(), policy: policy.clone() };
        world.node(1).store.change_region(local).await.expect("changed");
        world.node(1).connect_regions(Arc::new(Failing(error)), metadata.subscribe());
        assert!(ask(&world, Query::Get { key: key(7), projection: Projection::Whole }).await.is_err());
    }
}

/// Two regions that know no session. When they are asked, the control group's state becomes `later`.
struct Reserving {
    metadata: WatchSender<Option<Arc<ControlState>>>,
    later: Arc<ControlState>,
}

impl RemoteRegions for Reserving {
    fn read(&self, _: RegionId, _: Key, _: Projection, _: Deadline) -> BoxFuture<'static, Result<Answer, Unavailable>> {
        self.metadata.send_if_modified(|known| known.replace(self.later.clone()).is_some());
        Box::pin(std::future::ready(Ok(Answer::Seen { view: None, token: None, age_ms: 0 })))
    }
    fn lease(
        &self,
        _: RegionId,
        _: Key,
        _: Projection,
        _: Intent,
        _: Deadline,
    ) -> BoxFuture<'static, Result<Answer, Unavailable>> {
        self.metadata.send_if_modified(|known| known.replace(self.later.clone()).is_some());
        Box::pin(std::future::ready(Ok(Answer::Leased { view: None, token: None, rivals: [].into() })))
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![HOME, RegionId(2)]
    }
}

#[tokio::test(start_paused = true)]
async fn a_minted_id_is_not_created_by_a_region_that_stopped_serving_its_home_during_the_reservation() {
    let serving = sample_world(ControlState::default(), &["r0", "r1", "r2"], None);
    let mut fenced = serving.clone();
    let fence = ControlCommand::Fence { region: RegionId(0), cause: Cause::Operator { force: true }, at: 1 };
    assert_eq!(fenced.apply(fence), ControlOutcome::Done);
    for (later, is_created) in [(serving.clone(), true), (fenced, false)] {
        let world = World::founded(75, 1).await;
        let node = world.node(1);
        let metadata = WatchSender::new(Some(Arc::new(serving.clone())));
        let changes = metadata.subscribe();
        node.connect_regions(Arc::new(Reserving { metadata, later: Arc::new(later) }), changes);
        let minted =
            Minted { region: RegionId(0), absolute_deadline: node.store.now_ms() + Policy::default().absolute_ms };
        let id = node.store.region().mint_key.mint(NamespaceId(0), minted, 7, Slot::default());
        let key = Key::new(NamespaceId(0), &id).expect("an id");
        // Another region's absence lease makes the write wait for a reservation.
        let lease =
            Query::GetLeased { key: key.clone(), projection: Projection::Whole, by: HOME, intent: Intent::Read };
        assert!(matches!(ask(&world, lease).await, Ok(Answer::Leased { .. })));
        let written = node.store.write_one(Command { key, ..set(7, 1) }).await;
        assert_eq!(written == Ok(Outcome::Done), is_created, "{written:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_id_is_not_missing_if_a_region_got_its_primary_back_during_the_lookup() {
    let serving = sample_world(ControlState::default(), &["r0", "r1", "r2"], None);
    let mut fenced = serving.clone();
    let fence = ControlCommand::Fence { region: HOME, cause: Cause::Operator { force: true }, at: 1 };
    assert_eq!(fenced.apply(fence), ControlOutcome::Done);
    let world = World::founded(76, 1).await;
    let metadata = WatchSender::new(Some(Arc::new(fenced)));
    let changes = metadata.subscribe();
    world.node(1).connect_regions(Arc::new(Reserving { metadata, later: Arc::new(serving) }), changes);
    // Like a namespace before format 12, an unknown one has no absence leases, so only primaries are asked.
    let key = Key::new(NamespaceId(9), b"unreplicated").expect("an id");
    let get = || ask(&world, Query::Get { key: key.clone(), projection: Projection::Whole });
    assert!(matches!(get().await, Err(Unavailable::NotActing { region: 1, .. })), "that primary was not asked");
    assert_eq!(get().await, Ok(Answer::Record(None)));
}

/// Region 0 in phase 5 of a migration. By its metadata it has taken over both other regions, which give this error.
async fn successor_of_all(error: Unavailable) -> World {
    let mut metadata = sample_world(ControlState::default(), &["r0", "r1", "r2"], None);
    let others = metadata.regions.values_mut().skip(1);
    others.for_each(|other| other.phase = control::Phase::Open(control::Successors::one(RegionId(0))));
    let (world, phase) = (World::founded(79, 1).await, Phase::Alone);
    let migration = Some(Migration { phase, target: phase, ..Migration::new([].into(), RegionId(0), 0, 0) });
    let policy = Policy { moving: Moving { epoch: 1, migration }, ..Policy::default() };
    world
        .node(1)
        .metadata
        .change(RegionCommand::SetNamespace { name: "default".to_owned(), policy })
        .await
        .expect("changed");
    world.node(1).connect_regions(Arc::new(Failing(error)), WatchSender::new(Some(Arc::new(metadata))).subscribe());
    world
}

#[tokio::test(start_paused = true)]
async fn a_region_without_a_lease_does_not_trust_its_metadata_that_no_other_has_sessions() {
    let world = successor_of_all(Unavailable::home_away(HOME, None)).await;
    let get = || ask(&world, Query::Get { key: key(7), projection: Projection::Whole });
    leases::adopt(&world, 1).await;
    assert!(get().await.is_err());
    leases::grant(&world, EPOCH_ALONE);
    assert_eq!(get().await, Ok(Answer::Record(None)));
}

/// Regions that postpone every read after a second, and a mover whose old store has every session.
struct RolledBack;

impl RemoteRegions for RolledBack {
    fn read(&self, _: RegionId, _: Key, _: Projection, _: Deadline) -> BoxFuture<'static, Result<Answer, Unavailable>> {
        Box::pin(tokio::time::sleep(Duration::from_secs(1)).map(|()| Err(Unavailable::POSTPONED)))
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![HOME]
    }
}

impl Mover for RolledBack {
    fn serve(
        self: Arc<Self>,
        requests: Vec<MovingRequest>,
    ) -> BoxFuture<'static, Vec<Result<MovingAnswer, Unavailable>>> {
        let found = Ok(MovingAnswer::Read(Answer::Record(Some(Box::default()))));
        Box::pin(std::future::ready(vec![found; requests.len()]))
    }
    fn log_out(self: Arc<Self>, _: NamespaceId, _: Box<[u8]>) -> BoxFuture<'static, Result<u64, Unavailable>> {
        Box::pin(std::future::pending())
    }
    fn answer(self: Arc<Self>, _: bytes::Bytes) -> BoxFuture<'static, Vec<u8>> {
        Box::pin(std::future::pending())
    }
}

#[tokio::test(start_paused = true)]
async fn a_lookup_that_a_rollback_overtakes_goes_to_the_old_stores() {
    let (world, others) = (World::founded(77, 1).await, Arc::new(RolledBack));
    world.connect(others.clone());
    world.node(1).migration.set_mover(Arc::downgrade(&others) as std::sync::Weak<dyn Mover>);
    let enter = async |epoch, phase| {
        let (first, other_stores) = (Migration::new([].into(), RegionId(0), 0, 0), [(HOME, [].into())].into());
        let migration = Some(Migration { phase, target: phase, falls_back: false, other_stores, ..first });
        let policy = Policy { moving: Moving { epoch, migration }, ..Policy::default() };
        let change = RegionCommand::SetNamespace { name: "default".to_owned(), policy };
        world.node(1).metadata.change(change).await.expect("changed");
    };
    enter(1, Phase::Switched).await;
    let rollback = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        enter(2, Phase::Copied).await;
    };
    let (answer, ()) = tokio::join!(ask(&world, Query::Get { key: key(7), projection: Projection::Whole }), rollback);
    assert_eq!(answer, Ok(Answer::Record(Some(Box::default()))));
}
