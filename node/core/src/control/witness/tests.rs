use super::*;
use crate::control::{Admitted, ControlCommand, Diagnosis, Step, Successors, samples::*};

const WITNESS: RegionId = RegionId(9);

fn admit(region: RegionId, name: &str, is_witness: bool) -> ControlCommand {
    ControlCommand::Admit { region, admitted: Admitted { name: name.into(), entrances: [].into(), is_witness } }
}

fn join_witness(mark: u128) -> ControlCommand {
    ControlCommand::JoinWitness { region: WITNESS, mark, name: "w".into(), entrances: [].into(), voter: NodeId(1) }
}

pub(super) fn lose(region: RegionId) -> ControlCommand {
    ControlCommand::Fence { region, cause: Cause::Lost, at: AT }
}

/// Two regions that have each other's writes, and a witness.
pub(in crate::control) fn witnessed() -> ControlState {
    let mut state = world(2);
    done(&mut state, admit(WITNESS, "w", true));
    done(&mut state, join_witness(9));
    assert_eq!((state.failover.mode, state.awaited_sync()), (FailoverMode::Automatic, None));
    let mut state = leased(state, 3_000);
    assert_eq!(refused(&mut state, lose(NA)), ControlRefusal::NotAutomatic(NA));
    let since = state.awaited_sync().expect("both are behind");
    done(&mut state, ControlCommand::ConfirmSync { since });
    state
}

#[test]
fn only_an_operator_makes_a_region_primary_that_is_behind() {
    let mut state = witnessed();
    done(&mut state, lose(EU));
    gather(&mut state, EU, [EU]);
    assert_eq!(refuse(&mut state, EU, Step::Name { successors: Successors::one(EU) }), ControlRefusal::NotAble(EU));
    done(&mut state, give_up(NA));
    hand_to(&mut state, EU, EU);
    gather(&mut state, NA, [EU]);
    hand_to(&mut state, NA, EU);
}

#[test]
fn a_region_whose_successor_is_given_up_takes_its_sessions_back_unreconciled() {
    let mut state = witnessed();
    done(&mut state, lose(NA));
    gather(&mut state, NA, [EU]);
    hand_to(&mut state, NA, EU);
    let (cause, diagnosis) = (Cause::Operator { force: true }, Diagnosis { failure: None, silent_ms: 0 });
    done(&mut state, ControlCommand::FailOver { region: EU, cause, at: AT, diagnosis });
    for home in [NA, EU] {
        gather(&mut state, home, [NA]);
        hand_to(&mut state, home, NA);
        assert!(state.regions[&home].is_unsettled(EU) && !state.regions[&home].is_unsettled(NA));
    }
}

#[test]
fn a_region_is_behind_again_if_its_successor_returns_after_being_given_up() {
    let mut state = witnessed();
    done(&mut state, lose(NA));
    gather(&mut state, NA, [EU]);
    hand_to(&mut state, NA, EU);
    done(&mut state, give_up(EU));
    for home in [EU, NA] {
        gather(&mut state, home, [NA, EU]);
        hand_to(&mut state, home, EU);
    }
    assert!(state.is_behind(NA));
}

#[test]
fn a_witness_joins_only_two_regions_in_its_role_and_with_its_disk() {
    for regions in [1, 3] {
        assert_eq!(refused(&mut world(regions), admit(WITNESS, "w", true)), WitnessRefusal::NeedsTwoRegions.into());
    }
    for (is_witness, wrong) in [(true, join(WITNESS.0, "w", None)), (false, join_witness(9))] {
        let mut state = world(2);
        done(&mut state, admit(WITNESS, "w", is_witness));
        assert_eq!(refused(&mut state, wrong), WitnessRefusal::WrongRole("w".into()).into());
    }
    let mut state = witnessed();
    done(&mut state, admit(WITNESS, "w", true));
    let taken = refused(&mut state, join_witness(10));
    assert!(matches!(taken, ControlRefusal::RegionNumberTaken { .. }));
    assert!(taken.explain(&state).contains("has lost its data directory"));
    assert_eq!(refused(&mut state, admit(APAC, "apac", false)), WitnessRefusal::Exists("w".into()).into());
}

#[test]
fn retiring_the_witness_makes_failover_manual_and_room_for_a_region() {
    let mut state = witnessed();
    done(&mut state, ControlCommand::RetireWitness { region: WITNESS });
    assert_eq!((state.failover.mode, state.sites().count()), (FailoverMode::Operator, 2));
    assert_eq!(refused(&mut state, join_witness(9)), ControlRefusal::Forgotten(WITNESS));
    done(&mut state, admit(APAC, "apac", false));
}
