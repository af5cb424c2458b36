//! One region as the world knows it.
//!
//! Regions are numbered by configuration. Each region draws a random mark when it is founded; the mark distinguishes
//! a region that was founded anew from the one that had its number before.

use super::{Compliance, Failures, Successors, WayBack};
use crate::{
    ids::{NodeId, RegionId, ShardId, Slot, Stamp},
    reconciliation::Tally,
    routing::Coordinates,
    tombstones::{Return, plan_return},
};
use std::collections::{BTreeMap, BTreeSet};

/// A region of the world.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Region {
    /// Its number, which is never reused.
    pub id: RegionId,
    /// Its name, such as `na`.
    pub name: String,
    /// A random number drawn when it was founded.
    pub mark: u128,
    /// The addresses of its nodes for other regions.
    pub entrances: BTreeSet<String>,
    /// Its geographic position.
    pub place: Option<Coordinates>,
    /// The regions that should take over if it is lost, in order of preference.
    pub heirs: Vec<RegionId>,
    /// Its delegate: the node that represents it in the control group. Before format 12, its only voter.
    pub voter: Option<NodeId>,
    /// The nodes that should have a replica of the control group, and vote as far as the size of the other regions
    /// allows. Empty until the region has nominated any.
    pub nominees: BTreeSet<NodeId>,
    /// Whether its sessions are being moved to other home regions.
    pub draining: bool,
    /// The version of the failover mode that all its shards have logged.
    pub adopted: Option<u64>,
    /// The epoch under which its sessions are written.
    pub epoch: u32,
    /// The longest lease that may have been granted for this home region under this epoch, in ms; 0 if none was.
    pub lease_ms_max: u64,
    /// Which regions act for it.
    pub phase: Phase,
    /// Whether it was fenced and has not returned, so that it does not count as available.
    pub away: bool,
    /// Whether others have acted for it since it last did, and its own writes are not reconciled yet.
    pub diverged: bool,
    /// Regions that had not answered when the right to act changed hands. Writes that waited for other regions may be
    /// known only to them.
    pub unheard: BTreeSet<RegionId>,
    /// For each shard that wrote for this home region since it last acted itself: what may be missing of the shard's
    /// changes.
    pub cut: BTreeMap<(RegionId, ShardId), Gap>,
    /// How its orphaned writes were settled when it last returned; `None` until that is done.
    pub orphans: Option<Tally>,
    /// Other regions that acted for it and were lost, and how their last writes for it were settled; `None` until
    /// that is done.
    pub lost_successors: BTreeMap<RegionId, Option<Tally>>,
    /// How it may come back if it is away.
    pub way_back: WayBack,
    /// The addresses at which its nodes take gRPC clients. Clients of other regions learn them there.
    pub clients: BTreeSet<String>,
    /// How far it has followed the changes of where sessions may be held.
    pub compliance: Compliance,
    /// Its recent failures.
    pub failures: Failures,
}

/// Which regions act for a home region, and how a handover proceeds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The home region itself acts.
    #[default]
    Serving,
    /// Nobody may act. The regions that did may not know it yet, and their leases may still be valid.
    Fenced(Handover),
    /// Nobody may act. All earlier leases have ended, and regions report how much they have of what was written.
    Gathering(Handover),
    /// Nobody acts yet. The named regions are receiving what the most advanced regions have.
    CatchingUp {
        /// The handover that led here.
        handover: Handover,
        /// The regions that take over.
        successors: Successors,
        /// The named regions that have received everything.
        ready: BTreeSet<RegionId>,
    },
    /// Other regions act.
    Open(Successors),
    /// Other regions still act. The home region itself is back and has its writes settled.
    Returning(Successors),
}

/// Why the right to act changes hands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The region did not renew its leases.
    Lost,
    /// An operator decided it.
    Operator {
        /// Whether the region is given up without waiting for its lease: it is down, or whatever it may still write
        /// may be lost.
        force: bool,
    },
    /// The home region takes over again.
    Failback,
}

/// A handover of the right to act.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handover {
    /// Why the right to act changes hands.
    pub cause: Cause,
    /// The wall clock of the proposer of the fence.
    pub since: Stamp,
    /// The regions that acted until now.
    pub holders: BTreeSet<RegionId>,
    /// Those of them that have confirmed that they no longer act.
    pub released: BTreeSet<RegionId>,
    /// The regions that an operator gave up. Before format 15, only those that acted.
    pub given_up: BTreeSet<RegionId>,
    /// The regions that have answered, with their positions.
    pub reports: BTreeMap<RegionId, Report>,
}

