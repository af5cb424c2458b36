//! The simulated links between regions: `--wan-delay`, and `dev wan ...` while the world runs.

use super::plan::Plan;
use crate::{
    cli::output::{Format, table},
    wan::{Link, Pair, Report, Wan},
};
use anyhow::{Context, ensure};
use clap::Subcommand;
use serde::{Deserialize, Serialize};
use sojourn_gateway::notation::{about, about_bytes, parse_duration, parse_size, show_duration, show_size};
use sojourn_storage::env::millis;
use std::{str::FromStr, time::Duration};
use tokio::net::TcpListener;

/// A pair of regions, written as `na-eu`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairName {
    from: String,
    to: String,
}

impl FromStr for PairName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names = text.split_once('-').filter(|(from, to)| !from.is_empty() && !to.is_empty());
        let (from, to) = names.ok_or("expected two regions, such as na-eu")?;
        Ok(Self { from: from.to_owned(), to: to.to_owned() })
    }
}

impl std::fmt::Display for PairName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.from, self.to)
    }
}

/// The value of `--wan-delay` in each direction: `na-eu=80ms` for a pair of regions, or `80ms` for all others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PairDelay {
    pair: Option<PairName>,
    delay_ms: u64,
}

impl FromStr for PairDelay {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(delay_ms) = duration(text) {
            return Ok(Self { pair: None, delay_ms });
        }
        let (pair, delay) = text
            .split_once('=')
            .ok_or("expected two regions and a delay, such as na-eu=80ms, or 80ms for all links")?;
        Ok(Self { pair: Some(pair.parse()?), delay_ms: duration(delay)? })
    }
}

/// Reads a duration in ms.
pub fn duration(text: &str) -> Result<u64, String> {
    parse_duration(text).ok_or_else(|| "give a duration such as 80ms or 1s".to_owned())
}

fn size(text: &str) -> Result<u64, String> {
    parse_size(text).ok_or_else(|| "give bytes per second, such as 10MiB, or 0 for no limit".to_owned())
}

