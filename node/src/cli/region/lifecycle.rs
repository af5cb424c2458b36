//! `sojourn region add` and `retire`.

use crate::{
    cli::{
        client::{Client, Refused},
        consent::{ConsentArgs, PlanArgs},
        follow::{FollowArgs, Progress},
        output,
    },
    config::parse_regions,
};
use anyhow::{Context, anyhow};
use clap::Args;
use sojourn_admin::{
    api::{AddRegion, RegionChange, RegionName},
    operations,
};
use std::time::{Duration, Instant};

const STEP_EVERY: Duration = Duration::from_secs(1);

/// For how long a retirement is retried while no node answers.
const RETRY_FOR: Duration = Duration::from_secs(300);

/// The arguments of `add`.
#[derive(Debug, Args)]
pub struct AddArgs {
    /// The new region's `region.name`
    name: String,
    /// Peer addresses of some of its nodes, such as 10.3.0.1 or 10.3.0.1:7403
    #[arg(required = true)]
    addresses: Vec<String>,
    /// Its `region.id`; not needed for na, eu and apac
    #[arg(long)]
    id: Option<u16>,
    /// Add a witness, which only votes, and make the failover of two regions automatic
    #[arg(long)]
    witness: bool,
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    consent: ConsentArgs,
    #[command(flatten)]
    follow: FollowArgs,
}

/// The arguments of `retire`.
#[derive(Debug, Args)]
pub struct RetireArgs {
    /// Region name
    name: String,
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    consent: ConsentArgs,
}

/// Admits a region, and follows it until it has all replicas.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn add(client: &Client, args: AddArgs) -> anyhow::Result<()> {
    let AddArgs { name, addresses, id, witness, plan, consent, follow } = args;
    let usual = crate::config::USUAL_REGIONS.iter().zip(0..).find(|(usual, _)| **usual == name).map(|(_, id)| id);
    let number = id
        .or(usual)
        .with_context(|| format!("the number of region {name} is missing\n  pass its `region.id` with --id"))?;
    let parsed = parse_regions(&format!("{number}:{name}={}", addresses.join("/")));
    let parsed = parsed.map_err(|_| anyhow!("invalid name or address\n  write each address as HOST or HOST:PORT"))?;
    let new = AddRegion {
        region: name.clone(),
        number,
        witness,
        nodes: parsed.into_values().flat_map(|region| region.entrances).collect(),
    };
    let planned = client.call(operations::plan_region_addition(&new)).await?;
    if plan.dry_run {
        return plan.print(&planned, page);
    }
    consent.ask(&page(&planned))?;
    client.call(operations::add_region(&new)).await?;
    output::print(&format!("{name} is admitted, and joins as soon as its nodes connect\n"))?;
    let look = async |client: &Client| {
        let RegionChange { steps, done, .. } = match client.call(operations::plan_region_addition(&new)).await {
            Err(error) if error.downcast_ref().is_some_and(Refused::is_conflict) => {
                return Ok(Progress::Failed(error.to_string()));
            }
            planned => planned?,
        };
        Ok(match steps.get(done as usize) {
            Some(step) => Progress::Going { done, of: steps.len() as u64, what: step.clone() },
            None => Progress::Over(format!("{name} has joined the cluster")),
        })
    };
    follow.run(client, look).await
}

/// Retires a region step by step. Unlike other operations, it pauses when the command is interrupted.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn retire(client: &Client, RetireArgs { name, plan, consent }: RetireArgs) -> anyhow::Result<()> {
    let region = RegionName { region: name.clone() };
    let mut change = client.call(operations::plan_region_retirement(&region)).await?;
    if plan.dry_run {
        return plan.print(&change, page);
    }
    consent.ask_for_name(&name, &page(&change))?;
    let (mut client, mut answered, mut shown) = (client.with_members().await, Instant::now(), String::new());
    while let Some(step) = change.steps.get(change.done as usize) {
        if *step != shown {
            output::print(&format!("[{}/{}] {step}\n", change.done + 1, change.steps.len()))?;
            shown.clone_from(step);
        }
        tokio::time::sleep(STEP_EVERY).await;
        let is_lasting = |refused: &Refused| refused.is_conflict() || refused.is_hopeless();
        match client.call(operations::retire_region(&region)).await {
            Ok(now) => (change, answered) = (now, Instant::now()),
            Err(error) if error.downcast_ref().is_some_and(is_lasting) || answered.elapsed() > RETRY_FOR => {
                return Err(error).context("the retirement has stopped; run the command again to resume it");
            }
            Err(_) => client.turn_to_another(),
        }
    }
    output::print(&format!(
        "{name} is retired. Stop its nodes, and delete it from any `world.regions` that lists it.\n"
    ))
}

fn page(RegionChange { steps, done, notes }: &RegionChange) -> String {
    let step = |(number, step)| format!("{number}. {step}{}\n", if number <= *done { " (done)" } else { "" });
    (1..).zip(steps).map(step).chain(notes.iter().map(|note| format!("{note}\n"))).collect()
}
