//! What a region costs without requests.

use super::*;

#[tokio::test(start_paused = true)]
async fn an_idle_region_sends_little_more_than_its_heartbeats() {
    const SECONDS: u64 = 20;
    let world = World::balanced(94).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    let (before, enquiries) = (world.network.frames_sent(), world.network.enquiries());
    tokio::time::sleep(Duration::from_secs(SECONDS)).await;
    let per_second = (world.network.frames_sent() - before) / SECONDS;
    // Each shard and the region's own group ask two followers ten times a second, which answer.
    let groups = world.leads().iter().sum::<usize>() as u64 + 1;
    assert!((40..=groups * 40).contains(&per_second), "{per_second} frames a second for {groups} groups");
    assert!(world.network.enquiries() - enquiries <= 3, "each node opens one connection at most");
}
