//! The grantor's side: which leases other regions may hold, and which must be recalled before an answer.

use super::{Intent, KEYS_MAX, KeyLeases, LEASE_MS};
use crate::{
    Bug, Key, RegionId, Token,
    control::{ControlState, Phase},
    lease::assumed_ms,
};
use std::collections::BTreeSet;

/// How long after its end an absence lease is remembered. Its holder may have created the key at the last moment, and a fresh
/// replica is up to a second behind.
const REPLICATION_MS: u64 = 1_200;

/// A lease that another region may hold.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Grant {
    region: RegionId,
    /// `None` for an absence lease.
    version: Option<Token>,
    until_ms: u64,
    serial: u64,
}

impl Grant {
    pub fn is_remembered(&self, now_ms: u64) -> bool {
        now_ms < self.until_ms + if self.version.is_none() { REPLICATION_MS } else { 0 }
    }
}

/// Leases on unknown keys that some regions may hold.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Inherited {
    /// The home region of the sessions concerned; `None` for all keys.
    home: Option<RegionId>,
    /// Keys of that home region that have been written since, and may have another one now.
    written: BTreeSet<Key>,
    regions: BTreeSet<RegionId>,
    until_ms: u64,
    serial: u64,
}

impl Inherited {
    pub fn is_open(&self, now_ms: u64) -> bool {
        now_ms < self.until_ms && !self.regions.is_empty()
    }

    fn recalls(&self) -> impl Iterator<Item = Recall> {
        let Self { until_ms, serial, .. } = *self;
        self.regions.iter().map(move |&region| Recall { region, key: None, until_ms, serial })
    }
}

/// Leases that a region has to give up, unless they end first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Recall {
    /// The holder.
    pub region: RegionId,
    /// `None` for all its leases.
    pub key: Option<Key>,
    /// When they end by themselves.
    pub until_ms: u64,
    /// Leases that were granted after this one are not affected.
    serial: u64,
}

impl KeyLeases {
    /// Grants a lease on a version of a key, or on its absence. Returns false if it cannot now.
    pub fn grant(&mut self, key: &Key, to: RegionId, version: Option<Token>, intent: Intent, now_ms: u64) -> bool {
        let is_full = self.granted.len() >= KEYS_MAX && !self.granted.contains_key(key);
        // The tombstone may be about to move, and its next primary would not know of the lease.
        let may_move = version.is_some_and(|version| version.ended) && self.claims.contains_key(key);
        if is_full || may_move || version.is_none() && self.is_claimed_against(key, to, intent) {
            return false;
        }
        // A lease that was obtained without some region is unknown to that region, so it would not be recalled.
        if version.is_none() && (intent == Intent::Create || self.absence(key, now_ms) == Some(super::Granted::Partly))
        {
            self.release(Some(key));
        }
        let grant = Grant { region: to, version, until_ms: now_ms + assumed_ms(LEASE_MS), serial: self.next_serial() };
        let grants = self.granted.entry(key.clone()).or_default();
        grants.retain(|earlier| (earlier.region, earlier.version) != (to, version));
        grants.push(grant);
        true
    }

    /// The regions that may have reserved a key lately, and so may have created it.
    pub fn rivals(&self, key: &Key, now_ms: u64) -> BTreeSet<RegionId> {
        if now_ms < self.tenure_began_ms + assumed_ms(LEASE_MS) + REPLICATION_MS {
            return self.others.clone();
        }
        self.grants(key).filter(|grant| grant.is_remembered(now_ms)).map(|grant| grant.region).collect()
    }

    /// The read leases that must end before the `current` version of a session with this `home` is shown or acknowledged.
    ///
    /// If the answer goes to another region, that `caller` gives up its lease on receiving it, which saves a round trip.
    pub fn outdated(
        &self,
        key: &Key,
        (home, current): (RegionId, Token),
        caller: Option<RegionId>,
        now_ms: u64,
    ) -> Vec<Recall> {
        let known = self
            .recalls(key, now_ms, |holder, version| Some(holder) != caller && version.is_some_and(|of| of != current));
        known
            .filter(|_| !self.plants.has(Bug::LeasesAreNotRecalled))
            .chain(self.inherited_on(key, Some(home), now_ms))
            .collect()
    }

    /// Call this before a write of `keys` is proposed. A successor that creates a session again gives it its own home region, but
    /// the leases on the key are still those of the former one, which `home_of` returns.
    pub fn note_writes(&mut self, keys: &[Key], home_of: impl Fn(&Key) -> Option<RegionId>, now_ms: u64) {
        for all in self.inherited.iter_mut().filter(|all| all.home.is_some() && all.is_open(now_ms)) {
            all.written.extend(keys.iter().filter(|key| home_of(key) == all.home).cloned());
        }
    }

    /// The leases that a predecessor may have granted on any key, or on a session of this `home`.
    pub fn inherited(&self, home: Option<RegionId>, now_ms: u64) -> impl Iterator<Item = Recall> {
        let open =
            self.inherited.iter().filter(move |all| all.is_open(now_ms) && (all.home.is_none() || all.home == home));
        open.flat_map(Inherited::recalls)
    }

