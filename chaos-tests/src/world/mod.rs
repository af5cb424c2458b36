//! Measures a world of three regions on this machine: `chaos-tests world`.
//!
//! Three regions of three nodes, 80 ms from each other one way. Every figure stands beside the value that is wanted; clocks are
//! one machine's, so that times of different regions can be compared.

mod asker;
mod bytes;
mod join;
mod lag;
mod loads;
pub(crate) mod losses;
mod lost;
mod near;
mod plan;
mod reads;
mod report;
mod resurrect;
mod revoke;
mod writes;

pub use plan::{Figure, Plan};
pub use report::{Report, Row};

use crate::figures::{save, tell};
use anyhow::Context;
use clap::Parser;
use sojourn_test_kit::{
    client::{admin::AGREED_MAX, resp::Reply},
    cluster::Cluster,
    wait_until,
};
use std::{
    io::{Write, stdout},
    path::PathBuf,
};

/// Measures a world of three regions with 80 ms between them.
#[derive(Debug, Parser)]
pub struct WorldArgs {
    /// The headline figures in about six minutes.
    #[arg(long, conflicts_with = "smoke")]
    quick: bool,
    /// Two minutes, to see that everything works; its figures mean nothing.
    #[arg(long)]
    smoke: bool,
    /// Only these figures.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Figure>,
    /// How many sessions are destroyed in races, instead of the plan's number.
    #[arg(long, value_name = "COUNT")]
    destroys: Option<u64>,
    /// How often a region is lost and comes back, instead of the plan's number.
    #[arg(long, value_name = "COUNT")]
    region_losses: Option<usize>,
    /// Where to write everything as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Where the data goes: a directory on the disk that is measured.
    #[arg(long, value_name = "DIRECTORY", default_value_os_t = std::env::temp_dir())]
    place: PathBuf,
}

/// Measures and prints.
///
/// # Errors
/// A world does not start, or gives an answer that it must not give.
pub fn run(args: &WorldArgs) -> anyhow::Result<()> {
    let mut plan = match (args.quick, args.smoke) {
        (_, true) => Plan::smoke(args.place.clone()),
        (true, _) => Plan::quick(args.place.clone()),
        _ => Plan::full(args.place.clone()),
    };
    if !args.only.is_empty() {
        plan.figures.clone_from(&args.only);
    }
    plan.destroys = args.destroys.unwrap_or(plan.destroys);
    plan.region_losses = args.region_losses.unwrap_or(plan.region_losses);
    if !args.smoke {
        crate::figures::ensure_optimised_server()?;
    }
    let report = measure(&plan, &mut tell)?;
    writeln!(stdout(), "{report}")?;
    save(args.json.as_deref(), &serde_json::to_string_pretty(&report)?)
}

/// Runs a plan and tells what it measures as it goes.
///
/// # Errors
/// See [`run`].
pub fn measure(plan: &Plan, tell: &mut dyn FnMut(&str)) -> anyhow::Result<Report> {
    let mut report = Report { delay_ms: plan.delay.as_secs_f64() * 1e3, ..Report::default() };
    let mut left = None;
    for figure in &plan.figures {
        tell(&format!("{}: {}", figure.name(), figure.about()));
        let rows = match figure {
            Figure::Lag => within(&mut left, plan, |world| lag::run(plan, world)),
            Figure::Writes => apart(&mut left, || writes::run(plan)),
            Figure::Reads => within(&mut left, plan, |world| reads::run(plan, world)),
            Figure::Bytes => within(&mut left, plan, |world| bytes::run(plan, world)),
            Figure::Lost => apart(&mut left, || lost::run(plan)),
            Figure::Revoke => within(&mut left, plan, |world| revoke::run(plan, world)),
            Figure::Resurrect => within(&mut left, plan, |world| resurrect::run(plan, world)),
            Figure::Geo => apart(&mut left, || losses::geo(plan)),
            Figure::Cut => apart(&mut left, || losses::cut(plan)),
            Figure::Frozen => apart(&mut left, || losses::frozen(plan)),
            Figure::Join => within(&mut left, plan, |world| join::run(plan, world)),
        };
        for row in rows.with_context(|| format!("cannot measure {}", figure.name()))? {
            tell(&format!("{}: {row}", figure.name()));
            report.rows.push(Row { figure: figure.name(), ..row });
        }
    }
    Ok(report)
}

/// Measures in a world that is whole afterwards: the one that an earlier figure has `left`, if there is one.
fn within(
    left: &mut Option<Cluster>,
    plan: &Plan,
    measure: impl FnOnce(&mut Cluster) -> anyhow::Result<Vec<Row>>,
) -> anyhow::Result<Vec<Row>> {
    let mut world = match left.take() {
        Some(world) => clear(&world).map(|()| world)?,
        None => plan.start(Vec::new())?,
    };
    let rows = measure(&mut world).with_context(|| world.tails())?;
    *left = plan.same_world.then_some(world);
    Ok(rows)
}

/// Measures in worlds of its own, beside which no other runs.
fn apart(left: &mut Option<Cluster>, measure: impl FnOnce() -> anyhow::Result<Vec<Row>>) -> anyhow::Result<Vec<Row>> {
    *left = None;
    measure()
}

/// Ends all sessions, and waits until every region knows.
fn clear(world: &Cluster) -> anyhow::Result<()> {
    let mut client = world.regions()[0].first().connect()?;
    wait_until("all sessions to end", AGREED_MAX, || client.say("FLUSHDB").is_ok_and(|said| said == Reply::Okay))?;
    loads::until_followed(world, 0)
}
