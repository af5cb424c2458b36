//! A region that is away, and what the world agrees on about its return.

use super::*;
use crate::{
    control::{ControlCommand, Report, Step, samples::*},
    ids::{NamespaceId, NodeId, Slot},
    policy::Policy,
    reconciliation::Tally,
};
use std::collections::BTreeSet;

/// Takes a region's right to act away and gives it to another one. The regions in `silent` do not answer.
fn replace(state: &mut ControlState, lost: RegionId, heir: RegionId, silent: &[RegionId]) {
    done(state, give_up(lost));
    for home in changing_hands(state) {
        gather(state, home, [NA, EU, APAC].into_iter().filter(|region| *region != lost && !silent.contains(region)));
        hand_to(state, home, heir);
    }
}

const OUTRUN: ControlCommand = ControlCommand::Outrun { region: APAC, tombstones: 9, at: 6 };
const FORGET: ControlCommand = ControlCommand::Forget { region: APAC, at: 6 };

#[test]
fn a_region_that_returns_by_copy_takes_over_only_with_a_whole_copy() {
    let mut state = world(3);
    assert_eq!(refused(&mut state, OUTRUN), ControlRefusal::Phase(APAC), "it serves");
    replace(&mut state, APAC, EU, &[]);
    assert_eq!(state.regions[&APAC].returns_by(), Return::Merge);
    done(&mut state, OUTRUN);
    assert!(state.regions[&APAC].returns_by() == Return::Copy && !state.regions[&APAC].is_waited_for());
    take(&mut state, APAC, Step::Return);
    assert_eq!(refuse(&mut state, APAC, Step::Emptied), ControlRefusal::Phase(APAC), "its writes would be lost");
    take(&mut state, APAC, Step::Settled { by: APAC, orphans: Tally::default() });
    assert_eq!(refuse(&mut state, APAC, Step::Reconciled), ControlRefusal::Phase(APAC), "it has what ended meanwhile");
    take(&mut state, APAC, Step::Emptied);
    assert!(state.regions[&APAC].is_waited_for() && state.last_change_of_hands == state.version);
    assert_eq!(refuse(&mut state, APAC, Step::Emptied), ControlRefusal::Phase(APAC), "that would drop what it copies");
    let back = ControlCommand::Failback { region: APAC, at: 8 };
    assert_eq!(refused(&mut state, back.clone()), ControlRefusal::NotReconciled(APAC));
    take(&mut state, APAC, Step::Reconciled);
    done(&mut state, back);
}

#[test]
fn what_a_region_has_that_returns_by_copy_does_not_count() {
    let mut state = world(3);
    replace(&mut state, APAC, EU, &[]);
    done(&mut state, OUTRUN);
    done(&mut state, give_up(EU));
    take(&mut state, EU, Step::Waited { quiet_ms: u64::MAX });
    let report = Report::from([((EU, crate::ShardId(0)), crate::control::FeedPosition::default())]);
    take(&mut state, EU, Step::Report { region: APAC, report: report.clone() });
    take(&mut state, EU, Step::Report { region: NA, report: report.clone() });
    let reports = &state.regions[&EU].handover().expect("under way").reports;
    assert_eq!((&reports[&APAC], &reports[&NA]), (&Report::new(), &report));
}

#[test]
fn a_region_is_waited_for_while_only_it_may_have_a_write() {
    let mut state = world(3);
    let policy = Policy { ack_regions: 1, ..Policy::default() };
    assert_eq!(create_namespace(&mut state, "bank", policy), NamespaceId(1));
    replace(&mut state, APAC, NA, &[]);
    replace(&mut state, EU, NA, &[APAC]);
    assert_eq!(state.regions[&EU].unheard, [APAC].into());
    assert_eq!(refused(&mut state, OUTRUN), ControlRefusal::HasAwaitedWrites(APAC));
    assert_eq!(drop_namespace(&mut state, "bank"), NamespaceId(1));
    done(&mut state, OUTRUN);
    assert!(state.regions[&EU].unheard.is_empty(), "nothing is asked of it");
}

#[test]
fn a_forgotten_region_never_returns_and_its_sessions_are_written_by_others() {
    let mut state = world(3);
    assert_eq!(refused(&mut state, FORGET), ControlRefusal::NotGone(APAC));
    replace(&mut state, APAC, EU, &[]);
    done(&mut state, FORGET);
    done(&mut state, FORGET);
    let forgotten = ControlRefusal::Forgotten(APAC);
    let (entrances, place, voter) = (BTreeSet::new(), None, Some(NodeId(1)));
    let amend = ControlCommand::Amend { region: APAC, entrances: entrances.clone(), place, heirs: Vec::new(), voter };
    let returns = step(&state, APAC, Step::Return);
    for command in [join(APAC.0, "r2", None), amend, returns, OUTRUN] {
        assert_eq!(refused(&mut state, command), forgotten);
    }
    let another = ControlCommand::Join { region: APAC, mark: 99, name: "new".into(), entrances, place, voter: None };
    assert!(matches!(refused(&mut state, another), ControlRefusal::RegionNumberTaken { .. }));
    assert!(state.is_settled() && state.members().count() == 2 && !state.regions[&APAC].away);
    let acting = |state: &ControlState| state.acting(APAC, Slot::default()).map(|acting| acting.region);
    assert_eq!(acting(&state), Some(EU));
    done(&mut state, give_up(EU));
    for home in [EU, APAC] {
        gather(&mut state, home, [NA]);
        assert_eq!(refuse(&mut state, home, Step::Report { region: APAC, report: Report::new() }), forgotten);
        hand_to(&mut state, home, NA);
        assert!(!state.regions[&home].unheard.contains(&APAC));
    }
    assert_eq!(acting(&state), Some(NA), "who acts for it is replaced as before");
}
