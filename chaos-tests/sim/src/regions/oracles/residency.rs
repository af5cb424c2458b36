//! Sessions stay: once the world says so, no replica has a living session of another area, and no file has a value of one.
//!
//! Excused is what was at home in the area at some time since the rule was made. That its replicas drop it, too, is demanded where the
//! run settles. An entry of the journal stays where the conflict was, wherever its session goes. And
//! a session leaves its area only if somebody has asked for that.

use super::{Evidence, Findings};
use crate::{
    boot::LOG_DIRECTORY,
    exemptions,
    plan::Staying,
    regions::{
        areas::{Find, Place, area, is_pinned, marks},
        history::Asked,
        reference::Change,
    },
};
use sojourn_core::{Body, Key, Outcome, Refusal, RegionId, state::JOURNAL};
use sojourn_proto::wire::encode;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Compares what the auditor has found with where the sessions were at home.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let plan = &evidence.regions.plan;
    if !plan.areas {
        return;
    }
    let sessions = sessions_by_mark(evidence);
    let (journaled, refused) = (journaled(evidence), sessions_by_request(evidence));
    let early = logged_before_creation(evidence);
    let mut broken = BTreeMap::new();
    for ((since, region, find), Place { at, node, file }) in evidence.regions.audit.found.lock().clone() {
        let (key, until) = match &find {
            Find::Session(key, _) => (key, at),
            Find::Mark(mark) => match sessions.get(mark) {
                // A write is in the log before it is applied.
                Some((key, applied)) => (*key, at.max(*applied)),
                None => match refused.get(mark) {
                    Some(key) => (*key, at),
                    // It was meant for no session.
                    None => continue,
                },
            },
        };
        let is_among =
            |marks: &BTreeSet<_>| matches!(&find, Find::Mark(mark) if marks.contains(&(area(region), mark.clone())));
        if was_at_home(evidence.reference.history(key), region, since, until) {
            let what = if file.is_some() { "values found in their area" } else { "sessions that had left" };
            findings.coverage.count(what);
        } else if is_among(&journaled) {
            findings.coverage.exempt(exemptions::CONFLICT_LOG_VALUE);
        } else if is_among(&early) && file.as_ref().is_some_and(|file| file.starts_with(LOG_DIRECTORY)) {
            findings.coverage.exempt(exemptions::EARLY_VALUE);
        } else {
            let what = format!("node {node} of region {} has {find:?} of {key:?} at {at:?} in {file:?}", region.0);
            broken.entry((region, key.clone())).or_insert(format!("{what}, under a rule from {since:?}"));
        }
    }
    broken.into_values().for_each(|what| findings.report(what));
    for (key, history) in &evidence.reference.histories {
        let pinned = history.iter().filter(|change| change.lives() && is_pinned(key, &change.record));
        for change in pinned.filter(|change| area(change.record.home) != area(change.by.home)) {
            findings.coverage.count("sessions moved to another area");
            if plan.staying() == Staying::FromTheStart && !plan.turns_in_the_end() && !plan.leaves_areas() {
                findings.report(format!("{key:?} has left its area unasked, by {:?}", change.by));
            }
        }
    }
}

/// The session that each marked value was written to, and when.
fn sessions_by_mark<'a>(evidence: &'a Evidence<'_>) -> BTreeMap<String, (&'a Key, Duration)> {
    let mut sessions = BTreeMap::new();
    for (key, history) in evidence.reference.histories.iter().filter(|(key, _)| key.namespace() != JOURNAL) {
        for change in history {
            let Body::Hot(fields) = &change.record.body else { continue };
            for mark in fields.iter().flat_map(|(_, value)| marks(value)) {
                sessions.entry(mark).or_insert((key, change.by.at));
            }
        }
    }
    sessions
}

/// The session that each marked value was meant for, if it had been created before the request and was live until the answer. A
/// write that is refused must not take its value to another area either.
fn sessions_by_request<'a>(evidence: &'a Evidence<'_>) -> BTreeMap<String, &'a Key> {
    let mut sessions = BTreeMap::new();
    for call in &evidence.calls {
        let (Asked::Write { command, .. }, Some(ended)) = (&call.asked, call.ended) else { continue };
        let history = evidence.reference.history(&command.key);
        let Some(found) = history.iter().rfind(|change| change.by.at < call.invoked.at) else { continue };
        let mut since = history.iter().filter(|change| change.rank() >= found.rank() && change.by.at <= ended.at);
        // A session that a failover has left behind is missing in its own area too.
        if since.all(Change::lives) && !evidence.is_undone(call, &command.key, found.rank()) {
            sessions.extend(marks(&encode(&**command)).into_iter().map(|mark| (mark, &command.key)));
        }
    }
    sessions
}

/// The marks of requests that were sent before any session had their id, each with the client's area if they found none there.
/// A retry may have reached the session afterwards.
fn logged_before_creation(evidence: &Evidence<'_>) -> BTreeSet<(u16, String)> {
    let mut early = BTreeSet::new();
    for call in &evidence.calls {
        let Asked::Write { command, .. } = &call.asked else { continue };
        if evidence.reference.history(&command.key).iter().any(|change| change.by.at < call.invoked.at) {
            continue;
        }
        // If the region is fenced or the slot moves after a lookup that found nothing, the write is logged and then refused.
        let is_miss = |outcome: &Outcome| {
            matches!(outcome, Outcome::Refused(Refusal::Gone | Refusal::Fenced { .. } | Refusal::SlotMoved { .. }))
        };
        let area_of = |region: usize| area(evidence.regions.all[region].seat.region);
        let mut attempts = evidence.reference.applied(command).iter();
        if attempts.any(|applied| is_miss(&applied.outcome) && area_of(applied.region) == area_of(call.region)) {
            early.extend(marks(&encode(&**command)).into_iter().map(|mark| (area_of(call.region), mark)));
        }
    }
    early
}

/// The marks in entries of the journal, each with the area that the entry is at home in.
fn journaled(evidence: &Evidence<'_>) -> BTreeSet<(u16, String)> {
    let mut journaled = BTreeSet::new();
    let histories = evidence.reference.histories.iter();
    let written = histories.flat_map(|(key, history)| history.iter().map(move |change| (key, &change.record)));
    // An entry that a batch from another region caused, as when two regions create one id, is in no history.
    let held = evidence.reference.shards.values().flat_map(|state| state.records(None));
    let written = written.map(|(key, record)| (key.clone(), record.clone()));
    for (_, record) in written.chain(held).filter(|(key, _)| key.namespace() == JOURNAL) {
        let Body::Hot(fields) = &record.body else { continue };
        journaled.extend(fields.iter().flat_map(|(_, value)| marks(value)).map(|mark| (area(record.home), mark)));
    }
    journaled
}

/// Whether a session under the id was at home in the area of `region` at some time from `since` to `until`.
fn was_at_home(history: &[Change], region: RegionId, since: Duration, until: Duration) -> bool {
    let is_here = |home| area(home) == area(region);
    history.iter().filter(|change| change.by.at <= until && is_here(change.record.home)).any(|change| {
        let leaves = |later: &Change| {
            let is_same = later.record.incarnation == change.record.incarnation;
            is_same && later.rank() > change.rank() && later.by.at < since && !is_here(later.record.home)
        };
        !history.iter().any(leaves)
    })
}
