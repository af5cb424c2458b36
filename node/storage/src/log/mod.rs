//! One group-committed, segmented log for all Raft groups of a node.
//!
//! While the disk is busy, operations of all groups are queued. The whole queue then becomes one frame with one write
//! and one sync, and afterwards all callers are notified in order. The log only knows bytes and indexes; what a vote
//! or an entry means is up to the Raft adapter.
//!
//! - `format`: the bytes on disk. `recovery` and `replay`: from these bytes to the state in memory, and when to
//!   refuse them.
//! - `entry_index`: one group in memory. `state`: everything under the lock. `accept`: checks and queues every
//!   operation.
//! - `group_commit`: the writer, the only loop that writes and syncs frames. `segment_pool`: the steward, which
//!   prepares and recycles segments.
//! - `reservation`: space for entries that are still on their way to the log.
//! - `relocation`: keeps a stuck group from pinning the segments of the others.
//!
//! Invariants:
//! 1. An operation whose `done` was called with `Ok` is recovered by every later open, or the open is refused.
//! 2. What is recovered of each group is a prefix of its operations, in the order in which they were accepted.
//! 3. An accepted operation has its disk space reserved: only a failing disk can make it fail, and then nothing later
//!    succeeds.
//! 4. A segment is recycled only when everything in it is obsolete according to records that are durable elsewhere.

mod accept;
mod entry_index;
mod error;
mod format;
mod group;
mod group_commit;
mod options;
mod pacer;
mod recovery;
mod relocation;
mod replay;
mod reservation;
mod segment_pool;
mod segment_reader;
mod state;
#[cfg(test)]
mod tests;

pub use error::{LogFailure, OpenError};
pub use group::{GroupLog, GroupState, LogEntry};
pub use options::{LogOptions, LogStatistics};
pub use pacer::{PACED_BYTES_PER_S_MIN, Pacer};
pub use reservation::Reservation;

use crate::env::{DiskLock, Env};
use parking_lot::Mutex;
use state::{Renewal, State};
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Notify, watch};

/// The number of a Raft group on this node.
pub type GroupId = u32;

/// Called once, when an operation is durable or has failed. It runs on the writer's thread, or on the caller's if the
/// operation is refused.
///
/// It must not block: the operations of all groups wait behind it.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The most bytes of a vote, committed or purged value. All of them are repeated at the start of each segment, so
/// they have to be small.
pub const STATE_VALUE_BYTES_MAX: usize = 256;

/// The number of background tasks that have to end before the log is closed: writer and steward.
const TASKS: usize = 2;

/// The log of a node; cheap to clone. It closes itself when the last handle and the last [`GroupLog`] are dropped.
#[derive(Clone)]
pub struct Log {
    handle: Arc<Handle>,
}

/// Shared by the callers, the writer and the steward.
struct Shared {
    env: Env,
    options: LogOptions,
    state: Mutex<State>,
    /// Whether the last attempt to reserve space failed.
    space_refused: AtomicBool,
    /// Space promised to holders of a [`Reservation`].
    promised_bytes: AtomicU64,
    /// How much of it takes no room in the queue.
    promised_lost_bytes: AtomicU64,
    /// When the writer began the frame that is not durable yet, by the boot clock.
    writing_since: Mutex<Option<Duration>>,
    pacer: Pacer,
    writer_wake: Notify,
    steward_wake: Notify,
    renewal_begun: Notify,
    /// How many of the [`TASKS`] have ended.
    ended: watch::Sender<usize>,
    on_fatal: Arc<dyn Fn(LogFailure) + Send + Sync>,
    lock: Mutex<Option<DiskLock>>,
    created: bool,
}

struct Handle {
    shared: Arc<Shared>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.start_closing();
    }
}

