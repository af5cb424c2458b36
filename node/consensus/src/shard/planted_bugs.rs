//! Bugs that a simulation plants in a shard. Real nodes have none.

use super::{Sessions, touches::Inherited};
use sojourn_core::{Stamp, state};
use sojourn_storage::env::{Env, PlantedBugs, SlewedClock};
use std::{collections::BTreeMap, sync::Arc};

/// What the planted bugs need.
pub(super) struct Planted {
    env: Env,
    clock: Arc<SlewedClock>,
}

impl Sessions {
    /// Adds the bugs that `env` asks for, if any.
    #[must_use]
    pub fn plant(mut self, env: &Env, clock: Arc<SlewedClock>) -> Self {
        let bugs = env.planted_bugs;
        if bugs != PlantedBugs::default() {
            self.state.get_mut().plants = state::PlantedBugs {
                update_creates: bugs.update_creates,
                touch_past_absolute: bugs.touch_past_absolute,
                rename_keeps_both: bugs.rename_keeps_both,
                pieces_in_any_order: bugs.pieces_in_any_order,
                page_drops_beyond_its_span: bugs.page_drops_beyond_its_span,
                turned_slots_stand: bugs.turned_slots_stand,
                tombstones_by_window: bugs.tombstones_by_window,
                tombstones_by_deadline: bugs.tombstones_by_deadline,
                fences_by_term_alone: bugs.fences_by_term_alone,
                epoch_lowered_by_travel: bugs.epoch_lowered_by_travel,
                other_ways_revive: bugs.other_ways_revive,
                destroy_misses_departures: bugs.destroy_misses_departures,
                releases_hide_orphans: bugs.releases_hide_orphans,
                answers_share_room: bugs.answers_share_room,
                late_pages_drop: bugs.late_pages_drop,
                revoked_at: bugs.revokes_by_wall_clock.then(BTreeMap::new),
                sequence: None,
            };
            self.touches.writes_end_grace = bugs.writes_end_grace;
            self.planted = Some(Planted { env: env.clone(), clock });
        }
        self
    }

    /// A planted bug: remembered answers to requests are not written to the engine, and so are missing in snapshots.
    pub(super) fn forgets_requests(&self) -> bool {
        self.planted.as_ref().is_some_and(|planted| planted.env.planted_bugs.forget_requests_at_snapshot)
    }

    /// A planted bug: a feed that does not reach back to a cursor answers that nothing changed.
    pub(super) fn denies_gaps(&self) -> bool {
        self.planted.as_ref().is_some_and(|planted| planted.env.planted_bugs.feed_denies_gaps)
    }

    /// A planted bug: all versions written by an entry are its log index.
    pub(super) fn version_of(&self, index: u64) -> Option<u64> {
        self.planted.as_ref().filter(|planted| planted.env.planted_bugs.raft_index_as_version).map(|_| index)
    }

    /// A planted bug: the sessions of a home region get no grace when this region begins to act for it.
    pub(super) fn heirs_give_no_grace(&self, from: Inherited) -> bool {
        let is_planted = self.planted.as_ref().is_some_and(|planted| planted.env.planted_bugs.heirs_give_no_grace);
        is_planted && matches!(from, Inherited::Home(_))
    }

    /// A planted bug: expiry is decided by this replica's clock instead of the leader's timestamp.
    pub(super) fn local_stamp(&self) -> Option<Stamp> {
        let planted = self.planted.as_ref().filter(|planted| planted.env.planted_bugs.expiry_by_local_clock)?;
        Some(planted.clock.read_ms(&*planted.env.clock))
    }
}