/// How far a region has the changes of each shard, by the shard's region and number. It lists all shards of the
/// world, not only those of the regions that acted: a write that waited for another region may be older than the last
/// takeover, and known only through a region that acted before.
pub type Report = BTreeMap<(RegionId, ShardId), FeedPosition>;

/// A position in the changes of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FeedPosition {
    /// The stamp of the last entry that the region has. The stamps of a shard ascend even if its log indexes start
    /// over.
    pub stamp: Stamp,
    /// The index of that entry; 0 if changes before it may be missing in slots that were moved, although the stamp
    /// covers them.
    pub index: u64,
    /// The highest index of the shard that the region knows of.
    pub head: u64,
    /// The region had everything that the shard had committed this long before the report, in ms; `None` if that is
    /// not known.
    pub age_ms: Option<u64>,
    /// For a shard of the reporting region: when the latest record of the home region was written that a copy or a catch-up has
    /// brought to it. Such a record may be beyond the positions that the region reports.
    pub copied: Option<Stamp>,
}

/// What may be missing of the changes of one shard, and which region has the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The region that has most of the changes.
    pub at: RegionId,
    /// The index up to which nothing is missing; 0 if only the stamp is known.
    pub index: u64,
    /// The stamp of that entry.
    pub stamp: Stamp,
    /// The number of entries that are known to be missing.
    pub entries: u64,
    /// The length of the period from which entries may be missing, in ms.
    pub ms: u64,
    /// When the region that wrote them was fenced.
    pub fenced: Stamp,
}

impl Region {
    /// Whether it may go on without a lease, if the policy allows that and this is its own copy of the metadata.
    pub fn may_serve_in_isolation(&self) -> bool {
        self.phase == Phase::Serving
    }

    /// Its nodes that should have a replica of the control group, the delegate first.
    pub fn control_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.voter.into_iter().chain(self.nominees.iter().copied().filter(|node| Some(*node) != self.voter))
    }

    /// The region that orders writes to its sessions in `slot`.
    pub fn acting(&self, slot: Slot) -> Option<RegionId> {
        match &self.phase {
            Phase::Serving => Some(self.id),
            Phase::Fenced(_) | Phase::Gathering(_) | Phase::CatchingUp { .. } => None,
            Phase::Open(successors) | Phase::Returning(successors) => Some(successors.of(slot)),
        }
    }

    /// All regions that act for it.
    pub fn holders(&self) -> BTreeSet<RegionId> {
        match &self.phase {
            Phase::Serving => BTreeSet::from([self.id]),
            Phase::Fenced(_) | Phase::Gathering(_) | Phase::CatchingUp { .. } => BTreeSet::new(),
            Phase::Open(successors) | Phase::Returning(successors) => successors.regions(),
        }
    }

    /// Whether a handover is under way in which `region` has not reported its position.
    pub fn awaits(&self, region: RegionId) -> bool {
        match &self.phase {
            Phase::Gathering(handover) | Phase::CatchingUp { handover, .. } => !handover.reports.contains_key(&region),
            Phase::Serving | Phase::Fenced(_) | Phase::Open(_) | Phase::Returning(_) => false,
        }
    }

    /// Whether it acts for itself, is available, and all writes that any region made for it are settled.
    pub fn is_at_rest(&self) -> bool {
        self.phase == Phase::Serving && !self.away && self.is_reconciled()
    }

    /// Whether no former primary has writes for this home region that are yet to be reconciled.
    pub fn is_reconciled(&self) -> bool {
        !self.diverged && self.lost_successors.values().all(Option::is_some)
    }

    /// Whether region `by` wrote for this home region, others have acted since without having all of its writes, and
    /// these are not settled yet.
    pub fn is_unsettled(&self, by: RegionId) -> bool {
        if by == self.id { self.diverged } else { self.lost_successors.get(&by) == Some(&None) }
    }

    /// Whether region `by` has yet to send those writes. A home region stays unsettled after that, until it has copied the results.
    pub fn awaits_writes_of(&self, by: RegionId) -> bool {
        self.is_unsettled(by) && (by != self.id || self.orphans.is_none() && !self.is_forgotten())
    }

    /// Whether region `by` may apply what `teller` sends about this home region, for which `teller` acts under
    /// `epoch`: only if `by` has settled its own writes. The answer is no if this state is older than the takeover by
    /// `teller`.
    pub fn may_take_in(&self, by: RegionId, teller: RegionId, epoch: u32) -> bool {
        let is_known = self.epoch > epoch || (self.epoch == epoch && self.holders().contains(&teller));
        is_known && !self.is_unsettled(by)
    }

    /// Whether, at `now`, it is too late to bring back unsettled writes for this home region: since it was fenced,
    /// others may have destroyed sessions and dropped the tombstones. `foreign_ms_min` is the shortest absolute
    /// lifetime of foreign ids in any namespace.
    pub fn is_outlasted(&self, now: Stamp, foreign_ms_min: u64) -> bool {
        let fenced_at = self.cut.values().map(|gap| gap.fenced).min();
        fenced_at.is_some_and(|at| plan_return(at, now, foreign_ms_min) == Return::Copy)
    }

    /// How far another region is away. Regions without a known position count as the farthest.
    pub(crate) fn distance_km(&self, other: &Self) -> u32 {
        self.place.zip(other.place).map_or(u32::MAX, |(one, other)| one.distance_km(other))
    }

    /// The handover that is under way, if any.
    pub fn handover(&self) -> Option<&Handover> {
        match &self.phase {
            Phase::Fenced(handover) | Phase::Gathering(handover) | Phase::CatchingUp { handover, .. } => Some(handover),
            Phase::Serving | Phase::Open(_) | Phase::Returning(_) => None,
        }
    }
}

