//! Residency: which regions may hold a session, and what the others are told of it.
//!
//! Regions belong to areas. A live session of a namespace that *stays* is held only in the area of its home region. The world agrees
//! on one [`Residency`], every shard logs it, and shards follow each other only while they have logged the same one. So both ends
//! of a stream leave out the same sessions.
//!
//! Three things cross the border of an area all the same:
//!
//! - Tombstones, which have no contents. Two areas may have created the same id without knowing of each other, and a destroy ends
//!   both. A region keeps such a tombstone only if it has a use for it, and then relays it within its area: see `State::takes`. A
//!   session that is created under the id afterwards does not cross, so the tombstone is *set aside* under another key until all
//!   regions have it.
//! - A session that is given to another area. Its old area keeps it as a *stray* until the new one has it, and sends requests on.
//!   Copies from before a namespace began to stay are strays, too.
//! - Revocations, under a pseudonym of the user.

use crate::{
    digest,
    ids::{Key, NamespaceId, RegionId},
    session::{Body, Fields, Kind, Life, Record},
    state::{JOURNAL, journaled_namespace},
};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

/// Where the sessions of a world may be held. By default, everywhere.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Residency {
    /// The version of the world's state in which it last changed where some session may be held; 0 if none ever had to stay.
    pub version: u64,
    /// The last such version after which some region may hold less than before, so that it has something to erase.
    pub tightened: u64,
    /// The area of each region. One that joined later is an area of its own.
    pub areas: BTreeMap<RegionId, String>,
    /// The namespaces whose sessions stay in their area. One that is dropped remains here, as its sessions end only by and by.
    pub staying: BTreeSet<NamespaceId>,
    /// The namespaces that stay or once did. Their users are revoked under pseudonyms.
    pub pseudonymous: BTreeSet<NamespaceId>,
    /// The key of these pseudonyms, drawn when areas were first named.
    pub key: u128,
}

/// Which regions may hold a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    Everywhere,
    /// Those in the area of its home region.
    Area,
    Nowhere,
}

impl Residency {
    /// Whether two regions are in one area.
    pub fn is_same_area(&self, one: RegionId, other: RegionId) -> bool {
        one == other || self.areas.get(&one).is_some_and(|area| self.areas.get(&other) == Some(area))
    }

    /// Whether sessions of a namespace stay in their area. The journal may have some that do.
    pub fn stays(&self, namespace: NamespaceId) -> bool {
        if namespace == JOURNAL { !self.staying.is_empty() } else { self.staying.contains(&namespace) }
    }

    /// Whether `region` may hold all sessions of a namespace that are at home in `home`.
    pub fn allows(&self, region: RegionId, namespace: NamespaceId, home: RegionId) -> bool {
        !self.stays(namespace) || self.is_same_area(region, home)
    }

    /// Whether a record, live or ended, belongs to another area than that of `region`.
    pub fn is_abroad(&self, region: RegionId, key: &Key, record: &Record) -> bool {
        self.is_pinned(key, record) && !self.is_same_area(region, record.home)
    }

    fn is_pinned(&self, key: &Key, record: &Record) -> bool {
        let about = || (key.namespace() == JOURNAL).then(|| journaled_namespace(record)).flatten();
        self.stays(key.namespace()) && about().is_none_or(|about| self.stays(about))
    }

    pub(crate) fn reach(&self, key: &Key, record: &Record) -> Reach {
        match self.version > 0 && record.life == Life::Live {
            true if is_outline(record) => Reach::Nowhere,
            true if self.is_pinned(key, record) => Reach::Area,
            _ => Reach::Everywhere,
        }
    }

    /// Whether `region` may hold the records with this home region and reach.
    pub(crate) fn reaches(&self, region: RegionId, home: RegionId, reach: Reach) -> bool {
        reach == Reach::Everywhere || reach == Reach::Area && self.is_same_area(region, home)
    }

    /// Whether `region` may hold a record, and so answer from it and order its writes.
    pub fn may_hold(&self, region: RegionId, key: &Key, record: &Record) -> bool {
        self.reaches(region, record.home, self.reach(key, record))
    }

    /// Whether `from` sends a record to `to`. The area that a session has left has to learn where it went.
    pub fn tells(&self, (from, to): (RegionId, RegionId), key: &Key, record: &Record) -> bool {
        self.may_hold(to, key, record) || record.version.home_epoch > 0 && self.is_same_area(from, to)
    }

