//! Writes to large sessions reach followers as edits, which apply only if they lead to the source's fields.

use super::{
    streams::{SOURCE, absorb, copy},
    *,
};
use crate::{session::Edit, state::Ranks};

const HERE: RegionId = RegionId(1);

fn add(members: std::ops::Range<u32>, score: f64) -> Op {
    let members = members.map(|number| (bytes(&format!("{number:036}")), score)).collect();
    Op::SortedAdd { members, rules: ScoreRules::default() }
}

fn remove(number: u32) -> Op {
    Op::SortedRemove { members: vec![bytes(&format!("{number:036}"))] }
}

fn source() -> State {
    let mut source = State::new(SOURCE.region, 1);
    run(&mut source, T, "index", add(0..19_000, 1.0));
    source
}

fn follower_of(source: &State) -> State {
    let mut follower = State::new(HERE, 1);
    copy(source, &mut follower, T, 0, 9);
    follower
}

fn write(source: &mut State, op: Op) -> Effect {
    run_with_effects(source, T, "index", op).1.remove(0)
}

/// The first piece after a copy, with one edit for all these writes.
fn edit(effects: &[Effect]) -> Piece {
    let Effect { key, record, .. } = effects.last().expect("a write");
    let names = effects.iter().flat_map(|effect| &*effect.edited.as_ref().expect("an edit").names);
    let edits = [(key.clone(), Edit::of(record.fields().expect("fields"), names.map(|name| &**name)))].into();
    let records = vec![(key.clone(), record.head())];
    Piece::Changes { after: cursor(0), next: cursor(1), records, edits, turned: SlotSet::default() }
}

#[test]
fn an_edit_fits_every_version_since_its_first_write() {
    let mut source = source();
    let (mut followers, mut effects) = (vec![follower_of(&source)], Vec::new());
    for op in [add(20_000..20_001, 2.0), add(7..9, 3.0), remove(20_000), remove(5)] {
        effects.push(write(&mut source, op));
        followers.push(follower_of(&source));
    }
    assert_eq!(effects.iter().map(|effect| effect.edited.as_ref().expect("an edit").names.len()).sum::<usize>(), 5);
    for mut follower in followers {
        assert!(matches!(absorb(&mut follower, T, edit(&effects)), Outcome::Count(_)));
        assert!(follower.record(&key("index")) == source.record(&key("index")));
    }
}

#[test]
fn an_edit_that_a_copy_has_overtaken_changes_nothing() {
    let mut source = source();
    let first = write(&mut source, remove(1));
    write(&mut source, add(1..3, 2.0));
    let mut follower = follower_of(&source);
    assert_eq!(absorb(&mut follower, T, edit(&[first])), Outcome::Count(0));
    assert!(follower.record(&key("index")) == source.record(&key("index")));
}

#[test]
fn an_edit_without_its_base_leaves_replica_and_cursor_alone() {
    let mut source = source();
    let (behind, without) = (follower_of(&source), follower_of(&State::new(SOURCE.region, 1)));
    // Neither the number of members nor their size shows that this write is missing.
    write(&mut source, add(1..2, 2.0));
    let second = write(&mut source, remove(2));
    for mut follower in [behind, without] {
        let before = (follower.record(&key("index")), follower.progress(SOURCE));
        let outcome = absorb(&mut follower, T, edit(std::slice::from_ref(&second)));
        assert_eq!(outcome, Outcome::Refused(Refusal::MissingBase { keys: vec![key("index")] }));
        assert!((follower.record(&key("index")), follower.progress(SOURCE)) == before);
    }
}

#[test]
fn a_page_view_neither_sends_nor_stores_the_value_again() {
    let expiry = Expiry::After { ms: 90_000 };
    let save =
        |byte| Op::Set { value: [byte; 1_000].into(), expiry, condition: Condition::Always, get: false, owner: None };
    let mut source = State::new(SOURCE.region, 1);
    write(&mut source, save(1));
    let mut follower = follower_of(&source);
    drop([&mut source, &mut follower].map(|state| (state.take_unsaved(), state.saved())));

    let views =
        [Op::GetExpire { expiry }, save(1)].map(|op| run_with_effects(&mut source, T + 9, "index", op).1.remove(0));
    assert_eq!(absorb(&mut follower, T + 9, edit(&views)), Outcome::Count(1));
    assert!(follower.record(&key("index")) == source.record(&key("index")));
    assert!(
        [&mut source, &mut follower].into_iter().all(|state| state
            .take_unsaved()
            .iter()
            .map(|(_, change)| change.body)
            .eq([false]))
    );

    assert!(write(&mut source, save(2)).edited.is_none());
    write(&mut source, Op::Destroy);
    assert_eq!(absorb(&mut follower_of(&source), T + 9, edit(&views)), Outcome::Count(0), "a logout has overtaken it");
}

#[test]
fn a_logout_by_a_short_timeout_loads_the_fields_that_it_travels_with() {
    let (mut state, expiry) = (follower_of(&State::new(SOURCE.region, 1)), Expiry::After { ms: 600_000 });
    write(
        &mut state,
        Op::Set { value: [1; 1_000].into(), expiry, condition: Condition::Always, get: false, owner: None },
    );
    drop((state.take_unsaved(), state.saved()));
    assert!(state.evict_fields(u64::MAX, 9) > 0);
    let loaded = [30_000, 600_000].map(|ms| {
        let op = Op::SetExpiry { expiry: Expiry::After { ms }, condition: Default::default() };
        state.cold_for_commands([&Command::new(key("index"), crate::policy::Policy::default().rules(false), op)]).len()
    });
    assert_eq!(loaded, [1, 0]);
}

#[test]
fn a_touch_sends_the_value_after_a_failback_but_not_after_the_bootstrap() {
    let (home, mut source) = (SOURCE.region, State::new(SOURCE.region, crate::control::EPOCH_ALONE));
    let expiry = Expiry::After { ms: 90_000 };
    write(&mut source, set(&"x".repeat(1_000), expiry));
    for (epoch, is_edit) in [(2, true), (9, false)] {
        source.rights.insert(home, crate::state::Right::acting(epoch));
        let touch = write(&mut source, Op::GetExpire { expiry });
        assert_eq!((touch.record.version.epoch, touch.edited.is_some()), (epoch, is_edit));
    }
}

proptest! {
    #[test]
    fn ranks_select_what_sorting_would(
        scores in proptest::collection::vec(0_u8..6, 0..40),
        (low, high) in ((0_u8..6, any::<bool>()), (0_u8..6, any::<bool>())),
        (from_top, start, stop) in (any::<bool>(), -12_i64..12, -12_i64..12),
    ) {
        let pairs = scores.iter().enumerate().map(|(at, score)| (bytes(&at.to_string()), crate::state::encode_score((*score).into())));
        let fields = Fields::from_pairs(pairs);
        let ranks = Ranks { low: (low.0.into(), low.1), high: (high.0.into(), high.1), from_top, start, stop };
        let scores = low.0 + u8::from(low.1)..high.0 + u8::from(!high.1);
        let mut sorted = crate::state::ordered(&fields);
        sorted.retain(|(_, score)| scores.contains(&(*score as u8)));
        if from_top {
            sorted.reverse();
        }
        let mut expected: Vec<_> = sorted[crate::state::rank_range(start, stop, sorted.len())].iter().map(|(name, _)| *name).collect();
        let mut selected: Vec<_> = ranks.select(&fields).into_iter().map(|(name, _)| name).collect();
        expected.sort_unstable();
        selected.sort_unstable();
        prop_assert_eq!(selected, expected);
    }
}
