//! The request planner: given a request and what its shard knows, it names the next step. The cluster crate's `routing` executes them.
//!
//! [`plan_read`] and [`plan_write`] begin with [`route`], which finds a key's primary. [`crate::key_leases`] says what a primary has
//! to recall, and [`Logouts`] what another region has to confirm.

mod batches;
mod contention;
mod logouts;
mod move_quorum;
mod reads;
pub mod retry;
mod view;
mod writes;

pub use batches::{ordered_prefix, split_by_key};
pub use contention::Contention;
pub use logouts::{Confirmation, Logouts, may_log_out};
pub use move_quorum::MoveQuorum;
pub use reads::{ReadStep, plan_read};
pub use view::{Location, Replica, RoutingPolicy, ShardView};
pub use writes::{Findings, Primaries, WriteStep, plan_write};

use crate::{Bug, Key, PlantedBugs, RegionId, ShardId, State, control::ControlState};

/// Which region orders the writes of a session, as far as a shard can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderedBy {
    /// This one.
    Here,
    /// Another shard of this region serves the session's slot: the given one, if that is known.
    Astray(Option<ShardId>),
    /// This other region.
    Away(RegionId),
    /// No region at present. The session belongs to the given home region.
    Nobody(RegionId),
    /// This region does not know the session; another one may.
    Unknown,
}

/// What is known of a key besides its record. They matter only if there is none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Hints {
    /// The home region that its id states, if it was minted.
    pub minted_in: Option<RegionId>,
    /// The region in which this one has just written or found it.
    pub found_in: Option<RegionId>,
}

/// Which region serves `key`, by a shard's `state` and the cluster metadata.
pub fn route(state: &State, world: Option<&ControlState>, key: &Key, hints: Hints) -> OrderedBy {
    if !state.serves(key.slot()) {
        return OrderedBy::Astray(state.served_by(key.slot()));
    }
    if let Some(home) = state.home(key) {
        return route_home(state, world, home, key);
    }
    // Even a minted id does not say whether its session has left the area.
    if state.is_partial(key.namespace()) {
        return OrderedBy::Unknown;
    }
    // Requests to a region that was failed over would fail, and each would renew the hint.
    let found_in = hints.found_in.filter(|region| !world.is_some_and(|world| is_replaced(world, *region)));
    match hints.minted_in.map_or(OrderedBy::Unknown, |home| route_home(state, world, home, key)) {
        // An id that was minted for this region may have been created elsewhere, by a write that was in flight at a failback.
        by_id @ (OrderedBy::Here | OrderedBy::Unknown) => found_in.map_or(by_id, OrderedBy::Away),
        by_id => by_id,
    }
}

/// Whether others have taken over from a region. Until then, its newest keys must not count as missing.
fn is_replaced(world: &ControlState, region: RegionId) -> bool {
    let primaries = world.regions.get(&region).map(|known| known.holders()).unwrap_or_default();
    !primaries.is_empty() && world.regions.values().all(|home| !home.holders().contains(&region))
}

/// Which region serves `key` if it has this `home`.
pub fn route_home(state: &State, world: Option<&ControlState>, home: RegionId, key: &Key) -> OrderedBy {
    match primary(world, home, key, state.plants) {
        Some(region) if region != state.region() => OrderedBy::Away(region),
        // The shard may not have logged yet that it is the primary, or may have logged already that it no longer is.
        Some(_) if state.acts_for(home).is_some() => OrderedBy::Here,
        Some(_) | None => OrderedBy::Nobody(home),
    }
}

