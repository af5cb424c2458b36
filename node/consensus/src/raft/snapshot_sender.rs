//! Creates snapshot files for other replicas. A file is made from a consistent view of the engine when a replica
//! needs one, and kept while the replica may still ask for the rest of it.
//!
//! There is at most one file per group. An interrupted transfer finds the same file again and continues at its
//! offset. The file is removed when the last transfer is complete, or when the log was purged beyond it, so that the
//! entries after it are gone.

use super::{
    GroupParts,
    position::{POSITION_KEY, Position, index_of, position_of},
    snapshot_file::{SnapshotFile, SnapshotWriter, remove_if_present},
    types::LogId,
};
use parking_lot::Mutex;
use sojourn_storage::{
    engine::{Engine, View, blocking},
    env::Env,
    log::{GroupId, GroupLog, Pacer},
};
use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

/// The size of one piece in bytes.
pub const PIECE_BYTES: usize = 1 << 20;

/// See the module's documentation.
pub struct SnapshotSender {
    env: Env,
    engine: Arc<dyn Engine>,
    group: GroupId,
    log: GroupLog,
    pacer: Pacer,
    directory: PathBuf,
    /// The position of the file, set as soon as it is known.
    pinned: Mutex<Option<Position>>,
    /// The file that was begun last. Its writer stops when this is dropped.
    begun: Mutex<Option<Arc<Target>>>,
    /// Locked while the file is created or removed.
    file: tokio::sync::Mutex<Option<SnapshotFile>>,
    sending: AtomicUsize,
}

/// A file to write.
#[derive(Clone)]
struct Target {
    meta: Position,
    path: PathBuf,
}

fn prefix(group: GroupId) -> String {
    format!("group-{group:010}-")
}

/// A transfer in progress; see [`SnapshotSender::begin`].
pub struct Sending<'a>(&'a SnapshotSender);

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        self.0.sending.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The end of the key range that contains a group's rows.
const ALL: &[u8] = &[sojourn_storage::engine::KEY_FIRST_BYTE_MAX];

impl SnapshotSender {
    /// Removes the group's files that an earlier process left in the directory for snapshots.
    pub fn open(parts: &GroupParts) -> io::Result<Self> {
        let (env, group, directory) = (parts.env.clone(), parts.group, parts.snapshots.clone());
        env.disk.create_directory(&directory)?;
        for name in env.disk.list(&directory)?.iter().filter(|name| name.starts_with(&prefix(group))) {
            env.disk.remove(&directory.join(name))?;
        }
        let (engine, log) = (parts.engine.clone(), parts.log.group(group));
        let (pinned, begun, file) = Default::default();
        Ok(Self {
            env,
            engine,
            group,
            log,
            pacer: parts.log.pacer(),
            directory,
            pinned,
            begun,
            file,
            sending: AtomicUsize::new(0),
        })
    }

    /// Whether a transfer is in progress.
    pub fn is_sending(&self) -> bool {
        self.sending.load(Ordering::Relaxed) > 0
    }

