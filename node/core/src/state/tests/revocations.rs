//! Revocations in regions that do not always hear each other, and what is left of them once they are forgotten.

use super::*;
use crate::{
    query::{RevocationPage, RevocationsOf},
    state::{
        Edition, Revocation, UserRevocation,
        revocations::{REVOCATION_MS_MIN, lacking},
    },
};
use std::collections::BTreeSet;

const REGIONS: usize = 3;

fn page(state: &State, now: u64, of: RevocationsOf) -> RevocationPage {
    let Answer::Revocations(page) = ask(state, now, &Query::Revocations { of }) else { panic!("revocations") };
    page
}

fn all(state: &State) -> Vec<UserRevocation> {
    page(state, 0, RevocationsOf::Parts((0..=255).collect())).known
}

fn learn(state: &mut State, stamp: u64, known: Vec<UserRevocation>) {
    run(state, stamp, "any", Op::LearnRevocations { known, count_max: 100 });
}

/// Revokes the user in a region, as the API does, and tells only that region's shard.
fn revoke(state: &mut State, stamp: u64, until: u64) -> u64 {
    let of = RevocationsOf::User { namespace: NAMESPACE, user: bytes("u") };
    let mut known = page(state, stamp, of).known;
    let region = state.region();
    known[0].revocation = known[0].revocation.clone().revoked_by(region, until);
    let epoch = known[0].revocation.epoch();
    learn(state, stamp, known);
    epoch
}

fn login(state: &mut State, stamp: u64, id: &str, revocation_epoch: u64) -> Outcome {
    run(state, stamp, id, create_for("u", revocation_epoch, Expiry::Never))
}

fn login_epoch(state: &State) -> u64 {
    let query = Query::RevocationEpoch { namespace: NAMESPACE, user: bytes("u") };
    let Answer::Epoch(epoch) = ask(state, 0, &query) else { panic!("an epoch") };
    epoch
}

/// Makes one state learn what it lacks of another.
fn hear(states: &mut [State], stamp: u64, from: usize, to: usize) {
    let news = lacking(&all(&states[to]), &all(&states[from]));
    learn(&mut states[to], stamp, news);
}

#[test]
fn what_has_ended_is_told_as_it_was_and_whether_by_a_revocation() {
    let mut state = State::new(RegionId(0), 1);
    ["a", "b"].iter().for_each(|id| drop(login(&mut state, T, id, 0)));
    let ended = |state: &mut State| -> Vec<(Key, Option<Box<[u8]>>, bool)> {
        let ended = state.take_ended().into_iter();
        ended.map(|one| (one.key, one.before.owner.as_ref().map(|owner| owner.user.clone()), one.is_revoked)).collect()
    };
    assert_eq!(run(&mut state, T + 1, "a", Op::Destroy), Outcome::Count(1));
    assert_eq!(ended(&mut state), [(key("a"), Some(bytes("u")), false)]);
    revoke(&mut state, T + 2, T + 3);
    assert_eq!(ended(&mut state), [(key("b"), Some(bytes("u")), true)]);
    run(&mut state, T + 4, "c", create(Expiry::Never));
    assert_eq!(ended(&mut state), []);
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Revoke(usize),
    Login(usize),
    Hear(usize, usize),
    Restart(usize),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        3 => (0..REGIONS).prop_map(Step::Revoke),
        4 => (0..REGIONS).prop_map(Step::Login),
        3 => (0..REGIONS, 0..REGIONS).prop_map(|(from, to)| Step::Hear(from, to)),
        1 => (0..REGIONS).prop_map(Step::Restart),
    ];
    proptest::collection::vec(step, 1..60)
}

