//! `sojourn doctor`: lists what is unwell in a world, each with the command that mends it.
//!
//! [`gather`] asks the nodes what other commands ask them too, [`crate::health`] decides without asking anybody, and [`report`] shows the
//! result to people, scripts and monitoring systems.

pub mod gather;
mod report;

pub use report::problems;

use super::{
    client::{Client, NodeArgs},
    output,
    transfer::archive::{Reader, stays},
};
use crate::health::{
    self, Judgement,
    thresholds::{self, Thresholds},
};
use clap::Args;
use report::{Form, State};
use sojourn_admin::{Backup, Seen, api::ClusterIdentity};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

const EXIT_CODES: &str = "\
Exit codes:
  0  healthy
  1  warnings
  2  critical problems (or invalid arguments)
  3  no region could be checked

Examples:
  sojourn doctor
  sojourn doctor --node na-1:7402,eu-1:7402 --backup /backup/*.sojourn
  sojourn doctor -o nagios --lag 10s,2m
  sojourn doctor -o prometheus > /var/lib/prometheus/node-exporter/sojourn.prom";

/// Run health checks and print a fix for each problem.
///
/// A critical problem makes sessions unavailable now or within hours. A warning should be fixed before the next
/// failure. Pass one node of each region with --node; all nodes of those regions are checked. The report ends with the
/// failures that the cluster would survive, which do not affect the exit code.
#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub struct DoctorArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    output: Form,
    /// Timeout for each request
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = thresholds::duration)]
    timeout: u64,
    /// Report only problems that last this long, to ignore elections and restarts
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = thresholds::duration)]
    lasting: u64,
    /// Backup files or S3 prefixes; the newest one is checked, with data residency that of each area
    #[arg(long, value_name = "FILE", num_args = 1..)]
    backup: Vec<PathBuf>,
    /// Expect backups of only this area, because the others keep and check their own; repeatable
    #[arg(long, value_name = "NAME", requires = "backup")]
    backup_area: Vec<String>,
    #[command(flatten)]
    thresholds: Thresholds,
}

/// Runs the command, and ends the process with the exit code that says how the world is.
///
/// # Errors
/// The result cannot be represented in JSON, which is a bug.
pub async fn run(args: DoctorArgs) -> anyhow::Result<()> {
    // One client for both looks, since it may ask for a password.
    let client = Client::new(&args.node);
    let (mut seen, mut found) = look(&client, &args).await;
    if found.findings().next().is_some() {
        tokio::time::sleep(Duration::from_millis(args.lasting)).await;
        let again = look(&client, &args).await;
        (seen, found) = (again.0, again.1.lasting_since(&found));
    }
    let state = State::of(found.worst(), !seen.regions.is_empty());
    let printed = output::print(&report::show(args.output, state, &found, &seen)?);
    std::process::exit(if printed.is_ok() { state.code() } else { State::Unknown.code() })
}

async fn look(client: &Client, args: &DoctorArgs) -> (Seen, Judgement) {
    let mut seen = gather::gather(client, Duration::from_millis(args.timeout)).await;
    let cluster = seen.regions.first().map(|region| region.status.cluster());
    (seen.backups, seen.backup_areas) = (
        args.backup.iter().flat_map(|location| backups(location, cluster.as_ref())).collect(),
        args.backup_area.clone(),
    );
    let found = health::judge(&seen, &args.thresholds);
    (seen, found)
}

fn backups(location: &Path, cluster: Option<&ClusterIdentity>) -> Vec<Backup> {
    match super::transfer::location::newest(location, cluster) {
        Ok(paths) => paths.iter().map(|path| backup(path, location)).collect(),
        Err(error) => {
            vec![Backup {
                path: location.display().to_string(),
                prefix: None,
                head: Err(format!("{error:#}")),
                area: None,
            }]
        }
    }
}

/// What the beginning of a backup says.
fn backup(path: &Path, location: &Path) -> Backup {
    let head = Reader::open(path).map(|(head, _)| head).map_err(|error| format!("{error:#}"));
    let pinned = head.as_ref().ok().filter(|head| head.namespaces.iter().any(stays));
    let area = pinned.and_then(|head| Some(head.area.as_ref()?.name.clone()));
    let prefix = (path.file_name() != location.file_name()).then(|| location.display().to_string());
    Backup { path: path.display().to_string(), prefix, head: head.map(|head| (head.cluster(), head.at)), area }
}
