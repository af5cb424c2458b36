//! Grows a region node by node while users visit, spreads its sessions, and shrinks it again: `chaos-tests scale`.
//!
//! Each step is what an operator does with `cluster add-node`, `spread`, `drain` and `remove-node`. It is over when
//! all replicas, leads and slots are where they belong. Users may notice that by how long a visit takes, and by
//! nothing else. What they notice while nothing is done tells how much of that is due to the step.

mod placement;

use crate::{
    load::{Keys, Load, Operation, Stop, Target},
    scenario::{self, Figure, Figures, Scenario, Stage, Step, Users},
};
use clap::{Parser, value_parser};
use placement::{copied, has, moved, parts};
use sojourn_admin::api::{Drain, Remove, Status};
use sojourn_test_kit::{
    client::admin::{insist, is_spread},
    cluster::{Region, Spec},
    workload::{LogoutWay, Options, Workload},
};
use std::{path::PathBuf, thread::sleep, time::Duration};

/// The nodes that found the region, and that are left in the end.
const FOUNDERS: usize = 3;

/// How long users are watched while nothing is done.
const QUIET: Duration = Duration::from_secs(5);

/// Connections over which sessions are created and read.
const CONNECTIONS: usize = 64;

/// Grows a region from three nodes to more while users visit, and shrinks it again.
#[derive(Clone, Debug, Parser)]
pub struct ScaleArgs {
    /// The most nodes.
    #[arg(long, value_name = "NODES", default_value_t = 9, value_parser = value_parser!(u32).range(4..=32))]
    to: u32,
    /// Sessions besides those of the visitors.
    #[arg(long, value_name = "COUNT", default_value_t = 100_000, value_parser = value_parser!(u64).range(1..))]
    sessions: u64,
    /// The size of each of them, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 1_024)]
    bytes: usize,
    /// How many users visit at the same time, for each node.
    #[arg(long, value_name = "COUNT", default_value_t = 2, value_parser = value_parser!(u32).range(1..=100))]
    visitors: u32,
    /// How long a step may take, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = value_parser!(u64).range(1..))]
    step_seconds: u64,
    /// Where the data goes: a directory on the disk that is measured.
    #[arg(long, value_name = "DIRECTORY", default_value_os_t = std::env::temp_dir())]
    place: PathBuf,
}

/// Runs the scenario. Fails as [`scenario::run`] does.
pub fn run(args: &ScaleArgs) -> anyhow::Result<()> {
    let (to, visitors, timeout) = (args.to as usize, args.visitors as usize, args.timeout());
    let watch = |nodes| {
        args.step("nothing happens".to_owned(), nodes, |_| {
            sleep(QUIET);
            Ok(())
        })
    };
    let mut steps = vec![watch(FOUNDERS)];
    for nodes in FOUNDERS + 1..=to {
        steps.push(args.step(format!("node {nodes} joins"), nodes, move |stage| {
            stage.region().add_node()?;
            stage.region().wait_ready()?;
            // The new users know all nodes.
            let more =
                Workload::start((nodes - 1) * visitors..nodes * visitors, stage.region().nodes(), LogoutWay::PLAIN)?;
            stage.users.push(more);
            Ok(())
        }));
    }
    steps.push(args.step(format!("sessions spread over {to} shards"), to, move |stage| stage.region().spread(timeout)));
    steps.push(watch(to));
    for left in (FOUNDERS..to).rev() {
        // The last one goes, so its position is how many are left.
        steps.push(
            args.step(format!("node {} leaves", left + 1), left, move |stage| leave(stage.region(), left, timeout)),
        );
    }
    let (filling, reading) = (args.clone(), args.clone());
    steps.push(Step::new("the idle sessions are read", move |stage| reading.use_each(stage.region(), Operation::Get)));
    let scenario = Scenario {
        name: "scale".to_owned(),
        // In the end each node has a shard to lead.
        cluster: Spec { shards: args.to, place: args.place.clone(), ..Spec::default() }.set("region.spread", FOUNDERS),
        setup: vec![Step::measure("idle sessions are created", move |stage| filling.fill(stage.region()))],
        users: Some(Users::visitors(FOUNDERS * visitors, Options { logouts: LogoutWay::PLAIN, ..Options::default() })),
        steps,
        ..Scenario::default()
    };
    scenario::run(vec![scenario])
}

/// Drains a node, stops it and removes it, through the first one, which never leaves.
fn leave(region: &mut Region, position: usize, timeout: Duration) -> anyhow::Result<()> {
    let (http, node) = (region.first().http, region.nodes()[position].name.clone());
    insist(http, "/v1/members/drain", &Drain { node: node.clone(), draining: true })?;
    region.until(&format!("{node} to have nothing left"), timeout, |status| {
        status.members.iter().any(|member| member.node == node && member.votes_in.is_empty() && member.leads.is_empty())
    })?;
    region.shut_down(position)?;
    insist(http, "/v1/members/remove", &Remove { node, force: false })
}

impl ScaleArgs {
    fn timeout(&self) -> Duration {
        Duration::from_secs(self.step_seconds)
    }

    /// Creates the sessions, and measures how much log that takes.
    fn fill(&self, region: &Region) -> Figures {
        let written_bytes = || {
            let all_tell = |status: &Status| status.members.iter().all(|member| member.log.is_some());
            let status = region.until("all nodes to report on their logs", self.timeout(), all_tell)?;
            anyhow::Ok(status.members.iter().filter_map(|member| member.log).map(|log| log.written_bytes).sum::<u64>())
        };
        let before = written_bytes()?;
        self.use_each(region, Operation::Create)?;
        let each = written_bytes()?.saturating_sub(before) as f64 / FOUNDERS as f64 / self.sessions as f64;
        Ok(vec![Figure::new(format!("log per node and session of {} bytes", self.bytes), each, "bytes")])
    }

    /// Creates or reads each of the sessions.
    fn use_each(&self, region: &Region, operation: Operation) -> anyhow::Result<()> {
        let load = Load::new(operation, Keys::Counting(0), self.bytes, CONNECTIONS);
        load.run(&Target::of(region), Stop::Operations(self.sessions), || {}).map(drop)
    }

    /// Does something to the region, waits until it is at rest with so many nodes, and measures what has moved.
    fn step(&self, name: String, nodes: usize, act: impl FnOnce(&mut Stage) -> anyhow::Result<()> + 'static) -> Step {
        let (timeout, sessions) = (self.timeout(), self.sessions as f64);
        Step::measure(name, move |stage| {
            let before = stage.region().until("the region to answer", timeout, |_| true)?;
            act(stage)?;
            let rests =
                |status: &Status| status.members.len() == nodes && is_spread(status) && status.slot_moves.is_empty();
            let after = stage.region().until("the region to be at rest", timeout, rests)?;
            let names = || after.members.iter().map(|member| member.node.as_str());
            let led = parts(&after.groups, names(), |group, node| group.leader.as_deref() == Some(node));
            let held = parts(&after.groups, names(), has);
            Ok(vec![
                Figure::count("nodes", nodes as u64),
                Figure::count("replicas moved", moved(&before.groups, &after.groups) as u64),
                Figure::new("sessions copied", (copied(&before.groups, &after.groups) * sessions).round(), ""),
                Figure::new("a node leads", led[0].round(), "%"),
                Figure::new("to", led[1].round(), "%"),
                Figure::new("a node holds", held[0].round(), "%"),
                Figure::new("to", held[1].round(), "%"),
            ])
        })
    }
}
