//! A circuit breaker for each other region. While it is open, requests fail at once, except for periodic probes.

use parking_lot::Mutex;
use sojourn_core::RegionId;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// How often one request may test whether a silent region answers again.
const PROBE_EVERY: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct CircuitBreaker(Mutex<BTreeMap<RegionId, RegionHealth>>);

/// What is known about whether a region answers.
#[derive(Clone, Copy, Default)]
struct RegionHealth {
    /// When it last answered.
    answered: Option<Instant>,
    /// When the region was found silent, or when a request last tested it since then. None while the region counts as
    /// reachable.
    awaited: Option<Instant>,
}

impl CircuitBreaker {
    /// Lets a request that comes at `now` call the region and wait, or not. Returns whether it may.
    pub fn admit(&self, region: RegionId, now: Instant) -> bool {
        match self.0.lock().get_mut(&region).and_then(|heard| heard.awaited.as_mut()) {
            Some(awaited) if now.duration_since(*awaited) < PROBE_EVERY => false,
            Some(awaited) => {
                *awaited = now;
                true
            }
            None => true,
        }
    }

    /// Whether a region was found silent, and has not answered since.
    pub fn is_open(&self, region: RegionId) -> bool {
        self.0.lock().get(&region).is_some_and(|heard| heard.awaited.is_some())
    }

    /// A request has called all nodes of a region since `began` and has no answer at `now`. The region counts as
    /// silent unless it has answered another request meanwhile.
    pub fn record_failure(&self, region: RegionId, began: Instant, now: Instant) {
        let mut regions = self.0.lock();
        let heard = regions.entry(region).or_default();
        if heard.answered.is_none_or(|answered| answered < began) {
            heard.awaited.get_or_insert(now);
        }
    }

    /// A node of the region has answered at `now`.
    pub fn record_success(&self, region: RegionId, now: Instant) {
        self.0.lock().insert(region, RegionHealth { answered: Some(now), awaited: None });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EU: RegionId = RegionId(1);

    #[test]
    fn who_comes_while_a_region_answers_nobody_is_told_at_once_but_for_one_now_and_then() {
        let (silence, zero) = (CircuitBreaker::default(), Instant::now());
        let at = |ms: u64| zero + Duration::from_millis(ms);
        assert!(silence.admit(EU, at(0)));
        silence.record_failure(EU, at(0), at(2_000));
        assert!(!silence.admit(EU, at(2_100)));
        assert!(silence.admit(RegionId(2), at(2_100)), "another region");
        assert!(silence.admit(EU, at(3_000)), "one finds out");
        assert!(!silence.admit(EU, at(3_001)), "the next does not");
        silence.record_success(EU, at(3_200));
        assert!(silence.admit(EU, at(3_201)) && silence.admit(EU, at(3_202)));
        silence.record_failure(EU, at(2_500), at(4_500));
        assert!(silence.admit(EU, at(4_501)), "it has answered somebody since");
    }
}
