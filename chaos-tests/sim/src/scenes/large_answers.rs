//! Somebody is answered so much that a shard has no room for all that it has to remember, while others ask for their answers again.

use super::{Player, named};
use crate::asking::{nameless, set};
use rand::RngExt;
use sojourn_core::{Expiry, Op, Outcome, Projection};
use std::time::Duration;

/// The size of a session that is read again and again, in bytes.
const VALUE_BYTES: usize = 60_000;

/// How often one transaction reads it: 69 MB in all, more than a shard has room for.
const READS: usize = 1_150;

/// Larger than all others: what is remembered for those is looked at first.
const ORIGIN: u64 = u64::MAX / 2;

pub async fn play(mut player: Player) {
    player.client = ORIGIN;
    while player.pause(2_500).await {
        let Some(key) = named("large", 6).get(player.rng.random_range(0..6_usize)).cloned() else { return };
        let Some(leader) = player.leader_of(&key) else { continue };
        if player.write_at(leader, nameless(&key, set(&vec![b'v'; VALUE_BYTES], Expiry::Never))).await.is_none() {
            continue;
        }
        // Not in the ledger, whose trace would have all of it.
        let reads = vec![(key.clone(), Op::Read { projection: Projection::Whole }); READS];
        let read = player.command(&key, Op::Exec { watched: Vec::new(), steps: reads });
        if let Some(Outcome::Many(_)) = player.write_at(leader, read).await {
            player.world.ledger.count("answers that take all room");
        }
        tokio::time::sleep(Duration::from_millis(player.rng.random_range(200..500))).await;
        // The next request says that the answer is not needed any more.
        let settling = player.command(&key, Op::Destroy);
        let _settled = player.write_at(leader, settling).await;
    }
}
