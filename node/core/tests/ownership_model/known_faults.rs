//! Faults in the rules of format 11, which stay as they are for log replay. Finding them shows that the search works.
//! Each test then shows that the rules of this build do not have the fault, within the same bounds.

use crate::{
    actions::Action,
    bounds::{Bounds, Budget},
    clients::Request,
    control::Silent,
    properties::Property,
    random_walks::walk,
    search::search,
    trace::Violation,
    world::{APAC, EU, NA, REGIONS},
};
use sojourn_core::{RegionId, control::FailoverMode, state::Edition};

#[expect(clippy::print_stdout, reason = "`--nocapture` shows the trace")]
fn find(property: Property, bounds: Bounds) -> Violation {
    let outcome = search(&bounds, &[property]);
    let violation = outcome.violation.unwrap_or_else(|| panic!("{property:?} holds in {} states", outcome.states));
    println!("after {} states, {violation}", outcome.states);
    violation
}

/// Like [`find`], for a fault that the rules of this build do not have.
fn find_fixed(property: Property, bounds: Bounds) -> Violation {
    assert_fixed(property, bounds);
    find(property, bounds)
}

fn assert_fixed(property: Property, bounds: Bounds) {
    if let Some(violation) = search(&Bounds { edition: Edition::default(), ..bounds }, &[property]).violation {
        panic!("{violation}");
    }
}

/// Asserts what went wrong, and that the trace has these actions in this order.
fn assert_trace(violation: &Violation, problem: &str, expected: &[Action]) {
    let mut actions = violation.actions.iter();
    assert!(violation.problem.starts_with(problem), "{violation}");
    assert!(expected.iter().all(|expected| actions.any(|action| action == expected)), "{violation}");
}

/// None of these faults needs a delayed view.
fn format_11(mode: FailoverMode, budget: Budget) -> Bounds {
    let (may_fail, move_targets) = (&[NA], &[APAC]);
    Bounds { edition: Edition::Format11, mode, may_fail, move_targets, delayed_views: &[], budget, ..Bounds::default() }
}

fn request(at: RegionId, request: Request) -> Action {
    Action::Request { at, request }
}

/// na misses the failover of apac. It then takes eu's record of a valid move for a write by a fenced primary, and no
/// other region may send it that record.
#[test]
fn a_move_out_of_the_area_blocks_a_stream_for_good() {
    let budget = Budget { moves: 1, fences: 1, timeouts: 1, ..Budget::default() };
    let base = format_11(FailoverMode::Operator, budget);
    let bounds = Bounds { areas: true, home: EU, is_replicated: false, may_fail: &[APAC], ..base };
    let expected = [
        request(EU, Request::Move(APAC)),
        Action::Fence { region: APAC, force: false },
        Action::Lead { silent: Silent::FencedAnd(NA) },
    ];
    assert_trace(&find_fixed(Property::Progress, bounds), "the stream from eu to na is blocked: Fenced", &expected);
}

/// The stream of the session's new home overwrites na's record before na has logged that it was fenced.
#[test]
#[ignore = "large state space: run by .ci/full"]
fn a_move_on_both_sides_of_a_partition_loses_a_write() {
    let budget = Budget { writes: 1, moves: 2, lease_expiries: 1, ..Budget::default() };
    let bounds = Bounds { atomic_duties: true, ..format_11(FailoverMode::Automatic, budget) };
    let expected = [
        request(NA, Request::Write),
        request(NA, Request::Move(APAC)),
        Action::ExpireLeases { of: NA },
        request(EU, Request::Move(APAC)),
        Action::Stream { from: APAC, to: NA, held_back: 0 },
        Action::CompleteDuty { at: NA, home: NA },
    ];
    assert_trace(&find_fixed(Property::NoLostWrite, bounds), "value 1 was acknowledged", &expected);
}

/// The tombstone of an expiry wins when it is reconciled, whatever the successor has done since.
#[test]
fn an_expiry_after_a_forced_failover_ends_a_renewed_session() {
    let budget = Budget { expiries: 1, forced_fences: 1, ..Budget::default() };
    for (renewal, budget) in
        [(Request::Write, Budget { writes: 1, ..budget }), (Request::Touch, Budget { touches: 1, ..budget })]
    {
        let violation = find_fixed(Property::NoEarlyExpiry, format_11(FailoverMode::Operator, budget));
        let expected = [Action::Fence { region: NA, force: true }, request(EU, renewal), Action::Expire { at: NA }];
        assert_trace(&violation, "eu renewed the session", &expected);
    }
}

/// The target of a move that came too late is never told so, because the successor's record may not leave its area.
#[test]
fn a_late_move_out_of_the_area_leaves_two_primaries_for_good() {
    let budget = Budget { writes: 1, moves: 1, lease_expiries: 1, ..Budget::default() };
    let bounds = Bounds { areas: true, atomic_duties: true, ..format_11(FailoverMode::Automatic, budget) };
    let expected = [request(NA, Request::Move(APAC)), Action::ExpireLeases { of: NA }, request(EU, Request::Write)];
    assert_trace(&find_fixed(Property::Convergence, bounds), "the session has 2 primaries", &expected);
}

/// The second successor copies na's unreplicated write while it catches up, so the write is in no stream but na's. eu
/// was the last primary and concludes that it lacks nothing, and it refuses that write from na.
fn second_failover() -> Bounds {
    let lead = Action::Lead { silent: Silent::Nobody };
    let [na, eu, apac] = REGIONS.map(|at| Action::CompleteDuty { at, home: NA });
    let eu_for_itself = Action::CompleteDuty { at: EU, home: EU };
    let prefix = [
        &[request(NA, Request::Write), Action::ExpireLeases { of: NA }, lead, lead][..],
        // eu takes over, and na returns.
        &[eu, eu, apac, apac, lead, eu, eu, na, na],
        // eu is fenced before na has reconciled its write, and reports for both home regions.
        &[Action::ExpireLeases { of: EU }, lead, eu, eu, eu_for_itself, eu_for_itself],
    ];
    let prefix = prefix.concat().leak();
    let budget = Budget { writes: 1, lease_expiries: 2, ..Budget::default() };
    Bounds { prefix, may_fail: &[NA, EU], atomic_duties: true, ..format_11(FailoverMode::Automatic, budget) }
}

#[test]
fn a_second_failover_blocks_a_stream_to_the_first_successor() {
    let [na, apac] = [NA, APAC].map(|at| Action::CompleteDuty { at, home: NA });
    let expected = [Action::ExpireLeases { of: EU }, na, apac];
    assert_trace(
        &find(Property::Progress, second_failover()),
        "the stream from na to eu is blocked: Fenced",
        &expected,
    );
}

#[test]
#[ignore = "large state space: run by .ci/full"]
fn a_second_failover_blocks_no_stream_in_this_build() {
    assert_fixed(Property::Progress, second_failover());
}

#[test]
fn random_walks_find_a_fault_and_shorten_its_trace() {
    let budget = Budget { writes: 2, touches: 2, expiries: 1, forced_fences: 1, ..Budget::default() };
    let bounds = format_11(FailoverMode::Operator, budget);
    let violation = walk(&bounds, &[Property::NoEarlyExpiry], 0..50_000).expect("a violation");
    let requests = violation.actions.iter().filter(|action| matches!(action, Action::Request { .. }));
    assert_eq!(requests.count(), 1, "{violation}");
}
