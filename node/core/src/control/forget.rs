//! Regions for which the others no longer wait before they forget what has ended.
//!
//! A tombstone protects from regions that may still have the session alive. So as long as one region is away, all
//! others keep the tombstone of every session that ends, and that may be for ever. What each kind of absence needs:
//!
//! - **Fenced, and others act for it.** What it wrote alone is settled with whoever acts for it. By
//!   [`Return::Copy`] nothing of that brings a session to life: where the others have none, its value goes to the
//!   journal. All else that it has, it can copy from the others. A region that returns like this needs no tombstone at
//!   all. So once too many are kept for it, the world agrees that it returns like this ([`WayBack::Copy`]), and from
//!   then on nobody waits for it. How long it was away makes no difference.
//! - **Cut off and serving its own users, and nobody acts for it.** Its sessions are alive and its own. Sessions of other
//!   home regions that ended meanwhile would go with a copy. But one that it created itself under an id that was then
//!   destroyed elsewhere has to end, too, and only the tombstone says so. The region is waited for until a person has
//!   others act for it.
//! - **Down, and nobody acts for it.** The same, because nobody can tell it from a region that is cut off.
//! - **Gone for good.** An operator says so ([`WayBack::Never`]). It stays the home region of its sessions, and others go
//!   on acting for it: that needs no session to be touched, and a successor that is lost is replaced as before.
//!
//! A region that returns by copy first settles its writes, then drops every session and every cursor, and says so
//! ([`Step::Emptied`](super::Step::Emptied)). From there on it has nothing that could bring anything back, and is
//! waited for like any other region while it copies. Before that, no other region follows it or lets itself be followed.

use super::{AreaRefusal, ControlRefusal, ControlState, Phase, Region};
use crate::{
    ids::{RegionId, Stamp},
    tombstones::Return,
};

/// How a region may come back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WayBack {
    /// With its sessions. The others keep tombstones until it has them.
    #[default]
    Merge,
    /// With a copy of what the others have: they have stopped keeping tombstones for it.
    Copy {
        /// How many a region kept when that was decided.
        tombstones: u64,
        /// When that was, by the proposer's wall clock.
        since: Stamp,
    },
    /// It is back, has dropped what it had, and is copying.
    Copying,
    /// Not at all: an operator has said that it is gone for good.
    Never {
        /// When that was, by the proposer's wall clock.
        since: Stamp,
    },
}

impl Region {
    /// Whether the others keep tombstones until this region has them.
    pub fn is_waited_for(&self) -> bool {
        matches!(self.way_back, WayBack::Merge | WayBack::Copying)
    }

    /// Whether an operator has said that it is gone for good.
    pub fn is_forgotten(&self) -> bool {
        matches!(self.way_back, WayBack::Never { .. })
    }

    /// How its writes are settled when it returns.
    pub fn returns_by(&self) -> Return {
        if self.is_waited_for() { Return::Merge } else { Return::Copy }
    }

    /// Whether it is away and others act for it.
    pub fn is_replaced(&self) -> bool {
        self.away && matches!(self.phase, Phase::Open(_))
    }

    /// Whether it may be named to act for itself: its writes are settled, and it has a complete copy.
    pub fn may_act_again(&self) -> bool {
        !self.diverged && self.way_back == WayBack::Merge
    }

    /// Records that it has dropped what it had, and copies now.
    pub(super) fn empty(&mut self) -> Result<(), ControlRefusal> {
        let is_settled = !self.diverged || self.orphans.is_some();
        let copies = matches!(self.way_back, WayBack::Copy { .. }) && matches!(self.phase, Phase::Returning(_));
        if !copies || !is_settled {
            return Err(ControlRefusal::Phase(self.id));
        }
        (self.way_back, self.diverged) = (WayBack::Copying, false);
        Ok(())
    }
}

impl ControlState {
    /// The regions that take part in decisions: all that are not forgotten.
    pub fn members(&self) -> impl Iterator<Item = &Region> {
        self.regions.values().filter(|region| !region.is_forgotten())
    }

    /// Whether every region acts for itself, or others for one that is forgotten, and all writes are settled.
    pub fn is_settled(&self) -> bool {
        self.unsettled().is_none()
    }

    /// Whether slots may move between shards. That restarts a primary's search for writes that only a region has which missed the
    /// handover, so those come first.
    pub fn may_move_slots(&self) -> bool {
        self.is_settled() && self.regions.values().all(|home| home.unheard.is_empty())
    }

    /// The first region that is not settled.
    pub(super) fn unsettled(&self) -> Option<&Region> {
        self.regions.values().find(|region| {
            let is_settled = region.lost_successors.values().all(Option::is_some);
            !(region.is_at_rest() || region.is_forgotten() && region.handover().is_none() && is_settled)
        })
    }

    /// The others stop keeping tombstones for a region, so it has to return by copy.
    pub(super) fn outrun(&mut self, id: RegionId, tombstones: u64, since: Stamp) -> Result<(), ControlRefusal> {
        self.refuse_forgotten(id)?;
        let region = self.region(id)?;
        // One that is back, but was away for longer than tombstones stand, asks for this itself.
        let is_unsettled = matches!(region.phase, Phase::Returning(_)) && region.diverged && region.orphans.is_none();
        if !region.is_replaced() && !is_unsettled {
            return Err(ControlRefusal::Phase(id));
        }
        if self.is_only_holder(id) {
            return Err(AreaRefusal::OnlyHolder(region.name.clone()).into());
        }
        // Somebody may be waiting for a write that only this region has.
        let is_awaited = |home: &Region| {
            home.unheard.contains(&id) && !self.namespaces.keys().all(|namespace| self.is_covered(*namespace, home))
        };
        if self.regions.values().any(is_awaited) {
            return Err(ControlRefusal::HasAwaitedWrites(id));
        }
        self.expect_nothing_of(id);
        self.region_mut(id)?.way_back = WayBack::Copy { tombstones, since };
        Ok(())
    }

    /// Takes a region out of the world that is gone for good. Its sessions keep it as their home region, for which
    /// others act.
    pub(super) fn forget_region(&mut self, id: RegionId, since: Stamp) -> Result<(), ControlRefusal> {
        let region = self.region(id)?;
        if region.is_forgotten() {
            return Ok(());
        }
        if !region.is_replaced() {
            return Err(ControlRefusal::NotGone(id));
        }
        self.expect_nothing_of(id);
        for home in self.regions.values_mut() {
            // What it wrote while it acted for others is never settled.
            home.lost_successors.remove(&id);
            if home.phase == Phase::Serving || home.id == id {
                home.forget_cuts();
            }
        }
        let region = self.region_mut(id)?;
        region.way_back = WayBack::Never { since };
        (region.away, region.draining, region.voter, region.orphans) = (false, false, None, None);
        region.nominees.clear();
        region.entrances.clear();
        region.clients.clear();
        Ok(())
    }

    fn expect_nothing_of(&mut self, id: RegionId) {
        for home in self.regions.values_mut() {
            home.unheard.remove(&id);
        }
    }

    /// Refuses whatever a forgotten region asks for.
    pub(super) fn refuse_forgotten(&self, id: RegionId) -> Result<(), ControlRefusal> {
        if self.region(id)?.is_forgotten() { Err(ControlRefusal::Forgotten(id)) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests;
