//! Checks that users are served: three regions of three nodes, Redis clients that never retry, and up to two faults.
//!
//! `scenario` draws a run from its seed, `cluster` starts the nodes, `faults` injects the fault, and `workload` sends requests over a
//! `connection`. `contract` judges every reply, and `status` what operators are shown. Any finding fails the run.

mod changes;
mod cluster;
mod connection;
mod contract;
mod faults;
mod finding;
pub mod prove;
mod request;
mod scenario;
#[cfg(test)]
mod scripted;
mod status;
mod workload;

pub use scenario::Fault;

use crate::{Plan, Report, ledger::Ledger};
use cluster::Cluster;
use finding::Symptom;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, distr::uniform::SampleRange, rngs::StdRng};
use scenario::Scenario;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// How long a cluster may take to bootstrap.
const READY_WITHIN: Duration = Duration::from_secs(120);

/// One run, from the moment at which its cluster is ready.
struct Run {
    scenario: Scenario,
    cluster: Cluster,
    ledger: Ledger,
    began: Instant,
    rng: Mutex<StdRng>,
    changes: Mutex<changes::Changes>,
}

impl Run {
    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    async fn until(&self, time: Duration) {
        sleep_until(self.began + time).await;
    }

    fn random(&self, range: impl SampleRange<usize>) -> usize {
        self.rng.lock().random_range(range)
    }

    /// Waits for a random time in `range_ms`, and returns whether the workload goes on.
    async fn pause(&self, range_ms: impl SampleRange<usize>) -> bool {
        sleep(Duration::from_millis(self.random(range_ms) as u64)).await;
        self.now() < self.scenario.end()
    }

    /// Fails the run. Only the first of each kind is reported.
    fn report(&self, symptom: Symptom<'_>, details: String) {
        let now = self.now();
        self.ledger.note(format_args!("FINDING {symptom}: {details}"));
        let counter = format!("unexpected: {symptom}");
        if self.ledger.with(|book| book.coverage.times(&counter)) == 0 {
            self.ledger.violation("availability", format!("{symptom} at {now:.2?}: {details} ({})", self.scenario));
        }
        self.ledger.count(counter);
    }
}

/// Runs one plan on the calling thread's simulation.
pub async fn play(plan: &Plan) -> Report {
    let mut rng = StdRng::seed_from_u64(plan.seed);
    let scenario = Scenario::draw(plan.fault, &mut rng).with_variations(&mut rng);
    play_with(plan, scenario, rng, workload::run).await
}

async fn play_with(
    plan: &Plan,
    mut scenario: Scenario,
    mut rng: StdRng,
    workload: impl AsyncFnOnce(&Arc<Run>),
) -> Report {
    let ledger = Ledger::new(plan.print, String::new());
    let cluster = Cluster::start(plan, &scenario, &mut rng);
    let regions = cluster.regions.clone();
    if let Ok(control_leader) = timeout(READY_WITHIN, cluster.until_ready(&scenario, &mut rng)).await {
        if rng.random() || scenario.hits_control_leader {
            scenario.victim = control_leader;
        }
        scenario.control_leader = control_leader;
        ledger.note(format_args!("READY {scenario}"));
        ledger.count(format!("fault: {}", scenario.fault));
        let run = Arc::new(Run {
            scenario,
            cluster,
            ledger: ledger.clone(),
            began: Instant::now(),
            rng: rng.into(),
            changes: Mutex::default(),
        });
        futures::join!(
            faults::inject(&run),
            faults::inject_second(&run),
            changes::watch(&run),
            status::watch(&run),
            workload(&run)
        );
    } else {
        ledger.violation("progress", format!("the cluster is not ready after {READY_WITHIN:?} ({scenario})"));
    }
    Report::of_sites(plan, &ledger, &regions)
}
