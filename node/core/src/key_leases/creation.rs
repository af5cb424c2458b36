//! Which region may create a key. This is mutual exclusion as in Ricart and Agrawala's algorithm, with permissions that are kept
//! until they are recalled or end.

use super::{Intent, KeyLeases, Recall, Ticket};
use crate::{Bug, Key, RegionId};

/// How many local writes are about to create a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Claims {
    /// Those that wait for a reservation.
    waiting: u32,
    /// Those that are proposed and not yet applied.
    proposed: u32,
}

/// What a write needs of a key without a live session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// It creates the session whatever there was.
    #[default]
    Nothing,
    /// It depends on there being none.
    Absence,
    /// It moves the tombstone to this region.
    Move(RegionId),
}

/// What has to happen before such a write is proposed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// These leases are recalled.
    Recall(Vec<Recall>),
    /// All regions are asked for a reservation.
    Reserve,
}

impl KeyLeases {
    /// What is in the way of a write to a key that has a `tombstone` with this home region, or [is absent](super::is_absent).
    pub fn obstacle(&self, key: &Key, tombstone: Option<RegionId>, need: Need, now_ms: u64) -> Option<Obstacle> {
        let recalls: Vec<Recall> = match (tombstone, need) {
            (None, _) if self.may_create(key, need != Need::Nothing, now_ms) => return None,
            (None, _) if self.inherited(None, now_ms).next().is_none() => return Some(Obstacle::Reserve),
            (None, _) => self.inherited(None, now_ms).collect(),
            (Some(_), Need::Move(_)) if self.plants.has(Bug::LeasedTombstonesMove) => return None,
            // The next primary knows of no lease but its own.
            (Some(home), Need::Move(to)) => {
                self.recalls(key, now_ms, |holder, _| holder != to).chain(self.inherited(Some(home), now_ms)).collect()
            }
            // Absence leases may be left from before the tombstone moved here.
            (Some(_), Need::Absence | Need::Nothing) => {
                self.recalls(key, now_ms, |_, version| version.is_none()).collect()
            }
        };
        (!recalls.is_empty()).then_some(Obstacle::Recall(recalls))
    }

    /// Whether a write may create a key that is absent here. An unconditional one needs no reservation unless another region may have
    /// had one: it does not depend on what there was.
    pub fn may_create(&self, key: &Key, is_conditional: bool, now_ms: u64) -> bool {
        let is_alone = !self.is_leased_out(key, now_ms) || self.plants.has(Bug::ReservationsAreShared);
        is_alone && (self.absence(key, now_ms).is_some() || !is_conditional && self.rivals(key, now_ms).is_empty())
    }

    /// Records that a region has granted a request with [`Intent::Create`], and so has given up its own lease.
    pub fn yielded(&mut self, key: &Key, region: RegionId, ticket: Ticket) {
        self.forget_grants(key, region, ticket.serial);
    }

    /// Notes that a write begins to wait for a reservation, or has stopped.
    pub fn set_waiting(&mut self, key: &Key, is_waiting: bool) {
        self.count(key, |claims| &mut claims.waiting, is_waiting);
    }

    /// Notes that a write which may create the key is proposed, or that it has been applied or never will be.
    pub fn set_proposed(&mut self, key: &Key, is_proposed: bool) {
        self.count(key, |claims| &mut claims.proposed, is_proposed);
    }

    /// Whether a local write goes before another region's request for an absence lease. Of two regions that want to create the key,
    /// the one with the lower number does.
    pub(super) fn is_claimed_against(&self, key: &Key, by: RegionId, intent: Intent) -> bool {
        let Some(Claims { waiting, proposed }) = self.claims.get(key) else { return false };
        let is_creating = *proposed > 0 && !self.plants.has(Bug::ProposedKeysAreAbsent);
        is_creating || *waiting > 0 && (intent == Intent::Read || self.here < by)
    }

    fn count(&mut self, key: &Key, counter: fn(&mut Claims) -> &mut u32, begins: bool) {
        let claims = self.claims.entry(key.clone()).or_default();
        let count = counter(claims);
        *count = if begins { *count + 1 } else { count.saturating_sub(1) };
        if *claims == Claims::default() {
            self.claims.remove(key);
        }
    }
}
