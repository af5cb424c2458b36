//! Unreconciled writes survive whatever replaces them, and no record has to be refused for their sake.

use super::{
    rights::{AP, EU, NA, changes, copy, does, fenced, held, parted_acting, promise, tell, together},
    *,
};
use crate::{
    Owner, Version,
    change_feed::FeedBounds,
    query::RevocationsOf,
    reconciliation::Orphaned,
    samples::conflicts,
    state::{Conflict, JOURNAL, Revocation, UserRevocation},
    tombstones::Return,
};

use std::sync::Arc;

/// NA has written "late" to these sessions after it was fenced, and has promised since. EU is the primary, and has written
/// to them and moved them to its own home region. Returns NA, EU and EU's changes.
fn moved_on(ids: &[&str]) -> (State, State, Vec<Effect>) {
    let (mut na, mut eu, ..) = parted_acting();
    let mut effects = Vec::new();
    for id in ids {
        let created = does(&mut na, T + 4, id, set("late", Expiry::Default));
        let base = Record { version: Default::default(), ..(*created[0].record).clone() };
        tell(
            &mut eu,
            NA,
            [].into(),
            Piece::Held { asked: T + 4, home: NA, epoch: 5, records: vec![(key(id), base)], edits: Default::default() },
        );
        does(&mut eu, T + 5, id, set("eu", Expiry::Default));
        does(&mut eu, T + 5, id, Op::Release { to: EU, leaves_area: false });
        effects.extend(commit_moves(&mut eu, T + 5));
    }
    run(&mut na, T + 6, "any", promise(NA, 5));
    copy(&State::new(EU, 2), &mut na, false);
    (na, eu, effects)
}

/// Logs a piece from EU in a shard whose writes for NA from `since` on are not reconciled.
fn tell_unreconciled(state: &mut State, since: u64, piece: Piece) -> Outcome {
    let (source, unreconciled) = (Source { region: EU, ..Source::default() }, [(NA, since)].into());
    let absorbed =
        Box::new(Absorbed { source, as_of: T, believed: [(EU, 2)].into(), unreconciled, piece, receipts: Vec::new() });
    run(state, T + 7, "any", Op::Absorb { absorbed })
}

fn unreconciled(state: &State, bounds: FeedBounds) -> Vec<Orphaned> {
    let (mut after, mut all) = (None, Vec::new());
    loop {
        let page = state.unsettled_page((NA, 5), T + 4, &Span::all_after(after), bounds);
        all.extend(page.records.into_iter().map(|(key, mine)| Orphaned { key, mine: (*mine).clone(), base: None }));
        let Some(until) = page.until else { return all };
        after = Some(until);
    }
}

fn losers(state: &State) -> Vec<Vec<u8>> {
    let value = |conflict: Conflict| conflict.mine.fields.and_then(|fields| fields.get(b"").map(<[u8]>::to_vec));
    conflicts(state).into_iter().filter_map(value).collect()
}

fn settle(epoch: u32, is_contested: bool, orphans: Vec<Orphaned>) -> Op {
    Op::Settle {
        by: NA,
        home: NA,
        epoch,
        how: Return::Merge,
        orphans,
        is_contested,
        is_unacknowledged: false,
        transactions: Vec::new(),
        receipts: Vec::new(),
    }
}

#[test]
fn a_replaced_write_is_reconciled_from_the_outbox() {
    let (mut na, mut eu, effects) = moved_on(&["a"]);
    assert_eq!(tell_unreconciled(&mut na, T + 4, changes(0, &effects)), Outcome::Count(1));
    assert_eq!(value(&na, T + 7, "a").as_deref(), Some("eu"));

    let mut na = restored(&na);
    run(&mut eu, T + 8, "any", settle(5, false, unreconciled(&na, ALL)));
    assert_eq!(losers(&eu), [b"late"]);
    run(&mut na, T + 9, "any", Op::CaughtUp { home: NA, epoch: 5 });
    assert_eq!(na.meta().outbox, [].into());
}

#[test]
fn a_write_before_the_recovery_point_is_not_kept() {
    let (mut na, _, effects) = moved_on(&["a"]);
    tell_unreconciled(&mut na, T + 5, changes(0, &effects));
    assert_eq!(na.meta().outbox, [].into());
}

#[test]
fn small_pages_list_each_write_once() {
    let (mut na, _, effects) = moved_on(&["a", "b", "c", "d", "e", "f", "g"]);
    let before = unreconciled(&na, ALL);
    tell_unreconciled(&mut na, T + 4, changes(0, &effects[..5]));
    for entries_max in 1..5 {
        let mut listed = unreconciled(&na, FeedBounds { entries_max, ..ALL });
        listed.sort_by(|one, other| one.key.cmp(&other.key));
        assert_eq!(listed, before, "pages of {entries_max}");
    }
}

