//! The drills, `chaos-tests faults`: what users notice of faults, on real nodes and real TCP. See `docs/internals/drills.md`.
//!
//! `rows` pairs each `fault` with its `contract`. The `stage` runs it while `users` load each `page` of their `apps`, and records a `history`.
//! The `judge` counts the harm in it, and the `report` fails the run on any violation.

mod apps;
mod arguments;
mod balancer;
mod cluster;
mod contract;
mod fault;
mod history;
mod inject;
mod judge;
mod load;
mod machine;
mod mounts;
mod network;
mod operator;
mod page;
mod plan;
mod report;
mod rows;
mod stage;
mod topology;
mod users;

pub use arguments::FaultsArgs;

use crate::figures::{save, table, tell};
use anyhow::{Context, anyhow};
use fault::Abilities;
use network::{Dns, Namespaces, Network, Proxies, Transport};
use plan::Drill;
use rand::{SeedableRng, rngs::StdRng};
use report::{Entry, Report, Verdict};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use sojourn_test_kit::{cluster::sojourn_binary, released};
use stage::Stage;
use std::{
    io::{Write, stdout},
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::signal::unix::{SignalKind, signal};
use topology::Sizes;

/// Runs the drills and prints the report. The calling thread stays in the run's namespaces.
///
/// # Errors
/// The first binary violates the contract, a drill cannot be completed, or the run is interrupted.
pub fn run(args: &FaultsArgs) -> anyhow::Result<()> {
    if args.list {
        return list();
    }
    let given = if args.binary.is_empty() { vec![sojourn_binary()?] } else { args.binary.clone() };
    let programs = given.iter().map(|program| resolve(program)).collect::<anyhow::Result<Vec<_>>>()?;
    let unpacked = tempfile::tempdir()?;
    let old_release = match &args.upgrade_from {
        Some(program) => Some(resolve(program)?),
        None => released::are_configured().then(|| released::sojourn(released::SIXTH, unpacked.path())).transpose()?,
    };
    // Each waiting page holds a connection.
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;

    // Before the runtime starts its threads, which inherit the namespaces.
    let mounts = mounts::Private::enter().ok();
    let namespaces = if args.emulated { Err(anyhow!("--emulated")) } else { Namespaces::enter(args.nodes.into()) };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;

    let seed = args.seed.unwrap_or_else(|| rand::random_range(0..1_000_000));
    let setup = describe_setup(args, seed, namespaces.as_ref().err(), mounts.is_some());
    tell(&setup);
    let report = Report { setup, binaries: labels(&given), entries: Vec::new() };
    let network = Arc::new(runtime.block_on(connect(args, namespaces.ok(), mounts))?);
    let abilities = Abilities {
        nodes: network.nodes,
        real_tcp: network.is_real(),
        dns: network.dns.is_some(),
        mounts: mounts.is_some(),
        strace: mounts.is_some() && sojourn_test_kit::run(Command::new("strace").arg("-V")).is_ok(),
        old_release: old_release.is_some(),
    };
    let (old_release, rate) = (old_release.as_deref(), args.rate.into());
    let stage = |program| Stage { network: network.clone(), mounts, program, old_release, rate, cluster: None };
    let mut run = Run { args, abilities, report };
    let played = runtime.block_on(until_interrupted(run.play(programs.iter().map(PathBuf::as_path).map(stage), seed)));
    runtime.shutdown_background();
    if !run.report.entries.is_empty() {
        writeln!(stdout(), "{}", run.report)?;
        save(args.json.as_deref(), &serde_json::to_string_pretty(&run.report)?)?;
    }
    played.and_then(|()| run.report.check(args.strict))
}

struct Run<'a> {
    args: &'a FaultsArgs,
    abilities: Abilities,
    report: Report,
}

