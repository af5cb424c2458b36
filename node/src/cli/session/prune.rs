//! `sojourn session prune`: ends the sessions that a flood has left.

use crate::cli::{
    client::Client,
    consent::ConsentArgs,
    flags::duration,
    output::{self, counted},
};
use clap::Args;
use sojourn_admin::{
    api::{Prune, Pruned},
    operations,
};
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
        "Found {} in {namespace} created within the last {}, without a user, used only in their first 2 seconds.\n",
        counted(sessions, "session"),
        show_duration(begun_within)
    );
    if sessions > 0 && with_user == 0 {
        foreseen += "No session in this namespace has a user id, so this includes users who logged in and have loaded \
                     no page since.\n";
    }
    if dry_run || sessions == 0 {
        return output::print(&foreseen);
    }
    consent.ask(
        &(foreseen
            + "They will be deleted, including any locks and cached values that match; use --pattern to exclude \
               those.\n"),
    )?;
    let ended = all(client, Prune { dry_run: false, ..prune }).await?.sessions;
    output::print(&format!("Deleted {}.\n", counted(ended, "session")))
}

/// Goes through all sessions.
async fn all(client: &Client, mut prune: Prune) -> anyhow::Result<Pruned> {
    let mut sum = Pruned::default();
    loop {
        let Pruned { sessions, with_user, next } = client.call(operations::prune_sessions(&prune)).await?;
        sum = Pruned { sessions: sum.sessions + sessions, with_user: sum.with_user + with_user, next };
        prune.from = next;
        if next.is_none() {
            return Ok(sum);
        }
    }
}
