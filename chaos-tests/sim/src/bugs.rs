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

/// Any oracle may catch the bug.
pub const ANY: &[&str] = &[];

/// Each with its name, where it is planted, what it takes to catch it, and the oracles of which one has to notice. A bug that makes
/// replicas look different, which some oracles see at once, names those that see what it does to clients.
pub const BUGS: [(&str, Stage, Search, &[&str], Bug); 54] = [
    ("acknowledge-before-sync", Region, Quick, &["acknowledged"], Bug::AcknowledgeBeforeSync),
    ("go-on-after-failed-sync", Region, Slow, ANY, Bug::GoOnAfterFailedSync),
    ("keep-torn-tail", Region, Slow, ANY, Bug::KeepTornTail),
    ("applied-apart-from-data", Region, Slow, ANY, Bug::AppliedApartFromData),
    ("update-creates", Region, Quick, ANY, Bug::UpdateCreates),
    ("expiry-by-local-clock", Region, Quick, ANY, Bug::ExpiryByLocalClock),
    ("read-without-read-index", Region, Quick, ANY, Bug::ReadWithoutReadIndex),
    ("forget-requests-at-snapshot", Region, Slow, &["retries", "search"], Bug::ForgetRequestsAtSnapshot),
    ("purge-ahead-of-engine", Region, Slow, ANY, Bug::PurgeAheadOfEngine),
    ("touch-past-absolute", Region, Quick, ANY, Bug::TouchPastAbsolute),
    ("rename-keeps-both", Region, Quick, ANY, Bug::RenameKeepsBoth),
    ("rename-is-not-resumed", Region, Slow, ANY, Bug::RenameIsNotResumed),
    ("feed-denies-gaps", Region, Quick, ANY, Bug::FeedDeniesGaps),
    ("both-owners-after-adopt", Region, Slow, ANY, Bug::BothOwnersAfterAdopt),
    ("cursor-apart-from-data", World, Slow, &["converged"], Bug::CursorApartFromData),
    ("pieces-in-any-order", World, Slow, &["converged", "counters"], Bug::PiecesInAnyOrder),
    ("page-drops-beyond-its-span", World, Slow, &["converged"], Bug::PageDropsBeyondItsSpan),
    ("turned-slots-stand", World, Quick, &["converged"], Bug::TurnedSlotsStand),
    ("tombstones-by-window", World, Quick, &["converged", "destroyed"], Bug::TombstonesByWindow),
    ("raft-index-as-version", World, Quick, ANY, Bug::RaftIndexAsVersion),
    ("miss-without-asking", World, Quick, ANY, Bug::MissWithoutAsking),
    ("stale-copies-answer", World, Quick, ANY, Bug::StaleCopiesAnswer),
    ("forwarded-writes-forgotten", World, Slow, ANY, Bug::ForwardedWritesForgotten),
    ("epoch-lowered-by-travel", World, Slow, ANY, Bug::EpochLoweredByTravel),
    ("revokes-by-wall-clock", World, Slow, &["revoked"], Bug::RevokesByWallClock),
    ("leases-are-not-recalled", World, Quick, ANY, Bug::LeasesAreNotRecalled),
    ("leases-are-not-inherited", World, Quick, ANY, Bug::LeasesAreNotInherited),
    ("reservations-are-shared", World, Slow, ANY, Bug::ReservationsAreShared),
    ("lease-from-receipt", Losses, Slow, &["acting"], Bug::LeaseFromReceipt),
    ("skips-old-lease", Losses, Slow, &["acting"], Bug::SkipsOldLease),
    ("fences-by-term-alone", Losses, Slow, &["acknowledged", "counters", "seen"], Bug::FencesByTermAlone),
    ("drops-orphans", Losses, Quick, ANY, Bug::DropsOrphans),
    ("geo-opens-without-quorum", Losses, Slow, &["acknowledged", "counters", "seen"], Bug::GeoOpensWithoutQuorum),
    ("clears-are-forgotten", Losses, Slow, ANY, Bug::ClearsAreForgotten),
    ("copies-go-abroad", Areas, Quick, &["residency"], Bug::CopiesGoAbroad),
    ("stamps-run-ahead", Region, Quick, ANY, Bug::StampsRunAhead),
    ("wrong-clock-leads", Region, Quick, ANY, Bug::WrongClockLeads),
    ("tries-outlive-suspends", Region, Quick, ANY, Bug::TriesOutliveSuspends),
    ("writes-end-grace", Region, Quick, ANY, Bug::WritesEndGrace),
    ("other-ways-revive", Region, Quick, &["ended"], Bug::OtherWaysRevive),
    ("destroy-misses-departures", Region, Quick, &["ended"], Bug::DestroyMissesDepartures),
    ("answers-share-room", Region, Slow, &["retries", "search"], Bug::AnswersShareRoom),
    ("reads-confirmed-by-position", Region, Quick, ANY, Bug::ReadsConfirmedByPosition),
    ("revocations-reach-present-regions", World, Slow, ANY, Bug::RevocationsReachPresentRegions),
    ("late-pages-drop", World, Quick, ANY, Bug::LatePagesDrop),
    ("heirs-give-no-grace", Losses, Quick, ANY, Bug::HeirsGiveNoGrace),
    ("moves-without-witnesses", Losses, Quick, ANY, Bug::MovesWithoutWitnesses),
    ("no-outbox", Losses, Quick, ANY, Bug::NoOutbox),
    ("time-jumps-ahead", Region, Slow, &["jumps"], Bug::TimeJumpsAhead),
    ("tombstones-by-deadline", World, Quick, &["destroyed"], Bug::TombstonesByDeadline),
    ("missed-failbacks-unnoticed", Losses, Quick, &["seen"], Bug::MissedFailbacksUnnoticed),
    ("answers-when-deposed", World, Quick, ANY, Bug::AnswersWhenDeposed),
    ("no-detours", Losses, Slow, ANY, Bug::NoDetours),
    ("failbacks-refuse", Losses, Slow, ANY, Bug::FailbacksRefuse),
];

/// Whether the bug called `name` needs regions that are lost at random, and for which others act.
pub fn needs_losses(name: &str) -> bool {
    BUGS.into_iter().any(|(bug, stage, ..)| bug == name && stage == Losses) && scene::of(name).is_none()
}

/// The consistency that the bug called `name` needs, if it needs one.
pub fn consistency(name: &str) -> Option<Consistency> {
    let (_, stage, .., bug) = BUGS.into_iter().find(|(of, ..)| *of == name)?;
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
