//! Requests for sessions that stay in their area: see [`sojourn_core::residency`].
//!
//! No copy says that another area has a session, so every unknown id is looked for in all regions before anything is written. Only
//! the id is sent for that. A command goes to one region as a whole, so its sessions have to be in one area.

use super::{OrderedBy, SessionRouter, colocation::Primaries, lookups::Lookups};
use crate::shards::Shard;
use futures::future::try_join_all;
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{
    Command, Key, Op, Outcome, Projection, Refusal, RegionId,
    command::{MintedIds, MoveStep},
    control::{ControlState, Region},
    minted_ids::Provenance,
    policy::Reads,
};
use std::collections::BTreeSet;

/// Where a command is written.
#[derive(PartialEq)]
pub(super) enum Target {
    /// In this region.
    At(RegionId),
    /// The same, but only if it changes something. None of its sessions was found, and an unreachable area may have one.
    IfEffective(RegionId),
    /// Where its keys are once they have been moved together. These are their primaries now.
    Scattered(Primaries),
    /// Nowhere.
    Refused(Refusal),
    /// In the background. This is its outcome.
    Answered(Outcome),
}

/// What the search for one of a command's sessions has found.
struct Located {
    /// The region that orders it, or in which the command would create it. `None` if that is wherever its other sessions are.
    region: Option<RegionId>,
    presence: Presence,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Presence {
    Missing,
    /// Missing in the regions that could be asked.
    Uncertain,
    Found,
}

impl Located {
    fn at(region: RegionId) -> Self {
        Self { region: Some(region), presence: Presence::Found }
    }
}

impl SessionRouter {
    /// The regions at which commands are written. All are looked for at once, as each may take a round trip.
    pub(super) async fn targets_in_areas(&self, held: &Shard, commands: &[Command]) -> Result<Vec<Target>, WriteError> {
        try_join_all(commands.iter().map(|command| self.target_in_area(held, command, None))).await
    }

    /// The same for one command, whose keys may just have been `moved_to` a region.
    pub(super) async fn target_in_area(
        &self,
        held: &Shard,
        command: &Command,
        moved_to: Option<RegionId>,
    ) -> Result<Target, WriteError> {
        let namespace = command.key.namespace();
        if !is_partial(held, &command.key) || matches!(command.op, Op::Revoke { .. } | Op::Clear { .. }) {
            let mut lookups = Lookups::new(self, held, std::slice::from_ref(command));
            return self.target_of(held, command, &mut lookups).await;
        }
        let mut keys = Vec::new();
        command.push_keys(&mut keys);
        let keys: BTreeSet<&Key> = keys.into_iter().filter(|key| key.namespace() == namespace).collect();
        let mut found = try_join_all(keys.iter().map(|key| self.locate(held, command, key))).await?;
        let mut primaries = Primaries::new();
        for (key, located) in
            keys.into_iter().zip(&mut found).filter(|(_, located)| located.presence == Presence::Found)
        {
            located.region = moved_to.or(located.region);
            primaries.extend(located.region.map(|region| (key.clone(), region)));
        }
        if self.is_scattered(command, &primaries) {
            return Ok(Target::Scattered(primaries));
        }
        let presence = found.iter().map(|located| located.presence).max();
        let found: Vec<RegionId> = found.into_iter().filter_map(|located| located.region).collect();
        let region = match found.iter().find(|region| **region != self.here).or(found.first()) {
            Some(region) => *region,
            None => self.target(held, self.here, &command.key)?,
        };
        let residency = held.group.machine().residency();
        let mut homes = found;
        command.op.each_step(&command.key, &mut |_, op| homes.extend(comes_from(op)));
        if !homes.iter().all(|home| residency.allows(region, namespace, *home)) {
            return Ok(Target::Refused(Refusal::Stays));
        }
        let is_refused = self.refuses(&command.key, region) && !carries_no_contents(command);
        Ok(match presence {
            _ if is_refused => Target::Refused(Refusal::Abroad { region }),
            Some(Presence::Uncertain) => Target::IfEffective(region),
            Some(Presence::Missing | Presence::Found) | None => Target::At(region),
        })
    }

