//! Writes of a region that others do not know: nothing replaces them before they are settled, and they are settled
//! once. Format 11 protected them by refusing batches; `outbox` has the tests of later formats.

use super::{
    rights::{
        AP, EU, NA, changes, copy, does, fenced, held, in_format_11, parted, parted_acting, promise, tell, together,
    },
    *,
};
use crate::{
    reconciliation::{Orphaned, Tally},
    samples::{conflicts, orphaned},
    state::{Edition, JOURNAL},
    tombstones::Return,
};
use std::collections::BTreeSet;

#[test]
fn what_is_to_be_settled_yet_gives_way_to_nobody_to_whom_others_have_given_the_session() {
    let (mut na, mut eu, mut ap, _) = in_format_11(parted());
    run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
    let told = does(&mut eu, T + 6, "s", Op::Release { to: AP, leaves_area: false });
    copy(&State::new(EU, 2), &mut ap, false);
    assert_eq!(tell(&mut ap, EU, eu.acts(), changes(0, &told)), Outcome::Count(1));
    let written = does(&mut ap, T + 7, "s", set("ap", Expiry::Default));
    copy(&State::new(AP, 3), &mut na, false);
    let mine = records(&na);
    for promised in [1, 5] {
        assert_eq!(tell(&mut na, AP, ap.acts(), changes(0, &written)), fenced(NA, promised), "nothing is settled");
        assert_eq!(records(&na), mine);
        run(&mut na, T + 8, "any", promise(NA, 5));
    }
    assert_eq!(tell(&mut na, EU, HomeEpochs::new(), held(&eu, NA, 5, T + 6)), Outcome::Count(1), "it is settled");
    assert_eq!(tell(&mut na, AP, ap.acts(), changes(0, &written)), Outcome::Count(1));
    assert_eq!(value(&na, T + 9, "s"), Some("ap".to_owned()));
}

#[test]
fn what_is_to_be_settled_yet_gives_way_to_no_other_session_under_its_id() {
    for ends in [false, true] {
        let (mut na, mut eu, ..) = in_format_11(parted());
        run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
        does(&mut eu, T + 6, "s", Op::Destroy);
        let another = does(&mut eu, T + 7, "s", set("another", Expiry::Default));
        assert_eq!(another[0].record.home, EU);
        does(&mut na, T + 6, "s", if ends { Op::Destroy } else { set("alone", Expiry::Default) });
        run(&mut na, T + 8, "any", promise(NA, 5));
        let mine = records(&na);
        copy(&State::new(EU, 2), &mut na, false);
        // A region accepts no other region for its own home region before its writes are settled.
        assert_eq!(tell(&mut na, EU, HomeEpochs::from([(EU, 2)]), changes(0, &another)), fenced(NA, 5));
        assert_eq!(records(&na), mine, "it is there to be settled");
        assert_eq!(tell(&mut na, EU, eu.acts(), changes(0, &another)), Outcome::Count(1), "it is settled");
        assert_eq!(value(&na, T + 9, "s"), Some("another".to_owned()));
    }
}

/// The second region wrote for the first one's home region and was lost. The third region acts next without knowing
/// of these writes, ends the session by `end`, and creates another one under its id.
fn outlived(end: Op) -> (State, State, Vec<Effect>) {
    let (_, mut eu, mut ap, _) = in_format_11(parted_acting());
    does(&mut eu, T + 4, "s", set("alone", Expiry::Default));
    run(&mut ap, T + 5, "any", promise(NA, 7));
    run(&mut ap, T + 5, "any", Op::Assume { home: NA, epoch: 7 });
    does(&mut ap, T + 6, "s", end);
    let another = does(&mut ap, T + 7, "s", set("another", Expiry::Default));
    assert_eq!(another[0].record.home, AP);
    run(&mut eu, T + 8, "any", Op::Promise { home: NA, epoch: 7, holders: BTreeSet::new() });
    copy(&State::new(AP, 3), &mut eu, false);
    (eu, ap, another)
}

#[test]
fn what_was_written_for_another_home_gives_way_to_no_other_session_before_it_is_settled() {
    for end in [Op::Destroy, Op::Release { to: AP, leaves_area: false }] {
        let (mut eu, ap, another) = outlived(end);
        let mine = records(&eu);
        assert_eq!(tell(&mut eu, AP, HomeEpochs::from([(AP, 3)]), changes(0, &another)), fenced(NA, 7));
        assert_eq!(records(&eu), mine, "it is there to be settled");
        assert_eq!(tell(&mut eu, AP, ap.acts(), changes(0, &another)), Outcome::Count(1), "it is settled");
        assert_eq!(value(&eu, T + 9, "s"), Some("another".to_owned()));
    }
}

