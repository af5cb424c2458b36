//! Load besides the users': bulk writes, a spike, and a noisy neighbour. Each is bounded in time and in size.

use super::{
    history::{Load, Recorder},
    network::Network,
    topology::Host,
};
use crate::load::flood::{self, Batch, Pipe};
use anyhow::{Context, ensure};
use futures::future::{join_all, try_join_all};
use std::{io::Read, iter::repeat_with, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// How long the capacity is measured before a spike.
const CALIBRATION: Duration = Duration::from_secs(2);
const SPIKE_FACTOR: f64 = 5.0;
const SPIKE_CONNECTIONS: usize = 96;

const CONNECTIONS: usize = 12;
const PIPELINE: usize = 32;

/// Keeps a fast machine from filling its memory.
const REQUESTS_MAX: u64 = 3_000_000;

const BULK_VALUE_BYTES: usize = 10_000;
const BULK_TIMEOUT: Duration = Duration::from_secs(120);
const SAVED_SESSIONS: usize = 2_048;
const SCANNED_KEYS: usize = 20_000;
const SLOW_SCRIPT: &[u8] = b"local sum = 0 for i = 1, 5e6 do sum = sum + i end return sum";

/// What another namespace does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Noise {
    Flood,
    Scans,
    Scripts,
}

/// Which sessions a spike saves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sessions {
    New,
    /// They compete with the users' own saves, which therefore may be refused.
    Existing,
}

/// Sends to the nodes of one region, and counts in the history.
pub struct Generator<'a> {
    pub network: &'a Network,
    pub nodes: Vec<Host>,
    pub recorder: &'a Recorder,
}

impl Generator<'_> {
    /// Writes incompressible sessions.
    pub async fn bulk(&self, megabytes: usize) -> anyhow::Result<()> {
        let (mut pipe, mut values) = (self.connect(0, 0).await?, vec![0; PIPELINE * BULK_VALUE_BYTES]);
        // Much faster than `rand` in a debug build.
        let mut random = std::fs::File::open("/dev/urandom")?;
        let write = async {
            while (self.counts().served as usize) < megabytes * 1_000_000 / BULK_VALUE_BYTES {
                random.read_exact(&mut values)?;
                let batch = Batch::saves(keys(rand::random()).zip(values.chunks(BULK_VALUE_BYTES)));
                pipe.call(&batch, |counts| self.count(counts)).await?;
            }
            anyhow::Ok(())
        };
        timeout(BULK_TIMEOUT, write).await.context("the bulk write did not finish")?
    }

    /// Measures how many saves the region takes per second, then offers five times that in open loop.
    pub async fn spike(&self, sessions: Sessions, length: Duration) -> anyhow::Result<()> {
        let batch = move || match sessions {
            Sessions::New => small_saves(rand::random()),
            Sessions::Existing => small_saves(rand::random_range(0..SAVED_SESSIONS / PIPELINE) as u64),
        };
        self.saturate(0, CALIBRATION, batch).await?;
        let rate = SPIKE_FACTOR * self.counts().served as f64 / CALIBRATION.as_secs_f64();
        let offered = REQUESTS_MAX.min((rate * length.as_secs_f64()) as u64);
        self.recorder.lock().load = Load { offered, ..Load::default() };
        let period = Duration::from_secs_f64((SPIKE_CONNECTIONS * PIPELINE) as f64 / rate);
        let batches = (offered as usize).div_ceil(SPIKE_CONNECTIONS * PIPELINE);
        let clients = (0..SPIKE_CONNECTIONS).map(|number| async move {
            sleep(period.mul_f64(number as f64 / SPIKE_CONNECTIONS as f64)).await;
            let pipe = Pipe::new(self.network.connect(self.node(number)).await?);
            pipe.offer(Instant::now(), period, repeat_with(batch).take(batches), |counts, _| self.count(counts)).await
        });
        // An overloaded node may close connections, or never answer.
        let _unanswered = timeout(length, join_all(clients)).await;
        Ok(())
    }

    /// Creates the neighbour's namespace, and its keys.
    pub async fn prepare(&self, noise: Noise) -> anyhow::Result<()> {
        let mut pipe = self.connect(0, 1).await?;
        for _ in 0..if noise == Noise::Scans { SCANNED_KEYS / 500 } else { 1 } {
            pipe.call(&Batch::saves(keys(rand::random()).zip(["x"; 500])), |_| {}).await?;
        }
        Ok(())
    }

    pub async fn noise(&self, noise: Noise, length: Duration) -> anyhow::Result<()> {
        let batch = || match noise {
            Noise::Flood => small_saves(rand::random()),
            Noise::Scans => Batch::scan(),
            Noise::Scripts => Batch::of(&[b"EVAL", SLOW_SCRIPT, b"0"]),
        };
        self.saturate(1, length, batch).await
    }

    async fn saturate(&self, database: u8, length: Duration, batch: impl Fn() -> Batch) -> anyhow::Result<()> {
        let pipes = try_join_all((0..CONNECTIONS).map(|number| self.connect(number, database))).await?;
        let next = || (self.counts().offered < REQUESTS_MAX).then(&batch);
        timeout(length, flood::saturate(pipes, next, |counts| self.count(counts))).await.unwrap_or(Ok(()))?;
        ensure!(self.counts().served > 0, "none of the load was served: {:?}", self.counts());
        Ok(())
    }

    async fn connect(&self, number: usize, database: u8) -> anyhow::Result<Pipe> {
        Pipe::select(self.network.connect(self.node(number)).await?, database).await
    }

    fn node(&self, number: usize) -> Host {
        self.nodes[number % self.nodes.len()]
    }

    fn count(&self, counts: Load) {
        self.recorder.lock().load += counts;
    }

    fn counts(&self) -> Load {
        self.recorder.lock().load
    }
}

fn small_saves(prefix: u64) -> Batch {
    Batch::saves(keys(prefix).zip([&[b'x'; 100]; PIPELINE]))
}

fn keys(prefix: u64) -> impl Iterator<Item = String> {
    (0..).map(move |number: usize| format!("load:{prefix:x}:{number}"))
}
