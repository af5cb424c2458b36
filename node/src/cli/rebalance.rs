//! `sojourn cluster rebalance` and `advice`: shows what is moved between nodes and shards, what would be moved, and
//! how many nodes the region should have.

use super::{client::Client, cluster::group_label, output::table, watch::Shown};
use clap::Args;
use sojourn_admin::{
    api::{Advice, Coming, Kept, Lead, Move, Rebalance, SetRebalancing, SlotMove},
    operations,
};
use sojourn_gateway::notation::{parse_size, show_size};

/// The arguments of `rebalance`.
#[derive(Debug, Args)]
pub struct RebalanceArgs {
    /// Pause moves of replicas and slots, also for draining; a replica or batch of slots in progress completes
    #[arg(long, conflicts_with = "resume")]
    pause: bool,
    /// Resume replica moves
    #[arg(long)]
    resume: bool,
    /// Limit the bytes per second that each node sends to new replicas, such as 10MiB; 0 for no limit
    #[arg(long, value_name = "SIZE", value_parser = size)]
    limit: Option<u64>,
    #[command(flatten)]
    shown: Shown,
}

fn size(text: &str) -> Result<u64, String> {
    parse_size(text).ok_or_else(|| "give a size such as 10MiB".to_owned())
}

/// Changes the given settings, then shows what is being moved.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(client: &Client, args: RebalanceArgs) -> anyhow::Result<()> {
    let RebalanceArgs { pause, resume, limit, shown } = args;
    if pause || resume || limit.is_some() {
        let set = SetRebalancing { paused: (pause || resume).then_some(pause), bytes_per_s_max: limit };
        client.call(operations::set_rebalancing(&set)).await?;
    }
    shown.run(client, async |client: &Client| client.call(operations::get_rebalance()).await, page).await
}

/// Shows the recommended number of nodes.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn advise(client: &Client, shown: Shown) -> anyhow::Result<()> {
    let ask = async |client: &Client| Ok(client.status().await?.advice);
    shown.run(client, ask, |advice: &Option<Advice>| advised(advice.as_ref())).await
}

fn advised(advice: Option<&Advice>) -> String {
    let Some(advice) = advice else {
        return "No recommendation yet. The leader of the system group evaluates the load every five minutes, and \
                starts over after a leader change.\n"
            .to_owned();
    };
    let busy = advice.busy_percent.map_or_else(|| "unknown".to_owned(), |busy| format!("{busy:.1}%"));
    let shards = advice.shards_wanted.map_or_else(String::new, |total| {
        format!("Another node would get no replica. First run `sojourn cluster add-shards --total {total}`.\n")
    });
    format!(
        "Recommended nodes: {}; current nodes: {} ({}). Average CPU usage in the minute before the evaluation: \
         {busy}.\n{shards}",
        advice.wanted,
        advice.nodes,
        match advice.reason.as_str() {
            "busy" => "CPU above 70%: add one",
            "idle" => "CPU below 20% five times in a row: remove one",
            "settling" => "waiting for rebalancing to finish and for all nodes to report their load",
            "least" => "the replication factor is the minimum",
            _ => "no change needed",
        },
    )
}

/// What moves and what stays, line by line.
pub(super) fn page(rebalance: &Rebalance) -> String {
    let Rebalance { paused, bytes_per_s_max, coming, moves, leads, slot_moves, kept, spare_nodes: _ } = rebalance;
    let state = if *paused { "paused (continue with `sojourn cluster rebalance --resume`)" } else { "active" };
    let limit = bytes_per_s_max.map_or_else(String::new, |bytes| format!(", limited to {}/s", show_size(bytes)));
    let mut rows = Vec::new();
    rows.extend(coming.iter().map(|Coming { group, node, behind_entries }| {
        let lacks =
            behind_entries.map_or_else(|| "catching up".to_owned(), |behind| format!("{behind} entries behind"));
        vec!["now".to_owned(), group_label(group), format!("{node} is joining, {lacks}")]
    }));
    rows.extend(moves.iter().map(|Move { group, from, to, bytes: _ }| {
        let only_in = |nodes: &[String], others: &[String]| {
            let only: Vec<&str> = nodes.iter().filter(|node| !others.contains(node)).map(String::as_str).collect();
            only.join(", ")
        };
        let (gone, new) = (only_in(from, to), only_in(to, from));
        let text = match (gone.as_str(), new.as_str()) {
            ("", new) => format!("add a replica on {new}"),
            (gone, "") => format!("remove the replica on {gone}"),
            (gone, new) => format!("move a replica from {gone} to {new}"),
        };
        vec!["next".to_owned(), group_label(group), text]
    }));
    rows.extend(leads.iter().map(|Lead { group, from, to }| {
        let from = from.as_ref().map_or_else(String::new, |from| format!("from {from} "));
        vec!["then".to_owned(), group_label(group), format!("move leadership {from}to {to}")]
    }));
    rows.extend(slot_moves.iter().map(|SlotMove { number, from, to, slots, left, stopped: _, waits }| {
        let when = if *waits || *paused { "waits" } else { "now" };
        let gone = slots - left;
        vec![
            when.to_owned(),
            format!("shard {from}"),
            format!("move {number}: {gone} of {slots} slots moved to shard {to}"),
        ]
    }));
    for Kept { node, groups } in kept {
        let line = |group: &String| {
            vec!["never".to_owned(), group_label(group), format!("no other node can take the replica on {node}")]
        };
        rows.extend(groups.iter().map(line));
    }
    if rows.is_empty() {
        return format!("Rebalancing: {state}{limit}. Nothing needs to move.\n");
    }
    let columns = ["WHEN", "GROUP", "WHAT"];
    format!("Rebalancing: {state}{limit}.\n\n{}", table(&columns, rows.into_iter()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn a_page_says_what_moves_when() {
        let rebalance = Rebalance {
            paused: true,
            bytes_per_s_max: Some(10 << 20),
            coming: vec![Coming { group: "2".to_owned(), node: "na-3".to_owned(), behind_entries: Some(7) }],
            moves: vec![Move {
                group: "0".to_owned(),
                from: names(&["na-0", "na-1", "na-2"]),
                to: names(&["na-1", "na-2", "na-3"]),
                bytes: None,
            }],
            leads: vec![Lead { group: "0".to_owned(), from: Some("na-0".to_owned()), to: "na-3".to_owned() }],
            slot_moves: vec![SlotMove { number: 5, from: 0, to: 2, slots: 9, left: 2, stopped: false, waits: false }],
            kept: vec![Kept { node: "na-1".to_owned(), groups: names(&["system"]) }],
            spare_nodes: Some(1),
        };
        let text = page(&rebalance);
        assert!(text.starts_with(
            "Rebalancing: paused (continue with `sojourn cluster rebalance --resume`), limited to 10MiB/s.\n"
        ));
        for line in [
            "now    shard 2  na-3 is joining, 7 entries behind",
            "next   shard 0  move a replica from na-0 to na-3",
            "then   shard 0  move leadership from na-0 to na-3",
            "waits  shard 0  move 5: 7 of 9 slots moved to shard 2",
            "never  system   no other node can take the replica on na-1",
        ] {
            assert!(text.contains(line), "{text}");
        }
        assert_eq!(page(&Rebalance::default()), "Rebalancing: active. Nothing needs to move.\n");
    }
}