impl Log {
    /// Opens the log in `options.directory`, creating it if missing, and starts its background threads with
    /// [`crate::env::Spawn::spawn_blocking`]. Reads every segment once and blocks the caller meanwhile.
    ///
    /// `on_fatal` is called at most once, when a write or sync inside reserved space fails. The owner then has to
    /// stop the node, because everything queued and everything later fails too.
    ///
    /// # Errors
    /// See [`OpenError`]; its text says what to do.
    pub async fn open(
        env: &Env,
        options: LogOptions,
        on_fatal: Arc<dyn Fn(LogFailure) + Send + Sync>,
    ) -> Result<Self, OpenError> {
        options.check()?;
        let opened = recovery::open(env, &options).await.inspect_err(|error| {
            if matches!(error, OpenError::Damaged { .. }) {
                env.corruption.raise(error);
            }
        })?;
        let shared = Arc::new(Shared {
            pacer: Pacer::new(env),
            env: env.clone(),
            options,
            state: Mutex::new(opened.state),
            space_refused: AtomicBool::new(false),
            promised_bytes: AtomicU64::new(0),
            promised_lost_bytes: AtomicU64::new(0),
            writing_since: Mutex::default(),
            writer_wake: Notify::new(),
            steward_wake: Notify::new(),
            renewal_begun: Notify::new(),
            ended: watch::Sender::new(0),
            on_fatal,
            lock: Mutex::new(Some(opened.lock)),
            created: opened.created,
        });
        shared.steward_wake.notify_one();
        env.spawn.spawn_blocking("log-writer", Box::pin(group_commit::run(shared.clone())));
        env.spawn.spawn_blocking("log-steward", Box::pin(segment_pool::run(shared.clone())));
        Ok(Self { handle: Arc::new(Handle { shared }) })
    }

    /// Whether there is a log in `directory`. Unlike [`Log::open`], this creates none.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn exists(env: &Env, directory: &std::path::Path) -> io::Result<bool> {
        match env.disk.list(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            names => Ok(names?.iter().any(|name| segment_pool::sequence_of(name).is_some())),
        }
    }

    /// Whether this open found no log and created one. If the node already has an identity, it has lost its disk: it
    /// must not vote with an empty log, but has to join again under a new identity.
    pub fn was_created(&self) -> bool {
        self.handle.shared.created
    }

    /// The log of one group. An unknown group is created by its first operation.
    pub fn group(&self, group: GroupId) -> GroupLog {
        GroupLog { handle: self.handle.clone(), group }
    }

    /// The groups that have anything in the log.
    pub fn groups(&self) -> Vec<GroupId> {
        self.handle.shared.state.lock().groups.keys().copied().collect()
    }

    /// How many bytes can be appended now: reserved space and space in the queue, less what is queued or promised.
    ///
    /// An append of `n` entries with `b` bytes in total needs `b + 24 n + 5 KiB`, and 10 KiB more for each full
    /// `batch_bytes_max`. The size of the largest entry is needed once more for each segment ahead, because an entry
    /// is never split. Zero while the log has failed.
    pub fn room_bytes(&self) -> u64 {
        let shared = &self.handle.shared;
        let (on_disk, in_queue) = shared.rooms(&shared.state.lock());
        on_disk.min(in_queue)
    }

    /// Whether the log accepts operations: it has neither failed nor been closed.
    pub fn is_open(&self) -> bool {
        self.handle.shared.state.lock().usable().is_ok()
    }

    /// The most bytes that all segment files may take, see [`LogOptions::log_bytes_max`].
    pub fn bytes_max(&self) -> u64 {
        self.handle.shared.options.log_bytes_max
    }

    /// Whether the log has reached that limit or the disk is full.
    pub fn is_out_of_space(&self) -> bool {
        self.handle.shared.space_refused.load(Ordering::Relaxed)
    }

    /// For how long the writer has been waiting for the disk; zero if it is idle.
    pub fn disk_wait(&self) -> Duration {
        let shared = &self.handle.shared;
        shared.writing_since.lock().map_or(Duration::ZERO, |since| shared.env.clock.boot().saturating_sub(since))
    }

    /// Paces other work on this disk.
    pub fn pacer(&self) -> Pacer {
        self.handle.shared.pacer.clone()
    }

    /// The size of all segments that hold records.
    pub fn used_bytes(&self) -> u64 {
        let shared = &self.handle.shared;
        shared.state.lock().segments.len() as u64 * shared.options.segment_bytes
    }

    /// Tries again to reserve space after the disk was full or the limit was reached. Cheap; the owner polls it while
    /// [`Log::room_bytes`] is low.
    pub fn retry_space(&self) {
        let shared = &self.handle.shared;
        shared.state.lock().queue_owed_purges(&shared.options);
        shared.writer_wake.notify_one();
        shared.space_refused.store(false, Ordering::Relaxed);
        shared.steward_wake.notify_one();
    }

    /// Begins to get rid of all files that the log has now, and with them of the bytes of all entries so far. The writer goes on in a
    /// new file. The others are deleted once the groups have purged their entries, which is up to them.
    pub fn renew(&self) {
        let shared = &self.handle.shared;
        shared.state.lock().renewal = Renewal::Wanted;
        shared.steward_wake.notify_one();
        shared.renewal_begun.notify_waiters();
    }

    /// Completes at the next [`Log::renew`]. It does not keep the log open.
    pub fn next_renewal(&self) -> impl Future<Output = ()> + Send + use<> {
        let shared = self.handle.shared.clone();
        async move { shared.renewal_begun.notified().await }
    }

    /// Whether some of the files are left that the log had at the last [`Log::renew`].
    pub fn is_renewing(&self) -> bool {
        self.handle.shared.state.lock().renewal != Renewal::None
    }

    /// Current figures, and counters since the log was opened.
    pub fn statistics(&self) -> LogStatistics {
        let state = self.handle.shared.state.lock();
        LogStatistics {
            segments: state.segments.len(),
            segments_ahead: state.ahead.len(),
            queue_bytes: state.queue_bytes,
            space_refused: self.is_out_of_space(),
            ..state.counted
        }
    }

    /// Writes what is queued, stops the background tasks and unlocks the directory. Later operations are refused.
    pub async fn close(&self) {
        let shared = &self.handle.shared;
        shared.start_closing();
        // The sender is ours, so the wait cannot fail.
        let _ = shared.ended.subscribe().wait_for(|ended| *ended == TASKS).await;
        drop(shared.lock.lock().take());
    }
}

