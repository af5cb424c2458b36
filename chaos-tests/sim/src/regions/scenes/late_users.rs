//! Users are told a deadline that their region keeps in memory. The region is lost, others act for it, and the users come back there
//! just before the deadline.

use super::{CHANGED_HANDS_WITHIN, COPIED_WITHIN, Player};
use crate::{
    asking::{create, set},
    regions::reference::Rank,
};
use rand::RngExt;
use sojourn_core::{Expiry, Fields, Key, Op, Outcome, Stamp};
use std::time::Duration;

/// How long before the deadline users come back, in ms: clocks of regions are apart.
const BEFORE_MS: Stamp = 2_000;

pub async fn play(mut player: Player) {
    while player.pause(300).await {
        player.until_content().await;
        let home = player.any();
        let (Some(key), Some(probe)) = (player.key("late user"), player.key("probe")) else { return };
        let probing = set(b"", Expiry::Never);
        if player.write(&[home], &probe, &probing, CHANGED_HANDS_WITHIN).await.is_none() {
            continue;
        }
        let Some((deadline, told)) = promise(&mut player, home, &key).await else { continue };
        player.regions.history.promised(key.clone(), told, deadline);
        let others = player.regions.others(home);
        player.lose(home);
        // Who writes the region's sessions acts for it.
        if player.write(&others, &probe, &probing, CHANGED_HANDS_WITHIN).await.is_some() {
            let now_ms = player.regions.latest_ms();
            player.regions.suspend(Duration::from_millis(deadline.saturating_sub(now_ms + BEFORE_MS)));
            if let Some(Some(_)) = player.read(&others, &key).await {
                player.regions.history.ledger.count("users of lost regions who came back in time");
            }
        }
        player.start(home);
    }
}

/// Creates a session and uses it a little later. Returns the deadline that its user was told then, and what it belongs to.
async fn promise(player: &mut Player, home: usize, key: &Key) -> Option<(Stamp, Rank)> {
    // Deadlines of shorter lifetimes are always logged.
    let ms = player.rng.random_range(70_000..110_000);
    let fields = Fields::from_pairs([(Box::from(&b"a"[..]), Box::from(&b"v"[..]))]);
    player.write_at(home, key, create(fields, Expiry::After { ms }, None)).await?;
    tokio::time::sleep(COPIED_WITHIN).await;
    // A tenth of the lifetime may stay unlogged.
    player.regions.suspend(Duration::from_millis(ms / 10 * 7 / 10));
    match player.write(&[home], key, &Op::Touch, Duration::from_secs(8)).await? {
        Outcome::Written { incarnation, version, deadline } => Some((deadline, (incarnation, version))),
        _ended => None,
    }
}
