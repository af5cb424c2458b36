//! A witness: a third site that gives two regions a majority for leases and failovers, and holds no sessions.
//!
//! It is not among [`ControlState::regions`], so nothing is replicated to it or looked up in it.
//!
//! With three regions, every majority has a member that knows of each confirmed logout. A witness knows of none. So a region counts as
//! *behind* from its fence on, when the other one stops waiting for it, until it is seen to have caught up. Meanwhile the witness's vote
//! does not make it a primary.

use super::{Cause, ControlRefusal, ControlState, FailoverMode, Handover};
use crate::ids::{NodeId, RegionId};
use std::collections::BTreeSet;

/// See the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Witness {
    /// Its number, which no region or other witness ever has.
    pub id: RegionId,
    /// Its name.
    pub name: String,
    /// Drawn with its data directory. A process that has lost its disk has forgotten its votes, and must not vote again.
    pub mark: u128,
    /// Its peer address.
    pub entrances: BTreeSet<String>,
    /// Its node; `None` once it is retired.
    pub voter: Option<NodeId>,
    /// The regions that may lack a confirmed logout.
    pub behind: BTreeSet<RegionId>,
    /// The version in which a region last fell behind.
    pub behind_since: u64,
}

/// Why a change that concerns a witness is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WitnessRefusal {
    /// One region needs no majority, and three have their own.
    #[error("a witness needs a cluster of exactly two regions, neither of them failed over")]
    NeedsTwoRegions,
    /// The witness with this name is the third site.
    #[error("this cluster has the witness {0}: run `sojourn region retire {0}` before you add another site")]
    Exists(String),
    /// The site with this name was admitted in the other role.
    #[error("`region.witness` on {0} must match `--witness` of `sojourn region add {0}`: correct one of the two")]
    WrongRole(String),
}

impl ControlState {
    /// The witness that votes, if any.
    pub fn witness(&self) -> Option<&Witness> {
        self.witnesses.last().filter(|witness| witness.voter.is_some())
    }

    /// Whether a number belongs to a witness, present, retired or only admitted.
    pub fn is_witness(&self, id: RegionId) -> bool {
        self.witnesses.iter().any(|witness| witness.id == id)
            || self.admitted.get(&id).is_some_and(|admitted| admitted.is_witness)
    }

    /// Those whose majority decides that a region is lost: the members and the witness.
    pub fn sites(&self) -> impl Iterator<Item = RegionId> {
        self.members().map(|region| region.id).chain(self.witness().map(|witness| witness.id))
    }

    /// Whether a region may lack logouts that only the other one has.
    pub fn is_behind(&self, region: RegionId) -> bool {
        self.failover.mode == FailoverMode::Automatic && self.witness().is_some_and(|it| it.behind.contains(&region))
    }

    /// Whether a region may be fenced without an operator now. Without a successor, that would only delay its recovery.
    pub fn may_fence(&self, region: RegionId) -> bool {
        self.is_automatic(region) && !self.members().any(|other| other.id != region && self.is_behind(other.id))
    }

    /// Whether enough regions have reported for a successor to be named.
    pub fn has_enough_reports(&self, handover: &Handover) -> bool {
        let votes = handover.reports.len() + usize::from(self.witness().is_some());
        handover.cause != Cause::Lost || 2 * votes > self.sites().count()
    }

    /// Whether `heir` has every confirmed logout once it has fetched what the reports contain.
    pub fn will_have_logouts(&self, heir: RegionId, handover: &Handover) -> bool {
        !self.is_behind(heir) || self.members().all(|region| handover.reports.contains_key(&region.id))
    }

    /// [`Witness::behind_since`], if a region is behind although logouts wait for it again.
    pub fn awaited_sync(&self) -> Option<u64> {
        let is_calm = self.is_settled() && self.members().all(|region| self.is_leased(region.id));
        self.witness().filter(|witness| is_calm && !witness.behind.is_empty()).map(|witness| witness.behind_since)
    }

    pub(super) fn confirm_sync(&mut self, since: u64) -> Result<(), ControlRefusal> {
        if self.awaited_sync() != Some(since) {
            return Err(ControlRefusal::Changed { now: self.version });
        }
        self.change_behind(BTreeSet::clear);
        Ok(())
    }

    /// An operator who gives a region up accepts the loss of what only that region has.
    pub(super) fn note_behind(&mut self, fenced: RegionId, cause: Cause) {
        self.change_behind(|behind| {
            behind.retain(|_| cause != Cause::Operator { force: true });
            behind.insert(fenced);
        });
    }

    /// No logout is confirmed under manual failover.
    pub(super) fn note_all_behind(&mut self) {
        let all = self.members().map(|region| region.id).collect();
        self.change_behind(|behind| *behind = all);
    }

    fn change_behind(&mut self, change: impl FnOnce(&mut BTreeSet<RegionId>)) {
        if let Some(witness) = self.witnesses.last_mut().filter(|witness| witness.voter.is_some()) {
            change(&mut witness.behind);
            witness.behind_since = self.version + 1;
        }
    }

    /// Adds an admitted witness and makes failover automatic, or updates its address.
    pub(super) fn join_witness(&mut self, new: Witness) -> Result<(), ControlRefusal> {
        if let Some(known) = self.witnesses.iter_mut().find(|known| known.mark == new.mark) {
            known.voter.ok_or(ControlRefusal::Forgotten(known.id))?;
            known.entrances = new.entrances;
            return Ok(());
        }
        self.check_newcomer(new.id, &new.name)?;
        if !self.is_witness(new.id) {
            return Err(WitnessRefusal::WrongRole(new.name).into());
        }
        self.check_two_regions()?;
        self.set_failover(FailoverMode::Automatic, self.failover.lease_ms)?;
        self.admitted.remove(&new.id);
        self.witnesses.push(new);
        self.note_all_behind();
        Ok(())
    }

    /// Failover becomes manual, because under leases either region would stop without the other.
    pub(super) fn retire_witness(&mut self, id: RegionId) -> Result<(), ControlRefusal> {
        let known = self.witnesses.iter_mut().find(|known| known.id == id).ok_or(ControlRefusal::UnknownRegion(id))?;
        if known.voter.take().is_none() {
            return Ok(());
        }
        known.entrances.clear();
        self.set_failover(FailoverMode::Operator, self.failover.lease_ms)
    }

    pub(super) fn check_two_regions(&self) -> Result<(), WitnessRefusal> {
        if self.members().count() == 2 && self.is_settled() { Ok(()) } else { Err(WitnessRefusal::NeedsTwoRegions) }
    }
}

#[cfg(test)]
mod model;
#[cfg(test)]
pub(super) mod tests;
