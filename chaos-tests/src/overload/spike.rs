//! Saves of existing sessions arrive in open loop, at a multiple of the measured capacity.

use super::sessions::{open, saturate, saves};
use crate::{load::flood::Pipe, scenario::Figure};
use futures::future::try_join_all;
use std::{cell::Cell, iter::repeat_with, net::SocketAddr, time::Duration};
use tokio::time::{Instant, sleep, timeout_at};

const CALIBRATION: Duration = Duration::from_secs(5);
const LENGTH: Duration = Duration::from_secs(10);
const IN_TIME: Duration = Duration::from_secs(1);
const RECOVERY_MAX: Duration = Duration::from_secs(20);
const CONNECTIONS: u32 = 96;
const PIPELINE: usize = 32;

/// Returns the capacity, the share of it that was served in time, the share of requests that was refused, and how long after the spike
/// the last request was answered, if that was within 20 s.
pub async fn measure(nodes: &[SocketAddr], factor: f64) -> anyhow::Result<[Figure; 4]> {
    let batches = &saves(PIPELINE);
    let open = || open(nodes, 0, CONNECTIONS as usize);
    let capacity = saturate(open().await?, batches, CALIBRATION).await?;
    anyhow::ensure!(capacity > 0.0, "the store served none of the calibration load");
    // Lets replication catch up.
    sleep(Duration::from_secs(3)).await;
    let period = Duration::from_secs_f64(PIPELINE as f64 / (factor * capacity)) * CONNECTIONS;
    let (connections, began) = (open().await?, Instant::now());
    let (end, (timely, refused)) = (began + LENGTH, &(Cell::new(0), Cell::new(0)));
    let client = |(number, pipe): (u32, Pipe)| {
        let batches = repeat_with(|| batches[rand::random_range(0..batches.len())].clone());
        let first = began + period * number / CONNECTIONS;
        // What a full socket has held back until the end is not sent.
        let batches =
            (0..).zip(batches).take_while(move |(sent, _)| (first + period * *sent).max(Instant::now()) < end);
        pipe.offer(first, period, batches.map(|(_, batch)| batch), move |counts, due| {
            refused.update(|count| count + counts.refused);
            timely.update(|count| count + if due.elapsed() <= IN_TIME { counts.served } else { 0 });
        })
    };
    let ended =
        timeout_at(end + RECOVERY_MAX, try_join_all((0..).zip(connections).map(client))).await.ok().transpose()?;
    let percent = |count: u64, rate: f64| (100.0 * count as f64 / rate / LENGTH.as_secs_f64()).round();
    Ok([
        Figure::new("capacity", capacity, "/s"),
        Figure::new("of it answered within 1 s", percent(timely.get(), capacity), "%"),
        Figure::new("refused", percent(refused.get(), factor * capacity), "%"),
        Figure::new("normal after", ended.map(|_| end.elapsed().as_secs_f64()), "s"),
    ])
}
