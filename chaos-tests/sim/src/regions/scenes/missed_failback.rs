//! A region is down while a successor writes a session of another region and gives it back. When it returns, it reaches the home
//! region and not the successor, so that no stream tells it of that write.

use super::{CHANGED_HANDS_WITHIN, COPIED_WITHIN, PATIENCE, Player, faults};
use crate::{asking::set, clock::until};
use sojourn_cluster::backend::Backend;
use sojourn_core::{
    Expiry, RegionId,
    control::{Cause, ControlCommand},
};
use std::time::Duration;

pub async fn play(mut player: Player) {
    let away = player.any();
    let home = player.regions.others(away)[0];
    let Some(key) = player.key("written by a successor") else { return };
    player.write(&[home], &key, &set(b"before", Expiry::Never), PATIENCE).await;
    tokio::time::sleep(COPIED_WITHIN).await;
    player.lose(away);
    let successor = tokio::time::timeout(CHANGED_HANDS_WITHIN, replace(&mut player, home)).await.ok().flatten();
    let Some(successor) = successor else { return player.start(away) };
    player.write(&[successor], &key, &set(b"meanwhile", Expiry::Never), PATIENCE).await;
    // The person of every run gives the sessions back.
    let given_back = until(20, || acting(&player, home) == Some(home));
    let _noticed_after_the_heal = tokio::time::timeout(CHANGED_HANDS_WITHIN, given_back).await;
    player.read(&[home], &key).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    faults::cut(&player.regions, &faults::ways(&player.regions, away, [successor]), false, true);
    player.start(away);
    for _read in 0..30 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        player.read(&[away], &key).await;
    }
    player.regions.history.ledger.count("failbacks that a region missed");
}

/// Has another region act for one that runs, and says which.
pub async fn replace(player: &mut Player, home: usize) -> Option<usize> {
    let running = player.node(home)?;
    let (control, region, at) =
        (running.control.clone()?, RegionId(u16::try_from(home).ok()?), running.node.store.now_ms());
    let fence = ControlCommand::Fence { region, cause: Cause::Operator { force: false }, at };
    // The control group may have lost its leader.
    let fencing = async move {
        while control.propose(fence.clone()).await.is_err()
            && control.watch().borrow().as_ref().is_some_and(|world| !world.regions[&region].away)
        {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    running.life.spawn(fencing).await.ok()?;
    loop {
        match acting(player, home) {
            Some(successor) if successor != home => return Some(successor),
            Some(_) | None => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// The region that acts for a home region, as far as that one knows.
pub fn acting(player: &Player, home: usize) -> Option<usize> {
    let world = &player.regions.all[home];
    let known = world.running(0)?.agreed()?;
    known.regions.get(&world.seat.region)?.holders().first().map(|region| usize::from(region.0))
}
