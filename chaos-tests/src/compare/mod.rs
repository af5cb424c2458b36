//! Compares Sojourn with other stores: the same load, the same disk, in turn, every fsync verified.

mod app;
mod budget;
mod churn;
mod failover;
mod join;
mod memory;
mod plan;
mod rates;
mod ratios;
mod regions;
mod report;
mod restart;
mod secured;
mod verify;
mod views;
mod web;

pub use app::compare_app;
pub(crate) use join::Join;
pub use plan::{Part, Plan};
pub use report::Report;

use crate::figures::tell;
use anyhow::Context;
use serde::Serialize;
use sojourn_test_kit::cluster::{Region, profile_of, sojourn_binary};

/// A store that takes part.
#[derive(Clone, Debug, Serialize)]
pub struct Participant {
    /// Its name.
    pub name: &'static str,
    /// What runs.
    pub description: &'static str,
    /// What its program says of itself.
    pub version: String,
}

/// Runs a plan and tells how far it is.
///
/// # Errors
/// A store is missing, gives a wrong answer, or acknowledges what it has not synced. The text has what was measured before.
pub fn compare(plan: &Plan) -> anyhow::Result<Report> {
    let mut report = Report { profile: profile_of(&sojourn_binary()?), ..Report::default() };
    for store in &plan.stores {
        let (name, description) = store.about();
        let version = store.version().with_context(|| format!("{name} cannot be asked for its version"))?;
        tell(&format!("{name}: {version} ({description})"));
        report.stores.push(Participant { name, description, version });
    }
    for part in &plan.parts {
        tell(&format!("measuring: {part:?}"));
        measure(*part, plan, &mut report).with_context(|| format!("{report}the part {part:?} failed"))?;
    }
    report.ratios = ratios::of(&report);
    Ok(report)
}

fn measure(part: Part, plan: &Plan, report: &mut Report) -> anyhow::Result<()> {
    match part {
        Part::Syncs => report.syncs = verify::run(plan)?,
        Part::Rates => report.rates.extend(rates::run(plan)?),
        Part::Views => report.rates.extend(views::run(plan)?),
        Part::Regions => report.regions = regions::run(plan)?,
        Part::Idle => report.idle = regions::idle(plan)?,
        Part::Failover => report.failover = failover::run(plan)?,
        Part::Memory => report.memory = memory::run(plan)?,
        Part::Restart => report.restart = Some(on_region(plan, restart::measure)?),
        Part::Secured => report.secured = Some(secured::run(plan)?),
        Part::Join => report.join = Some(on_region(plan, join::measure)?),
        Part::Churn => report.churn = Some(on_region(plan, churn::measure)?),
        Part::Web => report.web = web::run(plan)?,
        Part::Budget => report.budget = budget::run(plan)?,
    }
    Ok(())
}

/// Measures on a new region, whose logs explain a failure.
fn on_region<T>(plan: &Plan, measure: fn(&mut Region, &Plan) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut region = Region::start(&plan.region())?;
    measure(&mut region, plan).with_context(|| region.tails())
}
