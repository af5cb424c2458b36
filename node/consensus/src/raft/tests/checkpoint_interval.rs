//! Large groups write small changes to the engine less often, as long as the log can keep them.

use super::{COMPRESSED_MIB, Lines, Node, prepare, write};
use crate::{
    peers::simulated::SimulatedNetwork,
    raft::{GroupOptions, Proposal, RunningGroup},
};
use sojourn_core::NodeId;
use sojourn_storage::env::{simulate, simulated::SimulatedDisk};
use std::{slice, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// A group of one replica that has about `steps` times `stored_bytes_per_age` in the engine.
async fn group_of_size(steps: f64) -> Node {
    const STORED_BYTES: usize = 10_000;
    simulate(1);
    let (mut parts, door) = prepare(&SimulatedNetwork::default(), &SimulatedDisk::new(1), 1, 1_000).await;
    parts.options.stored_bytes_per_age = (STORED_BYTES as f64 / steps) as u64;
    let (id, log, rpc) = (parts.node, parts.log.clone(), parts.rpc.clone());
    let group = RunningGroup::start(parts, Arc::new(Lines::default()), &door.0).await.expect("a group");
    group.initialize([NodeId(1)]).await.expect("bootstrapped");
    let node = Node { id, group, log, _rpc: rpc };
    write(slice::from_ref(&node), 0).await;
    node.group.propose(Proposal(vec![7; STORED_BYTES].into())).await.expect("applied");
    until_saved(&node).await;
    node
}

/// Waits until the engine has everything. Returns how long that took, in units of `unsaved_age_max`.
async fn until_saved(node: &Node) -> f64 {
    let (checkpointer, began) = (&node.group.checkpointer, Instant::now());
    while checkpointer.durable_id() != checkpointer.applied_id() {
        assert!(began.elapsed() < Duration::from_secs(3_600), "the changes are never saved");
        sleep(Duration::from_secs(1)).await;
    }
    began.elapsed().div_duration_f64(GroupOptions::default().unsaved_age_max)
}

#[tokio::test(start_paused = true)]
async fn the_interval_grows_with_the_group_up_to_a_limit() {
    for (steps, expected) in [(0.1, 1.0), (4.2, 4.0), (500.0, 10.0)] {
        let node = group_of_size(steps).await;
        for number in 1..=2 {
            write(slice::from_ref(&node), number).await;
            let ages = until_saved(&node).await;
            // Each replica varies its interval by 30%.
            assert!((0.65 * expected..=1.35 * expected).contains(&ages), "{ages} at {steps} steps");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn compression_does_not_shorten_the_interval() {
    let node = group_of_size(0.1).await;
    node.group.propose(Proposal(COMPRESSED_MIB.into())).await.expect("applied");
    let ages = until_saved(&node).await;
    assert!(ages >= 6.5, "{ages}");
}

#[tokio::test(start_paused = true)]
async fn a_large_group_does_not_wait_when_it_is_asked_to_save() {
    let node = group_of_size(500.0).await;
    write(slice::from_ref(&node), 1).await;
    node.group.save_soon();
    assert!(until_saved(&node).await < 0.1);
}

#[tokio::test(start_paused = true)]
async fn a_large_group_does_not_keep_a_long_log() {
    let node = group_of_size(500.0).await;
    while node.log.used_bytes() <= node.log.bytes_max() / 4 {
        node.group.propose(Proposal(vec![7; 30_000].into())).await.expect("applied");
    }
    let ages = until_saved(&node).await;
    assert!(ages <= 1.35, "{ages}");
}
