//! A quiet namespace reads, saves and runs a script, while another one saturates the store.

use super::sessions::{open, saturate, saves};
use crate::{figures::at, load::flood::Batch, scenario::Figure};
use futures::future::try_join_all;
use std::{net::SocketAddr, time::Duration};
use tokio::time::{Instant, sleep, sleep_until};

/// The noisy one.
pub const DATABASE: u8 = 1;
const LENGTH: Duration = Duration::from_secs(5);

/// Each has a connection, and sends a request per period.
const USERS: u32 = 24;
const PERIOD: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
pub enum Noise {
    None,
    Scans,
    Scripts,
    Import,
    Flood,
}

impl Noise {
    pub const ALL: [Self; 5] = [Self::None, Self::Scans, Self::Scripts, Self::Import, Self::Flood];

    /// Its connections, and what they send.
    fn load(self) -> (usize, Vec<Batch>) {
        match self {
            Self::None => (0, Vec::new()),
            Self::Scans => (16, vec![Batch::scan()]),
            Self::Scripts => (16, vec![Batch::of(&[b"EVAL", b"for i = 1, 1e7 do end", b"0"])]),
            Self::Import => (4, saves(5_000)),
            Self::Flood => (96, saves(32)),
        }
    }
}

/// Returns the neighbour's rate, and the quiet namespace's p50, p99 and errors. Latencies count from when a request was due.
pub async fn measure(nodes: &[SocketAddr], noise: Noise) -> anyhow::Result<[Figure; 4]> {
    let (count, batches) = noise.load();
    let (noisy, mut users) = (open(nodes, DATABASE, count).await?, Vec::new());
    for (number, mut connection) in (0..).zip(open(nodes, 0, USERS as usize).await?) {
        let key = format!("quiet:{number}").into_bytes();
        let requests = [
            Batch::of(&[b"SET", &key, b"cart"]),
            Batch::of(&[b"GET", &key]),
            Batch::of(&[b"EVAL", b"return redis.call('SET', KEYS[1], 'cart')", b"1", &key]),
        ];
        connection.call(&requests[0], |_| {}).await?;
        users.push((number, connection, requests));
    }
    sleep(Duration::from_secs(1)).await;
    let began = Instant::now();
    let users = users.into_iter().map(|(number, mut connection, requests)| async move {
        let (mut due, mut samples) = (began + PERIOD * number / USERS, Vec::new());
        while due < began + LENGTH {
            sleep_until(due).await;
            let counts = connection.call(&requests[samples.len() % requests.len()], |_| {}).await?;
            samples.push((due.elapsed().as_secs_f64() * 1e3, counts.refused));
            due += PERIOD;
        }
        anyhow::Ok(samples)
    });
    let (rate, samples) = tokio::try_join!(saturate(noisy, &batches, LENGTH), try_join_all(users))?;
    let (mut times_ms, errors): (Vec<f64>, Vec<u64>) = samples.into_iter().flatten().unzip();
    Ok([
        Figure::new("its requests", rate, "/s"),
        Figure::new("quiet p50", at(&mut times_ms, 0.5), "ms"),
        Figure::new("p99", at(&mut times_ms, 0.99), "ms"),
        Figure::count("errors", errors.iter().sum()),
    ])
}
