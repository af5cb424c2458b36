//! Chooses the key that encrypts the values of a namespace: one that every node of every region has.
//!
//! The choice is one of the namespace's settings. So all nodes go by it, also while others are away, and no node encrypts with a key
//! that another one lacks. A key that was put in front of the others takes over by itself once all nodes say that they have it.

use super::Codec;
use crate::{
    backend::{Backend, Unavailable},
    controller::{Controller, Next, Schedule, StepResult},
    rpc::{Handlers, forwarding::WireResult, messages::status::KeyMark, remote},
};
use sojourn_core::{
    RegionId,
    policy::{Namespace, Policy},
    region::{RegionCommand, RegionOutcome, RegionState},
};
use std::{sync::Arc, time::Duration};

/// The format that has encrypted values.
const SEALED_SINCE: u8 = 7;

/// How often the coordinator looks for a newer key.
const LOOK_EVERY: Duration = Duration::from_secs(2);

impl Codec {
    pub(crate) fn serve_remote(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.spawn(
            remote::SEALING_KEYS,
            self,
            |codec, ()| async move { Ok(WireResult(codec.region_keys().await)) },
        );
    }

    /// Names the key in a change that makes a namespace encrypt its values.
    ///
    /// # Errors
    /// Not every node has a key. The text names one that lacks it.
    pub(crate) async fn with_sealing_key(&self, mut command: RegionCommand) -> Result<RegionCommand, Unavailable> {
        let region = self.store.region();
        let seals = |name: &str| {
            let known = region.namespaces.values().find(|namespace| namespace.name == name);
            known.is_some_and(|known| known.policy.envelope.seal)
        };
        let begins = match &command {
            RegionCommand::CreateNamespace { policy, .. } => policy.envelope.seal,
            RegionCommand::SetNamespace { name, policy } => policy.envelope.seal && !seals(name),
            _other => false,
        };
        // An earlier format is refused where the change is agreed on.
        if !begins || self.store.written_format() < SEALED_SINCE {
            return Ok(command);
        }
        let first = self.shared_keys().await?.into_iter().next();
        if let RegionCommand::CreateNamespace { policy, .. } | RegionCommand::SetNamespace { policy, .. } = &mut command
        {
            policy.envelope.key = first.map(|key| key.name).unwrap_or_default();
        }
        Ok(command)
    }

    /// The keys that every node of this region has, in the order of this node's ring.
    ///
    /// # Errors
    /// A node does not answer, or has no key at all.
    pub(crate) async fn region_keys(&self) -> Result<Vec<KeyMark>, Unavailable> {
        let mut shared = self.key_ring().keys().marks();
        for member in self.reporter.status().await.members.into_values() {
            let name = member.member.name;
            let Some(node) = member.node else {
                return Err(Unavailable::Refused(format!(
                    "cannot check whether node {name} has an encryption key: start it, or remove it with `sojourn \
                     cluster remove-node`"
                )));
            };
            if node.sealing.keys.is_empty() {
                return Err(Unavailable::Refused(format!(
                    "node {name} has no encryption key: create a key ring with `sojourn keys new FILE`, copy it to \
                     every node, and set `sealing.keys` to its path"
                )));
            }
            shared.retain(|key| node.sealing.keys.contains(key));
        }
        Ok(shared)
    }

    /// The keys that every node of every region has, at least one.
    async fn shared_keys(&self) -> Result<Vec<KeyMark>, Unavailable> {
        let mut shared = self.region_keys().await?;
        if let Some(router) = self.store.host.router().map_err(|_| Unavailable::Loading)? {
            for region in router.regions.regions() {
                let theirs = self.store.host.region_client()?.call(remote::SEALING_KEYS, region, ()).await?.0?;
                shared.retain(|key| theirs.contains(key));
            }
        }
        if shared.is_empty() {
            let reason = "the nodes have no key in common: copy one file to all of them; `sojourn keys show` says which node has which";
            return Err(Unavailable::Refused(reason.to_owned()));
        }
        Ok(shared)
    }

