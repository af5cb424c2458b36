//! Sessions that stay in their area: regions 0 and 1 are one area, region 2 is another.

use super::commit_moves;
use crate::{
    Command, Expiry, Key, NamespaceId, Op, Outcome, Owner, Record, Refusal, RegionId, State,
    change_feed::FeedCursor,
    change_stream::{Absorbed, Piece, Source, Span},
    command::{Condition, Request},
    reconciliation::Orphaned,
    residency::{Residency, is_pseudonym},
    samples::{ALL, command, key, received, sent, set},
    state::{Edition, JOURNAL, Revocation, UserRevocation},
    tombstones::{Collectable, Return},
};

const T: u64 = 1_000_000;
const WEST: RegionId = RegionId(0);
const NORTH: RegionId = RegionId(1);
const NA: RegionId = RegionId(2);

fn run(state: &mut State, stamp: u64, id: &str, op: Op) -> Outcome {
    state.apply(stamp, command(id, op), &mut Vec::new())
}

fn confine(state: &mut State, version: u64, stays: bool) {
    let areas = [(WEST, "europe"), (NORTH, "europe"), (NA, "americas")].map(|(id, area)| (id, area.to_owned())).into();
    let (staying, pseudonymous) = (stays.then_some(NamespaceId(0)).into_iter().collect(), [NamespaceId(0)].into());
    let residency = Box::new(Residency {
        version,
        tightened: if stays { version } else { 0 },
        areas,
        staying,
        pseudonymous,
        key: 7,
    });
    assert_eq!(run(state, T, "any", Op::Confine { as_of: version, residency }), Outcome::Done);
}

fn confined() -> [State; 3] {
    [WEST, NORTH, NA].map(|region| {
        let mut state = State::new(region, 1);
        confine(&mut state, 1, true);
        state
    })
}

/// Has `to` copy what `from` tells it; returns the keys that it was told of.
fn copy(from: &State, to: &mut State) -> Vec<Key> {
    let span = Span::all_after(None);
    let page = from.copy_page(to.region(), &span, ALL);
    let told = page.records.iter().map(|(key, _)| key).chain(&page.elsewhere).cloned().collect();
    let mut piece = received(page, FeedCursor::default(), span, false);
    if let Piece::Page { asked, .. } = &mut piece {
        *asked = to.last_stamp() + 1;
    }
    let source = Source { region: from.region(), ..Source::default() };
    let absorbed = to
        .admit(Absorbed {
            source,
            as_of: from.last_stamp(),
            believed: from.acts(),
            unreconciled: [].into(),
            piece,
            receipts: Vec::new(),
        })
        .expect("admitted");
    assert!(matches!(run(to, T + 5, "any", Op::Absorb { absorbed: Box::new(absorbed) }), Outcome::Count(_)));
    told
}

fn lives(state: &State, id: &str) -> bool {
    state.record(&key(id)).is_some_and(|record| record.is_live(T + 10))
}

#[test]
fn another_area_is_told_only_of_the_end_and_keeps_that_only_if_it_has_the_id() {
    let [mut west, mut north, mut na] = confined();
    for id in ["one", "both"] {
        run(&mut west, T + 1, id, set("west", Expiry::Default));
    }
    run(&mut na, T + 2, "both", set("na", Expiry::Default));
    assert_eq!((copy(&west, &mut north).len(), copy(&west, &mut na).len()), (2, 0));
    assert!(lives(&north, "one") && lives(&na, "both"));
    for id in ["one", "both"] {
        run(&mut west, T + 3, id, Op::Destroy);
    }
    copy(&west, &mut na);
    assert!(na.record(&key("one")).is_none() && !lives(&na, "both"));
}

