//! How far the copies of other regions are behind: from a write's acknowledgement in one region until another one shows it,
//! without the one-way delay.
//!
//! Every region is written to at a steady rate. Beside that probes write a session in one region and read it in another until
//! they see it; each read counts from its beginning to its end, so a probe is late rather than early.

use super::{Plan, loads};
use crate::{
    figures::at,
    scenario::{Figure, Figures},
};
use anyhow::{Context, ensure};
use sojourn_test_kit::{
    client::resp::Reply,
    cluster::{Cluster, Node},
    in_parallel,
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Connections of each region's load: so many that a write hardly ever waits for one.
const CONNECTIONS: usize = 64;

/// Probes from each region to each other one.
const PROBES_PER_PAIR: usize = 2;

/// Sessions that one probe writes in turn, so that several shards are probed.
const SESSIONS_PER_PROBE: u64 = 4;

/// How long before a copy can be there a probe begins to look for it, and how often it looks.
const EARLY: Duration = Duration::from_millis(5);
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// A write that is not seen for so long is lost.
const SEEN_MAX: Duration = Duration::from_secs(120);

pub(super) fn run(plan: &Plan, world: &Cluster) -> Figures {
    let rows = plan.lag_writes_per_s.iter().map(|writes_per_s| under_load(plan, world, *writes_per_s));
    loads::with_replica_reads(world, || Ok(rows.collect::<anyhow::Result<Vec<_>>>()?.concat()))
}

fn under_load(plan: &Plan, world: &Cluster, writes_per_s: f64) -> Figures {
    let loads = loads::begin(plan, world.regions(), CONNECTIONS, writes_per_s)?;
    sleep(plan.warm_up);
    let until = Instant::now() + plan.measured;
    let (from, probed) = (Instant::now(), probe_all(plan, world, until));
    let mut written_ms = loads::end(loads, from..until)?;
    let mut lags_ms = probed?;
    let (probes, rate) = (lags_ms.len(), format!("{writes_per_s:.0} writes/s in each region"));
    let part = |values: &mut Vec<f64>, part| at(values, part).context("nothing was measured");
    let took = part(&mut written_ms, 0.99)?;
    Ok(vec![
        Figure::new(format!("lag above the delay p50, {rate}"), part(&mut lags_ms, 0.5)?, "ms"),
        Figure::new(format!("lag above the delay p99, {rate}"), part(&mut lags_ms, 0.99)?, "ms")
            .wanted(100.0)
            .note(format!("{probes} probes; those writes took p99 {took:.2} ms")),
    ])
}

fn probe_all(plan: &Plan, world: &Cluster, until: Instant) -> anyhow::Result<Vec<f64>> {
    let regions = world.regions();
    let pairs = (0..regions.len()).flat_map(|from| (0..regions.len()).map(move |to| (from, to)));
    let probes = pairs.filter(|(from, to)| from != to).flat_map(|pair| (0..PROBES_PER_PAIR).map(move |n| (pair, n)));
    let lags_ms = in_parallel(probes, |((from, to), number)| {
        let [writer, reader] = [from, to].map(|region| &regions[region].nodes()[number]);
        probe(writer, reader, &format!("probe:{from}:{to}:{number}"), plan.delay, until)
    })?;
    Ok(lags_ms.concat())
}

/// Lags in ms of one session's writes.
fn probe(writer: &Node, reader: &Node, session: &str, delay: Duration, until: Instant) -> anyhow::Result<Vec<f64>> {
    let (mut writer, mut reader, mut lags_ms) = (writer.connect()?, reader.connect()?, Vec::new());
    for number in 0_u64.. {
        // One at least, however slow the machine is.
        if Instant::now() >= until && !lags_ms.is_empty() {
            break;
        }
        let (session, value) = (format!("{session}:{}", number % SESSIONS_PER_PROBE), number.to_string());
        let written = writer.until_answered(&[b"SET", session.as_bytes(), value.as_bytes(), b"EX", b"3600"])?;
        ensure!(written == Reply::Okay, "{session} cannot be written: {written:?}");
        let acknowledged = Instant::now();
        sleep(delay.saturating_sub(EARLY));
        while reader.get(&session)?.as_ref() != Some(&value) {
            ensure!(acknowledged.elapsed() < SEEN_MAX, "{session} is not seen in another region");
            sleep(LOOK_EVERY);
        }
        // What is not known at all is asked for elsewhere, which is no copy's doing.
        if number >= SESSIONS_PER_PROBE {
            lags_ms.push(acknowledged.elapsed().as_secs_f64() * 1e3 - delay.as_secs_f64() * 1e3);
        }
    }
    Ok(lags_ms)
}