proptest! {
    /// Each revocation has a number here. A session must live in the end if and only if its login knew of all of them.
    #[test]
    fn a_session_lives_only_if_its_login_knew_of_every_revocation_wherever_it_was(steps in steps()) {
        let mut states: Vec<State> = (0..REGIONS).map(|region| State::new(RegionId(region as u16), 1)).collect();
        let mut known = vec![BTreeSet::new(); REGIONS];
        let mut sessions = Vec::new();
        let mut stamp = T;
        for (number, step) in steps.into_iter().enumerate() {
            stamp += 1;
            match step {
                Step::Revoke(at) => {
                    let before = login_epoch(&states[at]);
                    prop_assert!(revoke(&mut states[at], stamp, NEVER) > before);
                    known[at].insert(number);
                }
                Step::Login(at) => {
                    let (id, epoch) = (format!("s{number}"), login_epoch(&states[at]));
                    let created = login(&mut states[at], stamp, &id, epoch);
                    assert!(matches!(created, Outcome::Written { .. }));
                    sessions.push((at, id, known[at].clone()));
                }
                Step::Hear(from, to) => {
                    hear(&mut states, stamp, from, to);
                    let news = known[from].clone();
                    known[to].extend(news);
                }
                Step::Restart(at) => states[at] = restored(&states[at]),
            }
        }
        for (from, to) in [(0, 1), (1, 2), (2, 1), (1, 0)] {
            hear(&mut states, stamp, from, to);
        }
        let everything: BTreeSet<usize> = known.iter().flatten().copied().collect();
        for (at, id, knew) in sessions {
            prop_assert_eq!(get(&states[at], stamp, &id).is_some(), knew == everything, "{} in {}", id, at);
        }
        let digests = states.iter().map(|state| page(state, 0, RevocationsOf::Digests).digest);
        prop_assert_eq!(digests.collect::<BTreeSet<_>>().len(), 1, "and all know the same");
    }
}

fn forget(state: &mut State, stamp: u64) -> Outcome {
    let digest = page(state, stamp, RevocationsOf::Digests).digest;
    run(state, stamp, "any", Op::ForgetRevocations { digest, count_max: 100 })
}

#[test]
fn what_is_forgotten_refuses_slow_logins_and_bounds_the_next_revocation_from_below() {
    let mut states = [State::new(RegionId(0), 1), State::new(RegionId(1), 1)];
    let until = T + REVOCATION_MS_MIN;
    let first = revoke(&mut states[0], T, until);
    assert_eq!(first, 1);
    hear(&mut states, T, 0, 1);
    assert!(!page(&states[0], until - 1, RevocationsOf::Digests).is_due);
    assert_eq!(forget(&mut states[0], until - 1), Outcome::Count(0), "too early");
    assert!(page(&states[0], until, RevocationsOf::Digests).is_due);
    let other = run(&mut states[0], until, "any", Op::ForgetRevocations { digest: 5, count_max: 100 });
    assert_eq!(other, Outcome::Count(0), "not what all know");
    assert!(matches!(login(&mut states[0], until, "lives on", 1), Outcome::Written { .. }));

    // Both mark it before either drops it.
    assert_eq!(forget(&mut states[0], until), Outcome::Count(1));
    assert_eq!(states[0].revocation_epoch(NAMESPACE, b"u"), 1, "only marked");
    assert_eq!(lacking(&all(&states[1]), &all(&states[0])).len(), 1, "the other region lacks the mark");
    hear(&mut states, until, 0, 1);
    assert_eq!(forget(&mut states[0], until), Outcome::Count(1));
    assert_eq!(states[0].revocation_epoch(NAMESPACE, b"u"), 0);
    let news = lacking(&all(&states[0]), &all(&states[1]));
    assert_eq!(news, [], "what was settled is not learned again");
    hear(&mut states, until, 0, 1);
    assert_eq!(forget(&mut states[1], until), Outcome::Count(1));
    assert_eq!(all(&states[0]), all(&states[1]));

    let slow = login(&mut states[1], until, "slow", 0);
    assert_eq!(slow, Outcome::Refused(Refusal::Revoked { epoch: 1 }), "it began before the revocation");
    let epoch = login_epoch(&states[1]);
    assert!(matches!(login(&mut states[1], until, "quick", epoch), Outcome::Written { .. }));
    assert!(get(&states[0], until, "lives on").is_some());
    revoke(&mut states[1], until, NEVER);
    hear(&mut states, until, 1, 0);
    assert!(get(&states[0], until, "lives on").is_none() && get(&states[1], until, "quick").is_none());
}

