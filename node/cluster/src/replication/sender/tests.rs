//! Streams and copies of a shard whose slots move to another one.

use super::*;
use crate::{
    backend::Backend,
    node::RegionNode,
    tests::{World, key, set},
};
use sojourn_core::{
    migration::{Migration, Moving, Phase},
    policy::Policy,
    region::RegionCommand,
};

const BOUNDS: FeedBounds = FeedBounds { entries_max: 100, bytes_max: 1 << 20 };

/// The node that leads a shard, and its view of the shard.
fn leader(world: &World, shard: ShardId) -> (RegionNode, LeaderShard) {
    let node = world.node(world.leader(shard.0).expect("a leader")).clone();
    let led = node.host.led().into_iter().find(|led| led.shard == shard).expect("led");
    (node, led)
}

/// The slots that a page covers, and the sessions on it.
async fn page_of(world: &World, shard: ShardId) -> (SlotSet, Vec<Key>) {
    let (node, led) = leader(world, shard);
    let copy = CopyRequest { shard, begin: led.sessions().feed_end(), span: Span::all_after(None), residency: 0 };
    let CopyReply::Page { slots, records, .. } = page(&node.host, &led, (RegionId(1), copy), BOUNDS).await else {
        panic!("no page")
    };
    (slots, records.into_iter().map(|(key, _)| key).collect())
}

#[tokio::test(start_paused = true)]
async fn a_page_speaks_only_of_slots_that_its_shard_serves() {
    let world = World::balanced(64).await;
    world.node(1).store.write(vec![set(0, 1)]).await;
    let slot = key(0).slot();
    let before = world.any().store.region().slots.shard(slot);
    let (slots, keys) = page_of(&world, before).await;
    assert!(slots.contains(slot) && keys.contains(&key(0)));
    let (from, to) = world.move_slot(slot).await;
    // The shard no longer holds the slot, so a page must not show it as empty.
    let (slots, keys) = page_of(&world, from).await;
    assert!(!slots.contains(slot) && keys.is_empty());
    let (slots, keys) = page_of(&world, to).await;
    assert!(slots.contains(slot) && keys.contains(&key(0)));
}

/// A stream of the changes that these slots of a shard get from now on.
fn sending(world: &World, shard: ShardId, slots: SlotSet, bounds: FeedBounds) -> Sending {
    let (node, led) = leader(world, shard);
    let stream = Arc::new(Stream {
        heard: Mutex::default(),
        told: Notify::new(),
        to: RegionId(1),
        slots: slots.clone(),
        acks: led.acks().clone(),
    });
    let cursor = led.sessions().feed_end();
    let follow = Follow {
        residency: 0,
        stream: 1,
        shard,
        slots: slots.clone(),
        cursor: Some(cursor),
        cursor_slots: slots,
        window_bytes: 1 << 20,
        whole: Default::default(),
    };
    Sending {
        to: NodeId(9),
        follow,
        turned: led.sessions().turned(),
        led,
        leases: node.host.leases().clone(),
        stream,
        version: sojourn_proto::wire::FORMAT_VERSION,
        unsent: Bytes::new(),
        bounds: StreamBounds { batch: bounds, ..StreamBounds::default() },
        backlog_bytes_max: 0,
        cursor,
        began: 0,
        told: cursor,
        sent_bytes: 0,
        packer: Packer::new().expect("memory"),
        due: None,
        receipts: SentReceipts::default(),
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_no_business_of_a_follower_is_skipped_at_once() {
    let world = World::balanced(66).await;
    let table = &world.any().store.region().slots;
    let shard = table.shard(key(0).slot());
    let others: Vec<u64> = (1..200).filter(|number| table.shard(key(*number).slot()) == shard).collect();
    let one_by_one = FeedBounds { entries_max: 1, ..BOUNDS };
    let mut sending = sending(&world, shard, SlotSet::of_slots([key(0).slot()]), one_by_one);
    for number in &others {
        world.node(1).store.write(vec![set(*number, 1)]).await;
    }
    world.node(1).store.write(vec![set(0, 1)]).await;
    let batch = sending.next_batch(1 << 20).await.expect("it goes on").expect("what concerns the follower");
    assert_eq!(batch.records.into_iter().map(|(key, _)| key).collect::<Vec<_>>(), [key(0)]);
    assert!(others.len() > 10, "there was something to skip");
}

#[tokio::test(start_paused = true)]
async fn a_stream_names_the_namespaces_that_old_stores_answer_for() {
    let world = World::founded(78, 1).await;
    let shard = world.any().store.region().slots.shard(key(0).slot());
    let mut sending = sending(&world, shard, SlotSet::of_slots([key(0).slot()]), BOUNDS);
    let (relayed, alone) = (Phase::Relayed, Phase::Alone);
    for (epoch, phase, target, is_named) in
        [(1, alone, alone, false), (2, alone, relayed, true), (3, relayed, relayed, true)]
    {
        let migration = Some(Migration { phase, target, ..Migration::new(BTreeMap::new(), RegionId(0), 50, 0) });
        let policy = Policy { moving: Moving { epoch, migration }, ..Policy::default() };
        let change = RegionCommand::SetNamespace { name: "default".to_owned(), policy };
        world.node(1).store.change_region(change).await.expect("changed");
        sending.stream.hear(|heard| heard.ping_ms = Some(epoch));
        sending.process_progress().await.expect("it goes on");
        let batch = sending.next_batch(1 << 20).await.expect("it goes on").expect("an echo");
        assert_eq!(!batch.old_stores.is_empty(), is_named, "{phase:?} to {target:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_vouches_for_nothing_and_ends_once_its_shard_serves_other_slots() {
    let world = World::balanced(65).await;
    let slot = key(0).slot();
    let shard = world.any().store.region().slots.shard(slot);
    let (node, _) = leader(&world, shard);
    let mut sending = sending(&world, shard, SlotSet::of_shard(&world.any().store.region().slots, shard), BOUNDS);
    let stream = sending.stream.clone();
    let ping = |now_ms| stream.hear(|heard| heard.ping_ms = Some(now_ms));
    ping(7);
    sending.process_progress().await.expect("it goes on");
    let batch = sending.next_batch(1 << 20).await.expect("it goes on").expect("an echo");
    assert_eq!(batch.echo_ms, Some(7));
    let to = ShardId((shard.0 + 1) % 4);
    node.operator.move_slots(shard, to, (slot, slot)).await.expect("wanted");
    let sessions = sending.led.sessions().clone();
    let goes = async {
        loop {
            let fed = sessions.fed();
            tokio::pin!(fed);
            fed.as_mut().enable();
            if sessions.turned() != sending.turned {
                return;
            }
            fed.await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), goes).await.expect("the slot goes");
    // Any later entry would delay the echo by itself, and the test would prove nothing.
    assert_eq!(sessions.feed_end().index, sessions.turned());
    ping(8);
    sending.process_progress().await.expect("what came before is not told yet");
    // The follower is still sent everything up to that entry, and that the slot has gone.
    let mut gone = SlotSet::default();
    while let Some(batch) = sending.next_batch(1 << 20).await {
        let batch = batch.expect("the end of what was logged before");
        assert_eq!(batch.echo_ms, None);
        gone = gone.joined(&batch.turned);
    }
    assert!(gone.contains(slot));
}
