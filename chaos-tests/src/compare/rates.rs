//! Operations per second, latencies and CPU, in turn: A B A B, so that what else the machine does meets all alike.

use super::{Plan, plan::Workload};
use crate::{
    figures::{in_turn, tell},
    load::{self, Keys, Load, Measured, Operation, Zipf},
    peers::Running,
};
use anyhow::Context;
use serde::Serialize;
use sojourn_test_kit::Usage;
use std::{collections::BTreeMap, time::Duration};

/// Connections that fill a store with sessions.
pub(super) const FILLING_CONNECTIONS: usize = 256;

/// What one store did under one load: medians of its turns.
#[derive(Clone, Debug, Serialize)]
pub struct Rate {
    /// Which load.
    pub workload: String,
    /// Whether ratios are taken from it.
    pub headline: bool,
    /// The operation's name.
    pub operation: &'static str,
    /// Requests in one pipeline.
    pub pipeline: u64,
    /// Which store.
    pub store: &'static str,
    /// Operations per second.
    pub operations_per_s: f64,
    /// Half of the operations took no longer.
    pub p50_ms: f64,
    /// 99 of 100 took no longer.
    pub p99_ms: f64,
    /// 999 of 1000 took no longer.
    pub p999_ms: f64,
    /// Answers of all turns that asked to try again.
    pub refused: u64,
    /// CPU time of all its servers for one operation.
    pub server_cpu_us: f64,
    /// CPU time of the generator for one operation.
    pub generator_cpu_us: f64,
    /// Memory of all its servers at the end.
    pub resident_mib: f64,
}

pub(super) fn run(plan: &Plan) -> anyhow::Result<Vec<Rate>> {
    let mut rates = Vec::new();
    // Sessions of one size stay for all loads of that size.
    let mut sizes: Vec<(usize, u64)> =
        plan.workloads.iter().map(|workload| (workload.value_bytes, workload.sessions)).collect();
    sizes.sort_unstable();
    sizes.dedup();
    for (value_bytes, sessions) in sizes {
        let mut running = Vec::new();
        for store in &plan.stores {
            let store = store.start(&plan.place, false)?;
            fill(&store, value_bytes, sessions)?;
            running.push(store);
        }
        let mut created = sessions;
        let same = |workload: &&Workload| (workload.value_bytes, workload.sessions) == (value_bytes, sessions);
        for workload in plan.workloads.iter().filter(same) {
            rates.extend(compare(&running, workload, plan, &mut created)?);
        }
    }
    Ok(rates)
}

/// Creates so many sessions.
pub(super) fn fill(running: &Running, value_bytes: usize, sessions: u64) -> anyhow::Result<Measured> {
    load::fill(&running.target, 0..sessions, value_bytes, FILLING_CONNECTIONS).with_context(|| running.failed())
}

pub(super) fn compare(
    running: &[Running],
    workload: &Workload,
    plan: &Plan,
    created: &mut u64,
) -> anyhow::Result<Vec<Rate>> {
    let running = Vec::from_iter(running.iter().filter(|one| workload.pipeline == 1 || one.store.speaks_resp()));
    tell(&workload.name());
    // Each round creates or views other sessions.
    let step = match workload.operation {
        Operation::Create | Operation::Miss => CREATED_PER_ROUND,
        Operation::View | Operation::Extend => workload.sessions / plan.rounds as u64,
        Operation::Update | Operation::Get => 0,
    };
    let mut refused = BTreeMap::<_, u64>::new();
    let medians = in_turn(plan.rounds, &running, |round, running| {
        let (measured, used) = turn(running, workload, plan, *created + round * step)?;
        *refused.entry(running.store).or_default() += measured.refused;
        let [p50, p99, p999] = [50.0, 99.0, 99.9].map(|percent| measured.latency_ms(percent));
        let each_us = |cpu: Duration| cpu.as_secs_f64() * 1e6 / measured.operations as f64;
        let resident_mib = used.resident_bytes as f64 / f64::from(1 << 20);
        Ok([measured.rate(), p50, p99, p999, each_us(used.cpu), each_us(measured.generator_cpu), resident_mib])
    })?;
    *created += step * plan.rounds as u64;
    let rates = running.iter().zip(medians).map(|(running, medians)| {
        let [operations_per_s, p50_ms, p99_ms, p999_ms, server_cpu_us, generator_cpu_us, resident_mib] = medians;
        Rate {
            workload: workload.name(),
            headline: workload.is_headline(),
            operation: workload.operation.name(),
            pipeline: workload.pipeline,
            store: running.store.name(),
            operations_per_s,
            p50_ms,
            p99_ms,
            p999_ms,
            refused: refused[&running.store],
            server_cpu_us,
            generator_cpu_us,
            resident_mib,
        }
    });
    Ok(rates.collect())
}

/// More than any store creates in one turn.
const CREATED_PER_ROUND: u64 = 10_000_000;

fn turn(running: &Running, workload: &Workload, plan: &Plan, created: u64) -> anyhow::Result<(Measured, Usage)> {
    let keys = match workload.operation {
        Operation::Create | Operation::Miss => Keys::Counting(created),
        Operation::View | Operation::Extend => Keys::Cycling(created, workload.sessions),
        Operation::Update | Operation::Get if workload.is_zipf => Keys::Zipf(Zipf::new(workload.sessions)),
        Operation::Update | Operation::Get => Keys::Uniform(0..workload.sessions),
    };
    let load = Load::new(workload.operation, keys, workload.value_bytes, workload.connections);
    let load = Load { pipeline: workload.pipeline, ..load };
    let mut before = Ok(Usage::default());
    let measured = load.run(&running.target, plan.turn(), || before = running.usage());
    let measured = measured.with_context(|| format!("{} of {}", workload.name(), running.failed()))?;
    let (before, after) = (before?, running.usage()?);
    Ok((measured, Usage { cpu: after.cpu.saturating_sub(before.cpu), ..after }))
}