#[test]
fn a_delete_in_another_area_ends_a_session_that_reaches_a_region_only_afterwards() {
    let [mut west, mut north, mut na] = confined();
    run(&mut west, T + 1, "s", set("west", Expiry::Default));
    let late = west.record(&key("s")).map(|record| (key("s"), Record::clone(&record)));
    // West is failed over before north has the session, and na ends a session under the same id.
    for state in [&mut west, &mut north] {
        run(state, T + 2, "any", Op::Promise { home: WEST, epoch: 5, holders: [WEST].into() });
    }
    run(&mut north, T + 2, "any", Op::Assume { home: WEST, epoch: 5 });
    run(&mut na, T + 2, "s", set("na", Expiry::Default));
    run(&mut na, T + 3, "s", Op::Destroy);
    copy(&na, &mut north);
    assert!(north.record(&key("s")).is_none());

    let tombstone = na.record(&key("s")).map(|record| (key("s"), Record::clone(&record)));
    let piece = Piece::Held {
        asked: T + 5,
        home: WEST,
        epoch: 5,
        records: Vec::from_iter(tombstone),
        edits: Default::default(),
    };
    let (source, believed) = (Source { region: NA, ..Source::default() }, na.acts());
    let absorbed =
        Box::new(Absorbed { source, as_of: 0, believed, unreconciled: [].into(), piece, receipts: Vec::new() });
    let mut effects = Vec::new();
    west.apply(T + 5, command("any", Op::Absorb { absorbed }), &mut effects);
    assert!(matches!(&effects[..], [effect] if effect.told), "west is not the primary, and streams it all the same");

    let span = Span::all_after(None);
    let mut piece = received(west.copy_page(NORTH, &span, ALL), FeedCursor::default(), span, false);
    if let Piece::Page { asked, .. } = &mut piece {
        *asked = T + 6;
    }
    let (source, believed) = (Source::default(), na.acts());
    let absorbed =
        north.admit(Absorbed { source, as_of: T + 5, believed, unreconciled: [].into(), piece, receipts: Vec::new() });
    run(&mut north, T + 6, "any", Op::Absorb { absorbed: Box::new(absorbed.expect("admitted")) });
    let orphans = Vec::from_iter(late.map(|(key, mine)| Orphaned { key, mine, base: None }));
    let settle = Op::Settle {
        by: WEST,
        home: WEST,
        epoch: 5,
        how: Return::Merge,
        orphans,
        is_contested: false,
        is_unacknowledged: false,
        transactions: Vec::new(),
        receipts: Vec::new(),
    };
    assert!(matches!(run(&mut north, T + 7, "any", settle), Outcome::Settled(_)));
    assert!(!lives(&north, "s") && !lives(&west, "s"));
}

#[test]
fn copies_from_before_go_once_their_home_is_known_to_have_them_and_are_taken_again_when_they_may() {
    let (mut west, mut na) = (State::new(WEST, 1), State::new(NA, 1));
    run(&mut west, T, "s", set("v", Expiry::Default));
    copy(&west, &mut na);
    confine(&mut west, 1, true);
    confine(&mut na, 1, true);
    copy(&west, &mut na);
    assert_eq!(run(&mut na, T + 6, "any", Op::DropStrays { count_max: 9 }), Outcome::Count(0));
    assert_eq!(na.stray_count(), 1, "neither a page nor the order drops it before");
    run(&mut na, T + 6, "any", Op::Swept { known: Collectable { epoch: 1, through: T } });
    let mut effects = Vec::new();
    assert_eq!(na.apply(T + 7, command("any", Op::DropStrays { count_max: 9 }), &mut effects), Outcome::Count(1));
    assert!(effects.is_empty() && na.record_count() == 0, "it has not ended");
    confine(&mut west, 2, false);
    confine(&mut na, 2, false);
    assert!(na.is_partial(NamespaceId(0)) && na.incomplete_regions().eq([(WEST, 0)]));
    copy(&west, &mut na);
    assert!(lives(&na, "s") && !na.is_partial(NamespaceId(0)));
}

#[test]
fn a_session_leaves_only_if_that_is_meant_and_its_old_area_learns_where_it_went() {
    let [mut west, mut north, mut na] = confined();
    run(&mut west, T + 1, "s", set("v", Expiry::Default));
    copy(&west, &mut north);
    assert_eq!(
        run(&mut west, T + 2, "s", Op::Release { to: NA, leaves_area: false }),
        Outcome::Refused(Refusal::Stays)
    );
    run(&mut west, T + 2, "s", Op::Release { to: NA, leaves_area: true });
    commit_moves(&mut west, T + 2);
    copy(&west, &mut na);
    run(&mut na, T + 6, "s", set("written in na", Expiry::Default));
    // West is lost before north has heard of the move, and north asks the others before it takes over.
    run(&mut north, T + 7, "any", Op::Promise { home: WEST, epoch: 5, holders: [WEST].into() });
    let records = sent(na.held_page((WEST, NORTH), 0, &Span::all_after(None), ALL).records);
    assert_eq!(records.iter().map(|(_, record)| record.body_bytes()).collect::<Vec<_>>(), [0]);
    let take = |state: &mut State, records: Vec<(Key, Record)>, epoch| {
        let piece = Piece::Held { asked: T + 7, home: WEST, epoch, records, edits: Default::default() };
        let absorbed = Box::new(Absorbed {
            source: Source::default(),
            as_of: 0,
            believed: [].into(),
            unreconciled: [].into(),
            piece,
            receipts: Vec::new(),
        });
        run(state, T + 8, "any", Op::Absorb { absorbed })
    };
    assert_eq!(take(&mut north, records.clone(), 5), Outcome::Count(1));
    run(&mut north, T + 9, "any", Op::Assume { home: WEST, epoch: 5 });
    assert_eq!(run(&mut north, T + 9, "s", Op::Touch), Outcome::Refused(Refusal::Elsewhere { home: NA }));
    assert_eq!(take(&mut na, records, 0), Outcome::Count(0), "an outline never replaces the session");
}

