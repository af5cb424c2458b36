//! The right to act for a home region moves between regions as the control group decides, even if some learn of it
//! late or never.

use super::*;
use crate::{
    Bug, PlantedBugs, ShardId,
    control::{
        Cause, Handover,
        samples::{give_up, onward, world},
    },
    duties::{ShardReport, missing, report},
    residency::Residency,
    samples::sent,
    session::Version,
    state::{Edition, Right},
};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const NA: RegionId = RegionId(0);
pub(super) const EU: RegionId = RegionId(1);
pub(super) const AP: RegionId = RegionId(2);

pub(super) fn promise(home: RegionId, epoch: u32) -> Op {
    Op::Promise { home, epoch, holders: BTreeSet::from([home]) }
}

pub(super) fn tell(state: &mut State, from: RegionId, believed: HomeEpochs, piece: Piece) -> Outcome {
    let as_of = match &piece {
        Piece::Changes { records, .. } => records.iter().map(|(_, record)| record.written).max().unwrap_or(0),
        Piece::Page { .. } | Piece::Held { .. } | Piece::Bounded { .. } => T,
    };
    tell_as_of(state, as_of, (from, believed), piece)
}

fn tell_as_of(state: &mut State, as_of: u64, (from, believed): (RegionId, HomeEpochs), piece: Piece) -> Outcome {
    let source = Source { region: from, shard: ShardId(0) };
    let absorbed = Box::new(Absorbed { source, as_of, believed, unreconciled: [].into(), piece, receipts: Vec::new() });
    let bars = state.admit((*absorbed).clone()).err().map(Outcome::Refused);
    let outcome = run(state, T, "absorb", Op::Absorb { absorbed });
    assert!(bars.is_none_or(|bars| bars == outcome));
    outcome
}

/// Copies everything whose writes `from` orders, in one page.
pub(super) fn copy(from: &State, to: &mut State, replaces: bool) -> Outcome {
    let source = Source { region: from.region(), shard: ShardId(0) };
    let begin = to.progress(source).cursor.unwrap_or(cursor(0));
    tell(to, from.region(), from.acts(), whole_copy(from, begin, replaces))
}

/// The next changes of `from`, each with its own index.
pub(super) fn changes(from: usize, effects: &[Effect]) -> Piece {
    super::changes(from, from + effects.len(), effects)
}

pub(super) fn does(state: &mut State, stamp: u64, id: &str, op: Op) -> Vec<Effect> {
    let (outcome, mut effects) = run_with_effects(state, stamp, id, op);
    assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    effects.retain(|effect| effect.told);
    effects
}

pub(super) fn fenced(home: RegionId, epoch: u32) -> Outcome {
    Outcome::Refused(Refusal::Fenced { home, epoch })
}

pub(super) fn held(from: &State, home: RegionId, epoch: u32, since: u64) -> Piece {
    let page = from.held_page((home, RegionId(9)), since, &Span::all_after(None), ALL);
    assert_eq!(page.until, None);
    Piece::Held { asked: u64::MAX, home, epoch, records: sent(page.records), edits: Default::default() }
}

/// Three regions, all of which have a session of the first one.
pub(super) fn together() -> [State; 3] {
    let [mut na, mut eu, mut ap] = [NA, EU, AP].map(|region| State::new(region, 1 + u32::from(region.0)));
    run(&mut na, T, "s", set("old", Expiry::Default));
    copy(&na, &mut eu, false);
    copy(&na, &mut ap, false);
    [na, eu, ap]
}

