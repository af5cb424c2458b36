use super::*;
use parking_lot::Mutex;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Probe {
    steps: Mutex<Vec<Instant>>,
    errors: Mutex<Vec<String>>,
    event: Notify,
    fails: AtomicBool,
    hangs: AtomicBool,
    is_coordinator: AtomicBool,
}

struct Job(Arc<Probe>, Schedule);

impl Controller for Job {
    const NAME: &'static str = "job";

    fn schedule(&self) -> Schedule {
        self.1
    }

    async fn wake(&mut self) {
        self.0.event.notified().await;
    }

    async fn step(&mut self) -> StepResult {
        self.0.steps.lock().push(Instant::now());
        if self.0.hangs.load(Relaxed) {
            pending::<()>().await;
        }
        if self.0.fails.load(Relaxed) { Err("no quorum".into()) } else { Ok(Next::Scheduled) }
    }

    fn on_new_error(&self, reason: &str) {
        self.0.errors.lock().push(reason.to_owned());
    }
}

fn start(schedule: Schedule) -> (Arc<Supervisor>, ControllerGroup, Arc<Probe>) {
    let probe = Arc::new(Probe::default());
    let role = probe.clone();
    let supervisor = Supervisor::new(move || role.is_coordinator.load(Relaxed));
    let group = supervisor.group();
    group.spawn(Job(probe.clone(), schedule));
    (supervisor, group, probe)
}

#[tokio::test(start_paused = true)]
async fn an_event_ends_a_pause_but_not_a_backoff() {
    let began = Instant::now();
    let (_supervisor, group, probe) = start(Schedule::every(10 * SECOND).delayed().backoff(3 * SECOND));
    for (seconds, fails) in [(12, true), (1, false)] {
        sleep(seconds * SECOND).await;
        probe.fails.store(fails, Relaxed);
        probe.event.notify_waiters();
    }
    sleep(13 * SECOND).await;
    group.stop();
    sleep(60 * SECOND).await;
    assert_eq!(
        Vec::from_iter(probe.steps.lock().iter().map(|at| (*at - began + SECOND / 10).as_secs())),
        [10, 12, 15, 25]
    );
}

#[tokio::test(start_paused = true)]
async fn lasting_failures_are_reported_only_while_the_controller_runs_here() {
    let (supervisor, _, probe) = start(Schedule::every(7 * SECOND).on_coordinator());
    probe.fails.store(true, Relaxed);
    for (is_coordinator, seconds, is_failing) in
        [(false, 701, false), (true, 500, false), (true, 200, true), (false, 10, false)]
    {
        probe.is_coordinator.store(is_coordinator, Relaxed);
        sleep(seconds * SECOND).await;
        let health = &supervisor.health()[0];
        assert_eq!(matches!(health.unhealthy(), Some(Unhealthy::Failing(_))), is_failing);
        assert_eq!(health.last_error.as_deref(), is_coordinator.then_some("no quorum"));
    }
    assert_eq!(*probe.errors.lock(), ["no quorum"]);
}

#[tokio::test(start_paused = true)]
async fn a_stuck_step_is_reported_and_ends_with_its_supervisor() {
    let (supervisor, _, probe) = start(Schedule::every(SECOND));
    probe.hangs.store(true, Relaxed);
    sleep(601 * SECOND).await;
    assert_eq!(supervisor.health()[0].unhealthy(), Some(Unhealthy::Stuck(601 * SECOND)));
    drop(supervisor);
    sleep(SECOND).await;
    assert_eq!(Arc::strong_count(&probe), 1);
}
