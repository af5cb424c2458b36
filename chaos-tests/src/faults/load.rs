//! Load besides the users': bulk writes, a spike, and a noisy neighbour. Each is bounded in time and in size.

use super::{
    history::{Load, Recorder},
    network::Network,
    topology::Host,
};
use anyhow::{Context, ensure};
use futures::future::{join_all, try_join_all};
use sojourn_test_kit::client::resp::{Glance, Reply, encode, exchange, glance};
use std::{io::Read, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{interval, sleep, timeout},
};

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
        let (mut stream, mut value) = (self.connect(0, "0").await?, vec![0; BULK_VALUE_BYTES]);
        // Much faster than `rand` in a debug build.
        let mut random = std::fs::File::open("/dev/urandom")?;
        let write = async {
            while (self.counts().served as usize) < megabytes * 1_000_000 / BULK_VALUE_BYTES {
                let mut batch = Vec::new();
                for _ in 0..PIPELINE {
                    random.read_exact(&mut value)?;
                    batch.extend(new_sessions(1, &value));
                }
                self.round_trip(&mut stream, &batch, PIPELINE).await?;
            }
            anyhow::Ok(())
        };
        timeout(BULK_TIMEOUT, write).await.context("the bulk write did not finish")?
    }

    /// Measures how many saves the region takes per second, then offers five times that in open loop.
    pub async fn spike(&self, sessions: Sessions, length: Duration) -> anyhow::Result<()> {
        let batch = match sessions {
            Sessions::New => small_sessions,
            Sessions::Existing => small_saves,
        };
        self.saturate("0", CALIBRATION, || (batch(), PIPELINE)).await?;
        let rate = SPIKE_FACTOR * self.counts().served as f64 / CALIBRATION.as_secs_f64();
        let offered = REQUESTS_MAX.min((rate * length.as_secs_f64()) as u64);
        self.recorder.lock().load = Load { offered, ..Load::default() };
        let period = Duration::from_secs_f64((SPIKE_CONNECTIONS * PIPELINE) as f64 / rate);
        let batches = (offered as usize).div_ceil(SPIKE_CONNECTIONS * PIPELINE);
        let clients = (0..SPIKE_CONNECTIONS).map(|number| async move {
            sleep(period.mul_f64(number as f64 / SPIKE_CONNECTIONS as f64)).await;
            let (mut replies, mut requests) = self.network.connect(self.node(number)).await?.into_split();
            let send = async {
                let mut ticks = interval(period);
                for _ in 0..batches {
                    ticks.tick().await;
                    requests.write_all(&batch()).await?;
                }
                anyhow::Ok(())
            };
            tokio::try_join!(send, self.count_replies(&mut replies, batches * PIPELINE))
        });
        // An overloaded node may close connections, or never answer.
        let _unanswered = timeout(length, join_all(clients)).await;
        Ok(())
    }

    /// Creates the neighbour's namespace, and its keys.
    pub async fn prepare(&self, noise: Noise) -> anyhow::Result<()> {
        let mut stream = self.connect(0, "1").await?;
        for _ in 0..if noise == Noise::Scans { SCANNED_KEYS / 500 } else { 1 } {
            self.round_trip(&mut stream, &new_sessions(500, b"x"), 500).await?;
        }
        self.recorder.lock().load = Load::default();
        Ok(())
    }

    pub async fn noise(&self, noise: Noise, length: Duration) -> anyhow::Result<()> {
        let single = |command: &[&[u8]]| {
            let mut bytes = Vec::new();
            encode(command, &mut bytes);
            (bytes, 1)
        };
        let batch = || match noise {
            Noise::Flood => (small_sessions(), PIPELINE),
            Noise::Scans => single(&[b"SCAN", b"0", b"MATCH", b"*absent*", b"COUNT", b"10000"]),
            Noise::Scripts => single(&[b"EVAL", SLOW_SCRIPT, b"0"]),
        };
        self.saturate("1", length, batch).await
    }

    /// Sends batches in closed loop.
    async fn saturate(
        &self,
        database: &str,
        length: Duration,
        batch: impl Fn() -> (Vec<u8>, usize),
    ) -> anyhow::Result<()> {
        let streams = try_join_all((0..CONNECTIONS).map(|number| self.connect(number, database))).await?;
        let batch = &batch;
        let clients = streams.into_iter().map(|mut stream| async move {
            while self.counts().offered < REQUESTS_MAX {
                let (bytes, requests) = batch();
                self.round_trip(&mut stream, &bytes, requests).await?;
            }
            anyhow::Ok(())
        });
        if let Ok(ended_early) = timeout(length, try_join_all(clients)).await {
            ended_early?;
        }
        ensure!(self.counts().served > 0, "none of the load was served: {:?}", self.counts());
        Ok(())
    }

    async fn connect(&self, number: usize, database: &str) -> anyhow::Result<TcpStream> {
        let mut stream = self.network.connect(self.node(number)).await?;
        let reply = exchange(&mut stream, &mut Vec::new(), &[b"SELECT", database.as_bytes()]).await?;
        ensure!(reply == Reply::Okay, "SELECT {database} returned {reply:?}");
        Ok(stream)
    }

    async fn round_trip(&self, stream: &mut TcpStream, batch: &[u8], requests: usize) -> anyhow::Result<()> {
        self.recorder.lock().load.offered += requests as u64;
        stream.write_all(batch).await?;
        self.count_replies(stream, requests).await
    }

    async fn count_replies(&self, stream: &mut (impl AsyncRead + Unpin), mut replies: usize) -> anyhow::Result<()> {
        let (mut input, mut parts_left) = (Vec::with_capacity(4096), 1);
        while replies > 0 {
            ensure!(stream.read_buf(&mut input).await? > 0, "the node closed a connection of the load generator");
            let (mut used, mut history) = (0, self.recorder.lock());
            while let Some((part, bytes)) = glance(&input[used..])? {
                used += bytes;
                parts_left += if let Glance::Array(items) = part { items.max(0) - 1 } else { -1 };
                if parts_left == 0 {
                    (replies, parts_left) = (replies.saturating_sub(1), 1);
                    match part {
                        Glance::Error(_) => history.load.refused += 1,
                        _ => history.load.served += 1,
                    }
                }
            }
            input.drain(..used);
        }
        Ok(())
    }

    fn node(&self, number: usize) -> Host {
        self.nodes[number % self.nodes.len()]
    }

    fn counts(&self) -> Load {
        self.recorder.lock().load
    }
}

fn small_sessions() -> Vec<u8> {
    new_sessions(PIPELINE, &[b'x'; 100])
}

fn small_saves() -> Vec<u8> {
    sessions(rand::random_range(0..SAVED_SESSIONS / PIPELINE) as u64, PIPELINE, &[b'x'; 100])
}

fn new_sessions(count: usize, value: &[u8]) -> Vec<u8> {
    sessions(rand::random(), count, value)
}

fn sessions(prefix: u64, count: usize, value: &[u8]) -> Vec<u8> {
    let mut batch = Vec::new();
    for number in 0..count {
        encode(&[b"SET", format!("load:{prefix:x}:{number}").as_bytes(), value, b"EX", b"3600"], &mut batch);
    }
    batch
}
