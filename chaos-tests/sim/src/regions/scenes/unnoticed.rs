//! One thing happens that users should not notice, while somebody in every region keeps writing and reading a session of every region.

use super::{
    CHANGED_HANDS_WITHIN, PATIENCE, Player, faults,
    missed_failback::{acting, replace},
};
use crate::{
    asking::{self, nameless, set},
    clock::until,
    regions::Regions,
};
use futures::future::join_all;
use rand::RngExt;
use sojourn_cluster::backend::{Backend, Read};
use sojourn_core::{Answer, Expiry, Key, Outcome};
use std::{sync::atomic::Ordering::Relaxed, time::Duration};
use tokio::time::{Instant, sleep};

/// For how long a cut link may have a region refuse its users.
const REFUSED_MAX: Duration = Duration::from_secs(1);

/// How old copies may get meanwhile.
const AGE_MAX: Duration = Duration::from_secs(2);

/// Longer than leases last, and than it takes connections to break and regions to count as lost.
const CUT_FOR: Duration = Duration::from_secs(12);

/// For streams to start and distances to be known.
const SETTLED_AFTER: Duration = Duration::from_secs(3);

/// Cuts the link between two regions, one way or both, silently or not.
pub async fn cut_one_link(mut player: Player) {
    let keys = sessions(&mut player).await;
    sleep(SETTLED_AFTER).await;
    let one = player.any();
    let (regions, other) = (player.regions.clone(), [player.regions.others(one)[0]]);
    let (is_one_way, is_silent): (bool, bool) = player.rng.random();
    let ways = if is_one_way { faults::ways_out(&regions, one, other) } else { faults::ways(&regions, one, other) };
    let ledger = &regions.history.ledger;
    ledger.note(format_args!("FAULT one link of region {one}: one way {is_one_way}, silent {is_silent}"));
    let cutting = async {
        faults::cut(&regions, &ways, is_silent, true);
        let mut oldest = oldest_copy_within(&regions, CUT_FOR).await;
        faults::cut(&regions, &ways, is_silent, false);
        oldest = oldest.max(oldest_copy_within(&regions, AGE_MAX).await);
        // A move of slots starts their streams anew, which takes several round trips of the detour.
        if oldest > AGE_MAX && !regions.plan.shifts_slots() {
            ledger.violation("unnoticed", format!("one cut link made copies {oldest:?} old"));
        }
    };
    if let Some(refused) = longest_refusal(&regions, &keys, cutting).await.filter(|refused| *refused > REFUSED_MAX) {
        ledger.violation("unnoticed", format!("one cut link had users refused for {refused:?}"));
    }
    ledger.count("links that were cut alone");
}

/// Has another region act for one that runs. The person of every run gives the sessions back.
pub async fn fail_back(mut player: Player) {
    let keys = sessions(&mut player).await;
    let (home, regions) = (player.any(), player.regions.clone());
    regions.person_waits.store(true, Relaxed);
    let replaced = tokio::time::timeout(CHANGED_HANDS_WITHIN, replace(&mut player, home)).await;
    sleep(SETTLED_AFTER).await;
    regions.person_waits.store(false, Relaxed);
    let given_back = async {
        let end = Instant::now() + CHANGED_HANDS_WITHIN;
        until(20, || acting(&player, home) == Some(home) || Instant::now() >= end).await;
        sleep(SETTLED_AFTER).await;
    };
    if let (Ok(Some(_)), Some(refused)) = (replaced, longest_refusal(&regions, &keys, given_back).await) {
        regions.history.ledger.violation("unnoticed", format!("a failback had users refused for {refused:?}"));
    }
    regions.history.ledger.count("failbacks while nothing else happened");
}

/// A session of every region, which all have heard of.
async fn sessions(player: &mut Player) -> Vec<Key> {
    let mut keys = Vec::new();
    for home in 0..player.regions.all.len() {
        let Some(key) = player.key("in use") else { continue };
        player.write(&[home], &key, &set(b"begun", Expiry::Never), PATIENCE).await;
        keys.push(key);
    }
    sleep(Duration::from_secs(1)).await;
    keys
}

async fn oldest_copy_within(regions: &Regions, time: Duration) -> Duration {
    let (until, mut oldest) = (Instant::now() + time, Duration::ZERO);
    while Instant::now() < until {
        let nodes = regions.all.iter().flat_map(|world| world.all_running());
        oldest =
            nodes.flat_map(|running| running.node.host.stream_lags()).map(|(_, lag)| lag.age).fold(oldest, Ord::max);
        sleep(Duration::from_millis(50)).await;
    }
    oldest
}

/// For how long somebody was refused in a row while `event` went on, if anybody was.
async fn longest_refusal(regions: &Regions, keys: &[Key], event: impl Future<Output = ()>) -> Option<Duration> {
    let longest = parking_lot::Mutex::new(None);
    let user = |(region, key)| {
        let longest = &longest;
        async move {
            let mut refused_since = None;
            loop {
                let is_served = visit(regions, region, key).await.is_some();
                refused_since = (!is_served).then(|| refused_since.unwrap_or_else(Instant::now));
                let refused = refused_since.map(|since: Instant| since.elapsed());
                let before = *longest.lock();
                *longest.lock() = refused.max(before);
                sleep(Duration::from_millis(200)).await;
            }
        }
    };
    let users = (0..regions.all.len()).flat_map(|region| keys.iter().map(move |key| (region, key)));
    let users: Vec<_> = users.map(user).collect();
    tokio::select! {
        biased;
        () = event => {}
        _ = join_all(users) => {}
    }
    longest.into_inner()
}

/// Reads a session and saves it.
async fn visit(regions: &Regions, region: usize, key: &Key) -> Option<()> {
    let key = key.clone();
    let visiting = regions.all[region].running(0)?.spawn(|node| async move {
        let read = node.store.read(vec![Read { shard: None, query: asking::get(&key) }]).await;
        let written = node.store.write(vec![nameless(&key, set(b"visited", Expiry::Never))]).await;
        (read, written)
    });
    let (read, written) = visiting.await.ok()?;
    if matches!((&read[..], &written[..]), ([Ok(Answer::Record(Some(_)))], [Ok(outcome)]) if !matches!(outcome, Outcome::Refused(_)))
    {
        return Some(());
    }
    regions.history.ledger.note(format_args!("a user in region {region} is REFUSED: {read:?}, {written:?}"));
    None
}
