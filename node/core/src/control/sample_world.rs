//! A world for the tests of other crates.

use super::{ControlCommand, ControlOutcome, ControlState};
use crate::{NodeId, RegionId};

/// Founds a world in `state`, and lets regions of these names join it. They are numbered from 0, and each names `voter`.
///
/// # Panics
/// One of these steps is refused.
pub fn sample_world(mut state: ControlState, names: &[&str], voter: Option<NodeId>) -> ControlState {
    assert_eq!(
        state.apply(ControlCommand::Found { world: 7, consistency: Default::default(), rehoming: false }),
        ControlOutcome::Done
    );
    for (number, name) in (0..).zip(names) {
        let (region, mark, name) = (RegionId(number), number.into(), (*name).to_owned());
        let join = ControlCommand::Join { region, mark, name, entrances: [].into(), place: None, voter };
        assert_eq!(state.apply(join), ControlOutcome::Region(region));
    }
    state
}
