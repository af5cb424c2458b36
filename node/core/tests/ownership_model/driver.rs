//! Carries out the duties that the real planner gives a region, one log entry at a time.
//!
//! [`steps`] mirrors `Driver::fulfil` of the cluster crate, and has to change with it.

use crate::{
    control::{commit, has_lease},
    interning::{Interned, cached, intern},
    shard::{ONE_PAGE, SHARD, Shard, owned},
    world::{PerRegion, Region, World},
};
use sojourn_core::{
    Op, Outcome, RegionId, Stamp,
    change_stream::{Absorbed, Piece, Span},
    control::{self, ControlCommand, ControlState, WayBack},
    duties::{Believed, Duty, WriteGroup, missing, plan, received_up_to, report},
    reconciliation::Tally,
    state::Edition,
    stream_admission::{cleared_homes, may_be_fenced, unreconciled_homes},
    tombstones::CLOCK_SLACK_MS,
};
use std::collections::BTreeSet;

/// The steps that remain of a duty.
#[derive(Debug)]
pub struct Task {
    pub duty: Interned<Duty>,
    pub step: Step,
    rest: Option<Interned<Task>>,
}

#[derive(Debug)]
pub enum Step {
    /// An entry in the region's own log.
    Log(Op),
    /// Fetches and logs what another region has of a home region's sessions.
    Pull { from: RegionId, home: RegionId, epoch: u32, since: Stamp, believed: Believed },
    /// An entry in the log of a home region's primary.
    Send { to: RegionId, home: RegionId, op: Op },
    /// An entry in the control group's log.
    Propose(ControlCommand),
}

/// Takes one step. It is not possible while the real driver would have to retry it.
pub fn drive(world: &mut World, at: RegionId, home: RegionId) -> Option<()> {
    let task = next_task(world, at, home)?;
    match task.step {
        Step::Log(_) => world.regions[at].shard = cached((world.regions[at].shard, task, world.now), log)?,
        Step::Pull { from, .. } => {
            let shards = (world.regions[at].shard, world.regions[from].shard);
            world.regions[at].shard = cached((shards, world.regions[at].view, task, world.now), pull)?;
        }
        Step::Send { to, home, .. } if has_lease(&world.regions[to], home) => {
            world.regions[to].shard = cached((world.regions[to].shard, task, world.now), log)?;
        }
        Step::Send { .. } => return None,
        // A refusal ends the duty too: it was planned by an old control state.
        Step::Propose(_) => world.control = cached((world.control, task), propose).unwrap_or(world.control),
    }
    world.regions[at].tasks[home] = task.rest;
    Some(())
}

/// Takes steps until the duty is done or has to wait.
pub fn complete(world: &mut World, at: RegionId, home: RegionId) -> Option<()> {
    drive(world, at, home)?;
    while world.regions[at].tasks[home].is_some() && drive(world, at, home).is_some() {}
    Some(())
}

/// The task that a region has begun for a home region, or else the one that it would begin.
pub fn next_task(world: &World, at: RegionId, home: RegionId) -> Option<Interned<Task>> {
    let region = &world.regions[at];
    region.tasks[home].or_else(|| {
        cached((duties(region)[home]?, region.view, region.shard), |(duty, view, shard)| {
            let steps = steps(&duty, &view, &shard).into_iter();
            steps.rev().fold(None, |rest, step| Some(intern(Task { duty, step, rest })))
        })
    })
}

/// Duties that run in the background end when they leave the plan.
pub fn cancel_obsolete_tasks(region: &mut Region) {
    for at in 0..region.tasks.0.len() {
        if region.tasks.0[at].is_some_and(|task| task.duty.takes_long() && duties(region).0[at] != Some(task.duty)) {
            region.tasks.0[at] = None;
        }
    }
}

