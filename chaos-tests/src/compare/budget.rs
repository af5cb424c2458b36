//! Where the CPU time of a write and of a read goes: what one operation costs each node, by the part that the node has in it.
//!
//! One shard has all sessions, and all clients are at one node. So one process takes requests in, one leads and one only follows, and
//! what `/proc` counts for each tells them apart. Whoever takes requests in has a replica, too: compare it with the one that only
//! follows. Two followers differ, since a leader sends one of them every entry at once and the other what has gathered meanwhile.
//!
//! System calls are left out, since `/proc/PID/io` counts neither `send` nor `recv`.

use super::Plan;
use crate::{
    figures::in_turn,
    load::{Keys, Load, Operation, Target, fill},
};
use anyhow::{Context, bail};
use serde::Serialize;
use sojourn_test_kit::{
    cluster::{Node, Region, Spec},
    context_switches, cpu_times,
};
use std::{collections::BTreeMap, ffi::OsString, time::Duration};

const CONNECTIONS: usize = 64;
const VALUE_BYTES: usize = 1024;
const SESSIONS: u64 = 5_000;

/// How often a turn is tried. Soon after its start, a region gives the lead to the node that should have it.
const TRIES: usize = 5;

/// Where the clients are, and what the nodes then do.
struct Route {
    clients_at: &'static str,
    /// What each node does, and how many places it comes after the leader. The clients are at the first.
    nodes: [(&'static str, usize); 3],
}

const ROUTES: &[Route; 2] = &[
    Route { clients_at: "a follower", nodes: [("takes requests in and follows", 1), ("leads", 0), ("follows", 2)] },
    Route {
        clients_at: "the leader",
        nodes: [("takes requests in and leads", 0), ("follows", 1), ("follows, too", 2)],
    },
];

/// What one operation costs one node: medians of all turns.
#[derive(Clone, Debug, Serialize)]
pub struct Budget {
    /// The operation's name.
    pub operation: &'static str,
    /// Which node all clients are connected to.
    pub clients_at: &'static str,
    /// What this node does.
    pub node: &'static str,
    /// CPU time of its own.
    pub user_us: f64,
    /// CPU time of the kernel for it.
    pub system_us: f64,
    /// How often any of its threads waited.
    pub context_switches: f64,
    /// Raft entries that it made durable.
    pub log_entries: f64,
    /// Syncs of its log.
    pub log_syncs: f64,
}

pub(super) fn run(plan: &Plan) -> anyhow::Result<Vec<Budget>> {
    let region = Region::start(&Spec { shards: 1, ..plan.region() })?;
    fill(&Target::of(&region), 0..SESSIONS, VALUE_BYTES, CONNECTIONS).with_context(|| region.tails())?;
    let loads = [Operation::Update, Operation::Get].map(|operation| ROUTES.each_ref().map(|route| (operation, route)));
    let loads = loads.as_flattened();
    let costs = in_turn(plan.rounds, loads, |_, (operation, route)| turn(&region, *operation, route, plan))?;
    let mut budgets = Vec::new();
    for ((operation, route), costs) in loads.iter().zip(costs) {
        let (operation, clients_at) = (operation.name(), route.clients_at);
        for (&(node, _), &cost) in route.nodes.iter().zip(costs.as_chunks().0) {
            let [user_us, system_us, context_switches, log_entries, log_syncs] = cost;
            budgets.push(Budget {
                operation,
                clients_at,
                node,
                user_us,
                system_us,
                context_switches,
                log_entries,
                log_syncs,
            });
        }
    }
    Ok(budgets)
}

/// What an operation costs each node of a route, one [`cost`] after the other.
fn turn(region: &Region, operation: Operation, route: &Route, plan: &Plan) -> anyhow::Result<[f64; 15]> {
    let load = Load::new(operation, Keys::Uniform(0..SESSIONS), VALUE_BYTES, CONNECTIONS);
    // There is one shard, so any session tells.
    let leader = || region.lead("any").map(|lead| lead.node);
    for _ in 0..TRIES {
        let led_by = leader()?;
        let nodes = route.nodes.map(|(_, after)| &region.nodes()[(led_by + after) % region.nodes().len()]);
        let count = || nodes.iter().copied().map(Counts::of).collect::<anyhow::Result<Vec<Counts>>>();
        let target = Target::of(region).only(nodes[0].resp);
        let mut before = Ok(Vec::new());
        let measured = load.run(&target, plan.turn(), || before = count()).with_context(|| region.tails())?;
        let (before, after) = (before?, count()?);
        if leader()? == led_by {
            let costs = [0, 1, 2].map(|at: usize| cost(&before[at], &after[at], measured.operations));
            return Ok(costs.as_flattened().try_into()?);
        }
    }
    bail!("the lead moved {TRIES} times while it was measured:\n{}", region.tails())
}

/// What a node has used since its start.
struct Counts {
    /// Its own, and that of the kernel for it.
    cpu_times: [Duration; 2],
    /// By thread.
    context_switches: BTreeMap<OsString, u64>,
    log_entries: f64,
    log_syncs: f64,
}

impl Counts {
    fn of(node: &Node) -> anyhow::Result<Self> {
        let id = node.child()?.id();
        Ok(Self {
            cpu_times: cpu_times(id)?,
            context_switches: context_switches(id)?,
            log_entries: node.metric("sojourn_log_entries_total")?,
            log_syncs: node.metric("sojourn_log_syncs_total")?,
        })
    }
}

/// The figures of a [`Budget`], in their order.
fn cost(before: &Counts, after: &Counts, operations: u64) -> [f64; 5] {
    let each = |all: f64| all / operations as f64;
    let cpu_us = |at: usize| each(after.cpu_times[at].saturating_sub(before.cpu_times[at]).as_micros() as f64);
    // Threads come and go. What one did last that has ended is not known.
    let switches = after.context_switches.iter().map(|(thread, switches)| {
        switches.saturating_sub(before.context_switches.get(thread).copied().unwrap_or_default())
    });
    let (entries, syncs) = (after.log_entries - before.log_entries, after.log_syncs - before.log_syncs);
    [cpu_us(0), cpu_us(1), each(switches.sum::<u64>() as f64), each(entries), each(syncs)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_costs_its_part_of_what_was_used_meanwhile() {
        let counts = |cpu_ms: [u64; 2], switches: &[(&str, u64)], log: [f64; 2]| Counts {
            cpu_times: cpu_ms.map(Duration::from_millis),
            context_switches: switches.iter().map(|(thread, switches)| (OsString::from(thread), *switches)).collect(),
            log_entries: log[0],
            log_syncs: log[1],
        };
        let before = counts([1_000, 500], &[("stays", 700), ("ends", 90_000)], [40.0, 30.0]);
        let after = counts([1_060, 520], &[("stays", 1_000), ("comes", 200)], [540.0, 130.0]);
        assert_eq!(cost(&before, &after, 1_000), [60.0, 20.0, 0.5, 0.5, 0.1]);
    }
}
