//! Says what was found, and how to repeat it.

use super::{
    run::{Finding, Tally},
    targets::Target,
};
use crate::figures;
use anyhow::{Context, bail, ensure};
use comfy_table::Table;
use std::{fmt::Write, fs, path::Path, time::Duration};

/// Lists targets with what they read.
#[allow(clippy::print_stdout)]
pub fn list(targets: &[&Target]) {
    for target in targets {
        println!("{:14} {}", target.name, target.reads);
    }
}

/// Shows what became of the targets, and puts the inputs of faults into files in `directory`.
///
/// # Errors
/// There are faults, or targets that are badly fed.
#[allow(clippy::print_stdout)]
pub fn conclude(tallies: &[Tally], directory: &Path) -> anyhow::Result<()> {
    println!("{}", table(tallies));
    let mut wrong = String::new();
    for tally in tallies {
        let name = tally.target.name;
        for (number, Finding { fault, input }) in (1..).zip(&tally.findings) {
            let file = directory.join(format!("{name}-{number}.hex"));
            fs::create_dir_all(directory).and_then(|()| fs::write(&file, hex::encode(input) + "\n"))?;
            let file = file.display();
            writeln!(wrong, "{name} {}\n  chaos-tests fuzz --target {name} --input {file}", fault.what)?;
        }
        if tally.findings.is_empty() && (tally.accepted == 0 || tally.accepted == tally.tried) {
            let share = if tally.accepted == 0 { "none" } else { "all" };
            writeln!(wrong, "{name} is badly fed: it accepted {share} of {} inputs", tally.tried)?;
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.trim_end());
    Ok(())
}

fn table(tallies: &[Tally]) -> Table {
    let mut table = figures::table(&["target", "inputs", "accepted", "seconds", "inputs a second"], 1);
    for tally in tallies {
        table.add_row(row(tally.target.name, tally.tried, tally.accepted, tally.took));
    }
    let sum = |of: fn(&Tally) -> u64| tallies.iter().map(of).sum::<u64>();
    let took: Duration = tallies.iter().map(|tally| tally.took).sum();
    table.add_row(row("all", sum(|tally| tally.tried), sum(|tally| tally.accepted), took));

    table
}

fn row(name: &str, tried: u64, accepted: u64, took: Duration) -> [String; 5] {
    let share = accepted as f64 * 100.0 / tried.max(1) as f64;
    let (seconds, rate) = (took.as_secs_f64(), tried as f64 / took.as_secs_f64().max(0.001));
    [name.to_owned(), tried.to_string(), format!("{share:.1} %"), format!("{seconds:.1}"), format!("{rate:.0}")]
}

/// Says how a target took the one input that it was fed.
///
/// # Errors
/// It failed.
#[allow(clippy::print_stdout)]
pub fn repeated(tallies: &[Tally]) -> anyhow::Result<()> {
    for tally in tallies {
        match tally.findings.first() {
            Some(finding) => bail!("{} {}", tally.target.name, finding.fault.what),
            None if tally.accepted > 0 => println!("accepted"),
            None => println!("refused"),
        }
    }
    Ok(())
}

/// The input in a file.
///
/// # Errors
/// There is no such file, or it is not hexadecimal.
pub fn read(file: &Path) -> anyhow::Result<Vec<u8>> {
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    hex::decode(text.trim())
        .with_context(|| format!("{} is not hexadecimal: give a file that this command wrote", file.display()))
}
