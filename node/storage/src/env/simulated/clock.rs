//! Clocks for tests: one that is advanced by hand, and one that follows tokio's virtual time.

use super::SimulatedDisk;
use crate::env::{Clock, Env, PlantedBugs, Random, Spawn, Work, simulated_u64, spawn};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

/// A clock that stands still until a test moves it.
#[derive(Default)]
pub struct ManualClock {
    wall_ms: AtomicU64,
    boot_ms: AtomicU64,
}

impl ManualClock {
    /// Advances both clocks.
    pub fn pass(&self, ms: u64) {
        self.jump(ms.cast_signed());
        self.boot_ms.fetch_add(ms, Ordering::Relaxed);
    }

    /// Moves the wall clock forwards or backwards; the boot clock does not change.
    pub fn jump(&self, ms: i64) {
        self.wall_ms.fetch_add(ms.cast_unsigned(), Ordering::Relaxed);
    }

    /// Sets the boot clock.
    pub fn set_boot_ms(&self, ms: u64) {
        self.boot_ms.store(ms, Ordering::Relaxed);
    }
}

impl Clock for ManualClock {
    fn wall_ms(&self) -> u64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    fn boot(&self) -> Duration {
        Duration::from_millis(self.boot_ms.load(Ordering::Relaxed))
    }
}

/// Clocks, randomness and tasks for nodes of a simulation that injects no machine faults.
pub struct VirtualEnv {
    start: Instant,
}

impl VirtualEnv {
    /// Starts the boot clock at zero.
    pub fn start() -> Self {
        Self { start: Instant::now() }
    }

    /// The environment of a node with this disk, whose boot clock starts now.
    pub fn on(disk: &SimulatedDisk) -> Env {
        let (seams, disk) = (Arc::new(Self::start()), Arc::new(disk.clone()));
        let (corruption, planted_bugs) = (crate::env::CorruptionAlarm::default(), PlantedBugs::default());
        Env { clock: seams.clone(), disk, spawn: seams.clone(), random: seams, corruption, planted_bugs }
    }
}

impl Clock for VirtualEnv {
    fn wall_ms(&self) -> u64 {
        1_000_000 + self.boot_ms()
    }

    fn boot(&self) -> Duration {
        self.start.elapsed()
    }
}

impl Random for VirtualEnv {
    fn next_u64(&self) -> u64 {
        simulated_u64().expect("a simulation")
    }
}

impl Spawn for VirtualEnv {
    fn spawn(&self, _name: &'static str, work: Work) {
        drop(spawn(work));
    }

    fn spawn_blocking(&self, _name: &'static str, work: Work) {
        drop(spawn(work));
    }
}
