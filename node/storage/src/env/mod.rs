//! Everything that a node needs from the machine it runs on, as replaceable interfaces.
//!
//! Time, disk, spawning and randomness are reached only through these traits. So a simulation can run the same
//! proposer, log, state machine and read path with virtual time and on a disk with faults. The network between nodes
//! is a fifth interface of this kind, `peers::Network`.

mod clock;
mod corruption;
mod disk;
mod machine;
mod real;
pub mod simulated;
pub mod tasks;
mod timer_grid;
mod watch;
mod watched_files;

pub use clock::{Clock, SlewedClock, millis};
pub use corruption::CorruptionAlarm;
pub use disk::{Disk, DiskFile, DiskLock, FileMark, SyncFuture};
pub use machine::{copies_on_write, machine_memory_bytes, memory_bytes, raise_open_files};
pub use real::{RealClock, RealDisk, RealEnv};
pub use sojourn_core::PlantedBugs;
pub use tasks::{EntryId, Life, Observer, before_abort, halt, simulate, simulated_u64, spawn};
pub use timer_grid::{end_of_pause, next_beat, on_timer_grid};
pub use watch::{SenderGone, WatchReceiver, WatchSender};
pub use watched_files::{WatchedFiles, read_watched_files};

use std::{future::Future, pin::Pin, sync::Arc, time::Duration};

/// A future to run as a task or on a thread.
pub type Work = Pin<Box<dyn Future<Output = ()> + Send + 'static>>;

/// Starts concurrent work.
pub trait Spawn: Send + Sync + 'static {
    /// Runs `work` as a task.
    fn spawn(&self, name: &'static str, work: Work);

    /// Runs `work` where it may block on the disk without delaying other tasks: on a new thread, if real.
    fn spawn_blocking(&self, name: &'static str, work: Work);

    /// Waits inside work started with [`Spawn::spawn_blocking`]. If real, this blocks the thread, so the work does
    /// not depend on a tokio runtime that might end first.
    fn rest(&self, time: Duration) -> Work {
        Box::pin(tokio::time::sleep(time))
    }

    /// As [`Spawn::rest`], where nothing can be awaited. It takes no time unless real.
    fn pause(&self, _time: Duration) {}

    /// Drops a value that takes long to drop, such as a hundred thousand sessions, without delaying the caller: on a
    /// new thread, if real.
    fn discard(&self, what: Box<dyn Send>) {
        drop(what);
    }

    /// Drops many small values where they were made: a few with each call of `step`, which returns whether there may be more.
    /// Other tasks run in between, if real.
    ///
    /// The allocator uses freed parts of a full page again at once if the thread that filled it has freed them. What another
    /// thread frees lies idle until it is more than an eighth of the page.
    fn discard_in_steps(&self, mut step: Box<dyn FnMut() -> bool + Send>) {
        while step() {}
    }
}

/// A source of unpredictable numbers.
pub trait Random: Send + Sync + 'static {
    /// 64 random bits: from the operating system if real, from the seed if simulated.
    fn next_u64(&self) -> u64;

    /// 128 random bits.
    fn next_u128(&self) -> u128 {
        (u128::from(self.next_u64()) << 64) | u128::from(self.next_u64())
    }
}

/// All interfaces of one node to its machine. Cheap to clone.
#[derive(Clone)]
pub struct Env {
    /// Wall clock for timestamps, boot clock for leases.
    pub clock: Arc<dyn Clock>,
    /// The data directory's disk.
    pub disk: Arc<dyn Disk>,
    /// Starts tasks and threads.
    pub spawn: Arc<dyn Spawn>,
    /// Unpredictable numbers, for example for session ids.
    pub random: Arc<dyn Random>,
    /// Whether the data directory was found to be corrupt.
    pub corruption: CorruptionAlarm,
    /// Bugs that a simulation planted; none in real nodes.
    pub planted_bugs: PlantedBugs,
}

impl Env {
    /// Runs `work` as a task.
    pub fn spawn(&self, name: &'static str, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn.spawn(name, Box::pin(work));
    }
}
