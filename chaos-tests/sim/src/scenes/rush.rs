//! For moments, many write at once, and each write is an entry of its own: a shard logs far more than a thousand of them a second.

use super::Player;
use crate::{
    asking::{nameless, set},
    world::RUSH_ENTRIES,
};
use futures::future::join_all;
use rand::seq::IndexedRandom;
use sojourn_core::{Expiry, Key};

pub async fn play(mut player: Player, keys: Vec<Key>) {
    while player.pause(1_500).await {
        let Some(key) = keys.choose(&mut player.rng).cloned() else { return };
        let Some(leader) = player.leader_of(&key) else { continue };
        let writes = (0..RUSH_ENTRIES).map(|_| player.write_at(leader, nameless(&key, set(b"", Expiry::Never))));
        let written = join_all(writes).await.into_iter().flatten().count();
        player.world.ledger.with(|book| book.coverage.add("writes of rushes", written as u64));
    }
}
