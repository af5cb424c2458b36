//! Bounds within which the rules of this build satisfy all properties.

use crate::{
    bounds::{Bounds, Budget},
    properties::Property,
    random_walks::walk,
    search::search,
    world::{APAC, EU, NA},
};
use sojourn_core::{control::FailoverMode, state::Edition};

#[expect(clippy::print_stdout, reason = "`--nocapture` shows the state counts that the manual lists")]
fn assert_holds(bounds: Bounds) {
    let outcome = search(&bounds, &Property::ALL);
    if let Some(violation) = outcome.violation {
        panic!("{violation}");
    }
    assert!(outcome.has_spent_budget, "no trace uses the whole budget, so the bounds promise more than was checked");
    println!("{} states", outcome.states);
}

/// Only the session's home region fails, and only its view is delayed.
fn home_fails(budget: Budget) -> Bounds {
    Bounds { may_fail: &[NA], delayed_views: &[NA], budget, ..Bounds::default() }
}

/// The same with fewer interleavings.
fn coarse(budget: Budget) -> Bounds {
    Bounds { delayed_views: &[], atomic_duties: true, ..home_fails(budget) }
}

#[test]
fn moves_without_a_failover() {
    let budget = Budget { writes: 2, destroys: 1, moves: 2, ..Budget::default() };
    assert_holds(Bounds { budget, ..Bounds::default() });
}

#[test]
fn failover_with_all_views_delayed() {
    let budget = Budget { writes: 1, lease_expiries: 1, ..Budget::default() };
    assert_holds(Bounds { may_fail: &[NA], budget, ..Bounds::default() });
}

#[test]
fn failover_and_failback() {
    assert_holds(home_fails(Budget { writes: 1, lease_expiries: 1, failbacks: 1, ..Budget::default() }));
}

#[test]
fn failover_and_failback_by_an_operator() {
    let budget = Budget { writes: 1, fences: 1, failbacks: 1, timeouts: 1, ..Budget::default() };
    assert_holds(Bounds { mode: FailoverMode::Operator, ..coarse(budget) });
}

#[test]
fn forced_failover_without_moves_or_expiry() {
    let budget = Budget { writes: 1, destroys: 1, forced_fences: 1, ..Budget::default() };
    assert_holds(Bounds { mode: FailoverMode::Operator, ..coarse(budget) });
}

#[test]
fn failover_with_areas() {
    let budget = Budget { writes: 2, lease_expiries: 1, failbacks: 1, ..Budget::default() };
    assert_holds(Bounds { areas: true, may_fail: &[NA, APAC], ..coarse(budget) });
}

/// Also checks that format 13 violates `property`, so the bounds reach what they are meant to.
fn assert_fixed_in_format_14(bounds: Bounds, property: Property) {
    assert!(search(&Bounds { edition: Edition::Format13, ..bounds }, &[property]).violation.is_some());
    assert_holds(bounds);
}

#[test]
fn a_retry_across_a_failover() {
    let budget = Budget { named_writes: 1, retries: 1, lease_expiries: 1, ..Budget::default() };
    assert_fixed_in_format_14(coarse(budget), Property::AppliedOnce);
}

#[test]
fn a_retry_across_moves() {
    assert_holds(coarse(Budget { named_writes: 1, writes: 1, retries: 1, moves: 2, ..Budget::default() }));
}

#[test]
fn a_transaction_across_a_failover() {
    let budget = Budget { transactions: 1, writes: 1, lease_expiries: 1, ..Budget::default() };
    assert_fixed_in_format_14(coarse(budget), Property::WholeTransactions);
}

#[test]
fn failover_with_expiry() {
    assert_holds(coarse(Budget { writes: 1, touches: 1, expiries: 1, lease_expiries: 1, ..Budget::default() }));
}

#[test]
fn failover_with_a_move() {
    let budget = Budget { writes: 1, moves: 1, lease_expiries: 1, ..Budget::default() };
    assert_holds(Bounds { move_targets: &[APAC], ..coarse(budget) });
}

#[test]
fn failover_with_a_move_out_of_the_area() {
    let budget = Budget { writes: 1, moves: 1, lease_expiries: 1, ..Budget::default() };
    assert_holds(Bounds { areas: true, move_targets: &[APAC], ..coarse(budget) });
}

#[test]
fn forced_failover_with_a_move_out_of_the_area() {
    let budget = Budget { writes: 1, moves: 1, forced_fences: 1, timeouts: 1, ..Budget::default() };
    assert_holds(Bounds { mode: FailoverMode::Operator, areas: true, move_targets: &[APAC], ..coarse(budget) });
}

