//! Nothing acknowledged is lost: some region has every write that a client was told of, as it was told. No refused write
//! has an effect.

use super::{Evidence, Findings};
use crate::{
    exemptions,
    ledger::Told,
    regions::history::{Asked, Call},
};
use sojourn_core::{Op, Outcome, Refusal};

/// Compares what was told with what the regions logged.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (number, call) in evidence.calls.iter().enumerate() {
        let Asked::Write { command, told } = &call.asked else { continue };
        let applied = evidence.reference.applied(command);
        match told {
            Told::Outcomes(outcomes) => {
                let outcome = outcomes.first();
                let same = applied.iter().any(|applied| Some(&applied.outcome) == outcome);
                if !same && is_missed_in_outage(evidence, call, outcome) {
                    findings.coverage.exempt(exemptions::UNLOGGED_MISS);
                } else if !same && !is_unlogged(&command.op, outcome) {
                    findings.report(format!("call {number}: told {outcome:?}, but regions have {applied:?}"));
                }
                findings.coverage.count("writes acknowledged");
            }
            Told::Nothing(why) if applied.iter().any(|applied| !matches!(applied.outcome, Outcome::Refused(_))) => {
                findings.report(format!("call {number}: refused ({why}), but regions have {applied:?}"));
            }
            Told::Nothing(_) => findings.coverage.count("writes refused without effect"),
            Told::Unknown if applied.is_empty() => findings.coverage.count("writes unknown and not applied"),
            Told::Unknown => findings.coverage.count("writes unknown and applied"),
        }
        if applied.iter().any(|applied| applied.region != call.region) {
            findings.coverage.count("writes ordered in another region");
        }
    }
}

/// Whether such an answer needs no entry: what could not be decided is not remembered.
fn is_unlogged(op: &Op, outcome: Option<&Outcome>) -> bool {
    matches!(op, Op::Touch) || matches!(outcome, Some(Outcome::Refused(Refusal::NotHere)))
}

/// Whether a write found no session while a region that may have it was unreachable. With residency, such a write is not logged.
/// That includes any region that is failed over: it may have sessions that it never replicated.
fn is_missed_in_outage(evidence: &Evidence<'_>, call: &Call, outcome: Option<&Outcome>) -> bool {
    let (Some(ended), here) = (call.ended, evidence.regions.all[call.region].seat.region) else { return false };
    let mut regions = evidence.regions.all.iter().map(|world| world.seat.region);
    evidence.regions.plan.areas
        && matches!(outcome, Some(Outcome::Nothing | Outcome::Refused(Refusal::Gone)))
        && regions.any(|region| {
            evidence.is_unreachable(region, here, call.invoked.at, ended.at)
                || evidence.is_failed_over(region, call.invoked.at, ended.at)
        })
}
