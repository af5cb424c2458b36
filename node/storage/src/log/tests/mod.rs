//! Tests of the log on a simulated disk with faults, and on a real one.

mod basic;
mod crash;
mod damage;
mod faults;
mod model;
mod relocation;
mod space;

use super::{GroupLog, GroupState, Log, LogEntry, LogFailure, LogOptions, OpenError};
use crate::env::{
    Clock, Env, PlantedBugs, Random, Spawn, Work,
    simulated::{SimulatedDisk, SyncDelay},
};
use bytes::Bytes;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::{io, path::PathBuf, sync::Arc, time::Duration};
use tokio::{sync::oneshot, task::AbortHandle};

const DIRECTORY: &str = "/data/log";

/// A simulated machine: its disk, its tasks, and the options of its log.
struct Machine {
    disk: SimulatedDisk,
    seed: u64,
    plants: PlantedBugs,
    options: LogOptions,
    /// By how much the clock advances each time it is read.
    clock_step: Duration,
    tasks: Arc<Tasks>,
    failures: Arc<Mutex<Vec<LogFailure>>>,
}

impl Machine {
    fn new(seed: u64) -> Self {
        let options = LogOptions {
            segment_bytes: 128 << 10,
            segments_ahead: 1,
            cache_bytes_max: 8 << 10,
            log_bytes_max: 2 << 20,
            batch_bytes_max: 16 << 10,
            queue_bytes_max: 64 << 10,
            ..LogOptions::new(DIRECTORY)
        };
        let (tasks, failures) = (Arc::default(), Arc::default());
        let (disk, plants, clock_step) = (SimulatedDisk::new(seed), PlantedBugs::default(), Duration::ZERO);
        Self { disk, seed, plants, options, clock_step, tasks, failures }
    }

    fn on(disk: SimulatedDisk, seed: u64) -> Self {
        Self { disk, ..Self::new(seed) }
    }

    async fn try_open(&self) -> Result<Log, OpenError> {
        let env = Env {
            clock: Arc::new(SteppingClock { step: self.clock_step, boot: Mutex::default() }),
            disk: Arc::new(self.disk.clone()),
            spawn: self.tasks.clone(),
            random: Arc::new(SeededRandom(Mutex::new(StdRng::seed_from_u64(self.seed)))),
            corruption: Default::default(),
            planted_bugs: self.plants,
        };
        let failures = self.failures.clone();
        Log::open(&env, self.options.clone(), Arc::new(move |failure| failures.lock().push(failure))).await
    }

    async fn open(&self) -> Log {
        self.try_open().await.unwrap()
    }

    /// Cuts the power.
    fn crash(&mut self) {
        self.tasks.abort();
        self.disk = self.disk.crash();
    }

    /// Ends the process but keeps the page cache.
    fn kill(&mut self) {
        self.tasks.abort();
        self.disk = self.disk.kill();
    }

    fn segment(&self, sequence: u64) -> PathBuf {
        super::segment_pool::segment_path(&self.options.directory, sequence)
    }
}

/// Runs all work as tasks of the test's runtime, which end with the machine.
#[derive(Default)]
struct Tasks(Mutex<Vec<AbortHandle>>);

impl Tasks {
    fn abort(&self) {
        self.0.lock().drain(..).for_each(|task| task.abort());
    }
}

impl Spawn for Tasks {
    fn spawn(&self, _: &'static str, work: Work) {
        self.0.lock().push(tokio::spawn(work).abort_handle());
    }

    fn spawn_blocking(&self, name: &'static str, work: Work) {
        self.spawn(name, work);
    }
}

struct SteppingClock {
    step: Duration,
    boot: Mutex<Duration>,
}

impl Clock for SteppingClock {
    fn wall_ms(&self) -> u64 {
        0
    }

    fn boot(&self) -> Duration {
        let mut boot = self.boot.lock();
        *boot += self.step;
        *boot
    }
}

struct SeededRandom(Mutex<StdRng>);

impl Random for SeededRandom {
    fn next_u64(&self) -> u64 {
        self.0.lock().random()
    }
}

/// Makes each sync take several polls of the runtime, so that operations queue up in the meantime.
fn slow_syncs(turns: u32) -> Option<SyncDelay> {
    Some(Arc::new(move |_| {
        Box::pin(async move {
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
        })
    }))
}

fn entry(index: u64, size: usize) -> LogEntry {
    let bytes: Vec<u8> = (0..size).map(|at| (index as usize * 31 + at) as u8).collect();
    LogEntry { index, bytes: bytes.into() }
}

fn entries(range: std::ops::RangeInclusive<u64>, size: usize) -> Vec<LogEntry> {
    range.map(|index| entry(index, size)).collect()
}

type Answer = oneshot::Receiver<io::Result<()>>;

/// The operations of a group, with an answer to wait for.
trait Answered {
    fn appending(&self, entries: Vec<LogEntry>) -> Answer;
    fn voting(&self, vote: &'static [u8]) -> Answer;
    fn truncating(&self, index: Option<u64>) -> Answer;
    fn removing(&self) -> Answer;
    fn all(&self) -> Vec<LogEntry>;
}

fn answer(operation: impl FnOnce(super::Done)) -> Answer {
    let (sender, receiver) = oneshot::channel();
    operation(Box::new(move |result| drop(sender.send(result))));
    receiver
}

impl Answered for GroupLog {
    fn appending(&self, entries: Vec<LogEntry>) -> Answer {
        let mut taken = Ok(());
        let written = answer(|done| taken = self.append(entries, done));
        match taken {
            Ok(()) => written,
            Err(refused) => answer(|done| done(Err(refused))),
        }
    }

    fn voting(&self, vote: &'static [u8]) -> Answer {
        answer(|done| self.save_vote(Bytes::from_static(vote), done))
    }

    fn truncating(&self, index: Option<u64>) -> Answer {
        answer(|done| self.truncate_after(index, done))
    }

    fn removing(&self) -> Answer {
        answer(|done| self.remove(done))
    }

    fn all(&self) -> Vec<LogEntry> {
        let Some(first) = self.state().first_index else { return Vec::new() };
        self.read(first, u64::MAX, usize::MAX).unwrap()
    }
}

/// Lets the tasks run until the steward has nothing left to do.
async fn settle() {
    for _ in 0..200 {
        tokio::task::yield_now().await;
    }
}
