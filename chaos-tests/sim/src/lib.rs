//! A region in one process and in virtual time, with everything that can go wrong drawn from a seed.
//!
//! The nodes are real: proposer, log format, state machine, openraft adapter, read path and retries. Their disk, network,
//! clocks and the order of their tasks are simulated, so that one seed is one run. `plan` says what a run is made of, `world`
//! keeps the machines, `boot` brings up what runs on them, `workload` and `client` ask, `operator` changes who is in the region,
//! `follower` copies it from outside, `faults` do harm, `ledger` writes down what happened, `settling` waits until all is quiet,
//! `reference` and `oracles` judge it. What everyday faults do not bring about is played in `scenes`; `scene` says in which runs.
//! `regions` runs several of them as one world, `seat` says which one a region is. `runner` plays many seeds, `every_kind` and `soak`
//! those of all kinds of worlds, `prove` those in which one of the `bugs` is planted. Start at [`run_seed`].
//!
//! `availability` has runs of its own, which check that users are served. Those of `forecasts` check what operators are promised.

mod asking;
mod availability;
mod boot;
mod bugs;
mod client;
mod clock;
mod coverage;
mod every_kind;
mod exemptions;
mod faults;
mod follower;
mod forecasts;
mod ledger;
mod operator;
mod oracles;
mod plan;
mod prove;
mod reference;
mod refusals;
mod regions;
mod runner;
mod scene;
mod scenes;
mod seat;
mod settling;
mod soak;
mod trace;
mod workload;
mod world;
mod zones;

pub use plan::Plan;
pub use runner::{SimArgs, run};

use client::{Client, Part};
use clock::Suspended;
use coverage::Coverage;
use ledger::{Ledger, Violation};
use oracles::Findings;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use seat::Seat;
use sojourn_storage::env::tasks;
use std::{cell::RefCell, fmt, sync::Arc, time::Duration};
use tokio::sync::watch;
use world::{End, World};

/// Clients of a run, by what they are there for.
const CLIENTS: [(Part, u64); 4] = [(Part::Both, 6), (Part::Reader, 2), (Part::Repeater, 2), (Part::Traveller, 2)];

/// How a run went.
#[derive(Clone, Debug)]
pub struct Report {
    /// What was run.
    pub plan: Plan,
    /// Promises that were broken, first the ones noticed first.
    pub violations: Vec<Violation>,
    /// What was reached.
    pub coverage: Coverage,
    /// The hash over all events, and how many there were.
    pub trace: (u64, u64),
    /// Virtual time.
    pub lasted: Duration,
}

impl Report {
    /// What a ledger has, and what the oracles have found afterwards.
    fn of(plan: &Plan, ledger: &Ledger, Findings { found, mut coverage, .. }: Findings) -> Self {
        let lasted = ledger.now();
        ledger.with(|book| {
            coverage.merge(&book.coverage);
            let violations = [std::mem::take(&mut book.violations), found].concat();
            Self { plan: plan.clone(), violations, coverage, trace: book.trace.sum(), lasted }
        })
    }

    /// What the ledgers of a run and of its sites have. Ends their nodes.
    fn of_sites(plan: &Plan, ledger: &Ledger, sites: &[Arc<World>]) -> Self {
        let mut report = Self::of(plan, ledger, Findings::default());
        for site in sites {
            site.ledger.with(|book| report.violations.append(&mut book.violations));
            site.end_all(End::Process);
        }
        report
    }
}

impl fmt::Display for Report {
    /// The trace, each broken promise, and the command that repeats the run.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { plan, violations, coverage: _, trace: (hash, events), lasted } = self;
        writeln!(f, "seed {}: trace {hash:016x}, {events} events in {:.1} s", plan.seed, lasted.as_secs_f64())?;
        if plan.regions > 1 && !plan.availability {
            writeln!(
                f,
                "  consistency {:?}, failover {:?}, scenario {:?}",
                plan.consistency(),
                plan.losses(),
                plan.scene()
            )?;
        }
        for (number, violation) in violations.iter().enumerate() {
            // A node that does not start is tried again and again.
            if !violations[..number].contains(violation) {
                writeln!(f, "  BROKEN {}: {}", violation.oracle, violation.what)?;
            }
        }
        if violations.is_empty() { Ok(()) } else { writeln!(f, "  repeat with: {plan}") }
    }
}

