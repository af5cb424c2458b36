//! Cursors cover exactly the slots that their sources had, when slots move on either side.

use super::{
    streams::{SOURCE, absorb, copy, records_of},
    *,
};
use crate::{
    Bug, PlantedBugs, Slot, SlotTable,
    change_stream::Progress,
    ids::ShardId,
    slot_move::{SlotMove, SlotRefusal, SlotState, SlotStep},
};

const HERE: RegionId = RegionId(1);

fn moved(number: u64) -> SlotMove {
    SlotMove { number, from: ShardId(0), to: ShardId(1) }
}

fn step(state: &mut State, slot: Slot, step: SlotStep) -> Outcome {
    run(state, T, "anywhere", Op::Slot { slot, step })
}

fn only(id: &str) -> SlotSet {
    SlotSet::of_slots([key(id).slot()])
}

/// A source with two sessions in different slots, and a shard that follows it.
fn followed() -> (State, State, Vec<Effect>) {
    let (mut source, mut follower) = (State::new(SOURCE.region, 1), State::new(HERE, 1));
    for id in ["goes", "stays"] {
        run(&mut source, T, id, set("1", Expiry::Default));
    }
    copy(&source, &mut follower, T, 0, 9);
    let effects = ["goes", "stays"].map(|id| run_with_effects(&mut source, T + 1, id, set("2", Expiry::Default)).1);
    (source, follower, effects.concat())
}

/// The source's first two changes, after which it has given the slot of `goes` away, or taken it in again.
fn turning(effects: &[Effect]) -> Piece {
    let Piece::Changes { after, next, records, .. } = changes(0, 2, effects) else { panic!("changes") };
    Piece::Changes { after, next, records, edits: BTreeMap::new(), turned: only("goes") }
}

fn incomplete(follower: &State) -> Vec<RegionId> {
    follower.incomplete_regions().map(|(region, _)| region).collect()
}

/// A page of some slots, requested at the follower's current cursor.
fn page(source: &State, at: usize, slots: &SlotSet) -> Piece {
    copy_of_slots(source, cursor(at), slots.clone())
}

#[test]
fn a_slot_that_its_source_has_let_go_is_not_told_by_it_any_more() {
    let (source, mut follower, effects) = followed();
    assert_eq!(absorb(&mut follower, T, changes(0, 1, &effects[..1])), Outcome::Count(1));
    let all = SlotSet::of_shard(&SlotTable::even(1), ShardId(0));
    let left = all.without(&only("goes"));
    assert_eq!(absorb(&mut follower, T, Piece::Bounded { slots: left.clone() }), Outcome::Count(0));
    let progress = follower.progress(SOURCE);
    assert_eq!((progress.slots.clone(), progress.cursor.map(|cursor| cursor.index)), (left, Some(1)));
    assert_eq!(incomplete(&follower), [SOURCE.region], "nobody is known to speak for it");
    assert_eq!(absorb(&mut follower, T, changes(1, 2, &effects[..1])), Outcome::Nothing, "of a slot that was let go");
    assert_eq!(absorb(&mut follower, T, changes(1, 2, &effects[1..])), Outcome::Count(1));
    // The slot's new shard is followed separately; in this test it is the same shard again.
    assert_eq!(absorb(&mut follower, T, page(&source, 2, &only("goes"))), Outcome::Count(0));
    assert_eq!(follower.progress(SOURCE).slots, all);
    assert_eq!(follower.incomplete_regions().next(), None);
    assert_eq!(records_of(&follower, SOURCE.region), records_of(&source, SOURCE.region));
}

#[test]
fn a_slot_that_its_source_let_go_and_took_in_again_is_copied_anew() {
    let (source, mut follower, effects) = followed();
    assert_eq!(absorb(&mut follower, T, turning(&effects)), Outcome::Count(2), "what came before that is taken in");
    assert!(!follower.progress(SOURCE).slots.contains(key("goes").slot()));
    assert_eq!(incomplete(&follower), [SOURCE.region]);
    assert!(matches!(absorb(&mut follower, T, page(&source, 2, &only("goes"))), Outcome::Count(0)));
    assert!(follower.progress(SOURCE).slots.contains(key("goes").slot()));
    assert_eq!(follower.incomplete_regions().next(), None);
}

