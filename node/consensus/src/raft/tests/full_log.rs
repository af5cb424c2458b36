//! Groups whose log is filled by another group of their node.

use super::*;
use crate::raft::log_store::durable;

const OTHER_GROUP: GroupId = 9;

/// Lets another group write until it would be refused. It purges its entries at once if `purges`.
async fn fill(log: &Log, purges: bool) -> u64 {
    let (other, mut index) = (log.group(OTHER_GROUP), 0);
    while !log.is_out_of_space() || log.room_bytes() >= 64 << 10 {
        index += 1;
        let entries = vec![StoredEntry { index, bytes: vec![0; 8 << 10].into() }];
        durable(|done| other.append(entries, done).expect("room")).await.expect("logged");
        if purges {
            other.purge(index, Bytes::new());
        }
    }
    index
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_space_refuses_proposals_and_keeps_running() {
    let (_network, _disks, nodes) = three(14, 1000).await;
    let leader = &nodes[write(&nodes, 0).await];
    let last = fill(&leader.log, false).await;
    for _ in 0..100 {
        let refused = leader.group.propose(line(1)).await.map(drop).map_err(|error| error.kind());
        assert_eq!(refused, Err(io::ErrorKind::StorageFull));
    }
    leader.log.group(OTHER_GROUP).purge(last, Bytes::new());
    write(&nodes, 2).await;
    all_have(&nodes, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_uncommitted_entry_has_filled_the_log_recovers_after_a_partition() {
    let (network, _disks, mut nodes) = three(15, 1000).await;
    let leader = write(&nodes, 0).await;
    let cut_off = nodes.remove(leader);
    isolate(&network, cut_off.id);
    let _uncommitted = tokio::time::timeout(Duration::from_millis(50), cut_off.group.propose(line(1))).await;
    fill(&cut_off.log, true).await;
    write(&nodes, 2).await;
    network.heal();
    nodes.push(cut_off);
    all_have(&nodes, 2).await;
    tokio::time::sleep(GroupOptions::default().unsaved_age_max * 4).await;
    assert!(nodes[2].log.used_bytes() < 1 << 20, "the log was not freed");
}
