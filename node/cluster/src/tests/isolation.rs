//! A partitioned node knows that its replicas may miss changes.

use super::*;

#[tokio::test(start_paused = true)]
async fn partitioned_leaders_and_followers_are_isolated_until_the_partition_heals() {
    let world = World::balanced(75).await;
    let isolated = || Vec::from_iter((1..=3).filter(|node| world.node(*node).store.is_isolated(ShardId(0))));
    for node in 1..=3 {
        let partition = |is_cut| {
            for other in (1..=3).filter(|other| *other != node) {
                world.network.hush(NodeId(node), NodeId(other), is_cut);
                world.network.hush(NodeId(other), NodeId(node), is_cut);
            }
        };
        partition(true);
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(isolated(), [node]);
        partition(false);
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert!(isolated().is_empty(), "{:?}", isolated());
    }
}
