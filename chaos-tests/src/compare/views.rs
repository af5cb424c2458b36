//! Page views over many sessions, each more than a minute after its last. Touches of fresh sessions would stay out of Sojourn's log.
//!
//! A second comparison follows with a `touch_interval` that keeps these out of it too.

use super::{
    Plan,
    plan::{HEADLINE, Workload},
    rates::{self, Rate},
};
use crate::{
    load::{Operation, Values, fill_pipelined},
    peers::{Servers, Store},
};
use anyhow::Context;
use sojourn_test_kit::client::admin::set_settings;
use std::{thread::sleep, time::Instant};

const VALUE_BYTES: usize = 150;

const LONG_INTERVAL: &str = "1h";

pub(super) fn run(plan: &Plan) -> anyhow::Result<Vec<Rate>> {
    let (sessions, mut running, mut filled) = (plan.sessions_held, Vec::new(), Instant::now());
    for store in plan.stores.iter().filter(|store| store.speaks_resp()) {
        let started = store.start(&plan.place, false)?;
        fill_pipelined(&started.target, sessions, Values::varied(VALUE_BYTES)).with_context(|| started.failed())?;
        running.push(started);
        if *store == Store::Sojourn {
            filled = Instant::now();
        }
    }
    sleep(plan.idle_before_views.saturating_sub(filled.elapsed()));
    let workload = Workload { operation: Operation::View, value_bytes: VALUE_BYTES, sessions, ..HEADLINE };
    let mut all = rates::compare(&running, &workload, plan, &mut 0)?;

    let (settings, label) = ([("touch_interval", LONG_INTERVAL)], format!("touch_interval = {LONG_INTERVAL}"));
    for store in &running {
        if let Servers::Region(region) = &store.servers {
            set_settings(region.nodes(), &settings)?;
        }
    }
    let unlogged = rates::compare(&running, &workload, plan, &mut 0)?;
    all.extend(unlogged.into_iter().map(|rate| Rate { workload: format!("{}, {label}", rate.workload), ..rate }));
    Ok(all)
}
