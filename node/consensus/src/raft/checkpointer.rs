//! Keeps a group's state machine and its storage engine in step: loads the state machine from the engine at start,
//! writes its changes to the engine in the background, and knows up to which index the log may be purged.
//!
//! Each write contains all changes up to one applied index, that index, and the membership. So the engine always
//! holds the state as of exactly one index, whatever happens during a write.
//!
//! What openraft is given as a snapshot only states how far the engine has got, so that it purges the log up to
//! there. The actual snapshot file is created when a replica needs one, and the log after it is kept while the file
//! is sent.

use super::{
    GroupOptions, GroupParts,
    append_pacing::AppendPacing,
    position::{PAST_KEY, POSITION_KEY, Position, decode_position, encode_position, index_of},
    replica_tombstone::ReplicaTombstone,
    snapshot::Snapshot,
    snapshot_file::{SnapshotFile, SnapshotReader},
    snapshot_sender::SnapshotSender,
    state_machine::{Loading, Machine},
    types::{Applied, LogEntry, LogId, StoredMembership, Types, decode, encode, malformed},
};
use futures::future::BoxFuture;
use openraft::{EntryPayload, alias::SnapshotOf};
use parking_lot::Mutex;
use sojourn_core::{Bug, NodeId};
use sojourn_storage::{
    engine::{Engine, KEY_FIRST_BYTE_MAX, Replacement, blocking},
    env::{Env, tasks::halt},
    log::{GroupId, GroupLog, Pacer},
};
use std::{
    io, iter,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::{Notify, OwnedMutexGuard};

/// How long to wait before retrying a write that failed because the disk was full.
pub(super) const NO_ROOM_PAUSE: Duration = Duration::from_secs(1);

/// The longest pause before a snapshot is installed again. Each try takes what room there is from everybody else for a while.
const INSTALL_PAUSE_MAX: Duration = Duration::from_secs(16);

/// Before each write, a replica draws at random what share of the limits (in thousandths) it waits for. All replicas
/// of a group have the same changes, so otherwise they would all write at the same time and no quorum would have an
/// idle disk.
const PATIENCE: std::ops::RangeInclusive<u32> = 700..=1300;

/// When the unwritten changes exceed the limit this many times, applying entries waits for the engine.
const BEHIND_TIMES_MAX: u64 = 8;

/// How many times as long as a small group the largest ones let their changes wait.
const AGES_MAX: u64 = 10;

/// See the module's documentation.
pub(super) struct Checkpointer<M: Machine> {
    env: Env,
    engine: Arc<dyn Engine>,
    group: GroupId,
    log: GroupLog,
    pacer: Pacer,
    options: GroupOptions,
    machine: Arc<M>,
    outgoing: Arc<SnapshotSender>,
    node: NodeId,
    /// Is told about changes of the group's voters.
    pub pace: Arc<AppendPacing>,
    // The state machine changes only together with its position, under this lock.
    position: Mutex<Position>,
    durable: Mutex<Position>,
    tombstone: Mutex<ReplicaTombstone>,
    /// Locked while the engine's rows of this group are written.
    writing: Arc<tokio::sync::Mutex<()>>,
    /// The snapshot that Raft is about to install.
    staged: Mutex<Option<Staged<M>>>,
    /// Triggered when enough has changed for a write.
    pub wake: Arc<Notify>,
    /// The share of the limits that the next write waits for, in thousandths.
    patience: AtomicU32,
    /// The size of the group's rows in the engine after the last write.
    stored_bytes: AtomicU64,
    /// Signals that a write has ended, successfully or not.
    written: Notify,
    failing: AtomicBool,
    stopping: AtomicBool,
}

/// A snapshot whose rows are loaded and written, so that installing it reads no file.
struct Staged<M: Machine> {
    name: String,
    replacement: Box<dyn Replacement>,
    loaded: <M::Loading as Loading>::Loaded,
    /// Last, so that it is released after an abandoned replacement has been dropped.
    writing: OwnedMutexGuard<()>,
}

impl<M: Machine> Checkpointer<M> {
    /// Loads the group's state from the engine into `machine`.
    pub async fn open(parts: &GroupParts, machine: Arc<M>) -> io::Result<Self> {
        let GroupParts { node, group, ref log, ref env, ref engine, ref options, .. } = *parts;
        let (from, mut loading) = (engine.clone(), machine.loading());
        let work = async move {
            let view = from.view(group)?;
            let (mut position, mut past) = (Position::default(), ReplicaTombstone::default());
            view.scan(&[], M::Loading::KEY_END, &mut |key, value| {
                match key {
                    POSITION_KEY => position = decode_position(value)?,
                    PAST_KEY => past = decode(value)?,
                    _ => loading.take(key, value)?,
                }
                Ok(())
            })?;
            Ok((position, past, loading.complete()))
        };
        let (position, past, loading) = blocking(env, "engine-load", work).await?;
        machine.adopt(index_of(&position), loading, Box::pin(std::future::ready(Ok(())))).await?;
        let outgoing = SnapshotSender::open(parts)?;
        let pace = Arc::new(AppendPacing::default());
        pace.learn(node.0, group, &position.last_membership);
        Ok(Self {
            patience: patience(env).into(),
            env: env.clone(),
            engine: engine.clone(),
            group,
            log: log.group(group),
            pacer: log.pacer(),
            options: options.clone(),
            machine,
            outgoing: Arc::new(outgoing),
            node,
            pace,
            position: Mutex::new(position.clone()),
            durable: Mutex::new(position),
            tombstone: past.into(),
            writing: Arc::default(),
            staged: Mutex::default(),
            wake: Arc::default(),
            stored_bytes: 0.into(),
            written: Notify::new(),
            failing: false.into(),
            stopping: false.into(),
        })
    }

    pub fn machine(&self) -> &Arc<M> {
        &self.machine
    }

    /// How long the changes of a small group may wait until the next write.
    pub fn age_max(&self) -> Duration {
        self.options.unsaved_age_max * self.patience.load(Relaxed) / 1000
    }

    /// Whether changes that have waited so many times [`Self::age_max`] should wait once more.
    ///
    /// After every fourth write, however small, the engine merges what it got with up to 256 MiB of the group's rows. At a fixed
    /// interval, a large group would spend more on that than on its requests. Compression makes a merge no cheaper, so the size on
    /// disk counts only where it is the larger one.
    pub fn may_postpone(&self, ages: u64) -> bool {
        let bytes = self.machine.uncompressed_bytes().max(self.stored_bytes.load(Relaxed));
        let ages_max = (bytes / self.options.stored_bytes_per_age).min(AGES_MAX);
        ages < ages_max && !self.failing.load(Relaxed)
    }

    /// The id of the last applied entry.
    pub fn applied_id(&self) -> Option<LogId> {
        self.position.lock().last_log_id
    }

    /// The id of the last entry that the engine has.
    pub fn durable_id(&self) -> Option<LogId> {
        self.durable.lock().last_log_id
    }

    pub async fn apply(&self, entry: LogEntry) -> io::Result<Applied> {
        self.let_engine_catch_up().await;
        let index = entry.log_id.index;
        let mut read = match entry.payload {
            EntryPayload::Normal(proposal) => {
                let unreadable = |error: &io::Error| {
                    halt(&format!("cannot read the committed entry {index} of group {}: {error}", self.group));
                };
                self.machine.read(&proposal).inspect_err(unreadable)?
            }
            EntryPayload::Blank => return Ok(self.advance(entry.log_id, None)),
            EntryPayload::Membership(membership) => {
                let membership = StoredMembership::new(Some(entry.log_id), membership);
                return Ok(self.advance(entry.log_id, Some(membership)));
            }
        };
        loop {
            self.machine.warm(&read).await?;
            let mut position = self.position.lock();
            match self.machine.apply(index, read) {
                Ok(applied) => {
                    position.last_log_id = Some(entry.log_id);
                    return Ok(applied);
                }
                Err(unapplied) => read = unapplied,
            }
        }
    }

    fn advance(&self, id: LogId, membership: Option<StoredMembership>) -> Applied {
        let mut position = self.position.lock();
        self.machine.pass(id.index);
        position.last_log_id = Some(id);
        if let Some(membership) = membership {
            self.pace.learn(self.node.0, self.group, &membership);
            position.last_membership = membership;
        }
        Applied::Nothing
    }

    /// Slows down applying so that unwritten changes cannot pile up in memory without limit. It does not wait while
    /// writes fail, for example because the disk is full: reads continue then, and the log refuses new writes when it
    /// has no space. Nor does it wait for a staged snapshot, which blocks writes until the entries before it are applied.
    async fn let_engine_catch_up(&self) {
        let bound = self.options.unsaved_bytes_max.saturating_mul(BEHIND_TIMES_MAX);
        while self.machine.unsaved_bytes() > bound && !self.failing.load(Relaxed) {
            let written = self.written.notified();
            if self.staged.lock().is_some() {
                return;
            }
            self.wake.notify_one();
            written.await;
        }
    }

    /// The tombstone of the replica that was on this node before this one.
    pub fn tombstone(&self) -> ReplicaTombstone {
        self.tombstone.lock().clone()
    }

    /// Durably stores a tombstone for this replica, which is about to be removed.
    pub async fn remember(&self, past: ReplicaTombstone) -> io::Result<()> {
        let _writing = self.writing.lock().await;
        let (engine, group, row) = (self.engine.clone(), self.group, encode(&past)?);
        let written = async move { engine.write(group, vec![(PAST_KEY.to_vec(), Some(row))]).await };
        blocking(&self.env, "engine-remember", written).await?;
        *self.tombstone.lock() = past;
        Ok(())
    }

    /// Removes everything that the engine has of the group except its [`ReplicaTombstone`]. The group must have
    /// stopped, so that nothing is written any more.
    pub async fn erase(&self) -> io::Result<()> {
        let _writing = self.writing.lock().await;
        *self.position.lock() = Position::default();
        *self.durable.lock() = Position::default();
        let (engine, group, past) = (self.engine.clone(), self.group, encode(&self.tombstone())?);
        let erased = async move {
            let mut replacement = engine.replace(group)?;
            replacement.put(PAST_KEY, &past)?;
            replacement.commit().await
        };
        blocking(&self.env, "engine-erase", erased).await
    }

    /// Writes the group's rows to new files, so that nothing is left of rows that were removed.
    pub async fn rewrite(&self) -> io::Result<()> {
        let _writing = self.writing.lock().await;
        let (engine, group) = (self.engine.clone(), self.group);
        let rewritten = async move {
            let mut replacement = engine.replace(group)?;
            engine.view(group)?.scan(&[], &[KEY_FIRST_BYTE_MAX], &mut |key, value| replacement.put(key, value))?;
            replacement.commit().await
        };
        blocking(&self.env, "engine-rewrite", rewritten).await
    }

    /// Deletes the snapshot that was made for another replica, unless it is being sent. Returns whether none is left.
    pub async fn drop_snapshot(&self) -> io::Result<bool> {
        self.outgoing.drop_file().await
    }

    /// Writes all changes since the last write.
    pub async fn save(&self) -> io::Result<()> {
        let _writing = self.writing.lock().await;
        let (position, unsaved) = {
            let position = self.position.lock();
            if position.last_log_id == self.durable.lock().last_log_id {
                return Ok(());
            }
            (position.clone(), self.machine.take_unsaved())
        };
        let (engine, group, meta) = (self.engine.clone(), self.group, position.clone());
        let apart = self.env.planted_bugs.has(Bug::AppliedApartFromData);
        let saved = blocking(&self.env, "engine-write", async move {
            let position = (POSITION_KEY.to_vec(), Some(encode_position(&meta)?));
            if apart {
                engine.write(group, vec![position]).await?;
                engine.write_in_order(group, unsaved.rows()?).await?;
            } else {
                engine.write_in_order(group, Box::new(iter::once(position).chain(unsaved.rows()?))).await?;
            }
            Ok(engine.stored_bytes(group))
        });
        let saved = saved.await.map(|stored_bytes| self.stored_bytes.store(stored_bytes, Relaxed));
        self.patience.store(patience(&self.env), Relaxed);
        self.machine.settle(saved.is_ok());
        self.failing.store(saved.is_err(), Relaxed);
        if saved.is_ok() {
            *self.durable.lock() = position;
        }
        self.written.notify_waiters();
        self.outgoing.sweep().await?;
        saved
    }

    /// The last index that could be purged if no entries were kept for slow followers; `None` if nothing can be
    /// purged. Groups share the segments of the log, so an idle group must not keep the entries of the others alive.
    pub fn purgeable(&self) -> Option<u64> {
        let durable = index_of(&self.safe().lock());
        let first = self.log.state().first_index?;
        (first <= durable && !self.holds_log()).then_some(durable)
    }

    /// The position up to which the log is not needed any more.
    fn safe(&self) -> &Mutex<Position> {
        if self.purges_ahead() { &self.position } else { &self.durable }
    }

    /// A planted bug: the log is purged before the engine has its content.
    pub fn purges_ahead(&self) -> bool {
        self.env.planted_bugs.has(Bug::PurgeAheadOfEngine)
    }

    fn promise(&self, meta: Position) -> SnapshotOf<Types, Snapshot> {
        SnapshotOf::<Types, Snapshot> { meta, snapshot: Snapshot::Promised(self.outgoing.clone()) }
    }

    /// Fails the log and with it the node.
    pub fn fail(&self, doing: &'static str, error: &io::Error) {
        self.log.fail(doing, error);
    }

    /// Gives up a snapshot that waits for room, because the replica stops.
    pub fn stop(&self) {
        self.stopping.store(true, Relaxed);
    }

    /// Reads a received snapshot before Raft sees it. A corrupt file can still be refused then, whereas Raft cannot do without a
    /// snapshot that it has accepted. Nothing is saved until [`Self::install`] or [`Self::unstage`].
    pub async fn stage(&self, meta: &Position, file: &SnapshotFile) -> io::Result<()> {
        self.with_room(|| async {
            // Raft ignores it otherwise.
            if self.applied_id() < meta.last_log_id {
                let staged = self.read_file(meta, file).await?;
                *self.staged.lock() = Some(staged);
                self.written.notify_waiters();
            }
            Ok(())
        })
        .await
    }

    /// Drops a staged snapshot that Raft has not installed.
    pub fn unstage(&self) {
        let _abandoned = self.staged.lock().take();
    }

    /// Replaces the state machine and the engine's rows with a received snapshot.
    pub async fn install(&self, meta: &Position, snapshot: Snapshot) -> io::Result<()> {
        let Snapshot::Arrived(file) = snapshot else {
            return Err(malformed("cannot install a snapshot that was not received"));
        };
        self.with_room(|| async {
            let staged = self.staged.lock().take().filter(|staged| staged.name == file.name());
            let Staged { replacement, loaded, writing: _writing, .. } = match staged {
                Some(staged) => staged,
                None => self.read_file(meta, &file).await?,
            };
            let commit = blocking(&self.env, "engine-commit", replacement.commit());
            self.machine.adopt(index_of(meta), loaded, Box::pin(commit)).await?;
            self.pace.learn(self.node.0, self.group, &meta.last_membership);
            *self.position.lock() = meta.clone();
            *self.durable.lock() = meta.clone();
            Ok(())
        })
        .await
    }

    /// Repeats a step of an installation while the disk is full. Other errors of the disk fail the node.
    async fn with_room<F: Future<Output = io::Result<()>>>(&self, attempt: impl Fn() -> F) -> io::Result<()> {
        let mut pause = NO_ROOM_PAUSE;
        let ended = loop {
            match attempt().await {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    if pause == NO_ROOM_PAUSE {
                        tracing::warn!(
                            group = self.group,
                            "not enough disk space for a snapshot; retrying until space is freed"
                        );
                    }
                    tokio::time::sleep(pause).await;
                    pause = INSTALL_PAUSE_MAX.min(pause * 2);
                }
                ended => break ended,
            }
        };
        let is_of_disk =
            |error: &&io::Error| !matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::BrokenPipe);
        if let Some(error) = ended.as_ref().err().filter(is_of_disk) {
            self.fail("install a snapshot for the log in", error);
        }
        ended
    }

    async fn read_file(&self, meta: &Position, file: &SnapshotFile) -> io::Result<Staged<M>> {
        let (engine, group, mut loading, file) =
            (self.engine.clone(), self.group, self.machine.loading(), file.clone());
        let writing = self.writing.clone().lock_owned().await;
        if self.stopping.load(Relaxed) {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the replica has stopped"));
        }
        let (past, announced, mut pacer) = (encode(&self.tombstone())?, meta.last_log_id, self.pacer.clone());
        let read = async move {
            let mut rows = SnapshotReader::open(&file)?;
            if rows.meta().last_log_id != announced {
                return Err(malformed("the snapshot's log position differs from the one its sender announced"));
            }
            let mut replacement = engine.replace(group)?;
            replacement.put(POSITION_KEY, &encode_position(rows.meta())?)?;
            replacement.put(PAST_KEY, &past)?;
            rows.each(&mut |key, value| {
                pacer.pass(key.len() + value.len());
                replacement.put(key, value)?;
                if key < M::Loading::KEY_END { loading.take(key, value) } else { Ok(()) }
            })?;
            Ok(Staged { name: file.name(), replacement, loaded: loading.complete(), writing })
        };
        blocking(&self.env, "engine-install", read).await
    }
}

