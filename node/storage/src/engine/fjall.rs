//! The storage engine of real nodes: fjall, a log-structured merge tree that stores large values separately.
//!
//! Changes of a group are ingested directly as sorted tables, bypassing fjall's journal and memtables. Such an
//! ingestion is atomic and durable, costs a fraction of single upserts, and leaves nothing to recover at a restart.
//!
//! Each group has its own keyspace, named after the group and a generation number. A replacement fills the next
//! generation and writes a marker row last. The highest generation with a marker is the group's content; all others
//! are leftovers and are deleted.
//!
//! fjall is maintained and offers the consistent view that snapshots are built from; sled has no such view and no
//! recent releases. fjall's threads run at normal priority: at a lower one, the engine would fall behind under a
//! lasting load until the log is full.
//!
//! fjall's background thread ends for good when a compaction fails, as it does on a full disk. Writes go on without it,
//! and space is never freed again. So the next write that finds room on the disk opens the database anew.

use super::{
    Engine, KEY_FIRST_BYTE_MAX, Replacement, Row, Rows, View, Visit,
    corruption::{checked, io_error},
    preflight,
    upkeep::Upkeep,
};
use crate::{env::CorruptionAlarm, log::GroupId};
use fjall::{
    AbstractTree, CompressionType, Database, Keyspace, KeyspaceCreateOptions, KvSeparationOptions, PersistMode,
    Readable, SeqNo, Snapshot,
    config::{BlockSizePolicy, CompressionPolicy},
};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Stores all groups in one fjall database.
#[derive(Clone)]
pub struct FjallEngine {
    inner: Arc<Inner>,
}

struct Inner {
    directory: PathBuf,
    alarm: CorruptionAlarm,
    state: Arc<Mutex<Files>>,
    upkeep: Arc<Upkeep>,
    /// The directories of generations that were replaced. fjall removes each once nothing uses it.
    replaced: Mutex<Vec<PathBuf>>,
}

enum Files {
    Open(Open),
    /// They could not be opened anew; the next call tries again.
    Shut,
    /// After [`Engine::close`].
    Closed,
}

struct Open {
    database: Database,
    groups: BTreeMap<GroupId, Generation>,
    /// Shared by everyone who uses the database at the moment.
    users: Arc<()>,
}

/// The database, for as long as one call or view uses it. It is not opened anew in the meantime.
struct InUse {
    database: Database,
    generation: Option<Generation>,
    _user: Arc<()>,
}

#[derive(Clone)]
struct Generation {
    number: u64,
    keyspace: Keyspace,
    /// Shared by its clones, so that it shows whether a view may need earlier versions of the tree.
    users: Arc<()>,
}

impl Generation {
    fn new(number: u64, keyspace: Keyspace) -> Self {
        Self { number, keyspace, users: Arc::default() }
    }
}

/// The row that is written last and marks a generation as complete.
const MARK: &[u8] = &[KEY_FIRST_BYTE_MAX];

/// The keyspace that belongs to no group: see [`delete`].
const LASTING: &str = "lasting";

/// Size of fjall's block cache. It is small because most cold sessions are read once and then stay in memory.
const CACHE_BYTES: u64 = 16 << 20;

/// The number of tables that stay open for reads, besides those being written. It is bounded because connections need
/// file descriptors too.
const CACHED_FILES_MAX: usize = 256;

/// How many bytes of a replacement's rows are buffered before they are written.
const GATHER_BYTES_MAX: usize = 4 << 20;

/// The free disk space that is certainly enough for a compaction: it rewrites a few tables of 64 MiB.
const COMPACTION_BYTES_MAX: u64 = 256 << 20;

/// The file that fjall locks. It refuses to open a database without it.
const LOCK_FILE: &str = "lock";

/// Values of at least this size are stored outside the tree, so that compaction does not rewrite them.
const APART_BYTES_MIN: u32 = 1024;

/// Rows are compressed in blocks of this size. Larger ones compress better, but a read decompresses a whole one.
const BLOCK_BYTES: u32 = 16 << 10;

fn name(group: GroupId, number: u64) -> String {
    format!("group-{group}-{number}")
}

