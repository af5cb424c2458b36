//! What is done to regions: the ways between them are cut and delayed, whole regions are lost and come back, and single nodes suffer
//! what they suffer in a region that is alone. Drawn from the seed, overlapping, and taken back after a while.

use super::Regions;
use crate::{
    faults::{Fault as OfNode, between, bring_about, later, restart_all},
    plan::{Losses, Plan},
    scene::Scene,
    world::End,
};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use sojourn_consensus::peers::simulated::{SimulatedNetwork, Weather};
use sojourn_core::NodeId;
use std::{sync::Arc, time::Duration};

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Two regions cannot reach each other.
    Part,
    /// One region does not reach another, which reaches it.
    OneWay,
    /// A region is cut off from all others.
    Isolate,
    /// All machines of a region lose power.
    Lose,
    /// All processes of a region are killed.
    Restart,
    /// Frames between regions are slow, lost and held back.
    Storm,
    /// A node loses power.
    Crash,
    /// A node's process is killed.
    Kill,
    /// A node is stopped for a while.
    Stop,
    /// The nodes of a region are cut off from each other, one of them from all others.
    Split,
    /// A disk is full.
    FullDisk,
    /// A leader is asked to hand over.
    Transfer,
    /// A wall clock jumps.
    ClockJump,
}

/// Every kind, as often as it is chosen.
pub const MIX: [Fault; 19] = {
    use Fault::*;
    [
        Part, Part, OneWay, OneWay, Isolate, Isolate, Lose, Lose, Restart, Storm, Storm, Crash, Kill, Kill, Stop,
        Split, Transfer, FullDisk, ClockJump,
    ]
};

/// How much longer than others long runs do harm, and regions in them are apart: longer than tombstones of some sessions stand.
const LONG: u32 = 4;

/// How much longer harm is done where others act for lost regions.
const MET: u32 = 3;

/// The network between regions on an ordinary day: how far they are apart is drawn once a run.
pub fn calm(regions: &Regions, rng: &mut StdRng) {
    regions.wan.heal();
    regions.wan.set_weather(fair(&regions.plan, rng));
}

fn fair(plan: &Plan, rng: &mut StdRng) -> Weather {
    let delay_us_min = rng.random_range(2_000..40_000);
    let delay_us_max = delay_us_min + rng.random_range(1_000..60_000);
    if plan.scene() == Some(Scene::FarWays) {
        // Half of the way around the world over bad lines.
        let lose_one_in = rng.random_range(200..1_000);
        return Weather { delay_us_min: 100_000, delay_us_max: 400_000, lose_one_in, stall_one_in: 0 };
    }
    Weather { delay_us_min, delay_us_max, ..Weather::default() }
}

/// How long harm is done.
pub fn lasting(plan: &Plan) -> Duration {
    match plan.losses() {
        Losses::Unmet if plan.is_long() => plan.faults * LONG,
        Losses::Unmet if plan.scene().is_some() => plan.faults * 2,
        Losses::Unmet => plan.faults,
        Losses::Automatic | Losses::Person => plan.faults * MET,
    }
}

/// Does harm until it is over.
pub async fn run(regions: &Arc<Regions>, rng: &mut StdRng, over: Duration) {
    // Where regions are lost for so long that others act for them, these have to get that far.
    let pause_ms_max = if regions.plan.losses() == Losses::Unmet { 1_200 } else { 4_000 };
    while regions.history.ledger.now() < over {
        tokio::time::sleep(Duration::from_millis(rng.random_range(100..pause_ms_max))).await;
        let preferred = preferred(&regions.plan).choose(rng).filter(|_| rng.random_ratio(2, 3));
        let Some(fault) = preferred.or_else(|| MIX.choose(rng)).copied() else { return };
        if fault == Fault::ClockJump && !regions.plan.has_clock_jumps() {
            continue;
        }
        fire(regions, fault, rng);
    }
}

/// The faults that bring out a planted bug.
fn preferred(plan: &Plan) -> &'static [Fault] {
    use Fault::{ClockJump, FullDisk, Kill, Lose, OneWay, Part, Restart, Storm, Transfer};
    match plan.stress {
        Some("cursor-apart-from-data") => &[Kill, Kill, Restart],
        Some("pieces-in-any-order") => &[FullDisk, Transfer, Storm],
        Some("page-drops-beyond-its-span" | "copies-go-abroad") => &[Restart, Lose],
        // Nothing that keeps others from taking over, or those who are dazed from acting.
        Some("lease-from-receipt") => &[ClockJump],
        Some("revokes-by-wall-clock") => &[ClockJump, ClockJump, Part, OneWay],
        _ => &[],
    }
}

