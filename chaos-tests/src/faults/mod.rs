//! One fault at a time in a world of real nodes while users visit, and what they notice: `chaos-tests faults`.
//!
//! The world begins with the build of the second release and is upgraded node by node. Then each kind of fault happens once in a round, at
//! places that a seed chooses. The run fails if a visit is lost, a session comes back or ends early, or a user is not served while a fault
//! lasts. How long users wait is measured and not judged.

mod copies;
mod kinds;
mod region_faults;
mod report;
mod small_disk;

use crate::{figures::tell, upgrade::finalize};
use anyhow::Context;
use clap::Parser;
use copies::Copies;
use rand::{Rng, SeedableRng, rngs::StdRng, seq::SliceRandom};
use report::Report;
use small_disk::SmallDisk;
use sojourn_core::lease::LEASE_MS_DEFAULT;
use sojourn_test_kit::{
    cluster::{Cluster, Node, Region, Spec, sojourn_binary},
    released,
    workload::{self, Counts, LogoutWay, Options, User, Workload},
};
use std::{
    collections::BTreeSet,
    io::{Write, stdout},
    thread::sleep,
    time::{Duration, Instant},
};

const REGIONS: usize = 3;
const NODES: usize = 3;

/// Users ask the first nodes of a region. The last one may be frozen, which those who ask it would notice for as long as that lasts.
const ASKED: usize = 2;

/// Of each region, so many users stay at home, and so many travel to the next region.
const USERS: usize = 2;

/// Brings about one fault at a time in three regions while users visit.
#[derive(Debug, Parser)]
pub struct FaultsArgs {
    /// Begin rounds for so long. With 0, each fault happens once.
    #[arg(long, default_value_t = 60)]
    minutes: u64,
    /// How long the way from one region to another takes.
    #[arg(long, default_value_t = 40)]
    delay_ms: u64,
    /// Chooses order and places [default: any]
    #[arg(long)]
    seed: Option<u64>,
    /// Only faults whose line in the table has this text.
    #[arg(long, value_name = "TEXT", default_value = "")]
    only: String,
}

/// A world in use.
struct Stage {
    // Before the world: they end first.
    visitors: Vec<Workload>,
    copies: Copies,
    world: Cluster,
    /// That of the last node of the last region.
    small_disk: Option<SmallDisk>,
    report: Report,
    /// Between regions, one way.
    delay: Duration,
    has_failed_back: bool,
}

/// Runs it and prints the table.
///
/// # Errors
/// A node does not start, a user is not served, or a promise was broken.
pub fn run(args: &FaultsArgs) -> anyhow::Result<()> {
    // Before any process is started, so that all of them see it.
    let small_disk = SmallDisk::mount().inspect_err(|error| tell(&format!("No disk gets full: {error:#}"))).ok();
    let unpacked = tempfile::tempdir()?;
    let program =
        released::are_configured().then(|| released::sojourn(released::SECOND, unpacked.path())).transpose()?;
    let is_upgrade = program.is_some();
    if !is_upgrade {
        tell("SOJOURN_RELEASED is not set: nodes are restarted instead of upgraded");
    }
    let region = Spec { program, nodes: NODES, ..Spec::default() };
    let delay = Duration::from_millis(args.delay_ms);
    let world = Cluster::start(&region.in_three_regions(delay))?;
    let mut stage = Stage::set(world, small_disk, delay)?;
    let played = stage.restart_all(is_upgrade).and_then(|()| stage.play(args)).and_then(|()| stage.look_at_all());
    writeln!(stdout(), "{}", stage.report)?;
    played.and_then(|()| stage.report.check()).inspect_err(|_| tell(&stage.world.tails()))
}

impl Stage {
    fn set(world: Cluster, small_disk: Option<SmallDisk>, delay: Duration) -> anyhow::Result<Self> {
        let asked = |region: usize| &world.regions()[region % REGIONS].nodes()[..ASKED];
        let routes = (0..REGIONS).flat_map(|home| [[asked(home), asked(home)], [asked(home), asked(home + 1)]]);
        let options =
            Options { logouts: LogoutWay::PLAIN, expected_errors: &["out of disk space"], ..Options::default() };
        let visit = |([home, visited], first): ([&[Node]; 2], usize)| {
            let user = |number| User::new(number, visited, options).logging_in_at(home);
            Workload::run((first..first + USERS).map(user), workload::visit)
        };
        let visitors = routes.zip((0..).step_by(USERS)).map(visit).collect::<anyhow::Result<_>>()?;
        let copies = Copies::watch(&(0..REGIONS).map(asked).collect::<Vec<_>>());
        Ok(Self { visitors, copies, world, small_disk, report: Report::default(), delay, has_failed_back: false })
    }

