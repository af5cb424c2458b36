//! Replicas that lose their data or their peers.

use super::*;
use crate::raft::{
    RebuildMark, StoredReplica,
    checkpointer::AnyCheckpointer,
    log_store::LogStore,
    rpc_server::{Group as _, take_piece},
    snapshot::{PieceHead, Snapshot},
    types::{Types, Vote, encode},
};
use openraft::{RaftLogReader, alias::SnapshotOf, raft::AppendEntriesRequest};
use sojourn_storage::env::Disk;
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
};
use tokio::time::sleep;

fn engine_on(disk: &SimulatedDisk) -> FileEngine {
    FileEngine::open(Arc::new(disk.clone()), "/engine".as_ref()).expect("an engine")
}

async fn stop(network: &SimulatedNetwork, nodes: &mut Vec<Node>, id: NodeId) {
    let position = nodes.iter().position(|node| node.id == id).expect("it runs");
    nodes.remove(position).stop(network).await;
}

/// The leader, and its two followers.
async fn roles(nodes: &[Node]) -> [NodeId; 3] {
    let leader = write(nodes, 0).await;
    all_have(nodes, 0).await;
    [0, 1, 2].map(|further| nodes[(leader + further) % 3].id)
}

fn group(nodes: &[Node], id: NodeId) -> &RunningGroup<Lines> {
    &nodes.iter().find(|node| node.id == id).expect("it runs").group
}

#[tokio::test(start_paused = true)]
async fn a_rebuilt_replica_elects_nobody_who_lacks_what_it_had() {
    let (network, disks, mut nodes) = three(21, 1000).await;
    let disk = |id: NodeId| &disks[id.0 as usize - 1];
    let [leader, rebuilt, behind] = roles(&nodes).await;
    stop(&network, &mut nodes, behind).await;
    write(&nodes, 1).await;
    stop(&network, &mut nodes, rebuilt).await;
    assert!(group(&nodes, leader).rebuild_mark(rebuilt).await.is_err(), "the others have no quorum");

    // It answers the leader, but has no space for entries.
    let (mut parts, door) = prepare(&network, disk(behind), behind.0, 1000).await;
    parts.options.log_room_bytes_min = 1 << 30;
    let log = parts.log.clone();
    let full = RunningGroup::start(parts, Arc::new(Lines::default()), &door.0).await.expect("a group");
    sleep(Duration::from_millis(300)).await;
    let mark: RebuildMark = group(&nodes, leader).rebuild_mark(rebuilt).await.expect("a mark");
    stop(&network, &mut nodes, leader).await;
    full.raft().shutdown().await.expect("a clean end");
    log.close().await;

    let empty = SimulatedDisk::new(7);
    mark.store(&engine_on(&empty)).await.expect("stored");
    nodes.push(start(&network, &empty, rebuilt.0, 1000).await);
    nodes.push(start(&network, disk(behind), behind.0, 1000).await);
    sleep(Duration::from_secs(10)).await;
    assert!(nodes.iter().all(|node| !node.group.raft().is_leader()));
    nodes.push(start(&network, disk(leader), leader.0, 1000).await);
    write(&nodes, 2).await;
    all_have(&nodes, 2).await;
    assert!(nodes.iter().all(|node| node.lines() == [0, 1, 2].map(|number| line(number).0)));
}