fn parse(name: &str) -> Option<(GroupId, u64)> {
    let (group, number) = name.strip_prefix("group-")?.split_once('-')?;
    Some((group.parse().ok()?, number.parse().ok()?))
}

/// fjall stores these with a new keyspace. One of an earlier release keeps its own until its group is replaced.
fn options() -> KeyspaceCreateOptions {
    KeyspaceCreateOptions::default()
        .data_block_compression_policy(CompressionPolicy::all(CompressionType::Lz4))
        .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
        .with_kv_separation(Some(KvSeparationOptions::default().separation_threshold(APART_BYTES_MIN)))
}

impl FjallEngine {
    /// Opens the database in `directory`, creating it if missing. Corruption, now or later, raises `alarm`.
    ///
    /// # Errors
    /// fjall's error: another process uses the database, or it is damaged.
    pub fn open(directory: &Path, alarm: CorruptionAlarm) -> io::Result<Self> {
        let state = Arc::new(Mutex::new(Files::Open(checked(&alarm, || Open::at(directory))?)));
        let files = state.clone();
        let upkeep = Upkeep::new(move |upkeep, group| match &*files.lock() {
            Files::Open(open) => open.tidy(upkeep, group),
            Files::Shut | Files::Closed => true,
        });
        let (directory, replaced) = (directory.to_owned(), Mutex::default());
        Ok(Self { inner: Arc::new(Inner { directory, alarm, state, upkeep, replaced }) })
    }
}

impl Open {
    fn at(directory: &Path) -> fjall::Result<Self> {
        // Backups often leave lock files out.
        if directory.is_dir() {
            let lock =
                fs::OpenOptions::new().write(true).create(true).truncate(false).open(directory.join(LOCK_FILE))?;
            // Otherwise the files are in use, which fjall reports.
            if lock.try_lock().is_ok() {
                preflight::check(directory)?;
            }
        }
        let database = Database::builder(directory)
            .cache_size(CACHE_BYTES)
            .max_cached_files(Some(CACHED_FILES_MAX))
            .worker_threads(1)
            .open()?;
        let mut groups: BTreeMap<GroupId, Generation> = BTreeMap::new();
        let mut leftovers = Vec::new();
        for found in database.list_keyspace_names() {
            let Some((group, number)) = parse(&found) else { continue };
            let keyspace = database.keyspace(&found, options)?;
            let complete = keyspace.contains_key(MARK)?;
            let newest = groups.get(&group).is_none_or(|other| other.number < number);
            let loser = match (complete, newest) {
                (true, true) => groups.insert(group, Generation::new(number, keyspace)).map(|old| old.keyspace),
                (true, false) | (false, _) => Some(keyspace),
            };
            leftovers.extend(loser);
        }
        leftovers.into_iter().try_for_each(|keyspace| delete(&database, keyspace))?;
        Ok(Self { database, groups, users: Arc::default() })
    }

    /// Deletes the files that compactions have replaced. Returns whether none is left, and no compaction is running.
    ///
    /// fjall does that when it rotates a memtable, which ingestion never does, and else only after the next compaction. The caller's
    /// lock keeps new views from being opened meanwhile.
    fn tidy(&self, upkeep: &Upkeep, group: GroupId) -> bool {
        let is_idle = self.database.active_compactions() == 0;
        let Some(Generation { keyspace, users, .. }) = self.groups.get(&group) else { return true };
        if keyspace.tree.version_free_list_len() == 0 {
            return is_idle;
        }
        if Arc::strong_count(users) > 1 {
            return false;
        }
        upkeep.hold(keyspace.path());
        if let Err(error) = keyspace.tree.get_version_history_lock().maintenance(keyspace.path(), SeqNo::MAX) {
            tracing::warn!(group, %error, "cannot delete obsolete files of the storage engine");
        }
        is_idle
    }

    /// Whether fjall still compacts. It refuses to persist its journal once its background thread has ended.
    fn compacts(&self) -> bool {
        !matches!(self.database.persist(PersistMode::Buffer), Err(::fjall::Error::Poisoned))
    }
}

impl Drop for Inner {
    /// The upkeep may go on for a moment, and must not keep the directory locked.
    fn drop(&mut self) {
        *self.state.lock() = Files::Closed;
    }
}