fn fire(regions: &Arc<Regions>, fault: Fault, rng: &mut StdRng) {
    let region = rng.random_range(0..regions.sites().len());
    let world = regions.sites()[region];
    let machine = rng.random_range(0..world.machines.len());
    let mut lasts = Duration::from_millis(rng.random_range(50..3_500));
    if regions.plan.is_long() && matches!(fault, Fault::Part | Fault::OneWay | Fault::Isolate | Fault::Lose) {
        lasts *= LONG;
    }
    regions.history.ledger.note(format_args!("FAULT {fault:?} in region {region}, node {machine}, for {lasts:?}"));
    regions.history.ledger.count(format!("{fault:?}"));
    let undo: Box<dyn FnOnce(&Regions) + Send> = match fault {
        Fault::Part | Fault::OneWay | Fault::Isolate => {
            let (ways, silent) = (ways_hit(regions, fault, region, rng), rng.random());
            cut(regions, &ways, silent, true);
            Box::new(move |regions| cut(regions, &ways, silent, false))
        }
        Fault::Lose => return restart_all(world, End::Power, lasts, rng),
        Fault::Restart => return restart_all(world, End::Process, lasts, rng),
        Fault::Storm => {
            let weather = Weather {
                delay_us_min: 5_000,
                delay_us_max: rng.random_range(50_000..400_000),
                lose_one_in: rng.random_range(5..60),
                stall_one_in: rng.random_range(10..60),
            };
            regions.wan.set_weather(weather);
            let fair = fair(&regions.plan, rng);
            Box::new(move |regions| regions.wan.set_weather(fair))
        }
        Fault::Crash => return bring_about(world, OfNode::Crash, machine, lasts / 2, rng),
        Fault::Kill => return bring_about(world, OfNode::Kill, machine, lasts / 2, rng),
        Fault::Stop => return bring_about(world, OfNode::Stop, machine, lasts, rng),
        Fault::Split => return bring_about(world, OfNode::Isolate, machine, lasts, rng),
        Fault::FullDisk => return bring_about(world, OfNode::FullDisk, machine, lasts, rng),
        Fault::Transfer => return bring_about(world, OfNode::Transfer, machine, lasts, rng),
        Fault::ClockJump => {
            world.machines[machine].clock.jump(*[-30_000, -2_000, 1_500, 30_000].choose(rng).unwrap_or(&1_000));
            return;
        }
    };
    let regions = regions.clone();
    later(lasts, async move { undo(&regions) });
}

/// The ways between nodes that a fault cuts, each from one node to another.
fn ways_hit(regions: &Regions, fault: Fault, region: usize, rng: &mut StdRng) -> Vec<(NodeId, NodeId)> {
    let others = regions.other_sites(region);
    let hit = if fault == Fault::Isolate { others } else { others.choose(rng).copied().into_iter().collect() };
    if fault == Fault::OneWay { ways_out(regions, region, hit) } else { ways(regions, region, hit) }
}

/// All ways between the nodes of a region and those of others.
pub fn ways(regions: &Regions, region: usize, others: impl IntoIterator<Item = usize>) -> Vec<(NodeId, NodeId)> {
    others.into_iter().flat_map(|other| between(&regions.numbers(region), &regions.numbers(other))).collect()
}

/// Those of them that lead out of the region.
pub fn ways_out(regions: &Regions, region: usize, others: impl IntoIterator<Item = usize>) -> Vec<(NodeId, NodeId)> {
    let own = regions.numbers(region);
    ways(regions, region, others).into_iter().filter(|(from, _)| own.contains(from)).collect()
}

/// Cuts ways, silently or not, or mends them.
pub fn cut(regions: &Regions, ways: &[(NodeId, NodeId)], silent: bool, cut: bool) {
    let set = if silent { SimulatedNetwork::hush } else { SimulatedNetwork::cut };
    ways.iter().for_each(|(from, to)| set(&regions.wan, *from, *to, cut));
}
