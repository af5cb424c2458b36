//! A region that was failed over by force goes on expiring its copies of sessions that are in use elsewhere.

use super::{
    rights::{AP, EU, NA, copy, does, held, promise, tell},
    *,
};
use crate::{
    samples::{conflicts, orphaned},
    state::Edition,
    tombstones::Return,
};

const IDLE_MS: u64 = 30_000;

/// When na, which saw no use, has expired the session, and a use at `T + IDLE_MS / 2` still keeps it alive.
const HEALED: u64 = T + IDLE_MS + 10;

/// Both have a session of na. eu has taken over, and na does not know that.
fn split(edition: Edition) -> (State, State) {
    let [mut na, mut eu] = [(NA, 1), (EU, 2)].map(|(region, epoch)| State::new(region, epoch));
    eu.follow(edition);
    run(&mut na, T, "s", set("first", Expiry::After { ms: IDLE_MS }));
    copy(&na, &mut eu, false);
    run(&mut eu, T + 1, "any", promise(NA, 5));
    run(&mut eu, T + 1, "any", Op::Assume { home: NA, epoch: 5 });
    (na, eu)
}

/// na expires its copy, learns of the failover, has its writes reconciled, and copies the result.
fn heal(na: &mut State, eu: &mut State) {
    run(na, HEALED, "s", Op::Touch);
    run(na, HEALED, "any", promise(NA, 5));
    let orphans = orphaned(na.unsettled_page((NA, 5), T + 1, &Span::all_after(None), ALL).records);
    assert!(orphans.iter().all(|orphan| orphan.mine.life != Life::Live) && orphans.len() == 1);
    run(
        eu,
        HEALED,
        "s",
        Op::Settle {
            by: NA,
            home: NA,
            epoch: 5,
            is_contested: false,
            is_unacknowledged: false,
            how: Return::Merge,
            orphans,
            transactions: Vec::new(),
            receipts: Vec::new(),
        },
    );
    tell(na, EU, HomeEpochs::new(), held(eu, NA, 5, T));
}

fn values(regions: [&State; 2]) -> [Option<String>; 2] {
    regions.map(|state| value(state, HEALED, "s"))
}

#[test]
fn a_session_that_was_written_or_touched_since_lives_on_in_both_regions() {
    for (usage, kept) in [(set("second", Expiry::After { ms: IDLE_MS }), "second"), (Op::Touch, "first")] {
        for (edition, kept) in [(Edition::Format12, Some(kept.to_owned())), (Edition::Format11, None)] {
            let (mut na, mut eu) = split(edition);
            does(&mut eu, T + IDLE_MS / 2, "s", usage.clone());
            heal(&mut na, &mut eu);
            assert_eq!(values([&na, &eu]), [kept.clone(), kept.clone()], "{edition:?}, {usage:?}");
            assert!(kept.is_none() || conflicts(&eu).is_empty());
        }
    }
}

#[test]
fn a_shortened_lifetime_counts_unless_the_session_was_used_after_it() {
    let shorten = Op::SetExpiry { expiry: Expiry::After { ms: 100 }, condition: ExpireCondition::Always };
    for (shortened_at, lives) in [(T + IDLE_MS / 2 + 1, false), (T + IDLE_MS / 2 - 1, true)] {
        let (mut na, mut eu) = split(Edition::Format12);
        does(&mut eu, T + IDLE_MS / 2, "s", Op::Touch);
        does(&mut na, shortened_at, "s", shorten.clone());
        heal(&mut na, &mut eu);
        assert_eq!(values([&na, &eu]).map(|value| value.is_some()), [lives, lives]);
    }
}

#[test]
fn since_format_14_no_touch_undoes_a_shortened_lifetime() {
    for (edition, ms, lives) in
        [(Edition::Format13, 100, true), (Edition::Format14, 100, false), (Edition::Format14, IDLE_MS, true)]
    {
        let (mut na, mut eu) = split(edition);
        run(&mut na, T + 2, "s", Op::SetExpiry { expiry: Expiry::After { ms }, condition: ExpireCondition::Always });
        does(&mut eu, T + IDLE_MS / 2, "s", Op::Touch);
        heal(&mut na, &mut eu);
        assert_eq!(values([&na, &eu]).map(|value| value.is_some()), [lives; 2], "{edition:?}, {ms} ms");
    }
}

#[test]
fn a_destroy_wins_over_later_use() {
    let (mut na, mut eu) = split(Edition::Format12);
    does(&mut na, T + 2, "s", Op::Destroy);
    does(&mut eu, T + IDLE_MS / 2, "s", set("second", Expiry::After { ms: IDLE_MS }));
    heal(&mut na, &mut eu);
    assert_eq!(values([&na, &eu]), [None, None]);
}

#[test]
fn a_third_region_that_has_the_expiry_does_not_bring_it_to_the_primary() {
    let (mut na, mut eu) = split(Edition::Format12);
    does(&mut eu, T + IDLE_MS / 2, "s", Op::Touch);
    run(&mut na, HEALED, "s", Op::Touch);
    let mut ap = State::new(AP, 3);
    copy(&na, &mut ap, false);
    run(&mut ap, HEALED, "any", promise(NA, 5));
    tell(&mut eu, AP, HomeEpochs::new(), held(&ap, NA, 5, 0));
    tell(&mut ap, EU, HomeEpochs::new(), held(&eu, NA, 5, 0));
    assert_eq!(values([&ap, &eu]), [Some("first".to_owned()), Some("first".to_owned())]);
}
