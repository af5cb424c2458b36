//! Namespaces of the whole world, with the parts of their policies that concern more than one region.

use super::{ControlOutcome, ControlRefusal, ControlState};
use crate::{
    ids::{NamespaceId, RegionId},
    policy::{self, DEFAULT_NAMESPACE, Namespace, Policy},
};
use std::collections::BTreeSet;

/// The regions that may store the contents of sessions. The others get only existence, deadline and revocation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Residency {
    /// All regions.
    #[default]
    Anywhere,
    /// Only these regions.
    Only(BTreeSet<RegionId>),
}

impl Residency {
    /// Whether `region` may store the contents.
    pub fn allows(&self, region: RegionId) -> bool {
        match self {
            Self::Anywhere => true,
            Self::Only(regions) => regions.contains(&region),
        }
    }
}

/// A namespace's policy in the whole world.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorldPolicy {
    /// The settings that apply within a region.
    pub policy: Policy,
    /// The regions that may store the contents of its sessions.
    pub residency: Residency,
}

impl WorldPolicy {
    /// These settings, for sessions that every region may store.
    pub fn anywhere(policy: Policy) -> Self {
        Self { policy, residency: Residency::Anywhere }
    }

    /// Whether every acknowledged write must be known to at least one region that answered; `unheard` are the regions
    /// that did not.
    pub fn is_covered(&self, unheard: &BTreeSet<RegionId>) -> bool {
        let may_hold = unheard.iter().filter(|region| self.residency.allows(**region)).count();
        let ack_regions = self.policy.ack_regions;
        ack_regions == 0 || may_hold < usize::from(ack_regions)
    }
}

/// A namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorldNamespace {
    /// Its number, which is never reused.
    pub id: NamespaceId,
    /// Its name, as in `AUTH name password`.
    pub name: String,
    /// Its settings.
    pub policy: WorldPolicy,
    /// Raised with each change of the policy.
    pub version: u64,
}

impl WorldNamespace {
    /// The namespace as the shards of a region see it.
    pub fn local(&self) -> Namespace {
        Namespace { id: self.id, name: self.name.clone(), policy: self.policy.policy.clone() }
    }
}

impl ControlState {
    /// Adds a namespace under a number that is free.
    pub(super) fn add_namespace(
        &mut self,
        id: NamespaceId,
        name: String,
        policy: WorldPolicy,
    ) -> Result<ControlOutcome, ControlRefusal> {
        if !policy::is_namespace_name(&name) {
            return Err(ControlRefusal::BadNamespaceName(name));
        }
        if self.namespace(&name).is_ok() {
            return Err(ControlRefusal::NamespaceExists(name));
        }
        self.check_policy(id, &policy)?;
        self.next_namespace = self.next_namespace.max(id.0.saturating_add(1));
        self.namespaces.insert(id, WorldNamespace { id, name, policy, version: 1 });
        Ok(ControlOutcome::Namespace(id))
    }

    pub(super) fn set_namespace(
        &mut self,
        name: String,
        over: Option<u64>,
        policy: WorldPolicy,
    ) -> Result<ControlOutcome, ControlRefusal> {
        let known = self.namespace(&name)?;
        let (id, version) = (known.id, known.version);
        if over.is_some_and(|over| over != version) || !known.policy.policy.moving.accepts(&policy.policy.moving) {
            return Err(ControlRefusal::Changed { now: version });
        }
        self.check_policy(id, &policy)?;
        self.namespaces.insert(id, WorldNamespace { id, name, policy, version: version + 1 });
        Ok(ControlOutcome::Namespace(id))
    }

    /// Adds a namespace that a region had before it joined, under the number that its sessions use there.
    pub(super) fn bring_namespace(&mut self, namespace: Namespace) -> Result<ControlOutcome, ControlRefusal> {
        let Namespace { id, name, policy } = namespace;
        if self.namespaces.get(&id).is_some_and(|known| known.name == name && known.policy.policy == policy) {
            return Ok(ControlOutcome::Namespace(id));
        }
        if self.namespaces.contains_key(&id) || self.dropped_namespaces.contains(&id) {
            return Err(ControlRefusal::NamespaceNumberUsed(id));
        }
        self.add_namespace(id, name, WorldPolicy::anywhere(policy))
    }

    pub(super) fn drop_namespace(&mut self, name: &str) -> Result<ControlOutcome, ControlRefusal> {
        let id = self.namespace(name)?.id;
        if id == DEFAULT_NAMESPACE {
            return Err(ControlRefusal::DefaultNamespace);
        }
        self.namespaces.remove(&id);
        self.dropped_namespaces.insert(id);
        Ok(ControlOutcome::Namespace(id))
    }

    /// The namespace called `name`.
    ///
    /// # Errors
    /// No namespace has this name.
    pub fn namespace(&self, name: &str) -> Result<&WorldNamespace, ControlRefusal> {
        let found = self.namespaces.values().find(|namespace| namespace.name == name);
        found.ok_or_else(|| ControlRefusal::UnknownNamespace(name.to_owned()))
    }

    fn check_policy(&self, id: NamespaceId, policy: &WorldPolicy) -> Result<(), ControlRefusal> {
        if let Residency::Only(regions) = &policy.residency {
            regions.iter().try_for_each(|region| self.region(*region).map(|_| ()))?;
            let (more, others) = (policy.policy.ack_regions, (regions.len() as u64).saturating_sub(1));
            if u64::from(more) > others {
                return Err(ControlRefusal::AckBeyondResidency { more, others });
            }
        }
        let Some(database) = policy.policy.database else { return Ok(()) };
        let mut others = self.namespaces.values().filter(|other| other.id != id);
        let taken = others.find(|other| other.policy.policy.database == Some(database));
        taken.map_or(Ok(()), |owner| Err(ControlRefusal::DatabaseTaken { database, owner: owner.name.clone() }))
    }
}