#[test]
fn a_slot_that_was_copied_from_who_took_it_in_lacks_nothing_when_who_let_it_go_says_so_later() {
    let (source, mut follower, effects) = followed();
    // This test uses one state for both shards of the source's region, so the new shard sends the same records for
    // the slot as the old one.
    let other = Source { shard: ShardId(9), ..SOURCE };
    let copied = absorbing(other, T, source.acts(), page(&source, 0, &only("goes")));
    assert!(matches!(run(&mut follower, T, "absorb", copied), Outcome::Count(_)));
    assert!(matches!(absorb(&mut follower, T, turning(&effects)), Outcome::Count(_)));
    assert_eq!(follower.incomplete_regions().next(), None);
    assert_eq!(follower.progress(other).slots, only("goes"));
}

#[test]
fn a_copy_that_skips_what_a_source_told_last_of_a_slot_leaves_the_region_behind() {
    let (source, mut follower, _) = followed();
    let anew = page(&source, 2, &only("stays"));
    assert!(matches!(absorb(&mut follower, T, anew), Outcome::Count(_)));
    assert_eq!(follower.progress(SOURCE).slots, only("stays"));
    assert_eq!(incomplete(&follower), [SOURCE.region]);
}

#[test]
fn what_another_region_told_before_a_slot_came_is_not_counted_on_until_it_was_copied() {
    let (source, mut follower, effects) = followed();
    let slot = key("goes").slot();
    // The slot moves to another shard and comes back unchanged.
    assert_eq!(step(&mut follower, slot, SlotStep::Leave(moved(1))), Outcome::Done);
    assert_eq!(step(&mut follower, slot, SlotStep::Freeze { number: 1 }), Outcome::Done);
    let all = SlotSet::of_shard(&SlotTable::even(1), ShardId(0));
    assert_eq!(follower.progress(SOURCE).slots, all.without(&only("goes")));
    assert_eq!(follower.served(&SlotTable::even(1), ShardId(0)), all.without(&only("goes")));
    assert_eq!(absorb(&mut follower, T, changes(0, 1, &effects[..1])), Outcome::Nothing, "it is told where it goes");
    assert_eq!(absorb(&mut follower, T, page(&source, 0, &only("goes"))), Outcome::Nothing);
    assert_eq!(absorb(&mut follower, T + 5, turning(&effects[1..])), Outcome::Count(1));
    assert_eq!(follower.incomplete_regions().next(), None, "it is no business of this shard's any more");
    assert_eq!(step(&mut follower, slot, SlotStep::Thaw { number: 1 }), Outcome::Done);

    assert_eq!(follower.served(&SlotTable::even(1), ShardId(0)), all);
    assert_eq!(incomplete(&follower), [SOURCE.region], "it lacks what was told meanwhile");
    let held = |follower: &mut State| {
        let holders = [SOURCE.region].into();
        run(follower, T, "anywhere", Op::Promise { home: SOURCE.region, epoch: 9, holders });
        follower.rights()[&SOURCE.region].missing_since
    };
    let mut early = restored(&follower);
    assert_eq!(held(&mut early), Some(T), "what is known to be here is what was when it was frozen");
    assert_eq!(absorb(&mut follower, T + 5, page(&source, 2, &only("goes"))), Outcome::Count(1));
    assert_eq!(follower.incomplete_regions().next(), None);
    assert_eq!(records_of(&follower, SOURCE.region), records_of(&source, SOURCE.region));
    assert_eq!(held(&mut follower), Some(T + 5));
}

