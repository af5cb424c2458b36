//! The parameters of one search.

use crate::{
    actions::Action,
    world::{NA, REGIONS},
};
use sojourn_core::{Bug, RegionId, control::FailoverMode, state::Edition};

#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The version of the apply rules.
    pub edition: Edition,
    /// A bug that is planted in the rules.
    pub bug: Option<Bug>,
    /// `Automatic` means leases.
    pub mode: FailoverMode,
    /// Whether na and eu form one area and apac another, and the session stays in its area unless it is moved.
    pub areas: bool,
    /// Where the session was created.
    pub home: RegionId,
    /// Whether the other regions have received it when the search begins.
    pub is_replicated: bool,
    /// A region that was failed over, and has returned but not been failed back, when the search begins.
    pub failed_over: Option<RegionId>,
    /// The actions with which every trace begins. They lead the search to a situation that is too deep to reach otherwise.
    pub prefix: &'static [Action],
    /// The regions to which the session may be moved.
    pub move_targets: &'static [RegionId],
    /// The regions that may lose their leases or be fenced.
    pub may_fail: &'static [RegionId],
    /// The regions whose view of the control state is delayed. The others see each change at once, but may still take
    /// any time to act on it.
    pub delayed_views: &'static [RegionId],
    /// Whether nothing happens between the log entries of one duty. That leaves room for a larger budget.
    pub atomic_duties: bool,
    pub budget: Budget,
}

/// How often each request, operator command and fault may happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    /// Writes of a new value, which also renew the session.
    pub writes: u8,
    /// Uses that only extend the idle deadline.
    pub touches: u8,
    pub destroys: u8,
    /// At most 1 of the two: a write with a request id, or one that also sets a second key.
    pub named_writes: u8,
    pub transactions: u8,
    /// The named write is sent again, to any primary.
    pub retries: u8,
    /// At most 1: the session's first idle deadline passes.
    pub expiries: u8,
    pub moves: u8,
    /// A region's leases expire, upon which the control leader may fence it.
    pub lease_expiries: u8,
    /// `region failover`.
    pub fences: u8,
    /// `region failover --force`.
    pub forced_fences: u8,
    /// `region failback`.
    pub failbacks: u8,
    /// The control leader goes on without a region that is silent but was not fenced.
    pub timeouts: u8,
    /// A region's driver restarts in the middle of a duty.
    pub restarts: u8,
    /// A follower that is behind takes a full copy instead of the changes.
    pub resyncs: u8,
}

impl Default for Bounds {
    /// The rules of this build, and a world in which nothing happens.
    fn default() -> Self {
        Self {
            edition: Edition::default(),
            bug: None,
            mode: FailoverMode::Automatic,
            areas: false,
            home: NA,
            is_replicated: true,
            failed_over: None,
            prefix: &[],
            move_targets: &REGIONS,
            may_fail: &REGIONS,
            delayed_views: &REGIONS,
            atomic_duties: false,
            budget: Budget::default(),
        }
    }
}
