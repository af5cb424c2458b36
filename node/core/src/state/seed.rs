//! What an added shard inherits before it serves its first slots.
//!
//! Failovers, residency rules, clears and revocations are logged by the shards in the slot table, so a shard without slots has missed
//! them all. It takes them from the source of its first slots, last of all while those are frozen. What the source logs after the
//! freeze is covered by [`State::recipients`]. Revocations can be many, so they are copied separately.

use super::{Clears, Right, State, apply_context::ApplyContext};
use crate::{
    change_feed::FeedCursor,
    change_stream::{Progress, Source},
    command::Outcome,
    ids::{RegionId, ShardId},
    residency::Residency,
    slot_move::SlotState,
    tombstones::Collectable,
};
use std::collections::{BTreeMap, BTreeSet};

/// The part of a shard's state that belongs to no slot, without the revocations. See [`super::Meta`] for the fields.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShardSeed {
    /// Primary roles and promises.
    pub rights: BTreeMap<RegionId, Right>,
    /// The version of the failover mode.
    pub adopted: Option<u64>,
    /// Where sessions may be held.
    pub residency: Residency,
    /// The version of the cluster metadata that this is from.
    pub residency_as_of: u64,
    /// The tombstones that are known everywhere.
    pub swept: Collectable,
    /// Clears that sessions of lost regions may have missed.
    pub clears: Clears,
    /// The shards of other regions that it has followed.
    pub sources: BTreeSet<Source>,
}

impl State {
    pub(super) fn seed(&self) -> ShardSeed {
        ShardSeed {
            rights: self.rights.clone(),
            adopted: self.adopted,
            residency: (*self.residency).clone(),
            residency_as_of: self.residency_as_of,
            swept: self.swept,
            clears: self.clears.clone(),
            sources: self.followed.keys().copied().collect(),
        }
    }

    /// The shards that have taken slots from this one, or may have. If a caller's slot table lacks one of them, its request to
    /// "all shards" has missed sessions.
    pub fn recipients(&self) -> BTreeSet<ShardId> {
        let aside = self.slots.belongings.keys().filter_map(|slot| self.slots.holds.get(slot));
        let frozen = aside.filter_map(|hold| if let SlotState::Frozen { to, .. } = hold { Some(to.to) } else { None });
        frozen.chain(self.slots.recipients.iter().copied()).collect()
    }
}

impl ApplyContext<'_> {
    /// Seeds may arrive late. Outdated rights make the shard refuse the slots, and everything else only advances.
    pub(super) fn take_seed(&mut self, seed: ShardSeed) -> Outcome {
        if self.state.slots.holds.values().any(SlotState::serves) {
            return Outcome::Done;
        }
        let ShardSeed { rights, adopted, residency, residency_as_of, swept, clears, sources } = seed;
        self.confine(residency_as_of, residency);
        self.swept(swept);
        (self.state.rights, self.state.adopted) = (rights, adopted);
        for (of, cleared) in clears {
            let known = self.state.clears.entry(of).or_default();
            (known.epoch, known.before) = (known.epoch.max(cleared.epoch), known.before.max(cleared.before));
        }
        // A shard without sources would take its region for the only one: it would drop tombstones unasked, and write other regions'
        // sessions. These cursors cover no slot, so each stream begins with a copy.
        for source in sources {
            self.state
                .followed
                .entry(source)
                .or_insert(Progress { cursor: Some(FeedCursor::default()), ..Progress::default() });
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Op,
        samples::{command, slot},
        slot_move::{SlotMove, SlotStep},
    };

    const MOVE: SlotMove = SlotMove { number: 1, from: ShardId(0), to: ShardId(4) };

    fn log(state: &mut State, op: Op) -> Outcome {
        state.apply(1_000, command("any", op), &mut Vec::new())
    }

    fn step(state: &mut State, step: SlotStep) -> Outcome {
        log(state, Op::Slot { slot: slot(7), step })
    }

    #[test]
    fn an_added_shard_needs_a_seed_and_ignores_a_late_one() {
        let (mut source, mut added) = (State::new(RegionId(0), 5), State::new(RegionId(0), 1));
        let late = Op::Seed { seed: added.seed().into() };
        source.followed.insert(Source { region: RegionId(1), shard: ShardId(0) }, Progress::default());
        step(&mut source, SlotStep::Leave(MOVE));
        step(&mut added, SlotStep::Arrive(MOVE));
        assert_eq!(source.recipients(), [].into());
        step(&mut source, SlotStep::Freeze { number: 1 });
        assert_eq!(source.recipients(), [MOVE.to].into());

        let SlotState::Frozen { contents, .. } = source.holds()[&slot(7)] else { panic!("not frozen") };
        added.slots.belongings.clone_from(&source.slots.belongings);
        assert_ne!(step(&mut added, SlotStep::Adopt { number: 1, contents }), Outcome::Done);
        log(&mut added, Op::Seed { seed: source.seed().into() });
        assert_eq!(step(&mut added, SlotStep::Adopt { number: 1, contents }), Outcome::Done);
        log(&mut added, late);
        assert_eq!((added.acts_for(RegionId(0)), added.is_alone()), (Some(5), false));
        assert_eq!(Vec::from_iter(added.incomplete_regions()), [(RegionId(1), 0)]);

        step(&mut source, SlotStep::Drop { number: 1 });
        assert_eq!(State::restore(source.meta(), []).recipients(), [MOVE.to].into());
    }
}
