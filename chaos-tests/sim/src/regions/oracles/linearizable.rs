//! Each key of a `strong` namespace behaves as on one Redis: some order of all regions' calls explains their replies. In a
//! `bounded` one, that holds for writes.
//!
//! The search is that of Wing and Gong with Lowe's memory, over a model of its own. Logs are consulted only if it fails, for the
//! exceptions in `docs/consistency.md`.

use super::{Evidence, Findings};
use crate::{
    plan::Losses,
    regions::{
        history::{self, Asked},
        reference::Change,
        strong::{Call, Record, Request, SAMPLE_EVERY},
    },
};
use redis::Value as Reply;
use sojourn_cluster::region::remote::staleness::LOST_AFTER;
use sojourn_core::{Key, key_leases::LEASE_MS, policy::Consistency};
use std::{collections::HashSet, time::Duration};

/// States of one search before it gives up.
const STATES_MAX: usize = 300_000;

/// How long a region is silent before lookups go on without it, under automatic failover.
const SILENT_AFTER: Duration = Duration::from_secs(2);

/// Searches every key.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let record = evidence.regions.strong.lock();
    for (key, calls) in &record.calls {
        match search(calls, evidence.regions.plan.race == Some(Consistency::Strong)) {
            Ok(true) => findings.coverage.count("strong: keys linearizable"),
            Ok(false) => findings.coverage.count("strong: searches given up"),
            Err(stuck) => match exception(evidence, &record, key) {
                Some(exception) => findings.coverage.count(exception),
                None => findings.report(format!("no order of the calls for {key:?} gets past {stuck:?}")),
            },
        }
        findings
            .coverage
            .add("strong: calls answered", calls.iter().filter(|call| call.ended.is_some()).count() as u64);
    }
}

/// The value after a request, and the reply of Redis.
fn apply(value: Option<i64>, request: Request) -> (Option<i64>, Reply) {
    match (request, value) {
        (Request::Get, None) | (Request::SetIfAbsent(_), Some(_)) | (Request::SetIfPresent(_), None) => {
            (value, Reply::Nil)
        }
        (Request::Get, Some(number)) => (value, Reply::BulkString(number.to_string().into())),
        (Request::Set(new) | Request::SetIfAbsent(new) | Request::SetIfPresent(new), _) => (Some(new), Reply::Okay),
        (Request::Increment, _) => (Some(value.unwrap_or(0) + 1), Reply::Int(value.unwrap_or(0) + 1)),
        (Request::Extend, _) => (value, Reply::Int(value.is_some().into())),
        (Request::Delete, _) => (None, Reply::Int(value.is_some().into())),
    }
}

/// Whether an order was found before the search gave up.
///
/// # Errors
/// There is none. No order explains this call.
fn search(calls: &[Call], has_reads: bool) -> Result<bool, &Call> {
    let calls =
        Vec::from_iter(calls.iter().filter(|call| has_reads && call.ended.is_some() || !call.request.is_read()));
    let (mut stack, mut seen, mut furthest) = (vec![(0_u128, None)], HashSet::new(), None);
    while let Some((done, value)) = stack.pop() {
        let open = || calls.iter().enumerate().filter(move |(number, _)| done & (1 << number) == 0);
        let ends = open().filter_map(|(number, call)| Some((call.ended.as_ref()?.0, number)));
        let Some((first_end, due)) = ends.min() else { return Ok(true) };
        furthest = furthest.max(Some((first_end, due)));
        let mut next = Vec::new();
        for (number, call) in open().take_while(|(_, call)| call.invoked < first_end) {
            let (after, reply) = apply(value, call.request);
            let state = (done | 1 << number, after);
            match &call.ended {
                // A call that changes nothing in any state in which it gives this reply may as well come first.
                Some((_, told)) if *told == reply && (call.request.is_read() || reply == Reply::Nil) => {
                    next = vec![state];
                    break;
                }
                Some((_, told)) if *told == reply => next.push(state),
                None if after != value => next.insert(0, state),
                Some(_) | None => {}
            }
        }
        stack.extend(next.into_iter().filter(|state| seen.insert(*state)));
        if seen.len() > STATES_MAX {
            return Ok(false);
        }
    }
    furthest.map_or(Ok(true), |(_, due)| Err(calls[due]))
}

fn exception(evidence: &Evidence<'_>, record: &Record, key: &Key) -> Option<&'static str> {
    let (history, calls) = (evidence.reference.history(key), &record.calls[key]);
    // Otherwise logouts are not confirmed, and silent regions are waited for.
    let is_automatic =
        evidence.regions.plan.losses() == Losses::Automatic && evidence.regions.plan.race == Some(Consistency::Strong);
    let is_confirmed_logout = |change: &Change| {
        let spans = |call: &Call| {
            call.ended.as_ref().is_some_and(|(ended, reply)| {
                (call.request, reply) == (Request::Delete, &Reply::Int(1))
                    && (call.invoked.at..=ended.at).contains(&change.by.at)
            })
        };
        is_automatic && !evidence.regions.plan.areas && !change.lives() && calls.iter().any(spans)
    };
    if history
        .iter()
        .any(|change| !change.settled && evidence.reference.hands.is_cut(&change.by) && !is_confirmed_logout(change))
    {
        return Some("exempt: strong keys with writes that a failover left behind");
    }
    let silence = if is_automatic { SILENT_AFTER } else { LOST_AFTER } - 2 * SAMPLE_EVERY;
    let was_unheard = |created: &Change| {
        record.lags.iter().any(|(at, region, from, lag)| {
            let arrived = evidence.reference.arrivals.get(&(*region, key.clone()));
            let is_in_time = created.by.at <= *at + Duration::from_millis(LEASE_MS) + SAMPLE_EVERY
                && arrived.is_none_or(|arrived| *at <= *arrived + SAMPLE_EVERY);
            *from == created.by.region && *lag >= silence && is_in_time
        })
    };
    if history.iter().filter(|change| change.base.is_none()).any(was_unheard) {
        return Some("exempt: strong keys that a silent region created");
    }
    let as_read = |Call { region, invoked, ended, .. }: &Call| history::Call {
        region: *region,
        invoked: *invoked,
        ended: Some(ended.as_ref().map_or(*invoked, |(ended, _)| *ended)),
        asked: Asked::Read { key: key.clone(), token: None, answer: None },
    };
    calls.iter().map(as_read).find_map(|call| {
        let is_hidden = evidence.regions.plan.areas && evidence.is_out_of_reach(&call, key);
        let split_brain = evidence.is_split_brain(&call, key).then_some("exempt: strong keys during a split brain");
        split_brain.or(is_hidden.then_some("exempt: strong keys of an unreachable area"))
    })
}
