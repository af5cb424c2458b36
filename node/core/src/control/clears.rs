//! Which regions must record a clear of a namespace.
//!
//! A former primary brings its unreplicated sessions to whichever region is primary when it returns, and that region destroys those
//! from before a clear. So while writes are unreconciled, every region that could take over must know of the clear.

use super::{ControlState, Region};
use crate::ids::{NamespaceId, RegionId};
use std::collections::BTreeMap;

impl ControlState {
    /// The regions that must record a clear, each with the home regions and epochs that it must have promised by then.
    ///
    /// # Errors
    /// A region that missed a failover, and whose replicas the primary has not fetched yet. It could take over with sessions that
    /// no primary has seen.
    pub fn clear_witnesses(
        &self,
        namespace: NamespaceId,
    ) -> Result<BTreeMap<RegionId, Vec<(RegionId, u32)>>, RegionId> {
        let mut witnesses = BTreeMap::<_, Vec<_>>::new();
        for home in self.regions.values() {
            for region in self.members().filter(|region| self.residency.allows(region.id, namespace, home.id)) {
                let is_writer = |other: &Region| other.id != region.id && home.is_unsettled(other.id);
                if home.unheard.contains(&region.id) && self.regions.values().any(is_writer) {
                    return Err(region.id);
                }
                if self.members().any(is_writer) {
                    witnesses.entry(region.id).or_default().push((home.id, home.epoch));
                }
            }
        }
        Ok(witnesses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::{ControlCommand, Step, samples::*};

    fn lose(state: &mut ControlState, lost: RegionId, answering: &[u16]) {
        done(state, give_up(lost));
        gather(state, lost, answering.iter().copied().map(RegionId));
        hand_to(state, lost, APAC);
    }

    fn witnesses(state: &ControlState) -> Result<Vec<u16>, RegionId> {
        state.clear_witnesses(NamespaceId(0)).map(|witnesses| witnesses.keys().map(|region| region.0).collect())
    }

    #[test]
    fn a_lost_region_is_needed_only_if_it_could_take_over_from_another_lost_one() {
        let mut state = world(5);
        assert_eq!(witnesses(&state), Ok(vec![]));
        lose(&mut state, NA, &[1, 2, 3, 4]);
        assert_eq!(witnesses(&state), Ok(vec![1, 2, 3, 4]));
        lose(&mut state, EU, &[2, 3, 4]);
        assert_eq!(witnesses(&state), Err(NA), "it may have replicas of eu's last sessions");
        take(&mut state, EU, Step::Absorbed { from: NA });
        assert_eq!(witnesses(&state), Ok(vec![0, 1, 2, 3, 4]));
        done(&mut state, ControlCommand::Forget { region: NA, at: AT });
        assert_eq!(witnesses(&state), Ok(vec![2, 3, 4]));
    }
}
