//! Single rules. Their interleavings are checked by `tests/lease_model`.

use super::*;
use crate::{NamespaceId, Version, samples::live_record};

const NA: RegionId = RegionId(0);
const EU: RegionId = RegionId(1);
const APAC: RegionId = RegionId(2);
const TENURE: Tenure = Tenure { term: 1, slots_changed: 0 };

/// Long after the table's tenure began.
const T: u64 = 100_000;

fn key(number: usize) -> Key {
    Key::new(NamespaceId(0), &number.to_le_bytes()).expect("a key")
}

fn version(sequence: u64) -> Token {
    Token { version: Version { sequence, ..Version::default() }, ..Token::default() }
}

fn table() -> KeyLeases {
    let mut table = KeyLeases::new(NA, [EU, APAC].into(), PlantedBugs::default());
    table.observe(TENURE, &[(NA, Right::acting(1))].into(), 0);
    table
}

#[test]
fn a_lease_ends_for_its_holder_before_it_ends_for_its_grantor() {
    let (mut holder, mut grantor) = (table(), table());
    let ticket = holder.request(&key(0), T);
    assert!(grantor.grant(&key(0), EU, Some(version(1)), Intent::Read, T));
    holder.receive(&key(0), ticket, Some(version(1)), Some(Granted::Fully));
    let last_read = (T..).find(|now| !holder.may_read(&key(0), version(1), *now)).expect("it ends");
    let last_recall = (T..).find(|now| grantor.outdated(&key(0), (NA, version(2)), None, *now).is_empty());
    assert_eq!((last_read, last_recall), (T + 1_988, Some(T + 2_012)));
}

#[test]
fn a_takeover_recalls_leases_only_for_the_sessions_taken_over() {
    let mut table = table();
    table.observe(TENURE, &[(NA, Right::acting(1)), (APAC, Right::acting(2))].into(), T);
    let holders =
        |home| Vec::from_iter(table.outdated(&key(0), (home, version(1)), None, T).iter().map(|of| of.region));
    assert_eq!((holders(NA), holders(APAC)), (vec![], vec![EU, APAC]));
    assert!(table.may_create(&key(1), false, T));
}

#[test]
fn a_key_that_a_successor_creates_again_has_the_leases_of_its_former_home() {
    let mut table = table();
    table.observe(TENURE, &[(NA, Right::acting(1)), (APAC, Right::acting(2))].into(), T);
    table.note_writes(&[key(0), key(1)], |written| (*written == key(0)).then_some(APAC), T);
    let recalls = |number| table.outdated(&key(number), (NA, version(2)), None, T).len();
    assert_eq!([0, 1].map(recalls), [2, 0], "a new login does not wait");
    assert_eq!([0, 1].map(|number| table.is_shared(&key(number), Some(NA), T)), [true, false]);
}

#[test]
fn the_first_move_to_a_region_recalls_nothing() {
    let mut table = table();
    table.observe(TENURE, &[(NA, Right::acting(1)), (APAC, Right::default())].into(), T);
    assert_eq!(table.inherited(Some(APAC), T).count(), 0);
}

#[test]
fn a_clear_recalls_everything_once_from_the_regions_that_read() {
    let mut table = table();
    (0..3).for_each(|number| assert!(table.grant(&key(number), EU, Some(version(1)), Intent::Read, T)));
    table.grant(&key(3), APAC, None, Intent::Read, T);
    table.outdate_all(T);
    let recalls = Vec::from_iter(table.inherited(None, T));
    assert!(matches!(recalls[..], [Recall { region: EU, key: None, .. }]), "{recalls:?}");
    table.recalled(&recalls[0]);
    table.outdate_all(T);
    assert_eq!(table.outdated(&key(0), (NA, version(2)), None, T), []);
}

#[test]
fn an_unconditional_write_asks_until_the_holders_own_write_would_have_arrived() {
    let mut table = table();
    assert!(table.may_create(&key(0), false, T) && !table.may_create(&key(0), true, T));
    table.grant(&key(0), EU, None, Intent::Read, T);
    assert_eq!([0, 3_000, 3_300].map(|later| table.may_create(&key(0), false, T + later)), [false, false, true]);
}

#[test]
fn a_lease_in_use_is_renewed_once_per_half_lease() {
    let mut table = table();
    let ticket = table.request(&key(0), T);
    table.receive(&key(0), ticket, None, Some(Granted::Fully));
    let renewals = [999, 1_000, 1_001, 2_500].map(|later| table.take_renewal(&key(0), T + later));
    assert_eq!(renewals, [false, true, false, false]);
}

#[test]
fn the_table_is_bounded_and_empties_itself() {
    let mut table = table();
    for number in 0..=KEYS_MAX {
        let ticket = table.request(&key(number), T);
        table.receive(&key(number), ticket, Some(version(1)), Some(Granted::Fully));
        let has_room = number < KEYS_MAX;
        assert_eq!(table.may_read(&key(number), version(1), T), has_room);
        assert_eq!(table.grant(&key(number), EU, None, Intent::Read, T), has_room);
    }
    table.prune(T + 2 * LEASE_MS);
    assert!(table.held.is_empty() && table.granted.is_empty() && table.inherited.is_empty());
}

#[test]
fn a_tombstone_counts_as_absent_before_any_region_collects_it() {
    let tombstone = Record { life: Life::Dead { at: 0, collect_at: 300_000, expired: false }.into(), ..live_record() };
    assert_eq!([239_999, 240_000].map(|now| is_absent(Some(&tombstone), now)), [false, true]);
    assert!(is_absent(None, 0) && !is_absent(Some(&live_record()), Stamp::MAX));
    let brief = Record { life: Life::Dead { at: 0, collect_at: 600, expired: false }.into(), ..live_record() };
    assert_eq!([60_000, 60_001].map(|now| is_absent(Some(&brief), now)), [false, true], "clocks may be behind its end");
}

#[test]
fn a_tombstone_moves_only_if_no_third_region_has_a_lease_and_gets_none_meanwhile() {
    let (mut table, ended) = (table(), Some(version(1).ended()));
    assert!(table.grant(&key(0), EU, ended, Intent::Read, T));
    let obstacle = |table: &KeyLeases, to| table.obstacle(&key(0), Some(NA), Need::Move(to), T);
    assert_eq!(obstacle(&table, EU), None);
    assert!(
        matches!(obstacle(&table, APAC), Some(Obstacle::Recall(leases)) if leases.len() == 1 && leases[0].region == EU)
    );
    let planted = KeyLeases { plants: PlantedBugs::of([crate::Bug::LeasedTombstonesMove]), ..table.clone() };
    assert_eq!(obstacle(&planted, APAC), None);
    table.set_proposed(&key(0), true);
    assert!(!table.grant(&key(0), APAC, ended, Intent::Read, T));
}
