//! The sessions that both parts save. Their batches are encoded ahead of time, or this process would be slower than Redis.

use crate::load::{
    connect,
    flood::{self, Batch, Pipe},
};
use anyhow::ensure;
use futures::future::try_join_all;
use std::{cell::Cell, net::SocketAddr, time::Duration};
use tokio::time::Instant;

const SESSIONS: usize = 20_000;
const VALUE_BYTES: usize = 200;

/// Saves of all sessions, so many at a time.
pub fn saves(count: usize) -> Vec<Batch> {
    let session = |number| (format!("sess:{number}"), rand::random::<[u8; VALUE_BYTES]>());
    (0..SESSIONS).step_by(count).map(|first| Batch::saves((first..first + count).map(session))).collect()
}

/// Opens so many connections, spread over the nodes.
pub async fn open(nodes: &[SocketAddr], database: u8, count: usize) -> anyhow::Result<Vec<Pipe>> {
    let open = async |node: &SocketAddr| Pipe::select(connect(*node).await?, database).await;
    try_join_all(nodes.iter().cycle().take(count).map(open)).await
}

pub async fn populate(nodes: &[SocketAddr], database: u8) -> anyhow::Result<()> {
    let mut pipe = open(nodes, database, 1).await?.remove(0);
    for batch in saves(500) {
        ensure!(pipe.call(&batch, |_| {}).await?.refused == 0, "the store refused a save without overload");
    }
    Ok(())
}

/// Sends the batches in turn and in closed loop, and returns the rate of successes.
pub async fn saturate(pipes: Vec<Pipe>, batches: &[Batch], length: Duration) -> anyhow::Result<f64> {
    let (began, sent, served) = (Instant::now(), Cell::new(0), Cell::new(0));
    let next = || (began.elapsed() < length).then(|| batches[sent.replace(sent.get() + 1) % batches.len()].clone());
    flood::saturate(pipes, next, |counts| served.update(|served| served + counts.served)).await?;
    Ok(served.get() as f64 / began.elapsed().as_secs_f64())
}
