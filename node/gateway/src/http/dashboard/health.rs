//! Finds what is not as it should be, and says it in plain words, each with the command that mends it.

mod regions;

use super::picture::{
    DiskUse, Finding, NodeLine, Picture,
    Severity::{self, Critical, Warning},
};
use crate::{
    http::api::Rebalance,
    notation::{about, about_bytes},
};
use sojourn_consensus::certificates::{AUTHORITY_WARNED_DAYS, WARNED_DAYS};
use sojourn_core::{clock::CLOCKS_APART_MS_MAX, ids::SLOTS};
use std::{fmt::Display, net::IpAddr};

/// What figures were on average in the last day; `None` if that is not known yet.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Usual {
    /// Sessions that were created a second.
    pub created_per_s: Option<f64>,
    /// The size of a session.
    pub average_bytes: Option<f64>,
}

/// From this many nodes on, one line stands for all.
const NAMED_MAX: usize = 3;

/// A node that runs for longer than this and is not ready waits for something.
const STARTS_MINUTES_MAX: u64 = 2;

/// A replica that lacks more entries than this would take long to become the leader.
const BEHIND_ENTRIES_MAX: u64 = 50_000;

/// How full a disk may be, in percent, and from how much free space on that does not matter.
const DISK_PERCENT_MAX: u64 = 85;
const DISK_PERCENT_CRITICAL: u64 = 95;
const DISK_FREE_MIB_ENOUGH: u64 = 20 << 10;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// When the renewal of a certificate becomes urgent.
const CERTIFICATE_MS_CRITICAL: u64 = 3 * DAY_MS;

/// Copying that saved nothing for this long is stuck.
const COPYING_MS_MAX: u64 = 10 * 60 * 1_000;

/// Many times the usual, and more than a few.
const FLOOD_FACTOR: f64 = 8.0;
const FLOOD_PER_S_MIN: f64 = 50.0;
const GROWTH_FACTOR: f64 = 2.0;
const GROWTH_BYTES_MIN: f64 = 4_096.0;

/// More refused logins a minute than people cause who mistype.
const GUESSES_MAX: u64 = 20;

/// What is slow for somebody who waits for a page.
const SLOW_MS: f64 = 250.0;
const SLOW_PER_S_MIN: f64 = 1.0;

/// All that is not as it should be.
pub fn findings(picture: &Picture, usual: &Usual) -> Vec<Finding> {
    let mut found = Vec::new();
    shards(picture, &mut found);
    nodes(picture, &mut found);
    if let Some(world) = &picture.world {
        regions::findings(picture, world, &mut found);
    }
    disk_and_certificates(picture, &mut found);
    moves(picture, &mut found);
    logins(picture, &mut found);
    load(picture, usual, &mut found);
    found
}

fn finding(severity: Severity, (kind, about): (&str, &str), what: impl Display, mend: impl Display) -> Finding {
    let [kind, about, what, mend] = [kind.to_owned(), about.to_owned(), what.to_string(), mend.to_string()];
    Finding { severity, kind, about, what, mend }
}

fn shards(picture: &Picture, found: &mut Vec<Finding>) {
    let without: Vec<_> = picture.shards.iter().filter(|(_, shard)| shard.leader.is_none()).collect();
    let slots: u32 = without.iter().map(|(_, shard)| shard.slots).sum();
    let names: Vec<&str> =
        without.iter().filter(|(name, _)| *name != "system").map(|(name, _)| name.as_str()).collect();
    if !names.is_empty() {
        let share = (f64::from(slots) * 100.0 / f64::from(SLOTS)).ceil();
        let (noun, has) = if names.len() == 1 { ("Shard", "has") } else { ("Shards", "have") };
        let what = format!("{noun} {} {has} no leader: {share} % of the sessions cannot be used.", listed(&names));
        found.push(finding(Critical, ("no_leader", ""), what, "sojourn cluster status"));
    }
    if without.len() > names.len() {
        let what = "The system group has no leader: nodes and namespaces cannot be changed, and lost leaders are not replaced for long.";
        found.push(finding(Critical, ("no_system_leader", ""), what, "sojourn cluster status"));
    }
    if !picture.unleased.is_empty() {
        let names: Vec<String> = picture.unleased.iter().map(ToString::to_string).collect();
        let names = listed(&names.iter().map(String::as_str).collect::<Vec<_>>());
        let (noun, whose) = if picture.unleased.len() == 1 { ("shard", "its") } else { ("shards", "their") };
        let what =
            format!("No valid lease for {noun} {names}: {whose} sessions cannot be used until other regions answer.");
        found.push(finding(Critical, ("no_lease", ""), what, "sojourn region status"));
    }
    let behind = picture.shards.iter().flat_map(|(shard, line)| line.behind.iter().map(move |of| (of.1, shard, of.0)));
    let worst = behind.filter(|(lacks, ..)| **lacks > BEHIND_ENTRIES_MAX).max();
    if let Some((lacks, shard, node)) = worst {
        let what =
            format!("{node} lacks {lacks} entries of shard {shard}: until it has them, the others bear fewer losses.");
        found.push(finding(Warning, ("replica_behind", ""), what, "sojourn cluster status"));
    }
}

