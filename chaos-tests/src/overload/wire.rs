//! A client that is cheap enough to overload a store on the same machine: it sends prepared bytes, and only counts replies.

use anyhow::ensure;
use futures::future::try_join_all;
use sojourn_test_kit::client::resp::{Glance, encode, glance};
use std::{net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    time::Instant,
};

pub const SESSIONS: usize = 20_000;
const VALUE_BYTES: usize = 200;

/// Encoded requests, and their number.
pub struct Batch(pub Vec<u8>, pub usize);

impl Batch {
    pub fn of(command: &[&[u8]]) -> Self {
        let mut bytes = Vec::new();
        encode(command, &mut bytes);
        Self(bytes, 1)
    }

    /// Saves of all sessions, so many at a time.
    pub fn saves(count: usize) -> Vec<Self> {
        let save = |number| {
            let value: [u8; VALUE_BYTES] = rand::random();
            Self::of(&[b"SET", format!("sess:{number}").as_bytes(), &value, b"EX", b"3600"]).0
        };
        (0..SESSIONS).step_by(count).map(|first| Self((first..first + count).flat_map(save).collect(), count)).collect()
    }
}

pub struct Connection {
    pub requests: OwnedWriteHalf,
    pub replies: Replies,
}

pub struct Replies {
    stream: OwnedReadHalf,
    input: Vec<u8>,
    used: usize,
}

impl Connection {
    /// Opens `count` of them, spread over the nodes.
    pub async fn open(nodes: &[SocketAddr], database: u8, count: usize) -> anyhow::Result<Vec<Self>> {
        let mut all = Vec::new();
        for node in nodes.iter().cycle().take(count) {
            let stream = TcpStream::connect(node).await?;
            stream.set_nodelay(true)?;
            let (stream, requests) = stream.into_split();
            let mut one = Self { requests, replies: Replies { stream, input: Vec::with_capacity(16 << 10), used: 0 } };
            let selected = one.call(&Batch::of(&[b"SELECT", database.to_string().as_bytes()])).await?;
            ensure!(selected == 1, "{node} refused SELECT {database}");
            all.push(one);
        }
        Ok(all)
    }

    /// Returns how many of the requests succeeded.
    pub async fn call(&mut self, Batch(bytes, count): &Batch) -> anyhow::Result<usize> {
        self.requests.write_all(bytes).await?;
        self.replies.take(*count).await
    }
}

impl Replies {
    /// Reads so many, and returns how many are no errors.
    pub async fn take(&mut self, count: usize) -> anyhow::Result<usize> {
        let (mut parts_left, mut errors) = (count as i64, 0);
        while parts_left > 0 {
            let Some((part, bytes)) = glance(&self.input[self.used..])? else {
                self.input.drain(..std::mem::take(&mut self.used));
                ensure!(self.stream.read_buf(&mut self.input).await? > 0, "the store closed a connection");
                continue;
            };
            errors += usize::from(matches!(part, Glance::Error(_)));
            parts_left += if let Glance::Array(items) = part { items.max(0) - 1 } else { -1 };
            self.used += bytes;
        }
        Ok(count - errors)
    }
}

pub async fn populate(nodes: &[SocketAddr], database: u8) -> anyhow::Result<()> {
    let mut connection = Connection::open(nodes, database, 1).await?.remove(0);
    for batch in Batch::saves(500) {
        ensure!(connection.call(&batch).await? == batch.1, "the store refused a save without overload");
    }
    Ok(())
}

/// Sends batches in closed loop, and returns the rate of successes.
pub async fn saturate(connections: Vec<Connection>, batches: &[Batch], length: Duration) -> anyhow::Result<f64> {
    let (began, count) = (Instant::now(), connections.len());
    let clients = connections.into_iter().enumerate().map(|(number, mut connection)| async move {
        let mut served = 0;
        for batch in batches.iter().cycle().skip(number).step_by(count).take_while(|_| began.elapsed() < length) {
            served += connection.call(batch).await?;
        }
        anyhow::Ok(served)
    });
    Ok(try_join_all(clients).await?.into_iter().sum::<usize>() as f64 / began.elapsed().as_secs_f64())
}