#[test]
fn a_session_comes_back_by_a_way_of_which_its_old_area_was_not_told() {
    let [mut west, mut north, mut na] = confined();
    run(&mut west, T + 1, "s", set("v", Expiry::Default));
    run(&mut west, T + 2, "s", Op::Release { to: NA, leaves_area: true });
    copy(&west, &mut north);
    copy(&west, &mut na);
    run(&mut na, T + 6, "s", Op::Release { to: WEST, leaves_area: true });
    copy(&na, &mut west);
    // Na is lost while north still points there.
    run(&mut north, T + 7, "any", Op::Promise { home: NA, epoch: 5, holders: [NA].into() });
    copy(&west, &mut north);
    assert_eq!(north.record(&key("s")).map(|record| record.home), Some(WEST));
}

#[test]
fn a_region_that_acts_for_another_area_neither_writes_nor_expires_its_old_copies() {
    let (mut west, mut na) = (State::new(WEST, 1), State::new(NA, 1));
    run(&mut west, T, "s", set("v", Expiry::After { ms: 100 }));
    copy(&west, &mut na);
    confine(&mut na, 1, true);
    run(&mut na, T + 6, "any", Op::Assume { home: WEST, epoch: 5 });
    assert!(na.due(T + 200, 9).is_empty());
    assert_eq!(run(&mut na, T + 7, "s", Op::Touch), Outcome::Refused(Refusal::Elsewhere { home: WEST }));
}

#[test]
fn answers_lose_their_contents_before_an_erasure_if_they_may_be_of_another_area() {
    let named = |sequence, id, op| Command { request: Request { origin: 9, sequence, settled: 1 }, ..command(id, op) };
    let requests = [named(1, "s", Op::GetDelete), named(2, "n", Op::Increment { by: 1 })];
    let repeated = |has_failed_over| {
        let mut west = State::new(WEST, 1);
        run(&mut west, T, "s", set("v", Expiry::Default));
        let ask = |west: &mut State| requests.clone().map(|request| west.apply(T, request, &mut Vec::new()));
        ask(&mut west);
        if has_failed_over {
            run(&mut west, T, "any", Op::Promise { home: NA, epoch: 6, holders: [WEST].into() });
        }
        confine(&mut west, 1, true);
        ask(&mut west)
    };
    assert_eq!(repeated(true), [Outcome::Refused(Refusal::AnswerForgotten), Outcome::Count(1)]);
    assert_eq!(repeated(false), [Outcome::Bytes((*b"v").into()), Outcome::Count(1)]);
}

#[test]
fn an_answer_loses_its_contents_if_its_session_has_left_before_it_was_pinned() {
    let (mut west, request) = (State::new(WEST, 1), Request { origin: 9, sequence: 1, settled: 1 });
    copy(&State::new(NA, 1), &mut west);
    run(&mut west, T + 6, "s", set("v", Expiry::Default));
    let read = Command { request, ..command("s", Op::GetExpire { expiry: Expiry::Never }) };
    west.apply(T + 7, read, &mut Vec::new());
    let is_on_disk = |west: &State| west.remembered(request) == Some(Outcome::Bytes((*b"v").into()));
    run(&mut west, T + 2_000, "s", Op::Release { to: NA, leaves_area: false });
    commit_moves(&mut west, T + 2_001);
    assert!(west.home(&key("s")) == Some(NA) && is_on_disk(&west));
    confine(&mut west, 1, true);
    assert!(!is_on_disk(&west));
}

#[test]
fn a_destroy_that_could_not_ask_ends_the_session_later() {
    let [mut west, _, mut na] = confined();
    run(&mut na, T + 1, "s", set("v", Expiry::Default));
    assert_eq!(run(&mut west, T + 2, "s", Op::Bury), Outcome::Done);
    copy(&west, &mut na);
    assert!(!lives(&na, "s"));
}