    /// The same for one key, whose home region may have changed.
    fn inherited_on(&self, key: &Key, home: Option<RegionId>, now_ms: u64) -> impl Iterator<Item = Recall> {
        let has_left = move |all: &&Inherited| all.is_open(now_ms) && all.home != home && all.written.contains(key);
        self.inherited(home, now_ms).chain(self.inherited.iter().filter(has_left).flat_map(Inherited::recalls))
    }

    /// A home region that was its own last primary has no leases on its sessions, so its successor need not wait for it.
    pub fn exempt_former_primaries(&mut self, world: &ControlState) {
        for inherited in &mut self.inherited {
            let Some(home) = inherited.home.and_then(|home| world.regions.get(&home)) else { continue };
            let is_current = self.homes.get(&home.id).is_some_and(|(epoch, _)| *epoch == home.epoch);
            let was_alone = home.lost_successors.is_empty() && home.cut.keys().all(|(primary, _)| *primary == home.id);
            if is_current && was_alone && matches!(home.phase, Phase::Open(_)) {
                inherited.regions.remove(&home.id);
            }
        }
    }

    /// Treats all read leases as outdated, after a change of more sessions than are worth recalling one by one.
    pub fn outdate_all(&mut self, now_ms: u64) {
        let valid = self.granted.values().flatten().filter(|grant| grant.version.is_some() && now_ms < grant.until_ms);
        let holders = valid.map(|grant| grant.region).collect();
        self.inherit(None, holders, now_ms);
    }

    /// Whether the holder may still use one of these leases.
    pub fn is_outstanding(&self, recall: &Recall, now_ms: u64) -> bool {
        let Recall { region, serial, .. } = recall;
        now_ms < recall.until_ms
            && match &recall.key {
                Some(key) => self.grants(key).any(|grant| grant.region == *region && grant.serial <= *serial),
                None => self.inherited.iter().any(|all| all.regions.contains(region) && all.serial <= *serial),
            }
    }

    /// Records that the holder has given up these leases.
    pub fn recalled(&mut self, recall: &Recall) {
        let Recall { region, serial, .. } = recall;
        if let Some(key) = &recall.key {
            return self.forget_grants(key, *region, *serial);
        }
        for inherited in self.inherited.iter_mut().filter(|inherited| inherited.serial <= *serial) {
            inherited.regions.remove(region);
        }
        for grants in self.granted.values_mut() {
            grants.retain(|grant| grant.region != *region || grant.serial > *serial || grant.version.is_none());
        }
    }

    /// Forgets the leases on a key that a region was granted up to `serial`.
    pub(super) fn forget_grants(&mut self, key: &Key, region: RegionId, serial: u64) {
        if let Some(grants) = self.granted.get_mut(key) {
            grants.retain(|grant| grant.region != region || grant.serial > serial);
        }
    }

    /// Whether a write of a session with this `home` would have to recall a lease.
    pub fn is_shared(&self, key: &Key, home: Option<RegionId>, now_ms: u64) -> bool {
        self.read_leases_until(key, now_ms).is_some() || self.inherited_on(key, home, now_ms).next().is_some()
    }

    /// When the last valid read lease on a key ends.
    pub(super) fn read_leases_until(&self, key: &Key, now_ms: u64) -> Option<u64> {
        self.recalls(key, now_ms, |_, version| version.is_some()).map(|recall| recall.until_ms).max()
    }

    /// The valid leases on a key that `select` picks by holder and version.
    pub(super) fn recalls(
        &self,
        key: &Key,
        now_ms: u64,
        select: impl Fn(RegionId, Option<Token>) -> bool,
    ) -> impl Iterator<Item = Recall> {
        let selected =
            self.grants(key).filter(move |grant| now_ms < grant.until_ms && select(grant.region, grant.version));
        selected.map(|&Grant { region, until_ms, serial, .. }| Recall {
            region,
            key: Some(key.clone()),
            until_ms,
            serial,
        })
    }

    /// Whether another region may hold a lease on a key that is absent here.
    pub(super) fn is_leased_out(&self, key: &Key, now_ms: u64) -> bool {
        self.grants(key).any(|grant| now_ms < grant.until_ms) || self.inherited(None, now_ms).next().is_some()
    }

    pub(super) fn inherit(&mut self, home: Option<RegionId>, regions: BTreeSet<RegionId>, now_ms: u64) {
        if !self.plants.has(Bug::LeasesAreNotInherited) {
            let (until_ms, serial) = (now_ms + assumed_ms(LEASE_MS), self.next_serial());
            self.inherited.push(Inherited { home, written: BTreeSet::new(), regions, until_ms, serial });
        }
    }

    fn grants(&self, key: &Key) -> impl Iterator<Item = &Grant> {
        self.granted.get(key).into_iter().flatten()
    }
}
