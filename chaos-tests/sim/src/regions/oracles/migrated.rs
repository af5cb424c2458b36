//! In every phase of a migration, a user sees the last acknowledged save or logout.
//!
//! Writes of phases 1 to 3 have no exception, whichever regions fail, unless phase 4 is forced. Later ones have those of a `bounded`
//! namespace.

use super::{COPY_AGE_MAX, Evidence, Findings};
use crate::{
    exemptions::{self, Exemption},
    regions::{
        history::{self, Asked},
        migration::{Call, SAMPLE_EVERY},
        reference::Change,
    },
};
use sojourn_core::Key;
use std::time::Duration;

/// How long after its client has given up a write may still be applied.
const LATE_MAX: Duration = Duration::from_secs(10);

pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (key, calls) in &*evidence.regions.migration.calls.lock() {
        for (at, read) in calls.iter().enumerate().filter(|(_, call)| call.is_answered && !call.is_write) {
            let earlier = &calls[..at];
            let last = earlier.iter().rfind(|call| call.is_write && call.is_answered);
            let is_switched =
                was_switched(evidence, last.map_or(Duration::ZERO, |last| last.invoked.at), read.ended.at);
            // A replica may answer, unless the write went through its region.
            let is_certain = |write: &Call| {
                !is_switched || write.region == read.region || write.ended.at + COPY_AGE_MAX < read.invoked.at
            };
            let certain = earlier.iter().rfind(|call| call.is_write && call.is_answered && is_certain(call));
            if may_see(earlier, read.value, certain) {
                let store = if is_switched { "Sojourn" } else { "the old store" };
                findings.coverage.count(format!("migration: reads from {store}"));
            } else if let Some(exception) = exception(evidence, key, (certain.or(last), last), read) {
                findings.coverage.exempt(exception);
            } else {
                findings.report(format!("{}: {read:?} after {last:?}", String::from_utf8_lossy(key.id())));
                break;
            }
        }
    }
}

/// Whether `value` is that of the last write that the reader is `certain` to see, or of one that may be applied after it.
fn may_see(earlier: &[Call], value: Option<i64>, certain: Option<&Call>) -> bool {
    let writes = || earlier.iter().filter(|call| call.is_write);
    let Some(last) = certain else {
        return value.is_none() || writes().any(|write| write.value == value);
    };
    let may_be_later = |write: &Call| {
        write.invoked >= last.invoked || !write.is_answered && write.ended.at + LATE_MAX > last.invoked.at
    };
    writes().any(|write| write.value == value && may_be_later(write))
}

fn was_switched(evidence: &Evidence<'_>, from: Duration, to: Duration) -> bool {
    let switched_at = evidence.regions.migration.switched_at.lock();
    switched_at.iter().any(|at| from <= *at + SAMPLE_EVERY && *at <= to + SAMPLE_EVERY)
}

/// Why a read may miss the write that it was `certain` to see. `last` is the last acknowledged one.
fn exception(
    evidence: &Evidence<'_>,
    key: &Key,
    (certain, last): (Option<&Call>, Option<&Call>),
    read: &Call,
) -> Option<Exemption> {
    let (certain, last) = (certain?, last?);
    if !was_switched(evidence, certain.invoked.at, read.ended.at) {
        return None;
    }
    let changes = || evidence.reference.history(key).iter().filter(|it| !it.settled && it.by.at <= read.ended.at);
    let is_cut = |change: &Change| evidence.reference.hands.is_cut(&change.by);
    let is_at_risk = |change: &Change| {
        let (at, forced_at) = (change.by.at, evidence.regions.migration.forced_at.lock());
        let is_forced = forced_at.iter().any(|forced| at <= *forced + LATE_MAX && *forced <= read.ended.at);
        is_cut(change) && (is_forced || was_switched(evidence, at, at))
    };
    let since = || changes().filter(|change| change.by.at >= certain.invoked.at);
    if since().any(is_at_risk) {
        return Some(exemptions::MIGRATED_WRITE);
    }
    if certain.value.is_none() && since().all(Change::lives) && changes().any(is_at_risk) {
        return Some(exemptions::MIGRATED_LOGOUT);
    }
    [last, read].into_iter().find_map(|Call { region, invoked, ended, .. }| {
        let asked = Asked::Read { key: key.clone(), token: None, answer: None };
        let call = history::Call { region: *region, invoked: *invoked, ended: Some(*ended), asked };
        let is_hidden = evidence.is_out_of_reach(&call, key).then_some(exemptions::MIGRATED_UNREACHABLE);
        evidence.is_split_brain(&call, key).then_some(exemptions::MIGRATED_SPLIT_BRAIN).or(is_hidden)
    })
}
