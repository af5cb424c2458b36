//! `sojourn top`: the state of a world, refreshed in place.
//!
//! It shows what `sojourn doctor` gathers and finds. Rates are those of the time since the page before.

use super::{
    client::{Client, NodeArgs},
    doctor::{gather::gather, problems},
    output::{counted, joined, not_looked_at, or_dash, phase_label, table, terminal_size},
    watch::WatchArgs,
};
use crate::health::{Judgement, judge, thresholds::Thresholds};
use clap::Args;
use sojourn_admin::{
    Seen, SeenNode,
    api::{Group, Member},
    status::rates::{OperationActivity, between, scraped},
};
use sojourn_gateway::notation::{about, about_bytes};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Monitor a cluster live in the terminal.
///
/// Shows health problems, regions, nodes and shards. Press Ctrl-C to exit.
#[derive(Debug, Args)]
pub struct TopArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Refresh interval in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..))]
    every: u64,
}

/// How long to wait for an answer. A node that hangs must not stop the page.
const PATIENCE: Duration = Duration::from_secs(2);

/// What each node did since the page before, by its name.
type AllRates = BTreeMap<String, OperationActivity>;

/// Runs the command.
///
/// # Errors
/// The terminal cannot be written.
pub async fn run(args: TopArgs) -> anyhow::Result<()> {
    let (client, thresholds) = (Client::new(&args.node), Thresholds::usual());
    let mut before = None;
    let answer = async || {
        let seen = gather(&client, PATIENCE).await;
        let now = Instant::now();
        let rates = before.replace((now, seen.nodes.clone())).map(|(then, nodes)| rates(&nodes, &seen, now - then));
        let text = page(&seen, &judge(&seen, &thresholds), &rates.unwrap_or_default());
        Ok(fit(&text, terminal_size()))
    };
    WatchArgs::every(args.every).run(answer).await
}

fn rates(before: &[SeenNode], seen: &Seen, passed: Duration) -> AllRates {
    let known = seen.nodes.iter().filter_map(|node| {
        let earlier = before.iter().find(|earlier| earlier.node == node.node)?;
        Some((node.node.clone(), between(Some(&scraped(&earlier.figures)), &scraped(&node.figures), passed)))
    });
    known.collect()
}

fn combined<'a>(nodes: impl Iterator<Item = &'a OperationActivity>) -> OperationActivity {
    let mut all = OperationActivity::default();
    nodes.for_each(|node| all.add(node));
    all
}

fn page(seen: &Seen, found: &Judgement, rates: &AllRates) -> String {
    let mut parts = vec![headline(seen, rates)];
    parts.extend(Some(problems(found.findings().map(|(_, finding)| finding))).filter(|problems| !problems.is_empty()));
    if !seen.regions.is_empty() {
        parts.extend([regions(seen, rates), nodes(seen, rates), shards(seen)]);
    }
    parts.extend((!seen.unseen.is_empty()).then(|| not_looked_at(&seen.unseen)));
    parts.join("\n")
}

fn headline(seen: &Seen, rates: &AllRates) -> String {
    if seen.regions.is_empty() {
        return "No region is reachable.\n".to_owned();
    }
    let members = seen.regions.iter().flat_map(|region| &region.status.members);
    let ready = members.clone().filter(|member| member.state == "ready").count();
    let all = combined(rates.values());
    format!(
        "{}, {ready} of {} ready, {:.0} operations per second\n",
        counted(seen.regions.len() as u64, "region"),
        counted(members.count() as u64, "node"),
        all.per_s
    )
}

fn regions(seen: &Seen, rates: &AllRates) -> String {
    let columns = ["REGION", "PHASE", ">SESSIONS", ">SIZE", ">OPS/S", ">P50", ">P99", ">LAG"];
    let rows = seen.regions.iter().map(|region| {
        let name = region.name();
        let nodes = || seen.nodes.iter().filter(move |node| node.region.as_deref() == Some(name));
        let sum = |figure| total(nodes().filter_map(|node| node.figures.sum(figure)));
        let rate = combined(nodes().filter_map(|node| rates.get(&node.node)));
        let lags =
            nodes().flat_map(|node| node.figures.named("sojourn_stream_lag_seconds")).map(|lag| lag.value * 1_000.0);
        let phase = region.world.iter().flat_map(|world| &world.regions).find(|known| known.region == name);
        vec![
            name.to_owned(),
            or_dash(phase.map(|known| phase_label(known.state()))),
            format!("{:.0}", sum("sojourn_sessions")),
            about_bytes(sum("sojourn_session_bytes") as u64),
            format!("{:.0}", rate.per_s),
            latency(rate.within_ms(0.5)),
            latency(rate.within_ms(0.99)),
            latency(lags.reduce(f64::max)),
        ]
    });
    table(&columns, rows)
}