#[test]
fn what_was_written_for_another_home_gives_way_to_no_region_that_acted_next_and_has_stopped() {
    let (_, mut eu, mut ap, _) = parted_acting();
    does(&mut eu, T + 4, "s", set("alone", Expiry::Default));
    run(&mut ap, T + 5, "any", promise(NA, 7));
    run(&mut ap, T + 5, "any", Op::Assume { home: NA, epoch: 7 });
    let later = does(&mut ap, T + 6, "s", set("later", Expiry::Default));
    // A failback has begun, of which the second region has not heard yet.
    run(&mut ap, T + 7, "any", promise(NA, 8));
    run(&mut eu, T + 8, "any", Op::Promise { home: NA, epoch: 7, holders: BTreeSet::new() });
    copy(&State::new(AP, 3), &mut eu, false);
    assert_eq!(tell(&mut eu, AP, ap.acts(), changes(0, &later)), fenced(NA, 7));
    eu.follow(Edition::Format10);
    assert_eq!(tell(&mut eu, AP, ap.acts(), changes(0, &later)), Outcome::Count(1), "as it was logged then");
}

#[test]
fn a_region_that_has_missed_a_whole_handover_knows_that_it_acted() {
    for (edition, knows) in [(Edition::Format11, true), (Edition::Format10, false)] {
        let (_, mut eu, ..) = parted_acting();
        eu.follow(edition);
        // The third region has taken over from it under epoch 7, and gives the right back now.
        run(&mut eu, T + 8, "any", Op::Promise { home: NA, epoch: 8, holders: [AP].into() });
        assert_eq!(eu.may_have_acted(NA), knows, "{edition:?}");
    }
}

#[test]
fn what_nobody_has_to_settle_any_more_gives_way_although_it_may_have_been_written_here() {
    let (mut eu, _, another) = outlived(Op::Destroy);
    run(&mut eu, T + 8, "any", Op::CaughtUp { home: NA, epoch: 7 });
    assert_eq!(tell(&mut eu, AP, HomeEpochs::from([(AP, 3)]), changes(0, &another)), Outcome::Count(1));
}

#[test]
fn who_has_not_heard_that_others_act_is_not_told_by_a_third_one_what_they_wrote() {
    let (mut na, mut eu, mut ap, _) = in_format_11(parted());
    does(&mut na, T + 4, "s", set("alone", Expiry::Default));
    run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
    // AP receives EU's write and passes it on: a source sends records in their current state, whichever region wrote
    // them.
    let told = does(&mut eu, T + 6, "s", set("eu", Expiry::Default));
    assert_eq!(tell(&mut ap, EU, HomeEpochs::new(), held(&eu, NA, 5, T + 6)), Outcome::Count(1));
    copy(&State::new(AP, 3), &mut na, false);
    let mine = records(&na);
    assert_eq!(tell(&mut na, AP, ap.acts(), changes(0, &told)), fenced(NA, 1));
    assert_eq!(records(&na), mine, "it is there to be settled");
    // A region's own writes that come back to it change nothing.
    let own = does(&mut na, T + 7, "s", set("again", Expiry::Default));
    assert_eq!(tell(&mut na, AP, ap.acts(), changes(0, &own)), Outcome::Count(0));
}

#[test]
fn what_a_region_wrote_is_settled_once_somebody_acts_however_often_it_asked_before() {
    let (mut na, mut eu, ..) = parted();
    does(&mut na, T + 6, "s", set("alone", Expiry::Default));
    let orphan = Orphaned { key: key("s"), mine: (*na.record(&key("s")).expect("it lives")).clone(), base: None };
    let mut settle = |stamp| {
        let request = Request { origin: 9, sequence: 1, settled: 0 };
        let op = Op::Settle {
            by: NA,
            home: NA,
            epoch: 2,
            is_contested: false,
            is_unacknowledged: false,
            how: Return::Merge,
            orphans: vec![orphan.clone()],
            transactions: Vec::new(),
            receipts: Vec::new(),
        };
        let outcome = apply(&mut eu, stamp, Command { request, ..command("s", op) });
        run(&mut eu, stamp, "any", Op::Assume { home: NA, epoch: 5 });
        outcome
    };
    assert_eq!(settle(T + 7), fenced(NA, 5), "nobody acts yet");
    let settled = settle(T + 8);
    assert!(matches!(settled, Outcome::Settled(tally) if tally.total() == 1), "{settled:?}");
    assert_eq!(settle(T + 9), settled, "and counted once");
}

