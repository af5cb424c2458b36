//! `chaos-tests world`: scenarios of three regions on this machine. They share its clock, so their times can be compared.

mod bytes;
mod failover;
mod join;
mod lag;
mod loads;
mod logouts;
mod losses;
mod near;
mod plan;
mod reads;
mod revoke;
mod writes;

use crate::{
    figures::{ensure_optimised_server, tell},
    scenario::{self, Figures, Scenario},
};
use clap::{Parser, ValueEnum};
use losses::Ack;
use plan::Plan;
use sojourn_test_kit::cluster::Cluster;
use std::path::PathBuf;

/// Measures a world of three regions with 80 ms between them.
#[derive(Debug, Parser)]
pub struct WorldArgs {
    /// Shorter measurements, for the headline figures.
    #[arg(long, conflicts_with = "smoke")]
    quick: bool,
    /// A few seconds of each scenario, to see that everything works; its figures mean nothing.
    #[arg(long)]
    smoke: bool,
    /// Only these scenarios.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Row>,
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

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Row {
    /// What writes notice of the other regions.
    Writes,
    /// Replication lag.
    Lag,
    /// The latency of reading another region's sessions.
    Reads,
    /// Bytes between regions for each write.
    Bytes,
    /// How long a user's revocation takes everywhere, also until near caches know of it.
    Revoke,
    /// Logouts race with saves and touches while links are cut.
    Resurrect,
    /// What writes notice of a node that joins their region.
    Join,
    /// How soon a lost region's sessions are writable elsewhere.
    Lost,
    /// Regions are killed and return, with `ack = geo`.
    Geo,
    /// The same with `ack = local`: whether the reported data-loss window and the reconciliation match what is missing.
    Cut,
    /// Regions are frozen past their lease and go on, while users log in and out.
    Frozen,
}

/// Runs the scenarios that the arguments name.
///
/// # Errors
/// One cannot be completed. A failed check is only reported: this command measures, and its callers read `holds` in the JSON.
pub fn run(args: &WorldArgs) -> anyhow::Result<()> {
    let mut plan = match (args.quick, args.smoke) {
        (_, true) => Plan::smoke(args.place.clone()),
        (true, _) => Plan::quick(args.place.clone()),
        _ => Plan::full(args.place.clone()),
    };
    plan.destroys = args.destroys.unwrap_or(plan.destroys);
    plan.region_losses = args.region_losses.unwrap_or(plan.region_losses);
    if !args.smoke {
        ensure_optimised_server()?;
    }
    let rows = if args.only.is_empty() { Row::value_variants() } else { &args.only };
    let report = scenario::measure(rows.iter().map(|row| row.scenario(plan.clone())).collect(), args.json.as_deref())?;
    report.check().unwrap_or_else(|failed| tell(&failed.to_string()));
    Ok(())
}

impl Row {
    fn scenario(self, plan: Plan) -> Scenario {
        let measuring = |plan: Plan, measure: fn(&Plan, &mut Cluster) -> Figures| {
            Scenario::measuring("", plan.cluster(), move |stage| measure(&plan, &mut stage.cluster))
        };
        let scenario = match self {
            Self::Writes => measuring(plan, writes::run),
            Self::Lag => measuring(plan, |plan, cluster| lag::run(plan, cluster)),
            Self::Reads => measuring(plan, |plan, cluster| reads::run(plan, cluster)),
            Self::Bytes => measuring(plan, |plan, cluster| bytes::run(plan, cluster)),
            Self::Revoke => measuring(plan, |plan, cluster| revoke::run(plan, cluster)),
            Self::Join => measuring(plan, join::run),
            Self::Lost => measuring(plan, failover::run),
            Self::Geo => losses::scenario(&plan, Ack::Geo),
            Self::Cut => losses::scenario(&plan, Ack::Local),
            Self::Resurrect => logouts::races(&plan),
            Self::Frozen => logouts::freezes(&plan),
        };
        Scenario { name: format!("{self:?}").to_lowercase(), ..scenario }
    }
}
