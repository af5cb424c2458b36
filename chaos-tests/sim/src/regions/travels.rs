//! Somebody who gives sessions other homes while all goes on.

use super::Regions;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sojourn_cluster::admin::session_move::{Moved, NotMoved};
use sojourn_core::{Key, Refusal, RegionId};
use sojourn_storage::env::tasks;
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;

/// The longest pause between two moves, in ms.
const PAUSE_MS_MAX: u64 = 400;

/// Moves that are asked for at once.
const MOVERS: usize = 4;

/// One in so many moves is of another session than the one before: requests may meet a session that has come back.
const MOVES_OF_ONE: u32 = 4;

/// Moves sessions until told to end.
pub fn run(regions: &Arc<Regions>, mut rng: StdRng, end: &watch::Receiver<bool>) {
    for _mover in 0..MOVERS {
        let own = StdRng::seed_from_u64(rng.random());
        drop(tasks::spawn(keep_moving(regions.clone(), own, end.clone())));
    }
}

async fn keep_moving(regions: Arc<Regions>, mut rng: StdRng, end: watch::Receiver<bool>) {
    let mut last = None;
    while !*end.borrow() {
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..=PAUSE_MS_MAX))).await;
        if last.is_none() || rng.random_ratio(1, MOVES_OF_ONE) {
            last = regions.catalog.to_read(&mut rng);
        }
        let Some(key) = last.clone().map(|session| session.key) else { continue };
        let (asked, to) = (rng.random_range(0..regions.all.len()), rng.random_range(0..regions.plan.regions));
        let Some(running) = regions.all[asked].any(&mut rng) else { continue };
        regions.history.ledger.note(format_args!("region {asked} is asked to move {key:?} to region {to}"));
        let leaves_area = regions.plan.leaves_areas() && rng.random();
        let moved =
            running.spawn(|node| async move { node.operator.move_session(key, RegionId(to), leaves_area).await });
        regions.history.ledger.count(match moved.await {
            Ok(Ok(Moved::Arrived)) => "sessions moved",
            Ok(Ok(Moved::AtHome)) => "sessions at home already",
            Ok(Err(NotMoved::Busy)) => "sessions too busy to move",
            Ok(Err(NotMoved::Refused(Refusal::Stays))) => "sessions kept in their area",
            Ok(Err(NotMoved::Gone)) => {
                last = None;
                "no session to move"
            }
            Ok(Err(_)) | Err(_) => "sessions not seen to arrive",
        });
    }
}

/// Asks some node of a region to move a session to any region, and does not wait for that.
pub fn move_anywhere(regions: &Regions, region: usize, key: Key, rng: &mut StdRng) {
    let to = RegionId(rng.random_range(0..regions.plan.regions));
    drop(regions.all[region].any(rng).map(|running| running.move_session(key, to)));
}