/// The region's plan, by home region.
fn duties(region: &Region) -> PerRegion<Option<Interned<Duty>>> {
    cached((region.view, region.shard), |(view, shard)| {
        let (here, mut duties) = (shard.state.region(), PerRegion([None; 3]));
        for duty in plan(&view, here, &shard.reports()) {
            let home = match duty {
                Duty::Confine | Duty::Adopt { .. } | Duty::Return { .. } | Duty::Reconcile { .. } => here,
                Duty::Promise { home, .. }
                | Duty::Report { home, .. }
                | Duty::CatchUp { home, .. }
                | Duty::Assume { home, .. }
                | Duty::Level { home, .. }
                | Duty::Absorb { home, .. }
                | Duty::Stray { home, .. }
                | Duty::Settle { home, .. } => home,
            };
            let other = duties[home].replace(intern(duty));
            assert!(other.is_none(), "two duties for one home region: {other:?}, {:?}", duties[home]);
        }
        duties
    })
}

fn steps(duty: &Duty, view: &ControlState, shard: &Shard) -> Vec<Step> {
    let (here, reports) = (shard.state.region(), shard.reports());
    let own_report = &reports[&SHARD];
    let propose = |home, epoch, step| Step::Propose(ControlCommand::Handover { home, epoch, step });
    match *duty {
        Duty::Confine => vec![Step::Log(Op::Confine { as_of: view.version, residency: view.residency.clone().into() })],
        Duty::Adopt { mode_version } => vec![
            Step::Log(Op::Adopt { mode_version }),
            Step::Propose(ControlCommand::Adopt { region: here, mode_version }),
        ],
        Duty::Promise { home, epoch, ref holders } => {
            vec![Step::Log(Op::Promise { home, epoch, holders: holders.clone() })]
        }
        Duty::Report { home, epoch } => {
            vec![propose(home, epoch, control::Step::Report { region: here, report: report(here, home, &reports) })]
        }
        Duty::CatchUp { home, epoch, ref reporters } => {
            let handover = view.regions[&home].handover().expect("a catch-up is part of a handover");
            let believed = Believed::to_catch_up(view, here);
            let missing = missing(here, own_report, (home, handover, &view.residency)).into_iter();
            let pulls =
                missing.map(|(from, since)| Step::Pull { from, home, epoch, since, believed: believed.clone() });
            let reporters = if shard.state.edition >= Edition::Format12 { reporters.clone() } else { BTreeSet::new() };
            pulls.chain([propose(home, epoch, control::Step::Ready { region: here, reporters })]).collect()
        }
        Duty::Assume { home, epoch } if shard.state.edition >= Edition::Format12 => {
            vec![Step::Log(Op::Assume { home, epoch })]
        }
        Duty::Assume { home, epoch } => {
            vec![Step::Log(Op::Assume { home, epoch }), Step::Log(Op::CaughtUp { home, epoch })]
        }
        Duty::Level { home, epoch, acting } => {
            let since = own_report.rights[&home].missing_since.expect("only a shard that lacks writes levels");
            let believed = Believed::to_level(view, here);
            vec![Step::Pull { from: acting, home, epoch, since, believed }, Step::Log(Op::CaughtUp { home, epoch })]
        }
        Duty::Absorb { home, epoch, from } => {
            let pull =
                (from != here).then(|| Step::Pull { from, home, epoch, since: 0, believed: Believed::default() });
            pull.into_iter().chain([propose(home, epoch, control::Step::Absorbed { from })]).collect()
        }
        Duty::Stray { home, epoch, under, acted } => {
            vec![propose(home, epoch, control::Step::Stray { by: here, under, acted })]
        }
        Duty::Return { epoch } => vec![propose(here, epoch, control::Step::Return)],
        Duty::Settle { home, acting } => {
            // The counts are only shown to operators.
            let settled = control::Step::Settled { by: here, orphans: Tally::default() };
            let sends = unreplicated_writes(view, shard, home, acting).map(|op| Step::Send { to: acting, home, op });
            sends.chain([propose(home, view.regions[&home].epoch, settled)]).collect()
        }
        Duty::Reconcile { epoch, acting } => {
            let own = &view.regions[&here];
            assert_eq!(own.way_back, WayBack::Merge, "a return by full resync is not modelled");
            let since = received_up_to(own, here, (SHARD, own_report)).stamp.saturating_sub(CLOCK_SLACK_MS);
            vec![
                Step::Pull { from: acting, home: here, epoch, since, believed: Believed::default() },
                Step::Log(Op::CaughtUp { home: here, epoch }),
                propose(here, epoch, control::Step::Reconciled),
            ]
        }
    }
}

