//! After the heal all regions have the same records, fields and versions included: what each says its home ordered last.
//!
//! Of a session that has ended, regions may have different tombstones or none: each drops them by itself, and a later one may go before
//! an earlier one arrives.

use super::{Evidence, Findings, reference::Change};
use sojourn_core::{Key, Life, Record};
use std::collections::BTreeMap;

/// Compares what the logs of all regions make of every session; that replicas are as their logs say is for `replicas`.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let count = evidence.regions.all.len();
    let mut all: Vec<BTreeMap<&Key, &Record>> = vec![BTreeMap::new(); count];
    for ((region, _), state) in &evidence.reference.shards {
        all[*region].extend(state.records(None).map(|(key, record)| (key, &**record)));
    }
    for session in evidence.sessions.values() {
        let records: Vec<Option<&Record>> = all.iter().map(|records| records.get(&session.key).copied()).collect();
        let Some(first) = records.first().copied().flatten() else { continue };
        let last = evidence.reference.history(&session.key).last();
        let is_dropped = |last: &Change| {
            let mut regions = evidence.regions.all.iter().map(|world| world.seat.region);
            regions.any(|region| evidence.reference.collected.contains(&(region, session.key.clone(), last.rank())))
        };
        if last.is_some_and(is_dropped) && records.iter().flatten().all(|record| record.life != Life::Live) {
            continue;
        }
        let other = records.iter().position(|record| record.is_some_and(|record| record != first));
        if let Some(region) = other {
            findings.report(format!(
                "{:?} is {first:?} in region 0 and {:?} in region {region}",
                session.key, records[region]
            ));
        }
        findings.coverage.count("sessions equal in all regions");
        // The latest that its home made of it, and nothing older.
        let last = last.map(Change::rank);
        if last.is_some_and(|last| last != (first.incarnation, first.version)) {
            findings.report(format!("{:?} is {first:?} in the end, but {last:?} was ordered last", session.key));
        }
    }
}
