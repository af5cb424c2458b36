//! A successful clear destroys every session that was acknowledged before it began, even one that was moving or that only a lost
//! region had. No clear destroys a later session.

use super::{Evidence, Findings};
use sojourn_core::Life;

/// Looks at the sessions of the cleared namespace in the end.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let acknowledged = evidence.regions.clears.lock().clone();
    for (key, at) in &acknowledged.sessions {
        let mut records = evidence.records.iter().filter_map(|records| records.get(key));
        let live = records.find(|record| record.life == Life::Live);
        let created = evidence.reference.history(key).iter().find(|change| !change.settled);
        if let Some(cleared_at) = acknowledged.cleared_at.filter(|cleared_at| at < cleared_at) {
            if let Some(record) = live {
                findings.report(format!(
                    "{key:?} was created at {at:?} and survived the clear at {cleared_at:?}: {record:?}"
                ));
            }
            findings.coverage.count("sessions cleared");
        } else if let Some(created) = created.filter(|created| created.by.stamp >= acknowledged.spared_from) {
            if live.is_none() && !evidence.is_lost_for_good(&created.by) {
                findings.report(format!("{key:?} was created at {at:?}, after the last clear, and is gone"));
            }
            findings.coverage.count("sessions created after the last clear");
        }
    }
}