/// Something that nodes may have in common.
struct NodeRule {
    severity: Severity,
    kind: &'static str,
    /// What comes before and after their names.
    what: (&'static str, &'static str),
    holds: fn(&NodeLine) -> bool,
    mend: fn(&str, &NodeLine) -> String,
}

const NODE_RULES: [NodeRule; 4] = [
    NodeRule {
        severity: Warning,
        kind: "node_down",
        what: ("No answer from ", "."),
        holds: |node| node.state == "down",
        mend: |name, node| {
            if is_here(node) { format!("sojourn dev start {name}") } else { at(node, "sudo systemctl start sojourn") }
        },
    },
    NodeRule {
        severity: Warning,
        kind: "node_starting",
        what: ("Not ready to serve sessions: ", "."),
        holds: |node| node.state == "starting" && node.up_minutes.is_some_and(|minutes| minutes >= STARTS_MINUTES_MAX),
        mend: |_, node| format!("curl http://{}/readyz", node.http),
    },
    NodeRule {
        severity: Critical,
        kind: "disk_full",
        what: ("No room for writes on ", ": the disk is full, or the log has reached its limit."),
        holds: |node| node.is_full == Some(true),
        mend: |_, node| at(node, "df -h"),
    },
    NodeRule {
        severity: Warning,
        kind: "clock_off",
        what: ("Wrong clock on ", ": nothing is led there until it is set."),
        holds: |node| node.clock_ahead_ms.is_some_and(|ms| ms.unsigned_abs() > CLOCKS_APART_MS_MAX),
        mend: |name, node| {
            if is_here(node) {
                format!("sojourn dev clock {name}")
            } else {
                at(node, "'if ! sudo chronyc makestep; then sudo systemctl restart systemd-timesyncd; fi'")
            }
        },
    },
];

/// Says what is wrong with each of a few nodes, or in one line what is wrong with many.
fn nodes(picture: &Picture, found: &mut Vec<Finding>) {
    for NodeRule { severity, kind, what: (before, after), holds, mend } in NODE_RULES {
        let nodes: Vec<_> = picture.nodes.iter().filter(|(_, node)| holds(node)).collect();
        if nodes.len() > NAMED_MAX {
            let names: Vec<&str> = nodes.iter().map(|(name, _)| name.as_str()).collect();
            let what = format!("{before}{} nodes ({}){after}", nodes.len(), listed(&names));
            found.push(finding(severity, (kind, ""), what, "sojourn cluster members"));
            continue;
        }
        let one = |(name, node): (&String, &NodeLine)| {
            finding(severity, (kind, name), format!("{before}{name}{after}"), mend(name, node))
        };
        found.extend(nodes.into_iter().map(one));
    }
}

/// A command for the machine of a node.
fn at(node: &NodeLine, command: &str) -> String {
    if is_here(node) { command.to_owned() } else { format!("ssh {} {command}", host(node)) }
}

