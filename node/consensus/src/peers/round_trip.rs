//! Estimates the round trip of a link. Pure: time is an argument.
//!
//! Answers that a lost packet, a partition or a pause has held back are followed by a fast one. So only the fastest answer of each
//! short interval counts.

use std::time::Duration;
use tokio::time::Instant;

/// The round trip of a link that has not answered yet.
const UNMEASURED: Duration = Duration::from_millis(600);

const INTERVAL: Duration = Duration::from_millis(600);

/// A smaller rise is jitter.
const JITTER: Duration = Duration::from_millis(100);

/// Requests that have crossed a slow link still need their time after it has recovered.
const PEAK_REMEMBERED: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default)]
pub struct RoundTrip {
    /// The start of the current interval, and its fastest answer.
    current: Option<(Instant, Duration)>,
    previous: Option<Duration>,
    /// The slowest recent interval.
    peak: Option<(Instant, Duration)>,
}

impl RoundTrip {
    /// Adds a sample. Returns whether it is a rise that another sample should confirm at once.
    pub fn note(&mut self, took: Duration, now: Instant) -> bool {
        if let Some((_, fastest)) = self.current.as_mut().filter(|(began, _)| now < *began + INTERVAL) {
            *fastest = took.min(*fastest);
            return false;
        }
        let Some((began, fastest)) = self.current.replace((now, took)) else { return true };
        self.previous = Some(fastest);
        if self.peak.is_none_or(|(at, peak)| fastest >= peak * 7 / 8 || at + PEAK_REMEMBERED <= now) {
            self.peak = Some((began, fastest));
        }
        took > fastest * 5 / 4 + JITTER
    }

    /// The usual round trip. One interval can only double it.
    pub fn usual(&self) -> Duration {
        match (self.current, self.previous) {
            (None, _) => UNMEASURED,
            (Some((_, current)), None) => current.min(2 * UNMEASURED),
            (Some((_, current)), Some(previous)) => current.min(2 * (previous + JITTER)),
        }
    }

    /// The longest round trip of the last seconds.
    pub fn peak(&self, now: Instant) -> Duration {
        let recent = self.current.into_iter().chain(self.peak).filter(|(at, _)| now < *at + PEAK_REMEMBERED);
        recent.map(|(_, took)| took).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The usual and the peak round trip after these answers, each with the pause that follows it.
    fn after(answers: &[(u64, u64)]) -> (u128, u128) {
        let (mut round_trip, mut now) = (RoundTrip::default(), Instant::now());
        for &(took_ms, pause_ms) in [(160, 1_000)].iter().chain(answers) {
            round_trip.note(Duration::from_millis(took_ms), now);
            now += Duration::from_millis(pause_ms);
        }
        (round_trip.usual().as_millis(), round_trip.peak(now).as_millis())
    }

    #[test]
    fn a_slower_link_raises_the_estimate_but_a_partition_does_not() {
        assert_eq!(after(&[(800, 0)]), (520, 800));
        assert_eq!(after(&[(800, 800), (800, 0)]), (800, 800));
        assert_eq!(after(&[(4_000, 310), (160, 0)]), (160, 160), "the answer was held back");
        assert_eq!(after(&[(800, 950), (160, 5_000)]), (160, 800), "earlier requests are still running");
        assert_eq!(after(&[(800, 950), (160, 9_500)]), (160, 160));
    }
}