/// The first region gives its session to the third one, which writes to it. The second one hears of neither.
fn taken_in_beyond_the_cut() -> (State, State, Vec<Effect>) {
    let [na, eu, ap] = together();
    let (mut na, eu, mut ap, _) = in_format_11((na, eu, ap, Vec::new()));
    let told = does(&mut na, T + 5, "s", Op::Release { to: AP, leaves_area: false });
    assert_eq!(tell(&mut ap, NA, na.acts(), changes(0, &told)), Outcome::Count(1));
    let written = does(&mut ap, T + 6, "s", set("ap", Expiry::Default));
    (eu, ap, written)
}

#[test]
fn a_session_that_was_taken_in_beyond_the_cut_is_settled_by_the_heir() {
    for heir_writes in [false, true] {
        let (mut eu, mut ap, written) = taken_in_beyond_the_cut();
        assert_eq!(written[0].record.home, AP);
        // No region that answered had received this write.
        run(&mut eu, T + 9, "any", promise(NA, 5));
        run(&mut eu, T + 9, "any", Op::Assume { home: NA, epoch: 5 });
        if heir_writes {
            does(&mut eu, T + 10, "s", set("eu", Expiry::Default));
        }
        run(&mut ap, T + 9, "any", promise(NA, 5));
        let orphans = orphaned(ap.held_page((NA, RegionId(9)), T + 5, &Span::all_after(None), ALL).records);
        assert_eq!(orphans.len(), 1);
        let (tally, effects) = settles(&mut eu, T + 11, NA, orphans);
        assert_eq!((tally.fast_forwarded, tally.journaled), if heir_writes { (0, 1) } else { (1, 0) });
        copy(&State::new(EU, 2), &mut ap, false);
        if heir_writes {
            copy(&eu, &mut ap, false);
        } else {
            assert!(effects.iter().all(|effect| effect.told));
            assert_eq!(tell(&mut ap, EU, eu.acts(), changes(0, &effects)), Outcome::Count(0), "it has it");
        }
        let orders = |state: &State| state.orders(&key("s"), &state.record(&key("s")).expect("it lives"));
        assert_eq!((orders(&eu), orders(&ap)), (heir_writes, !heir_writes));
        let last = if heir_writes { "eu" } else { "ap" };
        assert_eq!([&eu, &ap].map(|state| value(state, T + 12, "s")), [Some(last.to_owned()), Some(last.to_owned())]);
    }
}

/// What `state` wrote for `home` before others came to act for it under `epoch`, as it is sent to them.
fn orphans(state: &State, home: RegionId, epoch: u32, since: u64) -> Vec<Orphaned> {
    orphaned(state.unsettled_page((home, epoch), since, &Span::all_after(None), ALL).records)
}

fn settles(heir: &mut State, stamp: u64, home: RegionId, orphans: Vec<Orphaned>) -> (Tally, Vec<Effect>) {
    let op = Op::Settle {
        by: NA,
        home,
        epoch: 5,
        is_contested: false,
        is_unacknowledged: false,
        how: Return::Merge,
        orphans,
        transactions: Vec::new(),
        receipts: Vec::new(),
    };
    let (Outcome::Settled(tally), effects) = run_with_effects(heir, stamp, "s", op) else { panic!("it acts") };
    (tally, effects)
}

/// The values that lost, by the journal of this region.
fn lost(state: &State) -> Vec<String> {
    let losers = conflicts(state).into_iter().map(|conflict| {
        let (mine, theirs) = (conflict.is_mine_kept(), conflict.theirs.clone());
        let loser = if mine { theirs.expect("it lost") } else { conflict.mine };
        String::from_utf8_lossy(loser.fields.expect("written down").get(b"").unwrap_or_default()).into_owned()
    });
    losers.collect()
}