    /// Restarts each node with this build.
    fn restart_all(&mut self, is_upgrade: bool) -> anyhow::Result<()> {
        let program = sojourn_binary()?;
        self.serves()?;
        self.noticed();
        for (region, node) in (0..REGIONS).flat_map(|region| (0..NODES).map(move |node| (region, node))) {
            self.step(if is_upgrade { "a node is upgraded" } else { "a node is restarted" }, |stage| {
                let nodes = &mut stage.world.regions_mut()[region];
                nodes.shut_down(node)?;
                if let Some(disk) = stage.small_disk.as_ref().filter(|_| (region, node) == (REGIONS - 1, NODES - 1)) {
                    disk.take(&nodes.nodes()[node].data_dir())?;
                }
                nodes.set_program(node, &program);
                nodes.allow_wrong_clock(node);
                nodes.start_node(node)
            })?;
        }
        if !is_upgrade {
            return Ok(());
        }
        self.step("the upgrade is finalized", |stage| {
            let regions = stage.world.regions();
            regions.iter().try_for_each(|region| finalize(regions[0].nodes(), region.nodes()))?;
            // The defaults of a new cluster.
            let policy = serde_json::json!({ "lease_ms": LEASE_MS_DEFAULT, "failback": "automatic" });
            kinds::post(&regions[0], "/v1/regions/policy", &policy)
        })
    }

    fn play(&mut self, args: &FaultsArgs) -> anyhow::Result<()> {
        let (seed, began) = (args.seed.unwrap_or_else(|| rand::rng().random_range(0..1_000_000)), Instant::now());
        tell(&format!("seed {seed}"));
        let mut random = StdRng::seed_from_u64(seed);
        let mut faults: Vec<_> =
            kinds::ALL.iter().chain(region_faults::ALL).filter(|(name, _)| name.contains(&args.only)).collect();
        loop {
            for (name, happens) in &faults {
                let place = kinds::Place::draw(&mut random);
                tell(&format!("{name}: {place:?}"));
                happens(self, name, place)?;
            }
            if began.elapsed().as_secs() >= args.minutes * 60 {
                return Ok(());
            }
            faults.shuffle(&mut random);
        }
    }

    /// Does something, waits until all is well again, and notes what users noticed meanwhile.
    fn step(&mut self, name: &'static str, act: impl FnOnce(&mut Self) -> anyhow::Result<()>) -> anyhow::Result<()> {
        act(self).context(name)?;
        self.world.regions_mut().iter_mut().try_for_each(Region::wait_ready).context(name)?;
        self.lasts(1).context(name)?;
        let (counts, seen_ms) = self.noticed();
        tell(&format!(
            "  {name}: {} failed, longest visit {} ms, seen after {seen_ms} ms",
            counts.failures, counts.longest_ms
        ));
        let failures: BTreeSet<String> = self.visitors.iter().flat_map(Workload::take_failures).collect();
        failures.iter().for_each(|failure| tell(&format!("    {failure}")));
        self.report.add(name, counts, seen_ms);
        Ok(())
    }

    /// Leaves things as they are for so many seconds, and until every user was served after that.
    fn lasts(&self, seconds: u64) -> anyhow::Result<()> {
        sleep(Duration::from_secs(seconds));
        self.serves()
    }

    fn serves(&self) -> anyhow::Result<()> {
        Workload::all_visit(&self.visitors, 2)?;
        self.copies.wait_seen()
    }

    /// What users saw since the last call, and how many ms it took at most until a write was seen in another region.
    fn noticed(&self) -> (Counts, u64) {
        (Workload::take_all_counts(&self.visitors), self.copies.take_longest_ms())
    }

    /// Ends all visits, and looks for every session that was used. For one that has ended, all regions are asked, so that takes long.
    fn look_at_all(&mut self) -> anyhow::Result<()> {
        tell("looking for every session that was used");
        let (all, regions) = (std::mem::take(&mut self.visitors), self.world.regions());
        let looked = std::thread::scope(|scope| {
            let looking = all.into_iter().enumerate().map(|(number, visitors)| {
                // Where they have visited: another region may show what was a second ago.
                let node = regions[number.div_ceil(2) % REGIONS].first();
                scope.spawn(move || visitors.stop_at(node))
            });
            looking.collect::<Vec<_>>().into_iter().map(|looking| looking.join()).collect::<Vec<_>>()
        });
        for counts in looked {
            self.report.add_broken(counts.ok().context("a look panicked")??);
        }
        Ok(())
    }
}
