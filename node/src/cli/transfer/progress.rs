//! A line on the terminal that says how far a long run is.

use super::QuietArgs;
use crate::cli::output::{OVERWRITE, counted};
use sojourn_gateway::notation::about;
use std::{
    io::{IsTerminal, stderr},
    time::{Duration, Instant},
};

/// How often the line changes.
const EVERY: Duration = Duration::from_millis(200);

/// The progress of a run.
#[derive(Debug)]
pub struct Progress {
    quiet: QuietArgs,
    is_shown: bool,
    began: Instant,
    shown_at: Instant,
    sessions: u64,
}

impl Progress {
    /// Begins now. Shows nothing unless standard error is a terminal.
    pub fn new(quiet: QuietArgs) -> Self {
        let now = Instant::now();
        Self { quiet, is_shown: stderr().is_terminal(), began: now, shown_at: now, sessions: 0 }
    }

    /// Counts sessions. `share` is how much of the whole run is done, from 0 to 1, if that is known.
    pub fn add(&mut self, sessions: u64, share: Option<f64>) {
        self.sessions += sessions;
        if self.is_shown && self.shown_at.elapsed() >= EVERY {
            self.shown_at = Instant::now();
            self.quiet.say(&format!("{OVERWRITE}{}", line(self.sessions, self.began.elapsed(), share)));
        }
    }

    /// Removes the line, and returns how long the run took and the rate of the `sessions` that it reports.
    pub fn finish(&self, sessions: u64) -> String {
        if self.is_shown {
            self.quiet.say(OVERWRITE);
        }
        let took = self.began.elapsed();
        format!("in {:.1} s ({}/s)", took.as_secs_f64(), rate(sessions, took))
    }
}

fn rate(sessions: u64, took: Duration) -> u64 {
    (sessions as f64 / took.as_secs_f64().max(1e-3)) as u64
}

fn line(sessions: u64, took: Duration, share: Option<f64>) -> String {
    let left = share.filter(|share| *share > 0.0).map(|share| {
        let left_s = took.as_secs_f64() * (1.0 - share.min(1.0)) / share;
        format!(", {:.0}%, about {} left", 100.0 * share.min(1.0), about(1_000 * left_s.ceil() as u64))
    });
    format!("{}, {}/s{}", counted(sessions, "session"), rate(sessions, took), left.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_says_what_is_left() {
        let took = Duration::from_secs(30);
        assert_eq!(line(6_000, took, Some(0.25)), "6000 sessions, 200/s, 25%, about 1m30s left");
        assert_eq!(line(0, Duration::ZERO, None), "0 sessions, 0/s");
        assert_eq!(line(60, took, Some(1.5)), "60 sessions, 2/s, 100%, about 0 left");
    }
}
