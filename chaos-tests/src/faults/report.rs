//! The results of all drills, with the binaries side by side.

use super::{
    contract::{Check, Contract},
    judge::{Judgement, Side, Tally},
    machine::Machine,
    rows,
    topology::Sizes,
};
use crate::figures::{at, table};
use anyhow::ensure;
use serde::Serialize;
use std::fmt;

#[derive(Serialize)]
pub struct Report {
    /// The network, the cluster and the seed.
    pub setup: String,
    /// The first one decides whether the run fails.
    pub binaries: Vec<String>,
    pub entries: Vec<Entry>,
}

/// One drill on one binary.
#[derive(Serialize)]
pub struct Entry {
    /// The drill's position in the run.
    pub number: usize,
    pub row: String,
    pub text: String,
    pub binary: String,
    pub verdict: Verdict,
    pub judgement: Option<Judgement>,
    pub machine: Option<Machine>,
    /// The cluster's sizes, if they are smaller than the run's.
    pub fewer_nodes: Option<Sizes>,
    pub has_few_users: bool,
    /// Whether it was inconclusive, and a repeat with fewer nodes or users decides instead.
    pub is_superseded: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "result", content = "why", rename_all = "kebab-case")]
pub enum Verdict {
    Passed,
    /// It violates only checks that `--check` leaves out.
    Tolerated,
    Failed(Vec<Check>),
    /// The machine was starved. With the enforced checks that it violates, all of which depend on speed.
    Inconclusive(Vec<Check>),
    /// With what it needs.
    Skipped(&'static str),
    /// The drill could not be completed.
    Error(String),
}

impl Verdict {
    /// No `enforced` checks means all.
    pub fn of(judgement: &Judgement, machine: Machine, enforced: &[Check]) -> Self {
        let verdict = Self::weigh(judgement.violations.keys().copied().collect(), enforced);
        if machine.is_starved() { verdict.starved() } else { verdict }
    }

    /// A starved drill can prove that data is lost, and nothing else.
    fn starved(self) -> Self {
        match self {
            Self::Failed(checks) if checks.iter().all(|check| check.depends_on_speed()) => Self::Inconclusive(checks),
            Self::Passed | Self::Tolerated => Self::Inconclusive(Vec::new()),
            other => other,
        }
    }

    fn fails_run(&self, is_strict: bool) -> bool {
        match self {
            Self::Passed | Self::Tolerated => false,
            Self::Failed(_) | Self::Error(_) => true,
            Self::Inconclusive(violated) => is_strict || !violated.is_empty(),
            Self::Skipped(_) => is_strict,
        }
    }

    fn weigh(mut violated: Vec<Check>, enforced: &[Check]) -> Self {
        if violated.is_empty() {
            return Self::Passed;
        }
        violated.retain(|check| enforced.is_empty() || enforced.contains(check));
        if violated.is_empty() { Self::Tolerated } else { Self::Failed(violated) }
    }

    fn label(&self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Tolerated => "tolerated",
            Self::Failed(_) => "FAILED",
            Self::Inconclusive(_) => "INCONCLUSIVE",
            Self::Skipped(_) => "skipped",
            Self::Error(_) => "ERROR",
        }
    }
}

impl Report {
    pub fn check(&self, is_strict: bool) -> anyhow::Result<()> {
        let judged = || self.entries.iter().filter(|entry| entry.binary == self.binaries[0] && !entry.is_superseded);
        let failed = judged().filter(|entry| entry.verdict.fails_run(is_strict));
        let rows = Vec::from_iter(failed.map(|entry| entry.row.as_str()));
        let (binary, names) = (&self.binaries[0], rows.join(","));
        ensure!(rows.is_empty(), "{binary} did not pass. To investigate: --row {names} --logs DIRECTORY");
        let has_run_any = judged().any(|entry| entry.judgement.is_some());
        ensure!(has_run_any, "every row was skipped: the report says what each needs");
        Ok(())
    }

