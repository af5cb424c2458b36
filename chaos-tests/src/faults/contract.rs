//! What users may notice of each kind of trouble.

use clap::ValueEnum;
use serde::Serialize;
use std::fmt;

/// A page that takes longer is slow.
pub const SLOW_S: f64 = 1.0;

/// A login may wait about 3 s for the key leases of an unreachable region, on top of what any page may take.
pub const LOGIN_S_MAX: f64 = 3.0 + SLOW_S;

/// The lease of 3 s plus about 2 s, on top of what any page may take.
pub const FAILOVER_S_MAX: f64 = 5.0 + SLOW_S;

/// What a drill can violate: the five harms, worst first, and then what the cluster owes besides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    UndoneLogout,
    LostSave,
    ForcedLogout,
    FailedPage,
    SlowPage,
    Failover,
    FailoverTime,
    Readiness,
    Election,
    Shedding,
    Recovery,
    Audit,
}

impl Check {
    pub const HARMS: [Self; 5] =
        [Self::UndoneLogout, Self::LostSave, Self::ForcedLogout, Self::FailedPage, Self::SlowPage];

    /// Whether a machine that is too slow can cause a violation.
    pub fn depends_on_speed(self) -> bool {
        !matches!(self, Self::UndoneLogout | Self::LostSave)
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}

/// Which pages may fail where the trouble is, until the region has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Errors {
    None,
    /// Saves of travellers that move a key between regions. Moves wait for a backlog and can fail, as `docs/guarantees.md` says.
    Moves,
    /// Logins, and pages that create another key after they have read their session.
    NewKeys,
    /// Logins, and saves of any key. Reads of sessions and logouts may not.
    Saves,
    /// Those that are sent to the troubled region. Through other regions, they wait for its successor.
    InRegion,
    Any,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Readiness {
    /// The load balancer never loses all nodes of a region.
    Stays,
    /// The nodes that the fault takes out, or else all of the troubled regions, are unready after so many seconds.
    EndsWithin(f64),
    Any,
}

/// What is allowed where the trouble is. Elsewhere, only logins may wait.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Contract {
    pub errors: Errors,
    pub wait_s_max: f64,
    pub may_fail_over: bool,
    /// Whether users who follow the load balancer to another region may lose their unreplicated saves.
    pub may_lose_unreplicated: bool,
    /// When other regions must serve the lost region's sessions.
    pub served_within_s: Option<f64>,
    pub readiness: Readiness,
    /// For an overload: the excess is refused, there is no election, and nothing is allowed from so long after it.
    pub normal_within_s: Option<f64>,
    /// Whether only data and recovery are judged.
    pub is_safety_only: bool,
}

impl Contract {
    pub const WAIT: Self = Self {
        errors: Errors::None,
        wait_s_max: f64::INFINITY,
        may_fail_over: false,
        may_lose_unreplicated: false,
        served_within_s: None,
        readiness: Readiness::Stays,
        normal_within_s: None,
        is_safety_only: false,
    };
    pub const UNNOTICED: Self = Self { wait_s_max: SLOW_S, ..Self::WAIT };
    pub const BACKLOG: Self = Self { errors: Errors::Moves, ..Self::WAIT };
    pub const NODE_LOSS: Self = Self { wait_s_max: 3.0, ..Self::WAIT };
    pub const NODE_ISOLATION: Self = Self { readiness: Readiness::EndsWithin(3.0), ..Self::NODE_LOSS };
    pub const WAIT_OR_FAIL_OVER: Self = Self { may_fail_over: true, ..Self::WAIT };
    pub const LONG_OUTAGE: Self = Self {
        errors: Errors::InRegion,
        may_lose_unreplicated: true,
        // The client's timeout.
        readiness: Readiness::EndsWithin(10.0),
        ..Self::WAIT_OR_FAIL_OVER
    };
    pub const REGION_LOSS: Self = Self { served_within_s: Some(FAILOVER_S_MAX), ..Self::LONG_OUTAGE };
    pub const UNSTABLE_REGION: Self = Self { errors: Errors::Any, readiness: Readiness::Any, ..Self::LONG_OUTAGE };
    pub const PARTIAL_LOSS: Self = Self { served_within_s: Some(15.0), ..Self::UNSTABLE_REGION };
    pub const OVERLOAD: Self = Self { errors: Errors::NewKeys, normal_within_s: Some(5.0), ..Self::WAIT };
    pub const OVERLOAD_BY_SAVES: Self = Self { errors: Errors::Saves, ..Self::OVERLOAD };
    /// Writes fail until there is space, as `docs/guarantees.md` says.
    pub const FULL_DISK: Self = Self { errors: Errors::Any, ..Self::WAIT };
    pub const SAFETY: Self = Self { is_safety_only: true, ..Self::UNSTABLE_REGION };
}
