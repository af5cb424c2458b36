//! Where the product is known to break the contract. Remove an entry with its fix: `--prove` fails if one is no longer found.
//!
//! Each is as narrow as its cause allows, so that it hides no other fault. The first that matches counts.

use super::{
    contract::judge_with_extra,
    finding::Symptom::{self, *},
    request::{Exposure::*, Home, Operation, Request},
    scenario::{Fault, Scenario, seconds},
};
use sojourn_core::policy::Consistency::Strong;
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

    /// Whether `request` succeeded, at most so many round trips later than the contract allows.
    fn is_late_by(&self, request: &Request, round_trips: u32) -> bool {
        judge_with_extra(self.scenario, request, round_trips).is_none()
    }

    /// Whether a failover may still be in progress, or its successor waits for inherited key leases.
    fn is_failing_over(&self) -> bool {
        self.scenario.fault.failover_within().is_some_and(|within| self.began_within(within.as_secs() + 4))
    }
}

pub const ALL: &[ExpectedFailure] = &[
    // Nodes of its own region wait 2 s for it, also with requests that they forward for other regions.
    ExpectedFailure {
        name: "frozen-node-is-waited-for",
        fault: Fault::NodeFrozen,
        matches: |run, symptom| {
            run.has(Fault::NodeFrozen)
                && run.began_within(9)
                && matches!(symptom, Unserved(_, Inside | Dependent | Coordinating))
        },
    },
    // A new leader or primary makes the other regions give up their leases from all grantors.
    ExpectedFailure {
        name: "recall-ends-unrelated-read-leases",
        fault: Fault::RegionKilled,
        matches: |run, symptom| {
            let Unserved(request, Unrelated) = symptom else { return false };
            let is_remote = request.operation == Operation::RepeatedRead && run.scenario.consistency == Strong;
            is_remote && run.scenario.outage_before(run.now).is_some() && run.is_late_by(request, 1)
        },
    },
    // Streams notice a lost leader only by its silence.
    ExpectedFailure {
        name: "node-loss-fails-confirmations",
        fault: Fault::NodeKilled,
        matches: |run, symptom| {
            let Unserved(request, Inside | Dependent) = symptom else { return false };
            let needs_confirmation = run.scenario.is_ack_geo || request.operation == Operation::Logout;
            let is_unconfirmed = request.failed_with("NOREPLICAS") || needs_confirmation && request.error.is_none();
            is_unconfirmed && run.scenario.fault.is_of_one_node() && run.began_within(8)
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
];

/// The name of the expected failure that explains a symptom at `now`.
pub fn find(scenario: &Scenario, now: Duration, symptom: Symptom<'_>) -> Option<&'static str> {
    ALL.iter().find(|failure| (failure.matches)(&Context { scenario, now }, symptom)).map(|failure| failure.name)
}

/// Its line in a run's coverage.
pub fn counter(name: &str) -> String {
    format!("expected failure: {name}")
}
