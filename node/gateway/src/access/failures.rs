//! Failed logins by address: guessing becomes slow, then ends for a while.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::{collections::HashMap, net::IpAddr, time::Duration};
use tokio::time::Instant;

/// How many failures are answered at once: people mistype.
const FREE: u32 = 5;

/// After so many failures nothing further is looked at.
const FAILURES_MAX: u32 = 50;

/// Failures are forgotten after this time without another one.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// The longest that an answer waits.
pub const WAIT_MAX: Duration = Duration::from_secs(2);

/// The most addresses to remember.
const ADDRESSES_MAX: usize = 10_000;

/// Authentication failures in the last minute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "FailedLogins"))]
pub struct Guesses {
    /// How many.
    pub count: u64,
    /// The address (for IPv6, the network) with the most failures.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub most_from: IpAddr,
    /// Failures from there.
    pub most: u64,
}

/// How many logins failed, by address. An IPv6 caller has 2^64 addresses of its own, so its network counts.
#[derive(Default)]
pub struct Failures(Mutex<HashMap<IpAddr, (u32, Instant)>>);

impl Failures {
    /// How long a further failure from this address has to wait for its answer; `None` if nothing from there is looked
    /// at.
    pub fn wait(&self, address: IpAddr) -> Option<Duration> {
        let failures = self.0.lock();
        let count = failures.get(&network(address)).filter(|(_, last)| last.elapsed() < FORGOTTEN_AFTER);
        match count.map_or(0, |(count, _)| *count) {
            FAILURES_MAX.. => None,
            count => Some(WAIT_MAX.min(Duration::from_millis(100) * count.saturating_sub(FREE))),
        }
    }

    /// Counts somebody who was refused unheard. That does not make it last longer.
    pub fn count_unheard(&self, address: IpAddr) {
        if let Some((count, _)) = self.0.lock().get_mut(&network(address)) {
            *count = count.saturating_add(1);
        }
    }

    /// The failures that are not forgotten yet; `None` if there are none.
    pub fn lately(&self) -> Option<Guesses> {
        let failures = self.0.lock();
        let fresh = || failures.iter().filter(|(_, (_, last))| last.elapsed() < FORGOTTEN_AFTER);
        let (most_from, (most, _)) = fresh().max_by_key(|(_, (count, _))| *count)?;
        Some(Guesses {
            count: fresh().map(|(_, (count, _))| u64::from(*count)).sum(),
            most_from: *most_from,
            most: u64::from(*most),
        })
    }

    /// Counts a failure.
    pub fn count(&self, address: IpAddr) {
        let mut failures = self.0.lock();
        if failures.len() >= ADDRESSES_MAX {
            failures.retain(|_, (_, last)| last.elapsed() < FORGOTTEN_AFTER);
        }
        if failures.len() >= ADDRESSES_MAX {
            failures.clear();
        }
        let (count, last) = failures.entry(network(address)).or_insert((0, Instant::now()));
        if last.elapsed() >= FORGOTTEN_AFTER {
            *count = 0;
        }
        (*count, *last) = (count.saturating_add(1), Instant::now());
    }
}

/// What counts as one address: of IPv6 the network.
pub fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6((u128::from(address) >> 64 << 64).into()),
        address @ IpAddr::V4(_) => address,
    }
}
