//! Regions that are failed over while a store migration is rolled back: they go by a later phase, or have its last writes.

use super::*;
use crate::{backend::Unavailable, routing::ForwardScope};
use sojourn_core::{
    control::{self, Cause, ControlCommand, ControlState, Successors, sample_world},
    migration::{Migration, Moving, Phase},
    region::RegionCommand,
};

/// Other regions that have no sessions.
struct Empty;

impl RemoteRegions for Empty {
    fn regions(&self) -> Vec<RegionId> {
        Vec::new()
    }
}

/// A migration from stores in the regions 0 and 1.
fn migration(epoch: u64, phase: Phase) -> Moving {
    let mut migration = Migration::new(BTreeMap::new(), RegionId(0), 50, 0);
    migration.other_stores.insert(RegionId(1), BTreeMap::new());
    Moving { epoch, migration: Some(Migration { phase, target: phase, falls_back: false, ..migration }) }
}

/// Region 0 of three, which has adopted one phase while the cluster metadata has this migration.
async fn region_in(adopted: Phase, agreed: Moving) -> World {
    let world = World::founded(76, 1).await;
    let mut metadata = sample_world(ControlState::default(), &["r0", "r1", "r2"], None);
    let namespace = metadata.namespaces.get_mut(&NamespaceId(0)).expect("the default namespace");
    let policy = Policy { moving: migration(1, adopted), ..namespace.policy.clone() };
    namespace.policy.moving = agreed;
    let adopt = RegionCommand::SetNamespace { name: "default".to_owned(), policy };
    world.node(1).store.change_region(adopt).await.expect("changed");
    world.node(1).connect_regions(Arc::new(Empty), WatchSender::new(Some(Arc::new(metadata))).subscribe());
    world
}

#[tokio::test(start_paused = true)]
async fn a_region_serves_nothing_by_a_phase_that_its_metadata_has_rolled_back() {
    let get = Query::Get { key: key(7), projection: Projection::Whole };
    let world = region_in(Phase::Alone, migration(1, Phase::Alone)).await;
    assert_eq!(world.node(1).store.read_one(None, get.clone()).await, Ok(Answer::Record(None)));
    assert_eq!(world.node(1).store.write_one(set(7, 1)).await, Ok(Outcome::Done));

    let world = region_in(Phase::Alone, migration(5, Phase::Relayed)).await;
    assert_eq!(world.node(1).store.read_one(None, get).await, Err(Unavailable::Loading));
    assert_eq!(world.node(1).store.write_one(set(7, 1)).await, Err(Unavailable::Loading));
}

#[tokio::test(start_paused = true)]
async fn before_the_cutover_only_the_primaries_of_old_stores_read_sojourns_own_records() {
    for (phase, readers) in [(Phase::Relayed, [true, false]), (Phase::Switched, [true, true])] {
        let world = region_in(phase, migration(1, phase)).await;
        assert_eq!([1, 2].map(|region| world.node(1).migration.is_migrated_by(RegionId(region), &key(7))), readers);
    }
}

/// Until then, the old store would not be given what the successor recovers of the failed region's writes.
#[tokio::test(start_paused = true)]
async fn a_rollback_waits_until_it_has_the_writes_that_a_failover_keeps() {
    const LOST: RegionId = RegionId(1);
    let (world, mut state) =
        (World::founded(80, 1).await, sample_world(ControlState::default(), &["r0", "r1", "r2"], None));
    let (node, metadata) = (world.node(1), WatchSender::new(Some(Arc::new(state.clone()))));
    node.connect_regions(Arc::new(Empty), metadata.subscribe());
    let publish =
        |state: &ControlState| metadata.send_if_modified(|known| known.replace(Arc::new(state.clone())).is_some());
    let is_replicated =
        async || tokio::time::timeout(Duration::from_secs(1), node.migration.until_replicated()).await.is_ok();
    let log = async |op: Op| {
        let commands =
            node.store.shard_keys(NamespaceId(0)).into_values().map(|key| Command::internal(key, op.clone()));
        let outcomes = node.store.write_within(ForwardScope::Region, commands.collect()).await;
        assert!(outcomes.iter().all(|outcome| *outcome == Ok(Outcome::Done)), "{outcomes:?}");
    };
    assert!(is_replicated().await);

    state.apply(ControlCommand::Fence { region: LOST, cause: Cause::Operator { force: true }, at: 1 });
    publish(&state);
    assert!(!is_replicated().await, "it has no successor yet");

    let lost = state.regions.get_mut(&LOST).expect("a member");
    lost.phase = control::Phase::Open(Successors::one(RegionId(2)));
    let epoch = lost.epoch;
    publish(&state);
    assert!(!is_replicated().await, "the shards do not know of the failover yet");
    log(Op::Promise { home: LOST, epoch, holders: [LOST].into() }).await;
    assert!(!is_replicated().await, "they have not copied from the successor yet");
    log(Op::CaughtUp { home: LOST, epoch }).await;
    assert!(is_replicated().await);
}