/// Whether it shares this machine, as the nodes of `sojourn dev` do.
fn is_here(node: &NodeLine) -> bool {
    host(node).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

fn host(node: &NodeLine) -> &str {
    node.http.rsplit_once(':').map_or(&*node.http, |(host, _)| host.trim_matches(['[', ']']))
}

fn disk_and_certificates(picture: &Picture, found: &mut Vec<Finding>) {
    let node = &picture.node;
    let fills = |disk: &DiskUse| disk.used_percent >= DISK_PERCENT_MAX && disk.free_mib < DISK_FREE_MIB_ENOUGH;
    if let Some(disk) = picture.disk.filter(fills) {
        let severity = if disk.used_percent >= DISK_PERCENT_CRITICAL { Critical } else { Warning };
        let what = format!(
            "The disk of {node} is {} % full; {} are left.",
            disk.used_percent,
            about_bytes(disk.free_mib << 20)
        );
        let mend = picture.nodes.get(node).map_or_else(|| "df -h".to_owned(), |line| at(line, "df -h"));
        found.push(finding(severity, ("disk_fills", node), what, mend));
    }
    for certificate in &picture.certificates {
        let left = certificate.ends_at.saturating_sub(picture.at);
        if left >= DAY_MS * if certificate.is_authority { AUTHORITY_WARNED_DAYS } else { WARNED_DAYS } {
            continue;
        }
        let (severity, ends) = match left {
            0 => (Critical, "has expired".to_owned()),
            1..CERTIFICATE_MS_CRITICAL => (Critical, format!("expires in {}", about(left))),
            _ => (Warning, format!("expires in {}", about(left))),
        };
        let what = format!("The certificate {} of {node} {ends}.", certificate.file);
        found.push(finding(severity, ("certificate", &certificate.file), what, "sojourn certs renew"));
    }
}

fn moves(picture: &Picture, found: &mut Vec<Finding>) {
    for migration in &picture.migrations {
        let name = migration.namespace.as_str();
        let status = format!("sojourn migrate status {name}");
        let trouble = migration.trouble.values().next().or(migration.progress.trouble.as_ref());
        let saved = migration.progress.saved_at.max(migration.since);
        if let Some(trouble) = &migration.failing {
            let what = format!("Logins in {name} fail because of its old store: {trouble}");
            found.push(finding(Critical, ("migration_trouble", name), what, status));
        } else if let Some(trouble) = trouble {
            let what = format!("The old store of {name} gives trouble: {trouble}");
            found.push(finding(Warning, ("migration_trouble", name), what, status));
        } else if migration.paused {
            let what = format!("The move of {name} is paused.");
            found.push(finding(Warning, ("migration_paused", name), what, format!("sojourn migrate resume {name}")));
        } else if migration.current_phase == 3 && !migration.is_copied && saved + COPYING_MS_MAX < picture.at {
            let what = format!("The move of {name} has been standing still for {}.", about(picture.at - saved));
            found.push(finding(Warning, ("migration_stuck", name), what, status));
        }
    }
    let waiting = |moves: &Rebalance| moves.paused && !(moves.moves.is_empty() && moves.coming.is_empty());
    if picture.rebalance.as_ref().is_some_and(waiting) {
        let what = "Replicas should move to other nodes, and rebalancing is paused.";
        found.push(finding(Warning, ("rebalance_paused", ""), what, "sojourn cluster rebalance --resume"));
    }
}

fn logins(picture: &Picture, found: &mut Vec<Finding>) {
    if let Some(guesses) = picture.guesses.filter(|guesses| guesses.count > GUESSES_MAX) {
        let what = format!(
            "{} refuses many logins, most of them from {}: does an application have an old password, or does somebody try some?",
            picture.node, guesses.most_from
        );
        found.push(finding(Warning, ("guessing", ""), what, "sojourn audit show --all --action login --since 1h"));
    }
}

fn load(picture: &Picture, usual: &Usual, found: &mut Vec<Finding>) {
    let stats = &picture.stats;
    let now = stats.turnover.created_per_s;
    if let Some(usual) = usual.created_per_s.filter(|usual| now > FLOOD_PER_S_MIN && now > usual * FLOOD_FACTOR) {
        let what = format!(
            "{now:.0} sessions begin each second, instead of {usual:.0} as usual: is somebody flooding a login page?"
        );
        found.push(finding(Warning, ("flood", ""), what, "sojourn session list --limit 20"));
    }
    let now = stats.average_bytes.unwrap_or_default() as f64;
    if let Some(usual) = usual.average_bytes.filter(|usual| now > GROWTH_BYTES_MIN && now > usual * GROWTH_FACTOR) {
        let [now, usual] = [now, usual].map(|bytes| about_bytes(bytes as u64));
        let what = format!("Sessions have grown to {now} on average, from {usual} a day ago.");
        found.push(finding(Warning, ("growth", ""), what, "sojourn session list --limit 20"));
    }
    let p99_ms = |line: &NodeLine| line.load.and_then(|load| load.p99_ms).unwrap_or_default();
    let slowest = picture.nodes.iter().max_by(|one, other| p99_ms(one.1).total_cmp(&p99_ms(other.1)));
    let slowest =
        slowest.filter(|(_, line)| p99_ms(line) > SLOW_MS).map(|(name, _)| format!(", at {name} most of all"));
    for (kind, operations) in [("Reads", stats.all.reads), ("Writes", stats.all.writes)] {
        if let Some(ms) = operations.p99_ms.filter(|ms| *ms > SLOW_MS && operations.per_s > SLOW_PER_S_MIN) {
            let where_to_look = slowest.as_deref().unwrap_or_default();
            let what = format!("{kind} are slow: one in a hundred takes more than {ms:.0} ms{where_to_look}.");
            found.push(finding(Warning, ("slow", kind), what, "sojourn slow"));
        }
    }
    if let Some(advice) = picture.advice.as_ref().filter(|advice| advice.reason == "busy") {
        let busy = advice.busy_percent.unwrap_or_default();
        let what = format!(
            "The nodes use {busy:.0} % of their processors: {} would do better than {}.",
            advice.wanted, advice.nodes
        );
        found.push(finding(Warning, ("busy", ""), what, "sojourn cluster advice"));
    }
}

/// `a`, `a and b`, `a, b and c`, `a, b and 5 more`.
fn listed(names: &[&str]) -> String {
    match names {
        [] => "nobody".to_owned(),
        [one] => (*one).to_owned(),
        [first @ .., last] if first.len() < NAMED_MAX => format!("{} and {last}", first.join(", ")),
        [one, two, rest @ ..] => format!("{one}, {two} and {} more", rest.len()),
    }
}

#[cfg(test)]
mod tests;