#[test]
fn what_was_written_before_a_session_was_given_away_beyond_the_cut_is_settled_too() {
    for (to, heir_writes) in [(AP, false), (AP, true), (EU, false), (EU, true)] {
        let (mut na, mut eu, mut ap, _) = in_format_11(parted());
        run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
        does(&mut na, T + 6, "s", set("alone", Expiry::Default));
        does(&mut na, T + 7, "s", Op::Release { to, leaves_area: false });
        if heir_writes {
            does(&mut eu, T + 8, "s", set("since", Expiry::Default));
        }
        run(&mut na, T + 9, "any", Op::Promise { home: NA, epoch: 5, holders: BTreeSet::new() });
        let mut na = restored(&na);
        let left = orphans(&na, NA, 5, T + 5);
        assert_eq!(left.iter().map(|orphan| &orphan.key).collect::<Vec<_>>(), [&key("s")]);
        let (tally, told) = settles(&mut eu, T + 10, NA, left);
        let expected = if heir_writes { (0, 1, 1) } else { (1, 0, 1) };
        assert_eq!((tally.fast_forwarded, tally.journaled, tally.total()), expected);
        assert_eq!(lost(&eu), if heir_writes { vec!["alone"] } else { Vec::new() });

        // The others hear of it from who acts, and the region that returned copies it.
        let (ours, theirs) = (held(&eu, NA, 5, T), held(&eu, NA, 5, T + 5));
        assert!(heir_writes || told.iter().all(|effect| effect.told));
        tell(&mut ap, EU, HomeEpochs::new(), ours);
        tell(&mut na, EU, HomeEpochs::new(), theirs);
        run(&mut na, T + 11, "any", Op::CaughtUp { home: NA, epoch: 5 });
        let last = Some(if heir_writes { "since" } else { "alone" }.to_owned());
        assert_eq!([&na, &eu, &ap].map(|state| value(state, T + 12, "s")), [last.clone(), last.clone(), last]);
        let orderers =
            [&na, &eu, &ap].map(|state| state.orders(&key("s"), &state.record(&key("s")).expect("it lives")));
        assert_eq!(orderers, [false, heir_writes || to == EU, !heir_writes && to == AP]);
        assert!(na.meta().given.is_empty(), "everything is known");
        assert!(orphans(&na, NA, 5, T + 5).is_empty(), "what others wrote is not settled once more");
    }
}

#[test]
fn what_was_given_away_is_not_replaced_before_it_is_settled() {
    let (mut na, mut eu, mut ap, _) = in_format_11(parted());
    does(&mut na, T + 6, "s", set("alone", Expiry::Default));
    does(&mut na, T + 7, "s", Op::Release { to: AP, leaves_area: false });
    // Whoever acts gives the session away, too, and the new home region writes to it.
    run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
    let told = does(&mut eu, T + 8, "s", Op::Release { to: AP, leaves_area: false });
    copy(&State::new(EU, 2), &mut ap, false);
    assert_eq!(tell(&mut ap, EU, eu.acts(), changes(0, &told)), Outcome::Count(1));
    let written = does(&mut ap, T + 9, "s", set("ap", Expiry::Default));
    run(&mut na, T + 9, "any", Op::Promise { home: NA, epoch: 5, holders: BTreeSet::new() });
    copy(&State::new(AP, 3), &mut na, false);
    assert_eq!(tell(&mut na, AP, ap.acts(), changes(0, &written)), fenced(NA, 5));
    let (tally, _) = settles(&mut eu, T + 10, NA, orphans(&na, NA, 5, T + 5));
    assert_eq!((tally.journaled, tally.total(), lost(&eu)), (1, 1, vec!["alone".to_owned()]));
    run(&mut na, T + 11, "any", Op::CaughtUp { home: NA, epoch: 5 });
    assert_eq!(tell(&mut na, AP, ap.acts(), changes(0, &written)), Outcome::Count(1));
    assert_eq!(value(&na, T + 12, "s"), Some("ap".to_owned()));
}

#[test]
fn what_a_fenced_region_gave_away_answers_no_read_before_it_has_caught_up() {
    use crate::replica_reads::{ReplicaStatus, replica_status};
    let (mut na, ..) = in_format_11(parted());
    does(&mut na, T + 7, "s", Op::Release { to: AP, leaves_area: false });
    let status = |na: &State| replica_status(na, &key("s"), None, T + 9);
    assert_eq!(status(&na), ReplicaStatus::Usable(AP));
    run(&mut na, T + 8, "any", promise(NA, 5));
    assert_eq!(status(&na), ReplicaStatus::Stale);
    run(&mut na, T + 9, "any", Op::CaughtUp { home: NA, epoch: 5 });
    assert_eq!(status(&na), ReplicaStatus::Usable(AP));
}

