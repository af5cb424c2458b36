use super::*;

const NOW: Stamp = 1_000_000;

fn migration(phase: Phase) -> Migration {
    let is_copied = phase == Phase::Switched;
    Migration { phase, target: phase, is_copied, ..Migration::new(BTreeMap::new(), RegionId(0), 50, 0) }
}

fn settled() -> Reached {
    Reached { is_known_everywhere: true, ..Reached::default() }
}

/// Takes all steps that are due by themselves.
fn settle(mut now: Migration, reached: &Reached) -> Vec<Migration> {
    let mut steps = vec![now.clone()];
    while let Some(next) = now.next(reached, NOW) {
        now = next;
        // The job that copies has finished.
        now.is_copied |= now.phase == Phase::Switched;
        steps.push(now.clone());
        assert!(steps.len() < 10, "it never rests");
    }
    steps
}

#[test]
fn a_session_never_leaves_its_share() {
    let keys: Vec<Key> =
        (0..2_000).map(|n: u32| Key::new(NamespaceId(1), format!("sess:{n}").as_bytes()).expect("a key")).collect();
    let share = |percent: u8| {
        let migration = Migration { percent, ..migration(Phase::Sampled) };
        keys.iter().filter(|key| migration.course(key) == Course::Old { copied: true }).cloned().collect::<Vec<_>>()
    };
    let (some, more) = (share(20), share(60));
    assert!(some.iter().all(|key| more.contains(key)), "a larger share has all of a smaller one");
    assert!((300..500).contains(&some.len()) && (1_100..1_300).contains(&more.len()), "{} {}", some.len(), more.len());
    assert_eq!((share(0).len(), share(100).len()), (0, keys.len()));
}

#[test]
fn every_earlier_phase_can_be_reached_and_writes_are_held_only_where_another_store_answers() {
    for from in Phase::ALL {
        for to in Phase::ALL.into_iter().filter(|to| *to < from) {
            let steps = settle(migration(from).returning(to).expect("back"), &settled());
            assert_eq!(steps.last().map(|last| (last.phase, last.returns())), Some((to, false)), "{from:?} to {to:?}");
            let changes = steps.windows(2).filter(|pair| pair[0].changes_store(&pair[1])).count();
            assert_eq!(changes, usize::from(from > Phase::Copied && to < Phase::Switched), "{steps:?}");
        }
    }
    let copied = migration(Phase::Copied);
    assert!(copied.changes_store(&copied.advanced(NOW).expect("phase 4")));
}

#[test]
fn nothing_moves_while_a_node_does_not_know_or_a_store_lacks_sessions() {
    let back = Migration { is_copied: true, ..migration(Phase::Switched).returning(Phase::Relayed).expect("back") };
    assert_eq!(back.next(&Reached::default(), NOW), None);
    assert_eq!(back.next(&Reached { behind: 1, ..settled() }, NOW), None);
    assert!(back.next(&settled(), NOW).is_some());
    assert_eq!(Migration { is_copied: false, ..back }.next(&settled(), NOW), None);
}

#[test]
fn who_waits_for_a_lost_store_can_stay_and_go_on_without_it() {
    let back = migration(Phase::Switched).returning(Phase::Copied).expect("back");
    assert_eq!(settled().blockers(&back, NOW), [Blocker::Returns { from: 4, to: 3 }]);
    let stays = back.returning(Phase::Switched).expect("it is on its way");
    assert!(
        !stays.returns() && !settled().blockers(&stays, NOW).iter().any(|one| matches!(one, Blocker::Returns { .. }))
    );
    assert_eq!(stays.returning(Phase::Switched), None, "it stays anyway");
    assert_eq!(back.returning(Phase::Alone), None);
}

#[test]
fn after_phase_five_the_old_store_is_not_believed() {
    let steps = settle(migration(Phase::Alone).returning(Phase::Switched).expect("back"), &settled());
    assert!(steps.iter().filter(|step| step.phase == Phase::Switched).all(|step| !step.falls_back), "{steps:?}");
}

#[test]
fn primaries_look_everywhere_before_any_region_is_in_phase_five() {
    let step = migration(Phase::Switched).advanced(NOW).expect("a step");
    assert!(step.phase == Phase::Switched && !step.has_only_migrated_sessions(), "{step:?}");
    assert_eq!(Reached::default().blockers(&step, NOW), [Blocker::NotKnown]);
    assert_eq!(step.advanced(NOW).map(|next| next.phase), Some(Phase::Alone));
}

#[test]
fn each_phase_says_what_the_next_one_waits_for() {
    let copying = migration(Phase::Copied);
    assert_eq!(settled().blockers(&copying, NOW), [Blocker::NotCopied]);
    let copied = Migration { is_copied: true, ..copying };
    assert_eq!(settled().blockers(&copied, NOW), []);
    let reached = Reached { compared: 100, different: 1, ..settled() };
    assert_eq!(reached.blockers(&copied, NOW), [Blocker::Different { different: 1, compared: 100 }]);
    let switched = Migration { since: NOW - 5_000, ..migration(Phase::Switched) };
    let reached = Reached { idle_timeout_ms: 60_000, last_fallback: Some(NOW - 1_000), ..settled() };
    assert_eq!(reached.blockers(&switched, NOW), [Blocker::FallbacksLately(59)]);
    assert_eq!(reached.blockers(&switched, NOW + 59_000), []);
    assert!(Blocker::FallbacksLately(86_399).to_string().contains("wait 24 h more"));
}

#[test]
fn a_change_that_was_decided_on_an_older_state_is_noticed() {
    let first = Moving::default().changed(Some(migration(Phase::Relayed)));
    assert!(Moving::default().accepts(&first) && first.accepts(&first));
    let second = first.changed(None);
    assert!(first.accepts(&second) && !second.accepts(&first) && !second.accepts(&Moving::default()));
}

#[test]
fn every_round_after_phase_five_waits_for_the_other_regions() {
    assert!(!migration(Phase::Switched).round_needs_all_regions());
    for target in [Phase::Switched, Phase::Relayed] {
        let returning = migration(Phase::Alone).returning(target).expect("an earlier phase");
        assert!(returning.next(&settled(), NOW).expect("phase 4").round_needs_all_regions(), "{target:?}");
    }
}
