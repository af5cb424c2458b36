//! Moves sessions from another store to Sojourn and back while users visit: `chaos-tests migrate`.
//!
//! While users visit, the migration goes through all phases, back, and forward again, and in each phase a node or the
//! old store is killed. [`world`] does so in three regions. [`mishaps`] are what else goes wrong in a move.

pub mod mishaps;
mod old_store;
mod operator;
mod sentinel;
pub mod world;

pub use old_store::{OldStore, StoreKind};

use crate::figures::tell;
use anyhow::Context;
use clap::Parser;
use operator::Operator;
use sojourn_test_kit::{
    client::resp::Client,
    cluster::{Region, Spec},
    workload::{LogoutWay, Report, Workload},
};
use std::{
    io::{Write, stdout},
    time::Duration,
};

/// Users who were logged in before anything moved, and whose sessions nobody writes meanwhile.
const SLEEPERS: usize = 60;

/// A session that lasts far longer than a run.
const SESSION: &str = r#"{"cookie":{"originalMaxAge":7200000},"views":1}"#;
const LIFETIME: Duration = Duration::from_secs(7_200);

/// Moves sessions from another store and back under load, with nodes and that store killed on the way.
#[derive(Debug, Parser)]
pub struct MigrateArgs {
    /// The store from which sessions move.
    #[arg(long, value_enum, default_value_t)]
    from: StoreKind,
    /// One way there and back with one fault in each phase, in about two minutes.
    #[arg(long)]
    quick: bool,
    /// Only the mishaps whose names contain this, such as `forgets`; all of them if it is empty.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["quick", "from"])]
    mishaps: Option<String>,
    /// In three regions with WAN delay instead, with a region loss and failovers of a Redis behind Sentinel.
    #[arg(long, conflicts_with_all = ["from", "mishaps"])]
    world: bool,
    /// How many users visit at the same time.
    #[arg(long, default_value_t = 8)]
    visitors: usize,
}

/// What is killed in a phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Nothing.
    None,
    /// The node that serves most sessions.
    Leader,
    /// The old store.
    OldStore,
}

/// The phases that a run goes through, with what is killed in each.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The store from which sessions move.
    pub from: StoreKind,
    /// How many users visit.
    pub visitors: usize,
    /// The phases in order. The first one is 1.
    pub steps: Vec<(u8, Fault)>,
}

impl Plan {
    /// There and back once.
    pub fn quick() -> Self {
        use Fault::{Leader, None, OldStore};
        let steps = vec![(1, None), (2, OldStore), (3, Leader), (4, OldStore), (5, None), (3, None), (1, None)];
        Self { from: StoreKind::Redis, visitors: 6, steps }
    }

    /// Every phase with every fault, from every later phase back, and forward again.
    pub fn full() -> Self {
        use Fault::{Leader, None, OldStore};
        let mut steps = Vec::new();
        for from in 2..5 {
            steps.extend((1..from).flat_map(|back| [(1, None), (from, None), (back, None)]));
        }
        for fault in [None, Leader, OldStore] {
            steps.extend((1..=5).map(|phase| (phase, fault)));
            for back in 1..=4 {
                steps.push((back, fault));
                steps.extend((back + 1..=5).map(|phase| (phase, None)));
            }
            steps.push((1, fault));
        }
        steps.dedup_by_key(|(phase, _)| *phase);
        Self { from: StoreKind::Redis, visitors: 8, steps }
    }
}

/// Runs the plan that the arguments name, and prints the table.
///
/// # Errors
/// A program is missing, the migration does not go on, or a promise was broken.
pub fn run(args: &MigrateArgs) -> anyhow::Result<()> {
    if let Some(name) = &args.mishaps {
        return mishaps::play(name, mishaps::CROWD, &mut tell);
    }
    if args.world {
        let report = world::migrate(if args.quick { 1 } else { 3 }, args.visitors.div_ceil(3), &mut tell)?;
        writeln!(stdout(), "{report}")?;
        return report.check();
    }
    let plan = if args.quick { Plan::quick() } else { Plan::full() };
    let report = migrate(&Plan { from: args.from, visitors: args.visitors, ..plan }, &mut tell)?;
    writeln!(stdout(), "{report}")?;
    report.check()?;
    if args.quick { Ok(()) } else { mishaps::play("", mishaps::CROWD, &mut tell) }
}

/// Runs a plan on three nodes and the store that it names.
///
/// # Errors
/// See [`run`]; broken promises are in the report.
pub fn migrate(plan: &Plan, tell: &mut dyn FnMut(&str)) -> anyhow::Result<Report> {
    let mut store = OldStore::start(plan.from)?;
    let mut region = Region::start(&Spec::default())?;
    (0..SLEEPERS).try_for_each(|user| store.add(&format!("sleeper-{user}"), SESSION, LIFETIME))?;
    let operator = Operator::new(&region);
    operator.begin(&store.url())?;
    let visitors = Workload::start(0..plan.visitors, region.nodes(), LogoutWay::ALL)?;
    let (mut report, mut phase) = (Report { rows: Vec::new(), expects_failures: true }, 1);
    for &(next, fault) in &plan.steps {
        let what = format!("phase {phase} to {next}, killed: {fault:?}");
        tell(&what);
        let mut step = || -> anyhow::Result<()> {
            if next != phase {
                operator.go(phase, next)?;
            }
            visitors.go_on()?;
            match fault {
                Fault::None => {}
                Fault::Leader => {
                    let victim = region.lead("sess:any")?.node;
                    region.kill(victim)?;
                    visitors.go_on()?;
                    region.start_node(victim)?;
                    region.wait_ready()?;
                }
                Fault::OldStore => {
                    store.kill()?;
                    visitors.pause(next < 4);
                    std::thread::sleep(Duration::from_secs(1));
                    store.start_again()?;
                    visitors.pause(false);
                }
            }
            visitors.go_on()
        };
        step().with_context(|| format!("{what}\n{}", region.tails()))?;
        let mut counts = visitors.take_counts();
        counts.logged_out += missing(&mut region.first().connect()?, "sleeper", SLEEPERS)? as u64;
        report.rows.push((what, counts));
        phase = next;
    }
    let mut client = region.nodes()[0].connect()?;
    let look = |session: &str| {
        if phase >= 4 {
            return client.get(session);
        }
        client.until_answered(&[b"GET", session.as_bytes()])?;
        store.session(session.trim_start_matches("sess:"))
    };
    report.rows.push((format!("phase {phase} in the end"), visitors.stop(look)?));
    Ok(report)
}

/// How many of a group's users are not logged in.
fn missing(client: &mut Client, group: &str, users: usize) -> anyhow::Result<usize> {
    (0..users).map(|user| Ok(usize::from(client.get(&format!("sess:{group}-{user}"))?.is_none()))).sum()
}
