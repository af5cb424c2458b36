//! Namespaces of a region: its own while it is alone, the world's if it belongs to a world.
//!
//! A region adopts the namespaces of the world's agreed state. This never overwrites namespaces that the region had
//! before it joined: the world adds them to its state. If they conflict with the world's, they stay as they are until
//! an operator decides ([`Contradiction`]).

#[cfg(test)]
mod tests;

use super::{RegionCommand, RegionOutcome, RegionRefusal, RegionState};
use crate::{
    control::{ControlCommand, ControlOutcome, ControlState, WorldNamespace},
    ids::NamespaceId,
    policy::{self, Consistency, DEFAULT_NAMESPACE, Namespace, Policy, default_namespace},
};
use std::collections::{BTreeMap, BTreeSet};

/// The namespaces that a region has adopted from the world.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Adopted {
    /// The version of the world's state that was adopted last; 0 for none.
    pub version: u64,
    /// The namespaces that are the world's, each with the last version that was adopted, or that was skipped because
    /// the region keeps its own settings. All other namespaces are the region's own.
    pub versions: BTreeMap<NamespaceId, u64>,
    /// Namespaces that the world has dropped, and whose sessions here are not destroyed yet.
    pub dropped: BTreeSet<NamespaceId>,
    /// The version of the world's state whose users were adopted last; 0 for none.
    pub users: u64,
}

/// The settings that namespaces begin with, as far as they depend on the release that bootstrapped the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NamespaceDefaults {
    /// The consistency of the default namespace, which others inherit.
    pub consistency: Consistency,
    /// See [`Policy::travel`].
    pub rehoming: bool,
}

impl NamespaceDefaults {
    /// Those of a cluster that this release bootstraps. Neither has an effect until there is a second region.
    pub const NEW_CLUSTER: Self = Self { consistency: Consistency::Strong, rehoming: true };

    /// The default namespace before anybody has changed it.
    fn default_namespace(self) -> Namespace {
        let mut namespace = default_namespace();
        (namespace.policy.consistency, namespace.policy.travel) = (self.consistency, self.rehoming);
        namespace
    }
}

/// Why a namespace in this region differs from the world's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Contradiction {
    /// Two namespaces cannot have the same number, name or database.
    #[error(
        "the namespace {own} was created before this region joined the cluster and has the same number, name or \
         database as the cluster's namespace {theirs}, which is therefore unavailable in this region. Drop one of \
         them with `sojourn namespace drop`, which deletes its sessions: {own} through a node of this region, or \
         {theirs} through a node of another region"
    )]
    InTheWay {
        /// The region's namespace.
        own: String,
        /// The world's namespace.
        theirs: String,
    },
    /// Numbers are never reused.
    #[error(
        "the namespace {own} was created before this region joined the cluster and has the number of a namespace \
         that the cluster has dropped, so other regions do not have it. Drop it here with `sojourn namespace drop \
         {own}`, which deletes its sessions, and create it again"
    )]
    NumberUsed {
        /// The region's namespace.
        own: String,
    },
    /// The password or another setting differs.
    #[error(
        "the namespace {name} had different settings or a different password in this region before it joined the \
         cluster, and still has them: apply the same settings to all regions with `sojourn namespace set {name}`"
    )]
    Policy {
        /// The name of both.
        name: String,
    },
}

impl RegionState {
    pub(super) fn set_defaults(&mut self, defaults: NamespaceDefaults) {
        if self.namespaces.get(&DEFAULT_NAMESPACE).is_some_and(|default| self.is_untouched(default)) {
            self.namespaces.insert(DEFAULT_NAMESPACE, defaults.default_namespace());
        }
        self.defaults = defaults;
    }

    /// Whether this is the default namespace with no setting that an operator chose, so that the cluster's may replace it.
    fn is_untouched(&self, namespace: &Namespace) -> bool {
        *namespace == self.defaults.default_namespace()
    }

    pub(super) fn create_namespace(&mut self, name: String, policy: Policy) -> Result<RegionOutcome, RegionRefusal> {
        if !policy::is_namespace_name(&name) {
            return Err(RegionRefusal::BadNamespaceName(name));
        }
        if self.namespace(&name).is_ok() {
            return Err(RegionRefusal::NamespaceExists(name));
        }
        let id = NamespaceId(self.next_namespace);
        self.check_database(id, &policy)?;
        self.next_namespace += 1;
        self.namespaces.insert(id, Namespace { id, name, policy });
        Ok(RegionOutcome::Namespace(id))
    }

    pub(super) fn set_namespace(&mut self, name: String, policy: Policy) -> Result<RegionOutcome, RegionRefusal> {
        let id = self.namespace(&name)?;
        if self.namespaces.get(&id).is_some_and(|now| !now.policy.moving.accepts(&policy.moving)) {
            return Err(RegionRefusal::NamespaceChanged(name));
        }
        self.check_database(id, &policy)?;
        self.namespaces.insert(id, Namespace { id, name, policy });
        Ok(RegionOutcome::Namespace(id))
    }

    pub(super) fn drop_namespace(&mut self, name: &str) -> Result<RegionOutcome, RegionRefusal> {
        let id = self.namespace(name)?;
        if id == DEFAULT_NAMESPACE {
            return Err(RegionRefusal::DefaultNamespace);
        }
        self.namespaces.remove(&id);
        self.adopted.versions.remove(&id);
        Ok(RegionOutcome::Namespace(id))
    }

