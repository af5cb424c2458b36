//! What is done to the machines: drawn from the seed, overlapping, and taken back after a while.

use super::{
    boot::Death,
    clock::{Suspended, until},
    plan::Plan,
    seat::Seat,
    world::{End, World},
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sojourn_cluster::status::GroupName;
use sojourn_consensus::peers::simulated::Weather;
use sojourn_core::NodeId;
use sojourn_storage::env::{simulated::SyncDelay, tasks};
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A machine loses power.
    Crash,
    /// A process is killed.
    Kill,
    /// All machines lose power at once.
    PowerCut,
    /// All disks take long to sync, and amid that all machines lose power at once.
    Blackout,
    /// A process is stopped for a while, longer than an election takes.
    Stop,
    /// A node is cut off from all others.
    Isolate,
    /// A leader is cut off from all others for longer than an election takes, while clients still reach it.
    Depose,
    /// A node can send or receive only.
    OneWay,
    /// Two nodes cannot reach each other; others reach both.
    Pair,
    /// Frames are slow, lost and held back everywhere.
    Weather,
    /// A disk takes long to sync.
    SlowDisk,
    /// A sync fails.
    FailedSync,
    /// A disk is full.
    FullDisk,
    /// A wall clock jumps.
    ClockJump,
    /// A leader is asked to hand over.
    Transfer,
}

/// Every kind, as often as it is chosen.
const MIX: [Fault; 27] = {
    use Fault::*;
    [
        Crash, Crash, Crash, Kill, Kill, PowerCut, PowerCut, Blackout, Stop, Stop, Isolate, Isolate, Depose, Depose,
        OneWay, Pair, Weather, Weather, SlowDisk, SlowDisk, FailedSync, FailedSync, FullDisk, ClockJump, ClockJump,
        Transfer, Transfer,
    ]
};

/// Faults that have a machine as their object, whose role is counted.
pub const ON_ONE: [Fault; 11] = {
    use Fault::*;
    [Crash, Kill, Stop, Isolate, OneWay, Pair, SlowDisk, FailedSync, FullDisk, ClockJump, Transfer]
};

/// A region whose machines are off. Processes of theirs that end by themselves are started again.
pub fn set_up(plan: &Plan, seat: Seat, suspended: Suspended, rng: &mut StdRng) -> Arc<World> {
    let (deaths, dying) = mpsc::unbounded_channel();
    let world = Arc::new(World::new(plan, seat, suspended, rng, deaths));
    drop(tasks::spawn(restart_the_dead(world.clone(), dying, StdRng::seed_from_u64(rng.random()))));
    drop(tasks::spawn(watch_clocks(world.clone())));
    world
}

/// Starts processes again that ended by themselves, as an init system does.
async fn restart_the_dead(world: Arc<World>, mut dying: mpsc::UnboundedReceiver<Death>, mut rng: StdRng) {
    while let Some(death) = dying.recv().await {
        if world.is_current(death) {
            world.end(death.0, End::Process);
            world.ledger.count("processes that ended themselves");
            restart(&world, death.0, Duration::from_millis(rng.random_range(50..800)));
        }
    }
}

