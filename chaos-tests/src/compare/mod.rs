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

pub use app::{AppPlan, compare_app};

pub use plan::{Part, Plan};
pub use report::Report;

use anyhow::Context;
use serde::Serialize;
use sojourn_test_kit::cluster::{Profile, sojourn_binary};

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

/// Runs a plan and tells what it measures as it goes.
///
/// # Errors
/// A store is missing, gives a wrong answer, or acknowledges what it has not synced.
pub fn compare(plan: &Plan, tell: &mut dyn FnMut(&str)) -> anyhow::Result<Report> {
    let binary = sojourn_binary()?;
    let mut report = Report { profile: Profile::of(&binary).map(Profile::name), ..Report::default() };
    for store in &plan.stores {
        let version = store.version().with_context(|| format!("{} cannot be asked for its version", store.name()))?;
        tell(&format!("{}: {version} ({})", store.name(), store.description()));
        report.stores.push(Participant { name: store.name(), description: store.description(), version });
    }
    for part in &plan.parts {
        match part {
            Part::Syncs => report.syncs = verify::run(plan, tell)?,
            Part::Rates => report.rates.extend(rates::run(plan, tell)?),
            Part::Views => report.rates.extend(views::run(plan, tell)?),
            Part::Regions => report.regions = regions::run(plan, tell)?,
            Part::Idle => report.idle = regions::idle(plan, tell)?,
            Part::Failover => report.failover = failover::run(plan, tell)?,
            Part::Memory => report.memory = memory::run(plan, tell)?,
            Part::Restart => report.restart = Some(restart::run(plan, tell)?),
            Part::Secured => report.secured = Some(secured::run(plan, tell)?),
            Part::Join => report.join = Some(join::run(plan, tell)?),
            Part::Churn => report.churn = Some(churn::run(plan, tell)?),
            Part::Web => report.web = web::run(plan, tell)?,
            Part::Budget => report.budget = budget::run(plan, tell)?,
        }
    }
    report.ratios = ratios::of(&report);
    Ok(report)
}
