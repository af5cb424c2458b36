//! `sojourn settings`: namespaces, users, the failover policy and the areas as one TOML file.
//!
//! [`file`] reads it, [`export`] writes it, [`plan`] compares it with the cluster, and [`cluster`] has all requests.

mod cluster;
mod export;
mod file;
mod plan;
mod secret;
mod step;
#[cfg(test)]
mod tests;

pub use cluster::preview_namespace;
pub use plan::preview_policy;
pub use step::Plan;

use super::{
    client::{Client, NodeArgs},
    consent::{ConsentArgs, PlanArgs},
    output::{self, Format, counted},
    residency::WaitArgs,
};
use anyhow::Context;
use clap::{Args, Subcommand};
use file::SettingsFile;
use plan::Options;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Exit codes of `diff`:
  0  the cluster matches the file
  1  failure, such as a mistake in the file
  2  invalid arguments
  3  drift: `apply` would change something

Examples:
  sojourn settings export > settings.toml
  sojourn settings diff settings.toml --prune
  sojourn settings apply settings.toml";

/// The exit code of `diff` if the cluster differs from the file.
const DRIFT: i32 = 3;

/// Keep namespaces, users, the failover policy and residency areas in a TOML file.
///
/// A key that the file omits keeps its value, and nothing is removed without --prune. Passwords are references to
/// environment variables or files. For the configuration of one node, see `sojourn config`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct SettingsArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Print the cluster's settings as commented TOML, without secrets
    Export,
    /// Show what `apply` would change and how many sessions that affects; exit with 3 if there is a difference
    Diff {
        #[command(flatten)]
        file: FileArgs,
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Change the cluster to match the file
    ///
    /// The whole file is checked first, so a mistake changes nothing. If the command is interrupted, run it again.
    Apply {
        #[command(flatten)]
        file: FileArgs,
        #[command(flatten)]
        plan: PlanArgs,
        #[command(flatten)]
        consent: ConsentArgs,
        #[command(flatten)]
        wait: WaitArgs,
    },
}

#[derive(Debug, Args)]
struct FileArgs {
    /// Settings file, or - for standard input
    file: PathBuf,
    /// Also remove what the file does not list: namespaces with their sessions, users, grants, previous passwords and areas
    #[arg(long)]
    prune: bool,
    /// Neither read nor change passwords
    #[arg(long)]
    skip_passwords: bool,
    /// Allow a region to change area even if that takes pinned sessions out of their area
    #[arg(long)]
    leave_area: bool,
}

/// Runs the command. If `diff` finds drift, it ends the process.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: SettingsArgs) -> anyhow::Result<()> {
    let client = Client::new(&args.node);
    match args.act {
        Act::Export => output::print(&export::text(&cluster::read(&client, true, false).await?)),
        Act::Diff { file, output } => {
            let plan = planned(&client, &file, false).await?;
            output.print(&plan, Plan::page)?;
            if !plan.changes.is_empty() {
                std::process::exit(DRIFT);
            }
            Ok(())
        }
        Act::Apply { file, plan: preview, consent, wait } => {
            let plan = planned(&client, &file, true).await?;
            if preview.dry_run {
                return preview.print(&plan, Plan::page);
            }
            if plan.changes.is_empty() {
                return output::print(&plan.page());
            }
            consent.ask(&plan.page())?;
            apply(&client, &plan, wait).await
        }
    }
}

/// Reads and checks the file, and compares it with the cluster. A job that only looks for drift may lack the secrets.
async fn planned(client: &Client, args: &FileArgs, needs_secrets: bool) -> anyhow::Result<Plan> {
    let mut file = SettingsFile::read(&args.file)?;
    let unread = if args.skip_passwords { Vec::new() } else { file.read_secrets(&args.file) };
    if needs_secrets {
        file.check(unread.clone())?;
    }
    let has_secrets = file.secrets().any(|secret| secret.value.is_some());
    let current = cluster::read(client, args.prune || !file.users.is_empty(), has_secrets).await?;
    let options = Options { prune: args.prune, leave_area: args.leave_area, skip_passwords: args.skip_passwords };
    let (mut plan, mut mistakes) = plan::compare(&file, &current, options);
    mistakes.extend(cluster::forecast(client, &mut plan.changes).await?);
    file.check(mistakes)?;
    plan.warnings
        .extend(unread.iter().map(|it| format!("the password in line {} is not compared: {}", it.line, it.text)));
    Ok(plan)
}

async fn apply(client: &Client, plan: &Plan, wait: WaitArgs) -> anyhow::Result<()> {
    let all = counted(plan.changes.len() as u64, "change");
    for (done, step) in plan.changes.iter().enumerate() {
        cluster::execute(client, &step.action).await.with_context(|| {
            format!(
                "stopped after {done} of {all}; apply the file again to resume. Cannot {} {}",
                step.verb, step.object
            )
        })?;
    }
    output::print(&format!("Applied {all}.\n"))?;
    if !plan.changes.iter().any(|step| step.moves_sessions) {
        return Ok(());
    }
    wait.run(client, |_| true, "Each region now stores only the sessions that it is allowed to.").await
}
