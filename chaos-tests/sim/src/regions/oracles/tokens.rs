//! A client that passes along what it has seen is shown no less, in whatever region it asks.

use super::{Evidence, Findings};
use crate::{exemptions, regions::history::Asked};

/// Compares each read with what the client had passed along.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (number, call) in evidence.calls.iter().enumerate() {
        let Asked::Read { key, token: Some(token), answer: Some(answer) } = &call.asked else { continue };
        let floor = (token.incarnation, token.version);
        findings.coverage.count("reads with tokens judged");
        let is_behind = evidence.reference.is_behind(key, answer.as_deref(), floor);
        if !is_behind || answer.is_none() && evidence.may_be_revoked(call, key) {
            continue;
        }
        let is_same = answer.as_ref().is_some_and(|view| view.incarnation == token.incarnation);
        if evidence.is_undone(call, key, floor) {
            findings.coverage.exempt(exemptions::UNRECONCILED_TOKEN);
        } else if evidence.is_split_brain(call, key) {
            findings.coverage.exempt(exemptions::SPLIT_BRAIN);
        } else if !is_same && evidence.is_contested(key) {
            findings.coverage.exempt(exemptions::CONTESTED_TOKEN);
        } else {
            findings.report(format!(
                "call {number} in region {} at {:?}: read {answer:?} of {key:?} after {floor:?} was passed along",
                call.region, call.invoked.at
            ));
        }
    }
}
