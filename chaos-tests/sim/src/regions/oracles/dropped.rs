//! A page of a copy drops no session that lives: whoever made the page may not know it yet, but others have told of it. One that
//! reached its absolute deadline on its way to another home is over although nobody has ended it.

use super::{Evidence, Findings};

/// Compares what pages have dropped with what became of the sessions.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    if !evidence.regions.plan.expects("late-pages-drop") {
        return;
    }
    for dropped in &evidence.reference.dropped {
        let history = evidence.reference.history(&dropped.key).iter();
        // A later session under the id replaces it.
        let mut ends = history.filter(|change| {
            let incarnation = change.record.incarnation;
            incarnation > dropped.incarnation || incarnation == dropped.incarnation && !change.lives()
        });
        if !dropped.is_overdue && !ends.any(|change| change.by.at <= dropped.at) {
            findings.report(format!(
                "region {} has dropped {:?} ({:?}) at {:?}, which had not ended",
                dropped.region, dropped.key, dropped.incarnation, dropped.at
            ));
        }
        findings.coverage.count("sessions that pages have dropped");
    }
}
