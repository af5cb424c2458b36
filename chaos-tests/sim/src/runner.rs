//! Runs many seeds, says what failed and how to repeat it, and whether the seeds reached what they are for.

use super::{
    Plan, Report, availability,
    bugs::BUGS,
    catch_panics,
    coverage::Coverage,
    every_kind,
    exemptions::Usage,
    faults, plan, prove, run_seed,
    scene::{self, SCENES, Scene, Stage},
    soak,
};
use anyhow::{Context, bail};
use sojourn_storage::env::memory_bytes;
use std::{
    iter,
    path::PathBuf,
    sync::{
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

/// How long a quick run takes, in seconds, unless somebody says otherwise.
const QUICK_SECONDS: u64 = 600;

/// Runs one or more regions in virtual time, with faults drawn from seeds.
#[derive(Clone, Debug, clap::Parser)]
#[command(bin_name = "cargo sim")]
pub struct SimArgs {
    /// How many seeds to run.
    #[arg(long, default_value_t = 20)]
    pub(super) seeds: u64,
    /// The first of them.
    #[arg(long, default_value_t = 1)]
    pub(super) first_seed: u64,
    /// Runs this seed only.
    #[arg(long)]
    pub(super) seed: Option<u64>,
    /// Plants a bug; `--prove` lists them.
    #[arg(long)]
    pub(super) plant: Option<String>,
    /// Prefers the faults that could bring out this bug, without planting it.
    #[arg(long)]
    pub(super) stress: Option<String>,
    /// Plays new seeds of every kind of world at low priority, and keeps in `--directory` what was played and what broke.
    #[arg(long)]
    pub(super) soak: bool,
    /// For how long a soak goes on.
    #[arg(long, default_value_t = 8.0, requires = "soak")]
    pub(super) hours: f64,
    /// Where a soak keeps its records.
    #[arg(long, default_value = ".data/soak", requires = "soak")]
    pub(super) directory: PathBuf,
    /// Ends as soon as the process has more memory, and names the seeds that were played then.
    #[arg(long, default_value_t = 4_096)]
    pub(super) memory_mib_max: u64,
    /// Begins nothing new after so many seconds of real time, and says what was left out.
    #[arg(long)]
    pub(super) budget_seconds: Option<u64>,
    /// Nodes of a region that is alone, 3 or 5; by default 5 for every eighth seed.
    #[arg(long)]
    pub(super) nodes: Option<u64>,
    #[command(flatten)]
    pub(super) shared: Plan,
    /// How long faults go on in each run, in seconds of virtual time.
    #[arg(long, default_value_t = 8)]
    pub(super) seconds: u64,
    /// Prints what the nodes log among these events, such as `info` or `openraft=debug`.
    #[arg(long, requires_all = ["seed", "print"])]
    pub(super) log: Option<String>,
    /// Plants every bug in turn, or the one given, and tries seeds from `--first-seed` on until an oracle catches it.
    #[arg(long)]
    pub(super) prove: bool,
    /// Runs the seeds of every kind of world that a change has to pass, and new ones from `--first-seed` on until
    /// `--budget-seconds` (600 unless said) are over.
    #[arg(long)]
    pub(super) quick_run: bool,
    /// Runs thousands of seeds of every kind of world from `--first-seed` on, and has every planted bug noticed.
    #[arg(long)]
    pub(super) release_run: bool,
    /// As `--prove`, for the bugs that most seeds expose quickly.
    #[arg(long, conflicts_with_all = ["prove", "plant"])]
    pub(super) prove_quick: bool,
    /// Seeds that run at a time.
    #[arg(long, default_value_t = 2)]
    pub(super) threads: usize,
}

impl SimArgs {
    /// The plan for one seed.
    pub(super) fn plan(&self, seed: u64, plant: Option<&'static str>, stress: Option<&'static str>) -> Plan {
        let nodes = self.nodes.unwrap_or(if seed.is_multiple_of(8) { 5 } else { 3 });
        let faults = Duration::from_secs(self.seconds);
        let Plan { regions, areas, migrates, availability, forecasts, .. } = self.shared;
        let regions = match regions {
            _ if forecasts => [1, 2, 2, 3, 3][(seed % 5) as usize],
            _ if availability => 3,
            2.. if plan::needs_five(stress) => plan::REGIONS_MAX,
            _ => regions,
        };
        let (areas, migrates, availability) =
            (areas && regions > 1, migrates && regions > 1, availability || forecasts);
        let plan = Plan { seed, nodes, regions, faults, areas, migrates, plant, stress, availability, ..self.shared };
        Plan { regions: if plan.scene() == Some(Scene::TwoRegions) { 2 } else { regions }, ..plan }
    }

    /// The bug that is planted, and the one whose faults are preferred.
    pub(super) fn bugs(&self) -> anyhow::Result<(Option<&'static str>, Option<&'static str>)> {
        let plant = self.plant.as_deref().map(known).transpose()?;
        Ok((plant, self.stress.as_deref().map(known).transpose()?.or(plant)))
    }

    /// Seeds that run at a time.
    pub(super) fn threads(&self) -> usize {
        self.threads.max(1)
    }

    /// Whether anything new may begin in a run that began at `started`.
    pub(super) fn has_time(&self, started: Instant) -> bool {
        self.budget_seconds.is_none_or(|seconds| started.elapsed() < Duration::from_secs(seconds))
    }
}

/// `chaos-tests sim`.
///
/// # Errors
/// A promise was broken, or the seeds did not reach what they are for.
#[allow(clippy::print_stdout)]
pub fn run(args: &SimArgs) -> anyhow::Result<()> {
    catch_panics();
    if args.prove && args.shared.availability {
        return availability::prove::run(args, args.first_seed);
    }
    if args.prove || args.prove_quick {
        return prove::run(args, args.first_seed, args.prove_quick);
    }
    if let Some(seed) = args.seed {
        let (plant, stress) = args.bugs()?;
        if let Some(filter) = &args.log {
            // Without times: the lines stand between the events of the trace, which have the virtual time.
            tracing_subscriber::fmt().with_env_filter(filter).without_time().with_writer(std::io::stderr).init();
        }
        let report = one(args, args.plan(seed, plant, stress))?;
        print!("{report}");
        return if report.violations.is_empty() { Ok(()) } else { bail!("seed {seed} broke a promise") };
    }
    if args.release_run {
        return every_kind::release(args, args.first_seed);
    }
    if args.soak {
        let lasts = Duration::try_from_secs_f64(args.hours * 3_600.0).context("--hours is no time")?;
        return soak::run(args, &args.directory, lasts);
    }
    if args.quick_run {
        let budget = Duration::from_secs(args.budget_seconds.unwrap_or(QUICK_SECONDS));
        return every_kind::quick(args, args.first_seed, budget);
    }
    let until = args.budget_seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
    run_seeds(args, args.first_seed, args.seeds, until)
}

/// Runs `count` seeds from `first` on, shows those that broke a promise, and demands that all of them together reached what they are
/// for. None begins after `until`.
///
/// # Errors
/// They did not, or a promise was broken.
#[allow(clippy::print_stdout)]
pub(super) fn run_seeds(args: &SimArgs, first: u64, count: u64, until: Option<Instant>) -> anyhow::Result<()> {
    let (plant, stress) = args.bugs()?;
    let started = Instant::now();
    let (mut coverage, mut runs, mut failed, mut virtual_time) = (Coverage::default(), 0, 0, Duration::ZERO);
    let (mut exemptions, mut caught) = (Usage::default(), 0);
    let is_due = |number: u64| number < count && until.is_none_or(|until| Instant::now() < until);
    let plan = |number| is_due(number).then(|| args.plan(first + number, plant, stress));
    each(args, plan, |report| {
        coverage.merge(&report.coverage);
        exemptions.add(&report.coverage);
        caught += u64::from(prove::is_caught(&report));
        runs += 1;
        virtual_time += report.lasted;
        if !report.violations.is_empty() {
            failed += 1;
            print!("{report}");
        }
        true
    })?;
    summarize(&coverage, runs, virtual_time, started.elapsed());
    print!("{exemptions}");
    if let Some(plant) = plant {
        println!("{caught} of {runs} seeds caught {plant}");
    }
    if failed > 0 {
        bail!("{failed} of {runs} seeds broke a promise");
    }
    // The caps are for the usual mix of faults.
    if stress.is_none() {
        exemptions.check()?;
    }
    if runs < count {
        // What is demanded is what all of them reach together.
        println!("from seed {first} on, until the time was over");
        return Ok(());
    }
    demand(args, &coverage, runs)
}

/// The bug called `name`.
fn known(name: &str) -> anyhow::Result<&'static str> {
    let usual = BUGS.into_iter().map(|(bug, ..)| bug).filter(|bug| scene::of(bug).is_none());
    let usual = usual.chain(availability::prove::PLANTED.map(|(bug, ..)| bug));
    let all: Vec<&'static str> = usual.chain(SCENES.map(|(fault, ..)| fault)).collect();
    let bug = all.iter().copied().find(|known| *known == name);
    bug.with_context(|| format!("no bug called {name} can be planted; there are: {}", all.join(", ")))
}

/// Runs the plans with the numbers from 0 on, each on a thread of its own, several at a time, while there are some and `take` wants
/// more reports.
pub(super) fn each(
    args: &SimArgs,
    plan: impl Fn(u64) -> Option<Plan> + Sync,
    mut take: impl FnMut(Report) -> bool,
) -> anyhow::Result<()> {
    let next = AtomicU64::new(0);
    thread::scope(|scope| {
        let (sender, reports) = mpsc::sync_channel(0);
        for _ in 0..args.threads() {
            let (sender, next, plan) = (sender.clone(), &next, &plan);
            let mut plans = iter::from_fn(move || plan(next.fetch_add(1, Ordering::Relaxed)));
            scope.spawn(move || plans.try_for_each(|plan| sender.send(one(args, plan)).ok()));
        }
        drop(sender);
        while let Ok(report) = reports.recv() {
            if !take(report?) {
                return Ok(());
            }
        }
        Ok(())
    })
}

/// How long a run may take in real time, beside others that go first: a task that never waits would keep virtual time from passing.
const RUN_TIMEOUT: Duration = Duration::from_secs(1_200);

/// How often the memory of the process is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Runs one plan on a new thread: randomness of a thread must not go from one run to the next.
pub(super) fn one(args: &SimArgs, plan: Plan) -> anyhow::Result<Report> {
    let repeat = plan.to_string();
    let (sender, report) = mpsc::sync_channel(1);
    let run = thread::Builder::new().name(format!("seed {}", plan.seed)).stack_size(16 << 20);
    // Nobody listens any more when this took too long.
    let run = run.spawn(move || drop(sender.send(run_seed(&plan))));
    run.context("cannot start a thread")?;
    let (started, mib_max) = (Instant::now(), args.memory_mib_max);
    loop {
        let wrong = match report.recv_timeout(LOOK_EVERY) {
            Ok(report) => return Ok(report?),
            Err(mpsc::RecvTimeoutError::Disconnected) => "the simulation itself panicked".to_owned(),
            Err(_) if started.elapsed() > RUN_TIMEOUT => "virtual time stands still".to_owned(),
            Err(_) if memory_bytes() >> 20 > mib_max => format!("more than {mib_max} MiB are in use"),
            Err(_) => continue,
        };
        bail!("{wrong}; repeat with: {repeat}");
    }
}

#[allow(clippy::print_stdout)]
fn summarize(coverage: &Coverage, runs: u64, virtual_time: Duration, took: Duration) {
    for (what, times) in &coverage.events {
        println!("{times:>9}  {what}");
    }
    let (hours, seconds) = (virtual_time.as_secs_f64() / 3_600.0, took.as_secs_f64());
    println!("{runs} seeds, {hours:.2} h of virtual time in {seconds:.0} s; no more than what was found is shown");
}

/// For how many seeds the numbers below are.
const PER_RUNS: u64 = 100;

/// What a run of many seeds must have reached, and how often per hundred seeds.
const DEMANDED: [(&str, u64); 26] = [
    ("Blackout", 10),
    ("PowerCut", 20),
    ("Weather", 20),
    ("snapshots restored", 20),
    ("processes that ended themselves", 20),
    ("refused: disk full", 5),
    ("requests logged more than once", 20),
    ("writes asked again", 100),
    ("writes unknown and applied", 20),
    ("sessions seen and destroyed", 50),
    ("cells explained", 50),
    ("unsynced sectors lost", 50),
    ("replicas compared", 100),
    ("operator: nodes joined amid faults", 10),
    ("operator: nodes drained amid faults", 5),
    ("operator: drained nodes removed", 10),
    ("operator: lost nodes removed", 5),
    ("operator: leads transferred", 10),
    ("removed nodes that heard of it", 15),
    ("sessions arrived in another slot", 100),
    ("sessions given their id back", 3),
    ("renames unknown", 20),
    ("nodes that died amid a rename", 20),
    ("entries followed", 500),
    ("copies of shards", 200),
    ("cursors too old", 20),
];

/// The same for a world of several regions.
const DEMANDED_OF_WORLDS: [(&str, u64); 16] = [
    ("Part", 30),
    ("OneWay", 30),
    ("Isolate", 30),
    ("Lose", 30),
    ("Storm", 15),
    ("Kill", 20),
    ("writes ordered in another region", 500),
    ("writes unknown and applied", 5),
    ("writes asked again", 300),
    ("reads abroad judged", 500),
    ("reads at home judged", 300),
    ("sessions created once", 300),
    ("sessions created in several regions", 10),
    ("sessions destroyed", 100),
    ("revocations acknowledged everywhere", 50),
    ("owned sessions read", 100),
];

/// The same where whole regions are lost, beside those faults.
const DEMANDED_OF_LOSSES: [(&str, u64); 19] = [
    ("regions lost: Power", 5),
    ("regions lost: Killed", 5),
    ("regions lost: CutOff", 4),
    ("regions lost: Silenced", 4),
    ("regions lost: Mute", 4),
    ("regions lost: Frozen", 4),
    ("regions lost: Dazed", 4),
    ("fences of lost regions", 15),
    ("fences by a person", 1),
    ("fences by a person who gives up a region", 5),
    ("person: failbacks agreed on", 20),
    ("changes of hands with a cut", 8),
    ("homes acted for by others", 25),
    ("homes that are acted for by themselves again", 25),
    ("changes ordered for another region", 150),
    ("writes acknowledged under leases", 1_000),
    ("returns settled", 25),
    ("orphans applied already", 3),
    ("orphans in the journal", 1),
];

/// The same where sessions stay in areas.
const DEMANDED_OF_AREAS: [(&str, u64); 8] = [
    ("stay set to Area", 60),
    ("stay set to Anywhere", 25),
    ("searches of all disks", 200),
    ("values found in their area", 2_000),
    ("sessions moved to another area", 10),
    ("sessions kept in their area", 10),
    ("writes ordered in another region", 500),
    ("revocations acknowledged everywhere", 30),
];

/// Runs of which so much is demanded; fewer need not reach it.
const RUNS_DEMANDED: u64 = 100;

/// The same where whole regions are lost, which takes longer.
const RUNS_OF_LOSSES_DEMANDED: u64 = 50;

/// Fails where the seeds did not reach what they are for; a few seeds need not.
fn demand(args: &SimArgs, coverage: &Coverage, runs: u64) -> anyhow::Result<()> {
    let (demanded, on_one, runs_min) = match Stage::of(args.shared.regions, args.shared.losses, args.shared.areas) {
        Stage::Region => (&DEMANDED[..], &faults::ON_ONE[..], RUNS_DEMANDED),
        Stage::Losses => (&DEMANDED_OF_LOSSES[..], &[][..], RUNS_OF_LOSSES_DEMANDED),
        Stage::Areas => (&DEMANDED_OF_AREAS[..], &[][..], RUNS_OF_LOSSES_DEMANDED),
        Stage::World => (&DEMANDED_OF_WORLDS[..], &[][..], RUNS_DEMANDED),
    };
    if runs < runs_min || args.shared.availability || args.shared.forecasts {
        return Ok(());
    }
    // A third of the runs play a scene and meet few other faults.
    let on_one =
        on_one.iter().flat_map(|fault| ["leader", "follower"].map(|role| (format!("{fault:?} of a {role}"), 3)));
    let demanded = demanded.iter().map(|(what, times)| ((*what).to_owned(), *times)).chain(on_one);
    let missed = demanded.filter(|(what, times)| coverage.times(what) < times * runs / PER_RUNS);
    let missed: Vec<String> =
        missed.map(|(what, times)| format!("{what} (wanted {})", times * runs / PER_RUNS)).collect();
    if missed.is_empty() { Ok(()) } else { bail!("the seeds did not reach: {}", missed.join(", ")) }
}
