//! A machine is suspended while its node waits for the answer to a write, and goes on minutes later: by then nobody remembers the
//! answer.

use super::{Player, named};
use crate::{
    asking::{nameless, set},
    workload::{Cell, Nature},
};
use rand::{RngExt, seq::IndexedRandom};
use sojourn_core::{Expiry, Key, Op, state::ANSWER_LEAP_MS_MAX};
use sojourn_storage::env::tasks;
use std::time::Duration;

/// How long after the last answer something of a request may still be on its way between nodes.
const LEFT_WITHIN: Duration = Duration::from_millis(2_500);

/// Into how many pieces the time is cut for which the machine is suspended. The others log something in each, as they would have all
/// along: a shard's answers do not age by more than a few seconds from one entry to the next.
const PIECES: u32 = 60;

pub async fn play(mut player: Player, cells: &[Cell]) {
    let counters = cells.iter().filter(|cell| cell.nature == Nature::Counter).flat_map(|cell| &cell.keys);
    let counters: Vec<Key> = counters.cloned().collect();
    let mut number = 0;
    let world = player.world.clone();
    while player.pause(700).await {
        // The minutes pass in a moment. What others had under way would meet a shard that has forgotten their answers.
        let _quiet = world.quiet().await;
        tokio::time::sleep(LEFT_WITHIN).await;
        let Some(key) = counters.choose(&mut player.rng).cloned() else { return };
        let Some(leader) = player.leader_of(&key) else { continue };
        let others: Vec<usize> = (0..player.world.machines.len()).filter(|other| *other != leader).collect();
        let Some(away) = others.choose(&mut player.rng).copied() else { return };
        if player.world.running(away).is_none() {
            continue;
        }
        number += 1;
        suspend(&mut player, number, &key, leader, away).await;
    }
}

async fn suspend(player: &mut Player, number: u64, key: &Key, leader: usize, away: usize) {
    let world = player.world.clone();
    let (here, there) = (world.machines[leader].id, world.machines[away].id);
    world.network.cut(here, there, true);
    let mut asker = player.other(number);
    let waiting = {
        let command = asker.command(key, Op::Increment { by: 1 });
        let call = asker.asked(&command);
        tasks::spawn(async move {
            let outcome = asker.write_at(away, command).await;
            asker.told(call, outcome);
        })
    };
    // The write arrives, its answer does not.
    tokio::time::sleep(Duration::from_millis(player.rng.random_range(10..60))).await;
    world.stop(away, true);
    for _piece in 0..PIECES {
        world.suspend(Duration::from_millis(ANSWER_LEAP_MS_MAX - 1_000));
        let Some(beside) = beside(player, key) else { break };
        if player.write_at(leader, nameless(&beside, set(b"", Expiry::After { ms: 1_000 }))).await.is_none() {
            break;
        }
    }
    world.network.cut(here, there, false);
    world.stop(away, false);
    world.ledger.count("nodes suspended amid a request");
    // A task that panicked is a finding of its own.
    let _panicked = waiting.await;
}

/// Another session in the same shard, in a slot that nobody looks at.
fn beside(player: &Player, key: &Key) -> Option<Key> {
    let (slots, shard) = (player.world.slots(), player.world.slots().shard(key.slot()));
    named("beside", 32).into_iter().find(|other| slots.shard(other.slot()) == shard)
}
