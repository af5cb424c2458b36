//! A session that has ended for good is never back, by whatever command.

use super::{Evidence, Findings};
use sojourn_core::Life;

/// Looks at all that was read of ids that nobody may use again, and at what their shards' logs say.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (number, call, key, view) in evidence.found() {
        if let Some((_, told_at)) = evidence.book.gone.iter().find(|(gone, at)| gone == key && *at < call.invoked) {
            findings.report(format!("call {number}: {key:?} had ended at {told_at} and was read as {view:?}"));
        }
    }
    check_logs(evidence, findings);
}

/// Follows the ids that nobody may use again through the logs, from when somebody was told that their sessions had ended.
fn check_logs(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (key, told_at) in &evidence.book.gone {
        let Some(shard) = evidence.right(evidence.place_of(key)) else { continue };
        let records = shard.records(key, shard.reached(*told_at), shard.steps.len());
        let back = records.iter().find(|(_, record)| record.as_deref().is_some_and(|record| record.life == Life::Live));
        if let Some((state, record)) = back {
            let by = shard.step_to(*state).map(|step| &step.command.op);
            findings.report(format!("{key:?} had ended at {told_at} and lives again as {record:?}, by {by:?}"));
        }
        findings.coverage.count("sessions ended for good");
    }
}
