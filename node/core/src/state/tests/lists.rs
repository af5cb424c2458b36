//! Lists change as a queue with two ends does, and as Redis says.

use super::*;
use crate::state::{list_of, list_place};
use std::collections::VecDeque;

type Model = VecDeque<Box<[u8]>>;

/// The place that Redis means by an index, if the list has it.
fn place(index: i64, length: usize) -> Option<usize> {
    let place = if index < 0 { index + length as i64 } else { index };
    usize::try_from(place).ok().filter(|place| *place < length)
}

fn push(model: &mut Model, element: &[u8], end: ListEnd) {
    match end {
        ListEnd::Head => model.push_front(element.into()),
        ListEnd::Tail => model.push_back(element.into()),
    }
}

fn pop(model: &mut Model, end: ListEnd) -> Option<Box<[u8]>> {
    match end {
        ListEnd::Head => model.pop_front(),
        ListEnd::Tail => model.pop_back(),
    }
}

fn remove(model: &mut Model, element: &[u8], count: i64) -> i64 {
    let mut removed = 0;
    while count == 0 || removed < count.abs() {
        let found = match count < 0 {
            true => model.iter().rposition(|other| **other == *element),
            false => model.iter().position(|other| **other == *element),
        };
        let Some(found) = found else { break };
        model.remove(found);
        removed += 1;
    }
    removed
}

/// Changes the model and returns the answer. There is no list without elements.
fn expected(model: &mut Model, op: &Op) -> Outcome {
    let was_empty = model.is_empty();
    match op {
        Op::ListPush { only_existing: true, .. } if was_empty => Outcome::Count(0),
        Op::ListPush { elements, end, .. } => {
            elements.iter().for_each(|element| push(model, element, *end));
            Outcome::Count(model.len() as i64)
        }
        Op::ListPop { .. } | Op::ListMove { .. } if was_empty => Outcome::Nothing,
        Op::ListPop { count, end } => Outcome::Members((0..*count).map_while(|_| pop(model, *end)).collect()),
        Op::ListSet { .. } if was_empty => Outcome::Refused(Refusal::Missing),
        Op::ListSet { index, element } => match place(*index, model.len()) {
            Some(place) => {
                model[place] = element.clone();
                Outcome::Done
            }
            None => Outcome::Nothing,
        },
        Op::ListTrim { start, stop } => {
            let length = model.len() as i64;
            let from_end = |index: i64| if index < 0 { index + length } else { index };
            let (start, stop) = (from_end(*start), from_end(*stop));
            let mut place = -1;
            model.retain(|_| {
                place += 1;
                (start..=stop).contains(&place)
            });
            Outcome::Done
        }
        Op::ListRemove { element, count } => Outcome::Count(remove(model, element, *count)),
        Op::ListInsert { .. } if was_empty => Outcome::Count(0),
        Op::ListInsert { pivot, element, before } => match model.iter().position(|other| other == pivot) {
            Some(place) => {
                model.insert(place + usize::from(!before), element.clone());
                Outcome::Count(model.len() as i64)
            }
            None => Outcome::Count(-1),
        },
        Op::ListMove { end, to_end, .. } => {
            let element = pop(model, *end).expect("it is not empty");
            push(model, &element, *to_end);
            Outcome::Bytes(element)
        }
        other => panic!("{other:?} is not about lists"),
    }
}

fn any_element() -> impl Strategy<Value = Box<[u8]>> {
    prop_oneof![Just("a"), Just("b"), Just("c"), Just("")].prop_map(bytes)
}

fn any_end() -> impl Strategy<Value = ListEnd> {
    prop_oneof![Just(ListEnd::Head), Just(ListEnd::Tail)]
}

fn any_list_op() -> impl Strategy<Value = Op> {
    prop_oneof![
        4 => (proptest::collection::vec(any_element(), 1..4), any_end(), any::<bool>())
            .prop_map(|(elements, end, only_existing)| Op::ListPush { elements, end, only_existing }),
        1 => (0_u64..3, any_end()).prop_map(|(count, end)| Op::ListPop { count, end }),
        1 => (-6_i64..6, any_element()).prop_map(|(index, element)| Op::ListSet { index, element }),
        1 => (-8_i64..3, -3_i64..9).prop_map(|(start, stop)| Op::ListTrim { start, stop }),
        1 => (any_element(), -2_i64..3).prop_map(|(element, count)| Op::ListRemove { element, count }),
        1 => (any_element(), any_element(), any::<bool>())
            .prop_map(|(pivot, element, before)| Op::ListInsert { pivot, element, before }),
        1 => (any_end(), any_end()).prop_map(|(end, to_end)| Op::ListMove { to: key("l"), end, to_end }),
    ]
}

