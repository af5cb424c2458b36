//! `sojourn sizing`: how many nodes a world needs, and with what.

mod model;

use super::output::{Format, counted, table};
use anyhow::Context;
use clap::{Args, value_parser};
use model::{Decision, Demand, Limit, Machine, NODES_MAX, REPLICAS, Sizing, WORLD_NODES_MAX, smallest, with_nodes};
use sojourn_gateway::notation::{about, about_bytes, parse_size};

const EXAMPLES: &str = "\
Examples:
  sojourn sizing --sessions 20M --bytes 800 --writes 5000 --regions 3
  sojourn sizing --sessions 1G --cores 8 --memory 64GiB
  sojourn sizing --sessions 1G --nodes 100";

/// Estimate the nodes, memory, disk and network bandwidth that a cluster needs.
///
/// The estimate is computed offline, from measurements on one type of machine. docs/operate/sizing.md describes the method and
/// its limits.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct SizingArgs {
    /// Number of sessions in the whole cluster, such as 20M
    #[arg(long, value_name = "COUNT", value_parser = count)]
    sessions: u64,
    /// Size of a session, such as 800 or 4KiB
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = size)]
    bytes: u64,
    /// Writes per second in the whole cluster
    #[arg(long, value_name = "COUNT", default_value = "1000", value_parser = count)]
    writes: u64,
    /// Page views per second in the whole cluster that only extend their session, in addition to --writes and --reads
    #[arg(long, value_name = "COUNT", default_value = "0", value_parser = count)]
    views: u64,
    /// Reads per second in the whole cluster [default: ten per write]
    #[arg(long, value_name = "COUNT", value_parser = count)]
    reads: Option<u64>,
    /// Number of regions, each of which stores all sessions; for data residency, use --areas
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = value_parser!(u64).range(1..=100))]
    regions: u64,
    /// With data residency, instead of --regions: the number of regions in each area, such as 2,1
    #[arg(long, value_name = "COUNT,...", value_delimiter = ',', conflicts_with = "regions",
          value_parser = value_parser!(u64).range(1..=100))]
    areas: Vec<u64>,
    /// CPU cores per node
    #[arg(long, value_name = "COUNT", default_value_t = 4, value_parser = value_parser!(u64).range(1..=1_024))]
    cores: u64,
    /// Memory per node
    #[arg(long, value_name = "SIZE", default_value = "16GiB", value_parser = size)]
    memory: u64,
    /// Assume this many nodes per region, and compute the memory that they need
    #[arg(long, value_name = "COUNT", conflicts_with = "memory",
          value_parser = value_parser!(u64).range(1..=NODES_MAX))]
    nodes: Option<u64>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
}

impl SizingArgs {
    fn regions(&self) -> u64 {
        if self.areas.is_empty() { self.regions } else { self.areas.iter().sum() }
    }

    /// How many regions the largest area has.
    fn area_regions(&self) -> u64 {
        self.areas.iter().copied().max().unwrap_or(self.regions)
    }
}

/// The units of counts.
const UNITS: [(char, f64); 3] = [('G', 1e9), ('M', 1e6), ('k', 1e3)];

/// More than anybody has.
const COUNT_MAX: f64 = 1e12;

fn count(text: &str) -> Result<u64, String> {
    let scaled = UNITS.iter().find_map(|(unit, times)| Some((text.strip_suffix(*unit)?, *times)));
    let (number, times) = scaled.unwrap_or((text, 1.0));
    let count =
        number.parse::<f64>().ok().map(|number| number * times).filter(|count| (0.0..=COUNT_MAX).contains(count));
    count.map(|count| count.round() as u64).ok_or_else(|| "give a number such as 5000, 20M or 1.5G".to_owned())
}

fn size(text: &str) -> Result<u64, String> {
    parse_size(text).ok_or_else(|| "give a size such as 800, 4KiB or 16GiB".to_owned())
}

fn about_count(count: u64) -> String {
    let unit = UNITS.iter().find(|(_, times)| count as f64 >= *times);
    unit.map_or_else(|| count.to_string(), |(unit, times)| format!("{:.1}{unit}", count as f64 / times))
}

/// Reckons and prints.
///
/// # Errors
/// No region of such machines is large enough.
pub fn run(args: &SizingArgs) -> anyhow::Result<()> {
    let sizing = reckon(args)?;
    args.output.print(&sizing, |sizing| page(args, sizing))
}

fn reckon(args: &SizingArgs) -> anyhow::Result<Sizing> {
    let SizingArgs { sessions, bytes, writes, views, reads, cores, memory, nodes, .. } = *args;
    let (regions, area_regions) = (args.regions(), args.area_regions());
    let reads_per_s = reads.unwrap_or(10 * writes);
    let demand = Demand {
        sessions,
        session_bytes: bytes,
        writes_per_s: writes,
        views_per_s: views,
        reads_per_s,
        regions,
        area_regions,
    };
    match nodes {
        Some(nodes) => Ok(with_nodes(&demand, cores, nodes)),
        None => smallest(&demand, Machine { cores, memory_bytes: memory }).with_context(|| {
            format!(
                "a region would need more than the maximum of {NODES_MAX} nodes\n  use larger machines: raise --cores \
                 and --memory"
            )
        }),
    }
}

