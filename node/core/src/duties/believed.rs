//! For which other home regions a shard accepts what it copies for one of them, while the region writes format 11 or an earlier one.
//!
//! A shard lets nobody replace its copy of a session whose home region is changing hands, since it may have to settle that copy. Only
//! the control group knows when nothing is left to settle, so the entries that bring the records say it.

use crate::{
    Key, Record, RegionId,
    control::{ControlState, Region},
    state::HomeEpochs,
};

/// The home regions, with their epochs, whose sessions here may be replaced by copied records.
#[derive(Clone, Debug, Default)]
pub struct Believed {
    by_any: HomeEpochs,
    /// Only by sessions that have moved to the home region for which they are copied.
    by_moved: HomeEpochs,
}

impl Believed {
    /// For a copy from the region that acts: this region's own home, if its writes are settled and it has not taken over again
    /// yet. Other regions may have given an id of its sessions to a session of another home region meanwhile.
    pub fn to_level(world: &ControlState, here: RegionId) -> Self {
        let own = world.regions.get(&here);
        let is_settled = |own: &&Region| own.orphans.is_some() && !own.diverged && !own.holders().contains(&here);
        Self { by_any: own.filter(is_settled).map(|own| (here, own.epoch)).into_iter().collect(), ..Self::default() }
    }

    /// For a region that is about to act: all home regions for which it has nothing to settle. If it has not heard that a session
    /// has left one of them, it would otherwise begin without what was written since, and nobody would bring that later.
    pub fn to_catch_up(world: &ControlState, here: RegionId) -> Self {
        let settled = world.regions.values().filter(|home| !home.may_act(here) && !home.is_unsettled(here));
        Self { by_moved: settled.map(|home| (home.id, home.epoch)).collect(), ..Self::default() }
    }

    /// The records of a page for `home`, in the parts that are logged one by one, each with whom it is accepted for.
    pub fn parts(&self, home: RegionId, mut records: Vec<(Key, Record)>) -> Vec<(HomeEpochs, Vec<(Key, Record)>)> {
        let is_apart = |record: &Record| record.home == home && record.version.home_epoch > 0;
        let moved: Vec<_> =
            records.extract_if(.., |(_, record)| !self.by_moved.is_empty() && is_apart(record)).collect();
        let mut parts = vec![(self.by_any.clone(), records)];
        if !moved.is_empty() {
            parts.push((self.by_moved.clone(), moved));
        }
        parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Command, Condition, Expiry, NamespaceId, Op, Outcome, ShardId, State,
        change_feed::FeedBounds,
        change_stream::{Absorbed, Piece, Source, Span},
        control::{Cause, ControlCommand},
        duties::tests::{does, world_of},
        state::Edition,
    };

    const NA: RegionId = RegionId(0);
    const EU: RegionId = RegionId(1);
    const APAC: RegionId = RegionId(2);

    fn key() -> Key {
        Key::new(NamespaceId(0), b"s").expect("a good id")
    }

    fn run(state: &mut State, op: Op) {
        let outcome = state.apply(1_000, Command::internal(key(), op), &mut Vec::new());
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }

    fn set(value: &str) -> Op {
        let (value, condition) = (value.as_bytes().into(), Condition::Always);
        Op::Set { value, expiry: Expiry::Default, condition, get: false, owner: None }
    }

    fn pull(to: &mut State, from: &State, home: RegionId, believed: &Believed) {
        let all = FeedBounds { entries_max: usize::MAX, bytes_max: u64::MAX };
        let page = from.held_page((home, to.region()), 0, &Span::all_after(None), all);
        let records = page.records.into_iter().map(|(key, record)| (key, (*record).clone())).collect();
        for (believed, records) in believed.parts(home, records) {
            let piece =
                Piece::Held { asked: u64::MAX, home, epoch: to.promised(home), records, edits: Default::default() };
            let source = Source { region: from.region(), shard: ShardId(0) };
            run(
                to,
                Op::Absorb {
                    absorbed: Box::new(Absorbed {
                        source,
                        as_of: 0,
                        believed,
                        unreconciled: [].into(),
                        piece,
                        receipts: Vec::new(),
                    }),
                },
            );
        }
    }

    #[test]
    fn who_catches_up_gets_a_session_that_has_come_from_a_home_that_changes_hands_too() {
        let [mut na, mut eu, mut apac] = [NA, EU, APAC].map(|region| State::new(region, 1));
        [&mut na, &mut eu, &mut apac].into_iter().for_each(|state| state.edition = Edition::Format11);
        run(&mut eu, set("old"));
        pull(&mut na, &eu, EU, &Believed::default());
        run(&mut eu, Op::Release { to: APAC, leaves_area: false });
        pull(&mut apac, &eu, APAC, &Believed::default());
        run(&mut apac, set("new"));

        let mut world = world_of(&["na", "eu", "apac"]);
        for home in [EU, APAC] {
            does(&mut world, ControlCommand::Fence { region: home, cause: Cause::Operator { force: false }, at: 9 });
            run(&mut na, Op::Promise { home, epoch: world.regions[&home].epoch, holders: [home].into() });
        }
        let mut unsettled = world.clone();
        unsettled.regions.get_mut(&EU).expect("a region").lost_successors.insert(NA, None);
        pull(&mut na, &apac, APAC, &Believed::to_catch_up(&unsettled, NA));
        assert_eq!(na.record(&key()).map(|record| record.home), Some(EU), "its copy may have to be settled");
        pull(&mut na, &apac, APAC, &Believed::to_catch_up(&world, NA));
        assert_eq!(na.record(&key()), apac.record(&key()));
    }
}
