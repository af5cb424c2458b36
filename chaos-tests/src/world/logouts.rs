//! Scenarios that try to undo logouts. They need what the drills lack: users who retry, and concurrent requests for one session.

use super::Plan;
use crate::{
    scenario::{Behaviour, Checks, Fault, Scenario, Stage, Step, Users, recover},
    sites::configure,
};
use anyhow::anyhow;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use sojourn_test_kit::{cluster::Cluster, workload::Options};
use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread::{scope, sleep},
    time::Duration,
};

/// Per region.
const ROAMING_USERS: usize = 21;
const RACING_USERS: usize = 32;

/// Users give up after a second and retry in another region. So a login may still be on its way through the frozen region long after
/// its session was destroyed, and must not be applied when the region goes on.
pub(super) fn freezes(plan: &Plan) -> Scenario {
    let options = Options { timeout: Duration::from_secs(1), fails_fast: false, ..Options::default() };
    let steps = |round| [Fault::Freeze.step(round % 3), Step::new("it goes on", |stage| recover(&mut stage.cluster))];
    Scenario {
        cluster: plan.cluster(),
        // No logout may be lost with the frozen region.
        setup: vec![Step::new("ack = geo", |stage| configure(&stage.cluster, &[("ack", "geo"), ("reads", "home")]))],
        users: Some(Users { per_region: ROAMING_USERS, behaviour: Behaviour::Roam, options, saves_per_step: 6 }),
        steps: (0..plan.losses).flat_map(steps).collect(),
        undone_logouts: Some("destroyed sessions that came back with a region that was frozen"),
        checks: Checks::Logouts,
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
    let options = Options { fails_fast: false, ..Options::default() };
    Scenario {
        cluster: plan.cluster(),
        users: Some(Users { per_region: RACING_USERS, behaviour: Behaviour::Race, options, saves_per_step: 1 }),
        steps: vec![Step::new("links are cut and healed", race)],
        undone_logouts: Some("destroyed sessions that came back"),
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
