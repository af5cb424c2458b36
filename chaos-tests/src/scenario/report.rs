//! The figures of all scenarios, as tables for people and as JSON for programs.

use crate::figures::table;
use anyhow::ensure;
use comfy_table::Table;
use serde::Serialize;
use sojourn_test_kit::cluster::Spec;
use std::fmt;

/// All that was measured.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// The one-way delay between regions.
    delay_ms: f64,
    rows: Vec<Figure>,
    #[serde(skip)]
    scenario: String,
}

/// One number.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Figure {
    /// The released name of this field is that of `world --only`.
    #[serde(rename = "figure")]
    scenario: String,
    /// Figures of one step stand in one line. Those without a step get a line each.
    step: String,
    what: String,
    /// None if there was nothing to measure.
    value: Option<f64>,
    unit: &'static str,
    wanted_max: Option<f64>,
    holds: Option<bool>,
    note: String,
    /// Whether the run fails unless it holds. Times depend on the machine, so they never are.
    #[serde(skip)]
    is_check: bool,
}

impl Figure {
    /// One that is only shown.
    pub fn new(what: impl Into<String>, value: impl Into<Option<f64>>, unit: &'static str) -> Self {
        Self { what: what.into(), value: value.into(), unit, ..Self::default() }
    }

    /// The same for a count.
    pub fn count(what: impl Into<String>, times: u64) -> Self {
        Self::new(what, times as f64, "")
    }

    /// A count that fails the run unless it is zero.
    pub fn never(what: impl Into<String>, times: u64) -> Self {
        Self { is_check: true, ..Self::count(what, times).wanted(0.0) }
    }

    /// Says the most that it should be.
    #[must_use]
    pub fn wanted(self, wanted_max: f64) -> Self {
        Self { wanted_max: Some(wanted_max), holds: self.value.map(|value| value <= wanted_max), ..self }
    }

    /// Says how it was measured.
    #[must_use]
    pub fn note(self, note: impl Into<String>) -> Self {
        Self { note: note.into(), ..self }
    }

    /// Puts it into a line of its own, for a step that has several.
    #[must_use]
    pub fn in_line(self, step: &str) -> Self {
        Self { step: step.to_owned(), ..self }
    }

    fn show(&self, value: Option<f64>) -> String {
        let Some(value) = value else { return "-".to_owned() };
        let decimals = if value.fract() == 0.0 || value >= 100.0 { 0 } else { 2 };
        format!("{value:.decimals$} {}", self.unit).trim_end().to_owned()
    }
}

impl Report {
    pub(super) fn begin(&mut self, scenario: &str, cluster: &Spec) {
        scenario.clone_into(&mut self.scenario);
        self.delay_ms = cluster.delays.first().map_or(self.delay_ms, |(.., delay)| delay.as_secs_f64() * 1e3);
    }

    pub(super) fn add(&mut self, step: &str, figures: Vec<Figure>) {
        for figure in figures {
            let figure = if figure.step.is_empty() { figure.in_line(step) } else { figure };
            self.rows.push(Figure { scenario: self.scenario.clone(), ..figure });
        }
    }

    /// Fails with the checks that do not hold.
    pub fn check(&self) -> anyhow::Result<()> {
        let failed = self.rows.iter().filter(|figure| figure.is_check && figure.holds != Some(true));
        let describe = |it: &Figure| format!("{}, {}: {} {}", it.scenario, it.step, it.show(it.value), it.what);
        let failed = Vec::from_iter(failed.map(describe));
        ensure!(failed.is_empty(), "checks failed:\n{}", failed.join("\n"));
        Ok(())
    }
}

impl fmt::Display for Report {
    /// Lines with the same figures share a table.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut tables: Vec<(Vec<&str>, Table)> = Vec::new();
        for line in self.rows.chunk_by(|a, b| !a.step.is_empty() && (&a.scenario, &a.step) == (&b.scenario, &b.step)) {
            let Figure { scenario, step, what, value, wanted_max, holds, note, .. } = &line[0];
            let (head, cells) = if step.is_empty() {
                let holds = holds.map_or("", |holds| if holds { "yes" } else { "no" }).to_owned();
                let cells = [what.clone(), line[0].show(*value), line[0].show(*wanted_max), holds, note.clone()];
                (vec!["figure", "value", "wanted at most", "holds", "note"], cells.to_vec())
            } else {
                let figures = line.iter().map(|figure| (figure.what.as_str(), figure.show(figure.value)));
                [("step", step.clone())].into_iter().chain(figures).unzip()
            };
            let at = tables.iter().position(|(known, _)| *known == head).unwrap_or_else(|| {
                tables.push((head.clone(), table(&[&["scenario"], &head[..]].concat(), 2)));
                tables.len() - 1
            });
            tables[at].1.add_row([scenario.clone()].into_iter().chain(cells));
        }
        tables.iter().try_for_each(|(_, table)| writeln!(f, "{table}\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::Checks;
    use sojourn_test_kit::workload::Counts;

    #[test]
    fn a_slow_figure_is_shown_and_only_forbidden_harm_fails_the_run() {
        let mut report = Report::default();
        report.add("", vec![Figure::new("lag p99", 12.345, "ms").wanted(10.0)]);
        report.add("a kill", Checks::Data.judge(Counts { failures_in_a_row: 3, ..Counts::default() }));
        report.add("a freeze", Checks::Logouts.judge(Counts { lost: 1, logged_out: 1, ..Counts::default() }));
        report.check().unwrap();
        let shown = report.to_string();
        assert!(
            shown.contains("12.35 ms") && shown.contains(" no ") && shown.matches("lost saves").count() == 1,
            "{shown}"
        );

        report.add("a cut", Checks::Logouts.judge(Counts { revived: 2, ..Counts::default() }));
        report.add("a loss", Checks::Data.judge(Counts { lost: 1, logged_out: 4, ..Counts::default() }));
        report.add("a restart", Checks::Availability.judge(Counts { failures_in_a_row: 3, ..Counts::default() }));
        let failed = report.check().unwrap_err().to_string();
        for harm in
            ["a cut: 2 undone logouts", "a loss: 1 lost saves", "a loss: 4 forced logouts", "a restart: 3 failed again"]
        {
            assert!(failed.contains(harm), "{failed}");
        }
    }
}