impl Shared {
    /// The bytes that are neither taken nor promised: in the segments, and in the queue.
    fn rooms(&self, state: &State) -> (u64, u64) {
        if state.usable().is_err() {
            return (0, 0);
        }
        let promised = self.promised_bytes.load(Ordering::Relaxed);
        let to_queue = promised.saturating_sub(self.promised_lost_bytes.load(Ordering::Relaxed));
        let on_disk = state.room(0).saturating_sub(self.options.reserve_bytes() + promised);
        (on_disk, (self.options.queue_bytes_max as u64).saturating_sub(state.queue_bytes + to_queue))
    }

    fn start_closing(&self) {
        self.state.lock().closing = true;
        self.writer_wake.notify_one();
        self.steward_wake.notify_one();
    }

    /// Fails the log. Nothing is acknowledged from here on, because it is unknown whether the disk kept what was
    /// written.
    fn poison(&self, failure: LogFailure) {
        let waiting = {
            let mut state = self.state.lock();
            if state.failure.is_some() {
                return;
            }
            state.failure = Some(failure.clone());
            state.take_waiting()
        };
        tracing::error!(error = %failure, "write-ahead log failed");
        for done in waiting {
            done(Err(failure.as_io()));
        }
        (self.on_fatal)(failure);
        self.writer_wake.notify_one();
        self.steward_wake.notify_one();
    }
}

/// Counts a background task as ended, even if it panicked. A panic fails the log; otherwise callers would wait for
/// ever.
struct TaskGuard<'a> {
    shared: &'a Shared,
    name: &'static str,
}

impl Drop for TaskGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let error = io::Error::other("the task panicked; this is a bug in Sojourn");
            self.shared.poison(LogFailure::new(self.name, &self.shared.options.directory, &error));
        }
        self.shared.ended.send_modify(|ended| *ended += 1);
    }
}
