//! The health of the node's background jobs.

use super::maker::Maker;
use prometheus::Gauge;
use sojourn_cluster::controller::{ControllerHealth, Unhealthy};
use std::time::Duration;

/// The most characters of an error that a label holds.
const ERROR_CHARS_MAX: usize = 200;

pub(super) fn measure(make: &Maker<'_>, controllers: &[ControllerHealth]) -> prometheus::Result<()> {
    let help = "For how long every step of a background job has failed; 0 after a success.";
    let failing = make.numbers("controller_failing_seconds", &["controller"], help)?;
    let help = "For how long the current step of a background job has been running; 0 between steps.";
    let running = make.numbers("controller_step_seconds", &["controller"], help)?;
    let help =
        "For how long a background job has been failing or stuck, with its last error. Absent while it is healthy.";
    let unhealthy = make.numbers("controller_unhealthy_seconds", &["controller", "state", "error"], help)?;
    // Some controllers run once per region. The worst instance counts.
    let raise = |gauge: Gauge, time: Duration| gauge.set(gauge.get().max(time.as_secs_f64()));
    for health in controllers {
        raise(failing.with_label_values(&[health.name]), health.failing_for());
        raise(running.with_label_values(&[health.name]), health.running_for());
        let (state, time) = match health.unhealthy() {
            Some(Unhealthy::Failing(time)) => ("failing", time),
            Some(Unhealthy::Stuck(time)) => ("stuck", time),
            None => continue,
        };
        let error = String::from_iter(health.last_error.as_deref().unwrap_or_default().chars().take(ERROR_CHARS_MAX));
        raise(unhealthy.with_label_values(&[health.name, state, &error]), time);
    }
    Ok(())
}