/// What the running world is asked about its links.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand, Serialize, Deserialize)]
pub enum Ask {
    /// Show each link in both directions
    Show {
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Set the latency, jitter or bandwidth of a link; omitted options keep their values
    Set {
        /// Pair of regions, such as na-eu
        pair: PairName,
        /// One-way latency, such as 80ms
        #[arg(long = "delay", value_name = "DURATION", value_parser = duration)]
        #[arg(required_unless_present_any = ["jitter_ms", "bytes_per_s_max"])]
        delay_ms: Option<u64>,
        /// Maximum variation of the latency, up or down
        #[arg(long = "jitter", value_name = "DURATION", value_parser = duration)]
        jitter_ms: Option<u64>,
        /// Bandwidth limit in bytes per second and direction, such as 10MiB; 0 for no limit
        #[arg(long = "limit", value_name = "SIZE", value_parser = size)]
        bytes_per_s_max: Option<u64>,
        /// Apply only from the first region to the second
        #[arg(long)]
        one_way: bool,
    },
    /// Partition two regions: block all traffic; connections that stall for more than three seconds break
    Cut {
        /// Pair of regions, such as na-eu
        pair: PairName,
        /// Block only traffic from the first region to the second
        #[arg(long)]
        one_way: bool,
    },
    /// Heal network partitions; latency and bandwidth limits remain
    Heal {
        /// Pair of regions, such as na-eu [default: all links]
        pair: Option<PairName>,
        /// Also remove latency and bandwidth limits
        #[arg(long)]
        fully: bool,
    },
    /// Break the open connections between two regions, once
    Drop {
        /// Pair of regions, such as na-eu
        pair: PairName,
    },
}

/// One direction of a link in the output of `dev wan show`.
#[derive(Serialize)]
pub struct LinkLine {
    /// The region that sends.
    pub from: String,
    /// The region that receives.
    pub to: String,
    /// The delay in ms.
    pub delay_ms: u64,
    /// How much the delay varies, in ms.
    pub jitter_ms: u64,
    /// The most bytes per second, if there is a limit.
    pub bytes_per_s_max: Option<u64>,
    /// Whether the link is cut.
    pub cut: bool,
    /// The number of open connections.
    pub connections: u64,
    /// How many bytes have arrived.
    pub bytes_total: u64,
}

impl From<Report> for LinkLine {
    fn from(report: Report) -> Self {
        let Report { from, to, link, connections, bytes_total } = report;
        let Link { delay, jitter, bytes_per_s_max, cut } = link;
        Self {
            from,
            to,
            delay_ms: millis(delay),
            jitter_ms: millis(jitter),
            bytes_per_s_max,
            cut,
            connections,
            bytes_total,
        }
    }
}

/// The output of `dev wan show`.
pub fn links(lines: &[LinkLine]) -> String {
    let columns = ["FROM", "TO", ">DELAY", ">JITTER", ">LIMIT", "STATE", ">CONNECTIONS", ">TRANSFERRED"];
    let rows = lines.iter().map(|line| {
        vec![
            line.from.clone(),
            line.to.clone(),
            show_duration(line.delay_ms),
            show_duration(line.jitter_ms),
            line.bytes_per_s_max.map_or_else(|| "none".to_owned(), |bytes| format!("{}/s", show_size(bytes))),
            if line.cut { "cut" } else { "open" }.to_owned(),
            line.connections.to_string(),
            about_bytes(line.bytes_total),
        ]
    });
    table(&columns, rows)
}

/// Checks the pairs in `--wan-delay` against the regions to start.
///
/// # Errors
/// A region does not exist, or a pair is given twice.
pub fn check(delays: &[PairDelay], regions: &[String]) -> anyhow::Result<()> {
    let wan = Wan::new(regions.to_vec());
    let mut known: Vec<Pair> = Vec::new();
    let for_all = delays.iter().filter(|delay| delay.pair.is_none()).count();
    ensure!(for_all <= 1, "--wan-delay has two delays for all links: name the regions of one, as in na-eu=80ms");
    for pair in delays.iter().filter_map(|delay| delay.pair.as_ref()) {
        let found = wan.pair(&pair.from, &pair.to).with_context(|| format!("--wan-delay {pair}=..."))?;
        ensure!(!known.contains(&found), "--wan-delay lists {pair} twice: one entry sets the delay in both directions");
        known.extend([found, found.back()]);
    }
    Ok(())
}

/// Starts the proxies that simulate the links between the regions of a plan. `None` if there is only one region.
///
/// # Errors
/// A port is in use.
pub async fn open(plan: &Plan, delays: &[PairDelay]) -> anyhow::Result<Option<Wan>> {
    if plan.regions.len() < 2 {
        return Ok(None);
    }
    let wan = Wan::new(plan.regions.iter().map(|region| region.name.clone()).collect());
    let mut delays = Vec::from_iter(delays);
    delays.sort_by_key(|delay| delay.pair.is_some());
    for PairDelay { pair, delay_ms } in delays {
        let pair = pair.as_ref().map(|pair| wan.pair(&pair.from, &pair.to)).transpose()?;
        for way in pair.map_or_else(|| wan.pairs(), |pair| vec![pair, pair.back()]) {
            wan.change(way, |link| link.delay = Duration::from_millis(*delay_ms));
        }
    }
    for region in &plan.regions {
        wan.place(&region.name, plan.ports_of(region))?;
        let port =
            plan.proxy_port(region).context("no port is left for the proxy between regions: lower --base-port")?;
        let listener = TcpListener::bind(("127.0.0.1", port)).await;
        let listener = listener.with_context(|| format!("cannot listen on port {port}"))?;
        let (wan, name) = (wan.clone(), region.name.clone());
        tokio::spawn(async move { wan.serve(&name, listener).await });
    }
    Ok(Some(wan))
}

/// Handles a request from another shell.
///
/// # Errors
/// It names no link of this world.
pub fn act(wan: Option<&Wan>, ask: &Ask) -> anyhow::Result<String> {
    let wan = wan.context("this cluster has only one region: start it with --regions na,eu,apac")?;
    let pair_of = |PairName { from, to }: &PairName| wan.pair(from, to);
    let ways = |pair: Pair, one_way: bool| if one_way { vec![pair] } else { vec![pair, pair.back()] };
    let said = match ask {
        Ask::Show { output } => {
            let lines: Vec<LinkLine> = wan.report().into_iter().map(LinkLine::from).collect();
            output.text(&lines, |lines| links(lines))?
        }
        Ask::Set { pair, delay_ms, jitter_ms, bytes_per_s_max, one_way } => {
            for way in ways(pair_of(pair)?, *one_way) {
                wan.change(way, |link| {
                    link.delay = delay_ms.map_or(link.delay, Duration::from_millis);
                    link.jitter = jitter_ms.map_or(link.jitter, Duration::from_millis);
                    link.bytes_per_s_max = bytes_per_s_max.map_or(link.bytes_per_s_max, |max| (max > 0).then_some(max));
                });
            }
            let delay = delay_ms.map(|ms| format!("a delay of {}", about(ms)));
            let jitter = jitter_ms.map(|ms| format!("a jitter of {}", about(ms)));
            let limit = bytes_per_s_max.map(|max| match max {
                0 => "no limit".to_owned(),
                max => format!("a limit of {}/s", show_size(max)),
            });
            let all: Vec<String> = delay.into_iter().chain(jitter).chain(limit).collect();
            format!("{} has {}", shown(pair, *one_way), all.join(", "))
        }
        Ask::Cut { pair, one_way } => {
            ways(pair_of(pair)?, *one_way).into_iter().for_each(|way| wan.change(way, |link| link.cut = true));
            format!("{} is partitioned; to heal it: sojourn dev wan heal {pair}", shown(pair, *one_way))
        }
        Ask::Heal { pair, fully } => {
            let healed = pair.as_ref().map(pair_of).transpose()?.map_or_else(|| wan.pairs(), |pair| ways(pair, false));
            let heal = |link: &mut Link| *link = if *fully { Link::default() } else { Link { cut: false, ..*link } };
            healed.into_iter().for_each(|way| wan.change(way, heal));
            let wounds = if *fully { "partitioned, delayed or limited" } else { "partitioned" };
            pair.as_ref().map_or_else(|| format!("no link is {wounds}"), |pair| format!("{pair} is not {wounds}"))
        }
        Ask::Drop { pair } => {
            wan.break_connections(pair_of(pair)?);
            format!("the connections between {} and {} were dropped; the nodes will reconnect", pair.from, pair.to)
        }
    };
    Ok(said)
}

fn shown(pair: &PairName, one_way: bool) -> String {
    if one_way { format!("the link from {} to {}", pair.from, pair.to) } else { pair.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(text: &str) -> PairName {
        text.parse().expect("a pair")
    }

    fn world() -> Wan {
        Wan::new(["na", "eu", "apac"].map(str::to_owned).to_vec())
    }

    fn line(wan: &Wan, from: &str, to: &str) -> LinkLine {
        let all = wan.report().into_iter().map(LinkLine::from);
        all.into_iter().find(|line| (line.from.as_str(), line.to.as_str()) == (from, to)).expect("a way")
    }

    #[test]
    fn delays_are_read_and_checked_before_anything_is_started() {
        assert_eq!("80ms".parse(), Ok(PairDelay { pair: None, delay_ms: 80 }));
        let delay = PairDelay { pair: Some(pair("na-eu")), delay_ms: 80 };
        assert_eq!("na-eu=80ms".parse(), Ok(delay.clone()));
        for text in ["na-eu", "naeu=80ms", "-eu=80ms", "na-eu=80"] {
            assert!(text.parse::<PairDelay>().is_err(), "{text}");
        }
        let regions = ["na", "eu"].map(str::to_owned);
        check(std::slice::from_ref(&delay), &regions).expect("both are there");
        let unknown = check(&["na-apac=1ms".parse().expect("read")], &regions).expect_err("unknown");
        assert!(format!("{unknown:#}").contains("no region apac in this cluster: it has na, eu"), "{unknown:#}");
        let twice = check(&[delay, "eu-na=1ms".parse().expect("read")], &regions).expect_err("twice").to_string();
        assert!(twice.contains("eu-na twice"), "{twice}");
    }

    #[test]
    fn a_way_is_changed_in_both_directions_or_in_one() {
        let wan = world();
        let set = |delay_ms, jitter_ms, bytes_per_s_max, one_way| Ask::Set {
            pair: pair("na-eu"),
            delay_ms,
            jitter_ms,
            bytes_per_s_max,
            one_way,
        };
        let said = act(Some(&wan), &set(Some(80), Some(5), Some(10 << 20), false)).expect("done");
        assert_eq!(said, "na-eu has a delay of 80ms, a jitter of 5ms, a limit of 10MiB/s");
        act(Some(&wan), &set(None, None, Some(0), true)).expect("done");
        let (there, back) = (line(&wan, "na", "eu"), line(&wan, "eu", "na"));
        assert_eq!((there.delay_ms, there.jitter_ms, there.bytes_per_s_max), (80, 5, None));
        assert_eq!((back.delay_ms, back.bytes_per_s_max), (80, Some(10 << 20)));
        assert_eq!(line(&wan, "na", "apac").delay_ms, 0);
        assert!(links(&[back]).contains("10MiB/s"));
    }

    #[test]
    fn cuts_are_made_and_healed() {
        let wan = world();
        let cut = |from, to| line(&wan, from, to).cut;
        act(Some(&wan), &Ask::Cut { pair: pair("na-eu"), one_way: true }).expect("done");
        act(Some(&wan), &Ask::Cut { pair: pair("na-apac"), one_way: false }).expect("done");
        assert_eq!(
            [cut("na", "eu"), cut("eu", "na"), cut("apac", "na"), cut("eu", "apac")],
            [true, false, true, false]
        );
        act(Some(&wan), &Ask::Heal { pair: Some(pair("eu-na")), fully: false }).expect("done");
        assert_eq!([cut("na", "eu"), cut("na", "apac")], [false, true]);
        let slow = Link { delay: Duration::from_secs(1), ..Link::default() };
        wan.change(wan.pair("na", "eu").expect("two regions"), |link| *link = slow);
        act(Some(&wan), &Ask::Heal { pair: None, fully: false }).expect("done");
        assert!(wan.report().iter().all(|report| !report.link.cut));
        assert_eq!(line(&wan, "na", "eu").delay_ms, 1_000);
        let healed = act(Some(&wan), &Ask::Heal { pair: None, fully: true }).expect("done");
        assert_eq!(healed, "no link is partitioned, delayed or limited");
        assert!(wan.report().iter().all(|report| report.link == Link::default()));
    }

    #[test]
    fn what_cannot_be_done_is_refused_with_the_regions_that_there_are() {
        let refused = |wan: Option<&Wan>, ask: &Ask| act(wan, ask).expect_err("refused").to_string();
        let unknown = refused(Some(&world()), &Ask::Cut { pair: pair("na-mars"), one_way: false });
        assert!(unknown.contains("no region mars") && unknown.contains("na, eu, apac"), "{unknown}");
        assert!(refused(Some(&world()), &Ask::Drop { pair: pair("na-na") }).contains("two different regions"));
        assert!(refused(None, &Ask::Show { output: Format::Table }).contains("one region"));
    }
}
