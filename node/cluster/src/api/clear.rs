//! Clears a namespace in all regions.
//!
//! A shard destroys only the sessions of the home regions that it acts for, and during a failover no shard acts for the
//! failed region. So the clear goes by home region, not by region: it succeeds once the primary of each has confirmed it.
//! A session that moves meanwhile can be missed by both of its primaries, so all of them are then asked for such sessions.
//! So are the regions that could get a lost region's unreplicated sessions later: see [`ControlState::clear_witnesses`].

use crate::backend::{
    Backend, Unavailable,
    bulk::{BulkOperation, BulkOutcome, CLOCKS_APART_MS},
};
use futures::future::join_all;
use sojourn_core::{NamespaceId, RegionId, Rules, Stamp, control::ControlState};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How long a clear waits for a home region to have a primary that answers. A planned failover takes less.
const PATIENCE: Duration = Duration::from_secs(5);

/// The pause before the home regions that are left are tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The format since which shards can check for sessions that were moving.
const CHECK_SINCE: u8 = 12;

/// Destroys all sessions of a namespace that were created before this call. Returns how many.
///
/// # Errors
/// Some home region has no primary that answers. The sessions of the others have been destroyed.
pub async fn clear(backend: &dyn Backend, namespace: NamespaceId, rules: Rules) -> Result<u64, Unavailable> {
    let before = backend.now_ms().saturating_add(CLOCKS_APART_MS);
    let clear = Clear { backend, namespace, rules, before };
    // Always, and first: if this region refuses, as it does during a migration, nothing is destroyed anywhere.
    let mut destroyed = clear.operation(Vec::new()).write(backend).await?;
    let Some(world) = backend.world() else {
        // Without a control group there has been no failover.
        for region in backend.other_regions() {
            destroyed += clear.run_at(region, Vec::new()).await?;
        }
        return Ok(destroyed);
    };
    let deadline = Instant::now() + PATIENCE;
    // Regions that are still joining act for themselves.
    let homes: BTreeSet<RegionId> = world.regions.keys().copied().chain(backend.other_regions()).collect();
    let mut left = homes.clone();
    loop {
        let world = backend.world().unwrap_or_else(|| world.clone());
        let (count, failure) = clear.round(&world, &mut left).await;
        destroyed += count;
        let failure = match left.first() {
            Some(home) => failure.unwrap_or_else(|| Unavailable::not_acting(*home, Some(&world))),
            None => {
                let Err(failure) = clear.confirm(&world, &homes).await else { return Ok(destroyed) };
                left.clone_from(&homes);
                failure
            }
        };
        if Instant::now() >= deadline || matches!(failure, Unavailable::DiskFull | Unavailable::Refused(_)) {
            return Err(failure);
        }
        sleep(RETRY_PAUSE).await;
    }
}

struct Clear<'a> {
    backend: &'a dyn Backend,
    namespace: NamespaceId,
    rules: Rules,
    before: Stamp,
}

impl Clear<'_> {
    fn operation(&self, homes: Vec<(RegionId, u32)>) -> BulkOperation {
        BulkOperation::clearing(self.namespace, self.rules, self.before, homes)
    }

    async fn run_at(&self, region: RegionId, homes: Vec<(RegionId, u32)>) -> Result<u64, Unavailable> {
        match self.backend.run_bulk_at(region, self.operation(homes)).await? {
            BulkOutcome::Ended(count) => Ok(count),
            BulkOutcome::EpochTooLow { .. } => Ok(0),
        }
    }

    /// Has all primaries and witnesses record the clear, and confirm that they know no live session that was moving.
    async fn confirm(&self, world: &ControlState, homes: &BTreeSet<RegionId>) -> Result<(), Unavailable> {
        if homes.len() == 1 || self.backend.written_format() < CHECK_SINCE {
            return Ok(());
        }
        let mut regions = world.clear_witnesses(self.namespace).map_err(|region| unconfirmed(world, region))?;
        for primary in by_primary(world, self.namespace, homes).into_keys() {
            regions.entry(primary).or_default();
        }
        let checks = regions.into_iter().map(|(region, homes)| async move {
            let check = BulkOperation::checking_clear(self.namespace, self.rules, self.before, homes);
            self.backend.run_bulk_at(region, check).await.map(drop).map_err(|_| unconfirmed(world, region))
        });
        join_all(checks).await.into_iter().collect()
    }

    /// Asks the primaries of the home regions that are `left`, all at once, and removes those that are cleared. Returns
    /// how many sessions were destroyed, and one failure if there was any.
    async fn round(&self, world: &ControlState, left: &mut BTreeSet<RegionId>) -> (u64, Option<Unavailable>) {
        let primaries = by_primary(world, self.namespace, left);
        let results = join_all(primaries.iter().map(|(region, homes)| self.run_at(*region, homes.clone()))).await;
        // Shards that write format 11 or earlier do not check the epochs. At least this node must know of no later ones.
        let now = self.backend.world();
        let epoch_now = |home| Some(now.as_ref()?.regions.get(home)?.epoch);
        let (mut destroyed, mut failure) = (0, None);
        for (homes, result) in primaries.values().zip(results) {
            match result {
                Ok(count) => {
                    destroyed += count;
                    for (home, _) in homes.iter().filter(|(home, epoch)| epoch_now(home).unwrap_or(0) == *epoch) {
                        left.remove(home);
                    }
                }
                Err(error) => failure = Some(error),
            }
        }
        (destroyed, failure)
    }
}

fn unconfirmed(world: &ControlState, region: RegionId) -> Unavailable {
    let name = world.regions.get(&region).map_or_else(|| region.0.to_string(), |region| region.name.clone());
    Unavailable::Undecided(format!(
        "region {name} has not confirmed the clear, so sessions that were moving, or that a lost region had not replicated, \
         may survive it; all others are deleted. Try again, after {name} is back if it is down"
    ))
}

/// The home regions that each primary has to clear, with their epochs. Those that have no primary for the namespace are
/// missing.
fn by_primary(
    world: &ControlState,
    namespace: NamespaceId,
    homes: &BTreeSet<RegionId>,
) -> BTreeMap<RegionId, Vec<(RegionId, u32)>> {
    let mut primaries: BTreeMap<RegionId, Vec<(RegionId, u32)>> = BTreeMap::new();
    for id in homes {
        let (primary, epoch) = match world.regions.get(id) {
            // A region of another area has taken over, and does not have the sessions that stay.
            Some(home) if world.is_closed(home) && world.residency.stays(namespace) => continue,
            Some(home) => (home.holders().first().copied(), home.epoch),
            None => (Some(*id), 0),
        };
        if let Some(primary) = primary {
            primaries.entry(primary).or_default().push((*id, epoch));
        }
    }
    primaries
}