/// The operations that reconcile what a shard wrote for `home` beyond the recovery point.
fn unreplicated_writes(view: &ControlState, shard: &Shard, home: RegionId, to: RegionId) -> impl Iterator<Item = Op> {
    let (here, epoch) = (shard.state.region(), view.regions[&home].epoch);
    let copied = received_up_to(&view.regions[&home], here, (SHARD, &shard.reports()[&SHARD]));
    let mut records = shard.state.unsettled_page((home, epoch), copied.stamp, &Span::all_after(None), ONE_PAGE).records;
    if copied.index > 0 {
        let changes = shard.feed_after(copied.index).iter().flat_map(|entry| &entry.records);
        let changed: BTreeSet<_> = changes.map(|(key, _)| key.clone()).collect();
        records.retain(|(key, record)| copied.excludes(key, record, &changed));
    }
    records.retain(|(key, record)| view.residency.tells((here, to), key, record));
    let (mut records, mut groups) = (owned(records), Vec::new());
    for linked in shard.state.linked_keys(&Vec::from_iter(records.iter().map(|(key, _)| key)), copied.stamp) {
        let records = records.extract_if(.., |(key, _)| linked.keys.contains(key)).collect();
        groups.push(WriteGroup { records, transactions: linked.transactions, receipts: Vec::new() });
    }
    groups.into_iter().chain(records.into_iter().map(WriteGroup::of)).map(move |mut group| {
        group.receipts = shard.state.receipts_for(to, &group.records, |_| true);
        group.records.iter_mut().for_each(|(key, record)| *key = view.residency.told_under(to, key, record));
        group.settle_op(here, &view.regions[&home], view.regions[&here].returns_by(), false)
    })
}

fn log((shard, task, now): (Interned<Shard>, Interned<Task>, Stamp)) -> Option<Interned<Shard>> {
    let (Step::Log(op) | Step::Send { op, .. }) = &task.step else { unreachable!("{task:?}") };
    logged(&shard, op.clone(), now)
}

/// The shard that pulls, and its source.
type Pair = (Interned<Shard>, Interned<Shard>);

fn pull(
    ((shard, source), view, task, now): (Pair, Interned<ControlState>, Interned<Task>, Stamp),
) -> Option<Interned<Shard>> {
    let Step::Pull { home, epoch, since, ref believed, .. } = task.step else { unreachable!("{task:?}") };
    // Until the source has promised the epoch, what it has may still grow.
    if source.state.promised(home) < epoch {
        return None;
    }
    let page = source.state.held_page((home, shard.state.region()), since, &Span::all_after(None), ONE_PAGE);
    let records = owned(page.records);
    let receipts = source.state.receipts_for(shard.state.region(), &records, |_| true);
    let (here, source) = (shard.state.region(), source.source());
    let (parts, unreconciled) = if shard.state.edition < Edition::Format12 {
        (believed.parts(home, records), [].into())
    } else if may_be_fenced(shard.state.rights(), &view, &records) {
        return None;
    } else {
        let believed = cleared_homes(Some(&view), here, source.region, [].into());
        (vec![(believed, records)], unreconciled_homes(shard.state.rights(), Some(&view), here))
    };
    parts.into_iter().try_fold(shard, |shard, (believed, records)| {
        let piece = Piece::Held { asked: now, home, epoch, records, edits: Default::default() };
        let absorbed = Absorbed {
            source,
            as_of: 0,
            believed,
            unreconciled: unreconciled.clone(),
            piece,
            receipts: receipts.clone(),
        };
        logged(&shard, Op::Absorb { absorbed: absorbed.into() }, now)
    })
}

fn propose((control, task): (Interned<ControlState>, Interned<Task>)) -> Option<Interned<ControlState>> {
    let Step::Propose(command) = &task.step else { unreachable!("{task:?}") };
    commit(&control, command.clone())
}

fn logged(shard: &Shard, op: Op, now: Stamp) -> Option<Interned<Shard>> {
    let (shard, outcome) = shard.log(op, now);
    matches!(outcome, Outcome::Done | Outcome::Count(_) | Outcome::Settled(_)).then_some(shard)
}
