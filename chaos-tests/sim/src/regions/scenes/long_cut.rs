//! A user logs in on both sides of a cut and out on one. The session on the other side is used on, for much longer than its absolute
//! timeout, which each write moves. After the heal it does not live again where it was destroyed. The third region may hear of it before
//! it hears of its end.

use super::{PATIENCE, Player};
use crate::asking::set;
use sojourn_core::{Expiry, Op, Outcome, key_leases::LEASE_MS, tombstones::CLOCK_SLACK_MS};
use std::time::Duration;

/// The absolute timeout, in ms.
const ABSOLUTE_MS: u64 = 30_000;

/// The time between two uses, in ms.
const USED_EVERY_MS: u64 = 15_000;

pub async fn play(mut player: Player) {
    (player.rules.absolute_ms, player.rules.tombstone_ms) = (ABSOLUTE_MS, 1_000);
    let apart = player.any();
    let (others, using) = (player.regions.others(apart), set(b"used", Expiry::Never));
    let (Some(key), Some(beside)) = (player.key("on both sides"), player.key("beside")) else { return };
    let pass = |player: &Player| player.regions.suspend(Duration::from_millis(USED_EVERY_MS));
    // Leaders that have just been elected create no key without the other regions.
    tokio::time::sleep(Duration::from_millis(2 * LEASE_MS)).await;
    player.cut_off(apart, true);
    let is_first = player.write(&[apart], &key, &using, PATIENCE).await == Some(Outcome::Done);
    pass(&player);
    player.write(&others[..1], &key, &using, PATIENCE).await;
    let is_destroyed = player.write(&others[..1], &key, &Op::Destroy, PATIENCE).await == Some(Outcome::Count(1));
    for _use in 0..(ABSOLUTE_MS + CLOCK_SLACK_MS) / USED_EVERY_MS + 2 {
        player.write(&[apart], &key, &using, PATIENCE).await;
        // Shards drop tombstones when they log something.
        player.write(&others, &beside, &using, PATIENCE).await;
        pass(&player);
    }
    player.write(&[apart], &key, &using, PATIENCE).await;
    player.cut_off(apart, false);
    for _look in 0..if is_first && is_destroyed { 100 } else { 0 } {
        tokio::time::sleep(Duration::from_millis(30)).await;
        if player.has_living(others[0], &key) {
            let what = format!("{key:?} was destroyed during a cut, and lives again in region {}", others[0]);
            return player.regions.history.ledger.violation("destroyed", what);
        }
    }
    player.regions.history.ledger.count("cuts longer than an absolute timeout");
}
