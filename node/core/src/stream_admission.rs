//! Which of a source's records a follower accepts.
//!
//! That depends on the two regions and on the home region, never on the record. Records of a home region pass unless one
//! of the two regions was its primary and has not reconciled its writes. Reconciliation needs no stream, so every pause
//! ends. Nothing is skipped either, so a cursor always means that the follower has everything before it.
//!
//! These decisions need the control state, so the shard's leader makes them before it logs a batch. `world` is the
//! latest control state that its node knows, which may be out of date.

use crate::{
    Key, Record, RegionId, Stamp, State,
    control::{ControlState, EPOCH_ALONE, Region},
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

/// The home regions whose records region `source` may send to region `here`: those that it is accepted as the primary of,
/// and those for which neither region has anything to reconcile. See [`crate::change_stream::Absorbed::believed`].
pub fn cleared_homes(
    world: Option<&ControlState>,
    here: RegionId,
    source: RegionId,
    accepted: HomeEpochs,
) -> HomeEpochs {
    let is_clear = |home: &&Region| !may_have_to_reconcile(home, source) && !may_have_to_reconcile(home, here);
    let homes = world.into_iter().flat_map(|world| world.regions.values());
    // The epoch that the source claims comes last and so counts: if it is outdated, the source has been fenced.
    homes.filter(is_clear).map(|home| (home.id, home.epoch)).chain(accepted).collect()
}

/// Whether `region` has unreconciled writes for a home region, or may turn out to have some when a handover ends.
fn may_have_to_reconcile(home: &Region, region: RegionId) -> bool {
    home.is_unsettled(region) || home.handover().is_some_and(|handover| handover.holders.contains(&region))
}

/// The home regions for which a shard of region `here` with these `rights` may have unreconciled writes, each with the
/// stamp of the earliest. See [`crate::change_stream::Absorbed::unreconciled`].
pub fn unreconciled_homes(
    rights: &BTreeMap<RegionId, Right>,
    world: Option<&ControlState>,
    here: RegionId,
) -> BTreeMap<RegionId, Stamp> {
    let since = |id: RegionId, right: &Right| {
        let Some(home) = world.and_then(|world| world.regions.get(&id)).filter(|home| home.epoch >= right.epoch) else {
            return Some(0);
        };
        // A home region that has sent its writes still counts as unsettled until it has copied the results.
        let has_sent = id == here && home.orphans.is_some();
        let cuts = home.cut.iter().filter(|((by, _), _)| *by == here).map(|(_, gap)| gap.stamp);
        if home.is_unsettled(here) && !has_sent {
            Some(cuts.min().unwrap_or(0))
        } else {
            home.handover().filter(|handover| handover.holders.contains(&here)).map(|_| 0)
        }
    };
    let lacking = rights.iter().filter(|(_, right)| !right.acts && right.missing_since.is_some());
    lacking.filter_map(|(id, right)| Some((*id, since(*id, right)?))).collect()
}

/// Checks that `records` concern no session of this shard, if it may have been fenced and has not logged that yet. Until
/// it has, it would not keep its writes for reconciliation, and would write on top of later epochs.
///
/// # Errors
/// The shard may have been fenced.
pub fn check_not_fenced(
    state: &State,
    world: Option<&ControlState>,
    records: &[(Key, Record)],
) -> Result<(), StreamBlocked> {
    let may_be_fenced = world.is_some_and(|world| may_be_fenced(state.rights(), world, records));
    let concerns_own_session = |(key, record): &(Key, Record)| {
        let written_for = state.record(key).map(|known| state.written_for(key, &known));
        written_for.into_iter().chain([record.home]).any(|home| state.acts_for(home).is_some())
    };
    let is_blocked = state.edition >= Edition::Format12 && may_be_fenced && records.iter().any(concerns_own_session);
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

/// Whether region `here` has to wait before it applies a copy from the primary of these `homes`. A copy drops the sessions that
/// its source lacks. But a primary that took over without hearing from this region has yet to fetch what only this region
/// received, which includes acknowledged writes.
pub fn must_await_fetch(world: Option<&ControlState>, here: RegionId, homes: &HomeEpochs) -> bool {
    let Some(world) = world else { return false };
    homes.iter().any(|(home, epoch)| {
        world.regions.get(home).is_some_and(|home| {
            let is_takeover_unknown =
                *epoch > home.epoch.max(EPOCH_ALONE) || *epoch == home.epoch && home.handover().is_some();
            is_takeover_unknown || home.unheard.contains(&here)
        })
    })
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
