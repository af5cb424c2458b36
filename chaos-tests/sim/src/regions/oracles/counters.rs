//! A write that was asked for several times under one name, through whatever region, happens once, also across failovers and moves.

use super::{Evidence, Findings, Nature};
use crate::{ledger::Told, oracles::retries::Additions, regions::history::Asked};
use sojourn_core::Body;

/// Adds up the counters.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let mut additions = Additions::default();
    for (number, call) in evidence.calls.iter().enumerate() {
        let Asked::Write { command, told } = &call.asked else { continue };
        if evidence.nature(&command.key) != Some(Nature::Counter) || evidence.is_contested(&command.key) {
            continue;
        }
        // One that was acknowledged and may be missing where others acted later counts as unknown.
        let is_cut = matches!(told, Told::Outcomes(_)) && evidence.may_be_lost(command);
        if is_cut {
            findings.coverage.count("additions beyond a cut");
        }
        additions.add(&command.key, (number, 0), if is_cut { &Told::Unknown } else { told }, findings);
    }
    let counters = evidence.sessions.values().filter(|session| session.nature == Nature::Counter);
    for session in counters.filter(|session| !evidence.is_contested(&session.key)) {
        for ((region, shard), state) in &evidence.reference.shards {
            let Some(record) = state.record(&session.key) else { continue };
            let Body::Hot(fields) = &record.body else { continue };
            let text = fields.get(b"").and_then(|text| std::str::from_utf8(text).ok());
            let sum = text.and_then(|text| text.parse().ok()).unwrap_or(-1);
            additions.judge(&session.key, &format!("region {region}, {shard:?}"), sum, findings);
            findings.coverage.count("counters added up");
        }
    }
}
