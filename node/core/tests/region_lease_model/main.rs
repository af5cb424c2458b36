//! A bounded, exhaustive model check of region leases: none is valid once the control group has agreed that it is over.
//!
//! It runs the real `Grantor`, `Poll`, `Lease` and `ControlState::apply`. [`world`] replaces the IO around them.

mod world;

use std::{
    collections::{HashSet, VecDeque},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
};
use world::{Bounds, Bug, Change, World};

const STEADY: Bounds = Bounds { change: None, restarts: 0, bug: None };
const RESTART: Bounds = Bounds { restarts: 1, ..STEADY };
const UPGRADE: Bounds = Bounds { change: Some(Change::FromLeader), ..STEADY };
const NEW_VOTERS: Bounds = Bounds { change: Some(Change::Voters), ..STEADY };
const SHORTER: Bounds = Bounds { change: Some(Change::ShorterLease), ..STEADY };

/// Returns the number of states, or a shortest trace to two primaries.
fn search(bounds: Bounds) -> Result<usize, String> {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let (mut seen, mut queue) = (HashSet::new(), VecDeque::from([(World::new(bounds), Vec::new())]));
    let mut has_outwaited_a_lease = false;
    while let Some((world, trace)) = queue.pop_front() {
        if world.is_failed_over() && world.has_valid_lease() {
            return Err(format!("two primaries after {trace:?}"));
        }
        has_outwaited_a_lease |= world.is_failed_over() && world.was_granted();
        for action in world.actions() {
            let mut next = world.clone();
            if next.take(action).is_some() && seen.insert(hasher.hash_one(&next)) {
                queue.push_back((next, [&trace[..], &[action]].concat()));
            }
        }
    }
    assert!(has_outwaited_a_lease, "no order both grants a lease and fails over");
    Ok(seen.len())
}

#[expect(clippy::print_stdout, reason = "`--nocapture` shows the counts")]
fn check(bounds: Bounds) {
    println!("{} states: {bounds:?}", search(bounds).unwrap_or_else(|violation| panic!("{violation}")));
}

#[test]
fn no_lease_outlasts_its_failover() {
    [RESTART, UPGRADE, NEW_VOTERS, SHORTER].into_iter().for_each(check);
}

#[test]
#[ignore = "larger bounds: run by .ci/full"]
fn nor_if_a_grantor_restarts_during_a_change() {
    [UPGRADE, NEW_VOTERS, SHORTER].into_iter().for_each(|bounds| check(Bounds { restarts: 1, ..bounds }));
}

#[test]
fn the_search_finds_planted_bugs() {
    for (bug, bounds) in [
        (Bug::PollBindsNobody, STEADY),
        (Bug::MinorityGrants, STEADY),
        (Bug::RestartForgetsLeases, RESTART),
        (Bug::RestartForgetsPolls, RESTART),
        (Bug::OlderLeasesIgnored, UPGRADE),
        (Bug::SealsWithoutPoll, NEW_VOTERS),
        (Bug::ExpiresAtOnce, SHORTER),
    ] {
        assert!(search(Bounds { bug: Some(bug), ..bounds }).is_err(), "{bug:?} was not found");
    }
}
