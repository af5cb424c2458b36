//! Invariants of the control group under arbitrary commands in any order; `ways` tests sequences that succeed.

mod founding;
mod ways;

use super::{samples::*, *};
use crate::{
    ids::ShardId,
    lease::assumed_ms,
    policy::{Namespace, Policy},
    reconciliation::Tally,
    samples::drawn,
};
use proptest::prelude::*;
use std::collections::BTreeSet;

/// A command whose epoch is filled in when it is applied.
#[derive(Clone, Debug)]
enum Ask {
    Command(ControlCommand),
    Step {
        home: RegionId,
        stale: bool,
        step: Step,
    },
    /// The next valid step in the handover of `home`, if there is one; `by` is the region that answers if one has to.
    Onward {
        home: RegionId,
        by: RegionId,
    },
}

fn any_region() -> impl Strategy<Value = RegionId> {
    (0_u16..6).prop_map(RegionId)
}

fn any_successors() -> impl Strategy<Value = Successors> {
    let split = (0_u16..16_383, any_region(), any_region()).prop_map(|(last, one, two)| {
        let ranges = [(last, one), (16_383, two)].map(|(slot, region)| (Slot::new(slot).expect("a slot"), region));
        Successors::from_ranges(ranges).expect("all slots")
    });
    prop_oneof![2 => any_region().prop_map(Successors::one), 1 => split]
}

fn any_report() -> impl Strategy<Value = Report> {
    let reach = (0_u64..9, 0_u64..9, proptest::option::of(0_u64..9)).prop_map(|(index, ahead, age_ms)| FeedPosition {
        stamp: index,
        index,
        head: index + ahead,
        age_ms,
        copied: None,
    });
    proptest::collection::btree_map((any_region(), (0_u32..2).prop_map(ShardId)), reach, 0..3)
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => prop_oneof![Just(0), Just(assumed_ms(10_000)), Just(u64::MAX)].prop_map(|quiet_ms| Step::Waited { quiet_ms }),
        6 => (any_region(), any_report()).prop_map(|(region, report)| Step::Report { region, report }),
        4 => any_successors().prop_map(|successors| Step::Name { successors }),
        6 => any_region().prop_map(|region| Step::Ready { region, reporters: [].into() }),
        1 => any_region().prop_map(|from| Step::Absorbed { from }),
        1 => Just(Step::GoOn),
        2 => Just(Step::Return),
        2 => (any_region(), 0_u64..9)
            .prop_map(|(by, merged)| Step::Settled { by, orphans: Tally { merged, ..Tally::default() } }),
        2 => Just(Step::Reconciled),
        1 => Just(Step::Emptied),
        1 => (any_region(), 0_u32..20, any::<bool>()).prop_map(|(by, under, acted)| Step::Stray { by, under, acted }),
    ]
}

fn any_cause() -> impl Strategy<Value = Cause> {
    let operator = any::<bool>().prop_map(|force| Cause::Operator { force });
    prop_oneof![2 => Just(Cause::Lost), 2 => operator, 1 => Just(Cause::Failback)]
}

fn any_ask() -> impl Strategy<Value = Ask> {
    let mode = prop_oneof![3 => Just(FailoverMode::Automatic), 1 => Just(FailoverMode::Operator)];
    let command = prop_oneof![
        2 => (0_u16..6).prop_map(|number| join(number, &format!("r{number}"), None)),
        2 => (mode, 500_u64..20_000).prop_map(|(mode, lease_ms)| ControlCommand::SetFailover { mode, lease_ms }),
        4 => (any_region(), 0_u64..4).prop_map(|(region, mode_version)| ControlCommand::Adopt { region, mode_version }),
        1 => (any_region(), any::<bool>()).prop_map(|(region, draining)| ControlCommand::Drain { region, draining }),
        4 => (any_region(), any_cause()).prop_map(|(region, cause)| ControlCommand::Fence { region, cause, at: 9 }),
        2 => any_region().prop_map(|region| ControlCommand::Failback { region, at: 9 }),
        1 => any_region().prop_map(|region| ControlCommand::Outrun { region, tombstones: 9, at: 9 }),
        1 => any_region().prop_map(|region| ControlCommand::Forget { region, at: 9 }),
    ];
    let step = (any_region(), proptest::bool::weighted(0.1), any_step());
    prop_oneof![
        2 => command.prop_map(Ask::Command),
        3 => (any_region(), any_region()).prop_map(|(home, by)| Ask::Onward { home, by }),
        3 => step.prop_map(|(home, stale, step)| Ask::Step { home, stale, step }),
    ]
}

