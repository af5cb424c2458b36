//! What the exceptions in `docs/reference/consistency.md` allow on one racing key: which values, for which calls, and for how long. The rest of
//! the key's history still has to be linearizable.

use super::{COPY_AGE_MAX, Evidence, consistency::KEY_LEASE};
use crate::{
    exemptions::{self, Exemption},
    regions::{
        history::{self, Asked, Moment},
        reference::Change,
        strong::{Call, Request},
    },
};
use redis::Value as Reply;
use sojourn_core::Key;
use std::time::Duration;

/// A departure from the behaviour of one Redis. A `value` of `None` is a missing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Anomaly {
    /// The call that was `invoked` then may be answered from this value, provided that it leaves the value as it is.
    Stale { invoked: Moment, value: Option<i64> },
    /// The key has two histories in this period, so it may change to this value without a write.
    Fork { from: Duration, until: Duration, value: Option<i64> },
}

/// The anomalies that each exemption allows.
pub fn allowed(evidence: &Evidence<'_>, key: &Key, calls: &[Call]) -> [(Exemption, Vec<Anomaly>); 4] {
    let racing = RacingKey { evidence, key, calls, history: evidence.reference.history(key) };
    let is_hidden = |call: &history::Call| evidence.regions.plan.areas && evidence.is_out_of_reach(call, key);
    [
        (exemptions::RACE_FAILOVER, racing.failovers()),
        (exemptions::RACE_SILENT_CREATOR, racing.misses(|call| evidence.is_only_in_silent_region(call, key))),
        (exemptions::RACE_SPLIT_BRAIN, racing.split_brain()),
        (exemptions::RACE_UNREACHABLE_AREA, racing.misses(is_hidden)),
    ]
}

struct RacingKey<'a> {
    evidence: &'a Evidence<'a>,
    key: &'a Key,
    calls: &'a [Call],
    history: &'a [Change],
}