/// The same after the other two have received a different number of the first one's writes.
pub(super) fn parted() -> (State, State, State, Vec<Effect>) {
    let [mut na, mut eu, mut ap] = together();
    let told = [("s", "one"), ("t", "two"), ("s", "three")];
    let told =
        (1..).zip(told).flat_map(|(after, (id, value))| does(&mut na, T + after, id, set(value, Expiry::Default)));
    let effects: Vec<Effect> = told.collect();
    assert_eq!(effects.len(), 3);
    assert_eq!(tell(&mut eu, NA, na.acts(), changes(0, &effects[..2])), Outcome::Count(2));
    assert_eq!(tell(&mut ap, NA, na.acts(), changes(0, &effects[..1])), Outcome::Count(1));
    for (state, region) in [(&mut eu, EU), (&mut ap, AP)] {
        let progress = state.progress(Source { region: NA, shard: ShardId(0) });
        assert_eq!(progress.complete_until, if region == EU { T + 2 } else { T + 1 });
        assert_eq!(run(state, T, "any", promise(NA, 5)), Outcome::Done);
    }
    (na, eu, ap, effects)
}

#[test]
fn a_successor_fetches_what_an_unfinished_copy_has_brought_to_another_region() {
    let sources = |is_copying: bool, reporters: &[RegionId], bug: Option<Bug>| {
        let [mut na, mut eu, mut ap] = together();
        ap.plants = PlantedBugs::of(bug);
        let told = does(&mut na, T + 1, "s", set("new", Expiry::Default));
        for follower in [&mut eu, &mut ap] {
            tell(follower, NA, na.acts(), changes(0, &told));
        }
        run(&mut na, T + 2, "t", set("created", Expiry::Default));
        if is_copying {
            let mut page = whole_copy(&na, cursor(1), false);
            if let Piece::Page { span, records, .. } = &mut page {
                span.until = records.last().map(|(key, _)| key.clone());
            }
            assert_eq!(tell(&mut ap, NA, na.acts(), page), Outcome::Count(1));
        }
        let shards = [&mut na, &mut eu, &mut ap].map(|state| {
            run(state, T + 2, "any", promise(NA, 5));
            // Only the copy can make EU ask anybody.
            BTreeMap::from([(ShardId(0), ShardReport { stamp: 0, ..ShardReport::of(state, cursor(0), T + 2) })])
        });
        let reports = reporters.iter().map(|region| (*region, report(*region, NA, &shards[usize::from(region.0)])));
        let (holders, none) = (BTreeSet::from([NA]), BTreeSet::new());
        let reports = reports.collect();
        let handover =
            Handover { cause: Cause::Lost, since: 0, holders, released: none.clone(), given_up: none, reports };
        missing(EU, &shards[1][&ShardId(0)], (NA, &handover, &Residency::default()))
    };
    assert_eq!(sources(true, &[EU, AP], None), [(AP, T + 1)].into());
    assert_eq!(sources(true, &[EU, AP], Some(Bug::CopiesAreNotReported)), [].into());
    assert_eq!(sources(true, &[NA, EU, AP], None), [].into(), "the former primary has all of it");
    assert_eq!(sources(false, &[EU, AP], None), [].into());
}

#[test]
fn a_promise_that_is_repeated_or_comes_late_and_a_right_that_is_too_old_change_nothing() {
    let mut state = State::new(NA, 3);
    for epoch in [2, 3] {
        run(&mut state, T, "promise", promise(NA, epoch));
        assert_eq!(state.acts_for(NA), Some(3), "it acts under this epoch");
    }
    run(&mut state, T, "promise", promise(NA, 5));
    assert_eq!((state.acts_for(NA), state.promised(NA)), (None, 5));
    assert_eq!(run(&mut state, T, "assume", Op::Assume { home: NA, epoch: 4 }), fenced(NA, 5));
    assert_eq!(state.acts_for(NA), None);
    run(&mut state, T, "assume", Op::Assume { home: NA, epoch: 5 });
    let before = state.rights().clone();
    for epoch in [3, 4, 5] {
        run(&mut state, T, "promise", promise(NA, epoch));
    }
    assert_eq!((state.acts_for(NA), state.rights()), (Some(5), &before));
}

