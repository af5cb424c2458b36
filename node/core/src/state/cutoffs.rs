//! What "log out the other devices" leaves behind for the sessions that it could not find, such as those of a lost region.
//!
//! A cutoff is part of the user's [revocation](super::revocations), so it reaches every shard in the same way. Each region counts the
//! user's logouts in a *logout epoch* of its own, and a login records the epochs that its shard knows. It is over once there is a logout
//! that it has not seen and that does not spare its id. No clocks are compared.
//!
//! These epochs are apart from the revocation epoch. Clients and backups keep that one, and would take the spared session for revoked.
//!
//! Format 14 has one cutoff for all regions, whose numbers are times of login.

use crate::{
    ids::{Key, RegionId, Stamp},
    logins::id_hash,
    session::Record,
};
use std::collections::BTreeMap;

/// For each session id, the logout epoch before which a user's logins are over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cutoff {
    /// The epoch for most ids; 0 if there is no cutoff.
    pub before: Stamp,
    /// Earlier epochs for the ids that the last logout has spared, by their hashes.
    pub spared: BTreeMap<u64, Stamp>,
}

impl Cutoff {
    /// Ends the logins before an epoch, except those under these ids.
    pub fn sparing(before: Stamp, ids: &[Box<[u8]>]) -> Self {
        Self { before, spared: ids.iter().map(|id| (id_hash(id) as u64, 0)).collect() }
    }

    /// Ends what either ends: a later logout does not bring back the session that it spares.
    pub(super) fn joined(&self, other: &Self) -> Self {
        let before = self.before.max(other.before);
        let hashes = self.spared.keys().chain(other.spared.keys());
        let times = hashes.map(|hash| (*hash, self.of_hash(*hash).max(other.of_hash(*hash))));
        Self { before, spared: times.filter(|(_, time)| *time < before).collect() }
    }

    pub(super) fn of(&self, key: &Key) -> Stamp {
        self.of_hash(id_hash(key.id()) as u64)
    }

    fn of_hash(&self, hash: u64) -> Stamp {
        self.spared.get(&hash).copied().unwrap_or(self.before)
    }

    /// Whether it ends this session of its user, if it has the logouts of `region`.
    pub(super) fn ends_by_epoch(&self, region: RegionId, key: &Key, record: &Record) -> bool {
        let seen = record.login().logout_epochs.get(&region).copied().unwrap_or(0);
        seen < self.before && seen < self.of(key)
    }

    /// The same in format 14. A session that was renamed since must have been spared. If the login was not recorded,
    /// any write may have been it.
    pub(super) fn ends_by_time(&self, key: &Key, record: &Record) -> bool {
        record.incarnation.stamp < self.before
            && record.login().logged_in_at.unwrap_or(record.written).max(record.incarnation.stamp) < self.of(key)
    }

    /// 0 without a cutoff, so that digests agree with those of earlier formats.
    pub(super) fn digest(&self) -> u64 {
        self.spared.iter().fold(self.before, |sum, (hash, time)| crate::digest::mixed([sum, *hash, *time, 0]))
    }
}