#[test]
fn a_region_that_takes_over_logs_its_outbox_as_conflicts() {
    let (mut na, _, effects) = moved_on(&["a"]);
    tell_unreconciled(&mut na, T + 4, changes(0, &effects));
    run(&mut na, T + 8, "any", Op::Assume { home: NA, epoch: 5 });
    assert_eq!((losers(&na), na.meta().outbox), (vec![b"late".to_vec()], [].into()));
}

#[test]
fn a_successor_logs_the_loser_of_a_race_between_two_lost_regions() {
    for (order, takes_over) in [([0, 1], true), ([1, 0], true), ([0, 1], false)] {
        let [mut na, mut eu, mut ap] = together();
        does(&mut na, T + 1, "a", set("earlier", Expiry::Default));
        does(&mut ap, T + 2, "a", set("later", Expiry::Default));
        let lost = [(&na, NA, 5), (&ap, AP, 6)];
        for (_, home, epoch) in lost {
            run(&mut eu, T + 3, "any", promise(home, epoch));
        }
        for (state, home, epoch) in order.map(|number: usize| lost[number]) {
            tell(&mut eu, home, [].into(), held(state, home, epoch, T + 1));
        }
        let end = if takes_over { Op::Assume { home: NA, epoch: 5 } } else { Op::CaughtUp { home: NA, epoch: 5 } };
        run(&mut eu, T + 4, "any", end);
        assert_eq!(value(&eu, T + 4, "a").as_deref(), Some("later"));
        assert_eq!(losers(&eu), Vec::from_iter(takes_over.then_some(b"earlier")), "{order:?}");
        assert_eq!(eu.meta().outbox, [].into());
    }
}

#[test]
fn the_conflict_about_a_session_that_had_left_is_replicated() {
    let (mut na, _, effects) = moved_on(&["a"]);
    run(&mut na, T + 6, "any", Op::Assume { home: NA, epoch: 5 });
    does(&mut na, T + 6, "a", Op::Release { to: AP, leaves_area: false });
    commit_moves(&mut na, T + 6);
    run(&mut na, T + 6, "any", promise(NA, 7));
    let mut later = effects[0].clone();
    later.record =
        Arc::new(Record { version: Version { epoch: 7, ..later.record.version }, ..(*later.record).clone() }).into();
    tell_unreconciled(&mut na, T + 4, changes(0, &[later]));
    let sent = does(&mut na, T + 8, "any", Op::Assume { home: NA, epoch: 7 });
    assert_eq!(Vec::from_iter(sent.iter().map(|effect| (effect.key.namespace(), effect.record.home))), [(JOURNAL, NA)]);
}

/// Otherwise its confirmation would count for `ack = geo` and for moves.
#[test]
fn a_fenced_primary_is_refused_even_if_its_record_changes_nothing() {
    let (mut na, mut eu, ..) = parted_acting();
    let late = does(&mut na, T + 4, "s", set("late", Expiry::Default));
    does(&mut eu, T + 5, "s", set("eu", Expiry::Default));
    let next = eu.progress(Source { region: NA, ..Source::default() }).cursor.expect("it follows").index as usize;
    assert_eq!(tell(&mut eu, NA, na.acts(), changes(next, &late)), fenced(NA, 5));
    assert_eq!(tell(&mut eu, NA, [(NA, 5)].into(), changes(next, &late)), Outcome::Count(0), "NA has reconciled");
}

#[test]
fn a_move_that_a_fenced_region_began_is_void_and_its_value_is_kept() {
    let (mut na, mut eu, ..) = parted_acting();
    does(&mut na, T + 4, "s", set("late", Expiry::Default));
    does(&mut na, T + 4, "s", Op::Release { to: AP, leaves_area: false });
    run(&mut eu, T + 5, "any", settle(5, false, unreconciled(&na, ALL)));
    assert_eq!((value(&eu, T + 5, "s").as_deref(), eu.pending_moves().count()), (Some("late"), 0));

    run(&mut na, T + 6, "any", promise(NA, 5));
    tell(&mut na, EU, [].into(), held(&eu, NA, 5, 0));
    assert_eq!(record(&na, "s"), record(&eu, "s"));
}

