//! Runs the controllers of one node.

use super::{Controller, ControllerHealth, Next, Schedule};
use futures::future::join;
use parking_lot::Mutex;
use sojourn_storage::env::{end_of_pause, spawn};
use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, Ordering},
};
use tokio::{
    task::AbortHandle,
    time::{sleep, timeout, timeout_at},
};

/// Owns the tasks of a node's controllers. Dropping it cancels them.
pub struct Supervisor {
    is_coordinator: Box<dyn Fn() -> bool + Send + Sync>,
    /// `None` after the shutdown.
    tasks: Mutex<Option<Vec<AbortHandle>>>,
    health: Mutex<Vec<Weak<Mutex<ControllerHealth>>>>,
}

/// Starts controllers that stop together. Cheap to clone.
#[derive(Clone)]
pub struct ControllerGroup {
    supervisor: Weak<Supervisor>,
    is_stopped: Arc<AtomicBool>,
}

impl Supervisor {
    pub(crate) fn new(is_coordinator: impl Fn() -> bool + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            is_coordinator: Box::new(is_coordinator),
            tasks: Mutex::new(Some(Vec::new())),
            health: Mutex::default(),
        })
    }

    /// A new group.
    pub fn group(self: &Arc<Self>) -> ControllerGroup {
        ControllerGroup { supervisor: Arc::downgrade(self), is_stopped: Arc::default() }
    }

    /// The health of all running controllers.
    pub fn health(&self) -> Vec<ControllerHealth> {
        self.health.lock().iter().filter_map(Weak::upgrade).map(|health| health.lock().clone()).collect()
    }

    /// Cancels all controllers, also in the middle of a step.
    pub(crate) fn shut_down(&self) {
        let tasks = self.tasks.lock().take();
        tasks.iter().flatten().for_each(AbortHandle::abort);
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.shut_down();
    }
}

impl ControllerGroup {
    /// Runs a controller in a task of its own.
    pub fn spawn(&self, controller: impl Controller) {
        self.spawn_task(self.clone().run(controller));
    }

    /// Runs two controllers that share state concurrently in one task. When both are due, `first` goes first.
    pub fn spawn_pair(&self, first: impl Controller, second: impl Controller) {
        let both = join(self.clone().run(first), self.clone().run(second));
        self.spawn_task(async {
            both.await;
        });
    }

    /// Lets running steps finish, and begins no more.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// Whether [`Self::stop`] was called.
    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    fn spawn_task(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(supervisor) = self.supervisor.upgrade()
            && let Some(tasks) = &mut *supervisor.tasks.lock()
        {
            tasks.retain(|task| !task.is_finished());
            tasks.push(spawn(task).abort_handle());
        }
    }

    fn track(&self, health: ControllerHealth) -> Arc<Mutex<ControllerHealth>> {
        let health = Arc::new(Mutex::new(health));
        if let Some(supervisor) = self.supervisor.upgrade() {
            let mut all = supervisor.health.lock();
            all.retain(|health| health.strong_count() > 0);
            all.push(Arc::downgrade(&health));
        }
        health
    }

    fn runs_here(&self, schedule: Schedule) -> bool {
        !schedule.needs_coordinator || self.supervisor.upgrade().is_some_and(|it| (it.is_coordinator)())
    }

    async fn run<C: Controller>(self, mut controller: C) {
        let schedule = controller.schedule();
        let health = self.track(ControllerHealth::new(C::NAME, schedule.stuck_after));
        controller.start().await;
        let mut next = if schedule.is_delayed { Next::Scheduled } else { Next::Now };
        loop {
            match (next, schedule.pause) {
                (Next::Done, _) => return,
                (Next::Now, _) => {}
                (Next::Scheduled, Some(pause)) => {
                    let _woken = timeout_at(end_of_pause(pause), controller.wake()).await;
                }
                (Next::Within(pause), _) => {
                    let _woken = timeout(pause, controller.wake()).await;
                }
                (Next::WhenWoken, _) | (Next::Scheduled, None) => controller.wake().await,
            }
            if self.is_stopped() {
                return;
            }
            health.lock().begin_step();
            let result = if self.runs_here(schedule) { controller.step().await } else { Ok(controller.stand_by()) };
            let reason = result.as_ref().err().map(|error| error.reason.as_str());
            if health.lock().end_step(reason)
                && let Some(reason) = reason
            {
                controller.on_new_error(reason);
            }
            next = match (result, schedule.backoff) {
                (Ok(next), _) => next,
                (Err(error), None) => error.next,
                (Err(_), Some(backoff)) => {
                    sleep(backoff).await;
                    Next::Now
                }
            };
        }
    }
}
