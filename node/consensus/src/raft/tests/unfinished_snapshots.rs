//! Snapshots while their file is still being written.

use super::*;
use crate::raft::{checkpointer::AnyCheckpointer, snapshot::Snapshot, snapshot_sender::PIECE_BYTES};
use tokio::time::{sleep, timeout};

const STATE_BYTES: usize = 5 << 20;

/// Saves a state of several pieces and purges its log. From then on, each piece takes 100 ms to write.
async fn fill(leader: &RunningGroup<Lines>, disk: &SimulatedDisk) {
    for _ in 0..80 {
        leader.propose(Proposal(vec![7; STATE_BYTES / 80].into())).await.expect("applied");
    }
    for _ in 0..2 {
        leader.save().await.expect("saved");
        sleep(Duration::from_secs(3)).await;
    }
    disk.set_sync_delay(Some(Arc::new(|_| Box::pin(sleep(Duration::from_millis(100))))));
}

fn snapshot_bytes(disk: &SimulatedDisk) -> usize {
    let paths = disk.paths().into_iter().filter(|path| path.starts_with("/snapshots"));
    paths.map(|path| disk.content(&path).expect("listed").len()).sum()
}

#[tokio::test(start_paused = true)]
async fn pieces_arrive_before_the_file_is_complete() {
    let (network, disks, mut nodes) = three(31, 1000).await;
    nodes.remove(2).stop(&network).await;
    let leader = write(&nodes, 0).await;
    fill(&nodes[leader].group, &disks[leader]).await;
    // The leader may have built one for the absent follower.
    while !nodes[leader].group.checkpointer.drop_snapshot().await.expect("removed") {
        sleep(Duration::from_millis(5)).await;
    }
    nodes.push(start(&network, &disks[2], 3, 1000).await);
    let first_piece = async {
        while snapshot_bytes(&disks[2]) < PIECE_BYTES {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(10), first_piece).await.expect("a transfer");
    assert!((PIECE_BYTES..STATE_BYTES).contains(&snapshot_bytes(&disks[leader])));
    write(&nodes, 1).await;
    all_have(&nodes, 1).await;
    assert!(nodes[2].lines() == nodes[leader].lines());
}

/// The file has session contents, which an erasure must not leave behind.
#[tokio::test(start_paused = true)]
async fn the_file_of_a_cancelled_transfer_is_removed() {
    for pause in [Duration::ZERO, Duration::from_secs(1)] {
        let (_network, disks, nodes) = three(32, 1000).await;
        let leader = write(&nodes, 0).await;
        let (leader, disk) = (&nodes[leader].group, &disks[leader]);
        fill(leader, disk).await;
        let Snapshot::Promised(sender) = leader.checkpointer.checkpoint().snapshot else { panic!("a promise") };
        assert!(timeout(Duration::from_millis(150), sender.file(None)).await.is_err());
        sleep(pause).await;
        assert!(snapshot_bytes(disk) > 0 && sender.drop_file().await.expect("removed"));
        assert_eq!(snapshot_bytes(disk), 0);
        let syncs = disk.counts().syncs;
        sleep(Duration::from_secs(1)).await;
        assert!(disk.counts().syncs <= syncs + 1, "the writer stops");
    }
}