#[test]
fn a_slot_moves_only_under_the_same_promises_and_while_nothing_is_missing() {
    let slot = key("goes").slot();
    let shards = || {
        let (_, from, _) = followed();
        let (_, mut to, _) = followed();
        // This shard serves other slots.
        to.slots.holds.insert(slot, SlotState::Away { settled: 0 });
        to.records = to
            .records
            .iter()
            .filter(|(key, _)| key.slot() != slot)
            .map(|(key, record)| (key, (*record).clone()))
            .collect();
        (from, to)
    };
    let promise = |state: &mut State, home: RegionId, epoch: u32| {
        run(state, T, "anywhere", Op::Promise { home, epoch, holders: [home].into() })
    };
    let (mut from, _) = shards();
    step(&mut from, slot, SlotStep::Leave(moved(1)));
    assert_eq!(promise(&mut from, SOURCE.region, 9), Outcome::Done);
    let unsettled = Outcome::Refused(Refusal::Slot(SlotRefusal::Unsettled));
    assert_eq!(step(&mut from, slot, SlotStep::Freeze { number: 1 }), unsettled, "something may be missing");
    run(&mut from, T, "anywhere", Op::CaughtUp { home: SOURCE.region, epoch: 9 });
    assert_eq!(step(&mut from, slot, SlotStep::Freeze { number: 1 }), Outcome::Done);
    let waits = Outcome::Refused(Refusal::SlotMoved { to: None });
    assert_eq!(promise(&mut from, SOURCE.region, 10), waits, "until it is certain where the slot is");
    step(&mut from, slot, SlotStep::Thaw { number: 1 });
    assert_eq!(promise(&mut from, HERE, 10), Outcome::Done);
    step(&mut from, slot, SlotStep::Leave(moved(2)));
    assert_eq!(step(&mut from, slot, SlotStep::Freeze { number: 2 }), unsettled, "it does not act for its region");

    let (mut from, mut to) = shards();
    step(&mut from, slot, SlotStep::Leave(moved(1)));
    step(&mut to, slot, SlotStep::Arrive(moved(1)));
    step(&mut from, slot, SlotStep::Freeze { number: 1 });
    let SlotState::Frozen { contents, .. } = from.holds()[&slot] else { panic!("frozen") };
    let differ = Outcome::Refused(Refusal::Slot(SlotRefusal::RightsDiffer));
    assert_eq!(promise(&mut to, SOURCE.region, 9), Outcome::Done);
    let adopt = SlotStep::Adopt { number: 1, contents };
    assert_eq!(step(&mut to, slot, adopt), differ);
    assert_eq!(step(&mut to, slot, SlotStep::Abandon { number: 1 }), Outcome::Done);
    assert_eq!(step(&mut from, slot, SlotStep::Thaw { number: 1 }), Outcome::Done);
    assert!(from.serves(slot) && !to.serves(slot));
}

#[test]
fn sources_that_share_no_slots_any_more_hold_nothing_up() {
    let (_, mut follower, effects) = followed();
    let other = Source { shard: ShardId(9), ..SOURCE };
    assert!(matches!(absorb(&mut follower, T, changes(0, 2, &effects)), Outcome::Count(_)));
    let held = follower.progress(SOURCE).complete_until;
    let idle = Progress { cursor: Some(FeedCursor::default()), ..Default::default() };
    follower.followed.insert(other, idle);
    run(&mut follower, T, "anywhere", Op::Promise { home: SOURCE.region, epoch: 9, holders: [SOURCE.region].into() });
    assert_eq!(follower.rights()[&SOURCE.region].missing_since, Some(held));
}

#[test]
fn a_page_that_a_slot_has_overtaken_takes_nothing_away() {
    assert!(outlives_a_late_page(false));
    assert!(!outlives_a_late_page(true), "nothing was shown");
}

fn outlives_a_late_page(planted: bool) -> bool {
    let (source, mut follower, effects) = followed();
    follower.plants = PlantedBugs::of(planted.then_some(Bug::LatePagesDrop));
    let slot = only("goes");
    // The source took the slot in (again) behind entry 2, so it is copied from there before anything later is told.
    absorb(&mut follower, T + 1, turning(&effects));
    assert!(!follower.progress(SOURCE).slots.contains(key("goes").slot()));
    let begin = follower.progress(SOURCE).cursor.expect("followed").index as usize;
    let late = page(&source, begin, &slot);
    // Meanwhile the slot has moved on to another shard, which is copied from, and tells of a session that was created since.
    let mut next = State::new(SOURCE.region, 1);
    for id in ["goes", "{goes}new"] {
        run(&mut next, T + 2, id, set("3", Expiry::Default));
    }
    let other = Source { shard: ShardId(9), ..SOURCE };
    let copied = absorbing(other, T + 2, next.acts(), page(&next, 0, &slot));
    assert!(matches!(run(&mut follower, T + 2, "absorb", copied), Outcome::Count(_)));
    assert!(follower.record(&key("{goes}new")).is_some(), "and its region is told so (ack = geo)");
    // The page arrives; then the old shard says for which slots it speaks.
    absorb(&mut follower, T + 3, late);
    let all = SlotSet::of_shard(&SlotTable::even(1), ShardId(0));
    absorb(&mut follower, T + 3, Piece::Bounded { slots: all.without(&slot) });
    // Or it would have to know that something is missing.
    follower.record(&key("{goes}new")).is_some() || follower.incomplete_regions().next().is_some()
}