impl Inner {
    /// The database and the group's current generation.
    fn look(&self, group: GroupId) -> io::Result<InUse> {
        let mut state = self.state.lock();
        if let Files::Shut = *state {
            *state = Files::Open(checked(&self.alarm, || Open::at(&self.directory))?);
        }
        let Files::Open(Open { database, groups, users }) = &*state else {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the storage engine is closed"));
        };
        Ok(InUse { database: database.clone(), generation: groups.get(&group).cloned(), _user: users.clone() })
    }

    /// Opens the database anew if fjall no longer compacts, provided that nobody uses it and the disk has room again.
    fn revive(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        let Files::Open(open) = &*state else { return Ok(()) };
        if open.compacts() || Arc::strong_count(&open.users) > 1 {
            return Ok(());
        }
        let disk = rustix::fs::statvfs(&self.directory)?;
        let needed = open.database.disk_space().map_err(io_error)?.min(COMPACTION_BYTES_MAX);
        if disk.f_bavail.saturating_mul(disk.f_frsize) < needed {
            return Ok(());
        }
        // The old files have to be closed first.
        *state = Files::Shut;
        *state = Files::Open(checked(&self.alarm, || Open::at(&self.directory))?);
        tracing::info!("reopened the storage engine to resume compaction, which had stopped, probably on a full disk");
        Ok(())
    }

    /// Makes `generation` the current one of the group. Returns the previous one.
    fn take_over(&self, group: GroupId, generation: Generation) -> Option<Generation> {
        match &mut *self.state.lock() {
            Files::Open(open) => open.groups.insert(group, generation),
            Files::Shut | Files::Closed => None,
        }
    }

    /// Writes sorted rows atomically.
    fn write(&self, group: GroupId, rows: impl Iterator<Item = Row>) -> io::Result<()> {
        self.revive()?;
        let used = self.look(group)?;
        let (generation, mark) = match &used.generation {
            Some(generation) => (generation.clone(), None),
            None => (create(&used.database, group, 0)?, Some((MARK.to_vec(), Some(Vec::new())))),
        };
        let _watched = self.upkeep.watch(group, generation.keyspace.path());
        ingest(&generation.keyspace, rows.chain(mark))?;
        self.take_over(group, generation);
        Ok(())
    }
}

fn create(database: &Database, group: GroupId, number: u64) -> io::Result<Generation> {
    let keyspace = database.keyspace(&name(group, number), options).map_err(io_error)?;
    Ok(Generation::new(number, keyspace))
}

/// Deletes a keyspace, and then writes a row to one that stays.
///
/// When fjall opens a database, it goes on from the highest sequence number in its keyspaces without looking at its own table of
/// them, and uses the ids of deleted keyspaces again. If a deletion was the last thing written, its tombstone is later than the
/// entry of the next keyspace with that id and hides it, and the start after that deletes its files.
fn delete(database: &Database, keyspace: Keyspace) -> io::Result<()> {
    let lasting = database.keyspace(LASTING, KeyspaceCreateOptions::default).map_err(io_error)?;
    database.delete_keyspace(keyspace).map_err(io_error)?;
    ingest(&lasting, [(MARK.to_vec(), Some(Vec::new()))])
}

/// Writes sorted rows atomically.
fn ingest(keyspace: &Keyspace, rows: impl IntoIterator<Item = Row>) -> io::Result<()> {
    let mut ingestion = keyspace.start_ingestion().map_err(io_error)?;
    for (key, value) in rows {
        match value {
            Some(value) => ingestion.write(key, value),
            None => ingestion.write_tombstone(key),
        }
        .map_err(io_error)?;
    }
    ingestion.finish().map_err(io_error)
}

