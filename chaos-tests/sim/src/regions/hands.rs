//! Changes of hands: who acted for which home and when, by what the control group logged, replayed as its rules have it.

use super::{
    Regions,
    areas::{self, area},
};
use crate::ledger::Book;
use sojourn_core::{
    RegionId, ShardId, Slot, Stamp,
    control::{
        Cause, ControlCommand, ControlOutcome, ControlState, EPOCH_ALONE, Founding, Gap, Phase, Region, Stage, Step,
    },
    reconciliation::Tally,
};
use sojourn_proto::wire::decode_all;
use sojourn_storage::log::GroupId;
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    time::Duration,
};

/// Somebody else acts for a home, or its region does again.
#[derive(Clone, Debug, Default)]
pub struct Opening {
    /// Whose sessions.
    pub home: RegionId,
    /// The epoch from then on.
    pub epoch: u32,
    /// When, in virtual time.
    pub at: Duration,
    /// Who acts.
    pub acting: BTreeSet<RegionId>,
    /// Who acted before.
    pub former: BTreeSet<RegionId>,
    /// Who had said how far it was.
    pub answered: BTreeSet<RegionId>,
    /// What may be missing of each shard that wrote for the home since it last served, as it is reported.
    pub cut: BTreeMap<(RegionId, ShardId), Gap>,
    /// Whether sessions stayed in their area then.
    pub stays: bool,
    /// Whether they had stayed until a moment before, and who acts had not copied those of this other area yet.
    pub is_given_up: bool,
}

impl Opening {
    /// Whether the sessions stay in another area than that of who acts, or acted before. Then nobody but their own region writes them,
    /// and nothing of them is lost.
    pub fn is_closed(&self) -> bool {
        self.stays && self.acting.union(&self.former).any(|region| area(*region) != area(self.home))
    }

    /// Whether what was ordered before may be missing since.
    pub fn may_lack(&self, by: &By) -> bool {
        !self.is_closed() && !self.answered.contains(&by.region) && (self.is_given_up || by.is_beyond(&self.cut))
    }
}

/// A region has settled what it wrote for a home.
#[derive(Clone, Debug)]
pub struct Reconciled {
    /// Which.
    pub by: RegionId,
    /// Whose sessions.
    pub home: RegionId,
    /// The epoch under which others acted for them then.
    pub epoch: u32,
    /// What became of it, as it is reported.
    pub orphans: Tally,
    /// When that was agreed on, in virtual time.
    pub at: Duration,
    /// The cut that it went by.
    pub cut: BTreeMap<(RegionId, ShardId), Gap>,
}

/// All of it.
#[derive(Default)]
pub struct Hands {
    /// The world in the end.
    pub world: ControlState,
    /// In order.
    pub openings: Vec<Opening>,
    /// In order.
    pub reconciled: Vec<Reconciled>,
    /// How often each fence was agreed on.
    pub fences: BTreeMap<&'static str, u64>,
    /// From when to when, in virtual time, a region did not write its own sessions while these stayed.
    pub absences: Vec<(RegionId, Duration, Option<Duration>)>,
    /// When each home region got each of its epochs, which fenced the primary before, in virtual time.
    fenced: BTreeMap<(RegionId, u32), Duration>,
    /// The times at which a home region had a primary and no unreconciled writes, with its epoch then.
    reconciled_at: BTreeMap<(RegionId, u32), Duration>,
    /// When each region was first failed over.
    failed_over: BTreeMap<RegionId, Duration>,
    /// By home and epoch.
    reigns: BTreeMap<(RegionId, u32), Region>,
}

impl Hands {
    /// Who may order sessions of a home under an epoch; nobody, if no such epoch was given to anybody.
    pub fn acting(&self, home: RegionId, slot: Slot, epoch: u32) -> Option<RegionId> {
        if epoch == EPOCH_ALONE {
            return Some(home);
        }
        self.reigns.get(&(home, epoch))?.acting(slot)
    }

    /// The last epoch before `epoch` under which a region acted for a home.
    pub fn last_acted(&self, by: RegionId, home: RegionId, epoch: u32) -> Option<u32> {
        let mut reigns = self.reigns.range((home, 0)..(home, epoch)).rev();
        reigns.find(|(_, region)| region.holders().contains(&by)).map(|((_, epoch), _)| *epoch)
    }

    /// When the primary that ordered something was fenced, if it was.
    pub fn fenced_at(&self, by: &By) -> Option<Duration> {
        self.fenced.range((by.home, by.epoch + 1)..=(by.home, u32::MAX)).next().map(|(_, at)| *at)
    }

