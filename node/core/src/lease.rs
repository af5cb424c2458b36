//! Leases between regions: how long a holder may rely on its lease, and how long everybody else must assume that it
//! is valid.
//!
//! All times are milliseconds of one machine's CLOCK_BOOTTIME, which keeps running while the machine sleeps. No two
//! machines share this clock, so only durations can be compared, and only as exactly as clocks run at the same rate
//! ([`DRIFT_PPM_MAX`]). A holder counts from when it *sent* its request, so a delayed answer never extends its lease;
//! a grantor counts from when it granted the lease. The holder subtracts a margin for drift and the grantor adds one.
//! Hence the invariant: a lease ends for its holder before it ends for whoever granted it.
//!
//! A lease needs a majority of the [grantors](crate::control::Grantors), and no leader. Before another region takes over,
//! the control group's leader [polls](Poll) a majority too. The two share a grantor, which either reports the lease or
//! has refused it. `tests/region_lease_model` checks this.
//!
//! Until there are grantors, as in format 12, the leader grants leases while a quorum confirms its leadership. So any
//! lease from an earlier leader was requested before this leader's term. At best, their quorum remembers when it last
//! confirmed one of them ([`Grants::counting_from`]).

mod connectivity;
mod grantor;
mod isolation;
mod poll;

pub use connectivity::{Connectivity, MajorityContact, RECONNECT_WAIT_MS};
pub use grantor::{GrantReport, Grantor, LeaseRequest};
pub use isolation::IsolationTimer;
pub use poll::{Poll, is_majority};

use crate::ids::RegionId;
use std::collections::BTreeMap;

/// The maximum error of a machine's clock rate, in parts per million. NTP slews by at most 500, and crystals are off
/// by less than 100.
pub const DRIFT_PPM_MAX: u64 = 5_000;

/// Reading a clock in whole milliseconds twice can make a duration appear this much shorter or longer.
const READING_MS: u64 = 2;

/// The shortest lease: a few round trips around the world.
pub const LEASE_MS_MIN: u64 = 1_000;

/// The longest lease.
pub const LEASE_MS_MAX: u64 = 600_000;

/// The length of leases in a new world. It outlasts a pause of two seconds.
pub const LEASE_MS_DEFAULT: u64 = 3_000;

/// How often a node renews its leases with the grantors. A pause that is this much shorter than the lease is harmless.
///
/// Renewals also probe the links, so a longer lease does not make them rarer: a silent region would be noticed later.
pub fn renewal_ms(lease_ms: u64) -> u64 {
    (lease_ms.min(LEASE_MS_DEFAULT) / 8).max(250)
}

/// A lease lasts at least this many round trips between the regions that are farthest apart: renewing one takes two, and
/// a packet may be lost on the way.
const ROUND_TRIPS_MIN: u64 = 5;

/// The shortest lease that can be renewed in time if a message takes `round_trip_ms` there and back.
pub const fn shortest_ms(round_trip_ms: u64) -> u64 {
    let needed_ms = round_trip_ms.saturating_mul(ROUND_TRIPS_MIN);
    if needed_ms < LEASE_MS_MIN { LEASE_MS_MIN } else { needed_ms }
}

/// The safety margin that the holder subtracts from a lease and the granting leader adds.
pub const fn margin_ms(lease_ms: u64) -> u64 {
    lease_ms.saturating_mul(DRIFT_PPM_MAX).div_ceil(1_000_000).saturating_add(READING_MS)
}

/// How long after granting a lease everybody but its holder must assume that it is valid.
pub const fn assumed_ms(lease_ms: u64) -> u64 {
    lease_ms.saturating_add(margin_ms(lease_ms))
}

/// A lease as the leader of a shard has it, to write under one region epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    epoch: u32,
    until_ms: u64,
}

impl Lease {
    /// This lease, renewed by a request for `lease_ms` under `epoch` that was sent at `sent_ms` by this machine's
    /// clock and granted.
    ///
    /// An answer never shortens a lease, since answers may overtake each other. An answer for an older epoch changes
    /// nothing.
    #[must_use]
    pub fn renewed(self, epoch: u32, sent_ms: u64, lease_ms: u64) -> Self {
        let until_ms = sent_ms.saturating_add(lease_ms).saturating_sub(margin_ms(lease_ms));
        if epoch < self.epoch || (epoch == self.epoch && until_ms < self.until_ms) {
            return self;
        }
        Self { epoch, until_ms }
    }

    /// Whether a write under `epoch` may be acknowledged at `now_ms`.
    pub fn is_valid(&self, epoch: u32, now_ms: u64) -> bool {
        epoch == self.epoch && now_ms < self.until_ms
    }

    /// From this time on, nothing may be acknowledged.
    pub fn until_ms(&self) -> u64 {
        self.until_ms
    }
}

/// The leases that may be valid, as far as the control group's leader or a grantor knows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Grants {
    /// When this leader's term began.
    since_ms: u64,
    /// No earlier leader granted a lease after this time.
    before_ms: u64,
    /// When this leader last granted a lease, by home region and holder.
    latest_ms: BTreeMap<(RegionId, RegionId), u64>,
}

impl Grants {
    /// The record of a leader whose term began at `since_ms` and which has not granted any lease.
    pub fn new(since_ms: u64) -> Self {
        Self { since_ms, before_ms: since_ms, latest_ms: BTreeMap::new() }
    }

    /// Records that no earlier leader was confirmed after `before_ms`, so none of its leases was requested later.
    pub fn counting_from(&mut self, before_ms: u64) {
        self.before_ms = self.before_ms.min(before_ms);
    }

    /// When this leader's term began.
    pub fn since_ms(&self) -> u64 {
        self.since_ms
    }

    /// Records that a shard of `holder` is granted a lease at `now_ms` to write to sessions of `home`. Call this
    /// before answering the request.
    pub fn note(&mut self, home: RegionId, holder: RegionId, now_ms: u64) {
        let latest_ms = self.latest_ms.entry((home, holder)).or_default();
        *latest_ms = now_ms.max(*latest_ms);
    }

    /// When a shard of `holder` was last granted a lease for `home`. If this leader has granted none, the time until
    /// which earlier leaders may have done so.
    pub fn latest_ms(&self, home: RegionId, holder: RegionId) -> u64 {
        self.latest_ms.get(&(home, holder)).map_or(self.before_ms, |latest_ms| self.before_ms.max(*latest_ms))
    }

    /// For how long, at `now_ms`, neither this leader nor an earlier one can have granted `holder` a lease for
    /// `home`.
    pub fn quiet_ms(&self, home: RegionId, holder: RegionId, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.latest_ms(home, holder))
    }
}

#[cfg(test)]
mod tests;
