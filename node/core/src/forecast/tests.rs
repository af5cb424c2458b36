use super::{Event::*, Outage::*, *};
use crate::control::{Phase, Successors, Witness, sample_world};

const NA: RegionId = RegionId(0);
const EU: RegionId = RegionId(1);
const THIRD: RegionId = RegionId(2);

fn nodes(region: RegionId, ids: impl IntoIterator<Item = u64>) -> BTreeSet<Node> {
    ids.into_iter().map(|id| (region, NodeId(id))).collect()
}

/// Regions of three nodes and one shard.
fn regions(count: usize, mode: FailoverMode) -> Cluster {
    let metadata = sample_world(ControlState::default(), &["na", "eu", "apac"][..count], None);
    let group = |region| Group { region, is_shard: true, voters: (1..=3).map(NodeId).collect(), lagging: [].into() };
    let voters = metadata.sites().flat_map(|site| nodes(site, 1..=3)).collect();
    let groups = metadata.sites().map(group).collect();
    Cluster { metadata, voters, groups, ..Cluster::default() }.with_failover(mode)
}

fn with_witness() -> Cluster {
    let mut cluster = regions(2, FailoverMode::Automatic);
    let (name, entrances, behind) = Default::default();
    let voter = Some(NodeId(1));
    cluster.metadata.witnesses.push(Witness { id: THIRD, name, mark: 9, entrances, voter, behind, behind_since: 0 });
    cluster.voters.extend(nodes(THIRD, [1]));
    cluster
}

fn with_eu_failed_over() -> Cluster {
    let mut cluster = with_witness();
    replay::run(&mut cluster.metadata, &[NA, THIRD].into(), &[].into());
    assert_eq!(cluster.metadata.regions[&EU].phase, Phase::Open(Successors::one(NA)));
    cluster
}

fn primaries(cluster: &Cluster, event: Event) -> Vec<Result<RegionId, Outage>> {
    predict(cluster, &event).homes.values().map(|home| home.primary).collect()
}

#[test]
fn three_regions_survive_one_loss_without_undoing_logouts() {
    let mut cluster = regions(3, FailoverMode::Automatic);
    let expected =
        Home { primary: Ok(EU), is_served_in_isolation: false, may_lose_saves: true, may_undo_logouts: false };
    for event in [SiteLost(NA), SiteCutOff(NA), NodesLost(nodes(NA, 1..=2))] {
        assert_eq!(predict(&cluster, &event).homes[&NA], expected, "{event:?}");
    }
    assert_eq!(predict(&cluster, &Failover(NA)).homes[&NA], Home { may_lose_saves: false, ..expected });
    cluster.down_sites.insert(THIRD);
    assert_eq!(primaries(&cluster, SiteLost(NA)), [Err(NoMajority), Err(NoLease), Err(NoMajority)]);
    let forced = predict(&cluster, &ForcedFailover { region: NA, from: EU }).homes[&NA];
    assert_eq!(forced, Home { may_undo_logouts: true, ..expected }, "only the third region may have confirmed them");
}

#[test]
fn under_leases_the_loss_of_one_of_two_regions_stops_both() {
    assert_eq!(primaries(&regions(2, FailoverMode::Operator), SiteLost(EU)), [Ok(NA), Err(TooFewSites)]);
    let mut cluster = regions(2, FailoverMode::Automatic);
    assert_eq!(primaries(&cluster, SiteLost(EU)), [Err(NoLease), Err(TooFewSites)]);
    cluster.metadata.failover.serves_in_isolation = true;
    assert_eq!(primaries(&cluster, SiteLost(EU)), [Ok(NA), Err(TooFewSites)]);
}

#[test]
fn beside_a_witness_the_last_region_needs_all_its_voters() {
    assert_eq!(primaries(&with_witness(), SiteLost(EU)), [Ok(NA), Ok(NA)]);
    let cluster = Cluster { down_sites: [EU].into(), ..with_eu_failed_over() };
    assert_eq!(primaries(&cluster, NodesLost(nodes(NA, [3]))), [Err(NoLease), Err(NoLease)]);
}

