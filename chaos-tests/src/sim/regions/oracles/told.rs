//! No session ends before the deadline that its user was told last, also if its region is lost and others act for it.

use super::{Evidence, Findings};
use sojourn_core::{Life, Stamp};

/// How far the clocks of regions are apart, in ms.
const CLOCKS_APART_MS: Stamp = 1_100;

/// Looks for sessions that expired early.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (key, rank, deadline) in evidence.regions.history.promises().deadlines {
        let history = evidence.reference.history(&key).iter();
        let mut later = history.filter(|change| change.rank() > rank);
        if let Some(change) = later.next()
            && let Life::Dead { at, expired: true, .. } = change.record.life.get()
            && at + CLOCKS_APART_MS < deadline
        {
            let (early_ms, by) = (deadline - at, &change.by);
            findings.report(format!("{key:?} expired {early_ms} ms before its user was told, by {by:?}"));
        }
        findings.coverage.count("deadlines that users were told");
    }
}