#[test]
fn since_format_14_it_also_ends_a_session_that_is_later_than_its_tombstone() {
    for (edition, survives) in [(Edition::Format13, true), (Edition::Format14, false)] {
        let [mut west, _, mut na] = confined();
        west.edition = edition;
        run(&mut west, T + 1, "s", set("first", Expiry::Default));
        run(&mut west, T + 2, "s", Op::Destroy);
        run(&mut na, T + 3, "s", set("second", Expiry::Default));
        assert_eq!(run(&mut west, T + 4, "s", Op::Bury), Outcome::Done);
        copy(&west, &mut na);
        assert_eq!(lives(&na, "s"), survives, "{edition:?}");
    }
}

#[test]
fn a_destroy_reaches_another_area_although_the_id_is_used_again() {
    let [mut west, mut north, mut na] = confined();
    run(&mut na, T + 1, "old", set("na", Expiry::Default));
    for (stamp, op) in [(T + 2, Op::Bury), (T + 4, set("west", Expiry::Default))] {
        for id in ["old", "new", "only west"] {
            run(&mut west, stamp, id, op.clone());
        }
    }
    run(&mut na, T + 3, "new", set("na", Expiry::Default));
    copy(&west, &mut na);
    assert!(!lives(&na, "old") && lives(&na, "new") && na.record_count() == 2);
    // Whoever takes over from west can tell it, too.
    copy(&west, &mut north);
    let held = north.held_page((WEST, NA), 0, &Span::all_after(None), ALL).records;
    assert!(lives(&north, "old") && held.iter().any(|(told, record)| *told == key("old") && !record.is_live(T)));
    run(&mut west, T + 6, "any", Op::Swept { known: Collectable { epoch: 1, through: T + 5 } });
    run(&mut west, 9_000 * T, "any", Op::Touch);
    assert_eq!(west.record_count(), 3, "what was set aside goes like other tombstones");
}

#[test]
fn a_conflict_with_a_region_of_another_area_is_kept_where_it_is_settled() {
    let [mut west, _, mut na] = confined();
    run(&mut na, T + 1, "s", set("na", Expiry::Default));
    run(&mut na, T + 2, "s", Op::Release { to: WEST, leaves_area: true });
    // Na is lost before west has heard of that.
    run(&mut west, T + 3, "any", Op::Assume { home: NA, epoch: 5 });
    run(&mut west, T + 4, "s", set("west", Expiry::Default));
    let mine = (*na.record(&key("s")).expect("it points to west")).clone();
    let orphans = vec![Orphaned { key: key("s"), mine, base: None }];
    run(
        &mut west,
        T + 5,
        "s",
        Op::Settle {
            by: NA,
            home: NA,
            epoch: 1,
            is_contested: false,
            is_unacknowledged: false,
            how: Return::Merge,
            orphans,
            transactions: Vec::new(),
            receipts: Vec::new(),
        },
    );
    assert_eq!((west.conflicts(None, 9).len(), west.stray_count()), (1, 0));
    assert!(copy(&west, &mut na).iter().all(|told| told.namespace() != JOURNAL));
}

#[test]
fn users_are_revoked_under_pseudonyms_and_earlier_revocations_hold() {
    let (mut state, namespace) = (State::new(WEST, 1), NamespaceId(0));
    let login = |state: &mut State, id, revocation_epoch| {
        let owner = Some(Box::new(Owner { user: (*b"alice").into(), revocation_epoch, ..Owner::default() }));
        let (value, expiry, condition) = ((*b"v").into(), Expiry::Default, Default::default());
        run(state, T, id, Op::Set { value, expiry, condition, get: false, owner })
    };
    let revoke = |state: &mut State, user: &[u8], revocation: &Revocation| {
        let known = vec![UserRevocation { namespace, user: user.into(), revocation: revocation.clone() }];
        run(state, T, "any", Op::LearnRevocations { known, count_max: 9 })
    };
    let once = Revocation::default().revoked_by(NA, T);
    revoke(&mut state, b"alice", &once);
    let pseudonym = confined()[2].residency().revoked_as(namespace, b"alice").into_owned();
    assert_eq!(revoke(&mut state, &pseudonym, &once), Outcome::Refused(Refusal::Unprepared));
    confine(&mut state, 1, true);
    assert!(state.meta().revocations[&namespace].keys().all(|user| is_pseudonym(user)));
    assert_eq!(login(&mut state, "late", 0), Outcome::Refused(Refusal::Revoked { epoch: 1 }));
    assert_eq!(login(&mut state, "s", 1), Outcome::Done);
    assert_eq!(revoke(&mut state, &pseudonym, &once.revoked_by(NA, T)), Outcome::Count(1));
}

