//! Slots that move between shards while clients write.

use super::{leases::Elsewhere, *};
use crate::routing::ForwardScope;
use sojourn_consensus::shard::WriteBatch;
use sojourn_core::{Refusal, Slot, region::RegionRefusal};
use std::collections::BTreeSet;

impl World {
    /// The running machine that leads the system group.
    pub(super) fn coordinator(&self) -> Option<u64> {
        let leads = |running: &Running| running.node.host.system.raft().is_leader();
        self.running.iter().find(|(_, running)| leads(running)).map(|(number, _)| *number)
    }

    /// How often the slot table has changed, as far as any node knows, and how many moves are pending.
    fn moves(&self) -> (u64, usize) {
        let regions = self.running.values().map(|running| running.node.store.region());
        let moves = regions.map(|region| (region.slot_moves.changes, region.slot_moves.wanted.len()));
        moves.max_by_key(|(changes, _)| *changes).expect("a running node")
    }

    /// Whether no node knows of pending moves.
    pub(super) fn rests(&self) -> bool {
        self.running.values().all(|running| running.node.store.region().slot_moves.wanted.is_empty())
    }

    /// Moves a slot to the next shard; returns the old shard and the new one.
    pub(crate) async fn move_slot(&self, slot: Slot) -> (ShardId, ShardId) {
        let from = self.any().store.region().slots.shard(slot);
        let to = ShardId((from.0 + 1) % SHARDS);
        self.any().operator.move_slots(from, to, (slot, slot)).await.expect("wanted");
        self.until("moved", Self::rests).await;
        (from, to)
    }

    /// The shards whose leaders serve a slot. Shards that the slot was never moved to or from do not count.
    fn owners(&self, slot: Slot) -> BTreeSet<ShardId> {
        let serves = |shard: &ShardId| {
            let leader = self.leader(shard.0)?;
            let sessions = self.node(leader).host.sessions(*shard)?;
            sessions.audit(|state| state.holds().get(&slot).map(|hold| hold.serves()))
        };
        (0..SHARDS).map(ShardId).filter(|shard| serves(shard) == Some(true)).collect()
    }
}

fn slots() -> BTreeSet<Slot> {
    (0..CLIENTS).map(|client| key(client).slot()).collect()
}

/// Starts to move every client's slot to the next shard.
async fn move_all(world: &World) {
    for slot in slots() {
        let from = world.any().store.region().slots.shard(slot);
        let to = ShardId((from.0 + 1) % SHARDS);
        world.any().operator.move_slots(from, to, (slot, slot)).await.expect("wanted");
    }
}

#[tokio::test(start_paused = true)]
async fn slots_move_under_writes_and_hardly_anybody_waits() {
    let world = World::balanced(60).await;
    let before = world.any().store.region().slots.clone();
    let load = Load::start(&world);
    tokio::time::sleep(Duration::from_secs(1)).await;
    load.gap_ms();
    move_all(&world).await;
    world.until("moved", World::rests).await;
    let gap_ms = load.gap_ms();
    assert!(gap_ms < 150, "a client waited {gap_ms} ms for a slot that moved");
    let after = world.any().store.region().slots.clone();
    for slot in slots() {
        assert_eq!(after.shard(slot).0, (before.shard(slot).0 + 1) % SHARDS);
        assert_eq!(world.owners(slot), BTreeSet::from([after.shard(slot)]));
    }
    load.check(&world).await;
}

