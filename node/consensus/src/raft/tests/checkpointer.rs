//! The engine always holds the state as of one index, whatever the disk does, and interrupted snapshots continue
//! where they stopped.

use super::{GROUP, Lines, VirtualEnv, line};
use crate::{
    peers::{Rpc, RpcOptions, simulated::SimulatedNetwork},
    raft::{
        GroupOptions, GroupParts, LogEntry, LogId, PieceHead, SnapshotFile, Types, Vote,
        checkpointer::{AnyCheckpointer, Checkpointer},
        position::{Position, index_of},
        snapshot::Snapshot,
        snapshot_receiver::SnapshotReceiver,
        snapshot_sender::PIECE_BYTES,
    },
};
use bytes::Bytes;
use futures::FutureExt;
use openraft::{
    EntryPayload,
    alias::LeaderIdOf,
    vote::{RaftLeaderId, RaftVote},
};
use sojourn_core::NodeId;
use sojourn_storage::{
    engine::{Engine, FileEngine, FjallEngine},
    env::{Env, RealEnv, simulate, simulated::SimulatedDisk, simulated_u64},
    log::{Log, LogOptions},
};
use std::{io, path::Path, sync::Arc, time::Duration};

fn options() -> GroupOptions {
    let unsaved_age_max = Duration::from_secs(1);
    GroupOptions { unsaved_bytes_max: 1 << 20, snapshot_entries: 100, unsaved_age_max, ..GroupOptions::default() }
}

async fn open(env: Env, engine: Arc<dyn Engine>, directory: &Path) -> io::Result<(Checkpointer<Lines>, Log)> {
    let log_options =
        LogOptions { segment_bytes: 256 << 10, log_bytes_max: 8 << 20, ..LogOptions::new(directory.join("log")) };
    let log = Log::open(&env, log_options, Arc::new(|_| {})).await.map_err(io::Error::other)?;
    let (node, snapshots) = (NodeId(1), directory.join("snapshots"));
    // Nobody is called, and the seed is left to the checkpointer.
    let rpc = Rpc::new(RealEnv::current(), Arc::new(SimulatedNetwork::default().node(node)), RpcOptions::default());
    let parts = GroupParts { node, group: GROUP, log, rpc, env, engine, snapshots, options: options() };
    Ok((Checkpointer::open(&parts, Arc::new(Lines::default())).await?, parts.log))
}

async fn open_simulated(disk: &SimulatedDisk) -> io::Result<(Checkpointer<Lines>, Log)> {
    let env = VirtualEnv::on(disk);
    let engine = Arc::new(FileEngine::open(env.disk.clone(), "/engine".as_ref())?);
    open(env, engine, "/".as_ref()).await
}

fn leader() -> LeaderIdOf<Types> {
    RaftLeaderId::new(1, 1)
}

fn entry(index: u64) -> LogEntry {
    let payload = EntryPayload::Normal(line(index));
    LogEntry { log_id: LogId::new(leader().to_committed(), index), payload }
}

#[tokio::test(start_paused = true)]
async fn a_crash_never_parts_an_index_from_its_data() {
    let (mut saves, mut lost) = (0, 0);
    for seed in 0..60 {
        simulate(seed);
        let mut disk = SimulatedDisk::new(seed);
        let (mut index, mut durable) = (0, 0);
        for _life in 0..4 {
            let (keeper, log) = open_simulated(&disk).await.expect("a keeper");
            let applied = index_of(&keeper.applied());
            let lines = keeper.machine().0.lock().clone();
            assert_eq!(lines, (1..=applied).map(|index| line(index).0).collect::<Vec<_>>(), "seed {seed}");
            assert!(durable <= applied, "seed {seed}: {durable} was said to be durable, {applied} is there");
            lost += index - applied;
            index = applied;
            disk.fail_sync(1 + simulated_u64().expect("a simulation") % 12);
            for _step in 0..30 {
                index += 1;
                keeper.apply(entry(index)).await.expect("applied");
                if simulated_u64().expect("a simulation").is_multiple_of(4) {
                    if keeper.save().await.is_err() {
                        break;
                    }
                    (durable, saves) = (index, saves + 1);
                    let named = keeper.checkpoint().meta.last_log_id.map(|id| id.index);
                    assert_eq!(named, Some(durable), "the log may go up to what is durable");
                }
            }
            drop((keeper, log));
            disk = disk.crash();
            disk.clear_faults();
        }
    }
    assert!(saves > 200 && lost > 200, "too little happened: {saves} saves, {lost} entries to apply again");
}