#[test]
fn the_writes_of_two_former_primaries_conflict_in_either_order() {
    for home_is_first in [true, false] {
        let (mut na, mut eu, mut ap, _) = parted_acting();
        let orphan =
            |effects: Vec<Effect>| vec![Orphaned { key: key("s"), mine: (*effects[0].record).clone(), base: None }];
        let mut orphans = [
            (2, orphan(does(&mut na, T + 4, "s", set("na", Expiry::Default)))),
            (6, orphan(does(&mut eu, T + 5, "s", set("eu", Expiry::Default)))),
        ];
        run(&mut ap, T + 6, "any", promise(NA, 7));
        run(&mut ap, T + 6, "any", Op::Assume { home: NA, epoch: 7 });
        orphans.rotate_left(usize::from(!home_is_first));
        for ((since, orphans), is_contested) in orphans.into_iter().zip([true, false]) {
            run(&mut ap, T + 7, "any", settle(since, is_contested, orphans));
        }
        let (current, lost) = if home_is_first { ("na", b"eu") } else { ("eu", b"na") };
        assert_eq!((value(&ap, T + 7, "s").as_deref(), losers(&ap)), (Some(current), vec![lost.to_vec()]));
    }
}

#[test]
fn a_clear_covers_sessions_that_a_lost_region_had_not_replicated() {
    let (mut na, mut eu, ..) = parted_acting();
    does(&mut na, T + 4, "before", set("v", Expiry::Default));
    run(&mut eu, T + 5, "any", Op::Clear { namespace: NAMESPACE, before: T + 6, count_max: 9, homes: Vec::new() });
    does(&mut na, T + 7, "after", set("v", Expiry::Default));
    let mut eu = restored(&eu);
    run(&mut eu, T + 8, "any", settle(5, false, unreconciled(&na, ALL)));
    assert_eq!(["before", "after"].map(|id| value(&eu, T + 8, id).is_some()), [false, true]);
}

#[test]
fn a_clear_covers_sessions_that_the_next_successor_gets_while_it_catches_up() {
    let (mut na, _, mut ap, _) = parted_acting();
    does(&mut na, T + 4, "before", set("v", Expiry::Default));
    run(&mut ap, T + 5, "any", Op::Clear { namespace: NAMESPACE, before: T + 6, count_max: 9, homes: Vec::new() });
    [&mut na, &mut ap].into_iter().for_each(|state| drop(run(state, T + 7, "any", promise(NA, 7))));
    tell(&mut ap, NA, [].into(), held(&na, NA, 7, T + 4));
    let mut ap = restored(&ap);
    assert!(value(&ap, T + 7, "before").is_some(), "only a primary destroys sessions");
    run(&mut ap, T + 8, "any", Op::Assume { home: NA, epoch: 7 });
    assert_eq!(value(&ap, T + 8, "before"), None);
}

#[test]
fn a_witness_confirms_a_clear_only_after_it_has_promised() {
    let (_, _, mut ap, _) = parted_acting();
    let check = Op::Clear { namespace: NAMESPACE, before: T + 6, count_max: 0, homes: vec![(NA, 7)] };
    assert_eq!(run(&mut ap, T + 5, "any", check.clone()), Outcome::Nothing);
    run(&mut ap, T + 5, "any", promise(NA, 7));
    assert_eq!(run(&mut ap, T + 5, "any", check), Outcome::Count(0));
}

#[test]
fn writes_of_an_erased_user_stay_out_of_the_outbox_and_the_conflict_log() {
    let revocation = Revocation { erased_at: T, ..Revocation::default().revoked_by(NA, T) };
    let known = vec![UserRevocation { namespace: key("a").namespace(), user: (*b"ann").into(), revocation }];
    let erase =
        |state: &mut State| run(state, T + 7, "any", Op::LearnRevocations { known: known.clone(), count_max: 9 });
    for is_erased_first in [false, true] {
        let (na, mut eu, effects) = moved_on(&["a", "b"]);
        let owner =
            |of: &Key| (*of == key("a")).then(|| Box::new(Owner { user: (*b"ann").into(), ..Owner::default() }));
        let records = na
            .records(None)
            .map(|(key, record)| (key.clone(), Record { owner: owner(&key), ..Record::clone(&record) }));
        let mut na = State::restore(na.meta(), records);
        let late_writes = unreconciled(&na, ALL);
        if is_erased_first {
            erase(&mut na);
            assert!(na.erasures(true).has_sessions);
        }
        tell_unreconciled(&mut na, T + 4, changes(0, &effects));
        if !is_erased_first {
            erase(&mut na);
        }
        assert_eq!(Vec::from_iter(na.meta().outbox[&NA].keys()), [&key("b")]);

        erase(&mut eu);
        run(&mut eu, T + 8, "any", settle(5, false, late_writes));
        assert_eq!(Vec::from_iter(conflicts(&eu).into_iter().map(|conflict| conflict.key)), [key("b")]);
        let may_forget =
            |days: u64| restored(&eu).revocation_page(T + days * 86_400_000, &RevocationsOf::Digests).is_due;
        assert_eq!([399, 400].map(may_forget), [false, true]);
    }
}
