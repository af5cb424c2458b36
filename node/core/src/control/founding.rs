//! Founding the control group anew, when it has lost its quorum for good or for longer than a person wants to wait.
//!
//! The survivors go on from what they have, in a new group with a higher number ([`Founding`]). A region that was lost
//! finds this number when it returns, leaves its old group and joins the new one. What it agreed on alone meanwhile
//! does not count. If two sides of a cut do this at the same time, the higher number wins in the same way.
//!
//! Whatever one side draws must not mean something else on the other side. So the number of the founding is the upper
//! part of the state's version and of every epoch that is drawn from then on: of two states, or of two epochs, the one
//! of the higher founding is the higher one.

use super::{Cause, ControlRefusal, ControlState, Handover, Phase, Region};
use crate::ids::{NodeId, RegionId};
use std::collections::{BTreeMap, BTreeSet};

/// The number of a founding of the control group: how many times it was founded anew, then the region that did it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Founding(u32);

/// The lower bits of the number hold the region.
const REGION_BITS: u32 = 16;

/// How often the group can be founded anew. Each time uses up a part of the 32 bits of an epoch.
const TIMES_MAX: u32 = 127;

/// The lower bits of an epoch count those that were drawn since a founding. More can be drawn; only those of two
/// foundings at the same time, by neighbouring regions, could then be confused.
const EPOCH_BITS: u32 = 9;

/// The lower bits of a state's version count the changes since a founding.
const VERSION_BITS: u32 = 32;

/// How many numbers of namespaces each region leaves unused, in case another one founds the group at the same time.
const NAMESPACES_APART: u32 = 64;

impl Founding {
    /// The founding of the world.
    pub const FIRST: Self = Self(0);

    /// The highest possible number.
    pub const NUMBER_MAX: u32 = TIMES_MAX << REGION_BITS | u16::MAX as u32;

    /// The founding with this number; `None` if it is too high.
    pub fn new(number: u32) -> Option<Self> {
        (number <= Self::NUMBER_MAX).then_some(Self(number))
    }

    /// The founding by which the state with this version came about.
    pub fn of_version(version: u64) -> Self {
        Self(u32::try_from(version >> VERSION_BITS).unwrap_or(Self::NUMBER_MAX))
    }

    /// The founding after which an epoch was drawn.
    pub fn of_epoch(epoch: u32) -> Self {
        Self(epoch >> EPOCH_BITS)
    }

    /// The number.
    pub fn number(self) -> u32 {
        self.0
    }

    /// The region that founded the group.
    pub fn by(self) -> RegionId {
        RegionId(self.0 as u16)
    }

    /// The version with which the state starts. As long as no higher one is known, nobody has agreed on anything since
    /// the founding.
    pub fn first_version(self) -> u64 {
        u64::from(self.0) << VERSION_BITS
    }

    /// Whether both are foundings by different regions that did not know of each other.
    pub fn is_beside(self, other: Self) -> bool {
        self.times() > 0 && self.times() == other.times() && self != other
    }

    fn first_epoch(self) -> u32 {
        self.0 << EPOCH_BITS
    }

    fn times(self) -> u32 {
        self.0 >> REGION_BITS
    }

    /// The next founding by region `by`, higher than this one and than all that an epoch up to `last_epoch` can tell of.
    fn next(self, by: RegionId, last_epoch: u32) -> Option<Self> {
        let times = self.times().max(Self::of_epoch(last_epoch).times()) + 1;
        (times <= TIMES_MAX).then_some(Self(times << REGION_BITS | u32::from(by.0)))
    }
}

impl ControlState {
    /// The founding of the control group by which this state came about.
    pub fn founding(&self) -> Founding {
        Founding::of_version(self.version)
    }

