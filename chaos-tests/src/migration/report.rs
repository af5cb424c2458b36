//! What came of a run, as a table.

use super::Fault;
use crate::visitors::Counts;
use std::fmt;

/// One step.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The phase before and after.
    pub phases: (u8, u8),
    /// What was killed.
    pub fault: Fault,
    /// What visitors saw.
    pub counts: Counts,
}

/// All steps.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// In order.
    pub rows: Vec<Row>,
}

impl Report {
    pub(super) fn add(&mut self, phases: (u8, u8), fault: Fault, counts: Counts) {
        self.rows.push(Row { phases, fault, counts });
    }

    /// Checks that no promise was broken.
    ///
    /// # Errors
    /// One was.
    pub fn check(&self) -> anyhow::Result<()> {
        let broken = |row: &Row| row.counts.lost + row.counts.revived + row.counts.logged_out;
        let sum: u64 = self.rows.iter().map(broken).sum();
        anyhow::ensure!(sum == 0, "promises were broken {sum} times\n{self}");
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| phase | killed | visits | failed | lost | revived | logged out | longest visit |")?;
        writeln!(f, "| --- | --- | --- | --- | --- | --- | --- | --- |")?;
        for Row { phases: (from, to), fault, counts } in &self.rows {
            let phase = if from == to { to.to_string() } else { format!("{from} → {to}") };
            let killed = match fault {
                Fault::None => "nothing",
                Fault::Leader => "a leader",
                Fault::OldStore => "the old store",
            };
            let Counts { visits, failures, lost, revived, logged_out, longest_ms, .. } = counts;
            writeln!(
                f,
                "| {phase} | {killed} | {visits} | {failures} | {lost} | {revived} | {logged_out} | {longest_ms} ms |"
            )?;
        }
        Ok(())
    }
}
