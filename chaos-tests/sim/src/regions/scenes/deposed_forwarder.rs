//! A leader forwards a write to its home region, where it arrives late. Meanwhile another node has become leader, and its copy is fresh
//! without that write. Whoever is told of the write has to see it there all the same.

use super::{PATIENCE, Player, faults};
use crate::asking::{self, nameless, set};
use sojourn_cluster::status::GroupName;
use sojourn_core::{Answer, Expiry};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long it takes at most until a leader has a fresh copy of what another region has written.
const COPIED_WITHIN: Duration = Duration::from_millis(900);

/// For how long the new leader hears nothing of the home region. Its copy still counts as fresh.
const UNHEARD: Duration = Duration::from_millis(400);

pub async fn play(mut player: Player) {
    while player.pause(300).await {
        play_once(&mut player).await;
    }
}

async fn play_once(player: &mut Player) -> Option<()> {
    let regions = player.regions.clone();
    let here = regions.all.iter().position(|world| world.machines.len() > 1)?;
    let (world, home, key) = (&regions.all[here], player.regions.others(here)[0], player.key("forwarded")?);
    player.write(&[home], &key, &set(b"old", Expiry::Never), PATIENCE).await?;
    sleep(COPIED_WITHIN).await;
    let shard = world.slots().shard(key.slot());
    let old = world.leader(shard)?;
    let new = (old + 1) % world.machines.len();
    let (deposed, heir, numbers) = (world.running(old)?, world.running(new)?, regions.numbers(here));
    let there: Vec<_> = regions.numbers(home).into_iter().map(|node| (numbers[old], node)).collect();
    let back: Vec<_> = regions.numbers(home).into_iter().map(|node| (node, numbers[new])).collect();

    faults::cut(&regions, &there, true, true);
    let written = deposed.write(nameless(&key, set(b"new", Expiry::Never)));
    drop(deposed.clone().transfer_leader(GroupName::Shard(shard), world.machines[new].id));
    sleep(COPIED_WITHIN).await;
    faults::cut(&regions, &back, true, true);
    faults::cut(&regions, &there, true, false);
    let mending = async {
        sleep(UNHEARD).await;
        faults::cut(&regions, &back, true, false);
    };
    let reading = async {
        timeout(PATIENCE, written).await.ok()?.ok()?.ok()?;
        heir.read(asking::get(&key)).await.ok()?.ok()
    };
    let ((), answer) = futures::future::join(mending, reading).await;
    if !matches!(answer?, Answer::Record(Some(view)) if view.fields.get(b"") == Some(b"new")) {
        regions.history.ledger.violation("seen", format!("region {here} has written {key:?} and does not show that"));
    }
    regions.history.ledger.count("writes forwarded by a deposed leader");
    Some(())
}
