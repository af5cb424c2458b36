//! Keeps requests from being served by a phase that was rolled back.
//!
//! A rollback does not wait for a region that was failed over. Such a region may still have writes from phase 5 in flight, and the
//! metadata that tells it of the rollback may also make it a primary again.

use crate::backend::moving::migration_of;
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{
    Command, Key, NamespaceId,
    control::ControlState,
    migration::{Moving, Phase},
    region::RegionState,
};

/// A namespace's migration according to the cluster metadata, if that has the namespace.
pub(crate) fn agreed_migration<'a>(
    region: &RegionState,
    world: Option<&'a ControlState>,
    namespace: NamespaceId,
) -> Option<&'a Moving> {
    let agreed = world?.namespaces.get(&namespace).filter(|agreed| !region.is_own_namespace(&agreed.name))?;
    Some(&agreed.policy.moving)
}

/// Whether the cluster metadata has an earlier phase than the region has adopted.
pub(crate) fn has_missed_rollback(region: &RegionState, world: Option<&ControlState>, key: &Key) -> bool {
    migration_of(region, key).is_some_and(|adopted| {
        let epoch = region.namespaces[&key.namespace()].policy.moving.epoch;
        let agreed = agreed_migration(region, world, key.namespace()).filter(|agreed| agreed.epoch > epoch);
        agreed.and_then(|agreed| agreed.migration.as_ref()).is_some_and(|agreed| agreed.phase < adopted.phase)
    })
}

/// Checks right before a batch is proposed that the old store would not miss it.
///
/// # Errors
/// It has a write that bypasses a migration which is not in phase 5.
pub(crate) fn check(region: &RegionState, world: Option<&ControlState>, batch: &WriteBatch) -> Result<(), WriteError> {
    let needs_mover = |key: &Key| {
        migration_of(region, key).is_some_and(|it| it.phase < Phase::Alone || has_missed_rollback(region, world, key))
    };
    let is_overtaken = |command: &Command| command.rules.bypasses_migration && needs_mover(&command.key);
    if batch.bypasses_migration() && batch.keys().iter().any(needs_mover) && batch.commands().iter().any(is_overtaken) {
        return Err(WriteError::Postponed);
    }
    Ok(())
}
