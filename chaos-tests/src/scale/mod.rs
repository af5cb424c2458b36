//! Grows a region node by node while users visit, spreads its sessions, and shrinks it again: `chaos-tests scale`.
//!
//! Each step is what an operator does with `cluster add-node`, `spread`, `drain` and `remove-node`. It is over when
//! all replicas, leads and slots are where they belong. Users may notice that by how long a visit takes, and by
//! nothing else. What they notice while nothing is done tells how much of that is due to the step.

mod operator;
mod report;

use crate::{
    figures::tell,
    load::{Delays, Done, Keys, Load, Operation, Stop, Target},
};
use anyhow::Context;
use clap::{Parser, value_parser};
use operator::leave;
use report::{Parts, Report, Row};
use sojourn_admin::api::Status;
use sojourn_test_kit::{
    client::admin::is_spread,
    cluster::{Region, Spec},
    workload::{LogoutWay, Workload},
};
use std::{
    io::{Write, stdout},
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

/// The nodes that found the region, and that are left in the end.
const FOUNDERS: usize = 3;

/// How long users are watched while nothing is done.
const QUIET: Duration = Duration::from_secs(5);

/// Connections over which sessions are created and read.
const CONNECTIONS: usize = 64;

/// Grows a region from three nodes to more while users visit, and shrinks it again.
#[derive(Debug, Parser)]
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

/// Runs it, and prints the table.
///
/// # Errors
/// A node does not start, a step does not end in time, or a promise was broken.
pub fn run(args: &ScaleArgs) -> anyhow::Result<()> {
    let options = Spec {
        // So that in the end each node has one to lead.
        shards: args.to,
        settings: vec![("region.spread", FOUNDERS.to_string())],
        place: args.place.clone(),
        ..Spec::default()
    };
    let region = Region::start(&options)?;
    let report = Report { session_bytes: args.bytes, ..Report::default() };
    let mut scaling = Scaling { visitors: Vec::new(), region, report, args };
    let scaled = scaling.grow_and_shrink();
    // What was measured until then may have taken long.
    scaled.with_context(|| format!("{}\n{}", scaling.region.tails(), scaling.report))?;
    writeln!(stdout(), "{}", scaling.report)?;
    scaling.report.check()
}

struct Scaling<'a> {
    // Before the region: users go before the nodes do.
    visitors: Vec<Workload>,
    region: Region,
    report: Report,
    args: &'a ScaleArgs,
}

impl Scaling<'_> {
    fn grow_and_shrink(&mut self) -> anyhow::Result<()> {
        let (to, step_max) = (self.args.to as usize, self.step_max());
        self.fill()?;
        self.welcome(FOUNDERS)?;
        self.watch(FOUNDERS)?;
        for number in FOUNDERS + 1..=to {
            self.step(&format!("node {number} joins"), number, |region| region.add_node().map(drop))?;
            self.welcome(1)?;
        }
        self.step(&format!("sessions spread over {to} shards"), to, |region| region.spread(step_max))?;
        self.watch(to)?;
        for number in (FOUNDERS + 1..=to).rev() {
            // The last one goes, so its position is how many are left.
            let left = number - 1;
            self.step(&format!("node {number} leaves"), left, |region| leave(region, left, step_max))?;
        }
        self.look_at_all()
    }

    /// Creates the sessions, and notes how much log that takes.
    fn fill(&mut self) -> anyhow::Result<()> {
        tell(&format!("creating {} sessions", self.args.sessions));
        let before = self.written_bytes()?;
        self.use_each(Operation::Create)?;
        let written = self.written_bytes()?.saturating_sub(before);
        self.report.log_bytes = written as f64 / FOUNDERS as f64 / self.args.sessions as f64;
        Ok(())
    }

    /// What all nodes have written to their logs since they started.
    fn written_bytes(&self) -> anyhow::Result<u64> {
        let all_tell = |status: &Status| status.members.iter().all(|member| member.log.is_some());
        let status = self.region.until("all nodes to tell of their logs", self.step_max(), all_tell)?;
        Ok(status.members.iter().filter_map(|member| member.log).map(|log| log.written_bytes).sum())
    }

    fn step_max(&self) -> Duration {
        Duration::from_secs(self.args.step_seconds)
    }

    /// Creates or reads each of the sessions.
    fn use_each(&self, operation: Operation) -> anyhow::Result<()> {
        let load = Load::new(operation, Keys::Counting(0), self.args.bytes, CONNECTIONS);
        load.run(&Target::of(&self.region), Stop::Operations(self.args.sessions), || {}).map(drop)
    }

    /// Lets users visit for each of the last `nodes` nodes. All of them know all nodes that there are by now.
    fn welcome(&mut self, nodes: usize) -> anyhow::Result<()> {
        let visitors = self.args.visitors as usize;
        let (all, coming) = (self.region.nodes().len() * visitors, nodes * visitors);
        self.visitors.push(Workload::start(all - coming..all, self.region.nodes(), LogoutWay::PLAIN)?);
        Ok(())
    }

    /// Notes what users see while nothing is done to so many nodes.
    fn watch(&mut self, nodes: usize) -> anyhow::Result<()> {
        self.step("nothing happens", nodes, |_| {
            sleep(QUIET);
            Ok(())
        })
    }

    /// Does something to the region, waits until it is at rest with so many nodes, and notes what users saw meanwhile.
    fn step(
        &mut self,
        what: &str,
        nodes: usize,
        act: impl FnOnce(&mut Region) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        tell(what);
        let step_max = self.step_max();
        let before = self.region.until("the region to answer", step_max, |_| true)?;
        let began = Instant::now();
        let rests =
            |status: &Status| status.members.len() == nodes && is_spread(status) && status.slot_moves.is_empty();
        let after = act(&mut self.region)
            .and_then(|()| self.region.until("the region to be at rest", step_max, rests))
            .with_context(|| what.to_owned())?;
        let ended = Instant::now();
        // Whoever waits for an answer is waited for.
        Workload::all_go_on(&self.visitors).with_context(|| what.to_owned())?;
        let done: Vec<Done> = self.visitors.iter().flat_map(Workload::take_done).collect();
        let names = || after.members.iter().map(|member| member.node.as_str());
        let row = Row {
            step: what.to_owned(),
            nodes,
            seconds: (ended - began).as_secs_f64(),
            moved: report::moved(&before.groups, &after.groups),
            copied: report::copied(&before.groups, &after.groups) * self.args.sessions as f64,
            led: Parts::of(&after.groups, names(), |group, node| group.leader.as_deref() == Some(node)),
            held: Parts::of(&after.groups, names(), report::has),
            // On a machine that stands still, nobody may have begun a visit in a short step.
            visits: Delays::of(&done, began, ended).or_else(|_| Delays::of(&done, began, Instant::now()))?,
            counts: Workload::take_all_counts(&self.visitors),
        };
        tell(&format!("  {row}"));
        self.report.rows.push(row);
        Ok(())
    }

    /// Ends all visits, and looks for every session that there has to be. What is missing counts for the last step.
    fn look_at_all(&mut self) -> anyhow::Result<()> {
        tell("looking at all sessions");
        for error in self.visitors.iter().flat_map(Workload::errors) {
            tell(&format!("failed again: {error}"));
        }
        let last = self.report.rows.last_mut().context("no step was taken")?;
        for visitors in self.visitors.drain(..) {
            last.counts = last.counts.plus(visitors.stop_at(self.region.first())?);
        }
        self.use_each(Operation::Get).context("not every session that nobody visited can be read")
    }
}