async fn watch_clocks(world: Arc<World>) {
    loop {
        world.observe_clocks();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The network and the disks on an ordinary day.
pub fn calm(world: &World) {
    world.network.heal();
    world.network.set_weather(fair());
    for number in 0..world.machines.len() {
        world.stop(number, false);
        world.disk(number).clear_faults();
        world.disk(number).set_sync_delay(Some(ordinary_syncs()));
    }
}

/// The network on an ordinary day.
fn fair() -> Weather {
    Weather { delay_us_min: 100, delay_us_max: 2_000, ..Weather::default() }
}

/// Syncs of a disk on an ordinary day.
fn ordinary_syncs() -> SyncDelay {
    syncs_take(200, 3_000)
}

/// Syncs that take from `low_us` to `high_us`.
fn syncs_take(low_us: u64, high_us: u64) -> SyncDelay {
    Arc::new(move |_| {
        let took_us = low_us + tasks::simulated_u64().unwrap_or(0) % (high_us - low_us);
        Box::pin(tokio::time::sleep(Duration::from_micros(took_us)))
    })
}

/// Does harm for as long as the plan says.
pub async fn run(world: Arc<World>, mut rng: StdRng) {
    let end = world.ledger.now() + world.plan.faults;
    match world.plan.stress {
        Some("acknowledge-before-sync" | "keep-torn-tail" | "applied-apart-from-data" | "purge-ahead-of-engine") => {
            return black_out_under_load(&world, end, &mut rng).await;
        }
        // A restart excuses a jump of the time, and other elections spoil the one that is scripted.
        Some("time-jumps-ahead" | "reads-confirmed-by-position") => return,
        _ => {}
    }
    while world.ledger.now() < end {
        let pause_ms_max = if world.plan.scene().is_some() { 3_000 } else { 1_500 };
        tokio::time::sleep(Duration::from_millis(rng.random_range(50..pause_ms_max))).await;
        let preferred = preferred(&world.plan).choose(&mut rng).filter(|_| rng.random_ratio(2, 3));
        let Some(fault) = preferred.or_else(|| MIX.choose(&mut rng)).copied() else { return };
        if fault == Fault::ClockJump && !world.plan.has_clock_jumps() {
            continue;
        }
        let mut machine = rng.random_range(0..world.machines.len());
        let mut lasts = Duration::from_millis(rng.random_range(20..2_500));
        if fault == Fault::Depose {
            lasts += Duration::from_millis(1_000);
            let leaders: Vec<usize> =
                (0..world.machines.len()).filter(|number| world.role(*number) == "leader").collect();
            machine = leaders.choose(&mut rng).copied().unwrap_or(machine);
        }
        if fault == Fault::ClockJump && world.plan.expects("wrong-clock-leads") {
            // If more clocks were wrong at once, nobody could know which are right.
            machine = 0;
        }
        let role = world.role(machine);
        world.ledger.note(format_args!("FAULT {fault:?} on node {machine} ({role}) for {lasts:?}"));
        world.ledger.count(format!("{fault:?}"));
        if ON_ONE.contains(&fault) {
            world.ledger.count(format!("{fault:?} of a {role}"));
        }
        bring_about(&world, fault, machine, lasts, &mut rng);
    }
}

/// The faults that bring out a planted bug.
fn preferred(plan: &Plan) -> &'static [Fault] {
    use Fault::{ClockJump, Crash, Depose, FailedSync, Kill, PowerCut, Transfer};
    match plan.stress {
        Some("go-on-after-failed-sync") => &[FailedSync, FailedSync, Crash, PowerCut],
        Some("expiry-by-local-clock") => &[ClockJump, Crash],
        Some("read-without-read-index") => &[Depose],
        Some("both-owners-after-adopt") => &[Kill, Depose, Transfer],
        Some("forget-requests-at-snapshot" | "feed-denies-gaps") => &[Kill, Crash, PowerCut, Transfer],
        _ => &[],
    }
}

/// Does one harm to a region, and takes it back when it has lasted.
pub fn bring_about(world: &Arc<World>, fault: Fault, machine: usize, lasts: Duration, rng: &mut StdRng) {
    let undo: Box<dyn FnOnce(&World) + Send> = match fault {
        Fault::Crash | Fault::Kill => {
            let how = if fault == Fault::Crash { End::Power } else { End::Process };
            world.end(machine, how);
            return restart(world, machine, lasts);
        }
        Fault::PowerCut => return restart_all(world, End::Power, lasts, rng),
        Fault::Blackout => {
            drop(tasks::spawn(black_out(world.clone(), lasts, StdRng::seed_from_u64(rng.random()))));
            return;
        }
        Fault::Stop => {
            world.stop(machine, true);
            Box::new(move |world| world.stop(machine, false))
        }
        Fault::Isolate | Fault::Depose | Fault::OneWay | Fault::Pair => cut(world, fault, machine, rng),
        Fault::Weather => {
            let weather = Weather {
                delay_us_min: 100,
                delay_us_max: rng.random_range(2_000..80_000),
                lose_one_in: rng.random_range(5..100),
                stall_one_in: rng.random_range(5..100),
            };
            world.network.set_weather(weather);
            Box::new(|world| world.network.set_weather(fair()))
        }
        Fault::SlowDisk => {
            world.disk(machine).set_sync_delay(Some(syncs_take(5_000, 400_000)));
            Box::new(move |world| world.disk(machine).set_sync_delay(Some(ordinary_syncs())))
        }
        Fault::FailedSync => {
            world.disk(machine).fail_sync(rng.random_range(1..4));
            return;
        }
        Fault::FullDisk => {
            let disk = world.disk(machine);
            disk.set_capacity_bytes(disk.used_bytes() + rng.random_range(0..60_000));
            Box::new(move |world| world.disk(machine).set_capacity_bytes(u64::MAX))
        }
        Fault::ClockJump => {
            let by_ms: i64 = *[-3_600_000, -30_000, -2_000, 1_500, 30_000, 3_600_000].choose(rng).unwrap_or(&1_000);
            world.machines[machine].clock.jump(by_ms);
            return;
        }
        Fault::Transfer => return transfer(world, machine, rng),
    };
    let world = world.clone();
    later(lasts, async move { undo(&world) });
}

/// Does something after a while, in a task of its own.
pub fn later(after: Duration, work: impl Future<Output = ()> + Send + 'static) {
    drop(tasks::spawn(async move {
        tokio::time::sleep(after).await;
        work.await;
    }));
}

/// Ends all nodes, and starts them again one by one after a while.
pub fn restart_all(world: &Arc<World>, how: End, lasts: Duration, rng: &mut StdRng) {
    for number in 0..world.machines.len() {
        world.end(number, how);
        restart(world, number, lasts + Duration::from_millis(rng.random_range(0..300)));
    }
}

/// What a quorum has written and not synced is lost; whoever acknowledged it must not have.
async fn black_out(world: Arc<World>, lasts: Duration, mut rng: StdRng) {
    let set = |delay: SyncDelay| {
        (0..world.machines.len()).for_each(|number| world.disk(number).set_sync_delay(Some(delay.clone())));
    };
    set(syncs_take(50_000, 800_000));
    tokio::time::sleep(Duration::from_millis(rng.random_range(50..500))).await;
    // Not after the heal.
    if world.ledger.now() < world.plan.faults {
        restart_all(&world, End::Power, lasts, &mut rng);
    }
    set(ordinary_syncs());
}

/// One blackout after another, each once the region serves again: an idle disk has nothing to lose.
async fn black_out_under_load(world: &Arc<World>, end: Duration, rng: &mut StdRng) {
    let is_over = || world.ledger.now() >= end;
    while !is_over() {
        until(20, || is_over() || world.shards().all(|shard| world.leader(shard).is_some())).await;
        tokio::time::sleep(Duration::from_millis(rng.random_range(200..700))).await;
        world.ledger.note(format_args!("FAULT {:?}", Fault::Blackout));
        black_out(world.clone(), Duration::ZERO, StdRng::seed_from_u64(rng.random())).await;
    }
}

/// All ways between some nodes and others, in both directions.
pub fn between(these: &[NodeId], those: &[NodeId]) -> Vec<(NodeId, NodeId)> {
    these.iter().flat_map(|here| those.iter().flat_map(move |there| [(*here, *there), (*there, *here)])).collect()
}

fn cut(world: &Arc<World>, fault: Fault, machine: usize, rng: &mut StdRng) -> Box<dyn FnOnce(&World) + Send> {
    let id = world.machines[machine].id;
    let others: Vec<_> = world.machines.iter().map(|machine| machine.id).filter(|other| *other != id).collect();
    let only_out = (fault == Fault::OneWay).then(|| rng.random::<bool>());
    let hit = if fault == Fault::Pair { others.choose(rng).into_iter().copied().collect() } else { others };
    let mut ways = between(&[id], &hit);
    ways.retain(|(from, _)| only_out.is_none_or(|out| out == (*from == id)));
    let set = move |world: &World, cut: bool| ways.iter().for_each(|(from, to)| world.network.cut(*from, *to, cut));
    set(world, true);
    Box::new(move |world| set(world, false))
}

/// Starts a machine again after a while.
pub fn restart(world: &Arc<World>, machine: usize, after: Duration) {
    let world = world.clone();
    later(after, async move { world.start(machine).await });
}

/// Starts all machines, each at some moment before `within_ms` are over.
pub fn switch_on(world: &Arc<World>, within_ms: u64, rng: &mut StdRng) {
    for machine in 0..world.machines.len() {
        restart(world, machine, Duration::from_millis(rng.random_range(0..within_ms)));
    }
}

/// Asks the leaders on a machine to hand over to another.
fn transfer(world: &Arc<World>, machine: usize, rng: &mut StdRng) {
    let Some(running) = world.running(machine) else { return };
    let target = world.machines[rng.random_range(0..world.machines.len())].id;
    for group in world.shards().map(GroupName::Shard).chain([GroupName::System]) {
        // It may well fail: the target may be down.
        drop(running.clone().transfer_leader(group, target));
    }
}