    /// When all writes of that primary and of its successors were reconciled, if they ever were.
    pub fn reconciled_at(&self, by: &By) -> Option<Duration> {
        let since = self.given_up_after(by).map_or(by.epoch + 1, |opening| opening.epoch);
        self.reconciled_at.range((by.home, since)..=(by.home, u32::MAX)).next().map(|(_, at)| *at)
    }

    /// Whether a region had been failed over by then.
    pub fn was_failed_over(&self, region: RegionId, at: Duration) -> bool {
        self.failed_over.get(&region).is_some_and(|since| *since <= at)
    }

    /// Whether what a shard ordered with this stamp may be missing where others began to act after it.
    pub fn is_cut(&self, by: &By) -> bool {
        let mut later = self.openings.iter().filter(|opening| opening.home == by.home && opening.epoch > by.epoch);
        // A failover that ends with the same primary copies nothing, so the next one can still lose the write.
        let next = later.find(|opening| opening.may_lack(by) || opening.acting != [by.region].into());
        next.is_some_and(|opening| opening.may_lack(by)) || self.given_up_after(by).is_some()
    }

    /// The last takeover by another area that had not copied the sessions yet. It lacks the writes of all epochs in which they were pinned.
    fn given_up_after(&self, by: &By) -> Option<&Opening> {
        let mut later = self.openings.iter().filter(|opening| opening.home == by.home && opening.epoch > by.epoch);
        later.rfind(|opening| opening.is_given_up && opening.may_lack(by))
    }

    fn take(&mut self, at: Duration, command: ControlCommand) {
        let before = self.world.clone();
        if matches!(command, ControlCommand::GoOnFrom { .. }) {
            // The first change since another founding.
            self.world = ControlState::default();
        }
        if matches!(self.world.apply(command.clone()), ControlOutcome::Refused(_)) {
            self.world = before;
            return;
        }
        let mut count_fence = |cause| *self.fences.entry(name(cause)).or_default() += 1;
        match command {
            ControlCommand::Fence { cause, .. } | ControlCommand::FailOver { cause, .. } => count_fence(cause),
            ControlCommand::ForceFailOver { .. } => count_fence(Cause::Operator { force: true }),
            ControlCommand::Handover { home, epoch, step: Step::Settled { by, orphans } } => {
                // Said again by the next who coordinates, it changes nothing.
                if let Some(region) = before.regions.get(&home).filter(|region| by != home || region.orphans.is_none())
                {
                    self.reconciled.push(Reconciled { by, home, epoch, orphans, at, cut: region.cut.clone() });
                }
            }
            _other => {}
        }
        for (home, now) in &self.world.regions {
            let open = self.absences.iter_mut().find(|(of, _, until)| of == home && until.is_none());
            match (open, now.phase == Phase::Serving) {
                (Some((.., until)), true) => *until = Some(at),
                (None, false) if areas::stays(&self.world) => self.absences.push((*home, at, None)),
                _ => {}
            }
            self.fenced.entry((*home, now.epoch)).or_insert(at);
            if now.away {
                self.failed_over.entry(*home).or_insert(at);
            }
            if now.handover().is_some() {
                continue;
            }
            if !now.diverged && now.lost_successors.values().all(Option::is_some) {
                self.reconciled_at.entry((*home, now.epoch)).or_insert(at);
            }
            if let Some(Region { phase: Phase::CatchingUp { handover, .. }, cut, .. }) = before.regions.get(home) {
                let mut cut = cut.clone();
                // Just after a pin is lifted, the positions of other areas still say nothing about the sessions that it held.
                let has_all = |other: RegionId| {
                    let is_sorting =
                        before.regions.get(&other).is_some_and(|other| before.stage(other) == Stage::Sorting);
                    !is_sorting
                        || before.residency.is_same_area(*home, other)
                        || before.neighbours(*home).next().is_none()
                };
                cut.extend(handover.gaps(|other| before.may_succeed(*home, other) && has_all(other)));
                let is_copying =
                    |region: &Region| area(region.id) != area(*home) && self.world.stage(region) == Stage::Sorting;
                let is_given_up = now.holders().iter().filter_map(|id| self.world.regions.get(id)).any(is_copying);
                self.openings.push(Opening {
                    home: *home,
                    epoch: now.epoch,
                    at,
                    acting: now.holders(),
                    former: handover.holders.clone(),
                    answered: handover.reports.keys().copied().collect(),
                    cut,
                    stays: areas::stays(&self.world),
                    is_given_up,
                });
            }
            self.reigns.entry((*home, now.epoch)).or_insert_with(|| now.clone());
        }
    }
}

