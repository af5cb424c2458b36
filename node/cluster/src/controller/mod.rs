//! Background jobs. A [`Controller`] declares where it runs, what wakes it, and one step. The [`Supervisor`] owns the loop: it waits,
//! backs off, tracks health and shuts down.
//!
//! A panic is not caught. The server's panic hook aborts the process, and its peers take over.

mod health;
mod supervisor;
#[cfg(test)]
mod tests;

pub use health::{ControllerHealth, Unhealthy};
pub use supervisor::{ControllerGroup, Supervisor};

use std::{fmt::Display, future::pending, time::Duration};

/// A background job and its state.
pub trait Controller: Send + 'static {
    /// Its name in metrics and findings.
    const NAME: &'static str;

    /// Where and when it runs. Read once.
    fn schedule(&self) -> Schedule;

    /// Runs once, before anything else.
    fn start(&mut self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Completes on an event that ends a pause early. Cancelled when the pause is over.
    fn wake(&mut self) -> impl Future<Output = ()> + Send {
        pending()
    }

    /// Does the work that is due.
    fn step(&mut self) -> impl Future<Output = StepResult> + Send;

    /// Called in place of a step while this node is not where the controller runs.
    fn stand_by(&mut self) -> Next {
        Next::Scheduled
    }

    /// Called when a step fails for another reason than the one before it.
    fn on_new_error(&self, _reason: &str) {}
}

/// Where and when a controller runs.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Schedule {
    pause: Option<Duration>,
    backoff: Option<Duration>,
    is_delayed: bool,
    needs_coordinator: bool,
    stuck_after: Duration,
}

impl Schedule {
    /// On every node: at once, and then whenever it is woken.
    pub fn when_woken() -> Self {
        Self {
            pause: None,
            backoff: None,
            is_delayed: false,
            needs_coordinator: false,
            stuck_after: Duration::from_secs(10 * 60),
        }
    }

    /// The same, and `pause` after the previous step, up to 20 ms later or 100 ms earlier.
    pub fn every(pause: Duration) -> Self {
        Self { pause: Some(pause), ..Self::when_woken() }
    }

    /// Only on the leader of the region's system group.
    pub fn on_coordinator(self) -> Self {
        Self { needs_coordinator: true, ..self }
    }

    /// Pauses before the first step too.
    pub fn delayed(self) -> Self {
        Self { is_delayed: true, ..self }
    }

    /// Pauses for exactly this long after a failed step.
    pub fn backoff(self, pause: Duration) -> Self {
        Self { backoff: Some(pause), ..self }
    }

    /// For steps whose time grows with the data. They count as stuck after hours, not minutes.
    pub fn long_running(self) -> Self {
        Self { stuck_after: Duration::from_secs(6 * 60 * 60), ..self }
    }
}

/// When the next step runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// As the [`Schedule`] says.
    Scheduled,
    /// Without a pause.
    Now,
    /// After this pause, or when woken.
    Within(Duration),
    /// Only when woken.
    WhenWoken,
    /// Never: the job is finished.
    Done,
}

/// The result of a step.
pub type StepResult = Result<Next, StepError>;

/// Why a step failed. Operators see the reason in metrics, so it must not contain session ids or contents.
#[derive(Clone, Debug)]
pub struct StepError {
    reason: String,
    next: Next,
}

impl StepError {
    /// Chooses the time of the retry, for a controller without a fixed backoff.
    #[must_use]
    pub fn retry_within(self, pause: Duration) -> Self {
        Self { next: Next::Within(pause), ..self }
    }
}

impl<E: Display> From<E> for StepError {
    fn from(error: E) -> Self {
        Self { reason: error.to_string(), next: Next::Scheduled }
    }
}