async fn force(disk: &SimulatedDisk, id: NodeId, lost: &BTreeSet<NodeId>) {
    let (parts, _) = prepare(&SimulatedNetwork::default(), disk, id.0, 1000).await;
    let replica = StoredReplica::read(&parts.log, parts.engine.clone(), GROUP).await.expect("readable");
    assert!(!replica.has_quorum_without(lost));
    replica.remove_members(id, lost, vec![line(99)]).await.expect("written");
    parts.log.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_goes_on_alone_with_all_entries_that_it_has() {
    let (network, disks, mut nodes) = three(22, 1000).await;
    let [leader, survivor, other] = roles(&nodes).await;
    stop(&network, &mut nodes, other).await;
    write(&nodes, 1).await;
    // Before it hears that the entry is committed.
    stop(&network, &mut nodes, survivor).await;
    stop(&network, &mut nodes, leader).await;
    let disk = &disks[survivor.0 as usize - 1];
    force(disk, survivor, &[leader, other].into()).await;
    nodes.push(start(&network, disk, survivor.0, 1000).await);
    write(&nodes, 2).await;
    assert_eq!(nodes[0].lines(), [0, 1, 99, 2].map(|number| line(number).0));
}

#[tokio::test(start_paused = true)]
async fn of_two_survivors_the_one_with_more_entries_wins() {
    for ahead in [1, 2] {
        simulate(23);
        let (network, disks) = (SimulatedNetwork::default(), Vec::from_iter((1..=5).map(SimulatedDisk::new)));
        let mut nodes = Vec::new();
        for (id, disk) in (1..).zip(&disks) {
            nodes.push(start(&network, disk, id, 1000).await);
        }
        nodes[4].group.initialize((1..=5).map(NodeId)).await.expect("founded");
        write(&nodes, 0).await;
        all_have(&nodes, 0).await;
        stop(&network, &mut nodes, NodeId(3 - ahead)).await;
        write(&nodes, 1).await;
        all_have(&nodes, 1).await;
        for node in nodes.drain(..) {
            node.stop(&network).await;
        }
        for (id, disk) in (1..=2).zip(&disks) {
            force(disk, NodeId(id), &[3, 4, 5].map(NodeId).into()).await;
            nodes.push(start(&network, disk, id, 1000).await);
        }
        write(&nodes, 2).await;
        all_have(&nodes, 2).await;
        assert!(nodes.iter().all(|node| node.lines() == [0, 1, 99, 2].map(|number| line(number).0)));
    }
}

/// The panic of openraft's issue 2116.
#[tokio::test(start_paused = true)]
async fn a_snapshot_does_not_overtake_heartbeats_that_wait_for_an_earlier_one() {
    let (network, disks, nodes) = three(24, 1000).await;
    let [leader, slow, _] = roles(&nodes).await;
    let (leader, follower) = (group(&nodes, leader), group(&nodes, slow));
    network.attach(slow, None);
    let (vote, had) = (leader.metrics().vote, follower.checkpointer.applied_id());
    let snapshot_after = async |numbers| {
        for number in numbers {
            write(&nodes, number).await;
        }
        leader.save().await.expect("saved");
        let Snapshot::Promised(sender) = leader.checkpointer.checkpoint().snapshot else { panic!("a promise") };
        sender.file(leader.checkpointer.applied_id()).await.expect("a file")
    };
    let (earlier_meta, earlier) = snapshot_after(1..=1).await;
    for number in 2..=4 {
        write(&nodes, number).await;
    }
    let next = had.expect("an entry").index + 1;
    let entries = LogStore::new(leader.log.group(GROUP)).try_get_log_entries(next..next + 4).await.expect("read");
    let (meta, file) = snapshot_after(5..=5).await;
    let append = |vote, prev_log_id, entries| {
        let (raft, request) =
            (follower.raft().clone(), AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: had });
        tokio::spawn(async move { raft.append_entries(request).await })
    };
    append(vote, had, entries.clone()).await.expect("ended").expect("running").expect("appended");
    // Only heartbeats of a new term queue up.
    let vote = Vote::new_committed(vote.leader_id.term + 1, vote.leader_id.node_id);
    append(vote, had, Vec::new()).await.expect("ended").expect("running").expect("accepted");

    let is_first = AtomicBool::new(true);
    disks[slow.0 as usize - 1].set_sync_delay(Some(Arc::new(move |_| {
        Box::pin(sleep(Duration::from_millis(if is_first.swap(false, Ordering::Relaxed) { 100 } else { 0 })))
    })));
    let snapshot = SnapshotOf::<Types, _> { meta: earlier_meta, snapshot: Snapshot::Arrived(earlier) };
    let raft = follower.raft().clone();
    tokio::spawn(async move { raft.install_full_snapshot(vote, snapshot).await });
    for entry in &entries[1..] {
        sleep(Duration::from_millis(5)).await;
        append(vote, Some(entry.log_id), Vec::new());
    }
    sleep(Duration::from_millis(5)).await;
    let head = encode(&PieceHead { vote, meta, name: file.name(), length: file.length(), offset: 0 }).expect("a head");
    let body = [&(head.len() as u32).to_le_bytes()[..], &head, &file.read(0, 1 << 20).expect("all of it")].concat();
    take_piece(follower, body.into()).await.expect("installed");
    assert_eq!(follower.machine().0.lock().len(), 6);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_snapshot_is_rejected_and_built_again() {
    for damage in ["flipped", "truncated", "missing"] {
        let (network, disks, mut nodes) = three(25, 1000).await;
        let disk = |id: NodeId| &disks[id.0 as usize - 1];
        let [leader, behind, _] = roles(&nodes).await;
        stop(&network, &mut nodes, behind).await;
        for number in 1..=30 {
            write(&nodes, number).await;
        }
        let leading = group(&nodes, leader);
        // The second one purges what the first has saved.
        for _ in 0..2 {
            leading.save().await.expect("saved");
            sleep(Duration::from_secs(3)).await;
        }
        let Snapshot::Promised(sender) = leading.checkpointer.checkpoint().snapshot else { panic!("a promise") };
        let (meta, file) = sender.file(leading.checkpointer.applied_id()).await.expect("a file");
        let path = std::path::Path::new("/snapshots").join(file.name());
        let mut flipped = file.read(0, 1 << 20).expect("all of it");
        flipped[file.length() as usize - 12] ^= 4;
        let opened = disk(leader).open(&path, false).expect("it exists");
        let damaged = match damage {
            "flipped" => opened.write_at(0, &flipped),
            "truncated" => opened.set_length(20),
            _ => disk(leader).remove(&path),
        };
        damaged.expect("damaged");

        // As from an earlier release, which does not verify what it sends.
        let head =
            PieceHead { vote: leading.metrics().vote, meta, name: file.name(), length: file.length(), offset: 0 };
        let head = encode(&head).expect("a head");
        let body = [&(head.len() as u32).to_le_bytes()[..], &head, &flipped].concat();
        nodes.push(start(&network, disk(behind), behind.0, 1000).await);
        let refusal = take_piece(group(&nodes, behind), body.into()).await.expect_err("rejected");
        assert!(refusal.to_string().contains("checksum mismatch"), "{refusal}");

        all_have(&nodes, 30).await;
        sleep(Duration::from_secs(1)).await;
        assert!(disks.iter().all(|disk| disk.list("/snapshots".as_ref()).expect("listed").is_empty()), "{damage}");
    }
}

/// A follower without a network, and the request with a whole snapshot of the ten writes that it has missed.
async fn follower_and_snapshot(network: &SimulatedNetwork, nodes: &[Node]) -> (NodeId, PieceHead, Vec<u8>) {
    let [leader, behind, _] = roles(nodes).await;
    network.attach(behind, None);
    for number in 1..=10 {
        write(nodes, number).await;
    }
    let leader = group(nodes, leader);
    leader.save().await.expect("saved");
    let Snapshot::Promised(sender) = leader.checkpointer.checkpoint().snapshot else { panic!("a promise") };
    let (meta, file) = sender.file(leader.checkpointer.applied_id()).await.expect("a file");
    let head = PieceHead { vote: leader.metrics().vote, meta, name: file.name(), length: file.length(), offset: 0 };
    (behind, head, file.read(0, 1 << 20).expect("all of it"))
}

fn piece(head: &PieceHead, content: &[u8]) -> bytes::Bytes {
    let head = encode(head).expect("a head");
    [&(head.len() as u32).to_le_bytes()[..], &head, content].concat().into()
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_is_damaged_just_before_raft_accepts_it_is_installed() {
    let (network, disks, nodes) = three(27, 1000).await;
    let (behind, head, content) = follower_and_snapshot(&network, &nodes).await;
    let follower = group(&nodes, behind);
    let append = follower.append_gate().clone().read_owned().await;
    let damage = async {
        sleep(Duration::from_secs(1)).await;
        let path = std::path::Path::new("/snapshots").join(&head.name);
        disks[behind.0 as usize - 1].open(&path, false).expect("it exists").set_length(20).expect("truncated");
        drop(append);
    };
    let (taken, ()) = tokio::join!(take_piece(follower, piece(&head, &content)), damage);
    taken.expect("installed");
    assert_eq!(follower.checkpointer.applied_id(), head.meta.last_log_id);
    assert!(follower.machine().0.lock().len() >= 10);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_raft_refuses_blocks_no_checkpoint() {
    let (network, _disks, nodes) = three(28, 1000).await;
    let (behind, head, content) = follower_and_snapshot(&network, &nodes).await;
    let (follower, outdated) = (group(&nodes, behind), PieceHead { vote: Vote::new_committed(0, 0), ..head });
    take_piece(follower, piece(&outdated, &content)).await.expect("answered");
    assert!(follower.checkpointer.applied_id() < outdated.meta.last_log_id);
    tokio::time::timeout(Duration::from_secs(10), follower.save()).await.expect("not blocked").expect("saved");
}

#[tokio::test(start_paused = true)]
async fn only_a_rebuilt_follower_may_lose_entries_within_a_term() {
    for is_rebuilt in [true, false] {
        let (network, _disks, mut nodes) = three(26, 1000).await;
        let [leader, emptied, _] = roles(&nodes).await;
        let (term, empty) = (group(&nodes, leader).leading_term(), SimulatedDisk::new(7));
        stop(&network, &mut nodes, emptied).await;
        if is_rebuilt {
            let mark = group(&nodes, leader).rebuild_mark(emptied).await.expect("a mark");
            mark.store(&engine_on(&empty)).await.expect("stored");
        }
        write(&nodes, 1).await;
        nodes.push(start(&network, &empty, emptied.0, 1000).await);
        all_have(&nodes, 1).await;
        assert_eq!(group(&nodes, leader).leading_term() == term, is_rebuilt);
    }
}
