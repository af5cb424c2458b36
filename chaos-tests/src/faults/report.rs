//! What users noticed of each kind of fault.

use anyhow::ensure;
use sojourn_test_kit::workload::Counts;
use std::fmt;

/// A row for each kind, in the order in which they first happened.
#[derive(Default)]
pub(super) struct Report {
    rows: Vec<Row>,
    all: Counts,
}

#[derive(Default)]
struct Row {
    name: &'static str,
    counts: Counts,
    /// For each time: the longest visit, and the longest time until a write was seen in another region.
    times_ms: Vec<[u64; 2]>,
}

impl Report {
    pub fn add(&mut self, name: &'static str, counts: Counts, seen_ms: u64) {
        let position = self.rows.iter().position(|row| row.name == name).unwrap_or_else(|| {
            self.rows.push(Row { name, ..Row::default() });
            self.rows.len() - 1
        });
        let row = &mut self.rows[position];
        row.counts = row.counts.plus(counts);
        row.times_ms.push([counts.longest_ms, seen_ms]);
        self.add_broken(counts);
    }

    /// Counts what belongs to no row.
    pub fn add_broken(&mut self, counts: Counts) {
        self.all = self.all.plus(counts);
    }

    /// How many steps were noted.
    pub fn steps(&self) -> usize {
        self.rows.iter().map(|row| row.times_ms.len()).sum()
    }

    /// Fails if a promise was broken.
    pub fn check(&self) -> anyhow::Result<()> {
        let is_broken = |counts: &Counts| counts.broken() > 0;
        let rows: Vec<_> =
            self.rows.iter().filter(|row| is_broken(&row.counts)).map(|row| (row.name, row.counts)).collect();
        ensure!(!is_broken(&self.all), "promises were broken: {rows:?}");
        Ok(())
    }
}

impl Row {
    /// The median and the largest of one of the times.
    fn spread(&self, which: usize) -> String {
        let mut times: Vec<u64> = self.times_ms.iter().map(|times| times[which]).collect();
        times.sort_unstable();
        format!("{} / {}", times[times.len() / 2], times[times.len() - 1])
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "| what happens | times | failed once | failed again | longest visit, ms | seen elsewhere after, ms |"
        )?;
        writeln!(f, "| --- | --- | --- | --- | --- | --- |")?;
        for row in &self.rows {
            let (name, times, again) = (row.name, row.times_ms.len(), row.counts.failures_in_a_row);
            writeln!(
                f,
                "| {name} | {times} | {} | {again} | {} | {} |",
                row.counts.failures - again,
                row.spread(0),
                row.spread(1)
            )?;
        }
        let Counts { visits, lost, revived, logged_out, .. } = self.all;
        writeln!(f, "\nTimes are the median and the worst. Of {visits} visits, {lost} were lost.")?;
        write!(f, "{revived} ended sessions came back, and {logged_out} users were logged out.")
    }
}
