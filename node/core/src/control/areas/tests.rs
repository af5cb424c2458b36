use super::*;
use crate::{
    ShardId,
    control::{
        Cause, ControlCommand, FeedPosition, Report, Step, Successors,
        samples::{
            self, AT, create_namespace, done, gather, give_up, hand_to, refuse, refused, serving, staying, take,
        },
    },
    failover::heir_among,
    policy::DEFAULT_NAMESPACE,
};

const WEST: RegionId = RegionId(0);
const NORTH: RegionId = RegionId(1);
const NA: RegionId = RegionId(2);
const ASIA: RegionId = RegionId(3);

fn world() -> (ControlState, NamespaceId) {
    let mut world = samples::world(4);
    done(&mut world, samples::areas(&["europe", "europe", "americas", "asia"]));
    let shop = create_namespace(&mut world, "shop", staying());
    (world, shop)
}

fn set(policy: Policy) -> ControlCommand {
    ControlCommand::SetNamespace { name: "shop".into(), over: None, policy: Box::new(policy) }
}

#[test]
fn a_namespace_stays_only_where_every_region_has_an_area_and_is_at_rest() {
    let mut world = samples::world(3);
    create_namespace(&mut world, "shop", Policy::default());
    assert_eq!(refused(&mut world, set(staying())), AreaRefusal::Missing("r0".into()).into());
    assert_eq!(refused(&mut world, samples::areas(&["a", "a"])), AreaRefusal::Missing("r2".into()).into());
    done(&mut world, samples::areas(&["a", "a", "b"]));
    assert_eq!(world.residency.version, 0, "areas alone change nothing for shards");
    let too_few = AreaRefusal::TooFewForAck { namespace: "shop".into(), area: "b".into() };
    assert_eq!(refused(&mut world, set(Policy { ack_regions: 1, ..staying() })), too_few.into());
    done(&mut world, give_up(NORTH));
    assert_eq!(refused(&mut world, set(staying())), AreaRefusal::NotAtRest("r1".into()).into());
}

#[test]
fn only_what_tightens_is_erased_and_a_region_leaves_its_area_only_if_that_is_meant() {
    let (mut world, _) = world();
    let all_reach = |world: &mut ControlState, stage| {
        for region in [WEST, NORTH, NA, ASIA] {
            done(world, ControlCommand::Comply { region, version: world.residency.version, stage });
        }
        world.world_stage()
    };
    assert_eq!(world.world_stage(), Stage::Sorting);
    assert_eq!(all_reach(&mut world, Stage::Erasing), Stage::Erasing);
    assert_eq!(all_reach(&mut world, Stage::Done), Stage::Done);
    let moved = samples::areas(&["europe", "americas", "americas", "asia"]);
    assert_eq!(refused(&mut world, moved), AreaRefusal::WouldLeave("r1".into()).into());
    let late = ControlCommand::Comply { region: NA, version: world.residency.version, stage: Stage::Done };
    world.apply(set(Policy::default()));
    assert!(matches!(refused(&mut world, late), ControlRefusal::Changed { .. }));
    assert_eq!(world.world_stage(), Stage::Sorting);
    assert_eq!(all_reach(&mut world, Stage::Erasing), Stage::Done);
}

#[test]
fn moves_wait_for_other_areas_to_evict_their_replicas() {
    let (mut world, shop) = world();
    assert_eq!(world.move_blocker(WEST, NamespaceId(0)), None, "it is not pinned");
    for region in [NA, ASIA] {
        assert_eq!(world.move_blocker(WEST, shop), Some(region));
        let version = world.residency.version;
        done(&mut world, ControlCommand::Comply { region, version, stage: Stage::Erasing });
    }
    assert_eq!(world.move_blocker(WEST, shop), None, "its own area are witnesses");
}

#[test]
fn only_a_region_of_the_area_takes_over_and_the_cut_is_where_that_has_come() {
    let (mut world, _) = world();
    done(&mut world, give_up(WEST));
    gather(&mut world, WEST, []);
    for (region, index) in [(NORTH, 90), (NA, 100)] {
        let report = Report::from([(
            (WEST, ShardId(0)),
            FeedPosition { stamp: index, index, head: index, age_ms: None, copied: None },
        )]);
        take(&mut world, WEST, Step::Report { region, report });
    }
    assert_eq!(refuse(&mut world, WEST, Step::Name { successors: Successors::one(NA) }), ControlRefusal::NotAble(NA));
    assert_eq!(heir_among(&world, &world.regions[&WEST], |other| other != NORTH), None);
    hand_to(&mut world, WEST, NORTH);
    assert_eq!(world.regions[&WEST].cut[&(WEST, ShardId(0))].index, 90, "the rest is settled when it is back");
    assert!(!world.is_closed(&world.regions[&WEST]));
}

#[test]
fn a_region_that_is_alone_is_replaced_for_what_need_not_stay_and_waited_for() {
    let (mut world, _) = world();
    done(&mut world, give_up(NA));
    gather(&mut world, NA, [WEST]);
    hand_to(&mut world, NA, WEST);
    assert!(world.is_closed(&world.regions[&NA]) && serving(&world, NA, DEFAULT_NAMESPACE).is_some());
    let outrun = ControlCommand::Outrun { region: NA, tombstones: 1, at: AT };
    assert_eq!(refused(&mut world, outrun), AreaRefusal::OnlyHolder("r2".into()).into());
    assert_eq!(refused(&mut world, set(Policy::default())), AreaRefusal::NotAtRest("r2".into()).into());
    done(&mut world, ControlCommand::Forget { region: NA, at: AT });
    world.apply(set(Policy::default()));
    world.apply(set(staying()));
    assert!(world.residency.is_same_area(NA, WEST), "nobody else has its sessions by now");
}

#[test]
fn an_area_that_is_lost_as_a_whole_can_be_given_up() {
    let (mut world, _) = world();
    for lost in [WEST, NORTH] {
        done(&mut world, ControlCommand::Fence { region: lost, cause: Cause::Operator { force: true }, at: AT });
        gather(&mut world, lost, [NA, ASIA]);
    }
    assert!(world.is_heirless(&world.regions[&WEST]));
    samples::namespace_done(&mut world, set(Policy::default()));
    assert_eq!(refuse(&mut world, WEST, Step::Name { successors: Successors::one(NA) }), ControlRefusal::NotAble(NA));
    let late = Report::from([(
        (WEST, ShardId(0)),
        FeedPosition { stamp: 100, index: 100, head: 100, age_ms: None, copied: None },
    )]);
    take(&mut world, WEST, Step::Report { region: NA, report: late });
    hand_to(&mut world, WEST, NA);
    assert!(world.regions[&WEST].cut.is_empty(), "all that it has written is settled when it is back");
}
