//! A leader hears nothing of the others for longer than an election takes, and then first what they had answered before. It must not
//! take that for the answer to what it has asked since.

use super::Player;
use crate::asking::set;
use rand::{RngExt, seq::IndexedRandom};
use sojourn_core::{Expiry, Key, NodeId};
use sojourn_storage::env::tasks;
use std::time::Duration;

/// How long an election may take.
const ELECTED_WITHIN: Duration = Duration::from_millis(1_400);

/// How long a read takes at most on an ordinary day.
const READ_WITHIN: Duration = Duration::from_millis(30);

pub async fn play(mut player: Player, keys: Vec<Key>) {
    let mut number = 0;
    while player.pause(300).await {
        let Some(key) = keys.choose(&mut player.rng).cloned() else { return };
        let Some(leader) = player.leader_of(&key) else { continue };
        number += 1;
        depose(&mut player, number, &key, leader).await;
    }
}

async fn depose(player: &mut Player, number: u64, key: &Key, leader: usize) {
    let world = player.world.clone();
    let own = world.machines[leader].id;
    let others: Vec<NodeId> = world.machines.iter().map(|machine| machine.id).filter(|id| *id != own).collect();
    let hush = |from_others: bool, others: &[NodeId], hushed: bool| {
        for other in others {
            let (from, to) = if from_others { (*other, own) } else { (own, *other) };
            world.network.hush(from, to, hushed);
        }
    };
    // Reads are confirmed one batch after the other. Those of clients would hold up the one that matters.
    *world.reserved.lock() = Some(leader);
    tokio::time::sleep(READ_WITHIN).await;
    hush(true, &others, true);
    // One entry is under way: the others have it, and their answers wait.
    let (mut before, own_key) = (player.other(10 * number), key.clone());
    let writing = tasks::spawn(async move { before.write_once(leader, &own_key, set(b"before", Expiry::Never)).await });
    tokio::time::sleep(Duration::from_millis(player.rng.random_range(25..45))).await;
    hush(false, &others, true);
    // The others elect one, who writes.
    if let Some(next) = write_elsewhere(player, key, leader).await {
        // Somebody still asks the old leader, which looks for a quorum.
        let (reader, own_key) = (player.other(10 * number + 1), key.clone());
        let reading = tasks::spawn(async move { drop(reader.read_at(leader, &own_key).await) });
        tokio::time::sleep(Duration::from_millis(player.rng.random_range(225..270))).await;
        // The answers from before arrive. By the first of them the entry is committed, and the old leader tells the others so. From
        // those it then hears the same as from the first, which is no answer to that.
        let next = world.machines[next].id;
        let (mut first, mut rest): (Vec<_>, Vec<_>) = others.iter().partition(|other| **other != next);
        rest.extend(first.split_off(world.machines.len() / 2));
        hush(true, &first, false);
        tokio::time::sleep(Duration::from_millis(player.rng.random_range(30..60))).await;
        hush(true, &rest, false);
        world.ledger.count("leaders that were answered late");
        // A task that panicked is a finding of its own.
        let _panicked = tokio::time::timeout(Duration::from_millis(300), reading).await;
    }
    hush(true, &others, false);
    hush(false, &others, false);
    *world.reserved.lock() = None;
    let _panicked = writing.await;
}

/// Writes through the next leader as soon as there is one. Returns its number if it answers in time: the old leader does not wait for
/// answers for long.
async fn write_elsewhere(player: &mut Player, key: &Key, leader: usize) -> Option<usize> {
    let (shard, until) = (player.world.slots().shard(key.slot()), player.world.ledger.now() + ELECTED_WITHIN);
    while player.world.ledger.now() < until {
        if let Some(next) = player.world.leaders(shard).into_iter().find(|number| *number != leader) {
            let is_told = player.write_once(next, key, set(b"since", Expiry::Never)).await;
            return (is_told && player.world.ledger.now() < until).then_some(next);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    None
}
