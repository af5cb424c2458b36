//! A machine's clock is wrong when its node starts, as after a dead battery. The node is asked to lead, and later somebody corrects
//! the clock while it runs.

use super::Player;
use crate::world::End;
use rand::{RngExt, seq::IndexedRandom};
use sojourn_cluster::status::GroupName;
use std::time::Duration;
use tokio::time::timeout;

/// How wrong the clock may be, in ms.
const WRONG_BY_MS: [i64; 6] = [-7_200_000, -600_000, -30_000, 30_000, 600_000, 7_200_000];

pub async fn play(mut player: Player) {
    // Always the same: if more were wrong at once, nobody could know whose clock is right.
    let victim = player.rng.random_range(0..player.world.seat.nodes) as usize;
    while player.pause(600).await {
        let by_ms = *WRONG_BY_MS.choose(&mut player.rng).unwrap_or(&30_000);
        let world = player.world.clone();
        world.end(victim, End::Process);
        world.machines[victim].clock.jump(by_ms);
        world.ledger.note(format_args!("the clock of node {victim} is {by_ms} ms off when it starts"));
        world.start(victim).await;
        player.pause(700).await;
        ask_to_lead(&player, victim);
        player.pause(1_500).await;
        world.machines[victim].clock.jump(-by_ms);
        world.ledger.note(format_args!("the clock of node {victim} is right again"));
        world.ledger.count("clocks wrong at a start");
        player.pause(1_000).await;
    }
}

/// All nodes are down. The one with the wrong clock comes back with as few others as it takes to serve, and the rest later.
pub async fn play_return(mut player: Player) {
    let (world, nodes) = (player.world.clone(), player.world.seat.nodes as usize);
    let victim = player.rng.random_range(0..nodes);
    // The time can only jump ahead once the region has gone by a clock that is behind.
    let is_stressed = world.plan.stress.is_some();
    let (wrong_by_ms, late_ms_min) = if is_stressed { (&WRONG_BY_MS[..2], 12_000) } else { (&WRONG_BY_MS[..], 1_000) };
    // Without entries, no log tells which clock is wrong.
    if !is_stressed && player.rng.random() {
        player.pause(2_000).await;
    }
    if is_stressed {
        // Nodes that are still being switched on would not stay down.
        tokio::time::sleep(Duration::from_millis(60)).await;
    }
    world.end_all(End::Process);
    let by_ms = *wrong_by_ms.choose(&mut player.rng).unwrap_or(&30_000);
    world.machines[victim].clock.jump(by_ms);
    world.ledger.note(format_args!("the clock of node {victim} is {by_ms} ms off when all start"));
    for turn in 0..world.machines.len() {
        if turn == nodes / 2 + 1 {
            tokio::time::sleep(Duration::from_millis(player.rng.random_range(late_ms_min..16_000))).await;
        }
        world.start(if turn < nodes { (victim + turn) % nodes } else { turn }).await;
    }
    world.ledger.count("regions that came back with a wrong clock");
    player.pause(3_000).await;
}

/// Has whoever leads asked to hand over to a machine.
fn ask_to_lead(player: &Player, machine: usize) {
    let (world, target) = (&player.world, player.world.machines[machine].id);
    for group in world.shards().map(GroupName::Shard).chain([GroupName::System]) {
        let mut others = (0..world.machines.len()).filter(|number| *number != machine);
        let Some(running) = others.find_map(|number| world.running(number)) else { return };
        // It may well be refused.
        drop(running.spawn(|node| async move {
            timeout(Duration::from_secs(2), node.operator.transfer_leader(group, target)).await
        }));
    }
}