#[test]
fn failover_of_the_destination_of_a_move() {
    let budget = Budget { writes: 1, moves: 1, lease_expiries: 1, ..Budget::default() };
    assert_holds(Bounds { may_fail: &[APAC], move_targets: &[APAC], ..coarse(budget) });
}

#[test]
fn failback_with_a_move() {
    let budget = Budget { writes: 1, moves: 1, failbacks: 1, ..Budget::default() };
    assert_holds(Bounds { failed_over: Some(NA), move_targets: &[APAC], ..coarse(budget) });
}

#[test]
#[ignore = "large state space: run by .ci/full"]
fn failback_with_two_moves() {
    let budget = Budget { moves: 2, failbacks: 1, ..Budget::default() };
    assert_holds(Bounds { failed_over: Some(NA), move_targets: &[EU, APAC], ..coarse(budget) });
}

#[test]
fn move_to_a_region_that_fails_over_and_back() {
    let budget = Budget { moves: 1, forced_fences: 1, ..Budget::default() };
    assert_holds(Bounds { areas: true, home: EU, may_fail: &[APAC], move_targets: &[APAC], ..coarse(budget) });
}

/// Format 11 needs two log entries for a takeover.
#[test]
fn restart_during_a_takeover() {
    for edition in [Edition::Format11, Edition::default()] {
        let budget = Budget { fences: 1, restarts: 1, ..Budget::default() };
        assert_holds(Bounds { edition, mode: FailoverMode::Operator, ..home_fails(budget) });
    }
}

#[test]
fn failover_with_a_full_resync() {
    assert_holds(coarse(Budget { writes: 1, lease_expiries: 1, resyncs: 1, ..Budget::default() }));
}

#[test]
#[ignore = "large state space: run by .ci/full"]
fn failover_and_failback_with_all_views_delayed() {
    let budget = Budget { writes: 1, lease_expiries: 1, failbacks: 1, ..Budget::default() };
    assert_holds(Bounds { may_fail: &[NA], atomic_duties: true, budget, ..Bounds::default() });
}

#[test]
#[ignore = "large state space: run by .ci/full"]
fn failover_and_failback_with_two_writes() {
    assert_holds(coarse(Budget { writes: 2, lease_expiries: 1, failbacks: 1, ..Budget::default() }));
}

#[test]
#[ignore = "large state space: run by .ci/full"]
fn forced_failover_and_failback() {
    let budget = Budget { writes: 1, destroys: 1, forced_fences: 1, failbacks: 1, ..Budget::default() };
    assert_holds(Bounds { mode: FailoverMode::Operator, ..coarse(budget) });
}

#[test]
#[ignore = "large state space: run by .ci/full"]
fn loss_of_a_successor() {
    let budget = Budget { writes: 1, lease_expiries: 1, ..Budget::default() };
    assert_holds(Bounds { failed_over: Some(NA), may_fail: &[EU], ..coarse(budget) });
}

#[test]
#[ignore = "large state space: run by .ci/full"]
fn forced_failover_with_a_move() {
    let budget = Budget { writes: 1, moves: 1, forced_fences: 1, ..Budget::default() };
    assert_holds(Bounds { mode: FailoverMode::Operator, move_targets: &[APAC], ..coarse(budget) });
}

#[test]
#[ignore = "large state space: run by .ci/full"]
fn failover_with_a_move_and_a_delayed_view() {
    let budget = Budget { writes: 1, moves: 1, lease_expiries: 1, ..Budget::default() };
    assert_holds(Bounds { move_targets: &[APAC], atomic_duties: true, ..home_fails(budget) });
}

#[test]
#[ignore = "many random walks: run by .ci/full"]
fn random_walks_with_moves_and_overlapping_forced_failovers() {
    let budget = Budget { writes: 3, moves: 3, forced_fences: 2, failbacks: 2, timeouts: 2, ..Budget::default() };
    for areas in [false, true] {
        let bounds = Bounds { mode: FailoverMode::Operator, areas, atomic_duties: true, budget, ..Bounds::default() };
        if let Some(violation) = walk(&bounds, &Property::ALL, 0..1_500) {
            panic!("{violation}");
        }
    }
}

#[test]
#[ignore = "many random walks: run by .ci/full"]
fn random_walks_with_any_region_failing() {
    let requests = Budget { writes: 3, touches: 1, destroys: 1, ..Budget::default() };
    let budget = Budget { lease_expiries: 1, failbacks: 1, timeouts: 1, resyncs: 2, ..requests };
    if let Some(violation) = walk(&Bounds { budget, ..Bounds::default() }, &Property::ALL, 0..10_000) {
        panic!("{violation}");
    }
}
