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
};
use crate::{env::CorruptionAlarm, log::GroupId};
use fjall::{Database, Keyspace, KeyspaceCreateOptions, KvSeparationOptions, PersistMode, Readable, Snapshot};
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
    state: Mutex<Files>,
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

fn name(group: GroupId, number: u64) -> String {
    format!("group-{group}-{number}")
}

fn parse(name: &str) -> Option<(GroupId, u64)> {
    let (group, number) = name.strip_prefix("group-")?.split_once('-')?;
    Some((group.parse().ok()?, number.parse().ok()?))
}

fn options() -> KeyspaceCreateOptions {
    KeyspaceCreateOptions::default()
        .with_kv_separation(Some(KvSeparationOptions::default().separation_threshold(APART_BYTES_MIN)))
}

impl FjallEngine {
    /// Opens the database in `directory`, creating it if missing. Corruption, now or later, raises `alarm`.
    ///
    /// # Errors
    /// fjall's error: another process uses the database, or it is damaged.
    pub fn open(directory: &Path, alarm: CorruptionAlarm) -> io::Result<Self> {
        let state = Mutex::new(Files::Open(checked(&alarm, || Open::at(directory))?));
        let (directory, replaced) = (directory.to_owned(), Mutex::default());
        Ok(Self { inner: Arc::new(Inner { directory, alarm, state, replaced }) })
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
                (true, true) => groups.insert(group, Generation { number, keyspace }).map(|old| old.keyspace),
                (true, false) | (false, _) => Some(keyspace),
            };
            leftovers.extend(loser);
        }
        leftovers.into_iter().try_for_each(|keyspace| delete(&database, keyspace))?;
        Ok(Self { database, groups, users: Arc::default() })
    }

    /// Whether fjall still compacts. It refuses to persist its journal once its background thread has ended.
    fn compacts(&self) -> bool {
        !matches!(self.database.persist(PersistMode::Buffer), Err(::fjall::Error::Poisoned))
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
        ingest(&generation.keyspace, rows.chain(mark))?;
        self.take_over(group, generation);
        Ok(())
    }
}

fn create(database: &Database, group: GroupId, number: u64) -> io::Result<Generation> {
    let keyspace = database.keyspace(&name(group, number), options).map_err(io_error)?;
    Ok(Generation { number, keyspace })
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
        !replaced.is_empty()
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
        self.generation.as_ref().map_or(Ok(()), |generation| ingest(&generation.keyspace, rows))
    }

    fn commit(&mut self) -> io::Result<()> {
        self.rows.push((MARK.to_vec(), Some(Vec::new())));
        self.flush()?;
        let Some(generation) = self.generation.take() else { return Ok(()) };
        let old = self.inner.take_over(self.group, generation);
        self.inner.replaced.lock().extend(old.iter().map(|old| old.keyspace.path().to_owned()));
        old.map_or(Ok(()), |old| delete(&self.used.database, old.keyspace))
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
mod tests {
    use super::*;
    use futures::executor::block_on;
    use std::{
        thread::sleep,
        time::{Duration, Instant},
    };

    const GROUP: GroupId = 3;

    fn write(engine: &FjallEngine, number: u32) {
        let rows = (0..50_u32).map(|row| (row.to_be_bytes().to_vec(), Some(number.to_be_bytes().to_vec())));
        block_on(engine.write(GROUP, rows.collect())).expect("written");
    }

    fn compacts(engine: &FjallEngine) -> bool {
        matches!(&*engine.inner.state.lock(), Files::Open(open) if open.compacts())
    }

    fn tables(engine: &FjallEngine) -> usize {
        engine.inner.look(GROUP).expect("open").generation.expect("written").keyspace.table_count()
    }

    fn until(what: &str, mut holds: impl FnMut() -> bool) {
        let began = Instant::now();
        while !holds() {
            assert!(began.elapsed() < Duration::from_secs(60), "{what}");
            sleep(Duration::from_millis(5));
        }
    }

    #[test]
    fn it_compacts_again_after_a_compaction_has_failed() {
        let directory = tempfile::tempdir().expect("a directory");
        let engine = FjallEngine::open(directory.path(), CorruptionAlarm::default()).expect("an engine");
        // The first table is moved to the last level; the fourth one after it starts a compaction.
        write(&engine, 0);
        let unmoved = || engine.inner.look(GROUP).expect("open").generation.expect("written").keyspace.l0_table_count();
        until("the first table is moved", || unmoved() == 0);
        (1..4).for_each(|number| write(&engine, number));
        let keyspaces = fs::read_dir(directory.path().join("keyspaces")).expect("keyspaces");
        let tables_in = keyspaces.map(|entry| entry.expect("an entry").path().join("tables"));
        let tables_in = tables_in.filter(|path| path.read_dir().is_ok_and(|mut files| files.next().is_some()));
        let tables_in = tables_in.last().expect("the group's tables");
        // What has the name of a compaction's new table makes it fail, as a full disk does.
        let names =
            tables_in.read_dir().expect("tables").filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let last: u32 = names.filter_map(|name| name.parse().ok()).max().expect("a number");
        let obstacles: Vec<PathBuf> = (last + 2..last + 9).map(|next| tables_in.join(next.to_string())).collect();
        obstacles.iter().for_each(|path| fs::create_dir(path).expect("created"));
        write(&engine, 4);
        until("a compaction fails", || !compacts(&engine));
        obstacles.iter().for_each(|path| fs::remove_dir(path).expect("removed"));

        let view = engine.view(GROUP).expect("a view");
        write(&engine, 5);
        assert!(!compacts(&engine), "a view is in use");
        drop(view);
        (6..60).for_each(|number| write(&engine, number));
        assert!(compacts(&engine));
        until("tables are merged", || tables(&engine) < 10);
        let read = engine.read(GROUP, &[7_u32.to_be_bytes().to_vec()]).expect("read");
        assert_eq!(read, [Some(59_u32.to_be_bytes().to_vec())]);
    }

    #[test]
    fn a_replacement_outlasts_restarts_after_one_was_given_up() {
        let directory = tempfile::tempdir().expect("a directory");
        let run = |work: &dyn Fn(&FjallEngine)| {
            let engine = FjallEngine::open(directory.path(), CorruptionAlarm::default()).expect("an engine");
            work(&engine);
            engine.close();
        };
        let begin = |engine: &FjallEngine| {
            let mut replacement = engine.replace(GROUP).expect("a replacement");
            replacement.put(b"key", b"installed").expect("written");
            replacement
        };
        run(&|engine| {
            write(engine, 1);
            (0..3).for_each(|_attempt| drop(begin(engine)));
        });
        run(&|engine| block_on(begin(engine).commit()).expect("committed"));
        run(&|engine| assert_eq!(engine.read(GROUP, &[b"key".to_vec()]).expect("read"), [Some(b"installed".to_vec())]));
    }

    #[test]
    fn a_directory_without_its_lock_file_opens() {
        let directory = tempfile::tempdir().expect("a directory");
        let engine = FjallEngine::open(directory.path(), CorruptionAlarm::default()).expect("an engine");
        write(&engine, 1);
        engine.close();
        fs::remove_file(directory.path().join(LOCK_FILE)).expect("a lock file");
        let engine = FjallEngine::open(directory.path(), CorruptionAlarm::default()).expect("the data is whole");
        assert_eq!(tables(&engine), 1);
    }
}
