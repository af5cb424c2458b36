//! Renames between shards, with steps lost, repeated and late.

use super::*;
use crate::{
    Bug, PlantedBugs, View,
    command::MoveStep,
    state::{ANSWER_MS_MAX, Edition},
};

/// The shards of the old id and of the new id.
struct Two {
    old: State,
    new: State,
}

impl Two {
    fn new() -> Self {
        let mut old = State::new(RegionId(0), 1);
        run(&mut old, T, "from", create(Expiry::After { ms: 5_000_000 }));
        Self { old, new: State::new(RegionId(0), 1) }
    }

    fn depart(&mut self, replace: bool) -> Box<View> {
        match run(&mut self.old, T + 1, "from", Op::Move { step: MoveStep::Depart { to: key("to"), replace } }) {
            Outcome::Record(Some(view)) => view,
            other => panic!("{other:?}"),
        }
    }

    fn arrive(&mut self, stamp: u64, replace: bool, view: &View) -> Outcome {
        let step = MoveStep::Arrive { from: key("from"), replace, view: Box::new(view.clone()) };
        run(&mut self.new, stamp, "to", Op::Move { step })
    }

    fn settle(&mut self, view: &View, arrived: bool) {
        let step = MoveStep::Settle { version: view.version, arrived };
        assert_eq!(run(&mut self.old, T + 3, "from", Op::Move { step }), Outcome::Count(1));
    }

    fn put_away(&mut self, view: &View) {
        let forget = MoveStep::Forget { from: key("from"), version: view.version };
        run(&mut self.new, T + 4, "to", Op::Move { step: forget });
        run(&mut self.old, T + 5, "from", Op::Move { step: MoveStep::Close { version: view.version } });
    }
}

#[test]
fn a_session_moves_and_never_lives_under_both_ids() {
    let mut two = Two::new();
    let before = get(&two.old, T, "from").expect("it lives");
    let view = two.depart(true);
    assert_eq!((get(&two.old, T + 1, "from"), get(&two.new, T + 1, "to")), (None, None));
    assert_eq!(two.arrive(T + 2, true, &view), Outcome::Count(1));
    let after = get(&two.new, T + 2, "to").expect("it lives on");
    assert_eq!((after.fields, after.idle_deadline), (before.fields, before.idle_deadline));
    assert!(after.incarnation > before.incarnation, "over what others may still have under its new id");
    two.settle(&view, true);
    two.put_away(&view);
    assert!(two.old.meta().moves.departures.is_empty());
    assert_eq!(get(&two.old, T + 6, "from"), None);
}

#[test]
fn steps_that_are_repeated_or_late_change_nothing() {
    let mut two = Two::new();
    let view = two.depart(true);
    assert_eq!(two.arrive(T + 2, true, &view), Outcome::Count(1));
    run(&mut two.new, T + 3, "to", Op::Destroy);
    assert_eq!(two.arrive(T + 4, true, &view), Outcome::Count(1), "a leader that resumes");
    assert_eq!(get(&two.new, T + 4, "to"), None, "what was destroyed stays so");
    two.settle(&view, true);
    two.put_away(&view);
    two.new = restored(&two.new);
    assert_eq!(two.arrive(T + 5, true, &view), Outcome::Count(1), "a step that was held up on its way");
    assert_eq!(get(&two.new, T + 5, "to"), None);
    run(&mut two.new, T + 5 + ANSWER_MS_MAX, "x", Op::Move { step: MoveStep::Close { version: view.version } });
    assert!(two.new.meta().moves.arrivals.is_empty(), "and then it is forgotten");
    assert!(two.new.meta().moves.closed.is_empty());
}

#[test]
fn a_late_step_of_an_earlier_rename_does_not_keep_the_note_of_the_next_one() {
    let mut two = Two::new();
    let first = two.depart(true);
    let mut second = first.clone();
    second.version.sequence += 9;
    assert_eq!(two.arrive(T + 2, true, &first), Outcome::Count(1));
    assert_eq!(two.arrive(T + 3, true, &second), Outcome::Count(1));
    for version in [second.version, first.version] {
        let step = MoveStep::Forget { from: key("from"), version };
        run(&mut two.new, T + 4, "to", Op::Move { step });
    }
    run(&mut two.new, T + 4 + ANSWER_MS_MAX, "x", Op::Move { step: MoveStep::Close { version: first.version } });
    assert!(two.new.meta().moves.arrivals.is_empty());
}