thread_local! {
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Makes panics of simulated nodes findings of their run instead of noise.
fn catch_panics() {
    std::panic::set_hook(Box::new(|panic| PANICS.with(|panics| panics.borrow_mut().push(panic.to_string()))));
}

/// A runtime in virtual time.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()
}

/// Runs one plan on the calling thread, which must not have run another.
///
/// # Errors
/// The runtime cannot be built.
pub fn run_seed(plan: &Plan) -> std::io::Result<Report> {
    tasks::simulate(plan.seed);
    let runtime = runtime()?;
    let mut report = runtime.block_on(async {
        match plan.regions {
            _ if plan.forecasts => forecasts::play(plan).await,
            _ if plan.availability => availability::play(plan).await,
            1 => play(plan).await,
            _ => regions::play(plan).await,
        }
    });
    drop(runtime);
    // Whatever is left of a node has its machine's clock.
    let left = clock::left_on_this_thread();
    if left > 0 {
        let what = format!("{left} machines are not freed after the run");
        report.violations.push(Violation { oracle: "freed", what });
    }
    report.violations.extend(PANICS.take().into_iter().map(|what| Violation { oracle: "panics", what }));
    Ok(report)
}

async fn play(plan: &Plan) -> Report {
    let mut rng = StdRng::seed_from_u64(plan.seed);
    let world = faults::set_up(plan, Seat::alone(plan.nodes, world::SHARDS), Suspended::default(), &mut rng);
    faults::calm(&world);
    faults::switch_on(&world, 50, &mut rng);
    let cells = workload::cells(&mut rng);
    let (end, ending) = watch::channel(false);
    let parts = CLIENTS.into_iter().flat_map(|(part, count)| (0..count).map(move |_| part));
    let clients =
        (1..).zip(parts).map(|(number, part)| Client::new(world.clone(), number, part, cells.clone(), &mut rng));
    let clients: Vec<_> =
        clients.collect::<Vec<_>>().into_iter().map(|client| tasks::spawn(client.run(ending.clone()))).collect();
    let follower = follower::Copies::default();
    let follower = follower.follow(world.clone(), StdRng::seed_from_u64(rng.random()), ending.clone());
    let follower = tasks::spawn(follower);
    let slots: Vec<_> = cells.iter().flat_map(|cell| &cell.keys).map(|key| key.slot()).collect();
    let operator =
        world.plan.operated().then(|| operator::run(world.clone(), StdRng::seed_from_u64(rng.random()), slots));
    let operator = operator.map(tasks::spawn);
    let scene = plan.scene().map(|scene| tasks::spawn(scenes::play(scene, world.clone(), cells.clone())));
    if plan.has_zones() {
        drop(tasks::spawn(zones::lose_one(world.clone())));
    }
    faults::run(world.clone(), rng).await;
    if let Some(scene) = scene {
        // One that panicked is a finding of its own.
        let _panicked = scene.await;
    }
    world.ledger.note(format_args!("HEAL"));
    settling::heal(&world).await;
    let members = settling::content(&world, operator).await;
    end.send_replace(true);
    for client in clients {
        // A client that panicked is a finding of its own.
        let _panicked = client.await;
    }
    // One that panicked is a finding of its own, and so is what it lacks.
    let mut copies = follower.await.unwrap_or_default();
    let cells = [cells, plan.scene().map(scenes::cells).unwrap_or_default()].concat();
    let views = settling::views_of_the_settled(&world, &cells, &members, &mut copies).await;
    zones::check(&world);
    let holders = world::shards().map(|shard| (shard, world.holders(shard))).collect();
    let seen = oracles::Seen { views, copies, holders, slots: world.slots() };
    let mut findings = world.ledger.with(|book| oracles::audit(&world, book, &cells, seen));
    world.count_disks(&mut findings.coverage);
    let report = Report::of(plan, &world.ledger, findings);
    world.end_all(End::Process);
    report
}
