//! Where the product is known to break the contract. Remove an entry with its fix: `--prove` fails if one is no longer found.
//!
//! Each is as narrow as its cause allows, so that it hides no other fault. The first that matches counts.

use super::{
    contract::{CATCH_UP, FAILBACK},
    finding::Symptom::{self, *},
    request::{Exposure::*, Home, Operation},
    scenario::{Fault, Scenario, seconds},
};
use std::time::Duration;

pub struct ExpectedFailure {
    pub name: &'static str,
    /// The fault with which `--prove` looks for it.
    pub fault: Fault,
    matches: fn(&Context<'_>, Symptom<'_>) -> bool,
}

struct Context<'a> {
    scenario: &'a Scenario,
    now: Duration,
}

impl Context<'_> {
    /// Whether the fault began at most so many seconds ago.
    fn began_within(&self, limit: u64) -> bool {
        self.scenario.outage_before(self.now).is_some_and(|outage| self.now <= outage.start + seconds(limit))
    }

    fn has(&self, fault: Fault) -> bool {
        self.scenario.fault == fault && self.now >= self.scenario.fault_at
    }

    fn loses_region(&self) -> bool {
        self.scenario.fault.failover_within().is_some() && self.now >= self.scenario.fault_at
    }

    /// Whether a failover may still be in progress, at the speed that it has with the default lease.
    fn is_failing_over(&self) -> bool {
        self.loses_region() && self.began_within(if self.has(Fault::NoQuorum) { 24 } else { 20 })
    }
}

