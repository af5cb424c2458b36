//! The home regions that a shard acts for, and its promises about others.
//!
//! To act for a home region means to order the writes of its sessions, under an epoch that the control group has
//! drawn. This right is part of the log: a shard acts from the entry that says so until the entry that promises not
//! to, whichever node leads it. Nothing that the shard receives from other regions changes that.
//!
//! A promise has two parts. The shard no longer orders writes for the home region under an earlier epoch. And it
//! accepts no records of the home region from an earlier primary until that one has reconciled its writes. So what
//! it has at this point is what it reports to the control group, and does not change during the handover. A
//! stamp records from when on it may lack writes ([`Right::missing_since`]); these come from the regions that act
//! next ([`super::catch_up`]).
//!
//! The right to act for a home region belongs to one region as a whole: a shard acts for it in all of its slots or in
//! none.

use super::{Edition, State, apply_context::ApplyContext};
use crate::{
    Bug,
    command::{Op, Outcome, Refusal},
    digest,
    ids::{RegionId, Stamp},
    session::Record,
};
use std::collections::{BTreeMap, BTreeSet};

/// A shard's right, or promise, regarding a home region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Right {
    /// The highest epoch that the shard knows for the home region. It accepts nothing that is written under an
    /// earlier one from now on.
    pub epoch: u32,
    /// Whether the shard acts for the home region under this epoch.
    pub acts: bool,
    /// The regions that acted for it under earlier epochs; `None` if they are unknown, and then it may have been any
    /// region.
    pub former: Option<BTreeSet<RegionId>>,
    /// The shard may lack writes for the home region from after this stamp, made by regions that acted under earlier
    /// epochs.
    pub missing_since: Option<Stamp>,
}

impl Default for Right {
    /// For a home region whose right to act has never changed hands, as far as is known.
    fn default() -> Self {
        Self { epoch: 0, acts: false, former: Some(BTreeSet::new()), missing_since: None }
    }
}

impl Right {
    /// The right of a shard that acts under `epoch`.
    pub fn acting(epoch: u32) -> Self {
        Self { epoch, acts: true, ..Self::default() }
    }

    /// Whether others than the home region may ever have acted for it.
    pub(super) fn has_changed_hands(&self) -> bool {
        self.former.as_ref().is_none_or(|former| !former.is_empty())
    }

    pub(super) fn may_have_been(&self, region: RegionId) -> bool {
        self.former.as_ref().is_none_or(|former| former.contains(&region))
    }
}

/// The home regions that a sender is accepted for, with their epochs.
pub type HomeEpochs = BTreeMap<RegionId, u32>;

impl State {
    /// The epoch under which the shard orders writes to sessions of `home`; `None` if it does not.
    pub fn acts_for(&self, home: RegionId) -> Option<u32> {
        self.rights.get(&home).filter(|right| right.acts).map(|right| right.epoch)
    }

    /// All home regions that the shard acts for, with their epochs: others accept this region's records for them.
    pub fn acts(&self) -> HomeEpochs {
        let acts = self.rights.iter().filter(|(_, right)| right.acts);
        acts.map(|(home, right)| (*home, right.epoch)).collect()
    }

    /// Whether this shard may have written a record itself, while it acted for its home region under an earlier
    /// epoch.
    pub(super) fn may_have_written(&self, record: &Record) -> bool {
        self.may_have_acted(record.home) && record.version.epoch < self.promised(record.home)
    }

    /// Whether the shard may lack writes for a home region from before the right to act changed hands.
    pub fn lacks(&self, home: RegionId) -> bool {
        self.rights.get(&home).is_some_and(|right| !right.acts && right.missing_since.is_some())
    }

    /// Whether this shard may have acted for a home region that it does not act for now.
    pub fn may_have_acted(&self, home: RegionId) -> bool {
        self.rights.get(&home).is_some_and(|right| !right.acts && right.may_have_been(self.region))
    }

    /// The epoch below which this shard accepts no writes for `home` any more; 0 if nothing was promised.
    ///
    /// A region that counts this one among those that have a write has to check this epoch, too: a write under an
    /// earlier epoch does not count as stored by a shard that has promised.
    pub fn promised(&self, home: RegionId) -> u32 {
        self.rights.get(&home).map_or(0, |right| right.epoch)
    }

    /// The shard's rights and promises, by home region.
    pub fn rights(&self) -> &BTreeMap<RegionId, Right> {
        &self.rights
    }

    /// The version of the failover mode that the shard has logged, if any.
    pub fn adopted(&self) -> Option<u64> {
        self.adopted
    }

    /// Whether a sender with these epochs is accepted for a home region: its epoch is not older than the promised
    /// one.
    pub(super) fn accepts_for(&self, believed: &HomeEpochs, home: RegionId) -> bool {
        believed.get(&home).is_some_and(|epoch| *epoch >= self.promised(home))
    }

    /// Why a sender's records of `home` must not be applied now: the home region has failed over, and the sender is not
    /// accepted as of the promised epoch. It may have been fenced, and its writes must be reconciled first.
    ///
    /// This does not depend on the record. So a primary that has been fenced gets no confirmation of any write from a
    /// region that has promised, and no stream is refused once all regions have reconciled.
    pub(super) fn refusal_for_home(&self, believed: &HomeEpochs, home: RegionId) -> Option<Refusal> {
        let right = self.rights.get(&home).filter(|right| right.has_changed_hands())?;
        let is_accepted = self.accepts_for(believed, home) || self.plants.has(Bug::FencesByTermAlone);
        (!is_accepted).then_some(Refusal::Fenced { home, epoch: right.epoch })
    }

