//! Areas as the world agrees on them: how [`Residency`] changes, how far each region has followed, and who may take over for whom.
//!
//! While sessions stay, a region is replaced only by one of its area, so whoever acts has all that was written. A region that is
//! alone in its area is the exception. Any other takes over its sessions that need not stay. Those that do are *closed* until it
//! is back: nobody else has them or writes them, so there is nothing to settle.

use super::{ControlRefusal, ControlState, Phase, Region};
use crate::{
    ids::{NamespaceId, RegionId},
    policy::{Policy, Stay, is_namespace_name},
    residency::Residency,
};
use std::collections::{BTreeMap, BTreeSet};

/// The versions of [`Residency`] up to which a region has taken each step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compliance {
    /// Its shards have all sessions that they may hold, and have dropped all others.
    pub sorted: u64,
    /// All its nodes have written their files anew, without what was dropped.
    pub erased: u64,
}

/// How far a region is with the latest change of [`Residency`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// It copies what it may hold, and drops what it may not.
    Sorting,
    /// Its files may still have what it has dropped.
    Erasing,
    /// It has what it may hold, and nothing else.
    Done,
}

/// Why something is refused for the sake of residency.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AreaRefusal {
    /// The region with this name is in no area.
    #[error(
        "region {0} is in no area. Assign every region to an area, as in `sojourn region areas set \
         europe=eu-west,eu-north americas=na`"
    )]
    Missing(String),
    /// Not a valid name.
    #[error("{0:?} is not a valid area name: use 1 to 64 letters, digits, `_` or `-`")]
    BadName(String),
    /// The region with this name may have writes that nobody else has.
    #[error(
        "data residency can only change while every region is the primary for its own sessions, and {0} is not: \
         `sojourn region status` shows what it is waiting for"
    )]
    NotAtRest(String),
    /// The region with this name would take its sessions to another area.
    #[error(
        "this change would take the sessions whose home is region {0} out of their area; to confirm, add \
         `--leave-area`"
    )]
    WouldLeave(String),
    /// Writes that wait for more regions than may hold them would never be acknowledged.
    #[error(
        "writes to {namespace} would need acknowledgements (`ack`) from more regions than the area {area} has \
         besides their home region: add a region to the area, or set `--ack local`"
    )]
    TooFewForAck {
        /// The namespace.
        namespace: String,
        /// The area.
        area: String,
    },
    /// The region with this name could not copy its sessions from anywhere.
    #[error("region {0} is still needed: it holds the only copy of the sessions pinned to its area")]
    OnlyHolder(String),
}

impl ControlState {
    /// Whether some namespace stays, so that areas decide who takes over.
    pub fn is_confined(&self) -> bool {
        self.residency.staying.iter().any(|namespace| self.namespaces.contains_key(namespace))
    }

    /// The other regions in the area of `home`.
    pub fn neighbours(&self, home: RegionId) -> impl Iterator<Item = &Region> {
        self.members().filter(move |other| other.id != home && self.residency.is_same_area(home, other.id))
    }

    /// Whether no other region may hold the sessions of `home` that stay.
    pub fn is_only_holder(&self, home: RegionId) -> bool {
        self.is_confined() && self.neighbours(home).next().is_none()
    }

    /// Whether `heir` may act for `home`, as far as areas go.
    pub fn may_succeed(&self, home: RegionId, heir: RegionId) -> bool {
        !self.is_confined() || self.residency.is_same_area(home, heir) || self.is_only_holder(home)
    }

    /// Whether the report of `other` shows what is missing of `home`. How far other areas have followed says nothing of the sessions
    /// that stay, or did until a moment ago: a report may have been on its way when the rule was lifted.
    pub(super) fn tells_the_cut(&self, home: RegionId, other: &Region) -> bool {
        let has_all = !self.is_confined() && self.stage(other) != Stage::Sorting;
        has_all || self.residency.is_same_area(home, other.id) || self.neighbours(home).next().is_none()
    }

    /// Whether a region of another area acts for `home`, so that nobody serves its sessions that stay.
    pub fn is_closed(&self, home: &Region) -> bool {
        let is_abroad = |holder: &RegionId| !self.residency.is_same_area(home.id, *holder);
        self.is_confined() && !home.is_forgotten() && home.holders().iter().any(is_abroad)
    }

    /// Whether nobody acts for `home` until a region of its area is back.
    pub fn is_heirless(&self, home: &Region) -> bool {
        let is_able = |other: &Region| other.phase == Phase::Serving && self.may_succeed(home.id, other.id);
        self.is_confined() && matches!(home.phase, Phase::Gathering(_)) && home.away && !self.members().any(is_able)
    }

    /// Whether a region that answered when `home` changed hands must know every write to a namespace that waited for other regions.
    pub fn is_covered(&self, namespace: NamespaceId, home: &Region) -> bool {
        let awaited = self.namespaces.get(&namespace).map_or(0, |known| known.policy.ack_regions);
        // One that is still sorting may have acknowledged a write from before the namespace began to stay.
        let may_know = |region: &&RegionId| {
            self.residency.allows(**region, namespace, home.id)
                || self.regions.get(region).is_some_and(|region| self.stage(region) == Stage::Sorting)
        };
        awaited == 0 || home.unheard.iter().filter(may_know).count() < usize::from(awaited)
    }

