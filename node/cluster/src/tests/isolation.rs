//! A partitioned node knows that its replicas may miss changes.

use super::*;

#[tokio::test(start_paused = true)]
async fn partitioned_leaders_and_followers_are_isolated_until_the_partition_heals() {
    let world = World::balanced(75).await;
    let isolated = || futures::future::join_all((1..=3).map(|node| world.node(node).store.is_isolated(ShardId(0))));
    for node in 1..=3 {
        let partition = |is_cut| {
            for other in (1..=3).filter(|other| *other != node) {
                world.network.hush(NodeId(node), NodeId(other), is_cut);
                world.network.hush(NodeId(other), NodeId(node), is_cut);
            }
        };
        partition(true);
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(isolated().await, [1, 2, 3].map(|other| other == node));
        partition(false);
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(isolated().await, [false; 3]);
    }
}