pub const ALL: &[ExpectedFailure] = &[
    ExpectedFailure {
        name: "one-node-stops-all-regions",
        fault: Fault::NodeKilled,
        matches: |run, symptom| {
            let is_electing = run.scenario.fault.is_of_one_node() && run.scenario.victim == run.scenario.control_leader;
            is_electing
                && run.began_within(20)
                && matches!(symptom, Unserved(request, _) if request.operation != Operation::Lock && request.failed_with("no primary"))
        },
    },
    ExpectedFailure {
        name: "node-loss-fails-confirmations",
        fault: Fault::NodeKilled,
        matches: |run, symptom| {
            let is_unconfirmed =
                matches!(symptom, Unserved(request, Inside | Dependent) if request.failed_with("NOREPLICAS"));
            is_unconfirmed && run.scenario.fault.is_of_one_node() && run.began_within(8)
        },
    },
    ExpectedFailure {
        name: "half-a-transaction",
        fault: Fault::None,
        matches: |_, symptom| matches!(symptom, TornTransaction),
    },
    ExpectedFailure {
        name: "pipeline-reorders-one-key",
        fault: Fault::None,
        matches: |_, symptom| matches!(symptom, ReorderedPipeline),
    },
    ExpectedFailure {
        name: "unlock-overtakes-write",
        fault: Fault::None,
        matches: |_, symptom| matches!(symptom, UnlockBeforeWrite),
    },
    ExpectedFailure {
        name: "geo-reads-unconfirmed-writes",
        fault: Fault::RegionPartitioned,
        matches: |run, symptom| matches!(symptom, NonMonotonicRead) && run.scenario.is_ack_geo && run.loses_region(),
    },
    ExpectedFailure {
        name: "logouts-that-are-not-del",
        fault: Fault::RegionPartitioned,
        matches: |run, symptom| {
            let UndoneLogout { method, home } = symptom else { return false };
            let is_lost = home == run.scenario.victim.region && run.scenario.may_have_lost_writes(run.now);
            is_lost && ["EXPIRE", "PEXPIREAT", "HDEL", "RENAME"].iter().any(|command| method.starts_with(command))
        },
    },
    ExpectedFailure {
        name: "logout-of-unreplicated-login",
        fault: Fault::RegionPartitioned,
        matches: |run, symptom| {
            let UndoneLogout { method: "DEL that found nothing", home } = symptom else { return false };
            home == run.scenario.victim.region && (run.loses_region() || run.has(Fault::BriefPartition))
        },
    },
    ExpectedFailure {
        name: "move-with-third-region-down",
        fault: Fault::RegionKilled,
        matches: |run, symptom| {
            matches!(symptom, Unserved(request, Coordinating) if request.operation == Operation::Move)
                && run.is_failing_over()
        },
    },
    ExpectedFailure {
        name: "failover-logs-users-out",
        fault: Fault::RegionKilled,
        matches: |run, symptom| matches!(symptom, Unserved(_, Dependent)) && run.is_failing_over(),
    },
    ExpectedFailure {
        name: "logins-suffer-during-failover",
        fault: Fault::RegionKilled,
        matches: |run, symptom| matches!(symptom, Unserved(_, Coordinating)) && run.is_failing_over(),
    },
    ExpectedFailure {
        name: "shared-connection-stalls",
        fault: Fault::RegionFrozen,
        matches: |run, symptom| matches!(symptom, BlockedConnection) && (run.is_failing_over() || run.began_within(8)),
    },
    ExpectedFailure {
        name: "flapping-region-is-not-failed-over",
        fault: Fault::Flapping,
        matches: |run, symptom| run.has(Fault::Flapping) && is_of_missing_failover(symptom),
    },
    ExpectedFailure {
        name: "stalled-region-is-not-failed-over",
        fault: Fault::StalledDisks,
        matches: |run, symptom| run.has(Fault::StalledDisks) && is_of_missing_failover(symptom),
    },
    ExpectedFailure {
        name: "shorter-lease-has-no-effect",
        fault: Fault::ShorterLease,
        matches: |_, symptom| matches!(symptom, LeaseOverrun),
    },
    ExpectedFailure {
        name: "returning-region-dies-unnoticed",
        fault: Fault::SecondDeath,
        matches: |run, symptom| run.has(Fault::SecondDeath) && matches!(symptom, WrongStatus("returning")),
    },
    ExpectedFailure {
        name: "returned-region-stays-slow",
        fault: Fault::RegionReturns,
        matches: |run, symptom| {
            let is_due =
                run.scenario.outage_before(run.now).is_some_and(|outage| run.now > outage.end + CATCH_UP + FAILBACK);
            is_due && matches!(symptom, Unserved(request, Inside | Dependent) if request.error.is_none())
        },
    },
    ExpectedFailure {
        name: "scripts-starve-in-other-regions",
        fault: Fault::None,
        matches: |run, symptom| {
            let Unserved(request, exposure) = symptom else { return false };
            let is_remote = request.home != Home::In(request.node.region) || exposure == Inside && run.loses_region();
            request.operation == Operation::Script
                && is_remote
                && (request.error.is_none() || request.failed_with("TRYAGAIN"))
        },
    },
    ExpectedFailure {
        name: "clusterdown-on-shared-lock",
        fault: Fault::None,
        matches: |_, symptom| matches!(symptom, Unserved(request, _) if request.operation == Operation::Lock && request.failed_with("CLUSTERDOWN")),
    },
    ExpectedFailure {
        name: "shared-lock-is-slow",
        fault: Fault::None,
        matches: |_, symptom| matches!(symptom, Unserved(request, _) if request.operation == Operation::Lock && request.error.is_none()),
    },
    ExpectedFailure {
        name: "replies-wait-for-later-commands",
        fault: Fault::None,
        matches: |_, symptom| matches!(symptom, Unserved(request, _) if request.error.is_none() && request.later_round_trips > 0),
    },
    ExpectedFailure {
        name: "rename-races-with-its-move",
        fault: Fault::None,
        matches: |_, symptom| matches!(symptom, Unserved(request, _) if request.operation == Operation::Move && request.home == Home::Anywhere),
    },
];

fn is_of_missing_failover(symptom: Symptom<'_>) -> bool {
    matches!(symptom, Unserved(_, Dependent | Coordinating) | BlockedConnection | WrongStatus("serving"))
}

/// The name of the expected failure that explains a symptom at `now`.
pub fn find(scenario: &Scenario, now: Duration, symptom: Symptom<'_>) -> Option<&'static str> {
    ALL.iter().find(|failure| (failure.matches)(&Context { scenario, now }, symptom)).map(|failure| failure.name)
}

/// Its line in a run's coverage.
pub fn counter(name: &str) -> String {
    format!("expected failure: {name}")
}
