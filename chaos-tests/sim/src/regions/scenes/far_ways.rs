//! Regions are so far apart that a round trip takes most of a second, and frames are lost on the way. They agree on changes all the
//! same.

use super::Player;
use sojourn_core::{RegionId, control::ControlCommand};
use std::time::Duration;

/// How long a change may take to be agreed on, with all that is asked again.
const AGREED_WITHIN: Duration = Duration::from_secs(10);

/// How often something is changed.
const CHANGES: usize = 4;

pub async fn play(mut player: Player) {
    for _change in 0..CHANGES {
        player.pause(400).await;
        let until = player.regions.history.ledger.now() + AGREED_WITHIN;
        while !change(&mut player).await {
            if player.regions.history.ledger.now() > until {
                let what = format!("far regions do not agree on a change within {AGREED_WITHIN:?}");
                return player.regions.history.ledger.violation("progress", what);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        player.regions.history.ledger.count("changes that far regions agreed on");
    }
}

async fn change(player: &mut Player) -> bool {
    let (asked, region) = (player.any(), player.any());
    let Some(running) = player.node(asked) else { return false };
    let region = RegionId(u16::try_from(region).unwrap_or(0));
    matches!(running.propose(ControlCommand::Drain { region, draining: false }).await, Some(Ok(_)))
}