#[test]
fn a_region_that_goes_on_writing_to_what_it_was_given_keeps_no_other_waiting() {
    let (mut na, _, mut ap, _) = in_format_11(parted());
    // The move then has the epoch under which the new home region writes.
    run(&mut na, T + 5, "any", Op::Promise { home: AP, epoch: 3, holders: BTreeSet::new() });
    run(&mut na, T + 5, "any", Op::CaughtUp { home: AP, epoch: 3 });
    let told = does(&mut na, T + 6, "t", Op::Release { to: AP, leaves_area: false });
    let mut late = State::new(AP, 3);
    copy(&State::new(NA, 1), &mut late, false);
    assert_eq!(tell(&mut late, NA, na.acts(), changes(0, &told)), Outcome::Count(1));
    let written = does(&mut late, T + 7, "t", set("ap", Expiry::Default));
    run(&mut na, T + 9, "any", Op::Promise { home: NA, epoch: 5, holders: BTreeSet::new() });
    copy(&State::new(AP, 3), &mut na, false);
    assert_eq!(tell(&mut na, AP, late.acts(), changes(0, &written)), Outcome::Count(1), "it follows what was here");
    assert!(orphans(&na, NA, 5, T + 6).is_empty() && na.meta().given.is_empty(), "the new home has it");
    run(&mut ap, T + 9, "any", Op::CaughtUp { home: NA, epoch: 5 });
}

/// The third region took a session in beyond the cut and wrote to it. Nobody else had heard of that.
#[test]
fn two_regions_that_both_order_a_session_agree_when_they_hear_of_each_other() {
    for heir_writes in [false, true] {
        let (mut eu, mut ap, of_ap) = taken_in_beyond_the_cut();
        run(&mut eu, T + 9, "any", promise(NA, 5));
        run(&mut eu, T + 9, "any", Op::Assume { home: NA, epoch: 5 });
        let of_eu = if heir_writes { does(&mut eu, T + 10, "s", set("eu", Expiry::Default)) } else { Vec::new() };
        copy(&State::new(AP, 3), &mut eu, false);
        copy(&State::new(EU, 2), &mut ap, false);
        let op = absorbing(Source { region: AP, shard: crate::ShardId(0) }, T, ap.acts(), changes(0, &of_ap));
        let (outcome, effects) = run_with_effects(&mut eu, T + 11, "s", op);
        assert_eq!(outcome, Outcome::Count(i64::from(!heir_writes)));
        assert!(effects.iter().all(|effect| effect.told), "its followers believe only who acts");
        assert_eq!(tell(&mut ap, EU, eu.acts(), changes(0, &of_eu)), Outcome::Count(i64::from(heir_writes)));
        let last = if heir_writes { "eu" } else { "ap" };
        assert_eq!([&eu, &ap].map(|state| value(state, T + 12, "s")), [Some(last.to_owned()), Some(last.to_owned())]);
        assert_eq!(lost(&ap), if heir_writes { vec!["ap"] } else { Vec::new() });
        let orders = |state: &State| state.orders(&key("s"), &state.record(&key("s")).expect("it lives"));
        assert_eq!((orders(&eu), orders(&ap)), (heir_writes, !heir_writes));
    }
}

#[test]
fn a_conflict_that_two_regions_have_noted_is_no_conflict_itself() {
    let (mut na, mut eu, mut ap, _) = parted();
    does(&mut na, T + 6, "s", set("alone", Expiry::Default));
    run(&mut na, T + 9, "any", Op::Promise { home: NA, epoch: 5, holders: BTreeSet::new() });
    for (heir, stamp) in [(&mut eu, T + 10), (&mut ap, T + 20)] {
        run(heir, stamp, "any", Op::Assume { home: NA, epoch: 5 });
        does(heir, stamp, "s", set("since", Expiry::Default));
        assert_eq!(settles(heir, stamp + 1, NA, orphans(&na, NA, 5, T + 5)).0.journaled, 1);
    }
    let noted: Vec<Orphaned> =
        orphans(&eu, NA, 9, T).into_iter().filter(|orphan| orphan.key.namespace() == JOURNAL).collect();
    assert_eq!(noted.len(), 1);
    let (tally, _) = settles(&mut ap, T + 30, NA, noted);
    assert_eq!((tally.journaled, tally.total(), lost(&ap)), (0, 1, vec!["alone".to_owned()]));
}

