//! Scenarios in which regions or links are lost. Those with the default settings are drills. The others need what drills lack:
//! `ack = geo`, users who retry, or concurrent requests for one session.

use super::Plan;
use crate::{
    figures::at,
    scenario::{Behaviour, Checks, Fault, Figure, Scenario, Stage, Step, Users, recover},
    sites::configure,
};
use anyhow::{anyhow, ensure};
use rand::{Rng, SeedableRng, rngs::SmallRng};
use serde_json::Value;
use sojourn_test_kit::{
    cluster::{Cluster, Spec},
    workload::Options,
};
use std::{
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread::{scope, sleep},
    time::Duration,
};

/// Per region.
const ROAMING_USERS: usize = 21;
const RACING_USERS: usize = 32;

/// How long a failover may take with the default lease.
const FAILOVER_S_MAX: f64 = 5.0;

/// Nothing that was acknowledged may be missing while a region is away, or when it is back.
pub(super) fn kills(plan: &Plan) -> Scenario {
    let faults = [Fault::PartitionAndKill, Fault::Kill].into_iter().cycle().take(plan.region_losses);
    Scenario { checks: Checks::Data, ..losing(plan, faults, Behaviour::RoamAndStay, Options::default()) }
}

/// Users give up after a second and retry in another region. So a login may still be on its way through the frozen region long after
/// its session was destroyed, and must not be applied when the region goes on.
pub(super) fn freezes(plan: &Plan) -> Scenario {
    let options = Options { timeout: Duration::from_secs(1), fails_fast: false, ..Options::default() };
    let faults = std::iter::repeat_n(Fault::Freeze, plan.losses);
    Scenario { checks: Checks::Logouts, ..losing(plan, faults, Behaviour::Roam, options) }
}

/// Each fault hits the next region.
fn losing(plan: &Plan, faults: impl Iterator<Item = Fault>, behaviour: Behaviour, options: Options) -> Scenario {
    let steps = |(round, fault): (usize, Fault)| {
        [fault.step(round % 3), Step::new("it returns", |stage| recover(&mut stage.cluster))]
    };
    Scenario {
        // All shards have sessions, so that each has unreplicated writes of its own.
        cluster: plan.cluster().set("region.spread", Spec::default().shards),
        setup: vec![Step::new("ack = geo", |stage| configure(&stage.cluster, &[("ack", "geo"), ("reads", "home")]))],
        users: Some(Users { per_region: ROAMING_USERS, behaviour, options, saves_per_step: 6 }),
        steps: faults.enumerate().flat_map(steps).collect(),
        ..Scenario::default()
    }
}

/// No save or touch may bring a session back, whenever it was sent.
pub(super) fn races(plan: &Plan) -> Scenario {
    let rounds = plan.destroys.div_ceil(3 * RACING_USERS as u64);
    let race = move |stage: &mut Stage| {
        let (stop, cluster) = (AtomicBool::new(false), &stage.cluster);
        scope(|scope| {
            let cutting = scope.spawn(|| cut_and_heal(cluster, &stop));
            // In parts, each of which has to end in time.
            let raced = (0..rounds).step_by(20).try_for_each(|done| stage.wait_for_saves((rounds - done).min(20)));
            stop.store(true, Relaxed);
            cutting.join().map_err(|_| anyhow!("the thread that cuts links panicked"))?.and(raced)
        })
    };
    let options = Options::default();
    Scenario {
        cluster: plan.cluster(),
        users: Some(Users { per_region: RACING_USERS, behaviour: Behaviour::Race, options, saves_per_step: 1 }),
        steps: vec![Step::new("links are cut and healed", race)],
        checks: Checks::Logouts,
        ..Scenario::default()
    }
}

fn cut_and_heal(cluster: &Cluster, stop: &AtomicBool) -> anyhow::Result<()> {
    let mut random = SmallRng::seed_from_u64(7);
    while !stop.load(Relaxed) {
        let from = random.random_range(0..3);
        cluster.cut(from, (from + random.random_range(1..3)) % 3, random.random())?;
        // One in eight is so long that connections break and streams start again.
        let is_long = random.random_ratio(1, 8);
        sleep(Duration::from_millis(if is_long { 4_000 } else { random.random_range(50..800) }));
        cluster.heal();
        sleep(Duration::from_millis(random.random_range(50..500)));
    }
    Ok(())
}

/// Runs so many of these drills, in turn. They get a process of their own, since they never leave their network namespaces.
pub(super) fn drills(plan: &Plan, rows: &[&str], count: usize) -> Scenario {
    let rows = Vec::from_iter(rows.iter().copied().cycle().take(count)).join(",");
    let delay_ms = plan.delay.as_millis().to_string();
    Scenario::measuring("", Spec { delays: plan.cluster().delays, ..Spec::without_nodes() }, move |_| {
        let json = tempfile::NamedTempFile::new()?;
        let mut drills = Command::new(std::env::current_exe()?);
        drills.args([
            "faults",
            "--row",
            &rows,
            "--delay-ms",
            &delay_ms,
            "--check",
            "undone-logout,lost-save,audit,recovery",
        ]);
        ensure!(drills.arg("--json").arg(json.path()).stdout(Stdio::null()).status()?.success(), "the drills failed");
        let report: Value = serde_json::from_reader(json)?;
        let entries =
            report["entries"].as_array().into_iter().flatten().filter(|entry| entry["is_superseded"] == false);
        let mut seconds = Vec::from_iter(entries.filter_map(|entry| entry["judgement"]["served_after_s"].as_f64()));
        let what = "a region is lost until its users are served elsewhere";
        Ok(vec![
            Figure::new(what, at(&mut seconds, 1.0), "s")
                .wanted(FAILOVER_S_MAX)
                .note(format!("the longest of {count}")),
        ])
    })
}