/// What openraft asks of a [`Checkpointer`]. It has no type parameter, so that openraft is compiled once and not for
/// each kind of group.
pub(super) trait AnyCheckpointer: Send + Sync + 'static {
    /// The number of the group.
    fn group(&self) -> GroupId;

    /// The position up to which entries are applied.
    fn applied(&self) -> Position;

    /// Triggers a write if enough has changed.
    fn wake_if_due(&self);

    /// Whether the log is kept although the engine has its content, so that a replica that is being sent a snapshot
    /// can get the entries after it. Only as long as there is space for the log to grow.
    fn holds_log(&self) -> bool;

    /// A snapshot that tells openraft up to where the log may be purged, which is what the engine has.
    fn checkpoint(&self) -> SnapshotOf<Types, Snapshot>;

    /// The snapshot to send to a replica: the existing file, or a new one made from what the engine has.
    fn snapshot(&self) -> Option<SnapshotOf<Types, Snapshot>>;

    fn apply(&self, entry: LogEntry) -> BoxFuture<'_, io::Result<Applied>>;
    fn install<'a>(&'a self, meta: &'a Position, snapshot: Snapshot) -> BoxFuture<'a, io::Result<()>>;
}

impl<M: Machine> AnyCheckpointer for Checkpointer<M> {
    fn group(&self) -> GroupId {
        self.group
    }