#[test]
fn who_has_promised_takes_in_what_the_next_one_holds_and_nothing_else() {
    let (na, mut eu, mut ap, effects) = parted();
    let former = Some(BTreeSet::from([NA]));
    assert_eq!(eu.rights()[&NA], Right { epoch: 5, acts: false, former, missing_since: Some(T + 2) });
    assert_eq!(ap.rights()[&NA].missing_since, Some(T + 1));
    // Whatever the lost region sends from now on is an orphan.
    let before = records(&eu);
    assert_eq!(tell(&mut eu, NA, na.acts(), changes(2, &effects[2..])), fenced(NA, 5));
    assert_eq!(copy(&na, &mut ap, false), fenced(NA, 5));
    assert_eq!((records(&eu), eu.progress(Source { region: NA, shard: ShardId(0) }).complete_until), (before, T + 2));
    // The named region receives what the others have; here that is nothing new.
    assert_eq!(tell(&mut eu, AP, HomeEpochs::new(), held(&ap, NA, 4, 0)), fenced(NA, 5));
    assert_eq!(tell(&mut eu, AP, HomeEpochs::new(), held(&ap, NA, 5, T + 2)), Outcome::Count(0));
    assert_eq!(run(&mut eu, T + 3, "s", set("eu", Expiry::Default)), Outcome::Refused(Refusal::Elsewhere { home: NA }));
    assert_eq!(run(&mut eu, T + 3, "any", Op::CaughtUp { home: NA, epoch: 5 }), Outcome::Done);
    assert_eq!(run(&mut eu, T + 3, "any", Op::Assume { home: NA, epoch: 5 }), Outcome::Done);
    // From now on it sends changes and is accepted; the difference comes in one piece.
    let told = does(&mut eu, T + 3, "s", set("eu", Expiry::Default));
    assert_eq!(told[0].record.version, Version { epoch: 5, ..told[0].record.version });
    assert_eq!(told[0].record.home, NA);
    assert_eq!(tell(&mut ap, EU, HomeEpochs::new(), held(&eu, NA, 5, T + 1)), Outcome::Count(2));
    assert_eq!(value(&ap, T + 3, "s").as_deref(), Some("eu"));
    assert_eq!(value(&ap, T + 3, "t").as_deref(), Some("two"));
    assert_eq!(run(&mut ap, T + 3, "any", Op::CaughtUp { home: NA, epoch: 5 }), Outcome::Done);
    assert_eq!(ap.rights()[&NA].missing_since, None);
    // The old region's list of sessions is no longer authoritative.
    let elsewhere = bare_page(u64::MAX, 9, na.acts(), Vec::new());
    assert_eq!(tell(&mut ap, NA, na.acts(), elsewhere), Outcome::Count(0));
    assert_eq!(ap.record_count(), 2);
}

#[test]
fn a_region_that_returns_orders_nothing_and_has_the_copy_of_others_in_place_of_its_own() {
    let (mut na, mut eu, ..) = parted();
    does(&mut na, T + 4, "u", set("alone", Expiry::Default));
    run(&mut eu, T + 3, "any", Op::Assume { home: NA, epoch: 5 });
    does(&mut eu, T + 3, "s", Op::Destroy);
    run(&mut na, T + 9, "any", promise(NA, 5));
    assert_eq!(na.acts_for(NA), None);
    for (id, op) in [("s", patch("a", "1")), ("new", set("v", Expiry::Default)), ("new", create(Expiry::Default))] {
        assert_eq!(run(&mut na, T + 9, id, op), fenced(NA, 5), "{id}");
    }
    assert!(na.due(NEVER, 10).is_empty());
    // It receives no changes of its own sessions before its own writes are settled.
    let told = does(&mut eu, T + 5, "t", set("eu", Expiry::Default));
    copy(&State::new(EU, 2), &mut na, false);
    assert_eq!(tell(&mut na, EU, HomeEpochs::from([(EU, 2)]), changes(0, &told)), fenced(NA, 5));
    assert_eq!(copy(&eu, &mut na, false), Outcome::Count(2), "what it ordered itself stays");
    assert_eq!(value(&na, T + 5, "u").as_deref(), Some("alone"));
    assert!(matches!(copy(&eu, &mut na, true), Outcome::Count(_)));
    assert_eq!(records(&na), records(&eu));
    // Now it takes over again.
    run(&mut eu, T + 9, "any", promise(NA, 6));
    run(&mut na, T + 9, "any", Op::Assume { home: NA, epoch: 6 });
    assert_eq!(does(&mut na, T + 10, "t", set("na", Expiry::Default))[0].record.version.epoch, 6);
    assert_eq!(run(&mut na, T + 10, "any", Op::Assume { home: NA, epoch: 5 }), fenced(NA, 6));
}

