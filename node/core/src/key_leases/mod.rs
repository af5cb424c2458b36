//! Short leases on keys, which make a `strong` namespace linearizable across regions. A `bounded` one uses absence leases only, which
//! order its writes. `docs/reference/consistency.md` specifies the protocol.
//!
//! - A *read lease* is granted by a session's primary, on one version. The holder answers reads from its replica while that has
//!   exactly this version. The primary recalls the lease before it shows or acknowledges another version.
//! - An *absence lease* is granted by every other region. The holder answers that the key is missing. No grantor creates the key
//!   without recalling the lease.
//! - A region has *reserved* a key while it holds an absence lease and has granted none. It may then create the key.
//!
//! The invariant: while a lease is valid for its holder, the grantor has it in its table, or knows that it may have inherited it.
//!
//! Each shard leader keeps one table, in memory only. Times are ms of its boot clock, with the margins of [`crate::lease`].

mod creation;
mod granted;
mod held;
mod transactions;

pub use creation::{Need, Obstacle};
pub use granted::Recall;
pub use held::{Granted, Ticket};

use crate::{Key, Life, PlantedBugs, Record, RegionId, Stamp, Token, state::Right, tombstones::CLOCK_SLACK_MS};
use creation::Claims;
use granted::{Grant, Inherited};
use held::Held;
use std::collections::{BTreeMap, BTreeSet};

/// How long a lease lasts. This is also the longest that a write waits for an unreachable holder.
pub const LEASE_MS: u64 = 2_000;

/// The most keys on which a shard grants leases, and on which it holds some. Beyond that, reads ask another region each time, and
/// creating a key conditionally waits for room.
pub const KEYS_MAX: usize = 1 << 17;

/// Why a region asks for a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Intent {
    /// To answer reads. Other regions keep their leases.
    Read,
    /// To create the key. Whoever grants this gives up its own lease.
    Create,
}

/// The period in which one table knows all leases of a shard's slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Tenure {
    /// The Raft term in which this node leads.
    pub term: u64,
    /// The index of the last log entry that changed which slots the shard serves.
    pub slots_changed: u64,
}

/// The leases that a shard's leader has granted and holds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyLeases {
    here: RegionId,
    others: BTreeSet<RegionId>,
    plants: PlantedBugs,
    /// Orders this table's requests, grants and recalls.
    serial: u64,
    tenure: Option<Tenure>,
    tenure_began_ms: u64,
    /// The epoch that the shard has promised for each home region, and whether it is the primary.
    homes: BTreeMap<RegionId, (u32, bool)>,
    inherited: Vec<Inherited>,
    granted: BTreeMap<Key, Vec<Grant>>,
    held: BTreeMap<Key, Held>,
    claims: BTreeMap<Key, Claims>,
    transactions: transactions::Transactions,
}

impl KeyLeases {
    /// Adds regions that have joined since the table was created. Another leader may have granted them leases.
    pub fn add_regions(&mut self, regions: impl Iterator<Item = RegionId>) {
        self.others.extend(regions.filter(|region| *region != self.here));
    }

    /// The table of a shard in region `here`. Call [`Self::observe`] before each use.
    pub fn new(here: RegionId, others: BTreeSet<RegionId>, plants: PlantedBugs) -> Self {
        let (homes, inherited, granted, held, claims, transactions) = Default::default();
        Self {
            here,
            others,
            plants,
            serial: 0,
            tenure: None,
            tenure_began_ms: 0,
            homes,
            inherited,
            granted,
            held,
            claims,
            transactions,
        }
    }

    /// Notices a new leader, moved slots and failovers. After each, another node may have granted leases that this table lacks.
    pub fn observe(&mut self, tenure: Tenure, rights: &BTreeMap<RegionId, Right>, now_ms: u64) {
        let is_new = self.tenure.replace(tenure) != Some(tenure);
        if is_new {
            self.tenure_began_ms = now_ms;
            // Recalls have gone to another node meanwhile.
            self.release(None);
            self.inherit(None, self.others.clone(), now_ms);
        }
        for (home, Right { epoch, acts, .. }) in rights {
            // The first move to a region adds an empty entry for it, which is no failover.
            if self.homes.insert(*home, (*epoch, *acts)).unwrap_or_default() != (*epoch, *acts) && !is_new {
                self.inherit(Some(*home), self.others.clone(), now_ms);
            }
        }
    }

    /// Frees the memory of leases that have ended.
    pub fn prune(&mut self, now_ms: u64) {
        self.inherited.retain(|inherited| inherited.is_open(now_ms));
        self.held.retain(|_, held| held.may_be_valid(now_ms));
        self.transactions.prune(now_ms);
        self.granted.retain(|_, grants| {
            grants.retain(|grant| grant.is_remembered(now_ms));
            !grants.is_empty()
        });
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }
}

/// The version of a record, as leases name it. Extending a deadline does not change it.
pub fn version_of(record: &Record) -> Token {
    Token { incarnation: record.incarnation, version: record.version, ended: record.life != Life::Live }
}

/// Whether a region with this record has to treat its key as unknown. A tombstone makes its home region decide about the key, but
/// only as long as no region can have collected it. It does so until every clock is past its end, or it would win against the next session.
pub fn is_absent(record: Option<&Record>, now: Stamp) -> bool {
    record.is_none_or(|record| match record.life.get() {
        Life::Live => false,
        Life::Dead { at, collect_at, .. } => {
            collect_at <= now.saturating_add(CLOCK_SLACK_MS) && at.saturating_add(CLOCK_SLACK_MS) < now
        }
    })
}

#[cfg(test)]
mod tests;