impl Run<'_> {
    /// The first binary runs rounds until the time is up. The others repeat its drills.
    async fn play(&mut self, stages: impl Iterator<Item = Stage<'_>>, seed: u64) -> anyhow::Result<()> {
        let (began, mut rounds) = (Instant::now(), usize::MAX);
        for (binary, mut stage) in stages.enumerate() {
            let (mut random, mut round, mut number) = (StdRng::seed_from_u64(seed), 0, 0);
            while round < rounds {
                let drills = self.args.round(round, self.abilities, &mut random)?;
                self.round(&mut stage, binary, number + 1, &drills).await;
                number += drills.len();
                round += 1;
                let ran_none = drills.iter().all(|drill| drill.lacks(self.abilities).is_some());
                if binary == 0 && (ran_none || began.elapsed().as_secs() / 60 >= self.args.minutes) {
                    rounds = round;
                }
            }
        }
        Ok(())
    }

    /// Runs the drills, which are numbered from `first`. Inconclusive ones are repeated at the end, where they can share clusters.
    async fn round(&mut self, stage: &mut Stage<'_>, binary: usize, first: usize, drills: &[Drill]) {
        let mut queue = Vec::from_iter((first..).zip(drills).map(|(at, drill)| (self.args.sizes(), at, drill.clone())));
        while !queue.is_empty() {
            for (sizes, number, drill) in std::mem::take(&mut queue) {
                stage.resize(sizes);
                let mut entry = self.drill(stage, binary, number, &drill).await;
                if matches!(entry.verdict, Verdict::Inconclusive(_))
                    && let Some((drill, sizes)) = drill.lighter(self.abilities, sizes, self.args.witness)
                {
                    entry.is_superseded = true;
                    queue.push((sizes, number, drill));
                }
                self.report.entries.push(entry);
            }
            queue.sort_by_key(|(sizes, ..)| *sizes);
        }
    }

    async fn drill(&self, stage: &mut Stage<'_>, binary: usize, number: usize, drill: &Drill) -> Entry {
        let (began, binary) = (Instant::now(), self.report.binaries[binary].clone());
        let fewer_nodes = Some(stage.network.sizes()).filter(|sizes| *sizes != self.args.sizes());
        let (row, text, has_few_users) = (drill.name.clone(), drill.text.clone(), drill.has_few_users);
        let repeats = "-repeat".repeat(usize::from(fewer_nodes.is_some()) + usize::from(has_few_users));
        let logs = self.args.logs.as_ref().map(|logs| logs.join(&binary).join(format!("{number}-{row}{repeats}")));
        let (verdict, judgement, machine) = match drill.lacks(self.abilities) {
            Some(need) => (Verdict::Skipped(need), None, None),
            None => match stage.run(drill, logs.as_deref()).await {
                Ok((history, machine)) => {
                    let judgement = judge::judge(&history, &drill.contract);
                    (Verdict::of(&judgement, machine, &self.args.check), Some(judgement), Some(machine))
                }
                Err(error) => (Verdict::Error(format!("{error:#}")), None, None),
            },
        };
        let is_superseded = false;
        let entry =
            Entry { number, row, text, binary, verdict, judgement, machine, fewer_nodes, has_few_users, is_superseded };
        tell(&format!("{:3} s {entry}", began.elapsed().as_secs()));
        entry
    }
}

async fn connect(
    args: &FaultsArgs,
    namespaces: Option<Namespaces>,
    mounts: Option<mounts::Private>,
) -> anyhow::Result<Network> {
    let nodes = args.nodes.into();
    let dns = match mounts.filter(|_| namespaces.is_some()) {
        Some(mounts) => Dns::start(nodes, mounts).await.inspect_err(|error| tell(&format!("No DNS: {error:#}"))).ok(),
        None => None,
    };
    let transport = match namespaces {
        Some(namespaces) => Transport::Real(namespaces),
        None => Transport::Emulated(Proxies::start().await?),
    };
    let regions = topology::REGIONS.len() - usize::from(args.witness);
    Ok(Network::new(transport, dns, regions, args.sizes(), Duration::from_millis(args.delay_ms)))
}

/// A signal drops the work, which kills its nodes and removes their files.
async fn until_interrupted(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        result = work => result,
        _ = interrupt.recv() => Err(anyhow!("interrupted")),
        _ = terminate.recv() => Err(anyhow!("terminated")),
    }
}

fn describe_setup(args: &FaultsArgs, seed: u64, no_namespaces: Option<&anyhow::Error>, has_mounts: bool) -> String {
    let network = no_namespaces.map_or("Real TCP (CUBIC) between network namespaces.".to_owned(), |why| {
        format!(
            "EMULATED links, without packet loss or TCP backoff ({why:#}). Real TCP needs root, `ip` and /dev/net/tun."
        )
    });
    let FaultsArgs { delay_ms, rate, .. } = args;
    let data = if has_mounts { "in memory" } else { "on disk" };
    let layout = match args.sizes() {
        Sizes { first, .. } if args.witness => format!("A witness and 2 x {first}"),
        Sizes { first, others } if others < first => format!("{first} and 2 x {others}"),
        Sizes { first, .. } => format!("3 x {first}"),
    };
    format!("{network}\n{layout} nodes, {delay_ms} ms one way, data {data}, {rate} pages/s per region, seed {seed}.")
}

fn resolve(program: &Path) -> anyhow::Result<PathBuf> {
    program.canonicalize().with_context(|| format!("cannot find the binary {}", program.display()))
}

/// File names, numbered where they are not unique.
fn labels(programs: &[PathBuf]) -> Vec<String> {
    let label = |(position, program): (usize, &PathBuf)| {
        let name = program.file_name().unwrap_or_default().to_string_lossy();
        let is_unique = programs.iter().filter(|other| other.file_name() == program.file_name()).count() == 1;
        if is_unique { name.into_owned() } else { format!("{name}-{}", position + 1) }
    };
    programs.iter().enumerate().map(label).collect()
}

fn list() -> anyhow::Result<()> {
    let mut table = table(&["row", "runs", "what happens"], 3);
    for (rows, runs) in [(rows::CONTRACT, "by default"), (rows::FURTHER, "with --all")] {
        table.add_rows(rows.iter().map(|row| [row.name, runs, row.text]));
    }
    Ok(writeln!(stdout(), "{table}")?)
}