impl Handover {
    /// The regions that acted and have not confirmed that they stopped.
    pub fn unreleased(&self) -> impl Iterator<Item = RegionId> {
        self.holders.difference(&self.released).copied()
    }

    /// The regions of `world` that may know of a write which no region that answered knows of. None if all regions
    /// that acted have answered. Otherwise, a write that was acknowledged by more other regions than are returned
    /// here is known to a region that answered.
    pub fn unheard(&self, world: impl Iterator<Item = RegionId>) -> BTreeSet<RegionId> {
        let silent: BTreeSet<RegionId> =
            self.holders.iter().copied().filter(|holder| !self.reports.contains_key(holder)).collect();
        if silent.is_empty() {
            return BTreeSet::new();
        }
        // The region that wrote it does not count among those that the write waited for; if several acted, the writer
        // is not known.
        let writer = silent.first().filter(|_| silent.len() == 1);
        world.filter(|region| Some(region) != writer && !self.reports.contains_key(region)).collect()
    }

    /// For each shard, the most advanced position of the regions that answered and are `among` those that count, and the
    /// region that has it. The named regions have to receive all of it.
    pub fn furthest(
        &self,
        among: impl Fn(RegionId) -> bool,
    ) -> BTreeMap<(RegionId, ShardId), (RegionId, FeedPosition)> {
        let mut furthest: BTreeMap<(RegionId, ShardId), (RegionId, FeedPosition)> = BTreeMap::new();
        for (at, report) in self.reports.iter().filter(|(at, _)| among(**at)) {
            for (shard, reach) in report {
                let (best, most) = furthest.entry(*shard).or_insert((*at, *reach));
                let head = most.head.max(reach.head).max(reach.index);
                // The region with the last entry has all earlier entries too, including those that others knew to be
                // complete.
                let age_ms = most.age_ms.into_iter().chain(reach.age_ms).min();
                if (reach.stamp, reach.index) > (most.stamp, most.index) {
                    (*best, *most) = (*at, *reach);
                }
                (most.head, most.age_ms) = (head, age_ms);
            }
        }
        furthest
    }

    /// For each shard of the regions that acted: what may be missing of its changes, and which region has the rest.
    /// Only regions `among` those that are told of all these changes count.
    pub fn gaps(&self, among: impl Fn(RegionId) -> bool) -> BTreeMap<(RegionId, ShardId), Gap> {
        let acted = self.furthest(among).into_iter().filter(|((region, _), _)| self.holders.contains(region));
        let gaps = acted.map(|(shard, (at, FeedPosition { stamp, index, head, age_ms, .. }))| {
            let whole = self.reports.contains_key(&shard.0);
            let known = if index == 0 && stamp > 0 { 0 } else { head.saturating_sub(index) };
            // An idle shard logs nothing: its last entry may be old although nothing is missing.
            let ms = age_ms.into_iter().fold(self.since.saturating_sub(stamp), u64::min);
            let (entries, ms) = if whole { (0, 0) } else { (known, ms) };
            (shard, Gap { at, index, stamp, entries, ms, fenced: self.since })
        });
        gaps.collect()
    }
}
