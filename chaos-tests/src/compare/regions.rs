//! What reads, page views, saves and idling cost in three regions of three nodes. Benchmarks of one region hide most of it.

use super::Plan;
use crate::{
    figures::in_turn,
    load::{Keys, Load, Operation, Stop, Target, Values, fill_pipelined},
    sites::configure,
};
use anyhow::Context;
use serde::Serialize;
use sojourn_test_kit::cluster::{Cluster, Spec};
use std::{
    array::from_fn,
    thread::sleep,
    time::{Duration, Instant},
};

const VALUE_BYTES: usize = 1_000;
const IDLE_VALUE_BYTES: usize = 150;
const ONE_WAY: Duration = Duration::from_millis(80);

/// The time that the other regions get to apply a load.
const DRAIN: Duration = Duration::from_secs(1);

/// Each lookup waits for a WAN round trip. With the usual connections, their cost would be lost in that of idling.
const LOOKUP_CONNECTIONS_FACTOR: usize = 8;

/// What one operation costs all nodes together, beyond what they use when idle.
#[derive(Clone, Debug, Serialize)]
pub struct RegionsCost {
    /// The operation.
    pub operation: &'static str,
    /// How many regions the cluster has.
    pub regions: usize,
    /// The operation's rate.
    pub operations_per_s: f64,
    /// CPU time.
    pub cpu_us: f64,
    /// The part of it in the clients' region.
    pub home_cpu_us: f64,
    /// Syncs of the log.
    pub syncs: f64,
    /// Bytes written to the log.
    pub log_bytes: f64,
    /// Bytes sent between regions.
    pub wan_bytes: f64,
}

/// What nine nodes use without requests.
#[derive(Clone, Debug, Serialize)]
pub struct IdleCost {
    /// How many sessions each region holds.
    pub sessions: u64,
    /// CPU time, in percent of one core.
    pub core_percent: f64,
    /// Bytes sent between regions.
    pub wan_bytes_per_s: f64,
}

/// CPU time in the other regions and at home, syncs, log bytes and WAN bytes.
type Counters = [f64; 5];

pub(super) fn run(plan: &Plan) -> anyhow::Result<Vec<RegionsCost>> {
    Ok([costs(plan, &plan.region())?, costs(plan, &plan.region().in_three_regions(ONE_WAY))?].concat())
}

fn costs(plan: &Plan, spec: &Spec) -> anyhow::Result<Vec<RegionsCost>> {
    let workload = plan.workloads.first().context("the plan has no workload")?;
    let (world, regions) = (Cluster::start(spec)?, spec.regions.len());
    // As by default for page views that are minutes apart.
    configure(&world, &[("touch_interval", "always")])?;
    let (target, values) = (Target::of(&world.regions()[0]), Values::varied(VALUE_BYTES));
    let sessions = fill_pipelined(&target, workload.sessions, values.clone())?;
    sleep(DRAIN + plan.measured);
    let idle = at_rest(&world, plan.measured)?;
    let measure = |operation: Operation| {
        let (keys, connections) = match operation {
            Operation::Miss => (Keys::Counting(sessions), workload.connections * LOOKUP_CONNECTIONS_FACTOR),
            _ => (Keys::Cycling(0, sessions), workload.connections),
        };
        let load = Load { operation, keys, values: values.clone(), connections, pipeline: 1 };
        let stop = Stop::Operations(workload.sessions * plan.rounds as u64);
        let (measured, busy, busy_s) = used(&world, || load.run(&target, stop, || {}))?;
        let [remote_cpu_us, home_cpu_us, syncs, log_bytes, wan_bytes] =
            from_fn(|at| (busy[at] - idle[at] * busy_s).max(0.0) / measured.operations as f64);
        let (operation, operations_per_s) = (operation.name(), measured.rate());
        let cpu_us = remote_cpu_us + home_cpu_us;
        Ok(RegionsCost { operation, regions, operations_per_s, cpu_us, home_cpu_us, syncs, log_bytes, wan_bytes })
    };
    let operations = [Operation::Get, Operation::Extend, Operation::View, Operation::Update, Operation::Miss];
    operations.into_iter().map(measure).collect()
}

/// Measures three regions without requests: empty, and then with many sessions.
pub(super) fn idle(plan: &Plan) -> anyhow::Result<Vec<IdleCost>> {
    let world = Cluster::start(&plan.region().in_three_regions(ONE_WAY))?;
    let measure = |sessions| {
        // The median leaves out a round in which the shards still save the load.
        let medians = in_turn(plan.rounds, &[&world], |_, world| at_rest(world, plan.measured))?;
        let [remote_cpu_us, home_cpu_us, .., wan_bytes_per_s] = medians[0];
        let core_percent = (remote_cpu_us + home_cpu_us) / 1e4;
        anyhow::Ok(IdleCost { sessions, core_percent, wan_bytes_per_s })
    };
    sleep(DRAIN);
    let empty = measure(0)?;
    let home = Target::of(&world.regions()[0]);
    let sessions = fill_pipelined(&home, plan.sessions_held, Values::varied(IDLE_VALUE_BYTES))?;
    sleep(plan.idle_before_views);
    Ok(vec![empty, measure(sessions)?])
}

/// By how much the counters grow in a second without requests.
fn at_rest(world: &Cluster, time: Duration) -> anyhow::Result<Counters> {
    let ((), counters, seconds) = used(world, || {
        sleep(time);
        Ok(())
    })?;
    Ok(counters.map(|grown| grown / seconds))
}

/// The result of `work`, by how much the counters grew, and in how many seconds.
fn used<T>(world: &Cluster, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<(T, Counters, f64)> {
    let (before, began) = (counters(world)?, Instant::now());
    let result = work()?;
    sleep(DRAIN);
    let after = counters(world)?;
    Ok((result, from_fn(|at| after[at] - before[at]), began.elapsed().as_secs_f64()))
}

fn counters(world: &Cluster) -> anyhow::Result<Counters> {
    let mut all = Counters::default();
    for (number, region) in world.regions().iter().enumerate() {
        for node in region.nodes() {
            let cpu_us = node.usage().cpu.as_secs_f64() * 1e6;
            let own = [
                if number == 0 { 0.0 } else { cpu_us },
                if number == 0 { cpu_us } else { 0.0 },
                node.metric("sojourn_log_syncs_total")?,
                node.metric("sojourn_log_written_bytes_total")?,
                node.metric_sum("sojourn_abroad_sent_bytes_total")?,
            ];
            all = from_fn(|at| all[at] + own[at]);
        }
    }
    Ok(all)
}
