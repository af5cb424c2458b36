//! Adding a region to a running cluster, and retiring one without losing a write.

use super::{AUTOMATIC_REGIONS_MIN, Cause, ControlCommand, ControlRefusal, ControlState, FailoverMode, Phase, Region};
use crate::{
    failover::heir_among,
    ids::{RegionId, Stamp},
};
use std::collections::BTreeSet;

/// A region that may connect, and has not joined yet. No request waits for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admitted {
    /// Its name.
    pub name: String,
    /// The peer addresses of some of its nodes.
    pub entrances: BTreeSet<String>,
    /// Whether it joins as a [`super::Witness`].
    pub is_witness: bool,
}

/// Why a region cannot be retired.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotRetirable {
    /// Nobody could take over.
    #[error("no other region can take over its sessions: add one, or fail one back first")]
    NoSuccessor,
    /// Pinned sessions would be lost.
    #[error("it holds the only copy of the sessions pinned to its area: add a region to that area first")]
    OnlyHolder,
    /// Writes to the namespace with this name could not be acknowledged any more.
    #[error(
        "too few regions would remain for the `ack` of namespace {0}: run `sojourn namespace set {0} --ack local` first"
    )]
    TooFewForAck(String),
}

impl ControlState {
    /// Admits a region. Until it has joined, that replaces an earlier admission with its number or name.
    pub(super) fn admit(&mut self, id: RegionId, admitted: Admitted) -> Result<(), ControlRefusal> {
        if self.name_of(id) == Some(&admitted.name) && self.is_witness(id) == admitted.is_witness {
            return if self.sites().any(|site| site == id) { Ok(()) } else { Err(ControlRefusal::Forgotten(id)) };
        }
        self.check_newcomer(id, &admitted.name)?;
        if admitted.is_witness {
            self.check_two_regions()?;
        }
        self.admitted.retain(|_, other| other.name != admitted.name);
        self.admitted.insert(id, admitted);
        Ok(())
    }

    /// Undoes an admission, unless the region has joined meanwhile.
    pub(super) fn withdraw_admission(&mut self, id: RegionId) -> Result<(), ControlRefusal> {
        if self.name_of(id).is_some() {
            return Err(ControlRefusal::NotGone(id));
        }
        self.admitted.remove(&id);
        Ok(())
    }

    /// The other region, in a cluster of two without leases.
    pub fn only_partner(&self, here: RegionId) -> Option<RegionId> {
        let mut others = self.members().map(|region| region.id).filter(|id| *id != here);
        others.next().filter(|_| others.next().is_none() && !self.is_leased(here))
    }

    /// Checks that the cluster can do without a region.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn check_retirement(&self, region: &Region) -> Result<(), NotRetirable> {
        if self.is_only_holder(region.id) {
            return Err(NotRetirable::OnlyHolder);
        }
        heir_among(self, region, |_| true).ok_or(NotRetirable::NoSuccessor)?;
        let holders = |namespace| {
            self.members()
                .filter(|other| other.id != region.id && self.residency.allows(other.id, namespace, region.id))
                .count()
        };
        let starved = self.namespaces.values().find(|known| holders(known.id) <= known.policy.ack_regions.into());
        starved.map_or(Ok(()), |namespace| Err(NotRetirable::TooFewForAck(namespace.name.clone())))
    }

    /// Whether too few regions for automatic failover remain without this one. Under leases, either would stop without the other.
    pub fn ends_automatic_failover(&self, region: RegionId) -> bool {
        self.failover.mode == FailoverMode::Automatic
            && self.members().filter(|other| other.id != region).count() < AUTOMATIC_REGIONS_MIN
    }

    /// The next command that retires a region, if one is due. `is_drained` says that no session is left that could move.
    pub fn plan_retirement(&self, region: &Region, is_drained: bool, at: Stamp) -> Option<ControlCommand> {
        if region.is_forgotten() {
            None
        } else if !region.draining {
            Some(ControlCommand::Drain { region: region.id, draining: true })
        } else if region.phase == Phase::Serving {
            is_drained.then_some(ControlCommand::Fence {
                region: region.id,
                cause: Cause::Operator { force: false },
                at,
            })
        } else if !self.has_handed_over_all(region) {
            None
        } else if self.ends_automatic_failover(region.id) {
            Some(ControlCommand::SetFailover { mode: FailoverMode::Operator, lease_ms: self.failover.lease_ms })
        } else {
            Some(ControlCommand::Retire { region: region.id, at })
        }
    }

    /// Removes a running region. Unlike `Forget`, this is refused while it may have a write that the others lack.
    pub(super) fn retire(&mut self, id: RegionId, at: Stamp) -> Result<(), ControlRefusal> {
        let region = self.region(id)?;
        if !self.has_handed_over_all(region) || self.check_retirement(region).is_err() {
            return Err(ControlRefusal::Phase(id));
        }
        let region = self.region_mut(id)?;
        region.leave_again();
        // Whatever it sends from now on is refused, as from any forgotten region.
        (region.away, region.diverged) = (true, true);
        self.forget_region(id, at)
    }

    fn has_handed_over_all(&self, region: &Region) -> bool {
        let is_needed = |home: &Region| {
            home.handover().is_some()
                || home.may_act(region.id)
                || home.is_unsettled(region.id)
                || home.unheard.contains(&region.id)
        };
        matches!(region.phase, Phase::Returning(_)) && !self.regions.values().any(is_needed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{control::samples::*, policy::Policy};

    #[test]
    fn a_region_is_retired_only_once_its_writes_are_reconciled() {
        let mut state = leased(world(3), 3_000);
        done(&mut state, give_up(APAC));
        gather(&mut state, APAC, [NA, EU]);
        hand_to(&mut state, APAC, EU);
        while !state.regions[&APAC].may_act_again() {
            let refusal = refused(&mut state, ControlCommand::Retire { region: APAC, at: AT });
            assert!(refusal.explain(&state).contains("of region r2;"));
            let next = onward(&state, APAC, EU).expect("a step");
            done(&mut state, next);
        }
        while let Some(command) = state.plan_retirement(&state.regions[&APAC], true, AT) {
            done(&mut state, command);
        }
        assert!(state.regions[&APAC].is_forgotten() && state.is_settled());
        assert_eq!(state.failover.mode, FailoverMode::Operator);
    }

    #[test]
    fn a_region_that_is_needed_is_not_retired() {
        let check = |state: &ControlState| state.check_retirement(&state.regions[&NA]);
        assert_eq!(check(&world(1)), Err(NotRetirable::NoSuccessor));
        let mut state = world(2);
        assert_eq!(check(&state), Ok(()));
        create_namespace(&mut state, "bank", Policy { ack_regions: 1, ..Policy::default() });
        assert_eq!(check(&state), Err(NotRetirable::TooFewForAck("bank".to_owned())));
        done(&mut state, areas(&["west", "east"]));
        create_namespace(&mut state, "pinned", staying());
        assert_eq!(check(&state), Err(NotRetirable::OnlyHolder));
    }
}
