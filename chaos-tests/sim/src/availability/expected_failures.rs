//! Where the product is known to break the contract. Remove an entry with its fix: `--prove` fails if one is no longer found.
//!
//! Each is as narrow as its cause allows, so that it hides no other fault. The first that matches counts.

use super::{
    contract::{CATCH_UP, FAILBACK, judge_with_extra},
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
            let Scenario { fault, victim, control_leader, .. } = run.scenario;
            let is_electing = fault.is_of_one_node() && victim == control_leader;
            is_electing && run.began_within(30) && is_of_expired_lease(run, symptom)
        },
    },
    // The control group's timeouts follow the round trip too slowly, so it has no leader and all leases end.
    ExpectedFailure {
        name: "delay-jump-stops-all-regions",
        fault: Fault::DelayJump,
        matches: |run, symptom| run.has(Fault::DelayJump) && is_of_expired_lease(run, symptom),
    },
    // A probe that is late makes its link count as cut, and frames wait for the search for a relay.
    ExpectedFailure {
        name: "delay-jump-looks-like-a-partition",
        fault: Fault::DelayJump,
        matches: |run, symptom| {
            let Unserved(request, _) = symptom else { return false };
            run.has(Fault::DelayJump)
                && run.began_within(5)
                && run.is_late_by(request, request.round_trips(run.scenario).max(1))
        },
    },
    // Callers wait 2 s for it, until they have learned of the new leaders.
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
        name: "election-outlasts-short-leases",
        fault: Fault::ShorterLease,
        matches: |run, symptom| {
            let is_electing = run.scenario.victim.region == run.scenario.control_leader.region && run.began_within(10);
            run.has(Fault::ShorterLease) && is_electing && is_of_expired_lease(run, symptom)
        },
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
        matches: |run, symptom| {
            let is_move = matches!(symptom, Unserved(request, Coordinating) if request.operation == Operation::Move);
            run.has(Fault::SecondDeath) && (is_move || matches!(symptom, WrongStatus("returning")))
        },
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
];

fn is_of_expired_lease(run: &Context<'_>, symptom: Symptom<'_>) -> bool {
    let Unserved(request, _) = symptom else { return false };
    match (request.operation, request.home) {
        // An operator's move waits for the lease.
        (Operation::Move, Home::In(_)) => true,
        // A region without a lease does not vouch for its stream, so replicas grow too old to answer.
        _ => request.failed_with("no primary") || request.may_use_replicas(run.scenario) && run.is_late_by(request, 1),
    }
}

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
