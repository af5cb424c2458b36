//! Which sessions of a namespace a node hears of. No changes are told of those that stay in other areas, so nobody may keep a copy
//! of them that relies on this node.

use crate::backend::Backend;
use sojourn_core::{
    NamespaceId, RegionId,
    control::{ControlState, Stage},
};
use std::sync::Arc;

/// The home regions whose changes a node hears of, in a namespace where these are not all.
pub struct Horizon {
    world: Arc<ControlState>,
    here: RegionId,
}

impl Horizon {
    /// That of a namespace; `None` if the node hears of all its sessions.
    pub fn of(backend: &dyn Backend, namespace: NamespaceId) -> Option<Self> {
        let world = backend.world().filter(|world| world.residency.pseudonymous.contains(&namespace))?;
        let here = backend.region().region;
        // Once a namespace has ceased to stay, it takes a while until the other areas are followed.
        let is_sorting = world.regions.get(&here).is_some_and(|region| world.stage(region) == Stage::Sorting);
        let is_divided = world.members().any(|other| !world.residency.is_same_area(here, other.id));
        (is_divided && (is_sorting || world.residency.stays(namespace))).then_some(Self { world, here })
    }

    /// Whether the node hears of the sessions that are at home in this region.
    pub fn includes(&self, home: RegionId) -> bool {
        self.is_same_area(self.here, home)
    }

    /// Whether two regions are in one area.
    pub fn is_same_area(&self, one: RegionId, other: RegionId) -> bool {
        self.world.residency.is_same_area(one, other)
    }

    /// A number that changes whenever a horizon may have shrunk. Shards say that, too, but perhaps before this node knows.
    pub fn version(backend: &dyn Backend) -> u64 {
        backend.world().map_or(0, |world| world.residency.tightened)
    }
}
