//! The bugs that can be planted.

use super::scene::{
    self,
    Stage::{self, Areas, Losses, Region, World},
};
use sojourn_core::Bug;

/// Each with its name, where it is planted, and the seed that is pinned for it. First those that everyday faults bring out, then those
/// that have a scene.
pub const BUGS: [(&str, Stage, u64, Bug); 54] = [
    ("acknowledge-before-sync", Region, 19, Bug::AcknowledgeBeforeSync),
    ("go-on-after-failed-sync", Region, 3, Bug::GoOnAfterFailedSync),
    ("keep-torn-tail", Region, 57, Bug::KeepTornTail),
    ("applied-apart-from-data", Region, 42, Bug::AppliedApartFromData),
    ("update-creates", Region, 2, Bug::UpdateCreates),
    ("expiry-by-local-clock", Region, 2, Bug::ExpiryByLocalClock),
    ("read-without-read-index", Region, 5, Bug::ReadWithoutReadIndex),
    ("forget-requests-at-snapshot", Region, 8, Bug::ForgetRequestsAtSnapshot),
    ("purge-ahead-of-engine", Region, 31, Bug::PurgeAheadOfEngine),
    ("touch-past-absolute", Region, 1, Bug::TouchPastAbsolute),
    ("rename-keeps-both", Region, 1, Bug::RenameKeepsBoth),
    ("rename-is-not-resumed", Region, 1, Bug::RenameIsNotResumed),
    ("feed-denies-gaps", Region, 4, Bug::FeedDeniesGaps),
    ("both-owners-after-adopt", Region, 16, Bug::BothOwnersAfterAdopt),
    ("cursor-apart-from-data", World, 7, Bug::CursorApartFromData),
    ("pieces-in-any-order", World, 54, Bug::PiecesInAnyOrder),
    ("page-drops-beyond-its-span", World, 5, Bug::PageDropsBeyondItsSpan),
    ("turned-slots-stand", World, 1, Bug::TurnedSlotsStand),
    ("tombstones-by-window", World, 1, Bug::TombstonesByWindow),
    ("raft-index-as-version", World, 1, Bug::RaftIndexAsVersion),
    ("miss-without-asking", World, 3, Bug::MissWithoutAsking),
    ("stale-copies-answer", World, 26, Bug::StaleCopiesAnswer),
    ("forwarded-writes-forgotten", World, 4, Bug::ForwardedWritesForgotten),
    ("epoch-lowered-by-travel", World, 1, Bug::EpochLoweredByTravel),
    ("revokes-by-wall-clock", World, 4, Bug::RevokesByWallClock),
    ("leases-are-not-recalled", World, 9, Bug::LeasesAreNotRecalled),
    ("leases-are-not-inherited", World, 7, Bug::LeasesAreNotInherited),
    ("reservations-are-shared", World, 10, Bug::ReservationsAreShared),
    ("lease-from-receipt", Losses, 39, Bug::LeaseFromReceipt),
    ("skips-old-lease", Losses, 5, Bug::SkipsOldLease),
    ("fences-by-term-alone", Losses, 2, Bug::FencesByTermAlone),
    ("drops-orphans", Losses, 9, Bug::DropsOrphans),
    ("geo-opens-without-quorum", Losses, 36, Bug::GeoOpensWithoutQuorum),
    ("clears-are-forgotten", Losses, 1, Bug::ClearsAreForgotten),
    ("copies-go-abroad", Areas, 1, Bug::CopiesGoAbroad),
    ("stamps-run-ahead", Region, 1, Bug::StampsRunAhead),
    ("wrong-clock-leads", Region, 2, Bug::WrongClockLeads),
    ("tries-outlive-suspends", Region, 1, Bug::TriesOutliveSuspends),
    ("writes-end-grace", Region, 1, Bug::WritesEndGrace),
    ("other-ways-revive", Region, 1, Bug::OtherWaysRevive),
    ("destroy-misses-departures", Region, 1, Bug::DestroyMissesDepartures),
    ("answers-share-room", Region, 8, Bug::AnswersShareRoom),
    ("reads-confirmed-by-position", Region, 4, Bug::ReadsConfirmedByPosition),
    ("revocations-reach-present-regions", World, 1, Bug::RevocationsReachPresentRegions),
    ("late-pages-drop", World, 4, Bug::LatePagesDrop),
    ("heirs-give-no-grace", Losses, 1, Bug::HeirsGiveNoGrace),
    ("moves-without-witnesses", Losses, 2, Bug::MovesWithoutWitnesses),
    ("no-outbox", Losses, 1, Bug::NoOutbox),
    ("time-jumps-ahead", Region, 70, Bug::TimeJumpsAhead),
    ("tombstones-by-deadline", World, 3, Bug::TombstonesByDeadline),
    ("missed-failbacks-unnoticed", Losses, 1, Bug::MissedFailbacksUnnoticed),
    ("answers-when-deposed", World, 1, Bug::AnswersWhenDeposed),
    ("no-detours", Losses, 1, Bug::NoDetours),
    ("failbacks-refuse", Losses, 1, Bug::FailbacksRefuse),
];

/// Whether the bug called `name` needs regions that are lost at random, and for which others act.
pub fn needs_losses(name: &str) -> bool {
    BUGS.into_iter().any(|(bug, stage, ..)| bug == name && stage == Losses) && scene::of(name).is_none()
}

/// Whether the bug called `name` shows only in a `strong` namespace.
pub fn is_of_key_leases(name: &str) -> bool {
    let all = [Bug::LeasesAreNotRecalled, Bug::LeasesAreNotInherited, Bug::ReservationsAreShared];
    BUGS.into_iter().any(|(of, .., bug)| of == name && all.contains(&bug))
}