impl Engine for FjallEngine {
    fn write(&self, group: GroupId, mut rows: Vec<Row>) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            rows.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
            self.inner.write(group, rows.into_iter())
        })
    }

    fn write_in_order<'a>(&'a self, group: GroupId, rows: Rows<'a>) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move { self.inner.write(group, rows) })
    }

    fn read(&self, group: GroupId, keys: &[Vec<u8>]) -> io::Result<Vec<Option<Vec<u8>>>> {
        let used = self.inner.look(group)?;
        let Some(Generation { keyspace, .. }) = &used.generation else { return Ok(vec![None; keys.len()]) };
        let read = |key| Ok(keyspace.get(key)?.map(|value| value.to_vec()));
        checked(&self.inner.alarm, || keys.iter().map(read).collect())
    }

    fn view(&self, group: GroupId) -> io::Result<Box<dyn View>> {
        let used = self.inner.look(group)?;
        Ok(Box::new(FjallView { snapshot: used.database.snapshot(), used, alarm: self.inner.alarm.clone() }))
    }

    fn replace(&self, group: GroupId) -> io::Result<Box<dyn Replacement>> {
        let used = self.inner.look(group)?;
        let number = used.generation.as_ref().map_or(0, |generation| generation.number) + 1;
        let leftover = create(&used.database, group, number)?;
        // An abandoned replacement may have left rows under this number.
        delete(&used.database, leftover.keyspace)?;
        let generation = Some(create(&used.database, group, number)?);
        let inner = self.inner.clone();
        Ok(Box::new(FjallReplacement { inner, used, group, generation, rows: Vec::new(), bytes: 0 }))
    }

    fn stored_bytes(&self, group: GroupId) -> u64 {
        let Ok(used) = self.inner.look(group) else { return 0 };
        used.generation.as_ref().map_or(0, |generation| generation.keyspace.disk_space())
    }

    fn has_remains(&self) -> bool {
        let mut replaced = self.inner.replaced.lock();
        replaced.retain(|directory| directory.exists());
        !replaced.is_empty() || self.inner.upkeep.holds_deleted()
    }

    fn close(&self) {
        *self.inner.state.lock() = Files::Closed;
    }
}

struct FjallView {
    snapshot: Snapshot,
    used: InUse,
    alarm: CorruptionAlarm,
}

impl View for FjallView {
    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        let Some(Generation { keyspace, .. }) = &self.used.generation else { return Ok(()) };
        let mut rows = checked(&self.alarm, || Ok(self.snapshot.range(keyspace, from..to)))?;
        while let Some((key, value)) = checked(&self.alarm, || rows.next().map(fjall::Guard::into_inner).transpose())? {
            visit(&key, &value)?;
        }
        Ok(())
    }
}

struct FjallReplacement {
    inner: Arc<Inner>,
    used: InUse,
    group: GroupId,
    /// What is filled; `None` once it is committed.
    generation: Option<Generation>,
    rows: Vec<Row>,
    bytes: usize,
}

impl FjallReplacement {
    fn flush(&mut self) -> io::Result<()> {
        self.bytes = 0;
        let rows = std::mem::take(&mut self.rows);
        let Some(Generation { keyspace, .. }) = &self.generation else { return Ok(()) };
        let _watched = self.inner.upkeep.watch(self.group, keyspace.path());
        ingest(keyspace, rows)
    }

    fn commit(&mut self) -> io::Result<()> {
        self.rows.push((MARK.to_vec(), Some(Vec::new())));
        self.flush()?;
        let Some(generation) = self.generation.take() else { return Ok(()) };
        let Some(old) = self.inner.take_over(self.group, generation) else { return Ok(()) };
        self.inner.replaced.lock().push(old.keyspace.path().to_owned());
        self.inner.upkeep.hold(old.keyspace.path());
        delete(&self.used.database, old.keyspace)
    }
}

impl Replacement for FjallReplacement {
    fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.bytes += key.len() + value.len();
        self.rows.push((key.to_vec(), Some(value.to_vec())));
        if self.bytes >= GATHER_BYTES_MAX { self.flush() } else { Ok(()) }
    }

    fn commit(mut self: Box<Self>) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move { Self::commit(&mut self) })
    }
}

impl Drop for FjallReplacement {
    fn drop(&mut self) {
        if let Some(given_up) = self.generation.take()
            && let Err(error) = delete(&self.used.database, given_up.keyspace)
        {
            tracing::warn!(%error, "cannot delete the data of an aborted shard rewrite or snapshot install; it will be \
                                    deleted at the next start");
        }
    }
}

#[cfg(test)]
mod tests;
