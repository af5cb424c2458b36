//! Users are told a deadline by a leader that keeps it in memory. The leader is lost, somebody changes a field of their sessions, and
//! they come back just before the deadline.

use super::{Player, TRIES};
use crate::{
    asking::{create, nameless},
    faults,
    world::End,
};
use rand::RngExt;
use sojourn_core::{Expiry, Fields, Key, Op, Outcome, Stamp};
use std::time::Duration;

/// How long before the deadline users come back, in ms: clocks of machines are apart.
const BEFORE_MS: Stamp = 1_600;

/// For how long a new leader takes what is written for older than it may be, in ms.
const LEADS_AFTER_MS: u64 = 1_500;

/// Uses each session once.
pub async fn play(mut player: Player, keys: Vec<Key>) {
    for key in keys {
        if !player.pause(200).await {
            return;
        }
        if let Some(deadline) = promise(&mut player, &key).await {
            lose_leader(&mut player, &key);
            // Once the next one leads, it takes a moment until it knows all about what is written.
            let _answer = player.read(&key).await;
            player.world.suspend(Duration::from_millis(LEADS_AFTER_MS));
            if player.rng.random_ratio(3, 4) {
                player.write(&key, Op::HashSet { fields: fields(b"b"), only_new: false }).await;
            }
            let now_ms = player.world.ledger.with(|book| book.latest_ms);
            let left_ms = deadline.saturating_sub(now_ms + BEFORE_MS);
            player.world.suspend(Duration::from_millis(left_ms));
            if let Some(Some(_)) = player.read(&key).await {
                player.world.ledger.count("users who came back in time");
            }
        }
    }
}

/// Creates a session and uses it a little later. Returns the deadline that its user was told then.
async fn promise(player: &mut Player, key: &Key) -> Option<Stamp> {
    // Deadlines of shorter lifetimes are always logged.
    let ms = player.rng.random_range(70_000..110_000);
    player.write(key, create(fields(b"a"), Expiry::After { ms }, None)).await?;
    // A tenth of the lifetime may stay unlogged.
    player.world.suspend(Duration::from_millis(ms / 10 * 8 / 10));
    for _try in 0..TRIES {
        let number = player.any();
        if let Some(outcome) = player.write_at(number, nameless(key, Op::Touch)).await {
            let Outcome::Written { incarnation, version, deadline } = outcome else { return None };
            player.world.ledger.promised(key, incarnation, version, deadline);
            return Some(deadline);
        }
        player.pause(100).await;
    }
    None
}

fn lose_leader(player: &mut Player, key: &Key) {
    if let Some(leader) = player.leader_of(key) {
        let how = if player.rng.random() { End::Process } else { End::Power };
        player.world.end(leader, how);
        let back_after = Duration::from_millis(player.rng.random_range(700..1_200));
        faults::restart(&player.world, leader, back_after);
    }
}

fn fields(name: &[u8]) -> Fields {
    Fields::from_pairs([(Box::from(name), Box::from(&b"v"[..]))])
}
