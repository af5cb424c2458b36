//! A backlog that arrives at once.

use super::*;
use crate::{
    backend::Backend,
    geo::home_choice::Region,
    health::Problem,
    rpc::compression::Packer,
    tests::{World, key, set},
};
use sojourn_consensus::peers::{Rpc, RpcOptions, simulated::SimulatedNetwork};
use sojourn_core::{
    Body, Fields, Incarnation, Kind, Life, ShardId, Version,
    change_feed::{FeedBounds, FeedId},
    ids::NEVER,
};
use sojourn_proto::wire::{FORMAT_VERSION, encode};
use sojourn_storage::env::spawn;
use tokio::time::sleep;

const SOURCE: Source = Source { region: RegionId(1), shard: ShardId(0) };

const BATCHES: u64 = 32;

/// Each batch has one session, and two are logged at a time. The segments of the tests' log are small.
const SESSION_BYTES: usize = 1 << 10;
const BATCH: FeedBounds = FeedBounds { entries_max: 1, bytes_max: 4 * SESSION_BYTES as u64 };

fn cursor(index: u64) -> FeedCursor {
    FeedCursor { feed: FeedId(7), index }
}

fn source_node(number: u64) -> NodeId {
    RemoteRoster::number(SOURCE.region, NodeId(number))
}

fn acts() -> HomeEpochs {
    [(SOURCE.region, 0)].into()
}

fn session() -> Record {
    Record {
        incarnation: Incarnation { stamp: 1, region: SOURCE.region },
        version: Version { epoch: 1, home_epoch: 0, sequence: 1 },
        home: SOURCE.region,
        kind: Kind::String,
        life: Life::Live.into(),
        written: 1,
        idle_timeout_ms: 0,
        idle_deadline: NEVER,
        absolute_deadline: NEVER,
        ban: None,
        owner: None,
        body: Body::Hot(Fields::value(vec![1; SESSION_BYTES].into())),
    }
}

/// The follower for the shard of key 0, after an empty copy.
async fn follower(world: &World) -> Follower {
    let host = world.node(1).host.clone();
    let shard = host.region().slots.shard(key(0).slot());
    let led = host.led().into_iter().find(|led| led.shard == shard).expect("led");
    let env = host.env();
    let rpc = Rpc::new(env.clone(), Arc::new(SimulatedNetwork::default().node(NodeId(1))), RpcOptions::default());
    let own = Region { id: RegionId(0), name: "na".to_owned(), coordinates: None, open: true };
    let follower = Follower {
        copies: Arc::new(Staleness::new(led.term, env.clock.clone(), env.planted_bugs)),
        directory: Arc::new(RegionDirectory::new(own, BTreeMap::new(), Arc::new(RemoteRoster::new(BTreeMap::new())))),
        peers: Peers { rpc, written: host.written().clone() },
        led,
        source: SOURCE,
        host,
        repaired: Arc::default(),
        followers: Arc::default(),
        bounds: StreamBounds { batch: BATCH, ..StreamBounds::default() },
        stream: 1,
        compare_every: Duration::from_hours(1),
        leader: None,
        misses: 0,
        missing_bases: Default::default(),
    };
    let span = Span { after: None, until: None, slots: follower.slots().0 };
    let (records, elsewhere, held) = Default::default();
    let page =
        Piece::Page { asked: NEVER, begin: cursor(0), span, homes: acts(), replaces: false, records, elsewhere, held };
    follower.absorb(0, acts(), (page, Vec::new()), Urgency::Awaited).await.expect("copied");
    follower
}

impl Follower {
    fn slots(&self) -> (SlotSet, u64) {
        self.led.sessions().served(&self.host.region().slots)
    }

    /// Follows a stream whose batches have all arrived, until it ends.
    async fn take_backlog(self) -> Ended {
        let ((slots, turned), mut packer) = (self.slots(), Packer::new().expect("memory"));
        let (events, mut arrivals) = mpsc::unbounded_channel();
        let keys = (1..).map(key).filter(|key| slots.contains(key.slot()));
        for (index, key) in (1..=BATCHES).zip(keys) {
            let batch = Batch {
                after: cursor(index - 1),
                next: cursor(index),
                as_of: 0,
                echo_ms: None,
                acts: acts(),
                is_awaited: false,
                end_index: BATCHES,
                records: vec![(key, session())],
                edits: BTreeMap::new(),
                old_stores: BTreeSet::new(),
                turned: SlotSet::default(),
                receipts: Vec::new(),
            };
            let body = packer.pack(&encode(&batch)).expect("packed").into();
            assert!(events.send(Event::Batch { offset: None, body, is_part: false }).is_ok());
        }
        let Err(ended) =
            self.listen((source_node(1), FORMAT_VERSION), cursor(0), (&slots, turned), &mut arrivals).await;
        ended
    }
}

fn logged_batches(led: &LeaderShard) -> u64 {
    led.sessions().progress(SOURCE).cursor.expect("a cursor").index
}

#[tokio::test(start_paused = true)]
async fn a_local_write_does_not_wait_for_a_whole_backlog() {
    let world = World::founded(91, 1).await;
    let follower = follower(&world).await;
    let led = follower.led.clone();
    world.delay_syncs(Duration::from_millis(10));
    let stream = spawn(follower.take_backlog());
    sleep(Duration::from_millis(1)).await;

    let outcomes = world.node(1).store.write(vec![set(0, 1)]).await;
    assert!(outcomes[0].is_ok(), "{outcomes:?}");
    assert!(logged_batches(&led) <= 4, "it has waited for {} batches", logged_batches(&led));
    let ended = stream.await.expect("no panic");
    assert!(matches!(ended, Ended::Silent), "{ended}");
    assert_eq!(logged_batches(&led), BATCHES);
}

#[tokio::test(start_paused = true)]
async fn what_has_arrived_is_logged_although_its_source_is_down() {
    let world = World::founded(92, 1).await;
    let follower = follower(&world).await;
    let (led, directory) = (follower.led.clone(), follower.directory.clone());
    directory.health.set_nodes(SOURCE.region, vec![source_node(1), source_node(2)]);
    // Logging the backlog then takes longer than noticing the loss.
    world.delay_syncs(Duration::from_millis(200));
    let stream = spawn(follower.take_backlog());
    while !stream.is_finished() {
        directory.health.note_problem(source_node(1), Problem::Isolated);
        sleep(Duration::from_millis(100)).await;
    }
    sleep(Duration::from_secs(1)).await;
    assert_eq!(logged_batches(&led), BATCHES);
}
