//! A region is down for weeks, in which others forget what they need not remember.

use super::Player;
use rand::RngExt;
use std::time::Duration;

/// A day.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

pub async fn play(mut player: Player) {
    while player.pause(800).await {
        let region = player.any();
        player.lose(region);
        for _part in 0..player.rng.random_range(1..4) {
            player.pause(700).await;
            let days = player.rng.random_range(1..15);
            player.regions.suspend(DAY * days);
        }
        player.pause(700).await;
        player.start(region);
        player.regions.history.ledger.count("regions away for weeks");
    }
}
