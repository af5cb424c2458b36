//! After the heal all regions have the same records, fields and versions included: what each says its home ordered last.
//!
//! Of a session that has ended, regions may have different tombstones or none: each drops them by itself, and a later one may go before
//! an earlier one arrives. While sessions stay, each area is judged by itself, and by the sessions that are at home there.

use super::{Evidence, Findings, reference::Change};
use crate::regions::settling::{alike_regions, is_abandoned, is_held};
use sojourn_core::{Key, Life, Record, State};
use std::{collections::BTreeMap, sync::Arc};

/// Compares what the logs of all regions make of every session; that replicas are as their logs say is for `replicas`.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let count = evidence.regions.all.len();
    let mut all: Vec<BTreeMap<Key, Arc<Record>>> = vec![BTreeMap::new(); count];
    for ((region, _), state) in &evidence.reference.shards {
        all[*region].extend(state.records(None));
    }
    let now = evidence.reference.shards.values().map(State::last_stamp).max().unwrap_or(0);
    let groups = alike_regions(evidence.regions);
    for (same, session) in groups.iter().flat_map(|same| evidence.sessions.values().map(move |session| (same, session)))
    {
        let is_ours = |record: &Record| is_held(evidence.regions, same[0], record.home);
        let of_region =
            |region: &usize| all[*region].get(&session.key).map(Arc::as_ref).filter(|record| is_ours(record));
        let records: Vec<Option<&Record>> = same.iter().map(of_region).collect();
        if records.iter().flatten().any(|record| is_abandoned(evidence.regions, record, now)) {
            findings.coverage.count("expired replicas of a forgotten region");
            continue;
        }
        let Some(first) = records.first().copied().flatten() else { continue };
        // Two areas that have created one id each keep their own.
        let is_known = |change: &&Change| is_ours(&change.record) || change.record.incarnation == first.incarnation;
        let is_lost = |change: &Change| {
            evidence.is_lost_for_good(&change.by) && change.rank() != (first.incarnation, first.version)
        };
        let last = evidence.reference.history(&session.key).iter().filter(|change| !is_lost(change)).rfind(is_known);
        let is_dropped = |last: &Change| {
            let mut regions = evidence.regions.all.iter().map(|world| world.seat.region);
            regions.any(|region| evidence.reference.collected.contains(&(region, session.key.clone(), last.rank())))
        };
        let has_ended = last.is_some_and(|last| is_dropped(last) || evidence.has_expired_unlogged(last));
        if has_ended && records.iter().flatten().all(|record| record.life != Life::Live) {
            continue;
        }
        let other = records.iter().position(|record| record.is_some_and(|record| record != first));
        if let Some(region) = other {
            findings.report(format!(
                "{:?} is {first:?} in region {} and {:?} in region {}",
                session.key, same[0], records[region], same[region]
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
