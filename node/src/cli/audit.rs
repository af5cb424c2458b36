//! `sojourn audit`: shows, checks and copies what administrators did.

mod copies;
mod lines;
mod source;

use super::{
    client::{Client, NodeArgs},
    flags::duration,
    machine::now_ms,
    output,
};
use anyhow::bail;
use clap::{Args, Subcommand};
use sojourn_admin::{api::audit::AuditQuery, operations};
use sojourn_gateway::notation::printable;
use source::{Source, merge};
use std::{path::PathBuf, time::Duration};

pub use lines::Table;
pub use source::Found;

const EXAMPLES: &str = "\
Examples:
  sojourn audit show --since 1h
  sojourn audit show --all --who amy --action session.
  sojourn audit verify --all
  sojourn audit export --all > audit.jsonl
  sojourn audit verify --file audit.jsonl";

/// How often a node is asked for new lines.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);

/// How much text is printed at once, in bytes.
const PRINT_BYTES: usize = 64 << 10;

/// Show, verify and export the audit log: who did what, and from where.
///
/// Each node logs the requests that it receives, so a command appears in the log of the node that it was sent to.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct AuditArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Query all nodes of the region and merge their entries
    #[arg(long, global = true)]
    all: bool,
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// List the most recent entries
    Show {
        #[command(flatten)]
        filters: Filters,
        /// Maximum number of entries
        #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=1_000))]
        limit: u16,
        /// Keep printing new entries until Ctrl-C
        #[arg(short, long)]
        follow: bool,
    },
    /// Verify the hash chain to detect changed, removed or inserted entries
    ///
    /// The output ends with the hash of the last entry. Store it elsewhere: it lets you detect later that the whole log
    /// was rewritten.
    Verify {
        /// Verify these files instead: copies of the logs of one or more nodes, or exports
        #[arg(long, value_name = "PATH", num_args = 1..)]
        file: Vec<PathBuf>,
    },
    /// Write all entries to standard output, oldest first
    Export {
        #[command(flatten)]
        filters: Filters,
        /// Write CSV instead of JSON Lines
        #[arg(long)]
        csv: bool,
    },
}

/// Selects lines.
#[derive(Clone, Debug, Args)]
struct Filters {
    /// Only entries newer than this, such as 1h
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    since: Option<u64>,
    /// Only actions by this user
    #[arg(long, value_name = "NAME")]
    who: Option<String>,
    /// Only actions with this prefix, such as `session.`
    #[arg(long, value_name = "PREFIX")]
    action: Option<String>,
}

impl Filters {
    fn query(self, after: Option<u64>, limit: usize) -> AuditQuery {
        let Self { since, who, action } = self;
        AuditQuery { after, limit: Some(limit), who, action, since: since.map(|ms| now_ms().saturating_sub(ms)) }
    }
}

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: AuditArgs) -> anyhow::Result<()> {
    let AuditArgs { node, all, act } = args;
    // Copies are checked without anybody's password.
    let client = || Client::new(&node);
    match act {
        Act::Show { filters, limit, follow } => {
            // What has ended has two lines.
            let query = filters.query(None, 2 * usize::from(limit));
            show(sources(client(), all, &[query]).await?, limit.into(), follow).await
        }
        Act::Verify { file } if !file.is_empty() => {
            output::print(&copies::verify(file)?.iter().map(lines::checked).collect::<String>())
        }
        Act::Verify { file: _ } => verify(client(), all).await,
        Act::Export { filters, csv } => {
            let query = filters.query(Some(0), 1_000);
            export(sources(client(), all, &[query]).await?, csv).await
        }
    }
}

/// The node that answers, or all that do. Says which ones are missing.
pub async fn nodes(client: Client, all: bool) -> anyhow::Result<(Vec<Client>, Vec<String>)> {
    if !all {
        return Ok((vec![client], Vec::new()));
    }
    let members = client.status().await?.members;
    let (down, up): (Vec<_>, Vec<_>) = members.into_iter().partition(|member| member.state == "down");
    let clients = up.into_iter().map(|member| client.at(&member.addresses.http)).collect();
    Ok((clients, down.into_iter().map(|member| member.node).collect()))
}

/// What each query selects at each node. Says which nodes are missing.
async fn sources(client: Client, all: bool, queries: &[AuditQuery]) -> anyhow::Result<Vec<Source>> {
    let (clients, missing) = nodes(client, all).await?;
    if !missing.is_empty() {
        output::say(&format!("Entries from unreachable nodes are missing: {}.\n", missing.join(", ")));
    }
    let asked = clients.iter().flat_map(|client| queries.iter().map(move |query| (client, query)));
    Ok(asked.map(|(client, query)| Source::new(client.clone(), query.clone())).collect())
}

/// A page of each source, oldest line first.
async fn pages(sources: &mut [Source]) -> anyhow::Result<Vec<Found>> {
    let mut found = Vec::new();
    for source in sources {
        found.extend(source.page().await?);
    }
    found.sort_by_key(|found| found.line.at);
    Ok(found)
}

/// What all nodes of the region have lately recorded of sessions and namespaces, oldest first.
///
/// # Errors
/// A node does not answer any more.
pub async fn about_sessions(client: &Client, since: Option<u64>) -> anyhow::Result<Vec<Found>> {
    let query =
        |action: &str| AuditQuery { limit: Some(1_000), action: Some(action.into()), since, ..AuditQuery::default() };
    pages(&mut sources(client.clone(), true, &["session.", "namespace."].map(query)).await?).await
}

async fn show(mut sources: Vec<Source>, limit: usize, follow: bool) -> anyhow::Result<()> {
    let mut table = Table::default();
    output::print(&table.add_last(&pages(&mut sources).await?, limit))?;
    if !follow {
        return Ok(());
    }
    loop {
        tokio::time::sleep(FOLLOW_EVERY).await;
        sources.iter_mut().for_each(Source::look_again);
        let mut found = Vec::new();
        while let Some(next) = merge(&mut sources).await? {
            found.push(next);
        }
        if !found.is_empty() {
            output::print(&table.add(&found))?;
        }
    }
}

async fn export(mut sources: Vec<Source>, csv: bool) -> anyhow::Result<()> {
    let mut text = if csv { lines::CSV_HEADING.to_owned() } else { String::new() };
    while let Some(Found { text: json, line }) = merge(&mut sources).await? {
        text.push_str(&if csv { lines::csv(&line) } else { printable(&json) + "\n" });
        if text.len() >= PRINT_BYTES {
            output::print(&std::mem::take(&mut text))?;
        }
    }
    output::print(&text)
}

async fn verify(client: Client, all: bool) -> anyhow::Result<()> {
    let (clients, missing) = nodes(client, all).await?;
    let mut flaws: Vec<String> = missing.iter().map(|node| format!("{node} is unreachable")).collect();
    for client in clients {
        let verified = client.call(operations::verify_audit_log()).await?;
        match &verified.report.flaw {
            Some(flaw) => flaws.push(format!("{}: {flaw}", verified.node)),
            None => output::print(&lines::checked(&verified))?,
        }
    }
    if flaws.is_empty() { Ok(()) } else { bail!(flaws.join("\n")) }
}