    /// Whether this shard acts for its own region and lacks no writes of any home region.
    pub(super) fn is_settled(&self) -> bool {
        self.acts_for(self.region).is_some() && self.rights.values().all(|right| right.missing_since.is_none())
    }

    /// A hash of the shard's rights and promises for all home regions that it acts for, or whose right to act has
    /// ever changed hands.
    pub(super) fn rights_digest(&self) -> u64 {
        let known = self.rights.iter().filter(|(_, right)| **right != Right::default());
        let rights = known.map(|(home, right)| {
            let Right { epoch, acts, former, missing_since } = right;
            // A shard that missed a step of a handover knows less about former primaries than the others, and always will.
            let former = if self.edition < Edition::Format12 { former } else { &Right::default().former };
            let former = former.as_ref().map_or(0, |former| {
                former.iter().fold(1, |sum, region| digest::mixed([sum, u64::from(region.0), 0, 0]))
            });
            let flags = u64::from(*acts) | u64::from(missing_since.is_some()) << 1;
            digest::mixed([u64::from(home.0), u64::from(*epoch), former, flags])
        });
        let residency = Some(self.residency.version).filter(|version| *version > 0);
        let first = self.adopted.map_or(0, |version| version + 1);
        rights.chain(residency).fold(first, |sum, right| digest::mixed([sum, right, 0, 0]))
    }

    /// The stamp up to which this shard has all changes from the given regions, or from all that it follows if none
    /// are given.
    fn held_until(&self, holders: &BTreeSet<RegionId>) -> Stamp {
        let told = |region: &RegionId| holders.is_empty() || holders.contains(region);
        let followed: BTreeSet<RegionId> = self.followed.keys().map(|source| source.region).filter(told).collect();
        let unknown = holders.iter().any(|holder| *holder != self.region && !followed.contains(holder));
        if unknown { 0 } else { followed.into_iter().map(|region| self.held_of(region)).min().unwrap_or(0) }
    }
}

/// Whether an operation changes the shard's rights or promises, or drops what it has under them.
pub(super) fn changes_rights(op: &Op) -> bool {
    matches!(
        op,
        Op::Promise { .. }
            | Op::Assume { .. }
            | Op::CaughtUp { .. }
            | Op::Adopt { .. }
            | Op::StartOver
            | Op::Confine { .. }
    )
}

impl ApplyContext<'_> {
    /// Stops ordering writes for `home` under earlier epochs, and accepting writes made under them.
    pub(super) fn promise(&mut self, home: RegionId, epoch: u32, holders: &BTreeSet<RegionId>) -> Outcome {
        let known = self.state.rights.get(&home).cloned().unwrap_or_default();
        if epoch > known.epoch {
            let mut former = known.former.filter(|_| !holders.is_empty()).map(|former| &former | holders);
            if known.acts && self.state.edition >= Edition::Format11 {
                // A region that was away may have missed the handover that named it as a holder.
                former.iter_mut().for_each(|former| former.extend([self.state.region]));
            }
            let held = if self.state.edition >= Edition::Format12 {
                // Also for the region that acted last. The next primary may have writes of earlier ones that it has not
                // seen, and may lack its own, which are kept until it has caught up again.
                Some(self.state.held_until(former.as_ref().unwrap_or(&BTreeSet::new())))
            } else {
                let acted_last = known.acts && holders.contains(&self.state.region);
                (!acted_last).then(|| self.state.held_until(holders))
            };
            let missing_since = known.missing_since.into_iter().chain(held).min();
            self.state.rights.insert(home, Right { epoch, acts: false, former, missing_since });
        }
        Outcome::Done
    }

    /// Starts ordering writes for `home` under `epoch`. The control group allows that only once the region has caught up.
    pub(super) fn assume(&mut self, home: RegionId, epoch: u32) -> Result<Outcome, Refusal> {
        let known = self.state.rights.get(&home).cloned().unwrap_or_default();
        if epoch < known.epoch {
            return Err(Refusal::Fenced { home, epoch: known.epoch });
        }
        self.state.rights.insert(home, Right { epoch, acts: true, ..known });
        if self.state.edition < Edition::Format12 {
            return Ok(Outcome::Done);
        }
        self.journal_outbox(home);
        Ok(self.caught_up(home, epoch))
    }

    /// Records that this shard has everything that was written for `home` under epochs before `epoch`.
    pub(super) fn caught_up(&mut self, home: RegionId, epoch: u32) -> Outcome {
        if let Some(right) = self.state.rights.get_mut(&home).filter(|right| right.epoch == epoch) {
            right.missing_since = None;
            self.state.given.retain(|_, from| *from != home);
            self.state.outbox.remove(&home);
            self.clear_after_catch_up(home);
        }
        Outcome::Done
    }

    pub(super) fn adopt(&mut self, mode_version: u64) -> Outcome {
        self.state.adopted = self.state.adopted.max(Some(mode_version));
        Outcome::Done
    }
}
