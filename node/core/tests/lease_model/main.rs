//! A bounded, exhaustive model check of the leases on keys. See "Model check" in `docs/internals/testing.md`.
//!
//! A few requests for two keys run in every order, against the real planner and each region's `KeyLeases`. [`world`] replaces the IO.

mod view;
mod world;

use sojourn_core::{Bug, RegionId};
use std::{
    collections::{HashSet, VecDeque},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
};
use world::{
    Bounds,
    Kind::{Increment, Read, ReadSecond, Set, Transaction},
    World,
};

const NA: RegionId = RegionId(0);
const EU: RegionId = RegionId(1);
const APAC: RegionId = RegionId(2);

const TWO: Bounds = Bounds { regions: 2, exists: false, requests: &[], leader_changes: 0, pauses: 0, bug: None };
const EXISTING: Bounds = Bounds { exists: true, ..TWO };

const READS_AND_A_WRITE: Bounds = Bounds { requests: &[(EU, Read), (EU, Read), (NA, Increment)], ..EXISTING };
const A_NEW_LEADER: Bounds = Bounds { leader_changes: 1, ..READS_AND_A_WRITE };
const A_RACE: Bounds = Bounds { requests: &[(NA, Increment), (EU, Increment)], ..TWO };
const MISSES_AND_A_SET: Bounds = Bounds { requests: &[(EU, Read), (EU, Read), (NA, Set)], ..TWO };

const A_TRANSACTION: Bounds =
    Bounds { requests: &[(EU, ReadSecond), (EU, ReadSecond), (NA, Transaction), (NA, Read)], ..EXISTING };

/// Returns the number of states, or the first violation.
fn search(bounds: &Bounds) -> Result<usize, String> {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let (mut seen, mut queue) = (HashSet::new(), VecDeque::from([(World::new(bounds), Vec::new())]));
    let mut has_finished = false;
    while let Some((world, trace)) = queue.pop_front() {
        has_finished |= world.has_answered_all();
        for action in world.actions(bounds) {
            let mut next = world.clone();
            let result = next.take(&action, bounds);
            if result.is_err() || seen.insert(hasher.hash_one(&next)) {
                let trace = [&trace[..], &[action]].concat();
                result.map_err(|problem| format!("{problem} after {trace:#?}"))?;
                queue.push_back((next, trace));
            }
        }
    }
    assert!(has_finished, "no order answers all requests");
    Ok(seen.len())
}

#[expect(clippy::print_stdout, reason = "`--nocapture` shows the counts")]
fn check(bounds: Bounds) {
    let states = search(&bounds).unwrap_or_else(|violation| panic!("{violation}"));
    println!("{states} states: {bounds:?}");
}

#[test]
fn remote_reads_see_every_acknowledged_write() {
    check(Bounds { pauses: 2, ..READS_AND_A_WRITE });
    check(A_NEW_LEADER);
}

#[test]
fn a_region_that_writes_remotely_gives_up_its_own_lease() {
    check(Bounds { requests: &[(EU, Read), (EU, Read), (EU, Increment), (NA, Read)], ..EXISTING });
}

#[test]
fn a_version_that_one_region_has_shown_is_seen_in_a_third() {
    check(Bounds { regions: 3, requests: &[(APAC, Read), (APAC, Read), (EU, Read), (NA, Increment)], ..EXISTING });
}

#[test]
fn a_miss_is_not_repeated_after_the_key_was_created() {
    check(Bounds { leader_changes: 1, ..MISSES_AND_A_SET });
    check(Bounds { requests: &[(EU, Read), (EU, Read), (NA, Increment)], pauses: 2, ..TWO });
}

#[test]
fn nobody_sees_half_a_transaction() {
    check(Bounds { leader_changes: 1, ..A_TRANSACTION });
    check(Bounds { requests: &[(EU, ReadSecond), (EU, ReadSecond), (NA, Transaction), (EU, Read)], ..EXISTING });
    check(Bounds { requests: &[(EU, ReadSecond), (EU, ReadSecond), (EU, Transaction), (NA, Increment)], ..EXISTING });
}

#[test]
fn one_region_creates_a_key() {
    check(Bounds { leader_changes: 1, pauses: 2, ..A_RACE });
    check(Bounds { requests: &[(NA, Read), (EU, Read), (NA, Increment), (EU, Increment)], ..TWO });
    check(Bounds { requests: &[(NA, Set), (EU, Increment)], ..TWO });
    check(Bounds { regions: 3, requests: &[(EU, Increment), (APAC, Increment)], ..TWO });
}

#[test]
#[cfg_attr(not(feature = "planted-bugs"), ignore = "needs the feature planted-bugs")]
fn the_search_finds_planted_bugs() {
    let crossing = Bounds { requests: &[(NA, Read), (EU, Read), (NA, Increment), (EU, Increment)], ..TWO };
    for (bug, bounds, problem) in [
        (Bug::LeasesAreNotRecalled, READS_AND_A_WRITE, "stale read"),
        (Bug::TransactionsAreRecalledByKey, A_TRANSACTION, "stale read"),
        (Bug::OvertakenLeasesCount, READS_AND_A_WRITE, "stale read"),
        (Bug::LeasesAreNotInherited, A_NEW_LEADER, "stale read"),
        (Bug::ReservationsAreShared, crossing, "created twice"),
        (Bug::ProposedKeysAreAbsent, A_RACE, "created twice"),
    ] {
        let found = search(&Bounds { bug: Some(bug), ..bounds });
        assert!(found.as_ref().is_err_and(|violation| violation.starts_with(problem)), "{bug:?}: {found:?}");
    }
}
