//! Snapshots of shards that come from other nodes: the file, and the shard that is built from its rows.

use super::{Corpus, Target, grown::grown_postcard, state::stored_shard};
use openraft::alias::SnapshotMetaOf;
use sojourn_consensus::{
    raft::{Loading, SnapshotFile, SnapshotReader, Types},
    shard::LoadingSessions,
};
use sojourn_core::Key;
use sojourn_proto::wire::{FORMAT_VERSION, encode, encode_container};
use sojourn_storage::env::{Disk, simulated::SimulatedDisk};
use std::{io, path::Path, sync::Arc};

pub const TARGETS: &[Target] =
    &[Target::new("snapshot", "a shard's snapshot, without its checksum", corpus, read).taking(8 << 20)];

/// Files with the rows of some sessions each.
fn corpus() -> Corpus {
    let (meta, records) = stored_shard();
    let shard = encode_container(FORMAT_VERSION, &meta).unwrap_or_default();
    let rows: Vec<_> = records.iter().map(|(key, record)| row(&head_key(key), &encode(record))).collect();
    let heads = grown_postcard::<SnapshotMetaOf<Types>>();
    let heads = heads.iter().filter_map(|head| postcard::to_vec(head).ok());
    let files = heads.zip(rows.chunks(8).cycle()).map(|(head, rows)| {
        let length = (head.len() as u32).to_le_bytes();
        [&length[..], &head, &row(&[1], &shard), &rows.concat(), &u32::MAX.to_le_bytes()].concat()
    });
    Corpus { inputs: files.collect(), words: &[] }
}

/// The key of a session's head, see `engine_rows` of `sojourn_consensus`.
fn head_key(key: &Key) -> Vec<u8> {
    [&[2], &key.position().to_be_bytes()[..], &key.namespace().0.to_be_bytes(), key.id()].concat()
}

fn row(key: &[u8], value: &[u8]) -> Vec<u8> {
    [&(key.len() as u32).to_le_bytes()[..], &(value.len() as u32).to_le_bytes(), key, value].concat()
}

fn read(input: &[u8]) -> bool {
    let Ok(file) = file(input) else { return false };
    let mut loading = LoadingSessions::default();
    let read = SnapshotReader::open(&file).and_then(|mut rows| {
        rows.each(&mut |key, value| if key < LoadingSessions::KEY_END { loading.take(key, value) } else { Ok(()) })
    });
    read.is_ok() && loading.complete().is_some()
}

fn file(input: &[u8]) -> io::Result<SnapshotFile> {
    let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::new(1));
    let path = Path::new("/snapshot");
    let file = disk.open(path, true)?;
    file.write_at(0, input)?;
    file.write_at(input.len() as u64, &crc32c::crc32c(input).to_le_bytes())?;
    SnapshotFile::open(&disk, path)
}
