//! The holder's side: requests in flight, and the leases that came of them.

use super::{KEYS_MAX, KeyLeases, LEASE_MS};
use crate::{Bug, Key, Token, lease::margin_ms};

/// A request for a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket {
    pub(super) serial: u64,
    sent_ms: u64,
}

/// Who has granted a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Granted {
    /// Every region that was asked.
    Fully,
    /// All but unreachable ones.
    Partly,
}

/// What this region has asked and heard about a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Held {
    /// Earlier requests yield no lease: a recall or a newer answer may have overtaken their answers.
    first_valid: u64,
    requested_ms: u64,
    /// The version in the last answer; `None` for a missing key, or before the first answer.
    version: Option<Token>,
    /// The lease on that version, and its end.
    lease: Option<(Granted, u64)>,
}

impl Held {
    pub fn may_be_valid(&self, now_ms: u64) -> bool {
        now_ms < self.requested_ms + LEASE_MS
    }
}

impl KeyLeases {
    /// Call this before a request is sent.
    pub fn request(&mut self, key: &Key, now_ms: u64) -> Ticket {
        let serial = self.next_serial();
        if let Some(held) = self.held.get_mut(key) {
            held.requested_ms = now_ms;
        } else if self.held.len() < KEYS_MAX {
            self.held
                .insert(key.clone(), Held { first_valid: serial, requested_ms: now_ms, version: None, lease: None });
        }
        Ticket { serial, sent_ms: now_ms }
    }

    /// Call this before the answer to a request is shown. It has this `version`, and may have come with a lease.
    pub fn receive(&mut self, key: &Key, ticket: Ticket, version: Option<Token>, granted: Option<Granted>) {
        let next = self.serial + 1;
        let Some(held) = self.held.get_mut(key) else { return };
        let is_valid = ticket.serial >= held.first_valid || self.plants.has(Bug::OvertakenLeasesCount);
        if held.version != version {
            (held.first_valid, held.version, held.lease) = (next, version, None);
        }
        let until_ms = ticket.sent_ms + LEASE_MS - margin_ms(LEASE_MS);
        if let Some(granted) = granted.filter(|_| is_valid && held.lease.is_none_or(|(_, known)| known <= until_ms)) {
            held.lease = Some((granted, until_ms));
        }
    }

    /// Gives up the lease on a key, or on all keys, including those that are on their way.
    pub fn release(&mut self, key: Option<&Key>) {
        let next = self.serial + 1;
        match key.map(|key| self.held.get_mut(key)) {
            Some(Some(held)) => (held.first_valid, held.lease) = (next, None),
            Some(None) => {}
            None => self.held.clear(),
        }
    }

    /// Whether a replica with this version may answer reads.
    pub fn may_read(&self, key: &Key, version: Token, now_ms: u64) -> bool {
        self.lease(key, Some(version), now_ms).is_some()
    }

    /// Whether a lease says that a key has no live session.
    pub fn may_miss(&self, key: &Key, now_ms: u64) -> bool {
        let version = self.held.get(key).and_then(|held| held.version);
        version.is_none_or(|version| version.ended) && self.lease(key, version, now_ms).is_some()
    }

    /// The absence lease on a key, if this region holds one.
    pub fn absence(&self, key: &Key, now_ms: u64) -> Option<Granted> {
        self.lease(key, None, now_ms)
    }

    /// Whether a lease that is in use should be renewed now. True once per half of a lease.
    pub fn take_renewal(&mut self, key: &Key, now_ms: u64) -> bool {
        let is_due = |held: &&mut Held| {
            held.lease.is_some_and(|(_, until_ms)| now_ms < until_ms) && now_ms >= held.requested_ms + LEASE_MS / 2
        };
        self.held.get_mut(key).filter(is_due).map(|held| held.requested_ms = now_ms).is_some()
    }

    fn lease(&self, key: &Key, version: Option<Token>, now_ms: u64) -> Option<Granted> {
        let (granted, until_ms) = self.held.get(key).filter(|held| held.version == version)?.lease?;
        (now_ms < until_ms).then_some(granted)
    }
}