#[test]
fn a_session_that_left_after_the_heir_had_answered_stays_if_the_heir_has_written_to_it() {
    for heir_writes in [false, true] {
        leaves_late(heir_writes);
    }
}

fn leaves_late(heir_writes: bool) {
    let (mut na, mut eu, mut ap, _) = in_format_11(parted());
    let released =
        crate::follow_user::release(&record(&na, "s").expect("it lives"), AP, 1, 99, T + 5).expect("it goes");
    let piece = |after| Piece::Changes {
        edits: BTreeMap::new(),
        after: cursor(after),
        next: cursor(after + 1),
        records: vec![(key("s"), released.clone())],
        turned: SlotSet::default(),
    };
    assert_eq!(tell(&mut ap, NA, na.acts(), piece(1)), fenced(NA, 5), "the new home has promised, too");
    copy(&State::new(AP, 3), &mut eu, false);
    assert_eq!(tell(&mut eu, AP, ap.acts(), piece(0)), fenced(NA, 5), "it may be decided yet");
    run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
    if heir_writes {
        does(&mut eu, T + 6, "s", set("eu", Expiry::Default));
    }
    assert_eq!(tell(&mut eu, AP, ap.acts(), piece(0)), Outcome::Count(i64::from(!heir_writes)));
    assert_eq!(eu.record(&key("s")).expect("it lives").home, if heir_writes { NA } else { AP });
    run(&mut na, T + 9, "any", promise(NA, 5));
}

#[test]
fn a_source_is_held_as_far_as_its_own_log_whatever_clock_its_sessions_were_written_by() {
    let (mut na, mut eu) = (State::new(NA, 1), State::new(EU, 2));
    let far_ahead = does(&mut eu, T + 1_000, "s", set("v", Expiry::Default));
    copy(&State::new(EU, 2), &mut na, false);
    let told = tell_as_of(&mut na, T + 2, (EU, eu.acts()), changes(0, &far_ahead));
    assert_eq!(told, Outcome::Count(1));
    assert_eq!(na.progress(Source { region: EU, shard: ShardId(0) }).complete_until, T + 2);
}

#[test]
fn who_acted_and_missed_what_others_wrote_after_it_lacks_that() {
    let missing = |holders: &[RegionId]| {
        let (_, mut eu, ..) = parted_acting();
        let holders = holders.iter().copied().collect();
        run(&mut eu, T + 9, "any", Op::Promise { home: NA, epoch: 9, holders });
        eu.rights()[&NA].missing_since
    };
    assert_eq!(missing(&[EU]), Some(T + 2), "the next primary may get more of what NA wrote");
    let (_, eu, mut ap, _) = parted_acting();
    assert_eq!([ap.lacks(NA), eu.lacks(NA), ap.lacks(EU)], [true, false, false]);
    run(&mut ap, T + 9, "any", Op::CaughtUp { home: NA, epoch: 5 });
    assert!(!ap.lacks(NA));
    // If AP acted last, EU was lost before that and does not know AP's epoch, so it may lack what AP wrote.
    assert!(missing(&[AP]).is_some());
    assert!(missing(&[]).is_some(), "nobody knows who acted last");
}

/// The same regions, which apply entries by the rules of format 11 from now on.
pub(super) fn in_format_11(mut parted: (State, State, State, Vec<Effect>)) -> (State, State, State, Vec<Effect>) {
    [&mut parted.0, &mut parted.1, &mut parted.2].into_iter().for_each(|state| state.edition = Edition::Format11);
    parted
}

