//! Each key of a `strong` namespace behaves as on one Redis: some order of all regions' calls explains their replies. In a
//! `bounded` one, that holds for writes.
//!
//! The search is that of Wing and Gong with Lowe's memory, over a model of its own. Logs are consulted only if it fails, for the
//! `anomalies` that the guarantees allow.

use super::{
    Evidence, Findings,
    anomalies::{self, Anomaly},
};
use crate::{
    exemptions,
    regions::strong::{Call, Request},
};
use redis::Value as Reply;
use sojourn_core::policy::Consistency;
use std::collections::{BTreeSet, HashSet};

/// States of one search before it gives up.
const STATES_MAX: usize = 300_000;

/// Searches every key.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let record = evidence.regions.strong.lock();
    let has_reads = evidence.regions.plan.consistency() == Consistency::Strong;
    for (key, calls) in &*record {
        let (mut result, mut allowed, mut needed) = (search(calls, has_reads, &[]), Vec::new(), None);
        for (exemption, more) in result.is_err().then(|| anomalies::allowed(evidence, key, calls)).into_iter().flatten()
        {
            if result.is_err() && !more.is_empty() {
                allowed.extend(more);
                (result, needed) = (search(calls, has_reads, &allowed), Some(exemption));
            }
        }
        match (result, needed) {
            (Ok(true), None) => findings.coverage.count("strong: keys linearizable"),
            (Ok(true), Some(exemption)) => findings.coverage.exempt(exemption),
            (Ok(false), _) => findings.coverage.exempt(exemptions::ABANDONED_SEARCH),
            (Err(stuck), _) => {
                let id = key.id().escape_ascii();
                findings.report(format!("no order of the calls for {key:?} \"{id}\" gets past {stuck:?}"));
            }
        }
        let answered = calls.iter().filter(|call| call.ended.is_some());
        findings.coverage.add("strong: calls answered", answered.count() as u64);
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
fn search<'a>(calls: &'a [Call], has_reads: bool, allowed: &[Anomaly]) -> Result<bool, &'a Call> {
    let counts = |call: &&Call| !call.is_refused && (has_reads && call.ended.is_some() || !call.request.is_read());
    let calls = Vec::from_iter(calls.iter().filter(counts));
    let (mut stack, mut seen, mut furthest) = (vec![(0_u128, None)], HashSet::new(), None);
    while let Some((done, value)) = stack.pop() {
        let open = || calls.iter().enumerate().filter(move |(number, _)| done & (1 << number) == 0);
        let ends = open().filter_map(|(number, call)| Some((call.ended.as_ref()?.0, number)));
        let Some((first_end, due)) = ends.min() else { return Ok(true) };
        furthest = furthest.max(Some((first_end, due)));
        // The calls are sorted by their start, and this state is no earlier than the last start among those that are done.
        let now = done.checked_ilog2().map(|last| calls[last as usize].invoked.at).unwrap_or_default();
        let forks = BTreeSet::from_iter(allowed.iter().filter_map(|anomaly| match *anomaly {
            Anomaly::Fork { from, until, value } if from <= first_end.at && now <= until => Some((done, value)),
            Anomaly::Fork { .. } | Anomaly::Stale { .. } => None,
        }));
        stack.extend(forks.into_iter().filter(|state| seen.insert(*state)));
        let mut next = Vec::new();
        for (number, call) in open().take_while(|(_, call)| call.invoked < first_end) {
            let (after, reply) = apply(value, call.request);
            let state = (done | 1 << number, after);
            if allowed.iter().any(|anomaly| explains(*anomaly, call)) {
                next.push((state.0, value));
            }
            match &call.ended {
                // A call that changes nothing in any state in which it gives this reply may as well come first.
                Some((_, told)) if *told == reply && (call.request.is_read() || reply == Reply::Nil) => {
                    // With anomalies it may not: that could end the period of a fork.
                    if allowed.is_empty() || call.invoked.at <= now {
                        next = vec![state];
                        break;
                    }
                    next.push(state);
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

/// Whether a stale value explains the reply to a call.
fn explains(anomaly: Anomaly, call: &Call) -> bool {
    let (Anomaly::Stale { invoked, value }, Some((_, told))) = (anomaly, &call.ended) else { return false };
    invoked == call.invoked && apply(value, call.request) == (value, told.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::regions::history::Moment;
    use std::time::Duration;

    fn moment(second: u64) -> Moment {
        Moment { tick: second, at: Duration::from_secs(second) }
    }

    fn call(request: Request, (from, to): (u64, u64), reply: Reply) -> Call {
        Call { region: 0, request, invoked: moment(from), ended: Some((moment(to), reply)), is_refused: false }
    }

    /// Whether `SET 1` at 0 s and `SET 2` at 10 s may be followed by reads of these values at 20 s, 30 s and so on.
    fn accepts(reads: &[i64], allowed: &[Anomaly]) -> bool {
        let writes = [1, 2].map(|value| (Request::Set(value), Reply::Okay));
        let reads = reads.iter().map(|value| (Request::Get, Reply::BulkString(value.to_string().into())));
        let calls = writes
            .into_iter()
            .chain(reads)
            .zip((0..).step_by(10))
            .map(|((request, reply), at)| call(request, (at, at + 1), reply));
        matches!(search(&Vec::from_iter(calls), true, allowed), Ok(true))
    }

    #[test]
    fn a_failed_write_explains_a_read_only_if_it_was_not_refused() {
        let accepts = |is_refused| {
            let write = Call { region: 0, request: Request::Set(1), invoked: moment(0), ended: None, is_refused };
            let read = call(Request::Get, (1, 2), Reply::BulkString(b"1".into()));
            search(&[write, read], true, &[]).is_ok()
        };
        assert_eq!([false, true].map(accepts), [true, false]);
    }

    /// The first `DEL` is applied by a region that is then lost, and finds nothing when it is repeated at the successor.
    #[test]
    fn a_lost_application_explains_reads_only_at_its_own_time() {
        let calls = [
            call(Request::Set(1), (0, 1), Reply::Okay),
            call(Request::Delete, (2, 30), Reply::Int(0)),
            call(Request::Get, (4, 5), Reply::Nil),
            call(Request::Delete, (6, 29), Reply::Int(1)),
        ];
        let fork = |from, until, value| Anomaly::Fork { from: moment(from).at, until: moment(until).at, value };
        let accepts = |applied| search(&calls, true, &[fork(20, 25, Some(1)), fork(applied, applied, None)]).is_ok();
        assert_eq!([3, 10].map(accepts), [true, false]);
    }

    #[test]
    fn a_stale_value_excuses_one_call_only() {
        let stale = [Anomaly::Stale { invoked: moment(20), value: Some(1) }];
        assert!(!accepts(&[1, 2], &[]));
        assert!(accepts(&[1, 2], &stale));
        assert!(!accepts(&[1, 1], &stale));
        assert!(!accepts(&[3, 2], &stale));
    }

    #[test]
    fn a_fork_excuses_its_value_in_its_period_only() {
        let fork = [Anomaly::Fork { from: moment(24).at, until: moment(26).at, value: Some(1) }];
        assert!(accepts(&[2, 1, 1], &fork));
        assert!(!accepts(&[1, 1, 1], &fork));
        assert!(!accepts(&[2, 2, 1], &fork));
        assert!(!accepts(&[2, 1, 2], &fork));
    }
}
