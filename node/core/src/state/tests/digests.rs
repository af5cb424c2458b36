//! Digests detect copies that differ from their source; these are repaired, and all others are left alone.

use super::{streams::*, *};
use crate::{Body, Record, Slot, digest::SlotDigest, ids::SLOTS, samples::slot};
use std::collections::BTreeSet;

fn digests(source: &State) -> Vec<SlotDigest> {
    source.digests(RegionId(1), slot(0), slot(SLOTS - 1))
}

/// The slots in which the follower differs from the source.
fn differing(source: &State, follower: &State) -> Vec<Slot> {
    follower.differing((source.region(), &source.acts()), &digests(source))
}

/// The follower with one record changed, or removed if `change` returns `None`.
fn with(follower: &State, key: &Key, change: impl FnOnce(Record) -> Option<Record>) -> State {
    let mut records = records(follower);
    let changed = change(records.remove(key).expect("it is there"));
    records.extend(changed.map(|record| (key.clone(), record)));
    State::restore(follower.meta(), records)
}

/// Copies a slot again, without moving the cursor.
fn mend(source: &State, follower: &mut State, slot: Slot) -> Outcome {
    let begin = follower.progress(SOURCE).cursor.expect("copied before");
    let mended = absorb(follower, T, copy_of_slots(source, begin, SlotSet::of_slots([slot])));
    assert_eq!(follower.progress(SOURCE).cursor, Some(begin));
    mended
}

proptest! {
    #[test]
    fn a_copy_that_is_the_same_does_not_differ(history in any_history(), begun in 0_usize..40) {
        let (mut source, mut follower) = (State::new(RegionId(0), 1), State::new(RegionId(1), 1));
        let mut effects = Vec::new();
        let begun = begun.min(history.len());
        for (stamp, command) in &history[..begun] {
            source.apply(*stamp, command.clone(), &mut effects);
        }
        let before = digests(&source);
        let begin = effects.len();
        copy(&source, &mut follower, T, begin, 3);
        prop_assert_eq!(differing(&source, &follower), []);
        for (stamp, command) in &history[begun..] {
            source.apply(*stamp, command.clone(), &mut effects);
        }
        absorb(&mut follower, T, changes(begin, effects.len(), &effects[begin..]));
        prop_assert_eq!(differing(&source, &follower), []);
        // An earlier digest says nothing about later changes.
        let changed: BTreeSet<Slot> = effects[begin..].iter().map(|effect| effect.key.slot()).collect();
        let differing = follower.differing((source.region(), &source.acts()), &before);
        prop_assert!(differing.iter().all(|slot| !changed.contains(slot)) && differing.is_empty());
    }
}

#[test]
fn what_was_lost_kept_or_flipped_is_noticed_and_mended() {
    let (mut source, mut follower) = (State::new(RegionId(0), 1), State::new(RegionId(1), 1));
    for id in ["a", "b", "gone"] {
        run(&mut source, T, id, create(Expiry::After { ms: 1_000 }));
    }
    copy(&source, &mut follower, T, 1, 10);
    let lived = follower.record(&key("gone")).expect("copied").clone();
    run(&mut source, T, "gone", Op::Destroy);
    copy(&source, &mut follower, T, 2, 10);
    let right = records_of(&follower, RegionId(0));
    assert_eq!(differing(&source, &follower), []);
    let flipped = |key: &str, change: &dyn Fn(&mut Record)| {
        with(&follower, &super::key(key), |mut record| {
            change(&mut record);
            Some(record)
        })
    };
    for (id, mut wrong) in [
        ("a", with(&follower, &key("a"), |_| None)),
        ("gone", with(&follower, &key("gone"), |_| Some((*lived).clone()))),
        ("a", flipped("a", &|record| record.version.sequence -= 1)),
        ("b", flipped("b", &|record| record.body = Body::Hot(Fields::new()))),
        ("b", flipped("b", &|record| record.kind = Kind::Set)),
        ("b", flipped("b", &|record| record.absolute_deadline -= 1)),
    ] {
        let slot = key(id).slot();
        assert_eq!(differing(&source, &wrong), [slot], "{id}");
        assert!(matches!(mend(&source, &mut wrong, slot), Outcome::Count(1)));
        assert_eq!(records_of(&wrong, RegionId(0)), right);
        assert_eq!(differing(&source, &wrong), []);
        assert_eq!(mend(&source, &mut wrong, slot), Outcome::Count(0));
    }
    // A different idle deadline is no difference, because a touch may be on its way.
    let touched = flipped("a", &|record| record.idle_deadline += 5);
    assert_eq!(differing(&source, &touched), []);
}