    /// Has namespaces encrypt with a newer key, if every node has it.
    async fn rotate(&self) -> Result<(), Unavailable> {
        let (keys, others) = (self.key_ring().keys().marks(), self.store.other_regions());
        let names: Vec<String> = behind(&self.store.region(), &others, &keys).map(|one| one.name.clone()).collect();
        if names.is_empty() {
            return Ok(());
        }
        let shared = self.shared_keys().await?;
        for name in names {
            // That has taken a while, in which an operator may have changed other settings.
            let region = self.store.region();
            let Some(Namespace { policy, .. }) = behind(&region, &others, &keys).find(|one| one.name == name) else {
                continue;
            };
            let Some(key) = newer(&keys, &policy.envelope.key).iter().find(|key| shared.contains(key)) else {
                continue;
            };
            let mut policy: Policy = policy.clone();
            policy.envelope.key.clone_from(&key.name);
            let change = RegionCommand::SetNamespace { name: name.clone(), policy };
            if let RegionOutcome::Refused(refusal) = self.store.change_region(change).await? {
                return Err(Unavailable::Refused(refusal.to_string()));
            }
            tracing::info!(namespace = name, key = key.name, "rotated the encryption key of a namespace");
        }
        Ok(())
    }
}

/// The namespaces for which this region may choose a newer key. For those of the world the first of its regions does: if the rings
/// were in different orders, each region would otherwise take back what another one has chosen, and store all sessions anew.
fn behind<'a>(
    region: &'a RegionState,
    others: &[RegionId],
    keys: &'a [KeyMark],
) -> impl Iterator<Item = &'a Namespace> + use<'a> {
    let is_first = others.iter().all(|other| region.region < *other);
    let sealed = region.namespaces.values().filter(|namespace| namespace.policy.envelope.seal);
    let chosen_here = sealed.filter(move |namespace| is_first || region.is_own_namespace(&namespace.name));
    chosen_here.filter(move |namespace| !newer(keys, &namespace.policy.envelope.key).is_empty())
}

/// The keys that come before this one; all of them if it is not there.
fn newer<'a>(keys: &'a [KeyMark], name: &str) -> &'a [KeyMark] {
    &keys[..keys.iter().position(|key| key.name == name).unwrap_or(keys.len())]
}

/// Activates a newer key once every node has it.
pub(crate) struct KeyRotation {
    pub codec: Arc<Codec>,
}

impl Controller for KeyRotation {
    const NAME: &'static str = "key_rotation";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).on_coordinator().delayed()
    }

    async fn step(&mut self) -> StepResult {
        self.codec.rotate().await?;
        Ok(Next::Scheduled)
    }

    fn on_new_error(&self, reason: &str) {
        tracing::warn!(reason, "cannot activate the first key of the key ring yet");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{NamespaceId, policy::Envelope};

    fn ring<const KEYS: usize>(names: [&str; KEYS]) -> [KeyMark; KEYS] {
        names.map(|name| KeyMark { name: name.to_owned(), check: 0 })
    }

    #[test]
    fn only_keys_in_front_of_the_present_one_are_newer() {
        let keys = ring(["c", "b", "a"]);
        let names = |present: &str| newer(&keys, present).iter().map(|key| &*key.name).collect::<String>();
        assert_eq!([names("c"), names("b"), names("a"), names("gone"), names("")], ["", "c", "cb", "cba", "cba"]);
    }

    #[test]
    fn one_region_chooses_for_the_world() {
        let mut region = RegionState { region: RegionId(1), ..RegionState::default() };
        for (id, name) in [(NamespaceId(1), "worlds"), (NamespaceId(2), "own")] {
            let envelope = Envelope { key: "a".to_owned(), ..Envelope::default().sealing(true) };
            let policy = Policy { envelope, ..Policy::default() };
            region.namespaces.insert(id, Namespace { id, name: name.to_owned(), policy });
        }
        region.adopted.version = 1;
        region.adopted.versions.insert(NamespaceId(1), 1);
        let names = |others: &[RegionId], keys: &[KeyMark]| -> Vec<String> {
            behind(&region, others, keys).map(|namespace| namespace.name.clone()).collect()
        };
        assert_eq!(names(&[RegionId(2)], &ring(["b", "a"])), ["worlds", "own"]);
        assert_eq!(names(&[RegionId(0), RegionId(2)], &ring(["b", "a"])), ["own"]);
        assert!(names(&[RegionId(2)], &ring(["a", "b"])).is_empty(), "its key is the first one");
    }
}