#[test]
fn a_session_that_was_in_use_meanwhile_does_not_end_because_of_a_write_from_long_ago() {
    let (mut na, mut eu, ..) = parted();
    let minute = 60_000;
    let touch = |state: &mut State, stamp| does(state, stamp, "s", Op::Touch);
    does(&mut na, T + 4, "s", set("alone", Expiry::After { ms: 30 * minute }));
    run(&mut na, T + 9, "any", Op::Promise { home: NA, epoch: 5, holders: BTreeSet::new() });
    run(&mut eu, T + 5, "any", Op::Assume { home: NA, epoch: 5 });
    (1..5).for_each(|turn| drop(touch(&mut eu, T + turn * 20 * minute)));
    let (tally, _) = settles(&mut eu, T + 90 * minute, NA, orphans(&na, NA, 5, T + 3));
    assert_eq!((tally.fast_forwarded, tally.total()), (1, 1));
    assert_eq!(value(&eu, T + 100 * minute, "s"), Some("alone".to_owned()), "last used 20 minutes ago");
    assert_eq!(value(&eu, T + 110 * minute, "s"), None);
}

#[test]
fn who_catches_up_for_a_home_learns_that_its_session_was_replaced_by_one_of_a_home_that_changes_hands() {
    for (edition, left) in [(Edition::Format10, "another"), (Edition::Format7, "first")] {
        let (mut na, mut eu, mut ap) = (State::new(NA, 1), State::new(EU, 2), State::new(AP, 3));
        does(&mut na, T, "s", set("first", Expiry::Default));
        for state in [&mut eu, &mut ap] {
            copy(&na, state, false);
        }
        // EU acts for NA, and begins another session under the id. Then both change hands.
        eu.edition = Edition::Format14;
        run(&mut eu, T + 1, "any", Op::Assume { home: NA, epoch: 5 });
        does(&mut eu, T + 2, "s", Op::Destroy);
        does(&mut eu, T + 3, "s", set("another", Expiry::Default));
        run(&mut ap, T + 4, "any", Op::Promise { home: NA, epoch: 6, holders: [EU].into() });
        run(&mut ap, T + 4, "any", promise(EU, 7));
        ap.edition = edition;
        tell(&mut ap, EU, HomeEpochs::new(), held(&eu, NA, 6, T + 2));
        assert_eq!(value(&ap, T + 9, "s").as_deref(), Some(left));
    }
}

#[test]
fn who_catches_up_for_one_home_keeps_what_it_wrote_for_another() {
    for (edition, left) in [(Edition::Format10, "alone"), (Edition::Format8, "later")] {
        let (_, mut eu, mut ap, _) = parted_acting();
        does(&mut eu, T + 4, "s", set("alone", Expiry::Default));
        // EU is lost, and AP acts for NA without that write.
        for state in [&mut eu, &mut ap] {
            run(state, T + 5, "any", Op::Promise { home: NA, epoch: 7, holders: [EU].into() });
        }
        run(&mut ap, T + 5, "any", Op::Assume { home: NA, epoch: 7 });
        does(&mut ap, T + 6, "s", set("later", Expiry::Default));
        run(&mut eu, T + 7, "any", Op::Promise { home: EU, epoch: 8, holders: [AP].into() });
        eu.edition = edition;
        tell(&mut eu, AP, HomeEpochs::new(), held(&ap, EU, 8, T));
        assert_eq!(value(&eu, T + 9, "s").as_deref(), Some(left));
    }
}

#[test]
fn a_primary_that_was_replaced_before_it_noticed_keeps_its_last_writes_during_a_failback() {
    for (edition, outcome) in [(Edition::Format12, fenced(NA, 7)), (Edition::Format11, Outcome::Count(1))] {
        let (_, mut eu, mut ap, _) = parted_acting();
        eu.follow(edition);
        run(&mut eu, T + 4, "any", Op::CaughtUp { home: NA, epoch: 5 });
        does(&mut eu, T + 4, "s", set("alone", Expiry::Default));
        run(&mut ap, T + 5, "any", promise(NA, 7));
        run(&mut ap, T + 5, "any", Op::Assume { home: NA, epoch: 7 });
        let later = does(&mut ap, T + 6, "s", set("later", Expiry::Default));
        run(&mut ap, T + 7, "any", promise(NA, 8));
        // By the control state that it has, the failover is still waiting for its report.
        run(&mut eu, T + 8, "any", Op::Promise { home: NA, epoch: 7, holders: [EU].into() });
        copy(&State::new(AP, 3), &mut eu, false);
        assert_eq!(tell(&mut eu, AP, ap.acts(), changes(0, &later)), outcome, "{edition:?}");
    }
}