proptest! {
    #[test]
    fn a_list_is_a_queue_with_two_ends(
        ops in proptest::collection::vec(any_list_op(), 1..40),
        (start, stop) in (-6_i64..6, -6_i64..6),
    ) {
        let (mut state, mut model) = (State::new(RegionId(0), 1), Model::new());
        for op in ops {
            prop_assert_eq!(run(&mut state, T, "l", op.clone()), expected(&mut model, &op), "{:?}", op);
            let fields = get(&state, T, "l").map(|view| view.fields);
            prop_assert_eq!(fields.is_none(), model.is_empty());
            prop_assert_eq!(fields.unwrap_or_default(), list_of(model.iter().map(|element| &**element)));
        }
        let query = Query::Get { key: key("l"), projection: Projection::Range { start, stop } };
        let Answer::Record(view) = ask(&state, T, &query) else { panic!("a record") };
        let shown = view.iter().flat_map(|view| view.fields.iter()).map(|(_, element)| element.into());
        let shown: Vec<Box<[u8]>> = shown.collect();
        expected(&mut model, &Op::ListTrim { start, stop });
        prop_assert_eq!(shown, Vec::from(model));
    }
}

fn append(elements: &[&str]) -> Op {
    let elements = elements.iter().map(|element| bytes(element)).collect();
    Op::ListPush { elements, end: ListEnd::Tail, only_existing: false }
}

#[test]
fn an_element_that_the_other_list_refuses_stays() {
    let mut state = State::new(RegionId(0), 1);
    let shift = |to: &str| Op::ListMove { to: key(to), end: ListEnd::Head, to_end: ListEnd::Tail };
    run(&mut state, T, "{x}jobs", append(&["1"]));
    run(&mut state, T, "{x}text", set("v", Expiry::Default));
    assert_eq!(run(&mut state, T, "{x}jobs", shift("{x}text")), Outcome::Refused(Refusal::WrongKind));
    assert_eq!(run(&mut state, T, "{x}jobs", shift("{x}taken")), Outcome::Bytes(bytes("1")));
    assert_eq!(run(&mut state, T, "{x}jobs", shift("{x}text")), Outcome::Nothing, "it was the last one");
    assert_eq!(get(&state, T, "{x}taken").expect("it has one").field_count, 1);
}

#[test]
fn a_list_that_has_become_too_large_can_be_emptied() {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "{x}jobs", append(&["1", "2", &"x".repeat(200)]));
    let rules = Rules { size_bytes_max: 100, ..rules() };
    let mut ask = |op| apply(&mut state, T, Command { rules, ..command("{x}jobs", op) });
    let shift = Op::ListMove { to: key("{x}taken"), end: ListEnd::Head, to_end: ListEnd::Tail };
    assert_eq!(ask(shift), Outcome::Bytes(bytes("1")));
    assert_eq!(ask(Op::ListPop { count: 1, end: ListEnd::Head }), Outcome::Members(vec![bytes("2")]));
    assert!(matches!(ask(append(&["3"])), Outcome::Refused(Refusal::TooLarge { .. })));
    let lengths = ["{x}jobs", "{x}taken"].map(|id| get(&state, T, id).expect("a list").field_count);
    assert_eq!(lengths, [1, 1]);
}

#[test]
fn a_long_list_has_its_elements_in_place_however_it_came_about() {
    let mut state = State::new(RegionId(0), 1);
    let jobs: Vec<Box<[u8]>> = (0..2_000).map(|number| bytes(&format!("job {number}"))).collect();
    let shown = |state: &State| get(state, T, "l").expect("a list").fields;
    for job in &jobs {
        run(&mut state, T, "l", Op::ListPush { elements: vec![job.clone()], end: ListEnd::Tail, only_existing: false });
    }
    assert_eq!(shown(&state), list_of(jobs.iter().map(|job| &**job)));
    let popped = run(&mut state, T, "l", Op::ListPop { count: 700, end: ListEnd::Tail });
    assert_eq!(popped, Outcome::Members(jobs[1_300..].iter().rev().cloned().collect()));
    assert_eq!(shown(&state), list_of(jobs[..1_300].iter().map(|job| &**job)));
}

#[test]
fn a_list_that_is_too_large_names_the_places_of_its_largest_elements() {
    let mut state = State::new(RegionId(0), 1);
    let rules = Rules { size_bytes_max: 100, ..rules() };
    let outcome = apply(&mut state, T, Command { rules, ..command("l", append(&["small", &"x".repeat(200)])) });
    let Outcome::Refused(Refusal::TooLarge { largest, .. }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(&*largest[0].0, b"1");
    assert_eq!(list_place(b"odd"), 0);
}