    /// The key under which region `to` is told of a record. For another area, a tombstone that was set aside is the id's own.
    pub fn told_under(&self, to: RegionId, key: &Key, record: &Record) -> Key {
        let own = key.namespace().0.checked_sub(ASIDE).filter(|own| *own < ASIDE).map(NamespaceId);
        own.filter(|own| !self.allows(to, *own, record.home)).map_or_else(|| key.clone(), |own| key.in_namespace(own))
    }

    /// Whether both regions hold a record, so that their copies can be compared.
    pub fn is_shared(&self, (one, other): (RegionId, RegionId), key: &Key, record: &Record) -> bool {
        self.may_hold(one, key, record) && self.may_hold(other, key, record)
    }

    /// Whether some region may hold a session under `next` that it may not hold under this.
    pub fn is_loosened_by(&self, next: &Self) -> bool {
        let is_joined = |(one, other)| next.is_same_area(one, other) && !self.is_same_area(one, other);
        let mut pairs = next.areas.keys().flat_map(|one| next.areas.keys().map(move |other| (*one, *other)));
        !self.staying.is_subset(&next.staying) || !self.staying.is_empty() && pairs.any(is_joined)
    }

    /// The name under which a user is revoked. A pseudonym is its own pseudonym.
    ///
    /// It has a MAC of the user, and the hash by which shards index the user's sessions, encrypted with that MAC as in SIV
    /// (Rogaway and Shrimpton 2006). So a shard finds these sessions without another index.
    pub fn revoked_as<'a>(&self, namespace: NamespaceId, user: &'a [u8]) -> Cow<'a, [u8]> {
        if !self.pseudonymous.contains(&namespace) || user.is_empty() || is_pseudonym(user) {
            return user.into();
        }
        let mac = &self.mac(&[b"user", &namespace.0.to_be_bytes(), user])[..MAC_BYTES];
        [PSEUDONYM, mac, &(digest::bytes(user) ^ self.pad(mac)).to_be_bytes()].concat().into()
    }

    /// The hash by which the sessions of a user are indexed, from the user or the pseudonym.
    pub(crate) fn user_hash(&self, name: &[u8]) -> u64 {
        parts(name).map_or_else(|| digest::bytes(name), |(mac, hidden)| hidden ^ self.pad(mac))
    }

    fn pad(&self, mac: &[u8]) -> u64 {
        self.mac(&[b"pad", mac]).first_chunk().map_or(0, |first| u64::from_be_bytes(*first))
    }

    fn mac(&self, parts: &[&[u8]]) -> [u8; 32] {
        let mut key = [0; 64];
        key[..16].copy_from_slice(&self.key.to_be_bytes());
        let mut mac = <Hmac<Sha256> as KeyInit>::new(&key.into());
        parts.iter().for_each(|part| mac.update(part));
        mac.finalize().into_bytes().into()
    }
}

/// What is added to the number of a namespace for its tombstones that are set aside.
const ASIDE: u32 = NamespaceId::FIRST_RESERVED;

/// Where the tombstone under `key` is set aside.
pub(crate) fn aside(key: &Key) -> Key {
    key.in_namespace(NamespaceId(key.namespace().0 | ASIDE))
}

/// How a pseudonym begins. No text does.
const PSEUDONYM: &[u8] = b"\xff\0hidden";

const MAC_BYTES: usize = 16;

/// Whether a revocation names its user by a pseudonym: see [`Residency::revoked_as`].
pub fn is_pseudonym(name: &[u8]) -> bool {
    parts(name).is_some()
}

fn parts(pseudonym: &[u8]) -> Option<(&[u8], u64)> {
    let (mac, hidden) = pseudonym.strip_prefix(PSEUDONYM)?.split_at_checked(MAC_BYTES)?;
    Some((mac, u64::from_be_bytes(hidden.try_into().ok()?)))
}

/// A session without its contents. It tells a region that takes over where a session has gone, if the region that gave it away was
/// lost before it had told its own area.
pub(crate) fn outline(record: &Record) -> Record {
    Record { kind: Kind::String, owner: None, ..record.with_body(Body::Hot(Fields::new())) }
}

/// Every real string has a field.
pub(crate) fn is_outline(record: &Record) -> bool {
    record.life == Life::Live && record.kind == Kind::String && record.field_count() == 0
}
