//! Lengthens the timeouts of requests while links between regions are slow, so that as many round trips fit into them as usual.

use parking_lot::Mutex;
use sojourn_core::RegionId;
use std::time::Duration;
use tokio::time::Instant;

/// The longest round trip for which timeouts apply as they are.
const USUAL_MAX: Duration = Duration::from_millis(320);

/// The longest one that they follow: a little more than is supported.
const FOLLOWED_MAX: Duration = Duration::from_millis(960);

/// A slow answer was only held back by a partition or a pause if a faster one follows within this time.
const CORRECTED_WITHIN: Duration = Duration::from_millis(600);

/// Requests that have crossed a slow link still need their time after it has recovered.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

/// The recent round trips that were longer than usual.
#[derive(Default)]
pub struct SlowLinks(Mutex<Vec<Sample>>);

struct Sample {
    region: RegionId,
    ended: Instant,
    round_trip: Duration,
}

impl SlowLinks {
    /// Records the round trip of a probe that has just been answered.
    pub(super) fn note(&self, region: RegionId, round_trip: Duration) {
        let (mut samples, now) = (self.0.lock(), Instant::now());
        samples.push(Sample { region, ended: now, round_trip });
        samples.retain_mut(|sample| {
            if sample.region == region && now - sample.ended < CORRECTED_WITHIN {
                sample.round_trip = sample.round_trip.min(round_trip);
            }
            sample.round_trip > USUAL_MAX && now - sample.ended < REMEMBERED_FOR
        });
    }

    /// A timeout in proportion to the slowest link.
    pub fn scale(&self, timeout: Duration) -> Duration {
        let (samples, now) = (self.0.lock(), Instant::now());
        let recent = samples.iter().filter(|sample| now - sample.ended < REMEMBERED_FOR);
        let slowest = recent.map(|sample| sample.round_trip.min(FOLLOWED_MAX)).max();
        slowest.map_or(timeout, |slowest| timeout.mul_f64(slowest.div_duration_f64(USUAL_MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The factor after these answers, each with its region, its round trip and the pause that follows.
    async fn factor(answers: &[(u16, u64, u64)]) -> f64 {
        let links = SlowLinks::default();
        for &(region, round_trip_ms, pause_ms) in answers {
            links.note(RegionId(region), Duration::from_millis(round_trip_ms));
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
        links.scale(Duration::from_secs(1)).as_secs_f64()
    }

    #[tokio::test(start_paused = true)]
    async fn timeouts_follow_the_slowest_link_but_not_a_partition() {
        assert_eq!(factor(&[(1, 160, 0)]).await, 1.0);
        assert_eq!(factor(&[(1, 800, 0), (2, 160, 0)]).await, 2.5);
        assert_eq!(factor(&[(1, 4_000, 0)]).await, 3.0);
        assert_eq!(factor(&[(1, 4_000, 310), (1, 160, 0)]).await, 1.0, "the answer was held back");
        assert_eq!(factor(&[(1, 800, 950), (1, 160, 5_000)]).await, 2.5, "earlier requests are still running");
        assert_eq!(factor(&[(1, 800, 10_000)]).await, 1.0);
    }
}