#[tokio::test(start_paused = true)]
async fn thousands_of_slots_move_under_writes_and_hardly_anybody_waits() {
    let world = World::balanced(66).await;
    let load = Load::start(&world);
    tokio::time::sleep(Duration::from_secs(1)).await;
    load.gap_ms();
    let table = world.any().store.region().slots.clone();
    let from = table.shard(key(0).slot());
    let to = ShardId((from.0 + 1) % SHARDS);
    let held = table.ranges().into_iter().find(|(.., shard)| *shard == from);
    let (first, last, _) = held.expect("a range");
    let (changes, _) = world.moves();
    // A shard keeps one slot.
    let slot = |number| Slot::new(number).expect("a slot");
    world.any().operator.move_slots(from, to, (slot(first), slot(last - 1))).await.expect("wanted");
    world.until("moved", World::rests).await;
    let gap_ms = load.gap_ms();
    assert!(gap_ms < 150, "a client waited {gap_ms} ms for a slot that moved");
    let changes = world.moves().0 - changes;
    assert!(changes < 100, "slots with few sessions go a few at a time: {changes} changes");
    let after = world.any().store.region().slots.clone();
    assert_eq!((after.count(from), after.count(to)), (1, 2 * table.count(from) - 1));
    for slot in slots().into_iter().filter(|slot| after.shard(*slot) == to && table.shard(*slot) == from) {
        assert_eq!(world.owners(slot), BTreeSet::from([after.shard(slot)]));
    }
    load.check(&world).await;
}

#[tokio::test(start_paused = true)]
async fn slots_are_spread_over_fewer_shards_and_all_again_under_writes() {
    let world = World::balanced(67).await;
    let load = Load::start(&world);
    for (over, held) in [(1, [16_381, 1, 1, 1]), (SHARDS, [4_096; SHARDS as usize])] {
        let before = world.any().store.region().slots.clone();
        world.any().operator.spread_slots(over).await.expect("wanted");
        world.until("spread", World::rests).await;
        let table = world.any().store.region().slots.clone();
        assert_eq!([0, 1, 2, 3].map(|shard| table.count(ShardId(shard))), held);
        let moved: Vec<Slot> = slots().into_iter().filter(|slot| table.shard(*slot) != before.shard(*slot)).collect();
        assert!(!moved.is_empty(), "no client's session moved");
        for slot in moved {
            assert_eq!(world.owners(slot), BTreeSet::from([table.shard(slot)]));
        }
    }
    load.check(&world).await;
}

