//! Founding, joining, and settings of regions: addresses, leases, routes.

use super::{
    ControlOutcome, ControlRefusal, ControlState, FailoverMode, FailoverPolicy, Region, Routing, WitnessRefusal,
};
use crate::{
    ids::{NodeId, RegionId},
    lease::{LEASE_MS_MAX, LEASE_MS_MIN},
    policy::{Consistency, DEFAULT_NAMESPACE},
    routing::Coordinates,
};
use std::collections::{BTreeMap, BTreeSet};

/// The longest region name, in bytes.
const NAME_BYTES_MAX: usize = 32;

impl ControlState {
    pub(super) fn found(
        &mut self,
        world: u128,
        consistency: Consistency,
        rehoming: bool,
    ) -> Result<(), ControlRefusal> {
        if world == 0 || (self.world != 0 && self.world != world) {
            return Err(ControlRefusal::World(self.world));
        }
        if let Some(default) = self.namespaces.get_mut(&DEFAULT_NAMESPACE).filter(|_| self.world == 0) {
            default.policy.consistency = consistency;
            default.policy.travel |= rehoming;
            self.rehomes_by_default = rehoming;
        }
        self.world = world;
        Ok(())
    }

    pub(super) fn join(
        &mut self,
        id: RegionId,
        mark: u128,
        name: String,
        entrances: BTreeSet<String>,
        place: Option<Coordinates>,
        voter: Option<NodeId>,
    ) -> Result<ControlOutcome, ControlRefusal> {
        if self.world == 0 {
            return Err(ControlRefusal::World(0));
        }
        if let Some(known) = self.regions.values().find(|region| region.mark == mark) {
            self.refuse_forgotten(known.id)?;
            return Ok(ControlOutcome::Region(known.id));
        }
        self.check_newcomer(id, &name)?;
        if self.is_witness(id) {
            return Err(WitnessRefusal::WrongRole(name).into());
        }
        let (epoch, lease_ms_max) = (self.draw()?, self.failover.granted_ms());
        let region = Region { id, name, mark, entrances, place, voter, epoch, lease_ms_max, ..Region::default() };
        self.admitted.retain(|other, admitted| *other != id && admitted.name != region.name);
        self.regions.insert(id, region);
        Ok(ControlOutcome::Region(id))
    }

    pub(super) fn check_newcomer(&self, id: RegionId, name: &str) -> Result<(), ControlRefusal> {
        if let Some(known) = self.name_of(id) {
            return Err(ControlRefusal::RegionNumberTaken { region: id, name: known.clone() });
        }
        let letters = name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
        if name.is_empty() || name.len() > NAME_BYTES_MAX || !letters {
            return Err(ControlRefusal::BadRegionName(name.to_owned()));
        }
        if self.names().any(|(_, known)| known == name) {
            return Err(ControlRefusal::RegionNameTaken(name.to_owned()));
        }
        self.witness().map_or(Ok(()), |witness| Err(WitnessRefusal::Exists(witness.name.clone()).into()))
    }

    pub(super) fn amend(
        &mut self,
        id: RegionId,
        entrances: BTreeSet<String>,
        place: Option<Coordinates>,
        heirs: Vec<RegionId>,
        voter: Option<NodeId>,
    ) -> Result<(), ControlRefusal> {
        let others = heirs.iter().all(|heir| *heir != id && self.regions.contains_key(heir));
        if !others || heirs.iter().collect::<BTreeSet<_>>().len() != heirs.len() {
            return Err(ControlRefusal::BadHeirs);
        }
        self.refuse_forgotten(id)?;
        let region = self.region_mut(id)?;
        region.entrances = entrances;
        region.place = place;
        region.heirs = heirs;
        region.voter = voter;
        Ok(())
    }

    pub(super) fn set_failover(&mut self, mode: FailoverMode, lease_ms: u64) -> Result<(), ControlRefusal> {
        if !(LEASE_MS_MIN..=LEASE_MS_MAX).contains(&lease_ms) {
            return Err(ControlRefusal::BadLease(lease_ms));
        }
        let changed = u64::from(mode != self.failover.mode);
        let mode_version = self.failover.mode_version + changed;
        if changed > 0 && mode == FailoverMode::Operator {
            // The way out if most former grantors are gone for good. No lease counts until its region adopts leases again.
            self.grantors.unsealed.clear();
            self.note_all_behind();
        }
        if self.has_grantors() && (changed > 0 || lease_ms != self.failover.lease_ms) {
            self.change_lease_terms();
        }
        self.failover = FailoverPolicy { mode, mode_version, lease_ms, ..self.failover };
        // Leases that were granted before keep their length.
        let granted_ms = self.failover.granted_ms();
        self.regions.values_mut().for_each(|region| region.lease_ms_max = region.lease_ms_max.max(granted_ms));
        Ok(())
    }

    pub(super) fn adopt(&mut self, id: RegionId, mode_version: u64) -> Result<(), ControlRefusal> {
        let now = self.failover.mode_version;
        let region = self.region_mut(id)?;
        // The version counts, not the mode: after two changes the mode has the same name but is a new one.
        if mode_version != now {
            return Err(ControlRefusal::Changed { now });
        }
        region.adopted = Some(mode_version);
        Ok(())
    }

    pub(super) fn set_routing(
        &mut self,
        over: u64,
        countries: BTreeMap<String, RegionId>,
        fallback: Option<RegionId>,
    ) -> Result<(), ControlRefusal> {
        let now = self.routing.version;
        if over != now {
            return Err(ControlRefusal::Changed { now });
        }
        countries.values().chain(&fallback).try_for_each(|region| self.region(*region).map(|_| ()))?;
        self.routing = Routing { version: now + 1, countries, fallback };
        Ok(())
    }
}
