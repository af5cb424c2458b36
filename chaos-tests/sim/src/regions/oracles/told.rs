//! No session ends before the deadline that its user was told last, also if its region is lost and others act for it.

use super::{Evidence, Findings, reference::Change};
use sojourn_core::{Life, Stamp};

/// How far the clocks of regions are apart, in ms.
const CLOCKS_APART_MS: Stamp = 1_100;

/// Looks for sessions that expired early.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (key, rank, deadline) in evidence.regions.history.deadlines.lock().clone() {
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
    check_reconciled_expiries(evidence, findings);
}

/// A former primary's expiry does not end a session that its successor has renewed.
fn check_reconciled_expiries(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (key, history) in &evidence.reference.histories {
        for expiry in history.iter().filter(|change| change.settled && change.record.is_expiry()) {
            let base = history.iter().rfind(|change| Some(change.rank()) == expiry.base && change.lives());
            let is_renewed = |base: &&Change| {
                base.record.incarnation == expiry.record.incarnation
                    && base.by.epoch == expiry.by.epoch
                    && !base.settled
            };
            if let Some(base) = base.filter(is_renewed).filter(|base| base.record.deadline() > expiry.by.stamp) {
                findings.report(format!("{key:?} was renewed by {:?}, and expired when it was reconciled", base.by));
            }
            findings.coverage.count("expiries reconciled");
        }
    }
}