    async fn locate(&self, held: &Shard, command: &Command, key: &Key) -> Result<Located, WriteError> {
        match self.place(held, key) {
            OrderedBy::Here => return Ok(Located::at(self.here)),
            OrderedBy::Astray(_) => return Err(WriteError::NotLeader),
            OrderedBy::Away(region) => return self.once_arrived(held, key, region).await.map(Located::at),
            OrderedBy::Nobody(home) => return Err(WriteError::NotActing(home)),
            OrderedBy::Unknown => {}
        }
        match self.minted_in(key).filter(|_| command.rules.minted_ids == MintedIds::New) {
            Some(_) if *key != command.key => return Ok(Located { region: None, presence: Presence::Missing }),
            Some(home) if matches!(command.op, Op::Create { .. }) => {
                return self.target(held, home, key).map(Located::at);
            }
            Some(_) | None => {}
        }
        let lately = held.updated_staleness().and_then(|copies| copies.found_lately(key));
        if let Some(region) = lately.filter(|region| self.acting_regions().contains(region)) {
            return Ok(Located::at(region));
        }
        let searched = self.search(held, key, &Projection::Summary, false).await?;
        if let Some((region, _)) = searched.found {
            return Ok(Located::at(region));
        }
        let (mut ends, mut home) = (false, None);
        command.op.each_step(&command.key, &mut |of, op| match op {
            _ if of != key => {}
            Op::Destroy | Op::GetDelete => ends = true,
            op if comes_from(op).is_some() => home = comes_from(op),
            op if op.may_create() || matches!(op, Op::Edit { .. }) => home = Some(self.here),
            _ => {}
        });
        if ends && searched.is_partial {
            self.bury(held, command, key).await?;
            return Ok(Located::at(self.here));
        }
        let residency = held.group.machine().residency();
        let home = home.map(|home| if residency.allows(self.here, key.namespace(), home) { self.here } else { home });
        let region = home.map(|home| self.target(held, home, key)).transpose()?;
        Ok(Located { region, presence: if searched.is_partial { Presence::Uncertain } else { Presence::Missing } })
    }

    /// Ends a session that an area may have which cannot be asked. It takes the tombstone in when it is back.
    async fn bury(&self, held: &Shard, command: &Command, key: &Key) -> Result<(), WriteError> {
        let batch = WriteBatch::new(&[Command::new(key.clone(), command.rules, Op::Bury)]);
        match held.write(&self.agreed.machine().now(), batch).await?[..] {
            [Outcome::Done] => Ok(()),
            [Outcome::Refused(Refusal::SlotMoved { .. })] => Err(WriteError::NotLeader),
            _ => Err(WriteError::NotActing(self.here)),
        }
    }

    /// The home region that an id states, if it was minted.
    pub(crate) fn minted_in(&self, key: &Key) -> Option<RegionId> {
        match self.agreed.machine().now().provenance(key.namespace(), key.id()) {
            Provenance::Minted(minted) => Some(minted.region),
            Provenance::Foreign | Provenance::Forged => None,
        }
    }

    /// Whether an id may count as missing although a region that may have it cannot be asked. Otherwise no new visitor could get a
    /// session anywhere for as long. Not if the id was minted in that area, or the namespace prefers errors.
    pub(super) fn may_miss(&self, key: &Key, region: RegionId) -> bool {
        let agreed = self.agreed.machine().now();
        let policy = agreed.namespaces.get(&key.namespace()).map(|namespace| &namespace.policy);
        let is_there =
            |home| self.world.borrow().as_ref().is_some_and(|world| world.residency.is_same_area(home, region));
        policy.is_some_and(|policy| policy.reads != Reads::Home) && !self.minted_in(key).is_some_and(is_there)
    }

    /// Whether a session's namespace refuses requests between this region and another one.
    pub(crate) fn refuses(&self, key: &Key, other: RegionId) -> bool {
        self.world.borrow().as_ref().is_some_and(|world| {
            let refuses = world.namespaces.get(&key.namespace()).is_some_and(|known| known.policy.refuses_abroad());
            refuses && !world.residency.is_same_area(self.here, other)
        })
    }
}

/// Whether a command and its answer say nothing about a session but that it exists, so that it may come from any area.
fn carries_no_contents(command: &Command) -> bool {
    let mut is_plain = true;
    command.op.each_step(&command.key, &mut |_, op| is_plain &= *op == Op::Destroy || op.destination().is_some());
    is_plain
}

/// The home region of the session that an operation brings under another id. It keeps its area there.
fn comes_from(op: &Op) -> Option<RegionId> {
    match op {
        Op::CopyIn { view, .. } | Op::Move { step: MoveStep::Arrive { view, .. } } => Some(view.home),
        _other => None,
    }
}

/// Whether sessions like this one may exist of which the shard has no copy and expects none soon.
pub(super) fn is_partial(held: &Shard, key: &Key) -> bool {
    held.group.machine().audit(|state| state.is_partial(key.namespace()))
}

/// Whether nobody serves sessions of a home region like this one until a region of its area is back.
pub(super) fn is_out_of_reach(world: &ControlState, home: &Region, key: &Key) -> bool {
    world.is_heirless(home) || world.residency.stays(key.namespace()) && world.is_closed(home)
}
