//! The bugs that can be planted.

use super::scene::{
    self,
    Stage::{self, Losses, Region, World},
};
use sojourn_storage::env::PlantedBugs;

/// Its name, where it is planted, the seed that is pinned for it, and its switch.
pub type Bug = (&'static str, Stage, u64, fn(&mut PlantedBugs) -> &mut bool);

/// First those that everyday faults bring out, then those that have a scene.
pub const BUGS: [Bug; 48] = [
    ("acknowledge-before-sync", Region, 9, |bugs| &mut bugs.acknowledge_before_sync),
    ("go-on-after-failed-sync", Region, 3, |bugs| &mut bugs.go_on_after_failed_sync),
    ("keep-torn-tail", Region, 57, |bugs| &mut bugs.keep_torn_tail),
    ("applied-apart-from-data", Region, 31, |bugs| &mut bugs.applied_apart_from_data),
    ("update-creates", Region, 2, |bugs| &mut bugs.update_creates),
    ("expiry-by-local-clock", Region, 2, |bugs| &mut bugs.expiry_by_local_clock),
    ("read-without-read-index", Region, 4, |bugs| &mut bugs.read_without_read_index),
    ("forget-requests-at-snapshot", Region, 8, |bugs| &mut bugs.forget_requests_at_snapshot),
    ("purge-ahead-of-engine", Region, 31, |bugs| &mut bugs.purge_ahead_of_engine),
    ("touch-past-absolute", Region, 1, |bugs| &mut bugs.touch_past_absolute),
    ("rename-keeps-both", Region, 1, |bugs| &mut bugs.rename_keeps_both),
    ("rename-is-not-resumed", Region, 1, |bugs| &mut bugs.rename_is_not_resumed),
    ("feed-denies-gaps", Region, 4, |bugs| &mut bugs.feed_denies_gaps),
    ("both-owners-after-adopt", Region, 8, |bugs| &mut bugs.both_owners_after_adopt),
    ("cursor-apart-from-data", World, 6, |bugs| &mut bugs.cursor_apart_from_data),
    ("pieces-in-any-order", World, 29, |bugs| &mut bugs.pieces_in_any_order),
    ("page-drops-beyond-its-span", World, 2, |bugs| &mut bugs.page_drops_beyond_its_span),
    ("turned-slots-stand", World, 1, |bugs| &mut bugs.turned_slots_stand),
    ("tombstones-by-window", World, 1, |bugs| &mut bugs.tombstones_by_window),
    ("raft-index-as-version", World, 1, |bugs| &mut bugs.raft_index_as_version),
    ("miss-without-asking", World, 2, |bugs| &mut bugs.miss_without_asking),
    ("stale-copies-answer", World, 8, |bugs| &mut bugs.stale_copies_answer),
    ("forwarded-writes-forgotten", World, 2, |bugs| &mut bugs.forwarded_writes_forgotten),
    ("epoch-lowered-by-travel", World, 1, |bugs| &mut bugs.epoch_lowered_by_travel),
    ("revokes-by-wall-clock", World, 2, |bugs| &mut bugs.revokes_by_wall_clock),
    ("lease-from-receipt", Losses, 10, |bugs| &mut bugs.lease_from_receipt),
    ("skips-old-lease", Losses, 5, |bugs| &mut bugs.skips_old_lease),
    ("fences-by-term-alone", Losses, 2, |bugs| &mut bugs.fences_by_term_alone),
    ("drops-orphans", Losses, 4, |bugs| &mut bugs.drops_orphans),
    ("geo-opens-without-quorum", Losses, 14, |bugs| &mut bugs.geo_opens_without_quorum),
    ("stamps-run-ahead", Region, 1, |bugs| &mut bugs.stamps_run_ahead),
    ("wrong-clock-leads", Region, 2, |bugs| &mut bugs.wrong_clock_leads),
    ("tries-outlive-suspends", Region, 1, |bugs| &mut bugs.tries_outlive_suspends),
    ("writes-end-grace", Region, 1, |bugs| &mut bugs.writes_end_grace),
    ("other-ways-revive", Region, 1, |bugs| &mut bugs.other_ways_revive),
    ("destroy-misses-departures", Region, 1, |bugs| &mut bugs.destroy_misses_departures),
    ("answers-share-room", Region, 7, |bugs| &mut bugs.answers_share_room),
    ("reads-confirmed-by-position", Region, 4, |bugs| &mut bugs.reads_confirmed_by_position),
    ("revocations-reach-present-regions", World, 1, |bugs| &mut bugs.revocations_reach_present_regions),
    ("late-pages-drop", World, 1, |bugs| &mut bugs.late_pages_drop),
    ("heirs-give-no-grace", Losses, 1, |bugs| &mut bugs.heirs_give_no_grace),
    ("releases-hide-orphans", Losses, 1, |bugs| &mut bugs.releases_hide_orphans),
    ("time-jumps-ahead", Region, 31, |bugs| &mut bugs.time_jumps_ahead),
    ("tombstones-by-deadline", World, 3, |bugs| &mut bugs.tombstones_by_deadline),
    ("missed-failbacks-unnoticed", Losses, 1, |bugs| &mut bugs.missed_failbacks_unnoticed),
    ("answers-when-deposed", World, 1, |bugs| &mut bugs.answers_when_deposed),
    ("no-detours", Losses, 1, |bugs| &mut bugs.no_detours),
    ("failbacks-refuse", Losses, 1, |bugs| &mut bugs.failbacks_refuse),
];

/// The bug called `name` alone, if there is one.
pub fn planted(name: Option<&str>) -> PlantedBugs {
    let mut planted = PlantedBugs::default();
    if let Some((.., switch)) = BUGS.into_iter().find(|(bug, ..)| Some(*bug) == name) {
        *switch(&mut planted) = true;
    }
    planted
}

/// Whether the bug called `name` needs regions that are lost at random, and for which others act.
pub fn needs_losses(name: &str) -> bool {
    BUGS.into_iter().any(|(bug, stage, ..)| bug == name && stage == Losses) && scene::of(name).is_none()
}
