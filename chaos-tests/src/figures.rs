//! What all runs with real processes do with what they measure, and how they tell of it.

use anyhow::Context;
use comfy_table::{CellAlignment, Table, presets::ASCII_MARKDOWN};
use std::{
    array::from_fn,
    io::{Write, stderr},
    path::Path,
};

/// Refuses to measure the server of a debug build.
pub(crate) fn ensure_optimised_server() -> anyhow::Result<()> {
    anyhow::ensure!(
        !cfg!(debug_assertions) || std::env::var_os("SOJOURN_BIN").is_some(),
        "a debug build is no measure: run with `--release`, or name an optimised server in SOJOURN_BIN"
    );
    Ok(())
}

/// Tells whoever watches how far a run is.
pub fn tell(line: &str) {
    // Nobody may be reading.
    let _unread = writeln!(stderr(), "{line}");
}

/// A table in Markdown that has figures from this column on.
pub fn table(head: &[&str], first_figure: usize) -> Table {
    let mut table = Table::new();
    table.load_style(ASCII_MARKDOWN).set_header(head);
    table.column_iter_mut().skip(first_figure).for_each(|column| column.set_cell_alignment(CellAlignment::Right));
    table
}

/// Writes a report into a file, if one is named.
///
/// # Errors
/// It cannot be written.
pub fn save(file: Option<&Path>, text: &str) -> anyhow::Result<()> {
    let Some(file) = file else { return Ok(()) };
    std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}

/// The value that `part` of them do not exceed; they are sorted here.
pub fn at(values: &mut [f64], part: f64) -> Option<f64> {
    values.sort_unstable_by(f64::total_cmp);
    let last = values.len().checked_sub(1)?;
    values.get((last as f64 * part) as usize).copied()
}

/// The middle one; of an even number, the lower of the two.
pub fn median(mut values: Vec<f64>) -> f64 {
    at(&mut values, 0.5).unwrap_or(f64::NAN)
}

/// Measures each of `all` in turn, A B A B, so that what else the machine does meets all alike. `measure` also learns the round.
/// Returns the medians of each one's figures.
pub(crate) fn in_turn<T, const N: usize>(
    rounds: usize,
    all: &[T],
    mut measure: impl FnMut(u64, &T) -> anyhow::Result<[f64; N]>,
) -> anyhow::Result<Vec<[f64; N]>> {
    let mut turns = vec![Vec::new(); all.len()];
    for round in 0..rounds as u64 {
        for (one, turns) in all.iter().zip(&mut turns) {
            turns.push(measure(round, one)?);
        }
    }
    Ok(turns.iter().map(|turns| from_fn(|at| median(turns.iter().map(|turn| turn[at]).collect()))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_values_are_found_and_none_of_none() {
        let mut values = vec![3.0, 1.0, 2.0, 4.0, 5.0];
        assert_eq!(
            (at(&mut values, 0.5), at(&mut values, 0.99), at(&mut values, 1.0)),
            (Some(3.0), Some(4.0), Some(5.0))
        );
        assert_eq!(at(&mut [], 0.5), None);
    }
}
