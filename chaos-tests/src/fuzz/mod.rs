//! `chaos-tests fuzz`: feeds every parser that the project wrote with broken input. None may panic.
//!
//! `targets` has the parsers, each with some valid inputs that the project's own encoders made. The engine in `chaos-tests/fuzz` mutates
//! these, and sends them to a `worker` process, which ends if a parser panics, hangs, or takes `memory` that the input does not justify.
//!
//! A target also writes what it has read, where an encoder exists, and panics unless that reads back as the same value.

mod memory;
mod targets;
mod worker;

use crate::figures::table;
use anyhow::{Context, ensure};
use clap::Args;
use sojourn_fuzz::{Failure, Job, Outcome, receive, send};
use sojourn_test_kit::{cargo, in_parallel, workspace};
use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    fs,
    io::{Write, stdout},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread::available_parallelism,
    time::Duration,
};
use targets::Target;

/// Where inputs are put on which a parser fails.
const FINDINGS: &str = "target/fuzz";

/// Feeds every parser with broken input, of which none may panic.
#[derive(Clone, Debug, Args)]
pub struct FuzzArgs {
    /// For how many seconds to go on, shared by the targets.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Feeds this target only.
    #[arg(long)]
    target: Option<String>,
    /// Lists the targets.
    #[arg(long)]
    list: bool,
    /// Another seed makes other inputs.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Feeds each target so many inputs, however long that takes.
    #[arg(long, conflicts_with = "seconds")]
    inputs: Option<u64>,
    /// Feeds the target the one input that this file has in hexadecimal.
    #[arg(long, requires = "target")]
    input: Option<PathBuf>,
    /// Builds the parsers with branch counters first, and goes on from the inputs that take new branches.
    #[arg(long, conflicts_with = "input")]
    coverage: bool,
    #[arg(long, hide = true, requires = "target")]
    worker: bool,
}

/// Runs it.
///
/// # Errors
/// A parser failed, or a target is badly fed; the text says on what, and how to repeat it.
pub fn run(args: &FuzzArgs) -> anyhow::Result<()> {
    let targets: Vec<&'static Target> = match &args.target {
        Some(name) => vec![targets::named(name).with_context(|| format!("no target {name}; --list shows them"))?],
        None => targets::all().collect(),
    };
    if args.list {
        return Ok(targets.iter().try_for_each(|target| writeln!(stdout(), "{:14} {}", target.name, target.reads))?);
    }
    if args.worker {
        return worker::serve(targets[0]);
    }
    if let Some(file) = &args.input {
        let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        let input =
            hex::decode(text.trim()).context("the input is not hexadecimal: give a file that this command wrote")?;
        let is_accepted = worker::Worker::start(targets[0]).read(&input).is_accepted;
        return Ok(writeln!(stdout(), "{}", if is_accepted { "accepted" } else { "refused" })?);
    }
    conclude(&feed(args, &targets)?)
}

/// Feeds as many targets at a time as there are cores.
fn feed(args: &FuzzArgs, targets: &[&'static Target]) -> anyhow::Result<BTreeMap<&'static str, Outcome>> {
    let engine = build(cargo().args(["build", "--features=sojourn-fuzz/engine"]), "engine", "fuzz-engine")?;
    let worker = if args.coverage { build_with_coverage()? } else { std::env::current_exe()? };
    let threads = available_parallelism().map_or(1, usize::from).min(targets.len());
    let share = Duration::from_secs(args.seconds).mul_f64(threads as f64 / targets.len() as f64);
    let feed_one = |target: &Target| {
        let (corpus, arguments) = ((target.corpus)(), ["fuzz", "--worker", "--target", target.name].map(OsStr::new));
        let job = Job {
            worker: [worker.as_os_str()].into_iter().chain(arguments).map(OsString::from).collect(),
            has_coverage: args.coverage,
            tokens: corpus.tokens(),
            inputs: corpus.inputs,
            seed: args.seed,
            inputs_max: args.inputs.unwrap_or(u64::MAX),
            time_max: if args.inputs.is_some() { Duration::MAX } else { share },
        };
        run_engine(&engine, &job).with_context(|| format!("the engine failed on the target {}", target.name))
    };
    let shares = in_parallel(0..threads, |first| {
        let own = targets.iter().skip(first).step_by(threads);
        own.map(|target| Ok((target.name, feed_one(target)?))).collect::<anyhow::Result<Vec<_>>>()
    })?;
    Ok(shares.into_iter().flatten().collect())
}

fn run_engine(engine: &Path, job: &Job) -> anyhow::Result<Outcome> {
    let mut engine = Command::new(engine).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    send(engine.stdin.as_mut().context("no pipe")?, job)?;
    Ok(receive(&mut &engine.wait_with_output()?.stdout[..])?)
}

/// This program again, with branch counters in the workspace's crates.
fn build_with_coverage() -> anyhow::Result<PathBuf> {
    let wrapper = workspace().join("chaos-tests/fuzz/instrument.sh");
    build(cargo().env("RUSTC_WORKSPACE_WRAPPER", wrapper).arg("build"), "coverage", "chaos-tests")
}

/// Only the program lies apart. Its dependencies are those of other builds, for which the whole workspace has to choose the features.
fn build(cargo: &mut Command, directory: &str, program: &str) -> anyhow::Result<PathBuf> {
    let directory = workspace().join(FINDINGS).join(directory);
    cargo.env("CARGO_BUILD_BUILD_DIR", workspace().join("target")).arg("--workspace");
    sojourn_test_kit::build(program, cargo.arg("--target-dir").arg(&directory))?;
    Ok(directory.join("debug").join(program))
}

/// Prints what became of the targets, and saves the inputs of failures.
fn conclude(outcomes: &BTreeMap<&str, Outcome>) -> anyhow::Result<()> {
    let (mut table, mut wrong) = (table(&["target", "inputs", "accepted", "kept for new branches"], 1), Vec::new());
    for (name, Outcome { tried, accepted, kept, failure }) in outcomes {
        let share = format!("{:.1} %", *accepted as f64 * 100.0 / *tried as f64);
        table.add_row([(*name).to_owned(), tried.to_string(), share, kept.to_string()]);
        if let Some(Failure { input, why }) = failure {
            let file = format!("{FINDINGS}/{name}-1.hex");
            fs::create_dir_all(FINDINGS).and_then(|()| fs::write(&file, hex::encode(input) + "\n"))?;
            wrong.push(format!("{why}\n  chaos-tests fuzz --target {name} --input {file}"));
        } else if *accepted == 0 || accepted == tried {
            wrong.push(format!("{name} is badly fed: it accepted {accepted} of {tried} inputs"));
        }
    }
    writeln!(stdout(), "{table}")?;
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}