#[test]
fn a_step_that_is_held_up_until_the_next_rename_from_its_id_brings_nothing_back() {
    for (edition, returns) in [(Edition::Format10, false), (Edition::Format9, true)] {
        let mut two = Two::new();
        two.new.edition = edition;
        let first = two.depart(true);
        let mut second = first.clone();
        second.version.sequence += 9;
        two.arrive(T + 2, true, &first);
        two.settle(&first, true);
        two.put_away(&first);
        assert_eq!(two.arrive(T + 6, true, &second), Outcome::Count(1));
        run(&mut two.new, T + 7, "to", Op::Destroy);
        two.arrive(T + 8, true, &first);
        assert_eq!(get(&two.new, T + 8, "to").is_some(), returns, "{edition:?}");
        let recall = MoveStep::Recall { from: key("from"), version: first.version };
        run(&mut two.new, T + 9, "to", Op::Move { step: recall });
        two.arrive(T + 10, true, &second);
        assert_eq!(get(&two.new, T + 10, "to").is_some(), returns, "{edition:?}: the later rename, repeated");
    }
}

#[test]
fn a_session_that_may_not_arrive_gets_its_old_id_back() {
    let mut two = Two::new();
    run(&mut two.new, T, "to", set("taken", Expiry::Default));
    let view = two.depart(false);
    assert_eq!(two.arrive(T + 2, false, &view), Outcome::Count(0));
    run(&mut two.new, T + 2, "to", Op::Destroy);
    assert_eq!(two.arrive(T + 2, false, &view), Outcome::Count(0), "it was told already");
    two.settle(&view, false);
    let back = get(&two.old, T + 3, "from").expect("as before");
    assert_eq!((&back.fields, back.idle_deadline), (&view.fields, view.idle_deadline));
    assert!(back.incarnation > view.incarnation, "over its own tombstone");
    two.put_away(&view);
    assert!(two.old.meta().moves.departures.is_empty());
}

#[test]
fn one_id_makes_one_move_at_a_time_and_a_missing_one_none() {
    let mut two = Two::new();
    two.depart(true);
    let depart = Op::Move { step: MoveStep::Depart { to: key("to"), replace: true } };
    assert_eq!(run(&mut two.old, T + 2, "from", depart.clone()), Outcome::Refused(Refusal::Missing));
    run(&mut two.old, T + 2, "from", create(Expiry::Default));
    assert_eq!(run(&mut two.old, T + 2, "from", depart), Outcome::Refused(Refusal::Busy));
}

#[test]
fn an_id_that_was_destroyed_while_its_session_was_away_is_not_given_it_back() {
    let mut two = Two::new();
    run(&mut two.new, T, "to", set("taken", Expiry::Default));
    let view = two.depart(false);
    assert_eq!(two.arrive(T + 2, false, &view), Outcome::Count(0));
    assert_eq!(run(&mut two.old, T + 2, "from", Op::Destroy), Outcome::Count(1), "the user had a session");
    assert_eq!(run(&mut two.old, T + 2, "from", Op::Destroy), Outcome::Count(0), "once");
    two.settle(&view, false);
    assert_eq!(get(&two.old, T + 4, "from"), None, "destroyed, and back");
    two.put_away(&view);
    assert!(two.old.meta().moves.departures.is_empty());
}