#[test]
fn a_region_that_is_behind_takes_over_only_by_force_which_undoes_logouts() {
    let cluster = Cluster { down_sites: [NA].into(), ..with_eu_failed_over() };
    assert_eq!(primaries(&cluster, Nothing), [Err(SuccessorBehind), Err(SuccessorBehind)]);
    assert_eq!(primaries(&cluster, Failover(NA)), [Err(SuccessorBehind), Err(SuccessorBehind)]);
    let forced = predict(&cluster, &ForcedFailover { region: NA, from: EU });
    assert!(forced.homes.values().all(|home| home.primary == Ok(EU) && home.may_undo_logouts), "{forced:?}");
}

#[test]
fn a_region_in_isolation_also_serves_the_sessions_that_it_has_taken_over() {
    let mut cluster = Cluster { down_sites: [EU].into(), ..with_eu_failed_over() };
    cluster.metadata.failover.serves_in_isolation = true;
    assert_eq!(primaries(&cluster, SiteLost(THIRD)), [Ok(NA), Ok(NA)]);
}

#[test]
fn a_region_serves_in_isolation_unless_it_has_learned_of_its_failover() {
    let mut cluster = with_eu_failed_over();
    cluster.metadata.failover.serves_in_isolation = true;
    assert!(!predict(&cluster, &SiteCutOff(EU)).homes[&EU].is_served_in_isolation, "it was connected until now");

    cluster.cut_off.insert(EU);
    let stale = Home { primary: Ok(EU), is_served_in_isolation: true, may_lose_saves: true, may_undo_logouts: true };
    assert_eq!(predict(&cluster, &SiteLost(NA)).homes[&EU], stale);
    for event in [Nothing, ForcedFailover { region: EU, from: NA }] {
        let home = predict(&cluster, &event).homes[&EU];
        assert_eq!((home.primary, home.is_served_in_isolation), (Ok(NA), true), "{event:?}");
    }
}

#[test]
fn a_recreated_control_group_gives_no_lease_to_a_region_that_is_cut_off() {
    let cluster = Cluster { down_sites: [NA].into(), cut_off: [THIRD].into(), ..regions(3, FailoverMode::Automatic) };
    assert_eq!(primaries(&cluster, ForcedFailover { region: NA, from: EU }), [Ok(EU), Ok(EU), Err(NoLease)]);
}

#[test]
fn the_last_node_of_a_region_still_votes() {
    let mut cluster = regions(3, FailoverMode::Automatic);
    (cluster.groups, cluster.without_quorum, cluster.down_nodes) = (Vec::new(), [NA].into(), nodes(NA, 1..=2));
    assert_eq!(primaries(&cluster, NodesLost(nodes(EU, 1..=2))), [Ok(EU), Ok(EU), Ok(THIRD)]);
}

#[test]
fn a_region_with_one_shard_left_is_not_failed_over() {
    let mut cluster = regions(3, FailoverMode::Automatic);
    cluster.groups.push(Group { voters: (3..=5).map(NodeId).collect(), ..cluster.groups[0].clone() });
    let forecast = predict(&cluster, &NodesLost(nodes(NA, 1..=2)));
    assert_eq!((forecast.homes[&NA].primary, forecast.stopped_groups), (Err(ShardsStopped), [0].into()));
}

#[test]
fn a_region_with_a_stopped_shard_holds_up_a_failover_only_under_leases() {
    let primary_of_eu = |mode, event| {
        let mut cluster = Cluster { down_nodes: nodes(NA, 1..=2), ..regions(3, mode) };
        cluster.groups.push(Group { voters: (3..=5).map(NodeId).collect(), ..cluster.groups[0].clone() });
        cluster.voters.extend(nodes(THIRD, 4..=5));
        primaries(&cluster, event)[1]
    };
    assert_eq!(primary_of_eu(FailoverMode::Automatic, SiteLost(EU)), Err(RegionDegraded));
    assert_eq!(primary_of_eu(FailoverMode::Operator, ForcedFailover { region: EU, from: THIRD }), Ok(THIRD));
}