#[tokio::test(start_paused = true)]
async fn who_moves_slots_may_be_lost_at_any_time() {
    let mut world = World::balanced(61).await;
    let load = Load::start(&world);
    for round in 0..3 {
        let (changes, _) = world.moves();
        move_all(&world).await;
        // Waits until some of the slots have moved.
        for _ in 0..1_000 {
            if world.moves().0 > changes + round {
                break;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let lost = world.coordinator().expect("somebody leads");
        world.crash(lost).await;
        world.until("moved by another one", World::rests).await;
        world.restart(lost).await;
        world.until("all there", |world| world.all_ready() && world.rests()).await;
        for slot in slots() {
            assert_eq!(world.owners(slot), BTreeSet::from([world.any().store.region().slots.shard(slot)]), "{slot:?}");
        }
    }
    load.check(&world).await;
}

#[tokio::test(start_paused = true)]
async fn moves_wait_while_they_are_held_up_and_may_be_given_up() {
    let world = World::balanced(62).await;
    let (node, before) = (world.node(2).clone(), world.any().store.region().slots.clone());
    node.operator.set_rebalancing(Some(true), None).await.expect("held up");
    let slot = key(0).slot();
    let (from, to) = (before.shard(slot), ShardId((before.shard(slot).0 + 1) % SHARDS));
    let number = node.operator.move_slots(from, to, (slot, slot)).await.expect("wanted");
    let again = node.operator.move_slots(from, to, (slot, slot)).await;
    assert_eq!(again, Err(AdminError::Refused(RegionRefusal::SlotMoves { slot: slot.number() })));
    let back = node.operator.move_slots(to, from, (slot, slot)).await;
    assert_eq!(back, Err(AdminError::Refused(RegionRefusal::SlotElsewhere { slot: slot.number(), shard: from })));
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(world.moves(), (0, 1), "it goes on although it is held up");
    node.operator.give_slots_up(number).await.expect("given up");
    node.operator.set_rebalancing(Some(false), None).await.expect("going on");
    world.until("over", World::rests).await;
    assert_eq!(world.any().store.region().slots, before);
    assert_eq!(world.owners(slot), BTreeSet::from([from]));
    node.operator.move_slots(from, to, (slot, slot)).await.expect("wanted anew");
    world.until("moved", World::rests).await;
    assert_eq!(world.owners(slot), BTreeSet::from([to]));
}

#[tokio::test(start_paused = true)]
async fn a_session_gets_its_new_id_although_that_has_moved_away_meanwhile() {
    let world = World::balanced(63).await;
    let table = world.any().store.region().slots.clone();
    let keys = || (0..200).map(key);
    let from = key(0);
    let to = keys().find(|to| to.slot() != from.slot() && table.shard(to.slot()) == table.shard(from.slot()));
    let to = to.expect("another slot of the shard");
    world.node(1).store.write(vec![set(0, 7)]).await;
    let shard = table.shard(from.slot());
    let next = ShardId((shard.0 + 1) % SHARDS);
    world.node(1).operator.move_slots(shard, next, (to.slot(), to.slot())).await.expect("wanted");
    world.until("moved", World::rests).await;
    // As a gateway does that still uses the slot table from before the move.
    let op = Op::Rename { to: to.clone(), replace: true };
    let rename = Command { op, ..set(0, 0) };
    let outcome = world.node(1).store.write(vec![rename]).await.pop();
    assert_eq!(outcome, Some(Ok(Outcome::Count(1))));
    assert_eq!(stored(read_again(world.node(2), to).await), 7);
}

#[tokio::test(start_paused = true)]
async fn what_concerns_one_shard_elsewhere_is_not_written_to_one_of_several_here() {
    let world = World::founded(69, 3).await;
    let table = world.any().store.region().slots.clone();
    let shard = |key: &Key| table.shard(key.slot());
    let other = (1..200).map(key).find(|other| shard(other) != shard(&key(0))).expect("a key of another shard");
    // As another region sends it that divides the slots in another way.
    let send = |op| world.node(1).store.write_within(ForwardScope::Region, vec![Command { op, ..set(0, 0) }]);
    let steps = [key(0), other.clone()].map(|key| (key, set(0, 5).op)).to_vec();
    let both = send(Op::Exec { watched: Vec::new(), steps }).await.pop();
    assert_eq!(both, Some(Ok(Outcome::Refused(Refusal::CrossSlot))));
    world.node(1).store.write(vec![set(0, 7)]).await;
    let renamed = send(Op::Rename { to: other.clone(), replace: true }).await.pop();
    assert_eq!(renamed, Some(Ok(Outcome::Count(1))));
    assert_eq!(stored(read_again(world.node(2), other).await), 7);
}

#[tokio::test(start_paused = true)]
async fn a_shard_tells_where_a_slot_is_without_logging_what_was_asked() {
    let world = World::founded(68, 3).await;
    world.connect(Arc::new(Elsewhere::default()));
    let (from, _to) = world.move_slot(key(7).slot()).await;
    let leader = world.leader(from.0).expect("a leader");
    let node = world.node(leader).clone();
    let held = node.host.shards.get(from).expect("the shard");
    let applied = held.group.machine().applied();
    // The shard must not log the write to find that out. By the time that the entry is applied the slot may have come
    // back, and a session whose copy is still on its way would seem to be missing.
    let written = node
        .store
        .propose
        .write(&held, ForwardScope::World, WriteBatch::new(&[set(7, 1)]), Deadline::open(&node.host.env))
        .await;
    assert!(matches!(written.as_deref(), Ok([Outcome::Refused(Refusal::SlotMoved { .. })])), "{written:?}");
    assert_eq!(held.group.machine().applied(), applied);
}
