//! Decides when the coordinator plans its region's failover duties again.

use super::{
    background::BackgroundDuties,
    driver::{Driver, Round},
};
use crate::{
    control::{WorldWatch, undone::Undone},
    controller::{Controller, Next, Schedule, StepError, StepResult},
};
use sojourn_core::control::ControlState;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// How often a node checks whether it has become leader of its region's system group.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The pause before a failed duty is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// The pause before the next plan after something was done, so that the resulting control state can arrive.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// How often the shards are asked for reports when nothing seems to be left to do.
const IDLE_EVERY: Duration = Duration::from_secs(5);

/// The failover controller.
pub(crate) struct Failover {
    driver: Arc<Driver>,
    world: WorldWatch,
    /// When to plan next, or `None` for at once.
    due: Option<Instant>,
    background: BackgroundDuties<'static, Undone>,
    /// The version of the residency rules under which the background duties began.
    rule: u64,
    /// Why the last plan, or a background duty since the plan before it, has failed.
    failure: Option<StepError>,
    background_failure: Option<StepError>,
}

impl Failover {
    pub fn new(driver: Arc<Driver>) -> Self {
        let world = WorldWatch::new(&driver.control);
        Self {
            driver,
            world,
            due: None,
            background: BackgroundDuties::default(),
            rule: 0,
            failure: None,
            background_failure: None,
        }
    }

    async fn plan(&mut self, known: &Arc<ControlState>) {
        // A copy that began under another rule of residency may lack sessions, and must not end after the new one is logged.
        if std::mem::replace(&mut self.rule, known.residency.version) != self.rule {
            self.background = BackgroundDuties::default();
        }
        let (round, ended) = self.background.beside(self.driver.round(known)).await;
        let pause = match round {
            // The plan may contain duties that have ended since: plan again before starting them.
            Ok(_) if !ended.is_empty() => Ok(LOOK_AGAIN_AFTER),
            Ok(Round { background: wanted, shards, has_only_promised, done }) => {
                self.background.replace_with(wanted, |duty| self.driver.begin(duty, known, &shards));
                let soon = if has_only_promised { Duration::from_millis(1) } else { LOOK_AGAIN_AFTER };
                done.map(|any| if any { soon } else { IDLE_EVERY })
            }
            Err(error) => {
                tracing::debug!(reason = %error, "failover controller is blocked; will retry");
                Err(error)
            }
        };
        let pause = ended.into_iter().try_for_each(|(_, ended)| ended).and(pause);
        self.due = Some(Instant::now() + *pause.as_ref().unwrap_or(&RETRY_AFTER));
        self.failure = pause.err().map(StepError::from).or(self.background_failure.take());
    }
}

impl Controller for Failover {
    const NAME: &'static str = "failover";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).on_coordinator()
    }

    async fn wake(&mut self) {
        tokio::select! {
            biased;
            (_, ended) = self.background.next() => {
                let at = Instant::now() + if ended.is_ok() { LOOK_AGAIN_AFTER } else { RETRY_AFTER };
                self.due = Some(self.due.map_or(at, |due| due.min(at)));
                self.background_failure = ended.err().map(StepError::from).or(self.background_failure.take());
            }
            () = self.world.changed() => self.due = None,
        }
    }

    async fn step(&mut self) -> StepResult {
        let is_due = self.due.is_none_or(|at| at <= Instant::now());
        if let Some(known) = self.world.latest().filter(|_| is_due) {
            self.plan(&known).await;
        }
        let pause = self.due.map_or(LOOK_EVERY, |at| at.saturating_duration_since(Instant::now()).min(LOOK_EVERY));
        self.failure.clone().map_or(Ok(Next::Within(pause)), |failure| Err(failure.retry_within(pause)))
    }

    /// A node that becomes the coordinator makes a plan at once.
    fn stand_by(&mut self) -> Next {
        (self.due, self.background, self.failure, self.background_failure) = Default::default();
        Next::Scheduled
    }
}
