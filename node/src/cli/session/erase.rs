//! `sojourn session erase`: erases one user, or shows how far that is.

use super::knows_no_users;
use crate::cli::{
    client::Client,
    consent::ConsentArgs,
    output::{self, Format, counted, table},
};
use clap::Args;
use sojourn_admin::{
    api::{EraseUser, Erasure, ErasureState},
    operations,
};
use sojourn_gateway::notation::printable;

#[derive(Debug, Args)]
pub struct EraseArgs {
    /// User to erase
    user: String,
    /// Only show the progress of an earlier erasure; exits with 1 until it is complete
    #[arg(long)]
    status: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    consent: ConsentArgs,
}

pub async fn run(client: &Client, namespace: String, args: EraseArgs) -> anyhow::Result<()> {
    let EraseArgs { user, status, output, consent } = args;
    let body = EraseUser { namespace: namespace.clone(), user: user.clone() };
    if status {
        let erasure = client.call(operations::get_erasure(&body)).await?;
        output.print(&erasure, progress)?;
        anyhow::ensure!(erasure.complete, "the erasure is not complete; if it stalls, `sojourn doctor` says why");
        return Ok(());
    }
    consent.ask(&format!(
        "This permanently erases the sessions of {} in namespace {namespace}, in all regions.\n",
        printable(&user)
    ))?;
    let erasure = client.call(operations::erase_user(&body)).await?;
    if erasure.destroyed == 0
        && let Some(advice) = knows_no_users(client, &namespace).await
    {
        output::say(&advice);
    }
    let next = if erasure.complete { "" } else { "The erasure continues in the background: check it with --status.\n" };
    output.print(&erasure, |erasure| {
        format!("Deleted {}.\n{}{next}", counted(erasure.destroyed, "session"), progress(erasure))
    })
}

fn progress(erasure: &Erasure) -> String {
    let rows = erasure.regions.iter().map(|(region, state)| {
        let pending = match state {
            ErasureState::Unreachable => "unknown (unreachable); it catches up when it returns",
            ErasureState::Deleting => "sessions or conflict log entries, then files",
            ErasureState::Rewriting => "logs, snapshots and engine files",
            ErasureState::Done => "nothing",
        };
        vec![region.clone(), pending.to_owned()]
    });
    table(&["REGION", "PENDING"], rows)
}
