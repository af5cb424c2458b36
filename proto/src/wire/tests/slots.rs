//! Every step of a slot's move, and every state of a slot in a shard.

use super::*;
use sojourn_core::{
    Answer, ShardId, Slot,
    placement::GroupName,
    query::SlotsFrom,
    region::{RegionOutcome, RegionRefusal},
    slot_move::{Contents, SlotMove, SlotRefusal, SlotState, SlotStep},
    state::{Arrival, Departure, Meanwhile, Revocation, SlotAnswer, SlotMetadata, SlotPage},
};
use std::collections::BTreeSet;

#[test]
fn moves_of_slots_survive_and_their_format_is_pinned() {
    let moved = SlotMove { number: 300, from: ShardId(1), to: ShardId(2) };
    let contents = Contents { digest: 7, sequence: 8, stamp: 9, rights: 300 };
    let steps = [
        SlotStep::Leave(moved),
        SlotStep::Freeze { number: 300 },
        SlotStep::Thaw { number: 300 },
        SlotStep::Drop { number: 300 },
        SlotStep::Arrive(moved),
        SlotStep::Adopt { number: 300, contents },
        SlotStep::Abandon { number: 300 },
    ];
    for (tag, step) in (0..).zip(&steps) {
        holds(step);
        assert_eq!(encode(step)[..3], [tag, 172, 2]);
    }
    let holdings = [
        SlotState::Away { settled: 5 },
        SlotState::Serving { settled: 5 },
        SlotState::Leaving { to: moved, settled: 5 },
        SlotState::Frozen { to: moved, contents },
        SlotState::Arriving { from: moved, settled: 5 },
    ];
    for (tag, hold) in (0..).zip(&holdings) {
        holds(hold);
        assert_eq!(encode(hold)[0], tag);
    }
    assert_eq!(encode(&holdings[2]), [2, 172, 2, 1, 2, 5]);
    let unlike = [SlotRefusal::Differs, SlotRefusal::Unsettled, SlotRefusal::RightsDiffer];
    [SlotRefusal::OutOfPlace, SlotRefusal::Settled { settled: 5 }].iter().chain(&unlike).for_each(holds);
}

#[test]
fn a_revocation_of_the_first_release_is_a_number() {
    let known = Revocation { counts: [(RegionId(3), 300)].into(), until: 9, ..Revocation::default() };
    holds(&known);
    assert_eq!(crate::wire::encode_in(12, &known), Ok(vec![0, 1, 3, 172, 2, 9, 0]));
    let cutoff = sojourn_core::state::Cutoff { before: 5, spared: [(6, 4)].into() };
    let known = Revocation { erased_at: 7, logouts: [(RegionId(1), cutoff.clone())].into(), cutoff, ..known };
    holds(&known);
    assert_eq!(crate::wire::encode_in(13, &known), Ok(vec![0, 1, 3, 172, 2, 9, 0, 7]));
    assert_eq!(crate::wire::encode_in(14, &known), Ok(vec![0, 1, 3, 172, 2, 9, 0, 7, 5, 1, 6, 4]));
    assert_eq!(encode(&known), [0, 1, 3, 172, 2, 9, 0, 7, 5, 1, 6, 4, 1, 1, 5, 1, 6, 4]);
    let old = Revocation { base: 300, ..Revocation::default() };
    assert_eq!(crate::wire::decode_container(&[3, 172, 2]), Ok(old));
}

#[test]
fn what_goes_with_a_slot_survives() {
    let slot = |number| Slot::new(number).expect("a slot");
    let moved = SlotMove { number: 300, from: ShardId(1), to: ShardId(2) };
    let version = Version { epoch: 1, home_epoch: 0, sequence: 4 };
    let (rules, meanwhile) = (command(Op::Touch).rules, Meanwhile::Destroyed);
    let departure = Departure { to: key("new"), replace: true, rules, version, since: 9, view: None, meanwhile };
    let arrival = Arrival { version, arrived: true, slot: slot(5), incarnation: Incarnation::default() };
    let belongings = SlotMetadata {
        sequence: 8,
        stamp: 9,
        answers: vec![SlotAnswer { origin: 7, settled: 1, sequence: 2, outcome: Outcome::Count(3), footprint: None }],
        transactions: Vec::new(),
        departures: vec![(key("old"), departure)],
        arrivals: vec![(key("from"), arrival, Some(6))],
        revocations: vec![(NamespaceId(7), bytes("ann"), Revocation { base: 2, ..Revocation::default() })],
        held: [(RegionId(3), 300)].into(),
        given: vec![(key("gone"), RegionId(4))],
    };
    let page = SlotPage {
        holds: vec![(slot(5), Some(SlotState::Arriving { from: moved, settled: 1 })), (slot(6), None)],
        as_of: 9,
        rights: 300,
        after: Some(key("a")),
        until: None,
        records: Vec::new(),
        others: vec![key("b")],
        belongings: vec![(slot(5), belongings)],
        settled: vec![(7, 300)],
        seed: Some(Box::default()),
    };
    holds(&Op::TakeSlots { number: 300, page: Box::new(page.clone()) });
    holds(&Op::Slot { slot: slot(5), step: SlotStep::Leave(moved) });
    holds(&Answer::Slots(Box::new(page)));
    holds(&Answer::SlotMoved { to: Some(ShardId(2)) });
    holds(&Answer::EndedElsewhere(RegionId(300)));
    let copy = Some(SlotsFrom { since: 4, after: Some(key("a")) });
    holds(&Query::Slots { slots: BTreeSet::from([slot(5)]), copy });
    for refusal in [Refusal::SlotMoved { to: None }, Refusal::Slot(SlotRefusal::Differs)] {
        holds(&Outcome::Refused(refusal));
    }
    let mut region = RegionState {
        placement: BTreeMap::from([(GroupName::Shard(ShardId(1)), BTreeSet::new())]),
        ..RegionState::default()
    };
    region.placement.insert(GroupName::Shard(ShardId(0)), BTreeSet::new());
    let wanted = RegionCommand::MoveSlots { from: ShardId(0), to: ShardId(1), first: slot(5), last: slot(7) };
    holds(&wanted);
    assert_eq!(region.apply(wanted), RegionOutcome::SlotMove(1));
    holds(&region);
    let slots = BTreeSet::from([slot(5), slot(6)]);
    for command in [
        RegionCommand::ServeSlots { number: 1, slots: slots.clone() },
        RegionCommand::CloseSlots { number: 1, slots },
        RegionCommand::GiveSlotsUp { number: 1 },
    ] {
        holds(&command);
        region.apply(command);
        holds(&region);
    }
    holds(&RegionRefusal::SlotElsewhere { slot: 5, shard: ShardId(1) });
}
