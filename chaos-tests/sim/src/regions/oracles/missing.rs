//! An id is missing only when no region that can be asked has it: "not copied yet" is never answered as "no session".
//!
//! A region that has answered nothing for ten seconds cannot be asked, or no new visitor would get a session while it is down. That
//! excuses ids that clients chose, unless the reader shows a token. A minted id names its home.
//!
//! In `local`, a miss of such an id in another region may be as old as a replica.

use super::{COPY_AGE_MAX, Evidence, Findings, Nature};
use crate::{
    exemptions,
    regions::{
        history::{Asked, Moment},
        reference::Rank,
    },
};
use sojourn_core::{Key, Op, Outcome, policy::Consistency};
use std::collections::BTreeMap;

/// Looks for reads that found nothing although a session had been created before and had not ended.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let mut created: BTreeMap<&Key, (Moment, usize, Option<Rank>)> = BTreeMap::new();
    for (_, call, command, outcome) in evidence.told() {
        let once = matches!(evidence.nature(&command.key), Some(Nature::Minted | Nature::Owned | Nature::Fresh));
        if once
            && let (Op::Create { .. }, Outcome::Written { incarnation, version, .. }, Some(ended)) =
                (&command.op, outcome, call.ended)
        {
            let at_risk = evidence.may_be_lost(command).then_some((*incarnation, *version));
            created.insert(&command.key, (ended, call.region, at_risk));
        }
    }
    for (number, call) in evidence.calls.iter().enumerate() {
        let Asked::Read { key, answer: Some(None), .. } = &call.asked else { continue };
        let Some((since, region, at_risk)) = created.get(key).filter(|(since, ..)| *since < call.invoked) else {
            continue;
        };
        let is_local =
            evidence.regions.plan.consistency() == Consistency::Local && evidence.nature(key) == Some(Nature::Fresh);
        if is_local && *region != call.region && call.invoked.at <= since.at + COPY_AGE_MAX {
            continue;
        }
        let is_earlier = |at| call.ended.is_some_and(|answered| at <= answered.at);
        let ended = evidence.reference.history(key).iter().any(|change| !change.lives() && is_earlier(change.by.at));
        if !ended && at_risk.is_some_and(|rank| evidence.is_undone(call, key, rank)) {
            findings.coverage.exempt(exemptions::UNRECONCILED_SESSION);
        } else if !ended && !evidence.excuses_old_read(call, key, true, findings) {
            findings.report(format!(
                "call {number} in region {}: no session {key:?}, which was created at {since:?} and had not ended",
                call.region
            ));
        }
        findings.coverage.count("sessions not found any more");
    }
    findings.coverage.add("sessions created once", created.len() as u64);
}
