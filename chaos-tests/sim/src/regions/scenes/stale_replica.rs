//! A region reads another region's session, which in `strong` gives it a lease, and is partitioned away. The home region changes the
//! session, every other time under a new leader. The oracle `seen` judges what the first region reads then.

use super::{PATIENCE, Player};
use crate::{asking::set, clock::until};
use sojourn_cluster::{shards::staleness::STALE_MAX, status::GroupName};
use sojourn_core::{Expiry, Key};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const REPLICATED_WITHIN: Duration = Duration::from_millis(500);

/// How long a read may take that the local replica answers.
const LOCAL_READ_TIMEOUT: Duration = Duration::from_millis(100);

pub async fn play(mut player: Player) {
    let mut changes_leader = false;
    while player.pause(300).await || changes_leader {
        play_once(&mut player, changes_leader).await;
        changes_leader = !changes_leader;
    }
}

async fn play_once(player: &mut Player, changes_leader: bool) -> Option<()> {
    let home = player.regions.all.iter().position(|world| world.machines.len() > 1)?;
    let (reader, key) = (player.regions.others(home)[0], player.key("read elsewhere")?);
    player.write(&[home], &key, &set(b"old", Expiry::Never), PATIENCE).await?;
    sleep(REPLICATED_WITHIN).await;
    player.read(&[reader], &key).await?;
    player.cut_off(reader, true);
    if changes_leader {
        change_leader(player, home, &key).await;
    }
    player.write(&[home], &key, &set(b"new", Expiry::Never), PATIENCE).await;
    player.read(&[home], &key).await;
    for pause in [Duration::ZERO, STALE_MAX + LOCAL_READ_TIMEOUT] {
        sleep(pause).await;
        let _unanswered = timeout(LOCAL_READ_TIMEOUT, player.read(&[reader], &key)).await;
    }
    player.cut_off(reader, false);
    player.regions.history.ledger.count("sessions changed while their reader was partitioned away");
    Some(())
}

async fn change_leader(player: &Player, region: usize, key: &Key) -> Option<()> {
    let world = &player.regions.all[region];
    let shard = world.slots().shard(key.slot());
    let old = world.leader(shard)?;
    let new = (old + 1) % world.machines.len();
    drop(world.running(old)?.transfer_leader(GroupName::Shard(shard), world.machines[new].id));
    timeout(PATIENCE, until(10, || world.leader(shard) == Some(new))).await.ok()
}
