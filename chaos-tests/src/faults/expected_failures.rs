//! The rows that do not meet the contract yet. Some fail only at times, so remove an entry together with its cause.

use super::contract::Check;

/// A row, the checks that it may violate, and why. Any other violation fails the run.
#[rustfmt::skip]
const EXPECTED_FAILURES: &[(&str, &[Check], &str)] = &[];

/// The checks that a row may violate, and why.
pub fn of(row: &str) -> Option<(&'static [Check], &'static str)> {
    EXPECTED_FAILURES.iter().find(|(name, ..)| *name == row).map(|&(_, checks, reason)| (checks, reason))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::rows;

    #[test]
    fn each_entry_names_one_row_and_excuses_no_undone_logout() {
        for &(name, checks, reason) in EXPECTED_FAILURES {
            assert_eq!(rows::all().filter(|row| row.name == name).count(), 1, "{name}");
            assert_eq!(of(name), Some((checks, reason)), "{name} is listed twice");
            assert!(!checks.contains(&Check::UndoneLogout) && !checks.contains(&Check::Audit), "{name}");
        }
    }
}
