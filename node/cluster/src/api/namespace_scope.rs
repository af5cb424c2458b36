//! Decides who may use a namespace, and checks session ids against it.

use super::Api;
use crate::backend::admit::ids::{BadId, check_id};
use sojourn_consensus::trace;
use sojourn_core::{
    Key, NamespaceId, RegionId, Request, Rules, Slot, Stamp,
    minted_ids::{MintKey, Minted},
    policy::{Namespace, Policy},
    region::{DEFAULT_NAMESPACE_NAME, RegionState},
};
use sojourn_proto::sessions::Failure;
use std::net::IpAddr;

/// The caller, as the protocol identified it.
#[derive(Clone)]
pub struct Caller {
    /// The name of the namespace; `None` for the default one.
    pub namespace: Option<String>,
    /// The password that the caller sent.
    pub password: Option<Box<[u8]>>,
    /// Whether the caller runs on the node's own machine.
    pub is_local: bool,
    /// The address of the client for whom it calls, if that is known.
    pub address: Option<IpAddr>,
}

/// A namespace that a caller may use.
#[derive(Clone, Copy)]
pub struct NamespaceScope<'a> {
    region: &'a RegionState,
    namespace: &'a Namespace,
    address: Option<IpAddr>,
}

impl Api {
    /// Gives a caller access to the namespace that it names. Unknown names and wrong passwords give the same error.
    ///
    /// # Errors
    /// [`Failure::Locked`], and [`Failure::Loading`] before the region is founded.
    pub async fn enter<'a>(&self, region: &'a RegionState, caller: &Caller) -> Result<NamespaceScope<'a>, Failure> {
        let Caller { namespace, password, is_local, address } = caller;
        if region.world == 0 {
            return Err(Failure::Loading);
        }
        let name = namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE_NAME);
        let namespace = region.namespaces.values().find(|namespace| namespace.name == name).ok_or(Failure::Locked)?;
        let stored = &namespace.policy.password_hash;
        let may_enter = match password {
            _ if stored.is_empty() => *is_local,
            Some(password) => self.passwords.check(password, stored).await,
            None => false,
        };
        if may_enter { Ok(NamespaceScope { region, namespace, address: *address }) } else { Err(Failure::Locked) }
    }
}

impl<'a> NamespaceScope<'a> {
    /// The scope of a caller that was given access before; `region` is the state of the region at that time. `None`
    /// if it does not have the namespace.
    pub fn of(region: &'a RegionState, namespace: NamespaceId, address: Option<IpAddr>) -> Option<Self> {
        Some(Self { region, namespace: region.namespaces.get(&namespace)?, address })
    }

    /// The namespace's number.
    pub fn id(&self) -> NamespaceId {
        self.namespace.id
    }

    /// Its name.
    pub fn name(&self) -> &'a str {
        &self.namespace.name
    }

    /// Its policy.
    pub fn policy(&self) -> &'a Policy {
        &self.namespace.policy
    }

    /// The key of an existing session, and the content of its id if it was minted.
    ///
    /// # Errors
    /// The id has an invalid length, or is forged. Neither costs a read.
    pub fn key(&self, id: &[u8]) -> Result<(Key, Option<Minted>), Failure> {
        self.checked_key(id, false)
    }

    fn checked_key(&self, id: &[u8], is_new: bool) -> Result<(Key, Option<Minted>), Failure> {
        let key = Key::new(self.id(), id)?;
        trace::name_session(&key);
        match check_id(self.region, &key, is_new) {
            Ok(minted) => Ok((key, minted)),
            Err(BadId::Forged) => Err(Failure::ForgedId),
            Err(BadId::Foreign) => Err(Failure::ForeignId),
        }
    }

    /// The key for an id that an application has chosen for a new session.
    ///
    /// # Errors
    /// As [`NamespaceScope::key`]. Also if the namespace accepts only minted ids, or if the id was minted: a minted
    /// id cannot be chosen again.
    pub fn foreign_key(&self, id: &[u8]) -> Result<Key, Failure> {
        match self.checked_key(id, true)? {
            (key, None) => Ok(key),
            (_, Some(_)) => Err(Failure::ForeignId),
        }
    }

    /// The region of the node that received the request.
    pub fn here(&self) -> RegionId {
        self.region.region
    }

    /// The address of the client, if that is known.
    pub fn address(&self) -> Option<IpAddr> {
        self.address
    }

    /// The key for the id that a request asks for which was first made at this time.
    pub fn signer_at(&self, made_at: Stamp) -> &'a MintKey {
        self.region.mint_key_at(made_at)
    }

    /// The key for the id that replaces a minted one. It is the same for a retry, whenever that comes.
    pub fn signer_of(&self, old: &Key) -> &'a MintKey {
        self.region.mint_key_of(self.id(), old.id())
    }

    /// Mints an id. The same `random` gives the same id.
    ///
    /// # Errors
    /// None in practice: minted ids have a valid length.
    pub fn mint(&self, signer: &MintKey, minted: Minted, random: u128, slot: Slot) -> Result<(Key, Minted), Failure> {
        let id = signer.mint(self.id(), minted, random, slot);
        let key = Key::new(self.id(), &id)?;
        trace::name_session(&key);
        Ok((key, minted))
    }

    /// The request under the origin by which the region remembers it, which is separate for each namespace. A retry that states the
    /// same time is recognised also after the region has changed its key.
    pub fn scoped(&self, request: Request, made_at: Stamp) -> Request {
        Request { origin: self.signer_at(made_at).scoped_origin(self.id(), request.origin), ..request }
    }

    /// The rules that the namespace's policy sets for writes.
    pub fn rules(&self, is_minted: bool) -> Rules {
        self.policy().rules(is_minted)
    }
}
