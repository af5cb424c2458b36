//! Spreads the disk work of the engine's large files over time, because the log's syncs wait behind it.
//!
//! fjall syncs a table of 64 MiB once, at its end, and deletes it at once. Either stalls a disk for about 0.1 s. So a thread syncs
//! files while they grow, and shrinks deleted ones in steps. Durability depends on neither, and errors are left for fjall to meet.

use crate::log::GroupId;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io, mem,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

const TICK: Duration = Duration::from_millis(20);
const TICKS_PER_ROUND: u32 = 10;

/// A file is synced when it has grown by this much.
const SYNC_BYTES: u64 = 1 << 20;

/// By how much a deleted file shrinks in a tick.
const FREE_BYTES: u64 = 4 << 20;

/// How many files are kept open for that. Connections need file descriptors too.
const HELD_MAX: usize = 64;

/// For how long a file is kept open before it is deleted.
const HELD_FOR: Duration = Duration::from_secs(2);

/// Runs a thread while there is something to do.
pub(super) struct Upkeep {
    /// Releases a group's obsolete files. Returns whether the group needs no more attention.
    tidy: Box<dyn Fn(&Self, GroupId) -> bool + Send + Sync>,
    work: Mutex<Work>,
}

#[derive(Default)]
struct Work {
    is_running: bool,
    /// The directories of keyspaces, each with the token that its writers hold.
    watched: BTreeMap<PathBuf, (GroupId, Arc<()>)>,
    /// By inode.
    held: BTreeMap<u64, (Arc<File>, Instant)>,
}

impl Upkeep {
    pub fn new(tidy: impl Fn(&Self, GroupId) -> bool + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { tidy: Box::new(tidy), work: Mutex::default() })
    }

    /// Looks after a keyspace until the result is dropped and the compactions that follow have ended.
    pub fn watch(self: &Arc<Self>, group: GroupId, keyspace: &Path) -> Arc<()> {
        let mut work = self.work.lock();
        if !work.is_running {
            let this = self.clone();
            work.is_running = thread::Builder::new().name("engine-upkeep".into()).spawn(move || this.run()).is_ok();
        }
        work.watched.entry(keyspace.to_owned()).or_insert((group, Arc::default())).1.clone()
    }

    /// Opens the large files of a watched keyspace, so that deleting them does not free their space at once.
    pub fn hold(&self, keyspace: &Path) {
        for path in numbered_files(keyspace).into_iter().flat_map(BTreeMap::into_values) {
            let Some(large) = fs::metadata(&path).ok().filter(|file| file.len() > 2 * FREE_BYTES) else { continue };
            let mut work = self.work.lock();
            if work.is_running && work.held.len() < HELD_MAX {
                let file = File::options().write(true).open(path).ok();
                work.held.extend(file.map(|file| (large.ino(), (Arc::new(file), Instant::now()))));
            }
        }
    }

    /// Whether deleted files still take space.
    pub fn holds_deleted(&self) -> bool {
        self.work.lock().held.values().any(|(file, _)| is_deleted(file))
    }

    fn run(&self) {
        let (mut synced, mut quiet) = (BTreeMap::new(), Vec::new());
        loop {
            for _tick in 0..TICKS_PER_ROUND {
                thread::sleep(TICK);
                self.sync_growing(&mut synced);
                self.shrink_deleted();
            }
            let groups = Vec::from_iter(
                self.work.lock().watched.values().map(|(group, token)| (*group, Arc::strong_count(token))),
            );
            let now_quiet = groups.into_iter().filter(|(group, holders)| (self.tidy)(self, *group) && *holders == 1);
            // Twice in a row, because a compaction starts a moment after its write.
            let was_quiet = mem::replace(&mut quiet, now_quiet.map(|(group, _)| group).collect());
            let mut work = self.work.lock();
            work.watched.retain(|_, (group, token)| {
                Arc::strong_count(token) > 1 || !quiet.contains(group) || !was_quiet.contains(group)
            });
            work.is_running = !work.watched.is_empty() || !work.held.is_empty();
            if !work.is_running {
                return;
            }
        }
    }

    /// Only the newest files can be growing: that of a compaction, and those of the writes since it began.
    fn sync_growing(&self, synced: &mut BTreeMap<PathBuf, u64>) {
        let (keyspaces, before) = (Vec::from_iter(self.work.lock().watched.keys().cloned()), mem::take(synced));
        let newest =
            keyspaces.iter().flat_map(|it| numbered_files(it)).flat_map(|files| files.into_values().rev().take(3));
        for path in newest {
            let length = fs::metadata(&path).map_or(0, |file| file.len());
            let known = before.get(&path).copied().unwrap_or(length);
            let is_synced = length >= known + SYNC_BYTES && File::open(&path).and_then(|file| file.sync_data()).is_ok();
            synced.insert(path, if is_synced { length } else { known });
        }
    }

    fn shrink_deleted(&self) {
        let deleted = {
            let held = &mut self.work.lock().held;
            held.retain(|_, (file, since)| since.elapsed() < HELD_FOR || is_deleted(file));
            held.iter().find(|(_, (file, _))| is_deleted(file)).map(|(inode, (file, _))| (*inode, file.clone()))
        };
        if let Some((inode, file)) = deleted
            && !shrink(&file).is_ok_and(|left| left > 0)
        {
            self.work.lock().held.remove(&inode);
        }
    }
}

