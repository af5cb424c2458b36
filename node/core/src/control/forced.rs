//! `region failover --force`: the operator's way out of a handover that cannot finish by itself.
//!
//! A handover may wait for a holder to step down, for a majority of reports, or for a successor that has all logouts and nothing to
//! reconcile. Giving a region up ends each such wait for that region, however the handover began and whatever its phase.

use super::{Cause, ControlRefusal, ControlState, Diagnosis, Handover, Phase, Region};
use crate::{RegionId, Stamp};
use std::collections::BTreeSet;

const FORCED: Cause = Cause::Operator { force: true };

impl ControlState {
    pub(super) fn force_fail_over(
        &mut self,
        lost: RegionId,
        diagnosis: Diagnosis,
        at: Stamp,
    ) -> Result<(), ControlRefusal> {
        let is_in_time = self.handovers().next().is_some() && !self.region(lost)?.is_forgotten();
        match self.fail_over(lost, (FORCED, diagnosis), at) {
            // It has nothing left to take away, but a handover may still depend on it.
            Err(ControlRefusal::Phase(_)) if is_in_time => {
                self.region_mut(lost)?.away = true;
                self.note_behind(lost, FORCED);
            }
            fenced => fenced?,
        }
        // Regions that were given up for other handovers need not be forced again.
        let earlier = BTreeSet::from_iter(self.handovers().flat_map(Handover::silent_given_up));
        let sites = BTreeSet::from_iter(self.sites());
        for handover in self.regions.values_mut().filter_map(Region::handover_mut) {
            // One that has acted since may have a lease again.
            handover.given_up.extend(earlier.difference(&handover.holders));
            handover.give_up(lost, &sites);
        }
        Ok(())
    }

    fn handovers(&self) -> impl Iterator<Item = &Handover> {
        self.regions.values().filter_map(Region::handover)
    }
}

impl Region {
    fn handover_mut(&mut self) -> Option<&mut Handover> {
        match &mut self.phase {
            Phase::Fenced(handover) | Phase::Gathering(handover) | Phase::CatchingUp { handover, .. } => Some(handover),
            Phase::Serving | Phase::Open(_) | Phase::Returning(_) => None,
        }
    }
}

impl Handover {
    fn silent_given_up(&self) -> impl Iterator<Item = RegionId> {
        self.given_up.iter().copied().filter(|region| !self.reports.contains_key(region))
    }

    /// An automatic failover keeps its need of a majority if that is within reach, and the operator spoke of another region.
    fn give_up(&mut self, lost: RegionId, sites: &BTreeSet<RegionId>) {
        self.given_up.insert(lost);
        let has_majority = 2 * sites.difference(&self.given_up).count() > sites.len();
        if self.cause != Cause::Failback && (self.holders.contains(&lost) || !has_majority) {
            self.cause = FORCED;
        }
    }
}

#[cfg(test)]
mod tests;