/// A world whose regions are failed over automatically.
fn automatic(regions: u16) -> ControlState {
    leased(world(regions), 10_000)
}

/// Every region that ever acted, by home region, first slot of a range, and epoch.
type Acted = BTreeMap<(RegionId, u16, u32), RegionId>;

/// Slots on both sides of every range boundary in these tests, approximately.
const SLOTS_LOOKED_AT: [u16; 6] = [0, 99, 5_000, 9_000, 13_000, 16_383];

fn check(before: &ControlState, state: &ControlState, acted: &mut Acted) {
    assert_eq!(FailoverMode::of_version(state.failover.mode_version), state.failover.mode);
    assert!(state.last_epoch >= before.last_epoch);
    let epochs: BTreeSet<u32> = state.regions.values().map(|region| region.epoch).collect();
    assert_eq!(epochs.len(), state.regions.len(), "no two homes share an epoch");
    for (id, region) in &state.regions {
        let old = before.regions.get(id);
        assert!(region.epoch <= state.last_epoch && old.is_none_or(|old| region.epoch >= old.epoch));
        let drawn = old.is_none_or(|old| region.epoch > old.epoch);
        assert!(!drawn || region.epoch > before.last_epoch, "an epoch that somebody may have had");
        for slot in SLOTS_LOOKED_AT {
            let Some(acting) = state.acting(*id, Slot::new(slot).expect("a slot")) else { continue };
            assert!(state.regions.contains_key(&acting.region));
            let first = *acted.entry((*id, slot, acting.epoch)).or_insert(acting.region);
            assert_eq!(first, acting.region, "two regions acted for {id:?} under {acting:?}");
        }
        // No region acts before every lease of the previous ones is accounted for.
        if let Some(handover) = region.handover()
            && !matches!(region.phase, Phase::Fenced(_))
            && old.is_some_and(|old| matches!(old.phase, Phase::Fenced(_)))
        {
            let accounted = |holder| handover.given_up.contains(&holder) || state.is_leased(holder);
            assert!(handover.unreleased().all(accounted));
        }
    }
}

fn drive(mut state: ControlState, asks: Vec<Ask>) -> ControlState {
    let mut acted = Acted::new();
    for ask in asks {
        let command = match ask {
            Ask::Command(command) => command,
            Ask::Step { home, stale: false, step: taken } => step(&state, home, taken),
            Ask::Step { home, stale: true, step } => ControlCommand::Handover { home, epoch: 2, step },
            Ask::Onward { home, by } => match onward(&state, home, by) {
                Some(command) => command,
                None => continue,
            },
        };
        let before = state.clone();
        let lost = matches!(command, ControlCommand::Fence { cause: Cause::Lost, .. });
        match state.apply(command) {
            ControlOutcome::Refused(_) => assert_eq!(state, before, "what is refused changes nothing"),
            ControlOutcome::Done | ControlOutcome::Region(_) | ControlOutcome::Namespace(_) => {
                let away = state.regions.values().filter(|region| region.away).count();
                assert!(!lost || 2 * away < state.regions.len(), "never half of the regions by itself");
            }
        }
        check(&before, &state, &mut acted);
    }
    state
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn at_most_one_region_acts_for_a_home_slot_and_epoch_whatever_is_asked(
        regions in 0_u16..6, is_leased in any::<bool>(), asks in proptest::collection::vec(any_ask(), 0..120),
    ) {
        let state = if is_leased { automatic(regions) } else { world(regions) };
        drive(state, asks);
    }
}

/// The test above would also pass if every command were refused.
#[test]
fn random_commands_get_far() {
    let mut phases = BTreeSet::new();
    for asks in drawn(proptest::collection::vec(any_ask(), 200), 200) {
        let state = drive(automatic(3), asks);
        phases.extend(state.regions.values().map(|region| match &region.phase {
            Phase::Serving => "serving",
            Phase::Fenced(_) => "fenced",
            Phase::Gathering(_) => "gathering",
            Phase::CatchingUp { .. } => "catching up",
            Phase::Open(_) => "open",
            Phase::Returning(_) => "returning",
        }));
    }
    assert_eq!(phases.len(), 6, "{phases:?}");
}