    /// Over the rows in which a region is lost entirely.
    fn failover_time(&self, binary: &str) -> Option<String> {
        let is_total =
            |entry: &Entry| rows::all().any(|row| row.name == entry.row && row.contract == Contract::REGION_LOSS);
        let losses =
            self.entries.iter().filter(|entry| entry.binary == binary && !entry.is_superseded && is_total(entry));
        let judgements = losses.filter_map(|entry| entry.judgement.as_ref());
        let mut times = Vec::from_iter(judgements.map(|judgement| judgement.served_after_s.unwrap_or(f64::INFINITY)));
        let (least, median, most) = (at(&mut times, 0.0)?, at(&mut times, 0.5)?, at(&mut times, 1.0)?);
        Some(format!("{least:.1} to {most:.1} s (median {median:.1} s, n = {})", times.len()))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let head = "row,binary,result,pages,undone logouts,lost saves,forced logouts,failed pages,slow pages,\
                    slowest (s),failovers,served after (s),unready after (s),CPU";
        let mut table = table(&Vec::from_iter(head.split(',')), 3);
        let mut entries = Vec::from_iter(&self.entries);
        entries.sort_by_key(|entry| entry.number);
        table.add_rows(entries.iter().map(|entry| entry.cells()));
        writeln!(f, "{}\n\n{table}\n", self.setup)?;
        writeln!(f, "Pairs are: where the trouble is / elsewhere. They include harm that the contract allows.")?;
        if entries.iter().any(|entry| entry.machine.is_some_and(Machine::is_starved)) {
            writeln!(
                f,
                "The machine was STARVED in the marked rows. They prove nothing but undone logouts and lost saves."
            )?;
        }
        for binary in &self.binaries {
            if let Some(time) = self.failover_time(binary) {
                writeln!(f, "{binary}: a lost region's users were served elsewhere after {time}.")?;
            }
        }
        entries.retain(|entry| entry.verdict != Verdict::Passed);
        entries.iter().try_for_each(|entry| write!(f, "\n{entry}"))
    }
}

impl Entry {
    fn name(&self) -> String {
        let nodes = self.fewer_nodes.map(|Sizes { first, others }| format!(", {first}+{others}+{others} nodes"));
        format!("{}{}{}", self.row, nodes.unwrap_or_default(), if self.has_few_users { ", few users" } else { "" })
    }

    fn cells(&self) -> Vec<String> {
        let mut cells = vec![self.name(), self.binary.clone(), self.verdict.label().to_owned()];
        let (Some(judgement), Some(machine)) = (&self.judgement, self.machine) else { return cells };
        let pair =
            |show: &dyn Fn(&Tally) -> String| format!("{} / {}", show(&judgement.trouble), show(&judgement.elsewhere));
        cells.push(pair(&|tally| tally.pages.to_string()));
        cells.extend(Check::HARMS.map(|harm| pair(&|tally| tally.harms.get(&harm).unwrap_or(&0).to_string())));
        cells.extend([pair(&|tally| format!("{:.1}", tally.slowest_s)), judgement.failovers.to_string()]);
        let times = [judgement.served_after_s, judgement.unready_after_s];
        cells.extend(times.map(|time| time.map(|s| format!("{s:.1}")).unwrap_or_default()));
        cells.push(format!("{}{} %", if machine.is_starved() { "STARVED " } else { "" }, machine.busy_percent));
        cells
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "- {} ({}) on {}: {}", self.name(), self.text, self.binary, self.verdict.label())?;
        match &self.verdict {
            Verdict::Passed | Verdict::Tolerated | Verdict::Inconclusive(_) => {}
            Verdict::Failed(checks) => {
                write!(f, ": {}", Vec::from_iter(checks.iter().map(Check::to_string)).join(", "))?
            }
            Verdict::Skipped(need) => write!(f, ": needs {need}")?,
            Verdict::Error(error) => write!(f, ": {error}")?,
        }
        if let Some(Machine { busy_percent, stall_ms }) = self.machine.filter(|machine| machine.is_starved()) {
            write!(f, " (starved: CPU {busy_percent} %, timers up to {stall_ms} ms late)")?;
        }
        for (check, sides) in self.judgement.iter().flat_map(|judgement| &judgement.violations) {
            for (side, violation) in sides {
                let place = if *side == Side::Elsewhere { " elsewhere" } else { "" };
                write!(f, "\n  - {} x {check}{place}: {}", violation.count, violation.example)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Check::{LostSave, SlowPage};

    #[test]
    fn only_enforced_checks_fail_a_drill() {
        let weigh = Verdict::weigh;
        assert_eq!(weigh(vec![], &[]), Verdict::Passed);
        assert_eq!(weigh(vec![LostSave, SlowPage], &[]), Verdict::Failed(vec![LostSave, SlowPage]));
        assert_eq!(weigh(vec![SlowPage], &[LostSave]), Verdict::Tolerated);
        assert_eq!(weigh(vec![LostSave, SlowPage], &[LostSave]), Verdict::Failed(vec![LostSave]));
    }

    #[test]
    fn a_starved_drill_never_passes_and_still_fails_on_lost_data() {
        let starved = |violated| Verdict::weigh(violated, &[]).starved();
        assert_eq!(starved(vec![]), Verdict::Inconclusive(vec![]));
        assert_eq!(starved(vec![SlowPage]), Verdict::Inconclusive(vec![SlowPage]));
        assert_eq!(starved(vec![LostSave, SlowPage]), Verdict::Failed(vec![LostSave, SlowPage]));
        assert_eq!([false, true].map(|is_strict| starved(vec![]).fails_run(is_strict)), [false, true]);
        assert!(starved(vec![SlowPage]).fails_run(false));
    }
}
