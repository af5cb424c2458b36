//! One of two regions is lost, and a person has the other one act for it.

use super::{COPIED_WITHIN, Player};
use crate::asking::set;
use sojourn_cluster::backend::Backend;
use sojourn_core::{Expiry, RegionId};
use std::time::Duration;

/// How long after a person has decided the other region may take to act.
const ACTS_WITHIN: Duration = Duration::from_secs(60);

pub async fn play(mut player: Player) {
    while player.pause(300).await {
        player.until_content().await;
        let home = player.any();
        let others = player.regions.others(home);
        let (Some(key), op) = (player.key("of a lost region"), set(b"", Expiry::Never)) else { return };
        if player.write(&[home], &key, &op, ACTS_WITHIN).await.is_none() {
            continue;
        }
        tokio::time::sleep(COPIED_WITHIN).await;
        player.lose(home);
        let until = player.regions.history.ledger.now() + ACTS_WITHIN;
        let mut acts = false;
        while !acts && player.regions.history.ledger.now() < until {
            decide(&mut player, others[0], home).await;
            acts = player.write(&others, &key, &op, Duration::from_secs(3)).await.is_some();
        }
        if acts {
            player.regions.history.ledger.count("regions for which the only other one acted");
        } else {
            let what = format!("the only other region does not act for a lost one within {ACTS_WITHIN:?}");
            player.regions.history.ledger.violation("progress", what);
        }
        player.start(home);
    }
}

/// Says that a region is lost, and that the other one goes on alone.
async fn decide(player: &mut Player, asked: usize, lost: usize) {
    let Some(running) = player.node(asked) else { return };
    let Some(control) = running.control.clone() else { return };
    let (region, at) = (RegionId(u16::try_from(lost).unwrap_or(0)), running.node.store.now_ms());
    // If it was not agreed on, it is said again.
    let _agreed = running.life.spawn(async move { control.fail_over(region, true, at).await }).await;
}