    /// The state with which region `by` founds the control group anew. Its node `voter` is the only one that votes at
    /// first. `answering` are the regions that it reaches, itself included.
    ///
    /// # Errors
    /// The region is unknown, or no number is left.
    pub fn founded_anew(
        &self,
        by: RegionId,
        voter: NodeId,
        answering: &BTreeSet<RegionId>,
    ) -> Result<Self, ControlRefusal> {
        let founding = self.founding().next(by, self.last_epoch).ok_or(ControlRefusal::EpochsExhausted)?;
        let mut state = self.clone();
        state.region_mut(by)?.voter = Some(voter);
        state.version = founding.first_version();
        state.last_change_of_hands = state.version;
        state.grantors = Default::default();
        state.last_epoch = founding.first_epoch();
        state.next_namespace = self.next_namespace.saturating_add(NAMESPACES_APART * (u32::from(by.0) + 1));
        // Whether a version means leases depends on whether it is odd. With the new version, no region counts as leased
        // before it has confirmed this to the new group: others may still hold leases from the old one.
        state.failover.mode_version = founding.first_version() | (self.failover.mode_version % 2);
        let changing = self.regions.values().filter(|home| home.handover().is_some());
        for home in changing.map(|home| home.id) {
            state.hand_over_again(home, answering)?;
        }
        Ok(state)
    }

    /// The first change in a group that was founded anew.
    pub(super) fn go_on_from(&mut self, state: Self) -> Result<(), ControlRefusal> {
        if self.world != 0 || state.world == 0 {
            return Err(ControlRefusal::World(self.world));
        }
        *self = state;
        Ok(())
    }

    /// Begins a handover once more, under a new epoch. The regions that do not answer might complete the old one.
    fn hand_over_again(&mut self, home: RegionId, answering: &BTreeSet<RegionId>) -> Result<(), ControlRefusal> {
        let epoch = self.draw()?;
        let region = self.region_mut(home)?;
        let Some(handover) = region.handover().cloned() else { return Ok(()) };
        let silent: BTreeSet<RegionId> = handover.holders.difference(answering).copied().collect();
        region.epoch = epoch;
        region.phase = Phase::Fenced(Handover {
            // A majority of the regions, which is needed without a person, may not answer for long.
            cause: if handover.cause == Cause::Lost { Cause::Operator { force: true } } else { handover.cause },
            given_up: handover.given_up.union(&silent).copied().collect(),
            reports: BTreeMap::new(),
            ..handover
        });
        Ok(())
    }

    /// Takes note of region `by`, whose shards know the epoch `under` for a home region that this group has not given
    /// them: they have it from another founding. The home region gets a higher epoch, so that they accept what it writes.
    /// If they `acted` under theirs, what they wrote has to be settled like after any other failover.
    pub(super) fn take_in_stray(
        &mut self,
        home: RegionId,
        by: RegionId,
        under: u32,
        acted: bool,
    ) -> Result<(), ControlRefusal> {
        self.region(by)?;
        let region = self.region(home)?;
        let is_unknown = acted && !region.may_act(by) && !region.is_unsettled(by);
        let is_outrun = region.epoch < under || (region.epoch == under && is_unknown);
        if !(is_unknown || is_outrun) || (is_outrun && region.handover().is_some()) {
            return Err(ControlRefusal::Phase(home));
        }
        if is_outrun {
            self.last_epoch = self.last_epoch.max(under);
            let epoch = self.draw()?;
            self.last_change_of_hands = self.version + 1;
            self.region_mut(home)?.epoch = epoch;
        }
        if is_unknown {
            self.region_mut(home)?.note_unsettled(by);
        }
        Ok(())
    }
}

impl Region {
    /// Whether `region` acts for this home region, or did so before the handover that is under way.
    pub fn may_act(&self, region: RegionId) -> bool {
        self.holders().contains(&region) || self.handover().is_some_and(|handover| handover.holders.contains(&region))
    }

    fn note_unsettled(&mut self, by: RegionId) {
        if by == self.id {
            self.diverged = true;
            self.orphans = None;
        } else {
            self.lost_successors.insert(by, None);
        }
    }
}