#[test]
fn what_the_first_release_counted_goes_on_counting() {
    let mut state = State::new(RegionId(0), 1);
    let old = Revocation { base: 7, ..Revocation::default() };
    state.inherit_revocations(BTreeMap::from([(NAMESPACE, BTreeMap::from([(bytes("u"), old)]))]));
    assert_eq!(state.take_unsaved_revocations().len(), 1, "the engine gets it by itself");
    assert_eq!(login(&mut state, T, "old", 6), Outcome::Refused(Refusal::Revoked { epoch: 7 }));
    assert_eq!(revoke(&mut state, T, NEVER), 8);
    // It does not say how long it is to be remembered.
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "any", Op::Revoke { user: bytes("u"), epoch: 7, count_max: 1 });
    assert_eq!(forget(&mut state, T), Outcome::Count(1));
    assert_eq!((forget(&mut state, T + 1), state.revocation_epoch(NAMESPACE, b"u")), (Outcome::Count(0), 7));
}

#[test]
fn a_save_has_only_the_revocations_that_are_new() {
    let mut state = State::new(RegionId(0), 1);
    let user = |number: u32| UserRevocation {
        namespace: NAMESPACE,
        user: bytes(&number.to_string()),
        revocation: Revocation::default().revoked_by(RegionId(0), NEVER),
    };
    learn(&mut state, T, (0..1_000).map(user).collect());
    assert_eq!(state.take_unsaved_revocations().len(), 1_000);
    state.not_saved();
    assert_eq!(state.take_unsaved_revocations().len(), 1_000, "what could not be saved is unsaved again");
    state.saved();
    learn(&mut state, T, vec![user(1), user(1_000)]);
    assert_eq!((state.take_unsaved_revocations().len(), state.meta_to_save().revocations.len()), (1, 0));
}

#[test]
fn replicas_go_on_alike_after_the_first_release_whether_they_were_started_meanwhile_or_not() {
    let mut stayed = State { edition: Edition::Format3, ..State::new(RegionId(1), 1) };
    for epoch in [3, 5] {
        run(&mut stayed, 10, "any", Op::Revoke { user: bytes("u"), epoch, count_max: 100 });
    }
    let revocation = Revocation::default().revoked_by(RegionId(1), 7);
    learn(&mut stayed, 11, vec![UserRevocation { namespace: NAMESPACE, user: bytes("v"), revocation }]);
    // What the release stores of them.
    let epochs =
        |state: &State| all(state).into_iter().map(|one| (one.user, one.revocation.epoch())).collect::<Vec<_>>();
    let mut meta = stayed.meta();
    for revocation in meta.revocations.values_mut().flat_map(BTreeMap::values_mut) {
        *revocation = Revocation { base: revocation.epoch(), ..Revocation::default() };
    }
    let mut started = State { edition: Edition::Format3, ..State::restore(meta, []) };
    assert_eq!(epochs(&started), epochs(&stayed));
    assert_ne!(all(&started), all(&stayed), "only one of them has counts");
    for state in [&mut stayed, &mut started] {
        state.follow(Edition::Format10);
        assert_eq!(revoke(state, 20, 30), 6);
    }
    assert_eq!(all(&started), all(&stayed));
}

#[test]
fn a_revocation_tells_its_age_as_long_as_sessions_live_as_long_as_they_did() {
    let rules = |days: u64| Rules { absolute_ms: days * 86_400_000, ..Policy::default().rules(true) };
    let (began, never) = (1_800_000_000_000, Revocation::default());
    let revoked = never.clone().revoked_by(RegionId(0), began + Revocation::remembered_ms(&rules(30)));
    assert_eq!(revoked.age_ms(&rules(30), began + 80), Some(80));
    assert_eq!(revoked.age_ms(&rules(30), began - 80), Some(0), "the clock of its node was ahead");
    assert_eq!(revoked.age_ms(&rules(2), began + 80), None, "no login is refused for weeks");
    assert_eq!(never.age_ms(&rules(30), began), None);
}
