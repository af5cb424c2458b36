//! `sojourn slow`: what took long, and for what it has waited.

use super::{
    audit::nodes,
    client::{Client, NodeArgs},
    output::{Format, first_line, joined, not_looked_at, or_dash, say, table},
    watch::WatchArgs,
};
use anyhow::ensure;
use clap::Args;
use futures::future::join_all;
use serde::Serialize;
use sojourn_admin::{
    api::{SlowOperation, SlowOperations, Wait},
    operations,
};
use sojourn_gateway::{audit::rfc3339, notation::escape};

const EXAMPLES: &str = "\
Examples:
  sojourn slow
  sojourn slow --limit 5 --watch";

/// Show the slow request log of a region's nodes, and what each request waited for.
///
/// Each node keeps its most recent slow requests until it restarts. The configuration key `log.slow_after` sets the
/// threshold.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct SlowArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Maximum number of requests; the most recent are shown
    #[arg(long, value_name = "COUNT", default_value_t = 30)]
    limit: usize,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    watch: WatchArgs,
}

/// An operation with the node that served it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Line {
    node: String,
    #[serde(flatten)]
    slow: SlowOperation,
}

/// Runs the command.
///
/// # Errors
/// No node answers.
pub async fn run(args: SlowArgs) -> anyhow::Result<()> {
    let SlowArgs { node, limit, output, watch } = args;
    let client = Client::new(&node);
    let answer = async || {
        let (clients, down) = nodes(client.clone(), true).await?;
        let mut missing: Vec<String> = down.iter().map(|node| format!("{node} is unreachable")).collect();
        let asked = clients.iter().map(async |client| client.call(operations::list_slow_operations()).await);
        let (mut lines, mut is_answered) = (Vec::new(), false);
        for answer in join_all(asked).await {
            match answer {
                Ok(SlowOperations { node, slow_after_ms: _, operations }) => {
                    is_answered = true;
                    lines.extend(operations.into_iter().map(|slow| Line { node: node.clone(), slow }));
                }
                Err(error) => missing.push(first_line(&error)),
            }
        }
        ensure!(is_answered, "no node returned its slow request log\n  {}", missing.join("\n  "));
        if output != Format::Table {
            // The list for programs has no place for it.
            say(&not_looked_at(&missing));
        }
        lines.sort_by_key(|line| std::cmp::Reverse(line.slow.at));
        lines.truncate(limit);
        output.text(&lines, |lines| page(lines, &missing))
    };
    watch.run(answer).await
}

fn page(lines: &[Line], missing: &[String]) -> String {
    let columns = ["FINISHED", "NODE", ">TOOK", "OPERATION", "NAMESPACE", "SESSION", "CLIENT", "WAITED FOR"];
    let rows = lines.iter().map(|Line { node, slow }| {
        vec![
            rfc3339(slow.at),
            node.clone(),
            format!("{} ms", slow.took_ms),
            // Clients choose the paths of their requests.
            format!("{} {}", slow.protocol, escape(slow.operation.as_bytes())),
            or_dash(slow.namespace.as_ref()),
            or_dash(slow.session.as_ref()),
            or_dash(slow.client.as_ref()),
            waited(node, &slow.waits),
        ]
    });
    let lines = if lines.is_empty() { "No slow requests.\n".to_owned() } else { table(&columns, rows) };
    lines + &not_looked_at(missing)
}

/// Waits in words. `served_by` is the node that the client has asked.
fn waited(served_by: &str, waits: &[Wait]) -> String {
    let shown = waits.iter().map(|Wait { reason, node, region, ms }| {
        let place = match region {
            Some(region) if node.parse::<u64>().is_ok() => format!("node {node} in {region}"),
            Some(region) => format!("{node} in {region}"),
            None => node.clone(),
        };
        let what = match reason.as_str() {
            "disk" => "a disk read",
            "leader" => "a leader",
            "turn" => "the write queue",
            "log" => "the log",
            "quorum" => "a quorum",
            "node" => return format!("node {node} {ms} ms"),
            "region" => return format!("{place} {ms} ms"),
            "copies" => "remote replicas",
            "old_store" => "the old store",
            "room" => "backpressure",
            other => other,
        };
        let at = if region.is_none() && node == served_by { String::new() } else { format!(" at {place}") };
        format!("{what}{at} {ms} ms")
    });
    joined(&shown.collect::<Vec<_>>(), ", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait(reason: &str, node: &str, region: Option<&str>, ms: u64) -> Wait {
        Wait { reason: reason.to_owned(), node: node.to_owned(), region: region.map(str::to_owned), ms }
    }

    #[test]
    fn waits_say_where_they_were_unless_it_was_here() {
        let waits =
            [wait("quorum", "na-2", None, 60), wait("log", "na-1", None, 9), wait("region", "2", Some("eu"), 8)];
        assert_eq!(waited("na-1", &waits), "a quorum at na-2 60 ms, the log 9 ms, node 2 in eu 8 ms");
        assert_eq!(waited("na-1", &[wait("log", "2", Some("eu"), 9)]), "the log at node 2 in eu 9 ms");
        assert_eq!(waited("na-1", &[wait("node", "na-2", None, 9)]), "node na-2 9 ms");
        assert_eq!(waited("na-1", &[]), "-");
    }

    #[test]
    fn a_page_says_who_is_missing() {
        let slow = SlowOperation {
            at: 1_778_767_200_000,
            took_ms: 71,
            protocol: "redis".to_owned(),
            operation: "SET".to_owned(),
            namespace: Some("default".to_owned()),
            session: Some("#1".to_owned()),
            client: None,
            waits: vec![wait("log", "na-1", None, 70)],
            trace: None,
        };
        let page = page(&[Line { node: "na-1".to_owned(), slow }], &["na-2 is unreachable".to_owned()]);
        let lines: Vec<&str> = page.lines().collect();
        let words: Vec<&str> = lines[1].split_whitespace().collect();
        assert_eq!(words.join(" "), "2026-05-14T14:00:00.000Z na-1 71 ms redis SET default #1 - the log 70 ms");
        assert_eq!(lines[2], "Not checked: na-2 is unreachable");
    }
}
