//! Faults of whole regions and of the control group.
//!
//! A failover may lose the last writes, which the visitors' checker would report. So they pause while a region is lost, and two
//! clients in another region take their place: one must notice nothing, and the other measures the outage.

use super::{
    NODES, REGIONS, Stage,
    kinds::{Happens, Place, post, reaches},
};
use crate::figures::tell;
use anyhow::{Context, ensure};
use sojourn_admin::api::{FailBack, Regions};
use sojourn_test_kit::{
    client::{
        admin::{self, AGREED_MAX},
        resp::Reply,
    },
    cluster::Region,
    until_done, wait_until,
};
use std::{
    thread::{scope, sleep},
    time::{Duration, Instant},
};

pub(super) const ALL: &[(&str, Happens)] = &[
    ("the control leader is killed", |stage, name, _| without_failover(stage, name, kill_control_leader)),
    ("all links slow down to 400 ms for 10 s", |stage, name, _| without_failover(stage, name, slow_down)),
    ("a region is frozen for 2 s", |stage, name, at| without_failover(stage, name, |stage| pause(stage, at))),
    ("a region is lost: killed", |stage, name, at| lose(stage, name, at, Loss::Total, kill_all)),
    ("a region is lost: killed with the control leader", |stage, name, _| {
        let at = control_leader(stage)?;
        lose(stage, name, at, Loss::Total, kill_all)
    }),
    ("a region is lost: frozen", |stage, name, at| {
        lose(stage, name, at, Loss::Total, |stage, at| each_node(stage, at, Region::hold))
    }),
    ("a region is lost: partitioned", |stage, name, at| lose(stage, name, at, Loss::Total, partition)),
    ("a region is lost: no quorum", |stage, name, at| {
        lose(stage, name, at, Loss::Partial, |stage, at| kill(stage, at, NODES - 1))
    }),
    ("a region is lost: flapping", |stage, name, at| lose(stage, name, at, Loss::Partial, flap)),
    ("a region is lost twice", |stage, name, at| lose(stage, name, at, Loss::Total, kill_twice)),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    /// Requests have to wait for the successor.
    Total,
    /// The region still answers at times, so requests may fail.
    Partial,
}

fn status(stage: &Stage, at: usize) -> anyhow::Result<Regions> {
    admin::get(stage.world.regions()[at].first().http, "/v1/regions")
}

fn without_failover(
    stage: &mut Stage,
    name: &'static str,
    fault: impl FnOnce(&mut Stage) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let epochs =
        |stage: &Stage| status(stage, 0).map(|all| Vec::from_iter(all.regions.iter().map(|region| region.epoch)));
    let before = epochs(stage)?;
    stage.step(name, fault)?;
    ensure!(epochs(stage)? == before, "{name}: a region was failed over");
    Ok(())
}

fn control_leader(stage: &Stage) -> anyhow::Result<Place> {
    let leader = until_done("a control leader", AGREED_MAX, || status(stage, 0)?.control.context("no leader"))?.leader;
    let region =
        stage.world.regions().iter().position(|region| region.name() == leader.region).context("its region")?;
    Ok(Place { region, other: (region + 1) % REGIONS, node: usize::try_from(leader.node - 1)? })
}

fn kill_control_leader(stage: &mut Stage) -> anyhow::Result<()> {
    let Place { region, node, .. } = control_leader(stage)?;
    stage.world.regions_mut()[region].kill(node)?;
    stage.lasts(6)?;
    stage.world.regions_mut()[region].start_node(node)
}

fn slow_down(stage: &mut Stage) -> anyhow::Result<()> {
    stage.world.set_delay(Duration::from_millis(400));
    stage.lasts(10)?;
    stage.world.set_delay(stage.delay);
    stage.lasts(1)
}

fn pause(stage: &Stage, at: Place) -> anyhow::Result<()> {
    each_node(stage, at, Region::hold)?;
    sleep(Duration::from_secs(2));
    each_node(stage, at, Region::release)?;
    stage.lasts(3)
}

fn each_node(stage: &Stage, at: Place, act: fn(&Region, usize) -> anyhow::Result<()>) -> anyhow::Result<()> {
    (0..NODES).try_for_each(|node| act(&stage.world.regions()[at.region], node))
}

