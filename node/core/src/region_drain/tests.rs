//! Where sessions go when their region is drained: examples and generated worlds.

use super::*;
use crate::{
    control::{
        ControlCommand,
        samples::{APAC, EU, NA, areas, create_namespace, done, give_up, staying, world_at},
    },
    region::DEFAULT_NAMESPACE,
    routing::Coordinates,
};
use proptest::prelude::*;

/// A world whose regions are on the equator, at these longitudes in degrees east.
fn world(degrees: &[Option<i32>]) -> ControlState {
    world_at(degrees.iter().map(|east| east.and_then(|east| Coordinates::new(0, 1_000 * east))))
}

fn drain(world: &mut ControlState, region: RegionId) {
    done(world, ControlCommand::Drain { region, draining: true });
}

fn pin(world: &mut ControlState, names: &[&str]) -> NamespaceId {
    done(world, areas(names));
    create_namespace(world, "stays", staying())
}

#[test]
fn a_session_goes_to_where_it_is_used_from_or_else_to_the_nearest() {
    let mut world = world(&[Some(0), Some(80), Some(-20), None]);
    drain(&mut world, NA);
    let to = |world: &ControlState, used_from| destination(world, NA, DEFAULT_NAMESPACE, used_from);
    assert_eq!(to(&world, None), Ok(APAC), "the nearest");
    assert_eq!(to(&world, Some(EU)), Ok(EU));
    assert_eq!(to(&world, Some(NA)), Ok(APAC), "used at home");
    drain(&mut world, EU);
    assert_eq!(to(&world, Some(EU)), Ok(APAC), "that one is drained, too");
    drain(&mut world, APAC);
    assert_eq!(to(&world, None), Ok(RegionId(3)), "nobody knows how far away");
    drain(&mut world, RegionId(3));
    assert_eq!(to(&world, None), Err(Stays::NoRegion));
}

#[test]
fn what_is_pinned_stays_where_it_may_be_held() {
    let mut world = world(&[Some(0), Some(10), Some(20)]);
    drain(&mut world, NA);
    let there = pin(&mut world, &["a", "b", "a"]);
    assert_eq!(destination(&world, EU, there, Some(NA)), Err(Stays::Pinned));
    assert_eq!(destination(&world, NA, there, Some(EU)), Ok(APAC));
    let sessions = BTreeMap::from([(DEFAULT_NAMESPACE, 7), (there, 2), (NamespaceId(99), 0)]);
    assert_eq!(Forecast::of(&world, NA, &sessions).goes, BTreeMap::from([(EU, 7), (APAC, 2)]));
    assert_eq!(Forecast::of(&world, EU, &sessions).stays, BTreeMap::from([((Stays::Pinned, there), 2)]));
    world.apply(give_up(APAC));
    assert_eq!(destination(&world, NA, there, None), Err(Stays::NoRegion), "it comes back");
    world.apply(give_up(NA));
    assert_eq!(destination(&world, NA, there, None), Err(Stays::NotActing));
}

#[test]
fn a_region_that_is_alone_has_nowhere_to_send_its_sessions() {
    let mut world = world(&[None]);
    drain(&mut world, NA);
    assert_eq!(destination(&world, NA, DEFAULT_NAMESPACE, None), Err(Stays::NoRegion));
}

const REGIONS: u16 = 4;

fn any_region() -> impl Strategy<Value = RegionId> {
    (0..REGIONS).prop_map(RegionId)
}

/// What changes in a world during draining.
#[derive(Clone, Copy, Debug)]
enum Change {
    Drain(RegionId, bool),
    Lose(RegionId),
    /// Some of a shard's sessions move away, all in the same namespace.
    Leave(usize),
}

fn any_change() -> impl Strategy<Value = Change> {
    prop_oneof![
        3 => (any_region(), any::<bool>()).prop_map(|(region, draining)| Change::Drain(region, draining)),
        1 => any_region().prop_map(Change::Lose),
        6 => (0_usize..64).prop_map(Change::Leave),
    ]
}

fn any_world() -> impl Strategy<Value = ControlState> {
    let east = proptest::option::of(-180_i32..180);
    let places = proptest::collection::vec(east, usize::from(REGIONS));
    let names = proptest::collection::vec(proptest::sample::select(&["a", "b", "c"]), usize::from(REGIONS));
    (places, names).prop_map(|(places, names)| {
        let mut world = world(&places);
        pin(&mut world, &names);
        world
    })
}

proptest! {
    /// Whatever happens in the meantime, a session is sent only to a region that accepts it, and not again while
    /// nothing changes; it stays only for the reason that is given.
    #[test]
    fn sessions_leave_for_regions_that_take_them_in_and_stay_for_a_reason(
        mut world in any_world(),
        mut sessions in proptest::collection::vec((any_region(), 0_u32..6, proptest::option::of(any_region())), 0..40),
        changes in proptest::collection::vec(any_change(), 0..40),
    ) {
        for change in changes {
            match change {
                Change::Drain(region, draining) => drop(world.apply(ControlCommand::Drain { region, draining })),
                Change::Lose(region) => drop(world.apply(give_up(region))),
                Change::Leave(which) => {
                    let Some((home, namespace, used_from)) = sessions.get_mut(which) else { continue };
                    let namespace = NamespaceId(*namespace);
                    if !world.regions[&*home].draining {
                        continue;
                    }
                    match destination(&world, *home, namespace, *used_from) {
                        Ok(to) => {
                            prop_assert!(to != *home && takes_in(&world, (*home, to), namespace));
                            if used_from.is_some_and(|from| from != *home && takes_in(&world, (*home, from), namespace)) {
                                prop_assert_eq!(Some(to), *used_from);
                            }
                            *home = to;
                            prop_assert!(!world.regions[&to].draining, "it does not go on at once");
                        }
                        Err(why) => {
                            let taking = world.regions.keys().any(|to| to != home && takes_in(&world, (*home, *to), namespace));
                            let acts = world.regions[&*home].phase == Phase::Serving;
                            prop_assert!(!acts || !taking);
                            prop_assert_eq!(why == Stays::NotActing, !acts);
                            let pinned = world.regions.keys().all(|to| to == home || !world.residency.allows(*to, namespace, *home));
                            prop_assert_eq!(why == Stays::Pinned, acts && pinned);
                        }
                    }
                }
            }
        }
    }

    /// A forecast counts every session once, and matches what would happen to each.
    #[test]
    fn forecasts_add_up(
        mut world in any_world(),
        from in any_region(),
        drained in proptest::collection::vec(any_region(), 0..3),
        counts in proptest::collection::btree_map((0_u32..6).prop_map(NamespaceId), 0_u64..100, 0..6),
    ) {
        drained.into_iter().for_each(|region| drain(&mut world, region));
        let forecast = Forecast::of(&world, from, &counts);
        let told: u64 = forecast.goes.values().chain(forecast.stays.values()).sum();
        prop_assert_eq!(told, counts.values().sum::<u64>());
        for (to, count) in &forecast.goes {
            let theirs = counts.iter().filter(|(namespace, _)| destination(&world, from, **namespace, None) == Ok(*to));
            prop_assert_eq!(*count, theirs.map(|(_, count)| count).sum::<u64>());
        }
        for ((why, namespace), count) in &forecast.stays {
            prop_assert_eq!(destination(&world, from, *namespace, None), Err(*why));
            prop_assert_eq!(count, &counts[namespace]);
        }
    }
}