#[test]
fn only_a_new_request_that_changes_nothing_is_answered_without_the_log() {
    let [mut west, ..] = confined();
    let op = Op::Set {
        value: [1].into(),
        expiry: Expiry::Default,
        condition: Condition::IfPresent,
        get: false,
        owner: None,
    };
    let update = Command { request: Request { origin: 7, sequence: 1, settled: 0 }, ..command("s", op.clone()) };
    assert_eq!(west.outcome_of_miss(&update), Some(Outcome::Nothing));
    assert_eq!(west.outcome_of_miss(&command("s", set("v", Expiry::Default))), None, "it creates a session");
    assert_eq!(west.outcome_of_miss(&command("s", Op::Adopt { mode_version: 1 })), None, "it changes the shard");
    west.apply(T, update.clone(), &mut Vec::new());
    assert_eq!(west.outcome_of_miss(&update), None, "a retry gets its first answer");
    run(&mut west, T, "s", set("v", Expiry::Default));
    assert_eq!(west.outcome_of_miss(&command("s", op)), None, "the session exists");
}

#[test]
fn an_id_that_ended_in_another_area_begins_after_its_tombstone_where_that_has_moved() {
    let [mut west, mut north, mut na] = confined();
    // The clock of na is ahead.
    run(&mut na, T + 900, "s", set("na", Expiry::Default));
    let reuse = Command::internal(key("s"), set("west", Expiry::Default));
    assert!(na.reused_ids(&reuse, T + 900).is_empty());
    assert_eq!(run(&mut na, T + 900, "s", Op::MoveTombstone { to: WEST }), Outcome::Refused(Refusal::Exists));
    run(&mut na, T + 901, "s", Op::Destroy);
    assert_eq!(na.reused_ids(&reuse, T + 901), [&key("s"); 1]);
    assert_eq!(run(&mut na, T + 901, "s", Op::MoveTombstone { to: WEST }), Outcome::Done);
    assert_eq!(
        run(&mut na, T + 902, "s", set("na", Expiry::Default)),
        Outcome::Refused(Refusal::Elsewhere { home: WEST })
    );
    assert!(na.is_tombstone_in_transit(&key("s")));

    copy(&na, &mut west);
    assert!(west.is_tombstone_reserved(&key("s"), T + 902) && !west.is_tombstone_reserved(&key("s"), T + 9_000));
    assert_eq!(run(&mut west, T + 6, "s", reuse.op), Outcome::Done);
    copy(&west, &mut north);
    copy(&na, &mut north);
    copy(&west, &mut na);
    assert!(lives(&west, "s") && lives(&north, "s") && !lives(&na, "s"));
}

#[test]
fn a_tombstone_stays_while_its_delete_may_be_retried() {
    let [_, _, mut na] = confined();
    run(&mut na, T + 1, "s", set("na", Expiry::Default));
    let request = crate::Request { origin: 7, sequence: 1, settled: 1 };
    na.apply(T + 2, Command { request, ..Command::internal(key("s"), Op::Destroy) }, &mut Vec::new());
    assert_eq!(run(&mut na, T + 3, "s", Op::MoveTombstone { to: WEST }), Outcome::Refused(Refusal::Busy));
}

#[test]
fn a_touch_by_a_primary_whose_clock_is_behind_leaves_its_replicas_equal() {
    let [mut west, mut north, _] = confined();
    run(&mut west, T + 900, "s", set("v", Expiry::After { ms: 3_600_000 }));
    copy(&west, &mut north);
    run(&mut north, T + 6, "any", Op::Assume { home: WEST, epoch: 5 });
    assert!(matches!(run(&mut north, T + 7, "s", Op::Touch), Outcome::Written { .. }));
    assert_eq!(north.record(&key("s")).map(|record| record.written), Some(T + 900));
}

#[test]
fn an_area_that_is_pinned_before_it_hears_of_a_reused_id_learns_its_new_home() {
    let [mut west, mut na] = [WEST, NA].map(|region| State::new(region, 1));
    run(&mut west, T, "s", set("west", Expiry::Default));
    copy(&west, &mut na);
    na.edition = Edition::Format14;
    run(&mut na, T + 1, "any", Op::Assume { home: WEST, epoch: 5 });
    let mut sent = super::rights::does(&mut na, T + 2, "s", Op::Destroy);
    sent.extend(super::rights::does(&mut na, T + 3, "s", set("na", Expiry::Default)));
    confine(&mut na, 1, true);
    let last = sent.iter().rfind(|effect| na.tells(NORTH, &effect.key, &effect.record)).expect("a tombstone");
    assert!(last.record.home == NA && last.record.version > sent[0].record.version);
}