/// fjall deletes a file when its last reader is gone.
fn is_deleted(file: &File) -> bool {
    file.metadata().is_ok_and(|file| file.nlink() == 0)
}

/// Returns the remaining length. Without the sync, the file system would discard many steps together.
fn shrink(file: &File) -> io::Result<u64> {
    let left = file.metadata()?.len().saturating_sub(FREE_BYTES);
    file.set_len(left)?;
    file.sync_all().map(|()| left)
}

/// The tables and the blob files of a keyspace, by their numbers.
fn numbered_files(keyspace: &Path) -> [BTreeMap<u64, PathBuf>; 2] {
    ["tables", "blobs"].map(|kind| {
        let entries = fs::read_dir(keyspace.join(kind)).into_iter().flatten().flatten();
        entries.filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path()))).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_without_a_name_are_shrunk() {
        let keyspace = tempfile::tempdir().expect("a directory");
        let tables = keyspace.path().join("tables");
        fs::create_dir(&tables).expect("created");
        let files = ["1", "2", "3"].map(|name| File::create(tables.join(name)).expect("created"));
        files.iter().for_each(|file| file.set_len(3 * FREE_BYTES).expect("room"));
        fs::hard_link(tables.join("2"), keyspace.path().join("copy")).expect("linked");
        let upkeep = Upkeep::new(|_, _| true);
        upkeep.work.lock().is_running = true;
        upkeep.hold(keyspace.path());
        ["2", "3"].iter().for_each(|name| fs::remove_file(tables.join(name)).expect("removed"));
        for left in [2, 1, 0] {
            assert!(upkeep.holds_deleted());
            upkeep.shrink_deleted();
            assert_eq!(files.each_ref().map(|file| file.metadata().expect("open").len() / FREE_BYTES), [3, 3, left]);
        }
        assert!(!upkeep.holds_deleted());
    }

    #[test]
    fn a_growing_table_is_synced_after_each_mebibyte() {
        let keyspace = tempfile::tempdir().expect("a directory");
        fs::create_dir(keyspace.path().join("tables")).expect("created");
        let path = keyspace.path().join("tables/1");
        let (table, upkeep, mut synced) =
            (File::create(&path).expect("created"), Upkeep::new(|_, _| true), BTreeMap::new());
        upkeep.work.lock().is_running = true;
        let _watched = upkeep.watch(1, keyspace.path());
        let synced_halves = [0, 1, 2, 3, 5].map(|halves| {
            table.set_len(halves * SYNC_BYTES / 2).expect("room");
            upkeep.sync_growing(&mut synced);
            synced[&path] * 2 / SYNC_BYTES
        });
        assert_eq!(synced_halves, [0, 0, 2, 2, 5]);
    }
}
