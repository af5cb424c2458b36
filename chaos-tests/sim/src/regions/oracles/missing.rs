//! An id is missing only when no region that can be asked has it: "not copied yet" is never answered as "no session".
//!
//! A region that has answered nothing for ten seconds cannot be asked, or no new visitor would get a session while it is down. That
//! excuses ids that clients chose, unless the reader shows a token. A minted id names its home.

use super::{Evidence, Findings, Nature};
use crate::{
    ledger::{Tick, Told},
    regions::{history::Asked, reference::Rank},
};
use sojourn_core::{Key, Op, Outcome};
use std::collections::BTreeMap;

/// Looks for reads that found nothing although a session had been created before and had not ended.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let mut created: BTreeMap<&Key, (Tick, Option<Rank>)> = BTreeMap::new();
    for call in &evidence.calls {
        let (Asked::Write { command, told: Told::Outcomes(outcomes) }, Some(ended)) = (&call.asked, call.ended) else {
            continue;
        };
        let once = matches!(evidence.nature(&command.key), Some(Nature::Minted | Nature::Owned | Nature::Fresh));
        if once
            && let (Op::Create { .. }, Some(Outcome::Written { incarnation, version, .. })) =
                (&command.op, outcomes.first())
        {
            let at_risk = evidence.may_be_lost(command).then_some((*incarnation, *version));
            created.insert(&command.key, (ended.tick, at_risk));
        }
    }
    for (number, call) in evidence.calls.iter().enumerate() {
        let Asked::Read { key, answer: Some(None), .. } = &call.asked else { continue };
        let Some((since, at_risk)) = created.get(key).filter(|(since, _)| *since < call.invoked.tick) else { continue };
        let is_earlier = |at| call.ended.is_some_and(|answered| at <= answered.at);
        let ended = evidence.reference.history(key).iter().any(|change| !change.lives() && is_earlier(change.by.at));
        if !ended && at_risk.is_some_and(|rank| evidence.is_undone(call, key, rank)) {
            findings.coverage.count("exempt: new sessions that were not reconciled yet");
        } else if !ended && !evidence.excuses_old_read(call, key, true, findings) {
            findings.report(format!(
                "call {number} in region {}: no session {key:?}, which was created at {since} and had not ended",
                call.region
            ));
        }
        findings.coverage.count("sessions not found any more");
    }
    findings.coverage.add("sessions created once", created.len() as u64);
}