fn kill(stage: &mut Stage, at: Place, count: usize) -> anyhow::Result<()> {
    (0..count).try_for_each(|offset| stage.world.regions_mut()[at.region].kill((at.node + offset) % NODES))
}

fn kill_all(stage: &mut Stage, at: Place) -> anyhow::Result<()> {
    kill(stage, at, NODES)
}

fn partition(stage: &mut Stage, at: Place) -> anyhow::Result<()> {
    (1..REGIONS).try_for_each(|offset| stage.world.cut(at.region, (at.region + offset) % REGIONS, false))
}

/// Each partition is shorter than a lease.
fn flap(stage: &mut Stage, at: Place) -> anyhow::Result<()> {
    let began = Instant::now();
    while status(stage, at.other)?.regions[at.region].phase == "serving" {
        ensure!(began.elapsed() < 2 * AGREED_MAX, "the region is not failed over");
        partition(stage, at)?;
        sleep(Duration::from_secs(2));
        stage.world.heal();
        sleep(Duration::from_secs(1));
    }
    Ok(())
}

fn kill_twice(stage: &mut Stage, at: Place) -> anyhow::Result<()> {
    kill(stage, at, NODES)?;
    reaches(stage, at, &["open"])?;
    revive(stage, at)?;
    reaches(stage, at, &["returning"])?;
    kill(stage, at, NODES)?;
    reaches(stage, at, &["open"])
}

fn revive(stage: &mut Stage, at: Place) -> anyhow::Result<()> {
    stage.world.heal();
    let region = &mut stage.world.regions_mut()[at.region];
    (0..NODES).try_for_each(|node| if region.is_running(node) { region.release(node) } else { region.start_node(node) })
}

fn lose(
    stage: &mut Stage,
    name: &'static str,
    at: Place,
    loss: Loss,
    fault: fn(&mut Stage, Place) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    stage.visitors.iter().for_each(|visitors| visitors.suspend(true));
    let [near, far] = ["near", "far"].map(|key| format!("{key}:{}", stage.report.steps()));
    let connect = |region: usize| stage.world.regions()[region].first().connect();
    for (region, key) in [(at.other, &near), (at.region, &far)] {
        connect(region)?.until_answered(&[b"SET", key.as_bytes(), b"kept", b"EX", b"3600"])?;
    }
    let (mut bystander, mut traveller) = (connect(at.other)?, connect(at.other)?);
    // The last visits replicate, and their key leases end.
    sleep(Duration::from_secs(3));
    let outage = scope(|scope| {
        let failover = scope.spawn(|| {
            let began = Instant::now();
            fault(stage, at)?;
            let mut save = || traveller.say(&format!("SET {far} kept XX EX 3600"));
            let first = save();
            if !matches!(first, Ok(Reply::Okay)) {
                ensure!(loss == Loss::Partial, "{name}: a request got {first:?} instead of waiting");
                wait_until("a session of the lost region to be writable", AGREED_MAX, || {
                    matches!(save(), Ok(Reply::Okay))
                })?;
            }
            anyhow::Ok(began.elapsed())
        });
        while !failover.is_finished() {
            let reply = bystander.say(&format!("SET {near} kept XX EX 3600"))?;
            ensure!(reply == Reply::Okay, "{name}: a user of another region got {reply:?}");
            sleep(Duration::from_millis(20));
        }
        failover.join().ok().context("the fault panicked")?
    })?;
    tell(&format!("  {name}: its sessions were writable again {} ms after the fault began", outage.as_millis()));
    revive(stage, at)?;
    // The hold-off grows with each failure of a region, so only the first automatic failback is waited for.
    if std::mem::replace(&mut stage.has_failed_back, true) {
        let region = stage.world.regions()[at.region].name().to_owned();
        post(&stage.world.regions()[at.other], "/v1/regions/failback", &FailBack { region, force: false })?;
    }
    let is_serving = || status(stage, at.other).is_ok_and(|all| all.regions[at.region].phase == "serving");
    wait_until("the failback", 3 * AGREED_MAX, is_serving)?;
    stage.visitors.iter().for_each(|visitors| visitors.suspend(false));
    stage.step(name, |_| Ok(()))
}