impl RacingKey<'_> {
    /// From the fence until reconciliation, writes that were left behind may be undone and come back, but no confirmed logout.
    fn failovers(&self) -> Vec<Anomaly> {
        let hands = &self.evidence.reference.hands;
        let mut anomalies = self.misses(|call| self.evidence.is_only_in_fenced_region(call, self.key));
        for lost in self.history.iter().filter(|change| !change.settled && hands.is_cut(&change.by)) {
            let Some(from) = hands.fenced_at(&lost.by) else { continue };
            let until = self.evidence.reconciled_at(self.key, &lost.by).map_or(Duration::MAX, |at| at + COPY_AGE_MAX);
            if lost.base.is_none() {
                anomalies.push(Anomaly::Fork { from, until, value: None });
            }
            // A call that was answered after the fence has the reply of its second application. Readers have seen its first.
            let is_repeated = |call: &Call| {
                let is_late = call.ended.as_ref().is_some_and(|(ended, _)| ended.at >= from);
                is_late && !call.request.is_read() && may_have_caused(call, lost)
            };
            anomalies.extend(fork(lost, lost.by.at, lost.by.at).filter(|_| self.calls.iter().any(is_repeated)));
            let versions = self.history.iter().filter(|change| Some(change.rank()) >= lost.base);
            anomalies.extend(versions.filter_map(|change| fork(change, from, until.min(self.logged_out_at(change)))));
        }
        anomalies
    }

    /// When a confirmed logout of this version's session was acknowledged.
    fn logged_out_at(&self, version: &Change) -> Duration {
        let ends_it = |delete: &&Change| {
            let is_same = delete.base.is_some_and(|base| base.0 == version.record.incarnation);
            version.lives() && !delete.lives() && is_same && self.evidence.confirms_logout(self.key, delete)
        };
        let acknowledged = |delete: &Change| {
            // The log does not say whose delete it was, so every call that may have caused it has to be acknowledged.
            let calls =
                self.calls.iter().filter(|call| call.request == Request::Delete && may_have_caused(call, delete));
            let ends = calls.filter_map(|call| match &call.ended {
                Some((ended, reply)) => (*reply == Reply::Int(1)).then_some(ended.at),
                None => Some(Duration::MAX),
            });
            ends.max()
        };
        self.history.iter().filter(ends_it).filter_map(acknowledged).min().unwrap_or(Duration::MAX)
    }

    /// Calls that could not ask the key's region may find it missing. If one creates it again, there are two sessions until every
    /// region has the later one.
    fn misses(&self, may_miss: impl Fn(&history::Call) -> bool) -> Vec<Anomaly> {
        let mut anomalies = Vec::new();
        let creations = || self.history.iter().filter(|change| change.base.is_none());
        for call in self.calls {
            if call.ended.as_ref().is_some_and(|(ended, _)| may_miss(&self.lookup(call, ended.at))) {
                anomalies.push(Anomaly::Stale { invoked: call.invoked, value: None });
            }
            let is_blind = |created: &Change| {
                created.region == call.region
                    && may_have_caused(call, created)
                    && may_miss(&self.lookup(call, created.by.at))
            };
            if !call.request.is_read() && creations().count() > 1 && creations().any(is_blind) {
                let (from, until) =
                    (call.invoked.at, creations().next_back().map_or(Duration::MAX, |last| self.merged_at(last)));
                anomalies.push(Anomaly::Fork { from, until, value: None });
                anomalies.extend(self.history.iter().filter_map(|change| fork(change, from, until)));
            }
        }
        anomalies
    }

    /// When every other region had this version or a later one, and no lease on an earlier one.
    fn merged_at(&self, winner: &Change) -> Duration {
        let later = self.evidence.reference.received.range((self.key.clone(), winner.rank())..);
        let received =
            Vec::from_iter(later.take_while(|((key, _), _)| key == self.key).flat_map(|(_, received)| received));
        let arrival = |region: usize| {
            let times = received.iter().filter(|(at, _)| usize::from(at.0) == region).map(|(_, at)| *at + KEY_LEASE);
            times.min().unwrap_or(Duration::MAX)
        };
        self.evidence.regions.others(winner.region).into_iter().map(arrival).max().unwrap_or(Duration::MAX)
    }

    /// A region that has not learned of a forced failover may answer from what the former primary has. Its writes are among those
    /// of [`Self::failovers`].
    fn split_brain(&self) -> Vec<Anomaly> {
        let mut anomalies = Vec::new();
        for call in self.calls {
            let Some((ended, _)) = &call.ended else { continue };
            if self.evidence.is_split_brain(&self.lookup(call, ended.at), self.key) {
                let values = self.history.iter().filter(|change| change.by.at <= ended.at).map(value).chain([None]);
                anomalies.extend(values.map(|value| Anomaly::Stale { invoked: call.invoked, value }));
            }
        }
        anomalies
    }

    /// The lookup that a call made before `at`.
    fn lookup(&self, &Call { region, invoked, .. }: &Call, at: Duration) -> history::Call {
        let asked = Asked::Read { key: self.key.clone(), token: None, answer: None };
        history::Call { region, invoked, ended: Some(Moment { at, ..invoked }), asked }
    }
}

fn may_have_caused(call: &Call, change: &Change) -> bool {
    call.invoked.at <= change.by.at && call.ended.as_ref().is_none_or(|(ended, _)| change.by.at <= ended.at)
}

/// A version can appear only once it is written.
fn fork(change: &Change, from: Duration, until: Duration) -> Option<Anomaly> {
    let from = from.max(change.by.at);
    (from <= until).then(|| Anomaly::Fork { from, until, value: value(change) })
}

fn value(change: &Change) -> Option<i64> {
    std::str::from_utf8(change.record.fields()?.get(b"")?).ok()?.parse().ok().filter(|_| change.lives())
}
