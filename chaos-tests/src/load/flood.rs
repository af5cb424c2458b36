//! A client that is cheap enough to overload a store on the same machine: it sends encoded pipelines, and only counts the replies.

use anyhow::ensure;
use bytes::Bytes;
use futures::future::try_join_all;
use serde::Serialize;
use sojourn_test_kit::client::resp::{Glance, encode, encoded, glance};
use std::{mem::take, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::mpsc,
    time::{Instant, sleep_until},
};

/// Requests, by what became of them.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Counts {
    pub offered: u64,
    pub served: u64,
    pub refused: u64,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, more: Self) {
        self.offered += more.offered;
        self.served += more.served;
        self.refused += more.refused;
    }
}

/// Encoded requests.
#[derive(Clone)]
pub struct Batch {
    bytes: Bytes,
    requests: u64,
}

impl Batch {
    pub fn of(command: &[&[u8]]) -> Self {
        Self { bytes: encoded(command).into(), requests: 1 }
    }

    /// Saves of sessions with these keys and values.
    pub fn saves(sessions: impl IntoIterator<Item = (String, impl AsRef<[u8]>)>) -> Self {
        let mut bytes = Vec::new();
        let save = |(key, value): (String, _)| {
            encode(&[b"SET", key.as_bytes(), AsRef::as_ref(&value), b"EX", b"3600"], &mut bytes)
        };
        let requests = sessions.into_iter().map(save).count() as u64;
        Self { bytes: bytes.into(), requests }
    }

    /// A scan that looks at 10 000 keys and finds none.
    pub fn scan() -> Self {
        Self::of(&[b"SCAN", b"0", b"MATCH", b"*absent*", b"COUNT", b"10000"])
    }
}

pub struct Pipe {
    requests: OwnedWriteHalf,
    replies: Replies,
}

impl Pipe {
    /// Uses a connection for database 0.
    pub fn new(stream: TcpStream) -> Self {
        let (stream, requests) = stream.into_split();
        Self { requests, replies: Replies { stream, input: Vec::with_capacity(16 << 10), used: 0 } }
    }

    /// The same for any database.
    pub async fn select(stream: TcpStream, database: u8) -> anyhow::Result<Self> {
        let mut pipe = Self::new(stream);
        let selected = pipe.call(&Batch::of(&[b"SELECT", database.to_string().as_bytes()]), |_| {}).await?;
        ensure!(selected.served == 1, "SELECT {database} was refused");
        Ok(pipe)
    }

    /// Sends a batch and waits for its replies. `count` learns of them as they arrive, for callers who may not wait for the last one.
    pub async fn call(&mut self, batch: &Batch, count: impl Fn(Counts)) -> anyhow::Result<Counts> {
        count(Counts { offered: batch.requests, ..Counts::default() });
        self.requests.write_all(&batch.bytes).await?;
        self.replies.take(batch.requests, count).await
    }

    /// The open loop: sends a batch per period, whether or not earlier ones have been answered. `count` also learns when each was due.
    pub async fn offer(
        mut self,
        mut due: Instant,
        period: Duration,
        batches: impl Iterator<Item = Batch>,
        count: impl Fn(Counts, Instant),
    ) -> anyhow::Result<()> {
        let ((sent, mut unanswered), requests) = (mpsc::unbounded_channel(), &mut self.requests);
        let send = async move {
            for batch in batches {
                sleep_until(due).await;
                sent.send((due, batch.requests))?;
                requests.write_all(&batch.bytes).await?;
                due += period;
            }
            anyhow::Ok(())
        };
        let receive = async {
            while let Some((due, requests)) = unanswered.recv().await {
                self.replies.take(requests, |counts| count(counts, due)).await?;
            }
            Ok(())
        };
        tokio::try_join!(send, receive).map(drop)
    }
}

/// The closed loop: each pipe sends the next batch as soon as its last one has been answered, until there are no more.
pub async fn saturate(
    pipes: Vec<Pipe>,
    next: impl Fn() -> Option<Batch>,
    count: impl Fn(Counts),
) -> anyhow::Result<()> {
    let client = async |mut pipe: Pipe| {
        while let Some(batch) = next() {
            pipe.call(&batch, &count).await?;
        }
        anyhow::Ok(())
    };
    try_join_all(pipes.into_iter().map(client)).await.map(drop)
}

struct Replies {
    stream: OwnedReadHalf,
    input: Vec<u8>,
    used: usize,
}

impl Replies {
    async fn take(&mut self, replies: u64, count: impl Fn(Counts)) -> anyhow::Result<Counts> {
        let (mut all, mut new, mut items_left) = (Counts::default(), Counts::default(), 0);
        while all.served + all.refused < replies || items_left > 0 {
            let Some((part, bytes)) = glance(&self.input[self.used..])? else {
                count(take(&mut new));
                self.input.drain(..take(&mut self.used));
                ensure!(self.stream.read_buf(&mut self.input).await? > 0, "the store closed a connection of the load");
                continue;
            };
            if items_left > 0 {
                items_left -= 1;
            } else {
                let refused = u64::from(matches!(part, Glance::Error(_)));
                let reply = Counts { offered: 0, served: 1 - refused, refused };
                all += reply;
                new += reply;
            }
            items_left += if let Glance::Array(items) = part { items.max(0) } else { 0 };
            self.used += bytes;
        }
        count(new);
        Ok(all)
    }
}
