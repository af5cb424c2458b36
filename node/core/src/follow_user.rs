//! Decides when a session should move to the region where it is used.
//!
//! The leader of the home region's shard counts in memory from where a session is used. [`Uses`] is small, halves old
//! counts, and proposes a move only for a session that is used mostly from one other region. After a move the count
//! starts over, so each move requires the same number of uses again, and users who are everywhere cause no moves. A key
//! that regions share could still follow each burst, so a second move needs a time in which only one region has used it.
//!
//! The move itself is in `state::session_move`.

use crate::{
    ids::{RegionId, Stamp},
    session::{Life, Record, Version},
};

/// For how long only one region must have used a session that has moved before.
pub const SOLE_USE_MS: u64 = 60_000;

/// When sessions of a namespace move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TravelPolicy {
    /// The minimum number of uses from the other region, with old uses halved.
    pub uses_min: u16,
    /// The minimum ratio of those uses to the uses from the home region.
    pub times_home: u16,
    /// The time after which a use counts half, in ms.
    pub half_life_ms: u64,
}

impl Default for TravelPolicy {
    fn default() -> Self {
        Self { uses_min: 8, times_home: 3, half_life_ms: 60 * 60_000 }
    }
}

/// Counts from where a session is used, in 16 bytes.
///
/// Only one other region is counted at a time: the one that can have the majority of all uses from other regions.
/// Source: the majority vote algorithm of Boyer and Moore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Uses {
    /// When the counts were last halved.
    halved_at: Stamp,
    home: u16,
    other: RegionId,
    others: u16,
}

impl Uses {
    /// Counts a use from `region` of a session whose home region is `home`; `now` is the shard's time.
    pub fn note(&mut self, region: RegionId, home: RegionId, now: Stamp, policy: &TravelPolicy) {
        self.forget(now, policy);
        if region == home {
            self.home = self.home.saturating_add(1);
        } else if self.others == 0 || self.other == region {
            self.other = region;
            self.others = self.others.saturating_add(1);
        } else {
            self.others -= 1;
        }
    }

    /// As [`Self::note`], for a session that has moved before. Returns whether only `region` has used it for [`SOLE_USE_MS`].
    pub fn note_sole(&mut self, region: RegionId, home: RegionId, now: Stamp, policy: &TravelPolicy) -> bool {
        if self.mostly_from() != Some(region) {
            *self = Self::default();
        }
        self.note(region, home, now, policy);
        now.saturating_sub(self.halved_at) >= SOLE_USE_MS
    }

    /// The other region from which it is used most, if any.
    pub fn mostly_from(&self) -> Option<RegionId> {
        (self.others > 0).then_some(self.other)
    }

    /// The region that the session should move to, if any.
    pub fn should_move(&self, policy: &TravelPolicy) -> Option<RegionId> {
        let much = self.others >= policy.uses_min.max(1);
        let mostly = u32::from(self.others) >= u32::from(policy.times_home) * u32::from(self.home);
        (much && mostly).then_some(self.other)
    }

    fn forget(&mut self, now: Stamp, policy: &TravelPolicy) {
        if self.halved_at == 0 {
            self.halved_at = now;
        }
        let half_lives = now.saturating_sub(self.halved_at) / policy.half_life_ms.max(1);
        let halvings = u32::try_from(half_lives).unwrap_or(u32::MAX);
        self.home = self.home.checked_shr(halvings).unwrap_or(0);
        self.others = self.others.checked_shr(halvings).unwrap_or(0);
        self.halved_at += half_lives * policy.half_life_ms.max(1);
    }
}

/// Why a session does not move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TravelRefusal {
    /// It was destroyed or has expired.
    Ended,
    /// That region is its home region already.
    AtHome,
}

/// The record that moves a session to `to`. It is logged by the region that acts for the current home region, under
/// region epoch `epoch` and with the slot's next `sequence`.
///
/// Its epoch is the highest that the session was ever written under, as everywhere: the new home region may have a
/// lower one, and what is written there must still be newer.
///
/// # Errors
/// The session has ended, or `to` is its home region already.
pub fn release(record: &Record, to: RegionId, epoch: u32, sequence: u64, now: Stamp) -> Result<Record, TravelRefusal> {
    if record.life != Life::Live || now >= record.absolute_deadline {
        return Err(TravelRefusal::Ended);
    }
    if record.home == to {
        return Err(TravelRefusal::AtHome);
    }
    let old = record.version;
    let version = Version {
        epoch: old.epoch.max(epoch),
        home_epoch: old.home_epoch + 1,
        sequence: sequence.max(old.sequence.saturating_add(1)),
    };
    Ok(Record { home: to, version, written: now, ..record.clone() })
}

/// Whether `incoming` says that a session has left the home region recorded in `mine`, but too late. A region that
/// has promised to accept nothing more of that home region from before `epoch` does not accept this from any region,
/// not even from the new home region, until the region that acts has decided.
pub fn left_too_late(mine: &Record, incoming: &Record, epoch: u32) -> bool {
    let left = incoming.incarnation == mine.incarnation && incoming.home != mine.home;
    left && incoming.version > mine.version && incoming.version.epoch < epoch
}

#[cfg(test)]
mod tests;