    /// Marks a transfer as in progress until the result is dropped.
    pub fn begin(&self) -> Sending<'_> {
        self.sending.fetch_add(1, Ordering::Relaxed);
        Sending(self)
    }

    /// The position of the existing file, if the log still has all entries after it.
    pub fn pinned(&self) -> Option<Position> {
        let pinned = self.pinned.lock().clone()?;
        self.follows_on(&pinned).then_some(pinned)
    }

    fn follows_on(&self, meta: &Position) -> bool {
        let purged = self.log.state().purged.map_or(0, |(index, _)| index);
        index_of(meta) >= purged
    }

    /// A snapshot that covers at least the entry `at_least`: the existing file or a new one.
    pub async fn file(&self, at_least: Option<LogId>) -> io::Result<(Position, SnapshotFile)> {
        let mut file = self.file.lock().await;
        if let (Some(pinned), Some(file)) = (self.pinned(), &*file)
            && pinned.last_log_id >= at_least
        {
            return Ok((pinned, file.clone()));
        }
        self.remove(&mut file).await?;
        let (engine, group) = (self.engine.clone(), self.group);
        let view = blocking(&self.env, "snapshot-view", async move {
            let view = engine.view(group)?;
            Ok((position_of(&*view)?, view))
        });
        let (meta, view) = view.await?;
        *self.pinned.lock() = Some(meta.clone());
        let index = index_of(&meta);
        // The random part distinguishes files that two senders made for the same index, because their bytes may
        // differ.
        let name = format!("{}{index:020}-{:016x}.snapshot", prefix(self.group), self.env.random.next_u64());
        let target = Target { meta: meta.clone(), path: self.directory.join(name) };
        let target = Arc::downgrade(self.begun.lock().insert(Arc::new(target)));
        let written = write(self.env.clone(), self.pacer.clone(), target, view);
        let made = blocking(&self.env, "snapshot-write", written).await.inspect_err(|_| *self.pinned.lock() = None)?;
        *file = Some(made.clone());
        Ok((meta, made))
    }

    /// As much of a new file as [`Self::file`] has written so far.
    pub async fn unfinished_file(&self) -> Option<(Position, SnapshotFile)> {
        let (Target { meta, path }, disk) = (self.begun.lock().as_deref()?.clone(), self.env.disk.clone());
        let file = blocking(&self.env, "snapshot-send", async move { SnapshotFile::open(&disk, &path) }).await;
        Some((meta, file.ok()?))
    }

    /// Reads the piece of the file at `offset`. A corrupt file is discarded, so that the next attempt builds a new one.
    pub async fn piece(&self, file: &SnapshotFile, offset: u64) -> io::Result<Vec<u8>> {
        let piece = self.checked_piece(file, offset).await;
        if let Err(error) = &piece {
            tracing::warn!(group = self.group, %error, "discarding an unusable snapshot; it will be built again");
            let mut current = self.file.lock().await;
            if current.as_ref().is_some_and(|current| current.name() == file.name()) {
                self.remove(&mut current).await?;
            }
        }
        piece
    }

    /// Verifies the file before its last piece leaves. That also protects receivers of earlier releases, which stop on corruption.
    async fn checked_piece(&self, file: &SnapshotFile, offset: u64) -> io::Result<Vec<u8>> {
        let source = file.clone();
        let piece = blocking(&self.env, "snapshot-send", async move { source.read(offset, PIECE_BYTES) }).await?;
        if piece.len() < PIECE_BYTES || offset + piece.len() as u64 >= file.length() {
            file.verify(&self.env).await?;
        }
        Ok(piece)
    }

    /// Removes the file after a complete transfer, unless another transfer is in progress.
    pub async fn finish(&self, sending: Sending<'_>) -> io::Result<()> {
        drop(sending);
        self.drop_file().await.map(drop)
    }

    /// Removes the file unless a transfer is in progress. Returns whether it is gone.
    pub async fn drop_file(&self) -> io::Result<bool> {
        if self.is_sending() {
            return Ok(false);
        }
        self.remove(&mut *self.file.lock().await).await.map(|()| true)
    }

    /// Removes the file if it can no longer be used.
    pub async fn sweep(&self) -> io::Result<()> {
        let useless = self.pinned.lock().as_ref().is_some_and(|meta| !self.follows_on(meta));
        if useless && !self.is_sending() {
            self.remove(&mut *self.file.lock().await).await?;
        }
        Ok(())
    }

    async fn remove(&self, file: &mut Option<SnapshotFile>) -> io::Result<()> {
        *self.pinned.lock() = None;
        let Some(path) = self.begun.lock().take().map(|begun| begun.path.clone()) else { return Ok(()) };
        // Deleting a large file takes time.
        let (env, file) = (self.env.clone(), file.take());
        let removed = async move {
            match file {
                Some(file) => file.remove(&env).await,
                // Its transfer was cancelled while it was being written.
                None => remove_if_present(&*env.disk, &path),
            }
        };
        blocking(&self.env, "snapshot-remove", removed).await
    }
}

async fn write(env: Env, pacer: Pacer, target: Weak<Target>, view: Box<dyn View>) -> io::Result<SnapshotFile> {
    let Target { meta, path } = target.upgrade().as_deref().cloned().ok_or(io::ErrorKind::Interrupted)?;
    write_rows(&env, pacer, &path, &meta, &*view, || target.strong_count() > 0).await.inspect_err(|_| {
        // A partial file is useless, and the disk may be full because of it.
        let _gone = env.disk.remove(&path);
    })?;
    SnapshotFile::open(&env.disk, &path)
}

async fn write_rows(
    env: &Env,
    mut pacer: Pacer,
    path: &Path,
    meta: &Position,
    view: &dyn View,
    is_needed: impl Fn() -> bool,
) -> io::Result<()> {
    let file = env.disk.open(path, true)?;
    let mut writer = SnapshotWriter::begin(&*file, meta)?;
    // The position is in the head of the file, so its row is skipped.
    let mut from = vec![POSITION_KEY[0] + 1];

    while is_needed() {
        let mut stopped_at = None;
        let scanned = view.scan(&from, ALL, &mut |key, value| {
            if writer.wants_sync() {
                stopped_at = Some(key.to_vec());
                return Err(io::ErrorKind::Interrupted.into());
            }
            pacer.pass(key.len() + value.len());
            writer.put(key, value)
        });
        match stopped_at {
            Some(key) => from = key,
            None => {
                scanned?;
                return writer.finish().await;
            }
        }
        writer.sync().await?;
    }
    Err(io::ErrorKind::Interrupted.into())
}