#[test]
fn regions_are_told_apart_by_their_mark_and_no_number_or_name_is_used_twice() {
    let mut state = world(2);
    assert_eq!(state.apply(join(1, "r1", None)), ControlOutcome::Region(RegionId(1)), "it asks again");
    assert_eq!(refused(&mut state, join(9, "r1", None)), ControlRefusal::RegionNameTaken("r1".into()));
    let ControlCommand::Join { name, entrances, place, voter, .. } = join(1, "r7", None) else { panic!("a join") };
    let anew = ControlCommand::Join { region: RegionId(1), mark: 7, name, entrances, place, voter };
    let taken = ControlRefusal::RegionNumberTaken { region: RegionId(1), name: "r1".into() };
    assert_eq!(state.apply(anew), ControlOutcome::Refused(taken), "founded anew, or a second one under one number");
    assert_eq!(state.apply(join(40, "r40", None)), ControlOutcome::Region(RegionId(40)), "numbers need not be close");
    assert!(matches!(state.apply(join(9, "R 9", None)), ControlOutcome::Refused(ControlRefusal::BadRegionName(_))));
    assert_eq!(
        refused(&mut state, ControlCommand::Found { world: 8, consistency: Default::default(), rehoming: false }),
        ControlRefusal::World(7)
    );
    assert_eq!(create_namespace(&mut state, "shop", Policy::default()), NamespaceId(1));
    assert_eq!(drop_namespace(&mut state, "shop"), NamespaceId(1));
    assert_eq!(create_namespace(&mut state, "shop", Policy::default()), NamespaceId(2));
}

#[test]
fn a_namespace_is_brought_under_its_number_unless_that_was_given_out() {
    let mut state = world(2);
    let bring = |id, name: &str, policy: &Policy| {
        let namespace = Namespace { id: NamespaceId(id), name: name.into(), policy: policy.clone() };
        ControlCommand::BringNamespace { namespace: Box::new(namespace) }
    };
    let (policy, other) = (Policy::default(), Policy { database: Some(0), ..Policy::default() });
    assert_eq!(state.apply(bring(3, "shop", &policy)), ControlOutcome::Namespace(NamespaceId(3)));
    assert_eq!(state.apply(bring(3, "shop", &policy)), ControlOutcome::Namespace(NamespaceId(3)), "asked again");
    assert_eq!(state.apply(bring(1, "blog", &policy)), ControlOutcome::Namespace(NamespaceId(1)), "a gap is filled");
    for (command, refusal) in [
        (bring(3, "wiki", &policy), ControlRefusal::NamespaceNumberUsed(NamespaceId(3))),
        (bring(3, "shop", &other), ControlRefusal::NamespaceNumberUsed(NamespaceId(3))),
        (bring(5, "shop", &policy), ControlRefusal::NamespaceExists("shop".into())),
        (bring(5, "a b", &policy), ControlRefusal::BadNamespaceName("a b".into())),
        (bring(5, "wiki", &other), ControlRefusal::DatabaseTaken { database: 0, owner: "default".into() }),
    ] {
        assert_eq!(refused(&mut state, command), refusal);
    }
    assert_eq!(create_namespace(&mut state, "wiki", Policy::default()), NamespaceId(4));
    drop_namespace(&mut state, "shop");
    let used = ControlRefusal::NamespaceNumberUsed(NamespaceId(3));
    assert_eq!(refused(&mut state, bring(3, "shop", &policy)), used, "it was dropped");
}

#[test]
fn what_somebody_else_changed_meanwhile_is_not_overwritten() {
    let mut state = world(2);
    let routing = |over, region| ControlCommand::SetRouting {
        over,
        countries: BTreeMap::from([("DE".to_owned(), RegionId(region))]),
        fallback: None,
    };
    assert_eq!(state.apply(routing(0, 1)), ControlOutcome::Done);
    assert_eq!(state.apply(routing(0, 0)), ControlOutcome::Refused(ControlRefusal::Changed { now: 1 }));
    assert_eq!(state.apply(routing(1, 9)), ControlOutcome::Refused(ControlRefusal::UnknownRegion(RegionId(9))));
    let policy = Policy { ack_regions: 1, ..Policy::default() };
    let set = |over| ControlCommand::SetNamespace { name: "default".into(), over, policy: Box::new(policy.clone()) };
    assert_eq!(state.apply(set(Some(0))), ControlOutcome::Namespace(NamespaceId(0)));
    assert_eq!(state.apply(set(Some(0))), ControlOutcome::Refused(ControlRefusal::Changed { now: 1 }));
    assert_eq!(state.apply(set(None)), ControlOutcome::Namespace(NamespaceId(0)));
}
