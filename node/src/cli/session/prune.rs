//! `sojourn session prune`: ends the sessions that a flood has left.

use crate::cli::{client::Client, consent::ConsentArgs, flags::duration, output};
use clap::Args;
use sojourn_admin::api::{Prune, Pruned};
use sojourn_gateway::notation::show_duration;

#[derive(Debug, Args)]
pub struct PruneArgs {
    /// Only sessions created within this time, such as 1h
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    begun_within: u64,
    /// Only ids that match this glob, such as 'sess:*'
    #[arg(long, value_name = "GLOB")]
    pattern: Option<String>,
    /// Count the sessions without deleting them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: ConsentArgs,
}

pub async fn run(client: &Client, namespace: String, args: PruneArgs) -> anyhow::Result<()> {
    let PruneArgs { begun_within, pattern, dry_run, consent } = args;
    let prune =
        Prune { namespace: namespace.clone(), begun_within_ms: begun_within, pattern, dry_run: true, from: None };
    let Pruned { sessions, with_user, .. } = all(client, prune.clone()).await?;
    let mut foreseen = format!(
        "{sessions} sessions of {namespace} began within {}, name no user, were saved once and never used again.\n",
        show_duration(begun_within)
    );
    if sessions > 0 && with_user == 0 {
        foreseen += "No session names a user here. So whoever has logged in and opened no page since is among them.\n";
    }
    if dry_run || sessions == 0 {
        return output::print(&foreseen);
    }
    consent.ask(
        &(foreseen + "They will end, and so will locks and cached values of that kind; --pattern spares those.\n"),
    )?;
    let ended = all(client, Prune { dry_run: false, ..prune }).await?.sessions;
    output::print(&format!("{ended} sessions have ended.\n"))
}

/// Goes through all sessions.
async fn all(client: &Client, mut prune: Prune) -> anyhow::Result<Pruned> {
    let mut sum = Pruned::default();
    loop {
        let Pruned { sessions, with_user, next } = client.post("/v1/sessions/prune", &prune).await?;
        sum = Pruned { sessions: sum.sessions + sessions, with_user: sum.with_user + with_user, next };
        prune.from = next;
        if next.is_none() {
            return Ok(sum);
        }
    }
}
