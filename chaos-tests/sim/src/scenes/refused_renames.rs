//! A session is renamed to an id in another shard, which refuses it because its own session was destroyed. Meanwhile somebody destroys
//! the session: whichever comes first, it is gone afterwards.

use super::{Player, once};
use rand::RngExt;
use redis::Value as Reply;
use sojourn_core::{Key, NamespaceId};
use sojourn_storage::env::tasks;
use std::time::Duration;

/// Renames of a run.
const RENAMES: u64 = 60;

/// How long after a rename was asked for the session is destroyed, in ms.
const LATER_MS_MAX: u64 = 30;

pub async fn play(mut player: Player) {
    let Some(once) = once::found(&mut player).await else { return };
    for number in 0..RENAMES {
        if !player.pause(40).await {
            return;
        }
        if rename(&mut player, once, number).await.is_some() {
            player.world.ledger.count("sessions destroyed amid a rename");
        }
    }
}

async fn rename(player: &mut Player, once: NamespaceId, number: u64) -> Option<()> {
    let (from, to) = apart(player, once, number)?;
    let (mut one, mut other) = (once::connect(player).await?, once::connect(player).await?);
    one.say(&[b"SET", from.id(), b"v"]).await.filter(|reply| *reply == Reply::Okay)?;
    one.say(&[b"SET", to.id(), b"v"]).await?;
    one.say(&[b"DEL", to.id()]).await.filter(|reply| *reply == Reply::Int(1))?;
    player.world.ledger.gone(to.clone());
    let from_id = from.id().to_vec();
    let renaming = tasks::spawn(async move { drop(other.say(&[b"RENAME", &from_id, to.id()]).await) });
    tokio::time::sleep(Duration::from_millis(player.rng.random_range(0..LATER_MS_MAX))).await;
    let destroyed = one.say(&[b"DEL", from.id()]).await;
    if let Some(Reply::Int(_)) = destroyed {
        player.world.ledger.gone(from.clone());
    }
    // A task that panicked is a finding of its own.
    let _panicked = renaming.await;
    let _answer = player.read(&from).await;
    Some(())
}

/// Two ids that no other rename has, in different shards.
fn apart(player: &Player, once: NamespaceId, number: u64) -> Option<(Key, Key)> {
    let slots = player.world.slots();
    let from = Key::new(once, format!("from {number}").as_bytes()).ok()?;
    let others = (0..64).filter_map(|turn| Key::new(once, format!("to {number}.{turn}").as_bytes()).ok());
    let shard = slots.shard(from.slot());
    others.into_iter().find(|to| slots.shard(to.slot()) != shard).map(|to| (from, to))
}
