//! Copies that a store migration makes of the old store's sessions.

use super::*;
use crate::{Incarnation, View};

/// Replaces the session `s` with a copy that has `incarnation`, and returns the record.
fn copy_in(state: &mut State, stamp: u64, incarnation: Incarnation, migration_home: Option<RegionId>) -> Record {
    let view = Box::new(View { incarnation, ..get(state, stamp, "source").expect("it lives") });
    let mut command = command("s", Op::CopyIn { view, replace: true });
    command.rules.migration_home = migration_home;
    assert_eq!(apply(state, stamp, command), Outcome::Count(1));
    (*state.record(&key("s")).expect("written")).clone()
}

#[test]
fn only_a_migrations_copy_of_the_live_incarnation_continues_it() {
    let (home, foreign) = (Some(RegionId(0)), Incarnation::of_other_store(RegionId(0)));
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "source", set("value", Expiry::Default));
    let first = copy_in(&mut state, T + 1, foreign, home);
    let updated = copy_in(&mut state, T + 2, first.incarnation, home);
    assert!(updated.incarnation == first.incarnation && updated.version > first.version);

    let by_client = copy_in(&mut state, T + 3, updated.incarnation, None);
    assert!(by_client.incarnation > updated.incarnation);
    let replaced = copy_in(&mut state, T + 4, foreign, home);
    assert!(replaced.incarnation > by_client.incarnation);
    run(&mut state, T + 5, "s", Op::Destroy);
    let tombstone = state.record(&key("s")).expect("kept").incarnation;
    assert!(copy_in(&mut state, T + 6, tombstone, home).incarnation > tombstone);
}
