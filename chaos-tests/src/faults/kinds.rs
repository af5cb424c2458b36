//! The faults, and the planned moves.

use super::{NODES, REGIONS, Stage};
use crate::figures::tell;
use anyhow::ensure;
use rand::Rng;
use rustix::process::Signal;
use serde::Serialize;
use sojourn_admin::api::{DrainRegion, FailBack, FailOver, MoveSession, Transfer};
use sojourn_test_kit::{
    Request,
    client::{
        admin::{self, AGREED_MAX},
        resp::Reply,
    },
    cluster::Region,
    until_done,
};
use std::time::{Duration, Instant};

/// How long a link is cut, in seconds: longer than a lease.
const CUT_S: u64 = 12;

/// Where a fault happens.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub region: usize,
    /// Another region.
    pub other: usize,
    pub node: usize,
}

impl Place {
    pub fn draw(random: &mut impl Rng) -> Self {
        let region = random.random_range(0..REGIONS);
        Self {
            region,
            other: (region + random.random_range(1..REGIONS)) % REGIONS,
            node: random.random_range(0..NODES),
        }
    }
}

/// Brings a fault about and ends it, in steps that are noted under a name.
pub(super) type Happens = fn(&mut Stage, &'static str, Place) -> anyhow::Result<()>;

pub(super) const ALL: &[(&str, Happens)] = &[
    ("nothing", |stage, name, _| stage.step(name, |stage| stage.lasts(2))),
    ("a link is cut for 12 s", |stage, name, at| stage.step(name, |stage| cut(stage, at, false))),
    ("a link is cut one way for 12 s", |stage, name, at| stage.step(name, |stage| cut(stage, at, true))),
    ("the connections of a link break", |stage, name, at| stage.step(name, |stage| break_connections(stage, at))),
    ("a node is killed", |stage, name, at| stage.step(name, |stage| restart(stage, at, Region::kill))),
    ("a node gets SIGTERM", |stage, name, at| stage.step(name, |stage| restart(stage, at, Region::shut_down))),
    ("a node gets SIGHUP", |stage, name, at| stage.step(name, |stage| hang_up(stage, at))),
    ("a node that nobody asks is frozen for 4 s", |stage, name, at| stage.step(name, |stage| freeze(stage, at))),
    ("a clock is an hour off for 4 s", |stage, name, at| stage.step(name, |stage| set_clock(stage, at))),
    ("100 MB are written at once", |stage, name, at| stage.step(name, |stage| flood(stage, at.region))),
    ("100 MB are written while a disk is full", fill_disk),
    ("a shard gets another leader", |stage, name, at| stage.step(name, |stage| transfer(stage, at))),
    ("sessions move to another region", |stage, name, at| stage.step(name, |stage| move_sessions(stage, at))),
    ("a region is drained for 5 s", |stage, name, at| stage.step(name, |stage| drain(stage, at))),
    ("`region failover` of a region that runs", fail_over_and_back),
];

fn cut(stage: &Stage, at: Place, one_way: bool) -> anyhow::Result<()> {
    let mut travellers = Vec::new();
    for (home, visited) in [(at.region, at.other), (at.other, at.region)] {
        let key = format!("relayed:{}:{home}", stage.report.steps());
        let connect = |region: usize| stage.world.regions()[region].first().connect();
        connect(home)?.until_answered(&[b"SET", key.as_bytes(), b"kept", b"EX", b"3600"])?;
        travellers.push((connect(visited)?, key));
    }
    stage.world.cut(at.region, at.other, one_way)?;
    let began = Instant::now();
    // Visitors retry, which would hide a request that is not relayed.
    while began.elapsed().as_secs() < CUT_S {
        std::thread::sleep(Duration::from_secs(1));
        for (traveller, key) in &mut travellers {
            let reply = traveller.say(&format!("SET {key} kept XX EX 3600"))?;
            ensure!(reply == Reply::Okay, "a write across the cut link got {reply:?}");
        }
    }
    stage.serves()?;
    stage.world.heal();
    stage.lasts(1)
}

fn break_connections(stage: &Stage, at: Place) -> anyhow::Result<()> {
    stage.world.break_connections(at.region, at.other)?;
    stage.world.break_connections(at.other, at.region)?;
    stage.lasts(1)
}

fn restart(stage: &mut Stage, at: Place, end: fn(&mut Region, usize) -> anyhow::Result<()>) -> anyhow::Result<()> {
    end(&mut stage.world.regions_mut()[at.region], at.node)?;
    stage.lasts(3)?;
    stage.world.regions_mut()[at.region].start_node(at.node)
}

fn hang_up(stage: &Stage, at: Place) -> anyhow::Result<()> {
    stage.world.regions()[at.region].nodes()[at.node].child()?.signal(Signal::HUP)?;
    stage.lasts(1)
}

fn freeze(stage: &Stage, at: Place) -> anyhow::Result<()> {
    let region = &stage.world.regions()[at.region];
    region.hold(NODES - 1)?;
    stage.lasts(4)?;
    region.release(NODES - 1)
}

fn set_clock(stage: &Stage, at: Place) -> anyhow::Result<()> {
    let node = &stage.world.regions()[at.region].nodes()[at.node];
    node.set_clock(if at.region < at.other { 3_600_000 } else { -3_600_000 })?;
    stage.lasts(4)?;
    node.set_clock(0)
}

fn flood(stage: &Stage, region: usize) -> anyhow::Result<()> {
    let mut client = stage.world.regions()[region].nodes()[0].connect()?;
    let mut value = vec![0_u8; 50_000];
    for number in 0..2_000 {
        rand::rng().fill(&mut value[..]);
        let key = format!("flood:{}:{number}", stage.report.steps());
        let reply = client.until_answered(&[b"SET", key.as_bytes(), &value, b"EX", b"20"])?;
        ensure!(reply == Reply::Okay, "{key} is not written: {reply:?}");
    }
    stage.serves()
}

fn fill_disk(stage: &mut Stage, name: &'static str, _: Place) -> anyhow::Result<()> {
    let Some(ballast) = stage.small_disk.as_ref().map(super::SmallDisk::fill).transpose()? else { return Ok(()) };
    stage.step(name, |stage| {
        flood(stage, REGIONS - 1)?;
        drop(ballast);
        // A node may end for a disk that fails it, and is started again then, as by systemd.
        let region = &mut stage.world.regions_mut()[REGIONS - 1];
        if region.is_running(NODES - 1) { Ok(()) } else { region.start_node(NODES - 1) }
    })
}

fn transfer(stage: &Stage, at: Place) -> anyhow::Result<()> {
    let region = &stage.world.regions()[at.region];
    let to = region.nodes()[at.node].name.clone();
    let groups = region.status()?.groups;
    let shard = groups.into_iter().find(|group| group.slots.is_some() && group.leader.as_ref() != Some(&to));
    shard.map_or(Ok(()), |shard| post(region, "/v1/groups/transfer", &Transfer { group: shard.group, to }))
}

fn move_sessions(stage: &Stage, at: Place) -> anyhow::Result<()> {
    let (region, to) = (&stage.world.regions()[at.region], stage.world.regions()[at.other].name());
    for id in stage.visitors[2 * at.region..][..2].iter().flat_map(super::Workload::sessions) {
        let json = serde_json::to_string(&MoveSession {
            namespace: "default".to_owned(),
            id,
            to: to.to_owned(),
            leave_area: false,
        })?;
        let request = Request { method: "POST", json: &json, timeout: AGREED_MAX, ..Request::get("/v1/sessions/move") };
        let answer = request.send(region.nodes()[at.node].http)?;
        // Its user may have logged out.
        if answer.status != 200 {
            tell(&format!("  not moved: {}", answer.body));
        }
    }
    Ok(())
}

fn drain(stage: &Stage, at: Place) -> anyhow::Result<()> {
    let region = &stage.world.regions()[at.region];
    let drain =
        |draining| post(region, "/v1/regions/drain", &DrainRegion { region: region.name().to_owned(), draining });
    drain(true)?;
    stage.lasts(5)?;
    drain(false)
}

fn fail_over_and_back(stage: &mut Stage, name: &'static str, at: Place) -> anyhow::Result<()> {
    let region = stage.world.regions()[at.region].name().to_owned();
    stage.step(name, |stage| {
        let failover = FailOver { region: region.clone(), force: false };
        post(&stage.world.regions()[at.other], "/v1/regions/failover", &failover)?;
        reaches(stage, at, &["open", "returning"])
    })?;
    stage.step("`region failback`", |stage| {
        post(&stage.world.regions()[at.other], "/v1/regions/failback", &FailBack { region, force: false })?;
        reaches(stage, at, &["serving"])
    })
}

/// Waits until a region is in one of these phases.
pub(super) fn reaches(stage: &Stage, at: Place, phases: &[&str]) -> anyhow::Result<()> {
    let regions = stage.world.regions();
    until_done("a handover to end", AGREED_MAX, || {
        std::thread::sleep(Duration::from_millis(250));
        let region = admin::region(regions[at.other].first().http, regions[at.region].name())?;
        ensure!(phases.contains(&&*region.phase), "{region:?}");
        Ok(())
    })
}

/// Asks until it is done: a move is refused while the one before has not ended.
pub(super) fn post(region: &Region, path: &str, body: &impl Serialize) -> anyhow::Result<()> {
    admin::insist(region.first().http, path, body)
}