/// The same, but the second region acts for the first.
pub(super) fn parted_acting() -> (State, State, State, Vec<Effect>) {
    let (na, mut eu, ap, effects) = parted();
    run(&mut eu, T + 3, "any", Op::CaughtUp { home: NA, epoch: 5 });
    run(&mut eu, T + 3, "any", Op::Assume { home: NA, epoch: 5 });
    (na, eu, ap, effects)
}

#[test]
fn a_copy_of_who_acts_no_more_tells_what_it_wrote_or_counts_for_nothing() {
    let held = |state: &State| state.progress(Source { region: NA, shard: ShardId(0) }).complete_until;
    let (mut na, mut eu, mut ap, _) = in_format_11(parted());
    let mut late = State::new(AP, 3);
    run(&mut na, T + 4, "any", promise(NA, 5));
    // A region that does not know of the handover yet may accept these writes, as if they had been made before it.
    assert_eq!(copy(&na, &mut late, false), Outcome::Count(2));
    assert_eq!((records(&late), held(&late)), (records(&na), T));
    // Regions that have promised still have only what they had before, and report that.
    for (state, until) in [(&mut eu, T + 2), (&mut ap, T + 1)] {
        assert_eq!((copy(&na, state, false), held(state)), (fenced(NA, 5), until));
    }
    run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
    assert!(matches!(tell(&mut eu, NA, HomeEpochs::new(), self::held(&na, NA, 5, T + 2)), Outcome::Count(_)));
    assert_eq!((copy(&na, &mut eu, false), records(&eu)), (Outcome::Count(0), records(&na)), "it has it");
}

#[test]
fn a_key_that_is_created_again_during_a_failover_returns_with_its_home() {
    let (mut na, mut eu, _, _) = parted();
    run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
    does(&mut eu, T + 6, "s", Op::Destroy);
    for id in ["s", "new"] {
        does(&mut eu, T + 7, id, set("another", Expiry::Default));
    }
    assert_eq!(["s", "new"].map(|id| eu.record(&key(id)).expect("it lives").home), [NA, EU]);
    run(&mut na, T + 8, "any", promise(NA, 6));
    tell(&mut na, EU, HomeEpochs::new(), held(&eu, NA, 6, T + 6));
    run(&mut na, T + 9, "any", Op::Assume { home: NA, epoch: 6 });
    assert_eq!(value(&na, T + 9, "s"), Some("another".to_owned()));
    assert!(na.orders(&key("s"), &na.record(&key("s")).expect("it lives")));
}

#[test]
fn a_home_that_takes_over_again_hears_of_an_id_that_others_have_given_to_another_session() {
    let (mut na, mut eu, _, _) = parted();
    eu.edition = Edition::Format14;
    run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
    does(&mut eu, T + 6, "s", Op::Destroy);
    does(&mut eu, T + 7, "s", set("another", Expiry::Default));
    assert_eq!(eu.record(&key("s")).expect("it lives").home, EU);
    run(&mut na, T + 8, "any", promise(NA, 5));
    assert_eq!(tell(&mut na, EU, HomeEpochs::new(), held(&eu, NA, 5, T + 6)), Outcome::Count(1));
    assert_eq!(value(&na, T + 9, "s"), Some("another".to_owned()));
    assert!(!na.orders(&key("s"), &na.record(&key("s")).expect("it lives")));
}

#[test]
fn the_same_where_the_other_home_has_changed_hands_too() {
    let (mut na, mut eu, mut ap, _) = in_format_11(parted());
    run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
    does(&mut eu, T + 6, "s", Op::Destroy);
    does(&mut eu, T + 7, "s", set("another", Expiry::Default));
    for (home, since) in [(NA, T), (EU, T)] {
        run(&mut ap, T + 8, "any", Op::Promise { home, epoch: 9, holders: [EU].into() });
        run(&mut eu, T + 8, "any", Op::Promise { home, epoch: 9, holders: [EU].into() });
        assert_ne!(tell(&mut ap, EU, HomeEpochs::new(), held(&eu, home, 9, since)), fenced(home, 9));
        run(&mut ap, T + 9, "any", Op::Assume { home, epoch: 9 });
        run(&mut na, T + 9, "any", Op::Promise { home, epoch: 9, holders: BTreeSet::new() });
    }
    let pull = |na: &mut State, home, believed| tell(na, AP, believed, held(&ap, home, 9, T));
    assert_eq!(pull(&mut na, EU, HomeEpochs::new()), Outcome::Count(0), "what it wrote itself is not settled yet");
    assert_eq!(pull(&mut na, EU, HomeEpochs::from([(NA, 9)])), Outcome::Count(1), "what it wrote itself is settled");
    assert_eq!(value(&na, T + 9, "s"), Some("another".to_owned()));
}