fn nodes(seen: &Seen, rates: &AllRates) -> String {
    let columns = ["NODE", "STATE", ">UP", ">CPU", ">MEMORY", ">CLIENTS", ">OPS/S", ">P99", "LEADS"];
    let rows = seen.regions.iter().flat_map(|region| &region.status.members).map(|member| {
        let Member { node, state, up_ms, busy_percent, leads, .. } = member;
        let figures = seen.nodes.iter().find(|known| known.node == *node).map(|known| &known.figures);
        let figure = |name| figures.and_then(|figures| figures.sum(name));
        let rate = rates.get(node);
        vec![
            node.clone(),
            state.clone(),
            or_dash(up_ms.map(about)),
            or_dash(busy_percent.map(|busy| format!("{busy:.0} %"))),
            or_dash(figure("sojourn_process_resident_memory_bytes").map(|bytes| about_bytes(bytes as u64))),
            or_dash(figure("sojourn_resp_connections").map(|clients| format!("{clients:.0}"))),
            or_dash(rate.map(|rate| format!("{:.0}", rate.per_s))),
            latency(rate.and_then(|rate| rate.within_ms(0.99))),
            joined(leads, " "),
        ]
    });
    table(&columns, rows)
}

fn shards(seen: &Seen) -> String {
    let columns = ["SHARD", "LEADER", ">SLOTS", ">SESSIONS", ">BEHIND"];
    let shards = seen.regions.iter().flat_map(|region| region.shards().map(move |group| (region, group)));
    let rows = shards.map(|(region, group)| {
        let Group { group, leader, slots, replicas, .. } = group;
        let led_by = seen.nodes.iter().find(|node| Some(&node.node) == leader.as_ref());
        let sessions = led_by.into_iter().flat_map(|node| node.figures.named("sojourn_sessions"));
        let sessions = sessions.filter(|sessions| sessions.label("shard") == group).map(|sessions| sessions.value);
        let behind = replicas.iter().filter_map(|replica| replica.behind_entries).max();
        vec![
            format!("{} {group}", region.name()),
            leader.clone().unwrap_or_else(|| "none".to_owned()),
            or_dash(*slots),
            format!("{:.0}", total(sessions)),
            or_dash(behind),
        ]
    });
    table(&columns, rows)
}

/// The sum. That of nothing is 0; [`Iterator::sum`] says -0.
fn total(values: impl Iterator<Item = f64>) -> f64 {
    values.reduce(|sum, value| sum + value).unwrap_or_default()
}

fn latency(ms: Option<f64>) -> String {
    or_dash(ms.map(|ms| match ms {
        ms if ms < 10.0 => format!("{ms:.1} ms"),
        ms if ms < 1_000.0 => format!("{ms:.0} ms"),
        ms => format!("{:.1} s", ms / 1_000.0),
    }))
}

/// Cuts what has no room, so that the page does not scroll.
fn fit(text: &str, size: Option<(usize, usize)>) -> String {
    let Some((rows, columns)) = size else { return text.to_owned() };
    let cut = |line: &str| line.chars().take(columns).collect::<String>();
    let lines: Vec<&str> = text.lines().collect();
    // The cursor needs a row of its own.
    let room = rows - 1;
    let mut shown: Vec<String> = lines.iter().take(room).map(|line| cut(line)).collect();
    if lines.len() > room {
        shown.pop();
        shown.push(cut(&format!("{} more lines: make the window larger", lines.len() - shown.len())));
    }
    shown.iter().map(|line| format!("{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;
    use sojourn_gateway::health::Figures;

    #[test]
    fn a_page_shows_regions_nodes_and_shards() {
        let mut seen = healthy::world();
        let figures = |total| {
            Figures::parse(&format!(
                "sojourn_operations_total{{operation=\"get\"}} {total}\n\
                 sojourn_sessions{{namespace=\"shop\",shard=\"0\"}} 7\n\
                 sojourn_stream_lag_seconds{{region=\"eu\",shard=\"0\"}} 0.2\n"
            ))
        };
        seen.nodes[1].figures = figures(100);
        let before = seen.nodes.clone();
        seen.nodes[1].figures = figures(300);
        let rates = rates(&before, &seen, Duration::from_secs(2));
        let text = page(&seen, &judge(&seen, &Thresholds::usual()), &rates);
        assert!(text.starts_with("3 regions, 9 of 9 nodes ready, 100 operations per second\n\nREGION"), "{text}");
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        let lines: Vec<String> = text.lines().map(words).collect();
        for line in
            ["na serving 7 0 B 100 - - 200 ms", "na-1 ready 1h 4 % - - 100 - -", "na 0 na-1 - 7 0", "na 1 na-2 - 0 0"]
        {
            assert!(lines.iter().any(|known| known == line), "{line} in {text}");
        }
        healthy::stop(&mut seen, "na-1");
        let text = page(&seen, &judge(&seen, &Thresholds::usual()), &rates);
        assert!(text.contains("8 of 9 nodes ready") && text.contains("\n\nwarning   na-1 is unreachable."), "{text}");
    }

    #[test]
    fn a_page_fits_the_terminal() {
        let text = "one\ntwo\nthree\nfour\n";
        assert_eq!(fit(text, None), text);
        assert_eq!(fit(text, Some((5, 3))), "one\ntwo\nthr\nfou\n");
        assert_eq!(fit(text, Some((4, 80))), "one\ntwo\n2 more lines: make the window larger\n");
    }
}
