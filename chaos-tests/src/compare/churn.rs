//! A region whose sessions are created and expire at a steady rate: latency, memory and disk over time, then a restart and a join
//! under the same load. Every session is also read once, at half of its lifetime, and has to be there.

use super::{Plan, join, restart};
use crate::{
    figures::tell,
    load::{Delays, Going, Keys, Load, Operation, Protocol, Target, Values, fill_staggered, steady},
};
use anyhow::ensure;
use serde::Serialize;
use sojourn_test_kit::cluster::Region;
use std::{thread::sleep, time::Instant};

const VALUE_BYTES: usize = 150;

/// Of each of the two loads.
const CONNECTIONS: usize = 128;

/// How often the nodes are looked at.
const SAMPLES: u32 = 30;

/// The node that takes most of each, at one time.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Sample {
    /// Since the region was filled.
    pub seconds: f64,
    /// Live sessions in the region.
    pub sessions: i64,
    /// Resident memory.
    pub resident_bytes: u64,
    /// Disk of the storage engine.
    pub engine_bytes: u64,
    /// Disk of everything, including the log.
    pub disk_bytes: u64,
}

/// One run.
#[derive(Clone, Debug, Serialize)]
pub struct Churn {
    /// How many sessions were to be live.
    pub sessions: u64,
    /// How many were created, read and expired in a second.
    pub per_s: u64,
    /// In order.
    pub samples: Vec<Sample>,
    /// Latencies before the restart.
    pub writes: Delays,
    /// The same of reads.
    pub reads: Delays,
    /// From a killed node's start until it answered.
    pub restart_s: f64,
    /// From a fourth node's start until replicas and leaders were spread.
    pub join_s: f64,
    /// Latencies of writes meanwhile.
    pub writes_joining: Delays,
}

impl Churn {
    /// The peak of a figure in each third of the run. It has levelled off if the last two are alike.
    pub fn peaks(&self, figure: impl Fn(&Sample) -> u64) -> Vec<u64> {
        let thirds = self.samples.chunks(self.samples.len().div_ceil(3).max(1));
        thirds.filter_map(|third| third.iter().map(&figure).max()).collect()
    }
}

pub(super) fn measure(region: &mut Region, plan: &Plan) -> anyhow::Result<Churn> {
    let (sessions, per_s) = (plan.sessions_held, plan.churn_per_s);
    region.spread(join::JOIN_MAX)?;
    let (mut target, values, filling) = (Target::of(region), Values::varied(VALUE_BYTES), Instant::now());
    let next = fill_staggered(&target, sessions, per_s, &values)?;
    tell(&format!("sojourn: created {next} sessions in {:.0} s", filling.elapsed().as_secs_f64()));
    target.addresses.remove(restart::NODE);
    target.protocol = Protocol::Expiring(sessions.div_ceil(per_s));
    let start = |operation, first| {
        let load = Load { values: values.clone(), ..Load::new(operation, Keys::Counting(first), 0, CONNECTIONS) };
        steady(target.clone(), load, per_s as f64)
    };
    let (writes, reads) = (start(Operation::Create, next)?, start(Operation::Get, next - sessions / 2)?);
    let began = Instant::now();
    let watched = watch(region, plan, [&writes, &reads]).and_then(|samples| {
        let ended = Instant::now();
        let live = next + began.elapsed().as_secs() * per_s - sessions / 4;
        Ok((samples, ended, restart::time(region, live)?, join::add_node(region, &writes)?))
    });
    // Why a load has failed says more than what became of the waiting for it.
    let (writes, reads, (samples, ended, restart_s, joining)) = (writes.end()?, reads.end()?, watched?);
    Ok(Churn {
        sessions,
        per_s,
        samples,
        writes: Delays::of(&writes, began, ended)?,
        reads: Delays::of(&reads, began, ended)?,
        restart_s,
        join_s: (joining.end - joining.start).as_secs_f64(),
        writes_joining: Delays::of(&writes, joining.start, joining.end)?,
    })
}

fn watch(region: &Region, plan: &Plan, loads: [&Going; 2]) -> anyhow::Result<Vec<Sample>> {
    let (began, mut samples) = (Instant::now(), Vec::new());
    for number in 1..=SAMPLES {
        sleep((plan.churn * number / SAMPLES).saturating_sub(began.elapsed()));
        ensure!(!loads.iter().any(|load| load.has_failed()), "the load has failed");
        let sessions = redis::from_redis_value(region.first().connect()?.until_answered(&[b"DBSIZE"])?)?;
        let (mut resident_bytes, mut engine_bytes, mut disk_bytes) = (0, 0, 0);
        for node in region.nodes() {
            resident_bytes = node.child()?.usage()?.resident_bytes.max(resident_bytes);
            (engine_bytes, disk_bytes) = (node.stored_bytes()?.max(engine_bytes), node.disk_bytes()?.max(disk_bytes));
        }
        let seconds = began.elapsed().as_secs_f64();
        let [memory, engine, disk] = [resident_bytes, engine_bytes, disk_bytes].map(|bytes| bytes >> 20);
        tell(&format!(
            "sojourn: {seconds:.0} s: {sessions} sessions; memory {memory}, engine {engine}, disk {disk} MiB"
        ));
        samples.push(Sample { seconds, sessions, resident_bytes, engine_bytes, disk_bytes });
    }
    Ok(samples)
}
