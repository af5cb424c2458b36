//! Each rule of this build is needed: with a bug planted in it, the search finds a violation.

use crate::{
    bounds::{Bounds, Budget},
    properties::Property,
    random_walks::walk,
    search::search,
    world::{APAC, NA},
};
use sojourn_core::{Bug, control::FailoverMode};

/// Searches within the bounds of `scenarios::failover_with_a_move`, which hold without the bug.
fn assert_violates(bug: Bug, property: Property) {
    let budget = Budget { writes: 1, moves: 1, lease_expiries: 1, ..Budget::default() };
    let (may_fail, move_targets, bug) = (&[NA], &[APAC], Some(bug));
    let bounds =
        Bounds { bug, may_fail, move_targets, delayed_views: &[], atomic_duties: true, budget, ..Bounds::default() };
    assert!(search(&bounds, &[property]).violation.is_some(), "{property:?} holds with {bug:?}");
}

#[test]
fn a_move_without_witnesses_leaves_two_primaries() {
    assert_violates(Bug::MovesWithoutWitnesses, Property::SinglePrimary);
}

#[test]
fn a_commit_under_a_later_epoch_undoes_a_write_at_the_destination() {
    assert_violates(Bug::CommitsRaiseEpoch, Property::FreshReplicas);
}

#[test]
fn a_write_is_lost_without_the_outbox() {
    assert_violates(Bug::NoOutbox, Property::NoLostWrite);
}

#[test]
fn replicas_diverge_if_a_fenced_primary_is_accepted() {
    assert_violates(Bug::FencesByTermAlone, Property::Convergence);
}

#[test]
fn a_write_is_lost_if_it_keeps_its_epoch_while_another_former_primary_has_to_reconcile() {
    let budget = Budget { writes: 3, forced_fences: 2, ..Budget::default() };
    let bounds = Bounds { mode: FailoverMode::Operator, atomic_duties: true, budget, ..Bounds::default() };
    let violation = walk(&Bounds { bug: Some(Bug::OrphansKeepEpoch), ..bounds }, &[Property::NoLostWrite], 0..3_000);
    assert!(violation.is_some());
}
