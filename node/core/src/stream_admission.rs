//! What a follower concludes from a source's claim to be the primary of some home regions.
//!
//! These decisions need the control state, so the shard's leader makes them before it logs a batch. `world` is the
//! latest control state that its node knows, which may be out of date.

use crate::{
    Key, Record, RegionId, State,
    control::{ControlState, EPOCH_ALONE},
    state::{Edition, HomeEpochs, Right},
};
use std::collections::{BTreeMap, BTreeSet};

/// Why a shard accepts nothing from a source for now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamBlocked {
    /// The shard is primary for one of the source's home regions too, under an earlier epoch: it was fenced and has not
    /// logged that yet. What it wrote since must be reconciled, not merged with what others wrote.
    Fenced,
    /// The shard was primary for this home region of another region, and has not reconciled those writes yet.
    Unreconciled(RegionId),
}

/// The home regions for which the records of region `source` are accepted, out of those that it `acts` for. Its records
/// of the shard's own home region are accepted only once the shard's region has reconciled its own writes.
///
/// # Errors
/// The source's records could overwrite writes that have to be reconciled first.
pub fn accepted_homes(
    state: &State,
    world: Option<&ControlState>,
    source: RegionId,
    mut acts: HomeEpochs,
) -> Result<HomeEpochs, StreamBlocked> {
    let own = state.region();
    let may_take_in = |home: RegionId, epoch: u32| {
        world.and_then(|world| world.regions.get(&home)).is_some_and(|home| home.may_take_in(own, source, epoch))
    };
    if acts.iter().any(|(home, epoch)| state.acts_for(*home).is_some_and(|own| own < *epoch)) {
        return Err(StreamBlocked::Fenced);
    }
    let mut wrote = acts.iter().filter(|(home, _)| **home != own && state.may_have_acted(**home));
    if let Some((home, _)) = wrote.find(|(home, epoch)| !may_take_in(**home, **epoch)) {
        return Err(StreamBlocked::Unreconciled(*home));
    }
    if acts.get(&own).is_some_and(|epoch| !may_take_in(own, *epoch)) {
        acts.remove(&own);
    }
    Ok(acts)
}

/// Checks that `records` cannot replace a write of this shard that was made after a failover which the shard has not
/// logged yet. Until it has, it takes its own writes for replicated, and would not keep them for reconciliation.
///
/// # Errors
/// The shard may have been fenced.
pub fn check_not_fenced(
    state: &State,
    world: Option<&ControlState>,
    records: &[(Key, Record)],
) -> Result<(), StreamBlocked> {
    let may_be_fenced = world.is_some_and(|world| may_be_fenced(state.rights(), world, records));
    let replaces_own_write = || records.iter().any(|(key, _)| state.wrote_as_primary(key));
    let is_blocked = state.edition >= Edition::Format12 && may_be_fenced && replaces_own_write();
    if is_blocked { Err(StreamBlocked::Fenced) } else { Ok(()) }
}

/// Whether a shard with these `rights` may have been fenced before one of `records` was written: `world` says so, or is
/// older than the record. Epochs come from one counter, and whatever follows from a failover has its epoch or a later one.
pub fn may_be_fenced(rights: &BTreeMap<RegionId, Right>, world: &ControlState, records: &[(Key, Record)]) -> bool {
    let is_deposed = |(home, right): (&RegionId, &Right)| {
        right.acts && world.regions.get(home).is_some_and(|home| home.epoch > right.epoch)
    };
    rights.iter().any(is_deposed) || records.iter().any(|(_, record)| record.version.epoch > world.last_epoch)
}

/// The accepted home regions for which a stream shows how fresh the replicas are. After a failover, that is so only once
/// the shard has promised the source's epoch: from then on it knows whether it lacks writes of earlier primaries.
pub fn vouched_homes(state: &State, world: Option<&ControlState>, acts: &HomeEpochs) -> BTreeSet<RegionId> {
    let never_failed_over = |home: RegionId, epoch: u32| {
        let is_known = |world: &ControlState| {
            world.regions.get(&home).is_some_and(|home| home.epoch >= epoch && !world.may_have_changed_hands(home))
        };
        epoch == EPOCH_ALONE || world.is_some_and(is_known)
    };
    let is_vouched = |home: RegionId, epoch: u32| never_failed_over(home, epoch) || state.promised(home) >= epoch;
    acts.iter().filter(|(home, epoch)| is_vouched(**home, **epoch)).map(|(home, _)| *home).collect()
}