#[test]
fn whatever_ends_a_session_ends_it_on_its_way_too() {
    let past = Expiry::At { ms: 1 };
    let clear = Op::Clear { namespace: NAMESPACE, before: T + 1, count_max: 10, homes: Vec::new() };
    let expire = |expiry, condition| Op::SetExpiry { expiry, condition };
    let ends = [
        (expire(past, ExpireCondition::Always), Outcome::Count(1), true),
        (expire(past, ExpireCondition::IfLater), Outcome::Count(0), false),
        (expire(Expiry::After { ms: 9 }, ExpireCondition::Always), Outcome::Count(0), false),
        (Op::GetDelete, Outcome::Bytes(bytes("v")), true),
        (Op::CompareDelete { value: bytes("v") }, Outcome::Count(1), true),
        (Op::CompareDelete { value: bytes("w") }, Outcome::Count(0), false),
        (clear, Outcome::Count(0), true),
    ];
    for (op, answer, is_end) in ends {
        let mut two = Two::new();
        run(&mut two.old, T, "from", set("v", Expiry::After { ms: 5_000_000 }));
        let view = two.depart(false);
        assert_eq!(run(&mut two.old, T + 2, "from", op.clone()), answer, "{op:?}");
        two.settle(&view, false);
        assert_eq!(get(&two.old, T + 4, "from").is_none(), is_end, "{op:?}");
    }
}

#[test]
fn a_session_that_was_destroyed_on_its_way_does_not_stay_where_it_arrived() {
    let recall = |two: &mut Two, view: &View| {
        let step = MoveStep::Recall { from: key("from"), version: view.version };
        run(&mut two.new, T + 4, "to", Op::Move { step })
    };
    let mut two = Two::new();
    let view = two.depart(true);
    assert_eq!(two.arrive(T + 2, true, &view), Outcome::Count(1));
    assert_eq!(run(&mut two.old, T + 2, "from", Op::Destroy), Outcome::Count(1));
    let settle = Op::Move { step: MoveStep::Settle { version: view.version, arrived: true } };
    for _repeated in 0..2 {
        assert_eq!(run(&mut two.old, T + 3, "from", settle.clone()), Outcome::Refused(Refusal::Gone));
    }
    let again = State::restore(two.old.meta(), Vec::new());
    assert_eq!(again.meta().moves, two.old.meta().moves, "the next leader knows it, too");
    assert_eq!(recall(&mut two, &view), Outcome::Count(1));
    assert_eq!(recall(&mut two, &view), Outcome::Count(0));
    assert_eq!(two.arrive(T + 4, true, &view), Outcome::Count(0), "a step that was held up");
    assert_eq!(get(&two.new, T + 5, "to"), None);
    // Another session that has the new id by then is none of its business.
    let mut two = Two::new();
    let view = two.depart(true);
    two.arrive(T + 2, true, &view);
    run(&mut two.new, T + 3, "to", Op::Destroy);
    run(&mut two.new, T + 3, "to", set("another", Expiry::Default));
    assert_eq!(recall(&mut two, &view), Outcome::Count(0));
    assert_eq!(value(&two.new, T + 5, "to").as_deref(), Some("another"));
}

#[test]
fn a_rename_that_was_settled_came_first() {
    let mut two = Two::new();
    let view = two.depart(true);
    two.arrive(T + 2, true, &view);
    two.settle(&view, true);
    assert_eq!(run(&mut two.old, T + 4, "from", Op::Destroy), Outcome::Count(0));
    assert!(get(&two.new, T + 4, "to").is_some());
}

#[test]
fn a_session_that_another_one_replaced_does_not_come_back_after_it() {
    let mut two = Two::new();
    let view = two.depart(false);
    run(&mut two.old, T + 2, "from", set("another", Expiry::Default));
    assert_eq!(run(&mut two.old, T + 2, "from", Op::Destroy), Outcome::Count(1));
    two.settle(&view, false);
    assert_eq!(get(&two.old, T + 4, "from"), None);
}

#[test]
fn entries_of_the_first_release_miss_departures_as_they_did_then() {
    for is_planted in [false, true] {
        let mut two = Two::new();
        match is_planted {
            true => two.old.plants = PlantedBugs::of([Bug::DestroyMissesDepartures]),
            false => two.old.edition = Edition::Format3,
        }
        let view = two.depart(false);
        assert_eq!(run(&mut two.old, T + 2, "from", Op::Destroy), Outcome::Count(0));
        two.settle(&view, false);
        assert!(get(&two.old, T + 4, "from").is_some());
    }
}
