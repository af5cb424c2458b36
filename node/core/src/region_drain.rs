//! Chooses new home regions for the sessions of a region that is being drained.
//!
//! Each session goes to the region from which it is used, if that is known, otherwise to the nearest one. The region
//! must accept sessions and be allowed to store them. Sessions that no other region may store stay. This is a plan
//! without memory: the next leader of a shard finds from the world's agreed state which sessions still have to move,
//! and where. Sessions that have moved do not return when draining ends.

use crate::{
    control::{ControlState, Phase, Region},
    ids::{NamespaceId, RegionId},
};
use std::collections::BTreeMap;

/// Why a session stays in a region that is being drained.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stays {
    /// No other region may store it.
    Pinned,
    /// No region that may store it accepts sessions now: they are being drained too, or others act for them.
    NoRegion,
    /// Other regions act for the region, and they do not move its sessions.
    NotActing,
}

/// Whether a region accepts sessions of a namespace from other home regions: it acts for itself, is not being drained
/// and may store those of `from`.
pub fn takes_in(world: &ControlState, (from, to): (RegionId, RegionId), namespace: NamespaceId) -> bool {
    let region = world.regions.get(&to);
    region.is_some_and(|region| !region.draining && region.phase == Phase::Serving)
        && world.residency.allows(to, namespace, from)
}

/// The new home region of a session whose home region is `from`; `used_from` is the region from which it is used, if
/// that is known.
///
/// # Errors
/// The session stays, for this reason.
pub fn destination(
    world: &ControlState,
    from: RegionId,
    namespace: NamespaceId,
    used_from: Option<RegionId>,
) -> Result<RegionId, Stays> {
    let home = world.regions.get(&from).filter(|home| home.phase == Phase::Serving).ok_or(Stays::NotActing)?;
    let mut others =
        world.regions.values().filter(|other| other.id != from && world.residency.allows(other.id, namespace, from));
    let rank = |other: &&Region| (Some(other.id) != used_from, home.distance_km(other), other.id);
    let taking = others.clone().filter(|other| takes_in(world, (from, other.id), namespace));
    match taking.min_by_key(rank) {
        Some(other) => Ok(other.id),
        None if others.next().is_none() && world.regions.len() > 1 => Err(Stays::Pinned),
        None => Err(Stays::NoRegion),
    }
}

/// What draining will do with a region's sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forecast {
    /// The number of sessions that move to each region, if none is used from another region.
    pub goes: BTreeMap<RegionId, u64>,
    /// The number of sessions that stay, by reason and namespace.
    pub stays: BTreeMap<(Stays, NamespaceId), u64>,
}

impl Forecast {
    /// The forecast for the region `from` with this number of sessions in each namespace.
    pub fn of(world: &ControlState, from: RegionId, sessions: &BTreeMap<NamespaceId, u64>) -> Self {
        let mut forecast = Self::default();
        for (namespace, count) in sessions.iter().filter(|(_, count)| **count > 0) {
            let part = match destination(world, from, *namespace, None) {
                Ok(to) => forecast.goes.entry(to).or_default(),
                Err(why) => forecast.stays.entry((why, *namespace)).or_default(),
            };
            *part += count;
        }
        forecast
    }
}

#[cfg(test)]
mod tests;
