//! What became of the sessions of an import or a restore, counted by reason.

use sojourn_admin::api::Imported;
use std::collections::BTreeMap;

/// How many reasons a summary names. Sizes make them many.
const REASONS_MAX: usize = 10;

/// The counts.
#[derive(Debug, Default)]
pub struct Tally {
    /// Sessions that were written.
    pub written: u64,
    /// Ids that had a live session, which stayed.
    pub present: u64,
    /// Sessions that a tombstone has kept out.
    pub deleted: u64,
    /// Sessions whose time was over.
    ended: u64,
    /// Sessions that stay out because this world has ended them.
    over: BTreeMap<String, u64>,
    /// Sessions that should have been written and were not.
    rejected: BTreeMap<String, u64>,
}

impl Tally {
    /// Adds what became of a page.
    pub fn add(&mut self, imported: &Imported) {
        let Imported { written, present, ended, rejected, deleted, keeps_homes: _, area: _ } = imported;
        self.written += written;
        self.present += present;
        self.deleted += deleted;
        self.ended += ended;
        for rejected in rejected {
            let reasons = if rejected.is_over { &mut self.over } else { &mut self.rejected };
            *reasons.entry(rejected.reason.clone()).or_default() += 1;
        }
    }

    /// Adds a session that could not even be sent.
    pub fn reject(&mut self, reason: &str) {
        *self.rejected.entry(reason.to_owned()).or_default() += 1;
    }

    /// How many sessions were rejected for a reason other than that they are over.
    pub fn rejected(&self) -> u64 {
        self.rejected.values().sum()
    }

    /// How many stay out because this world has ended them.
    pub fn over(&self) -> u64 {
        self.over.values().sum()
    }

    /// All counts that are not 0, each on a line.
    pub fn summary(&self) -> String {
        let count = |count: u64, what: &str| if count == 0 { String::new() } else { format!("  {count} {what}\n") };
        let reasons = |reasons: &BTreeMap<String, u64>, what: &str| {
            let lines =
                reasons.iter().take(REASONS_MAX).map(|(reason, number)| count(*number, &format!("{what}: {reason}")));
            let others = reasons.values().skip(REASONS_MAX).sum();
            lines.chain([count(others, &format!("{what} for other reasons"))]).collect::<String>()
        };
        [
            count(self.present, "already existed (left unchanged)"),
            count(self.ended, "had expired"),
            reasons(&self.over, "skipped as deleted"),
            reasons(&self.rejected, "rejected"),
        ]
        .concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_admin::api::Rejected;

    #[test]
    fn reasons_are_counted_and_not_all_named() {
        let rejected = |number: usize, is_over| Rejected { at: 0, reason: format!("{number:02} bytes"), is_over };
        let mut tally = Tally::default();
        let rejected = (0..12).map(|number| rejected(number, false)).chain([rejected(5, false), rejected(7, true)]);
        tally.add(&Imported { written: 3, present: 2, ended: 0, rejected: rejected.collect(), ..Imported::default() });
        let summary = tally.summary();
        assert!(
            summary.starts_with("  2 already existed (left unchanged)\n  1 skipped as deleted: 07 bytes\n"),
            "{summary}"
        );
        assert!(summary.contains("  2 rejected: 05 bytes\n"), "{summary}");
        assert!(summary.ends_with("  2 rejected for other reasons\n"), "{summary}");
        assert_eq!((tally.rejected(), tally.over()), (13, 1));
    }
}
