//! The history of recent failovers. The rest of the state forgets each one when it is over.

use super::{Cause, ControlRefusal, ControlState, Phase, Region};
use crate::{RegionId, Stamp, liveness::Failure, reconciliation::Tally};
use std::collections::BTreeSet;

/// The oldest incident is forgotten beyond so many.
pub const INCIDENTS_MAX: usize = 64;

/// What the node that asks for a failover knows of the region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Diagnosis {
    /// How it has failed, if the failover is automatic.
    pub failure: Option<Failure>,
    /// For how long it has not answered, in ms; 0 if it does, or if that is unknown.
    pub silent_ms: u64,
}

/// One failover of a region, until its failback.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incident {
    /// The region.
    pub region: RegionId,
    /// When it was fenced.
    pub at: Stamp,
    /// Who decided that.
    pub cause: Cause,
    /// Why.
    pub diagnosis: Diagnosis,
    /// The regions that have taken over, in order.
    pub successors: Vec<RegionId>,
    /// The length of the period before the fence from which writes may be missing, in ms; `None` until there is a successor.
    pub unreplicated_ms: Option<u64>,
    /// What became of those writes.
    pub reconciled: Option<Tally>,
    /// When its last failback began.
    pub failback_at: Option<Stamp>,
    /// Whether the region is its own primary again.
    pub is_over: bool,
}

impl Incident {
    /// The data-loss window of a region that stopped when it fell silent, in ms. The time until the failover does not count.
    pub fn loss_window_ms(&self) -> Option<u64> {
        self.unreplicated_ms.map(|ms| ms.saturating_sub(self.diagnosis.silent_ms).max(ms.min(1)))
    }

    fn update(&mut self, region: &Region) {
        let new = BTreeSet::from_iter(region.holders().into_iter().filter(|holder| *holder != region.id));
        self.successors.extend(&new - &self.successors.iter().copied().collect());
        let own_gaps = region.cut.iter().filter(|((by, _), _)| *by == region.id);
        self.unreplicated_ms = self.unreplicated_ms.or(own_gaps.map(|(_, gap)| gap.ms).max());
        self.reconciled = self.reconciled.or(region.orphans);
        let failback = region.handover().filter(|handover| handover.cause == Cause::Failback);
        self.failback_at = failback.map(|handover| handover.since).or(self.failback_at);
        self.is_over = region.phase == Phase::Serving;
    }
}

impl ControlState {
    /// The incident of a region that has not been failed back.
    pub fn open_incident(&self, region: RegionId) -> Option<&Incident> {
        self.incidents.iter().rfind(|incident| incident.region == region && !incident.is_over)
    }

    /// Fences a region, and begins an incident if it was serving.
    pub(super) fn fail_over(
        &mut self,
        region: RegionId,
        (cause, diagnosis): (Cause, Diagnosis),
        at: Stamp,
    ) -> Result<(), ControlRefusal> {
        let was_serving = self.region(region)?.phase == Phase::Serving;
        self.fence(region, cause, at)?;
        if was_serving {
            let (successors, unreplicated_ms, reconciled, failback_at, is_over) = Default::default();
            self.incidents.push(Incident {
                region,
                at,
                cause,
                diagnosis,
                successors,
                unreplicated_ms,
                reconciled,
                failback_at,
                is_over,
            });
            self.incidents.drain(..self.incidents.len().saturating_sub(INCIDENTS_MAX));
        }
        Ok(())
    }

    pub(super) fn update_incidents(&mut self) {
        for incident in self.incidents.iter_mut().filter(|incident| !incident.is_over) {
            self.regions.get(&incident.region).inspect(|region| incident.update(region));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::{
        ControlCommand, Step,
        samples::{APAC, EU, NA, done, gather, hand_to, take, world},
    };

    #[test]
    fn an_incident_outlives_its_failback_and_the_history_is_bounded() {
        let (mut state, orphans) = (world(3), Tally { journaled: 2, ..Tally::default() });
        for at in 0..=INCIDENTS_MAX as u64 {
            let (cause, diagnosis) = (Cause::Operator { force: true }, Diagnosis { failure: None, silent_ms: 9 });
            done(&mut state, ControlCommand::FailOver { region: NA, cause, at, diagnosis });
            gather(&mut state, NA, [EU, APAC]);
            hand_to(&mut state, NA, EU);
            assert_eq!(state.open_incident(NA).map(|open| (open.at, open.reconciled)), Some((at, None)));
            for step in [Step::Return, Step::Settled { by: NA, orphans }, Step::Reconciled] {
                take(&mut state, NA, step);
            }
            done(&mut state, ControlCommand::Failback { region: NA, at: 1_000 });
            for region in [EU, NA] {
                take(&mut state, NA, Step::Report { region, report: Default::default() });
            }
            hand_to(&mut state, NA, NA);
        }
        let Incident { at, successors, reconciled, failback_at, is_over, .. } = state.incidents[0].clone();
        assert_eq!((at, successors, reconciled, failback_at, is_over), (1, vec![EU], Some(orphans), Some(1_000), true));
        assert_eq!((state.incidents.len(), state.open_incident(NA)), (INCIDENTS_MAX, None));
    }
}
