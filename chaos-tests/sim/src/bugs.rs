//! The bugs that can be planted.

use super::scene::{
    self,
    Stage::{self, Areas, Losses, Region, World},
};
use Search::{Quick, Slow};
use sojourn_core::{Bug, policy::Consistency};

/// What it takes to catch a bug. `--plant NAME --seeds 20` measures that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Search {
    /// Most seeds expose it, in a short run.
    Quick,
    /// It takes several seeds, or an expensive run.
    Slow,
}

/// Each with its name, where it is planted, and what it takes to catch it.
pub const BUGS: [(&str, Stage, Search, Bug); 54] = [
    ("acknowledge-before-sync", Region, Quick, Bug::AcknowledgeBeforeSync),
    ("go-on-after-failed-sync", Region, Slow, Bug::GoOnAfterFailedSync),
    ("keep-torn-tail", Region, Slow, Bug::KeepTornTail),
    ("applied-apart-from-data", Region, Slow, Bug::AppliedApartFromData),
    ("update-creates", Region, Quick, Bug::UpdateCreates),
    ("expiry-by-local-clock", Region, Quick, Bug::ExpiryByLocalClock),
    ("read-without-read-index", Region, Quick, Bug::ReadWithoutReadIndex),
    ("forget-requests-at-snapshot", Region, Slow, Bug::ForgetRequestsAtSnapshot),
    ("purge-ahead-of-engine", Region, Slow, Bug::PurgeAheadOfEngine),
    ("touch-past-absolute", Region, Quick, Bug::TouchPastAbsolute),
    ("rename-keeps-both", Region, Quick, Bug::RenameKeepsBoth),
    ("rename-is-not-resumed", Region, Slow, Bug::RenameIsNotResumed),
    ("feed-denies-gaps", Region, Quick, Bug::FeedDeniesGaps),
    ("both-owners-after-adopt", Region, Slow, Bug::BothOwnersAfterAdopt),
    ("cursor-apart-from-data", World, Slow, Bug::CursorApartFromData),
    ("pieces-in-any-order", World, Slow, Bug::PiecesInAnyOrder),
    ("page-drops-beyond-its-span", World, Slow, Bug::PageDropsBeyondItsSpan),
    ("turned-slots-stand", World, Quick, Bug::TurnedSlotsStand),
    ("tombstones-by-window", World, Quick, Bug::TombstonesByWindow),
    ("raft-index-as-version", World, Quick, Bug::RaftIndexAsVersion),
    ("miss-without-asking", World, Quick, Bug::MissWithoutAsking),
    ("stale-copies-answer", World, Quick, Bug::StaleCopiesAnswer),
    ("forwarded-writes-forgotten", World, Slow, Bug::ForwardedWritesForgotten),
    ("epoch-lowered-by-travel", World, Slow, Bug::EpochLoweredByTravel),
    ("revokes-by-wall-clock", World, Slow, Bug::RevokesByWallClock),
    ("leases-are-not-recalled", World, Quick, Bug::LeasesAreNotRecalled),
    ("leases-are-not-inherited", World, Quick, Bug::LeasesAreNotInherited),
    ("reservations-are-shared", World, Slow, Bug::ReservationsAreShared),
    ("lease-from-receipt", Losses, Slow, Bug::LeaseFromReceipt),
    ("skips-old-lease", Losses, Slow, Bug::SkipsOldLease),
    ("fences-by-term-alone", Losses, Slow, Bug::FencesByTermAlone),
    ("drops-orphans", Losses, Quick, Bug::DropsOrphans),
    ("geo-opens-without-quorum", Losses, Slow, Bug::GeoOpensWithoutQuorum),
    ("clears-are-forgotten", Losses, Slow, Bug::ClearsAreForgotten),
    ("copies-go-abroad", Areas, Quick, Bug::CopiesGoAbroad),
    ("stamps-run-ahead", Region, Quick, Bug::StampsRunAhead),
    ("wrong-clock-leads", Region, Quick, Bug::WrongClockLeads),
    ("tries-outlive-suspends", Region, Quick, Bug::TriesOutliveSuspends),
    ("writes-end-grace", Region, Quick, Bug::WritesEndGrace),
    ("other-ways-revive", Region, Quick, Bug::OtherWaysRevive),
    ("destroy-misses-departures", Region, Quick, Bug::DestroyMissesDepartures),
    ("answers-share-room", Region, Slow, Bug::AnswersShareRoom),
    ("reads-confirmed-by-position", Region, Quick, Bug::ReadsConfirmedByPosition),
    ("revocations-reach-present-regions", World, Slow, Bug::RevocationsReachPresentRegions),
    ("late-pages-drop", World, Quick, Bug::LatePagesDrop),
    ("heirs-give-no-grace", Losses, Quick, Bug::HeirsGiveNoGrace),
    ("moves-without-witnesses", Losses, Quick, Bug::MovesWithoutWitnesses),
    ("no-outbox", Losses, Quick, Bug::NoOutbox),
    ("time-jumps-ahead", Region, Slow, Bug::TimeJumpsAhead),
    ("tombstones-by-deadline", World, Quick, Bug::TombstonesByDeadline),
    ("missed-failbacks-unnoticed", Losses, Quick, Bug::MissedFailbacksUnnoticed),
    ("answers-when-deposed", World, Quick, Bug::AnswersWhenDeposed),
    ("no-detours", Losses, Slow, Bug::NoDetours),
    ("failbacks-refuse", Losses, Slow, Bug::FailbacksRefuse),
];

/// Whether the bug called `name` needs regions that are lost at random, and for which others act.
pub fn needs_losses(name: &str) -> bool {
    BUGS.into_iter().any(|(bug, stage, ..)| bug == name && stage == Losses) && scene::of(name).is_none()
}

/// The consistency that the bug called `name` needs, if it needs one.
pub fn consistency(name: &str) -> Option<Consistency> {
    let (_, stage, _, bug) = BUGS.into_iter().find(|(of, ..)| *of == name)?;
    match bug {
        Bug::LeasesAreNotRecalled | Bug::LeasesAreNotInherited | Bug::ReservationsAreShared => {
            Some(Consistency::Strong)
        }
        // In `strong` no replica answers without a lease, and `local` allows a miss.
        Bug::StaleCopiesAnswer | Bug::ForwardedWritesForgotten | Bug::AnswersWhenDeposed | Bug::MissWithoutAsking => {
            Some(Consistency::Bounded)
        }
        // A partitioned region has to acknowledge writes, which recalls and logout confirmations would hold up.
        _ if stage == Losses => Some(Consistency::Bounded),
        _ => None,
    }
}
