use super::*;
use crate::control::samples::{NA, leased, world};

const LEASE_MS: u64 = 3_000;

/// The first failure within five minutes, with its second. `heartbeat` says what a node of a region sends in a second.
fn first_failure(heartbeat: impl Fn(RegionId, u64, u64) -> Option<bool>) -> Option<(u64, Failure)> {
    let (state, mut liveness) = (leased(world(3), LEASE_MS), Liveness::default());
    (0..300_000).step_by(375).find_map(|now_ms| {
        for (region, node) in state.regions.keys().flat_map(|region| (0..3).map(|node| (*region, node))) {
            if let Some(is_healthy) = heartbeat(region, node, now_ms / 1_000) {
                let request = LeaseRequest { node: NodeId(node), seen: 0, homes: [].into(), is_healthy };
                liveness.note(region, &request, LEASE_MS, now_ms);
            }
        }
        let (region, failure) = liveness.find_failed(&state, now_ms)?;
        assert_eq!(region, NA);
        Some((now_ms / 1_000, failure))
    })
}

#[test]
fn a_region_fails_when_it_alone_is_silent_unhealthy_or_flapping() {
    assert_eq!(first_failure(|of, _, second| (of != NA || second < 30).then_some(true)), Some((33, Failure::Silent)));
    let two_stall = |of, node, second| Some(of != NA || node == 0 || second < 30);
    assert_eq!(first_failure(two_stall), Some((35, Failure::Unhealthy)));
    let flapping = first_failure(|of, _, second| (of != NA || second % 4 < 2).then_some(true));
    assert!(matches!(flapping, Some((20..45, Failure::Flapping))), "{flapping:?}");
}

#[test]
fn pauses_and_single_nodes_fail_no_region() {
    assert_eq!(first_failure(|of, _, second| (of != NA || second % 10 < 8).then_some(true)), None);
    assert_eq!(first_failure(|of, node, _| Some(of != NA || node > 0)), None);
}

#[test]
fn trouble_in_all_regions_fails_none() {
    assert_eq!(first_failure(|_, _, second| (second % 4 < 2).then_some(true)), None);
    let is_well = |of, second| second < 30 || second >= if of == NA { 62 } else { 60 };
    assert_eq!(first_failure(|of, _, second| is_well(of, second).then_some(true)), None);
    assert_eq!(first_failure(|of, _, second| Some(is_well(of, second))), None);
}

#[test]
fn a_cluster_that_starts_waits_longer_for_a_late_region() {
    assert_eq!(first_failure(|of, _, _| (of != NA).then_some(true)), Some((9, Failure::Silent)));
}