    /// Adopts the world's namespaces as of `version`. Late and repeated calls change nothing.
    pub(super) fn adopt_namespaces(&mut self, version: u64, theirs: BTreeMap<NamespaceId, WorldNamespace>) {
        if version < self.adopted.version {
            return;
        }
        self.adopted.version = version;
        for (id, _) in self.adopted.versions.extract_if(.., |id, _| !theirs.contains_key(id)) {
            self.namespaces.remove(&id);
            self.adopted.dropped.insert(id);
        }
        for theirs in theirs.into_values() {
            self.next_namespace = self.next_namespace.max(theirs.id.0.saturating_add(1));
            self.adopt_namespace(&theirs);
        }
    }

    fn adopt_namespace(&mut self, theirs: &WorldNamespace) {
        if self.in_the_way(theirs).is_some() {
            return;
        }
        let known = self.adopted.versions.insert(theirs.id, theirs.version);
        let keeps = self.namespaces.get(&theirs.id).is_some_and(|ours| match known {
            Some(known) => known >= theirs.version,
            // The region had a namespace with the same number and name before: an operator has to decide which
            // settings apply.
            None => !self.is_untouched(ours),
        });
        if !keeps {
            self.namespaces.insert(theirs.id, theirs.local());
        }
    }

    /// The region's own namespace that conflicts with this one of the world.
    fn in_the_way(&self, theirs: &WorldNamespace) -> Option<&Namespace> {
        let database = theirs.policy.database;
        self.own_namespaces().find(|own| match (own.id == theirs.id, own.name == theirs.name) {
            (true, true) => false,
            (true, false) | (false, true) => true,
            (false, false) => database.is_some() && own.policy.database == database,
        })
    }

    /// The region's own namespaces.
    fn own_namespaces(&self) -> impl Iterator<Item = &Namespace> {
        self.namespaces.values().filter(|namespace| !self.adopted.versions.contains_key(&namespace.id))
    }

    /// Whether the region belongs to a world and has a namespace of its own with this name.
    pub fn is_own_namespace(&self, name: &str) -> bool {
        self.adopted.version != 0 && self.own_namespaces().any(|own| own.name == name)
    }

    /// The next command that adds one of the region's own namespaces to the world's state, if the world lacks one and
    /// would accept it.
    pub fn next_to_bring(&self, world: &ControlState) -> Option<ControlCommand> {
        let accepted = |command: &ControlCommand| {
            let outcome = world.clone().apply(command.clone());
            !matches!(outcome, ControlOutcome::Refused(_))
        };
        let bring = |own: &Namespace| match world.namespaces.get(&own.id) {
            None => Some(ControlCommand::BringNamespace { namespace: Box::new(own.clone()) }),
            // The default namespace, if nobody in the world has changed it yet.
            Some(theirs) if theirs.version == 0 && theirs.policy != own.policy && !self.is_untouched(own) => {
                let policy = own.policy.clone();
                let (name, over) = (own.name.clone(), Some(theirs.version));
                Some(ControlCommand::SetNamespace { name, over, policy: Box::new(policy) })
            }
            Some(_) => None,
        };
        self.own_namespaces().filter_map(bring).find(accepted)
    }

    /// The command that adopts the world's namespaces, if that changes anything.
    pub fn next_adoption(&self, world: &ControlState) -> Option<RegionCommand> {
        let mut after = self.clone();
        after.adopt_namespaces(world.version, world.namespaces.clone());
        // A later version with the same namespaces does not count as a change.
        after.adopted.version = self.adopted.version;
        let (version, namespaces) = (world.version, world.namespaces.clone());
        (after != *self).then_some(RegionCommand::AdoptNamespaces { version, namespaces })
    }

    /// The conflicts that an operator has to resolve before all namespaces here are the same as in the world.
    pub fn contradictions(&self, world: &ControlState) -> Vec<Contradiction> {
        if self.adopted.version == 0 {
            return Vec::new();
        }
        let in_the_way = world.namespaces.values().filter_map(|theirs| {
            let own = self.in_the_way(theirs)?.name.clone();
            Some(Contradiction::InTheWay { own, theirs: theirs.name.clone() })
        });
        let used = self.own_namespaces().filter(|own| world.dropped_namespaces.contains(&own.id));
        let differs = |theirs: &&WorldNamespace| {
            let is_known = self.adopted.versions.get(&theirs.id) == Some(&theirs.version);
            is_known && self.namespaces.get(&theirs.id).is_some_and(|ours| ours.policy != theirs.policy)
        };
        let policies = world.namespaces.values().filter(differs);
        in_the_way
            .chain(used.map(|own| Contradiction::NumberUsed { own: own.name.clone() }))
            .chain(policies.map(|theirs| Contradiction::Policy { name: theirs.name.clone() }))
            .collect()
    }

    fn check_database(&self, id: NamespaceId, policy: &Policy) -> Result<(), RegionRefusal> {
        let Some(database) = policy.database else { return Ok(()) };
        let taken = self.namespaces.values().find(|other| other.id != id && other.policy.database == Some(database));
        taken.map_or(Ok(()), |owner| Err(RegionRefusal::DatabaseTaken { database, owner: owner.name.clone() }))
    }

    /// The number of the namespace called `name`.
    ///
    /// # Errors
    /// No namespace has this name.
    pub fn namespace(&self, name: &str) -> Result<NamespaceId, RegionRefusal> {
        let found = self.namespaces.values().find(|namespace| namespace.name == name);
        found.map(|namespace| namespace.id).ok_or_else(|| RegionRefusal::UnknownNamespace(name.to_owned()))
    }
}