#[tokio::test(start_paused = true)]
async fn replicas_that_change_alike_write_at_different_times() {
    let mut due = Vec::new();
    for seed in 0..3 {
        simulate(seed);
        let (keeper, _log) = open_simulated(&SimulatedDisk::new(seed)).await.expect("a keeper");
        let mut index = 0;
        while keeper.wake.notified().now_or_never().is_none() {
            index += 1;
            keeper.apply(entry(index)).await.expect("applied");
            keeper.wake_if_due();
        }
        due.push(index);
    }
    due.sort_unstable();
    assert!(due[0] >= 70 && due[2] <= 130, "about their bound of 100: {due:?}");
    assert!(due.windows(2).all(|pair| pair[0] < pair[1]), "{due:?}");
}

/// Transfers a snapshot as `send` does, until `until` bytes have arrived. Returns how many bytes were sent.
async fn transfer(
    file: &SnapshotFile,
    meta: &Position,
    incoming: &mut SnapshotReceiver,
    until: u64,
) -> (u64, Option<SnapshotFile>) {
    let (mut offset, mut sent) = (None, 0);
    loop {
        let piece = match offset {
            None => Vec::new(),
            Some(offset) => file.read(offset, PIECE_BYTES).expect("a piece"),
        };
        let vote = Vote::from_leader_id(leader(), true);
        let head = PieceHead {
            vote,
            meta: meta.clone(),
            name: file.name(),
            length: file.length(),
            offset: offset.unwrap_or(0),
        };
        sent += piece.len() as u64;
        match incoming.take(&head, Bytes::from(piece)).await.expect("taken") {
            Ok(whole) => return (sent, Some(whole)),
            Err(next) if next >= until => return (sent, None),
            Err(next) => offset = Some(next),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_waits_for_room_until_there_is_some_or_the_replica_stops() {
    for stops in [false, true] {
        simulate(1);
        let (keeper, _log) = open_simulated(&SimulatedDisk::new(1)).await.expect("a keeper");
        keeper.apply(entry(1)).await.expect("applied");
        keeper.save().await.expect("saved");
        let Snapshot::Promised(outgoing) = keeper.snapshot().expect("a snapshot").snapshot else {
            panic!("no promise")
        };
        let (meta, file) = outgoing.file(None).await.expect("a file");
        let disk = SimulatedDisk::new(2);
        let (follower, log) = open_simulated(&disk).await.expect("a keeper");
        let mut incoming = SnapshotReceiver::new(VirtualEnv::on(&disk), log.pacer(), "/snapshots".into());
        let (_, whole) = transfer(&file, &meta, &mut incoming, u64::MAX).await;
        disk.set_capacity_bytes(disk.used_bytes());
        let mut installing = Box::pin(follower.install(&meta, Snapshot::Arrived(whole.expect("a whole snapshot"))));
        assert!(tokio::time::timeout(Duration::from_secs(600), &mut installing).await.is_err(), "it waits");
        if stops {
            follower.stop();
        }
        disk.set_capacity_bytes(u64::MAX);
        assert_eq!(installing.await.is_ok(), !stops);
        assert_eq!((index_of(&follower.applied()), log.is_open()), (u64::from(!stops), true));
    }
}

/// Bytes that cannot be compressed.
fn noise(number: u64) -> Vec<u8> {
    let mut word = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let words = (0..1024).map(|_| {
        word ^= word << 13;
        word ^= word >> 7;
        word ^= word << 17;
        word.to_le_bytes()
    });
    words.flatten().collect()
}

/// A key beyond those that a restart loads.
fn row_key(number: u64) -> Vec<u8> {
    [&[3], &number.to_be_bytes()[..]].concat()
}

async fn check_transfer(megabytes: u64) {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, there) = (directory.path().join("here"), directory.path().join("there"));
    let engine = Arc::new(FjallEngine::open(&here.join("engine"), Default::default()).expect("an engine"));
    let (keeper, _log) = open(RealEnv::current(), engine.clone(), &here).await.expect("a keeper");
    let count = megabytes * 128;
    for batch in 0..count / 128 {
        let rows = (batch * 128..(batch + 1) * 128).map(|number| (row_key(number), Some(noise(number))));
        engine.write(GROUP, rows.collect()).await.expect("written");
    }
    keeper.apply(entry(1)).await.expect("applied");
    keeper.save().await.expect("saved");
    let promise = keeper.snapshot().expect("a snapshot");
    let Snapshot::Promised(outgoing) = &promise.snapshot else { panic!("not promised") };
    let at_least = promise.meta.last_log_id;
    let resident = sojourn_storage::env::memory_bytes();

    let env = RealEnv::current();
    let other: Arc<dyn Engine> =
        Arc::new(FjallEngine::open(&there.join("engine"), Default::default()).expect("an engine"));
    let (follower, other_log) = open(env.clone(), other.clone(), &there).await.expect("a keeper");
    let mut incoming = SnapshotReceiver::new(env, other_log.pacer(), there.join("snapshots"));
    let sending = outgoing.begin();
    let (meta, file) = outgoing.file(at_least).await.expect("a file");
    let until = file.length() * 6 / 10;
    let (first, none) = transfer(&file, &meta, &mut incoming, until).await;
    assert!(none.is_none() && keeper.holds_log(), "the log is kept for the follower");
    drop((sending, file));
    assert!(!keeper.holds_log());

    // More entries are applied in the meantime, but the transfer continues with the same file.
    keeper.apply(entry(2)).await.expect("applied");
    keeper.save().await.expect("saved");
    assert_eq!(keeper.snapshot().expect("a snapshot").meta, meta);
    assert_eq!(keeper.checkpoint().meta.last_log_id.map(|id| id.index), Some(2));
    let sending = outgoing.begin();
    let (again, file) = outgoing.file(at_least).await.expect("a file");
    assert_eq!(again, meta);
    let (second, whole) = transfer(&file, &meta, &mut incoming, u64::MAX).await;
    assert_eq!(first + second, file.length(), "nothing was sent twice");
    let whole = whole.expect("a whole snapshot");
    follower.install(&meta, Snapshot::Arrived(whole.clone())).await.expect("installed");
    incoming.remove(whole).await.expect("removed");
    outgoing.finish(sending).await.expect("finished");
    let grown = sojourn_storage::env::memory_bytes().saturating_sub(resident);

    assert_eq!(follower.applied_id().map(|id| id.index), Some(1));
    assert_eq!(*follower.machine().0.lock(), [line(1).0]);
    let mut number = 0;
    let mut check = |key: &[u8], value: &[u8]| {
        assert_eq!((key, value), (&row_key(number)[..], &noise(number)[..]));
        number += 1;
        Ok(())
    };
    other.view(GROUP).expect("a view").scan(&[3], &[4], &mut check).expect("a scan");
    assert_eq!(number, count);
    for place in [&here, &there] {
        let left = std::fs::read_dir(place.join("snapshots")).expect("a directory").count();
        assert_eq!(left, 0, "no more is kept than needed");
    }
    // The block caches of both engines are allowed in addition to the buffers.
    let allowed = (16 + 2 * 16) << 20;
    assert!(megabytes < 256 || grown < allowed, "{grown} bytes more are resident");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_was_cut_goes_on_at_its_offset() {
    check_transfer(24).await;
}

/// Run with `cargo test --release -p sojourn-consensus --lib a_gibibyte -- --ignored`. It has to be alone in its
/// process, because it measures the process's memory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes a minute and 4 GiB of disk"]
async fn a_gibibyte_goes_over_in_bounded_memory() {
    check_transfer(1024).await;
}
