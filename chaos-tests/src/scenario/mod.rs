//! One runner for the scenarios on the loopback. A [`Scenario`] is a row of cluster, users, steps and checks.
//!
//! The commands `migrate`, `overload`, `scale`, `sites`, `upgrade`, `users` and `world` only turn their flags into rows. A step is a
//! `fault`, an operation or a measurement. Its figures go into the `report`, with what the `users` saw meanwhile.

mod fault;
mod report;
mod users;

pub use fault::{Fault, recover, restart, wait_for_region};
pub use report::{Figure, Report};
pub use users::{Behaviour, Checks, Users};

use crate::figures::{save, tell};
use anyhow::Context;
use sojourn_test_kit::{
    cluster::{Cluster, Region, Spec},
    workload::{Counts, Workload},
};
use std::{
    io::{Write, stdout},
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

/// After this time a replica has what another region was told. The first releases read from replicas.
const REPLICATED_AFTER: Duration = Duration::from_secs(3);

/// What a step returns.
pub type Figures = anyhow::Result<Vec<Figure>>;

/// Reads a session by its key.
type Reader = Box<dyn FnMut(&Stage, &str) -> anyhow::Result<Option<String>>>;

/// A row. Each gets a new cluster.
#[derive(Default)]
pub struct Scenario {
    /// Its name in the report.
    pub name: String,
    /// It has no nodes if the steps start their own servers.
    pub cluster: Spec,
    /// Steps before the users arrive.
    pub setup: Vec<Step>,
    /// Who visits during the steps.
    pub users: Option<Users>,
    /// After each, all users have to get on.
    pub steps: Vec<Step>,
    /// What must not happen to the users.
    pub checks: Checks,
    /// The name of a figure with the undone logouts of all steps, if there is to be one.
    pub undone_logouts: Option<&'static str>,
    /// Where their sessions are read in the end; by default in every region.
    pub audit: Option<Reader>,
}

/// Something that happens to a cluster, or is measured on it.
pub struct Step {
    name: String,
    act: Box<dyn FnOnce(&mut Stage) -> Figures>,
}

/// A running scenario.
pub struct Stage {
    /// Those of each region, then any that a step has added. They end before the nodes do.
    pub users: Vec<Workload>,
    /// Its nodes.
    pub cluster: Cluster,
}

impl Scenario {
    /// One without users, whose only step measures.
    pub fn measuring(
        name: impl ToString,
        cluster: Spec,
        measure: impl FnOnce(&mut Stage) -> Figures + 'static,
    ) -> Self {
        Self { name: name.to_string(), cluster, steps: vec![Step::measure("", measure)], ..Self::default() }
    }
}

impl Step {
    /// One that returns figures.
    pub fn measure(name: impl ToString, act: impl FnOnce(&mut Stage) -> Figures + 'static) -> Self {
        Self { name: name.to_string(), act: Box::new(act) }
    }

    /// One that returns none.
    pub fn new(name: impl ToString, act: impl FnOnce(&mut Stage) -> anyhow::Result<()> + 'static) -> Self {
        Self::measure(name, |stage| act(stage).map(|()| Vec::new()))
    }
}

impl Stage {
    /// The first region.
    pub fn region(&mut self) -> &mut Region {
        &mut self.cluster.regions_mut()[0]
    }

    /// Waits until each user has saved so many more times, except in a region that is down.
    pub fn wait_for_saves(&self, saves: u64) -> anyhow::Result<()> {
        let is_down =
            |at: usize| self.cluster.regions().get(at).is_some_and(|region| region.resp_addresses().is_empty());
        let present = self.users.iter().enumerate().filter(|(at, _)| !is_down(*at));
        Workload::all_save(&Vec::from_iter(present.map(|(_, users)| users)), saves)
    }

    /// Stops the users, and reads all their sessions once more.
    fn audit(&mut self, mut reader: Option<Reader>) -> anyhow::Result<Counts> {
        self.users.iter().for_each(Workload::halt);
        self.users.iter().flat_map(Workload::errors).for_each(|error| tell(&format!("  a user saw: {error}")));
        if self.cluster.regions().len() > 1 {
            sleep(REPLICATED_AFTER);
        }
        std::mem::take(&mut self.users).into_iter().try_fold(Counts::default(), |sum, users| {
            Ok(sum.plus(match &mut reader {
                Some(read) => users.stop(|key| read(self, key))?,
                None => users.stop_in(self.cluster.regions())?,
            }))
        })
    }
}

/// Runs scenarios until one cannot be completed, and prints the report.
///
/// # Errors
/// A scenario cannot be completed, or fails a check.
pub fn run(scenarios: Vec<Scenario>) -> anyhow::Result<()> {
    measure(scenarios, None)?.check()
}

/// The same, but leaves the checks to the caller, and saves the report as `json`.
pub fn measure(scenarios: Vec<Scenario>, json: Option<&Path>) -> anyhow::Result<Report> {
    let mut report = Report::default();
    let played = scenarios.into_iter().try_for_each(|scenario| {
        let name = scenario.name.clone();
        report.begin(&name, &scenario.cluster);
        let mut stage = Stage { users: Vec::new(), cluster: Cluster::start(&scenario.cluster)? };
        play(scenario, &mut stage, &mut report).with_context(|| format!("{}{name}", stage.cluster.tails()))
    });
    write!(stdout(), "{report}")?;
    save(json, &serde_json::to_string_pretty(&report)?)?;
    played.map(|()| report)
}

fn play(scenario: Scenario, stage: &mut Stage, report: &mut Report) -> anyhow::Result<()> {
    let Scenario { name: scenario, setup, users, steps, checks, undone_logouts, audit, .. } = scenario;
    let mut all = Counts::default();
    let mut take = |Step { name, act }, stage: &mut Stage, users: Option<&Users>| {
        tell(format!("{scenario}: {name}").trim_end_matches([':', ' ']));
        let began = Instant::now();
        let mut figures = act(stage).with_context(|| name.clone())?;
        if let Some(users) = users {
            let ended = Instant::now();
            stage.wait_for_saves(users.saves_per_step).with_context(|| format!("after {name}"))?;
            figures.extend(users::latencies(&stage.users, began..ended));
            let counts = stage.users.iter().map(Workload::take_counts).fold(Counts::default(), Counts::plus);
            all = all.plus(counts);
            figures.extend(checks.judge(counts));
        }
        report.add(&name, figures);
        anyhow::Ok(())
    };
    setup.into_iter().try_for_each(|step| take(step, stage, None))?;
    if let Some(users) = &users {
        stage.users = users.start(&stage.cluster)?;
        stage.wait_for_saves(users.saves_per_step)?;
    }
    steps.into_iter().try_for_each(|step| take(step, stage, users.as_ref()))?;
    if users.is_some() {
        let counts = stage.audit(audit)?;
        report.add("all sessions are read", checks.judge(counts));
        let Counts { logouts, revived, .. } = all.plus(counts);
        let undone = undone_logouts.map(|what| Figure::never(format!("{what}, of {logouts}"), revived));
        report.add("", Vec::from_iter(undone));
    }
    Ok(())
}
