//! Namespaces of the whole world.

use super::{ControlOutcome, ControlRefusal, ControlState};
use crate::{
    ids::NamespaceId,
    policy::{self, DEFAULT_NAMESPACE, Namespace, Policy},
};

/// A namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorldNamespace {
    /// Its number, which is never reused.
    pub id: NamespaceId,
    /// Its name, as in `AUTH name password`.
    pub name: String,
    /// Its settings.
    pub policy: Policy,
    /// Raised with each change of the policy.
    pub version: u64,
}

impl WorldNamespace {
    /// The namespace as the shards of a region see it.
    pub fn local(&self) -> Namespace {
        Namespace { id: self.id, name: self.name.clone(), policy: self.policy.clone() }
    }
}

impl ControlState {
    /// Adds a namespace under a number that is free.
    pub(super) fn add_namespace(
        &mut self,
        id: NamespaceId,
        name: String,
        policy: Policy,
    ) -> Result<ControlOutcome, ControlRefusal> {
        if !policy::is_namespace_name(&name) {
            return Err(ControlRefusal::BadNamespaceName(name));
        }
        if self.namespace(&name).is_ok() {
            return Err(ControlRefusal::NamespaceExists(name));
        }
        self.check_policy(id, &policy)?;
        self.set_stay(id, &name, &policy)?;
        self.next_namespace = self.next_namespace.max(id.0.saturating_add(1));
        self.namespaces.insert(id, WorldNamespace { id, name, policy, version: 1 });
        Ok(ControlOutcome::Namespace(id))
    }

    pub(super) fn set_namespace(
        &mut self,
        name: String,
        over: Option<u64>,
        policy: Policy,
    ) -> Result<ControlOutcome, ControlRefusal> {
        let known = self.namespace(&name)?;
        let (id, version) = (known.id, known.version);
        if over.is_some_and(|over| over != version) || !known.policy.moving.accepts(&policy.moving) {
            return Err(ControlRefusal::Changed { now: version });
        }
        self.check_policy(id, &policy)?;
        self.set_stay(id, &name, &policy)?;
        self.namespaces.insert(id, WorldNamespace { id, name, policy, version: version + 1 });
        Ok(ControlOutcome::Namespace(id))
    }

    /// Adds a namespace that a region had before it joined, under the number that its sessions use there.
    pub(super) fn bring_namespace(&mut self, namespace: Namespace) -> Result<ControlOutcome, ControlRefusal> {
        let Namespace { id, name, policy } = namespace;
        if self.namespaces.get(&id).is_some_and(|known| known.name == name && known.policy == policy) {
            return Ok(ControlOutcome::Namespace(id));
        }
        if self.namespaces.contains_key(&id) || self.dropped_namespaces.contains(&id) {
            return Err(ControlRefusal::NamespaceNumberUsed(id));
        }
        self.add_namespace(id, name, policy)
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

    fn check_policy(&self, id: NamespaceId, policy: &Policy) -> Result<(), ControlRefusal> {
        let Some(database) = policy.database else { return Ok(()) };
        let mut others = self.namespaces.values().filter(|other| other.id != id);
        let taken = others.find(|other| other.policy.database == Some(database));
        taken.map_or(Ok(()), |owner| Err(ControlRefusal::DatabaseTaken { database, owner: owner.name.clone() }))
    }
}