fn page(args: &SizingArgs, sizing: &Sizing) -> String {
    let Sizing { nodes, decided_by, shards, busy_shards, nodes_max, limited_by, node, .. } = sizing;
    let machine = format!("{} and {}", counted(args.cores, "core"), about_bytes(args.memory));
    let why = match decided_by {
        Decision::Replicas => format!("{nodes} nodes with {machine}, the minimum that tolerates a node failure"),
        Decision::Memory => format!("{nodes} nodes with {machine}, determined by memory"),
        Decision::Processors => format!("{nodes} nodes with {machine}, determined by CPU"),
        Decision::Given => {
            let nodes = counted(*nodes, "node");
            let risk = if sizing.nodes < REPLICAS { ", too few to tolerate a node failure" } else { "" };
            format!("{nodes} with {}, as requested{risk}", counted(args.cores, "core"))
        }
    };
    let regions =
        if args.regions() == 1 { "The region".to_owned() } else { format!("Each of {} regions", args.regions()) };
    let of_node = [
        ("sessions", about_count(node.sessions)),
        ("minimum memory", about_bytes(node.memory_bytes_min)),
        ("memory to cache all contents", about_bytes(node.memory_bytes_full)),
        ("disk", about_bytes(node.disk_bytes)),
        ("CPU usage", format!("{:.0} %", node.busy_percent)),
        ("startup time", about((node.start_s * 1e3) as u64)),
    ];
    let of_region = [
        ("region.shards at bootstrap", shards.to_string()),
        ("shards that share the sessions", busy_shards.to_string()),
        ("traffic to each other region", per_s(sizing.to_each_region_bytes_per_s)),
        ("traffic between its nodes", per_s(sizing.between_nodes_bytes_per_s)),
    ];
    let all = nodes * args.regions();
    let limit = if all > WORLD_NODES_MAX {
        format!("\n{all} nodes exceed the cluster limit of {WORLD_NODES_MAX}: use fewer, larger nodes.\n")
    } else {
        let region = if args.regions() == 1 { "It" } else { "Each region" };
        let because = match limited_by {
            Limit::Shards => format!("its {shards} shards have {REPLICAS} replicas each"),
            Limit::Connections => format!("a cluster is limited to {WORLD_NODES_MAX} nodes"),
        };
        format!("\n{region} can grow to {nodes_max} nodes: {because}.\n")
    };
    format!(
        "{regions}: {why}.\n\n{}\n{}{limit}{}",
        facts("EACH NODE", of_node),
        facts("EACH REGION", of_region),
        areas(args)
    )
}

/// What it means that sessions stay in their area.
fn areas(args: &SizingArgs) -> String {
    if args.areas.len() < 2 {
        return String::new();
    }
    let (most, all) = (args.area_regions(), args.regions());
    let mut text = format!(
        "\nA region stores only the sessions of its own area, and replicates writes only to the regions in it.\n\
         This estimate is for the largest area, assumed to have {most}/{all} of all sessions and writes.\n"
    );
    if args.areas.contains(&1) {
        text += "A single-region area has no failover target: its sessions are unavailable while that region is \
                 down.\n";
    }
    text
}

fn per_s(bytes: u64) -> String {
    format!("{}/s", about_bytes(bytes))
}

fn facts<const COUNT: usize>(heading: &'static str, facts: [(&str, String); COUNT]) -> String {
    let rows = facts.into_iter().map(|(name, value)| vec![name.to_owned(), value]);
    table(&[heading, ">"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::written_commands::arguments;

    fn said(line: &str) -> String {
        let args: SizingArgs = arguments(line.split(' ').skip(1)).expect("it is understood");
        page(&args, &reckon(&args).expect("it fits"))
    }

    #[test]
    fn the_manual_shows_what_the_command_says() {
        let manual = include_str!("../../../docs/operate/sizing.md");
        let (_, example) = manual.split_once("```\n$ ").expect("an example");
        let (line, rest) = example.split_once('\n').expect("an answer");
        let (answer, _) = rest.split_once("```").expect("its end");
        assert_eq!(said(line), answer);
    }

    #[test]
    fn a_world_that_is_too_large_is_said() {
        assert!(said("sojourn sizing --sessions 1G --nodes 100").contains("300 nodes exceed the cluster limit"));
        assert!(!said("sojourn sizing --sessions 1G --nodes 50").contains("exceed the cluster limit"));
    }

    #[test]
    fn a_region_that_loses_sessions_with_a_node_is_said() {
        assert!(
            said("sojourn sizing --sessions 1M --nodes 1").contains(": 1 node with 4 cores, as requested, too few to")
        );
        assert!(!said("sojourn sizing --sessions 1M --nodes 3").contains("too few"));
    }

    #[test]
    fn a_region_holds_the_sessions_of_its_area() {
        let text = said("sojourn sizing --sessions 9M --areas 2,1");
        assert!(text.contains(" 6.0M\n") && text.contains("no failover target"), "{text}");
        assert!(!said("sojourn sizing --sessions 9M --areas 2,2").contains("no failover target"));
    }

    #[test]
    fn counts_are_read_as_they_are_shown() {
        for (text, value) in [("20.0M", 20_000_000), ("1.5G", 1_500_000_000), ("7.0k", 7_000), ("999", 999)] {
            assert_eq!((count(text), about_count(value)), (Ok(value), text.to_owned()));
        }
        for text in ["", "M", "-1", "20MB", "1e99", "NaN", "inf"] {
            assert!(count(text).is_err(), "{text:?}");
        }
    }
}
