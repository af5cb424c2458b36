//! A page of a copy drops no session that lives: whoever made the page may not know it yet, but others have told of it. One that
//! reached its absolute deadline on its way to another home is over although nobody has ended it.

use super::{Evidence, Findings};
use sojourn_core::state::JOURNAL;

/// Compares what pages have dropped with what became of the sessions.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    if !evidence.regions.plan.expects("late-pages-drop") {
        return;
    }
    for dropped in &evidence.reference.dropped {
        let history = evidence.reference.history(&dropped.key);
        // A later session under the id replaces it.
        let mut ends = history.iter().filter(|change| {
            let incarnation = change.record.incarnation;
            incarnation > dropped.incarnation || incarnation == dropped.incarnation && !change.lives()
        });
        // Both sides of a race make the same conflict log entry while they apply a stream, so it has no history.
        let mut received = evidence.reference.received.iter().filter(|((key, _), _)| *key == dropped.key);
        let is_replaced = dropped.key.namespace() == JOURNAL
            && received.any(|((_, (later, _)), at)| {
                *later > dropped.incarnation && at.iter().any(|(_, at)| *at <= dropped.at)
            });
        // A new primary lacks sessions from after the recovery point until they are reconciled, and replicas follow it.
        let hands = &evidence.reference.hands;
        let creation = history.iter().find(|change| change.record.incarnation == dropped.incarnation);
        let is_left_behind = creation.is_some_and(|change| {
            hands.is_cut(&change.by) && hands.reconciled_at(&change.by).is_none_or(|at| at > dropped.at)
        });
        if !dropped.is_overdue && !is_replaced && !is_left_behind && !ends.any(|change| change.by.at <= dropped.at) {
            findings.report(format!(
                "region {} has dropped {:?} ({:?}) at {:?}, which had not ended",
                dropped.region, dropped.key, dropped.incarnation, dropped.at
            ));
        }
        findings.coverage.count("sessions that pages have dropped");
    }
}