    /// How far a region is with the latest change.
    pub fn stage(&self, region: &Region) -> Stage {
        let Compliance { sorted, erased } = region.compliance;
        if sorted < self.residency.version {
            Stage::Sorting
        } else if erased < self.residency.tightened {
            Stage::Erasing
        } else {
            Stage::Done
        }
    }

    /// How far the slowest region is.
    pub fn world_stage(&self) -> Stage {
        self.members().map(|region| self.stage(region)).min().unwrap_or(Stage::Done)
    }

    pub(super) fn set_areas(
        &mut self,
        areas: BTreeMap<RegionId, String>,
        key: u128,
        leaves_area: bool,
    ) -> Result<(), ControlRefusal> {
        for (id, area) in &areas {
            let name = self.region(*id)?.name.clone();
            if !is_namespace_name(area) {
                return Err(AreaRefusal::BadName(area.clone()).into());
            }
            if self.is_confined() && !leaves_area && self.residency.areas.get(id).is_some_and(|known| known != area) {
                return Err(AreaRefusal::WouldLeave(name).into());
            }
        }
        if !areas.is_empty() || self.is_confined() {
            self.check_all_in(&areas)?;
        }
        self.namespaces.values().try_for_each(|known| self.check_ack(&areas, &known.name, &known.policy))?;
        let key = if self.residency.key == 0 { key } else { self.residency.key };
        self.reside(Residency { areas, key, ..self.residency.clone() })
    }

    /// Lets a namespace stay or not, as its next policy says.
    pub(super) fn set_stay(&mut self, id: NamespaceId, name: &str, policy: &Policy) -> Result<(), ControlRefusal> {
        self.check_ack(&self.residency.areas, name, policy)?;
        let mut next = self.residency.clone();
        match policy.stay {
            Stay::Area if next.staying.insert(id) => {
                self.check_all_in(&next.areas)?;
                next.pseudonymous.insert(id);
            }
            Stay::Anywhere if next.staying.remove(&id) => {}
            Stay::Area | Stay::Anywhere => return Ok(()),
        }
        self.reside(next)
    }

    fn reside(&mut self, mut next: Residency) -> Result<(), ControlRefusal> {
        // The sessions of a forgotten region belong to whoever acts for it.
        for gone in self.regions.values().filter(|region| region.is_forgotten()) {
            let of_holder = gone.holders().first().and_then(|holder| next.areas.get(holder));
            if let Some(area) = of_holder.or(self.residency.areas.get(&gone.id)).cloned() {
                next.areas.insert(gone.id, area);
            }
        }
        let (loosens, tightens) = (self.residency.is_loosened_by(&next), next.is_loosened_by(&self.residency));
        if loosens || tightens {
            // An area that is lost as a whole must not keep others from taking over for ever.
            let is_way_out = !tightens && !self.regions.values().any(|home| self.is_closed(home));
            let is_stuck = is_way_out && self.regions.values().any(|home| self.is_heirless(home));
            if let Some(region) = self.unsettled().filter(|_| !is_stuck) {
                return Err(AreaRefusal::NotAtRest(region.name.clone()).into());
            }
            next.version = self.version + 1;
            next.tightened = if tightens { next.version } else { next.tightened };
            for home in self.regions.values_mut() {
                if let Phase::Gathering(handover) = &mut home.phase {
                    // They were made without the sessions that may be held from now on.
                    handover.reports.clear();
                }
            }
        }
        self.residency = next;
        Ok(())
    }

    pub(super) fn comply(&mut self, id: RegionId, version: u64, stage: Stage) -> Result<(), ControlRefusal> {
        if version != self.residency.version {
            return Err(ControlRefusal::Changed { now: self.residency.version });
        }
        let Compliance { sorted, erased } = &mut self.region_mut(id)?.compliance;
        match stage {
            Stage::Sorting => {}
            Stage::Erasing => *sorted = version,
            Stage::Done => (*sorted, *erased) = (version, version),
        }
        Ok(())
    }

    fn check_all_in(&self, areas: &BTreeMap<RegionId, String>) -> Result<(), AreaRefusal> {
        let missing = self.members().find(|region| !areas.contains_key(&region.id));
        missing.map_or(Ok(()), |region| Err(AreaRefusal::Missing(region.name.clone())))
    }

    fn check_ack(&self, areas: &BTreeMap<RegionId, String>, name: &str, policy: &Policy) -> Result<(), AreaRefusal> {
        let of_members: Vec<&String> = self.members().filter_map(|region| areas.get(&region.id)).collect();
        let is_small =
            |area: &&String| of_members.iter().filter(|other| *other == area).count() <= policy.ack_regions.into();
        match BTreeSet::from_iter(of_members.iter().copied()).into_iter().find(is_small) {
            Some(area) if policy.stay == Stay::Area => {
                Err(AreaRefusal::TooFewForAck { namespace: name.to_owned(), area: area.clone() })
            }
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