/// Events in a world: an operator gives a region up, a handover proceeds, a region reads the agreed state and follows
/// it, a session is written.
#[derive(Clone, Debug)]
enum Act {
    Force(u16),
    Onward(u16, u16),
    Look(u16),
    Write(u16, u8),
    Restart(u16),
}

fn any_acts() -> impl Strategy<Value = Vec<Act>> {
    let act = prop_oneof![
        1 => (0_u16..3).prop_map(Act::Force),
        6 => (0_u16..3, 0_u16..3).prop_map(|(home, by)| Act::Onward(home, by)),
        4 => (0_u16..3).prop_map(Act::Look),
        4 => (0_u16..3, 0_u8..4).prop_map(|(region, id)| Act::Write(region, id)),
        1 => (0_u16..3).prop_map(Act::Restart),
    ];
    proptest::collection::vec(act, 0..80)
}

proptest! {
    #[test]
    fn for_each_home_and_epoch_one_region_writes_and_no_promise_is_undone(acts in any_acts()) {
        let mut world = world(3);
        let mut states: Vec<State> = world.regions.values().map(|region| State::new(region.id, region.epoch)).collect();
        let (mut stamp, mut wrote) = (T, BTreeMap::<(RegionId, u32), RegionId>::new());
        for act in acts {
            stamp += 1;
            let before: Vec<_> = states.iter().map(|state| state.rights().clone()).collect();
            match act {
                Act::Force(region) => drop(world.apply(give_up(RegionId(region)))),
                Act::Onward(home, by) => {
                    if let Some(command) = onward(&world, RegionId(home), RegionId(by)) {
                        world.apply(command);
                    }
                }
                Act::Look(region) => {
                    for home in world.regions.values() {
                        let acting = world.acting(home.id, crate::Slot::of(b"s"));
                        let op = match acting.filter(|acting| acting.region == RegionId(region)) {
                            Some(acting) => Op::Assume { home: home.id, epoch: acting.epoch },
                            None => promise(home.id, home.epoch),
                        };
                        run(&mut states[usize::from(region)], stamp, "any", op);
                    }
                }
                Act::Write(region, id) => {
                    let state = &mut states[usize::from(region)];
                    let (_, effects) = run_with_effects(state, stamp, &id.to_string(), set("v", Expiry::Default));
                    for Effect { record, told, .. } in effects {
                        prop_assert!(told);
                        let epoch = state.acts_for(record.home).expect("who writes acts");
                        prop_assert!(record.version.epoch >= state.promised(record.home));
                        let first = *wrote.entry((record.home, epoch)).or_insert(RegionId(region));
                        prop_assert_eq!(first, RegionId(region));
                    }
                    // Another region receives a message from it, or refuses it.
                    let all = Piece::Held { asked: u64::MAX, home: NA, epoch: 0, records: Vec::new(), edits: Default::default() };
                    tell(&mut states[usize::from(region + 1) % 3], RegionId(region), HomeEpochs::new(), all);
                }
                Act::Restart(region) => {
                    let state = &mut states[usize::from(region)];
                    let again = restored(state);
                    prop_assert_eq!(again.meta(), state.meta());
                    *state = again;
                }
            }
            for (state, before) in states.iter().zip(before) {
                for (home, old) in before {
                    let now = &state.rights()[&home];
                    prop_assert!(now.epoch >= old.epoch && (now.epoch > old.epoch || now.acts || !old.acts));
                }
            }
            for home in world.regions.keys() {
                let acting: Vec<_> = states.iter().filter_map(|state| state.acts_for(*home)).collect();
                let epochs: BTreeSet<u32> = acting.iter().copied().collect();
                prop_assert_eq!(acting.len(), epochs.len(), "two act for {:?} under one epoch", home);
            }
        }
    }
}