    fn applied(&self) -> Position {
        self.position.lock().clone()
    }

    fn wake_if_due(&self) {
        let behind = index_of(&self.position.lock()).saturating_sub(index_of(&self.durable.lock()));
        let patience = |bound: u64| bound.saturating_mul(self.patience.load(Relaxed).into()) / 1000;
        let due = behind >= patience(self.options.snapshot_entries)
            || self.machine.unsaved_bytes() >= patience(self.options.unsaved_bytes_max);
        if due {
            self.wake.notify_one();
        }
    }

    fn holds_log(&self) -> bool {
        self.outgoing.is_sending() && !self.log.is_out_of_space()
    }

    fn checkpoint(&self) -> SnapshotOf<Types, Snapshot> {
        self.promise(self.safe().lock().clone())
    }

    fn snapshot(&self) -> Option<SnapshotOf<Types, Snapshot>> {
        let meta = self.outgoing.pinned().unwrap_or_else(|| self.durable.lock().clone());
        meta.last_log_id.is_some().then(|| self.promise(meta))
    }

    fn apply(&self, entry: LogEntry) -> BoxFuture<'_, io::Result<Applied>> {
        Box::pin(self.apply(entry))
    }

    fn install<'a>(&'a self, meta: &'a Position, snapshot: Snapshot) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(self.install(meta, snapshot))
    }
}

fn patience(env: &Env) -> u32 {
    let span = u64::from(PATIENCE.end() - PATIENCE.start() + 1);
    PATIENCE.start() + (env.random.next_u64() % span) as u32
}
