//! Estimates the round trip of one way from the answers to its probes. Times are in ms of the boot clock.

/// The round trip of a way that has not answered yet.
const UNMEASURED_MS: u64 = 600;

/// How much later than usual an answer may come, beside a quarter of the round trip.
const SLACK_MS: u64 = 200;

pub struct RoundTrip {
    /// The longest of the latest round trips.
    pub usual_ms: u64,
    /// When the last answer came.
    pub heard_ms: u64,
    /// How long that took, and the estimate before it.
    last_ms: u64,
    previous_ms: u64,
}

impl Default for RoundTrip {
    fn default() -> Self {
        Self { usual_ms: UNMEASURED_MS, heard_ms: 0, last_ms: 0, previous_ms: UNMEASURED_MS }
    }
}

impl RoundTrip {
    pub fn note(&mut self, sent_ms: u64, now_ms: u64) {
        let took_ms = now_ms.saturating_sub(sent_ms);
        // Answers that a cut has held back come in a burst. If they counted, the next cut would be noticed late.
        if sent_ms < self.heard_ms && took_ms + SLACK_MS < self.last_ms {
            self.usual_ms = self.previous_ms;
        } else {
            self.previous_ms = self.usual_ms;
            self.usual_ms = took_ms.clamp(self.usual_ms * 3 / 4, self.usual_ms * 2 + SLACK_MS);
        }
        (self.heard_ms, self.last_ms) = (now_ms, took_ms);
    }

    /// How soon a probe should be answered.
    pub fn timeout_ms(&self) -> u64 {
        self.usual_ms + self.usual_ms / 4 + SLACK_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slower_link_raises_the_estimate_but_a_brief_cut_does_not() {
        let after = |answers: [(u64, u64); 3]| {
            let mut round_trip = RoundTrip::default();
            answers.into_iter().for_each(|(sent_ms, now_ms)| round_trip.note(sent_ms, now_ms));
            round_trip.usual_ms
        };
        assert_eq!(after([(0, 500), (1_000, 2_200), (1_800, 3_000)]), 1_200);
        assert_eq!(after([(0, 500), (1_000, 3_000), (1_800, 3_000)]), 500);
    }
}
