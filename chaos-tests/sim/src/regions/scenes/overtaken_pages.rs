//! Slots go to another shard while a page of them is on its way to other regions, and the other shard tells of new sessions in them
//! before the page arrives.

use super::Player;
use crate::{
    asking::{self, set},
    world::World,
};
use rand::{RngExt, seq::IndexedRandom};
use sojourn_cluster::status::GroupName;
use sojourn_core::{Expiry, Key, NodeId, ShardId, Slot, ids::SLOTS};
use std::{sync::Arc, time::Duration};

/// Slots that are moved together.
const MOVED: u16 = 16;

/// Sessions that are there before the slots are moved, and as many that are created afterwards.
const SESSIONS: usize = 4;

/// How long it takes until others know that a shard has taken slots over.
const KNOWN_WITHIN: Duration = Duration::from_millis(1_200);

/// Answers that others need before they ask for a page of these slots.
const ANSWERS: u32 = 2;

/// How long it takes until others have heard an answer and asked for the next.
const ASKED_WITHIN: Duration = Duration::from_millis(250);

/// How long answers that have waited need to arrive. The next one does not come so soon.
const HEARD_WITHIN: Duration = Duration::from_millis(25);

/// How long slots may take to their new shard.
const MOVED_WITHIN: Duration = Duration::from_millis(1_500);

/// How long a page waits: who has asked for it does not wait much longer.
const WAITS: Duration = Duration::from_millis(2_400);

pub async fn play(mut player: Player) {
    // Only there can the shards have different leaders.
    let Some(region) = player.regions.all.iter().position(|world| world.machines.len() > 1) else { return };
    while player.pause(100).await {
        let _overtaken = overtake(&mut player, region).await;
    }
}

async fn overtake(player: &mut Player, region: usize) -> Option<()> {
    let world = player.regions.all[region].clone();
    let there = ShardId(player.rng.random_range(0..world.seat.shards));
    let here = ShardId((there.0 + 1) % world.seat.shards);
    let first = player.rng.random_range(0..SLOTS - MOVED);
    let range = (Slot::new(first)?, Slot::new(first + MOVED - 1)?);
    // One slot stays. Otherwise the others would stop following its shard, and discard the page.
    let returning = (Slot::new(first + 1)?, range.1);
    if [range.0, range.1].iter().any(|slot| world.slots().shard(*slot) != there) {
        return None;
    }
    lead_apart(player, &world, here, there).await?;
    let keys = sessions(player, returning);
    let (before, after) = keys.split_at(SESSIONS.min(keys.len()));
    for key in before {
        player.write_at(region, key, set(b"before", Expiry::Never)).await?;
    }
    let leader = world.leader(here)?;
    let own = player.regions.numbers(region)[leader];
    let theirs: Vec<NodeId> =
        player.regions.others(region).iter().flat_map(|other| player.regions.numbers(*other)).collect();
    let hush = |player: &Player, hushed| theirs.iter().for_each(|to| player.regions.wan.hush(own, *to, hushed));
    hush(player, true);
    // Others copy the slots from the shard that has taken them over. What they are answered waits, so that only one thing comes at a
    // time, and the page not at all.
    let has_come = move_slots(player, region, (there, here), range).await.is_some();
    tokio::time::sleep(KNOWN_WITHIN).await;
    for _answer in 0..ANSWERS {
        tokio::time::sleep(ASKED_WITHIN).await;
        hush(player, false);
        tokio::time::sleep(HEARD_WITHIN).await;
        hush(player, true);
    }
    tokio::time::sleep(ASKED_WITHIN).await;
    let until = player.regions.history.ledger.now() + WAITS;
    // They go back, and the shard to which they go tells of more.
    let has_moved = has_come && move_slots(player, region, (here, there), returning).await.is_some();
    for key in after {
        let _created = player.write_at(region, key, set(b"after", Expiry::Never)).await;
    }
    tokio::time::sleep(until.saturating_sub(player.regions.history.ledger.now())).await;
    hush(player, false);
    player.regions.history.ledger.count(if has_moved { "pages overtaken by slots" } else { "slots that stayed" });
    Some(())
}

/// Sees to it that two shards have different leaders.
async fn lead_apart(player: &mut Player, world: &Arc<World>, one: ShardId, other: ShardId) -> Option<()> {
    let leader = world.leader(one)?;
    if world.leader(other)? == leader {
        let others: Vec<usize> = (0..world.machines.len()).filter(|number| *number != leader).collect();
        let target = world.machines[*others.choose(&mut player.rng)?].id;
        // Whether it has handed over shows below.
        let _asked = world.running(leader)?.transfer_leader(GroupName::Shard(one), target).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    (world.leader(one)? != world.leader(other)?).then_some(())
}

/// Moves slots and waits until they are there.
async fn move_slots(
    player: &mut Player,
    region: usize,
    (from, to): (ShardId, ShardId),
    range: (Slot, Slot),
) -> Option<()> {
    let (world, until) = (player.regions.all[region].clone(), player.regions.history.ledger.now() + MOVED_WITHIN);
    let asked = player.node(region)?.spawn(|node| async move { node.operator.move_slots(from, to, range).await });
    // Whether they have gone shows in the table.
    let _answer = tokio::time::timeout(MOVED_WITHIN, asked).await;
    while [range.0, range.1].iter().any(|slot| world.slots().shard(*slot) != to) {
        if player.regions.history.ledger.now() > until {
            return None;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Some(())
}

/// New sessions in these slots.
fn sessions(player: &mut Player, (first, last): (Slot, Slot)) -> Vec<Key> {
    player.sequence += 1;
    let names = (0..50_000).map(|number| format!("page {}.{number}", player.sequence));
    let keys = names.filter_map(|name| asking::key(&name));
    keys.filter(|key| (first..=last).contains(&key.slot())).take(2 * SESSIONS).collect()
}
