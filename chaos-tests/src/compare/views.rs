//! Page views over many sessions, each more than a minute after its last. Touches of fresh sessions would stay out of Sojourn's log.

use super::{
    Plan,
    plan::Workload,
    rates::{self, Rate},
};
use crate::{
    load::{Distribution, Operation, Values, fill_pipelined},
    peers::Store,
};
use anyhow::Context;
use std::{thread::sleep, time::Instant};

const VALUE_BYTES: usize = 150;

pub(super) fn run(plan: &Plan, tell: &mut dyn FnMut(&str)) -> anyhow::Result<Vec<Rate>> {
    let (sessions, mut running, mut filled) = (plan.sessions_held, Vec::new(), Instant::now());
    for store in plan.stores.iter().filter(|store| !matches!(store, Store::Etcd | Store::Nats)) {
        let started = store.start(&plan.place, false)?;
        fill_pipelined(&started.target, sessions, &Values::varied(VALUE_BYTES)).with_context(|| started.failed())?;
        running.push(started);
        if *store == Store::Sojourn {
            filled = Instant::now();
        }
    }
    sleep(plan.idle_before_views.saturating_sub(filled.elapsed()));
    let workload = Workload {
        operation: Operation::View,
        value_bytes: VALUE_BYTES,
        connections: 64,
        distribution: Distribution::Uniform,
        sessions,
    };
    rates::compare(&running, &workload, plan, &mut 0, tell)
}