/// Who ordered something, and when by its log.
#[derive(Clone, Debug)]
pub struct By {
    /// The region.
    pub region: RegionId,
    /// Its shard.
    pub shard: ShardId,
    /// The home that it acted for.
    pub home: RegionId,
    /// The epoch that it acted under.
    pub epoch: u32,
    /// The stamp of the entry.
    pub stamp: Stamp,
    /// Its place in the shard's log: several entries may have one stamp.
    pub index: u64,
    /// When a replica applied it first, in virtual time.
    pub at: Duration,
}

impl By {
    /// Whether it may be missing where this is the cut.
    pub fn is_beyond(&self, cut: &BTreeMap<(RegionId, ShardId), Gap>) -> bool {
        cut.get(&(self.region, self.shard)).is_none_or(|gap| (self.stamp, self.index) > (gap.stamp, gap.index))
    }
}

/// Replays what the control group logged, in whatever region it was applied.
///
/// # Errors
/// A hole in its log, two regions that applied different entries, or one that cannot be read.
pub fn replay(regions: &Regions) -> Result<Hands, String> {
    let mut hands = Hands::default();
    commands(regions)?.into_iter().for_each(|(at, command)| hands.take(at, command));
    Ok(hands)
}

/// What the control group logged, and when the first node applied it: what it logged since each founding by itself, in order.
///
/// # Errors
/// See [`replay`].
pub fn commands(regions: &Regions) -> Result<Vec<(Duration, ControlCommand)>, String> {
    let groups = |book: &Book| book.entries.range(CONTROL_GROUPS).map(|(group, _)| *group).collect::<Vec<_>>();
    let groups: BTreeSet<GroupId> =
        regions.all.iter().flat_map(|world| world.ledger.with(|book| groups(book))).collect();
    let commands = groups.into_iter().rev().map(|group| logged(regions, group));
    Ok(commands.collect::<Result<Vec<_>, String>>()?.concat())
}

fn logged(regions: &Regions, group: GroupId) -> Result<Vec<(Duration, ControlCommand)>, String> {
    let mut entries = BTreeMap::new();
    for world in &regions.all {
        world.ledger.with(|book| {
            for (index, seen) in book.entries.get(&group).into_iter().flatten() {
                let (payload, at) = entries.entry(*index).or_insert_with(|| (seen.payload.clone(), seen.at));
                if *payload != seen.payload {
                    return Err(format!("{} applied another entry {index} of the control group", world.seat.name));
                }
                *at = seen.at.min(*at);
            }
            Ok(())
        })?;
    }
    let mut commands = Vec::new();
    for (expected, (index, (payload, at))) in (0..).zip(entries) {
        if expected != index {
            return Err(format!("nobody applied entry {expected} of the control group, but {index} was applied"));
        }
        let Some(payload) = payload else { continue };
        let command = payload.get(VERSION_BYTES..).map(decode_all);
        commands.push((at, command.ok_or("an empty entry")?.map_err(|error| error.to_string())?));
    }
    Ok(commands)
}

/// The Raft groups of the control group: the highest since the world was founded, a lower one since each later founding.
const CONTROL_GROUPS: RangeInclusive<GroupId> = GroupId::MAX - Founding::NUMBER_MAX..=GroupId::MAX;

/// What an entry of the control group begins with.
const VERSION_BYTES: usize = 1;

/// A cause as coverage has it.
fn name(cause: Cause) -> &'static str {
    match cause {
        Cause::Lost => "fences of lost regions",
        Cause::Operator { force: false } => "fences by a person",
        Cause::Operator { force: true } => "fences by a person who gives up a region",
        Cause::Failback => "failbacks",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_safe_only_once_another_region_has_taken_it_over() {
        let ([na, eu, apac], at) = ([0, 1, 2].map(RegionId), Duration::ZERO);
        let opening = |epoch, primary, answered| Opening {
            home: na,
            epoch,
            acting: [primary].into(),
            former: [na].into(),
            answered: [answered].into(),
            ..Opening::default()
        };
        let write = By { region: na, shard: ShardId(0), home: na, epoch: 2, stamp: 1, index: 1, at };
        let is_cut = |first| {
            Hands { openings: vec![opening(3, first, na), opening(4, apac, eu)], ..Hands::default() }.is_cut(&write)
        };
        assert_eq!([na, eu].map(is_cut), [true, false]);
    }
}
