//! Where the product is known to break the contract. Remove an entry with its fix: `--prove` fails if one is no longer found.
//!
//! Each is as narrow as its cause allows, so that it hides no other fault. The first that matches counts.

use super::{
    finding::Symptom::{self, *},
    request::{Exposure::*, Operation},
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

    /// Whether a failover may still be in progress.
    fn is_failing_over(&self) -> bool {
        self.scenario.fault.failover_within().is_some_and(|within| self.began_within(within.as_secs()))
    }
}

pub const ALL: &[ExpectedFailure] = &[
    // Other regions take several round trips to find and follow a new leader, also when leaders are rebalanced later.
    ExpectedFailure {
        name: "new-leaders-are-followed-late",
        fault: Fault::NodeFrozen,
        matches: |run, symptom| {
            let Unserved(request, Inside | Dependent | Coordinating) = symptom else { return false };
            let needs_confirmation = run.scenario.is_ack_geo || request.operation == Operation::Logout;
            needs_confirmation && run.scenario.fault.is_of_one_node() && run.began_within(10)
        },
    },
    // Only a silent region makes a shared connection give up.
    ExpectedFailure {
        name: "stalled-region-blocks-shared-connections",
        fault: Fault::StalledDisks,
        matches: |run, symptom| {
            matches!(symptom, BlockedConnection) && run.scenario.fault.is_partial() && run.is_failing_over()
        },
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
