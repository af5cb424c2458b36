//! Tracks whether a controller makes progress.

use std::time::Duration;
use tokio::time::Instant;

/// How long every step has to fail. Elections and failovers cause shorter series of failures.
const FAILING_AFTER: Duration = Duration::from_secs(10 * 60);

/// The health of one controller.
#[derive(Clone, Debug)]
pub struct ControllerHealth {
    /// See [`Controller::NAME`](super::Controller::NAME). Several instances may share a name.
    pub name: &'static str,
    /// The reason of the last step, if that failed.
    pub last_error: Option<String>,
    failing_since: Option<Instant>,
    step_began: Option<Instant>,
    stuck_after: Duration,
}

/// Why a controller needs attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unhealthy {
    /// Every step has failed for this long.
    Failing(Duration),
    /// One step has been running for this long.
    Stuck(Duration),
}

impl ControllerHealth {
    pub(super) fn new(name: &'static str, stuck_after: Duration) -> Self {
        Self { name, last_error: None, failing_since: None, step_began: None, stuck_after }
    }

    /// For how long every step has failed; zero after a success.
    pub fn failing_for(&self) -> Duration {
        self.failing_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// For how long the current step has been running; zero between steps.
    pub fn running_for(&self) -> Duration {
        self.step_began.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// What is wrong, if anything.
    pub fn unhealthy(&self) -> Option<Unhealthy> {
        let (running, failing) = (self.running_for(), self.failing_for());
        if running >= self.stuck_after {
            return Some(Unhealthy::Stuck(running));
        }
        // A long step may be the one that succeeds.
        (failing.saturating_sub(running) >= FAILING_AFTER).then_some(Unhealthy::Failing(failing))
    }

    pub(super) fn begin_step(&mut self) {
        self.step_began = Some(Instant::now());
    }

    /// Returns whether the step ended differently from the one before.
    pub(super) fn end_step(&mut self, error: Option<&str>) -> bool {
        let has_changed = self.last_error.as_deref() != error;
        self.step_began = None;
        self.failing_since = error.map(|_| self.failing_since.unwrap_or_else(Instant::now));
        self.last_error = error.map(str::to_owned);
        has_changed
    }
}