#[test]
fn sessions_of_a_home_are_due_with_whoever_acts_for_it() {
    let (_, mut eu, ..) = parted();
    run(&mut eu, T, "own", set("v", Expiry::After { ms: 100 }));
    let homes = |state: &State| state.due(NEVER, 10).into_iter().map(|(_, record)| record.home).collect::<Vec<_>>();
    let expiring = Op::SetExpiry { expiry: Expiry::After { ms: 100 }, condition: ExpireCondition::Always };
    assert_eq!(homes(&eu), [EU]);
    run(&mut eu, T, "any", Op::Assume { home: NA, epoch: 5 });
    run(&mut eu, T, "s", expiring);
    assert_eq!(homes(&eu), [NA, NA, EU]);
    let clear = Op::Clear { namespace: NAMESPACE, before: NEVER, count_max: 2, homes: Vec::new() };
    assert_eq!(run(&mut eu, T + 1, "any", clear.clone()), Outcome::Count(2));
    run(&mut eu, T + 1, "any", promise(NA, 6));
    assert_eq!(run(&mut eu, T + 1, "any", clear), Outcome::Count(1));
    assert!(homes(&eu).is_empty());
    assert_eq!(eu.adopted(), None);
    for (version, adopted) in [(3, 3), (2, 3), (4, 4)] {
        assert_eq!(run(&mut eu, T, "any", Op::Adopt { mode_version: version }), Outcome::Done);
        assert_eq!(eu.adopted(), Some(adopted));
    }
}

#[test]
fn a_tombstone_that_was_dropped_here_holds_up_no_stream() {
    let (mut na, mut eu, _, _) = parted();
    let ended = [set("one", Expiry::Default), Op::Destroy].map(|op| does(&mut na, T + 4, "gone", op));
    let Life::Dead { collect_at, .. } = ended[1][0].record.life.get() else { panic!("it lives") };
    let source = Source { region: NA, shard: ShardId(0) };
    let told = |effects| Absorbed {
        source,
        as_of: T + 4,
        believed: na.acts(),
        unreconciled: [].into(),
        piece: changes(2, effects),
        receipts: Vec::new(),
    };
    assert_eq!(eu.admit(told(&ended[1])).err(), Some(Refusal::Fenced { home: NA, epoch: 5 }));

    run(&mut eu, collect_at, "any", promise(NA, 5));
    let admitted = eu.admit(told(&ended[1])).expect("nothing that counts").piece;
    assert!(matches!(admitted, Piece::Changes { records, next, .. } if records.is_empty() && next == cursor(3)));
}

#[test]
fn a_clear_does_nothing_unless_the_shard_acts_for_the_home_regions_that_it_names() {
    let (_, mut eu, ..) = parted();
    run(&mut eu, T + 4, "own", set("v", Expiry::Default));
    let clear = |epoch| Op::Clear { namespace: NAMESPACE, before: NEVER, count_max: 9, homes: vec![(NA, epoch)] };
    assert_eq!(run(&mut eu, T + 5, "any", clear(5)), Outcome::Nothing, "the failover is not over");
    run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
    assert_eq!(run(&mut eu, T + 5, "any", clear(6)), Outcome::Nothing, "it has missed the next one");
    assert_eq!(run(&mut eu, T + 5, "any", clear(5)), Outcome::Count(3));
}

#[test]
fn a_shard_that_begins_to_act_lacks_nothing() {
    for (edition, lacks) in [(crate::state::Edition::Format12, false), (crate::state::Edition::Format11, true)] {
        let (_, mut eu, ..) = parted();
        eu.follow(edition);
        run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
        assert_eq!(eu.rights()[&NA].missing_since.is_some(), lacks, "{edition:?}");
    }
}
