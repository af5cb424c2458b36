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

    /// Whether the later commands of its batch explain how long `request` took. They may run one after the other.
    fn has_slow_followers(&self, request: &Request) -> bool {
        let batch = request.followers.iter().copied().chain([(request.operation, request.home)]);
        let alone = |(operation, home)| Request { operation, home, followers: Vec::new(), ..request.clone() };
        let batch = Vec::from_iter(batch.map(alone));
        // After a failover, any session of the lost region may be remote.
        let cost = |one: &Request| {
            one.round_trips(self.scenario) + u32::from(self.loses_region() && one.exposure(self.scenario) != Unrelated)
        };
        // If one of them fails, or all together take 2 s, they are sent again.
        let may_repeat = self.scenario.outage_before(self.now).is_some() || request.ended - request.sent > seconds(2);
        let attempts = 1 + u32::from(may_repeat);
        let total = attempts * batch.iter().map(cost).sum::<u32>();
        batch.len() > 1 && batch.iter().any(|one| self.is_explained_without(one, total - cost(one)))
    }

    /// Whether `request` would be within the contract, or expected, had it taken so many round trips less.
    fn is_explained_without(&self, request: &Request, round_trips: u32) -> bool {
        let symptom = judge_with_extra(self.scenario, request, round_trips);
        symptom.is_none_or(|symptom| find(self.scenario, self.now, symptom).is_some())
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
    // Scripts run optimistically. One at home is repeated too when a remote one wins.
    ExpectedFailure {
        name: "scripts-starve-in-other-regions",
        fault: Fault::None,
        matches: |run, symptom| {
            let Unserved(request, exposure) = symptom else { return false };
            let is_remote = request.home != Home::In(request.node.region) || exposure == Inside && run.loses_region();
            request.operation == Operation::Script
                && (is_remote && (request.error.is_none() || request.failed_with("TRYAGAIN"))
                    || run.is_late_by(request, 3))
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
        matches: |run, symptom| matches!(symptom, Unserved(request, _) if request.error.is_none() && run.has_slow_followers(request)),
    },
    ExpectedFailure {
        name: "rename-races-with-its-move",
        fault: Fault::None,
        matches: |_, symptom| matches!(symptom, Unserved(request, _) if request.operation == Operation::Move && request.home == Home::Anywhere && !request.failed_with("no reply")),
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
