//! na removes a collection's last member while it is cut off, and eu, which has taken over, adds another.

use super::{
    rights::{EU, NA, copy, does, held, promise, tell},
    *,
};
use crate::{
    samples::{conflicts, orphaned},
    state::Edition,
    tombstones::Return,
};

const GEO: bool = true;
const LOCAL: bool = false;

fn add(member: &str) -> Op {
    Op::SetAdd { members: vec![bytes(member)] }
}

fn remove(member: &str) -> Op {
    Op::SetRemove { members: vec![bytes(member)] }
}

fn put(name: &str) -> Op {
    Op::HashSet { fields: Fields::from_pairs([(bytes(name), bytes("1"))]), only_new: false }
}

/// Both regions after `first` has replicated, each has applied its commands to `{a}s`, and na has been reconciled.
fn heal(edition: Edition, is_unacknowledged: bool, first: Op, in_na: &[Op], in_eu: &[(&str, Op)]) -> [State; 2] {
    let [mut na, mut eu] = [(NA, 1), (EU, 2)].map(|(region, epoch)| State::new(region, epoch));
    [&mut na, &mut eu].into_iter().for_each(|state| state.follow(edition));
    run(&mut na, T, "any", promise(EU, 2));
    run(&mut na, T, "{a}s", first);
    run(&mut na, T, "{a}t", add("other"));
    copy(&na, &mut eu, false);
    (T + 2..).zip(in_na).for_each(|(stamp, op)| drop(does(&mut na, stamp, "{a}s", op.clone())));
    run(&mut eu, T + 10, "any", promise(NA, 5));
    run(&mut eu, T + 10, "any", Op::Assume { home: NA, epoch: 5 });
    in_eu.iter().for_each(|(id, op)| drop(does(&mut eu, T + 11, id, op.clone())));

    run(&mut na, T + 20, "any", promise(NA, 5));
    let orphans = orphaned(na.unsettled_page((NA, 5), T + 1, &Span::all_after(None), ALL).records);
    let transactions = na.linked_keys(&[&key("{a}s")], T + 1).into_iter().flat_map(|it| it.transactions).collect();
    let (how, receipts) = (Return::Merge, Vec::new());
    let settle = Op::Settle {
        by: NA,
        home: NA,
        epoch: 5,
        how,
        orphans,
        is_contested: false,
        is_unacknowledged,
        transactions,
        receipts,
    };
    assert!(matches!(run(&mut eu, T + 20, "{a}s", settle), Outcome::Settled(_)));
    tell(&mut na, EU, HomeEpochs::new(), held(&eu, NA, 5, T));
    [na, eu]
}

/// The members of a key, on which both regions must agree.
fn members(regions: &[State; 2], id: &str) -> String {
    let [in_na, in_eu] = regions.each_ref().map(|state| {
        let fields = get(state, T + 30, id).map(|view| view.fields).unwrap_or_default();
        Vec::from_iter(fields.iter().map(|(name, _)| String::from_utf8_lossy(name).into_owned())).join(" ")
    });
    assert_eq!(in_na, in_eu);
    in_eu
}

fn of_set(is_unacknowledged: bool, in_na: &[Op], in_eu: Op) -> String {
    members(&heal(Edition::Format15, is_unacknowledged, add("old"), in_na, &[("{a}s", in_eu)]), "{a}s")
}

#[test]
fn the_removal_of_the_last_member_loses_to_the_successors_write() {
    for (edition, ack, kept) in
        [(Edition::Format15, GEO, "new old"), (Edition::Format15, LOCAL, "new old"), (Edition::Format14, LOCAL, "")]
    {
        let regions = heal(edition, ack, add("old"), &[remove("old")], &[("{a}s", add("new"))]);
        assert_eq!(members(&regions, "{a}s"), kept);
        assert_eq!(Vec::from_iter(conflicts(&regions[1]).iter().map(|it| it.is_mine_kept())), [kept.is_empty()]);
    }
}

#[test]
fn it_applies_if_the_successor_has_only_read_the_collection() {
    assert_eq!(of_set(GEO, &[remove("old")], Op::Touch), "");
    assert_eq!(of_set(GEO, &[remove("old"), add("refill")], Op::Touch), "refill");
}

#[test]
fn an_unacknowledged_refill_loses_too() {
    assert_eq!(of_set(GEO, &[remove("old"), add("refill")], add("new")), "new old");
    assert_eq!(of_set(GEO, &[remove("old"), add("refill"), remove("refill")], add("new")), "new old");
    assert_eq!(of_set(GEO, &[remove("old"), add("refill")], remove("old")), "", "only one may have taken the member");
}

#[test]
fn an_explicit_delete_still_wins() {
    assert_eq!(of_set(GEO, &[Op::Destroy], add("new")), "");
    assert_eq!(of_set(GEO, &[remove("old"), add("refill"), Op::Destroy], add("new")), "");
    let expire_now = Op::SetExpiry { expiry: Expiry::At { ms: 0 }, condition: ExpireCondition::Always };
    for delete in [Op::Destroy, expire_now] {
        let steps = vec![(key("{a}s"), remove("old")), (key("{a}s"), delete.clone())];
        assert_eq!(of_set(LOCAL, &[Op::Exec { watched: Vec::new(), steps }], add("new")), "");
        assert_eq!(of_set(GEO, &[remove("old"), delete], add("new")), "", "also if it finds the set empty");
    }
    assert_eq!(of_set(LOCAL, &[Op::Destroy, add("refill")], add("new")), "refill");
    assert_eq!(of_set(LOCAL, &[Op::Destroy, add("refill"), remove("refill")], add("new")), "");
}

#[test]
fn an_emptied_hash_may_be_a_logout_unless_it_is_anonymous_and_unacknowledged() {
    let of_user = create_for("alice", 0, Expiry::Default);
    for (first, ack, kept) in [(put("a"), GEO, "a new"), (put("a"), LOCAL, ""), (of_user, GEO, "")] {
        let regions =
            heal(Edition::Format15, ack, first, &[Op::HashRemove { names: vec![bytes("a")] }], &[("{a}s", put("new"))]);
        assert_eq!(members(&regions, "{a}s"), kept);
    }
}

#[test]
fn a_move_of_the_last_member_is_applied_whole_or_not_at_all() {
    let steps = vec![(key("{a}s"), remove("old")), (key("{a}t"), add("old"))];
    let transfer = [Op::Exec { watched: Vec::new(), steps }];
    for (written, kept) in [("{a}s", ["new old", "other"]), ("{a}t", ["old", "new other"]), ("b", ["", "old other"])] {
        let regions = heal(Edition::Format15, GEO, add("old"), &transfer, &[(written, add("new"))]);
        assert_eq!(["{a}s", "{a}t"].map(|id| members(&regions, id)), kept, "{written}");
    }
}

#[test]
fn so_is_one_from_a_collection_that_both_sides_have_created() {
    let steps = vec![(key("{a}s"), remove("job")), (key("{a}t"), add("job"))];
    let in_na = [add("job"), Op::Exec { watched: Vec::new(), steps }];
    let regions = heal(Edition::Format15, GEO, Op::Destroy, &in_na, &[("{a}s", add("new"))]);
    assert_eq!(["{a}s", "{a}t"].map(|id| members(&regions, id)), ["new", "other"]);
}