/// The primary of a key with this `home`. A home region that the control group does not know is its own.
///
/// `None` during a handover, while a write that waited for other regions (`ack`) may be known only to a region that has not
/// answered since, and if the key is pinned to an area of which no region is left.
pub fn primary(world: Option<&ControlState>, home: RegionId, key: &Key, plants: PlantedBugs) -> Option<RegionId> {
    let Some((world, known)) = world.and_then(|world| Some((world, world.regions.get(&home)?))) else {
        return Some(home);
    };
    let is_open = plants.has(Bug::GeoOpensWithoutQuorum) || world.is_covered(key.namespace(), known);
    let may_hold = |region: &RegionId| world.residency.allows(*region, key.namespace(), home) || known.is_forgotten();
    world.acting(home, key.slot()).filter(|_| is_open).map(|acting| acting.region).filter(may_hold)
}

/// Whether `region` may have created the session of an id that was minted for `home`, or shares an area with its creator. A
/// successor creates such sessions while `home` is failed over, also from another area unless the namespace is pinned.
pub fn serves_minted_id(world: &ControlState, region: RegionId, home: RegionId, key: &Key) -> bool {
    world.residency.is_same_area(home, region)
        || primary(Some(world), home, key, PlantedBugs::default()) == Some(region)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Command, NamespaceId, Op,
        control::samples::{APAC, EU, NA, done, gather, give_up, hand_to, world},
    };

    #[test]
    fn a_record_counts_before_the_id_and_the_id_before_a_recent_request() {
        let (mut state, mut world) = (State::new(NA, 1), world(3));
        let key = Key::new(NamespaceId(0), b"s").expect("an id");
        let hints = |minted_in, found_in| Hints { minted_in, found_in };
        assert_eq!(route(&state, Some(&world), &key, hints(None, None)), OrderedBy::Unknown);
        assert_eq!(route(&state, Some(&world), &key, hints(Some(NA), None)), OrderedBy::Here);
        assert_eq!(route(&state, Some(&world), &key, hints(Some(NA), Some(APAC))), OrderedBy::Away(APAC));
        assert_eq!(route(&state, Some(&world), &key, hints(Some(EU), Some(APAC))), OrderedBy::Away(EU));

        state.apply(1, Command::internal(key.clone(), Op::Increment { by: 1 }), &mut Vec::new());
        let misleading = hints(Some(EU), Some(EU));
        assert_eq!(route(&state, Some(&world), &key, misleading), OrderedBy::Here);
        done(&mut world, give_up(NA));
        assert_eq!(route(&state, Some(&world), &key, misleading), OrderedBy::Nobody(NA));
        gather(&mut world, NA, [EU, APAC]);
        hand_to(&mut world, NA, APAC);
        assert_eq!(route(&state, Some(&world), &key, misleading), OrderedBy::Away(APAC));
    }

    #[test]
    fn a_successor_in_another_area_serves_minted_ids_unless_they_are_pinned() {
        let (mut world, key) = (world(3), Key::new(NamespaceId(0), b"s").expect("an id"));
        let serving = |world: &ControlState| [NA, EU, APAC].map(|region| serves_minted_id(world, region, NA, &key));
        assert_eq!(serving(&world), [true, false, false]);
        done(&mut world, give_up(NA));
        gather(&mut world, NA, [EU, APAC]);
        hand_to(&mut world, NA, APAC);
        assert_eq!(serving(&world), [true, false, true]);
        world.residency.staying.insert(key.namespace());
        assert_eq!(serving(&world), [true, false, false]);
    }

    #[test]
    fn a_recent_request_does_not_lead_to_a_region_that_was_failed_over() {
        let (state, mut world) = (State::new(EU, 1), world(3));
        let (key, hints) =
            (Key::new(NamespaceId(0), b"s").expect("an id"), Hints { minted_in: None, found_in: Some(NA) });
        assert_eq!(route(&state, Some(&world), &key, hints), OrderedBy::Away(NA));
        done(&mut world, give_up(NA));
        assert_eq!(route(&state, Some(&world), &key, hints), OrderedBy::Away(NA));
        gather(&mut world, NA, [EU, APAC]);
        hand_to(&mut world, NA, APAC);
        assert_eq!(route(&state, Some(&world), &key, hints), OrderedBy::Unknown);
    }
}
