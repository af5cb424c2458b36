//! What a region has to do about failovers, derived from the agreed state and from what its shards have logged.
//!
//! The plan has no memory: it leaves out what is logged or agreed on already. So the next leader of the system group
//! continues where the last one stopped, and doing something twice has no effect.

use super::ShardReport;
use crate::{
    RegionId, ShardId,
    control::{ControlState, Phase, Region, WayBack},
    state::Right,
};
use std::collections::{BTreeMap, BTreeSet};

/// One thing to do. The duties of one home region are done one after the other, each with a new plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Duty {
    /// Log in all shards where sessions may be held.
    Confine,
    /// Log the failover mode in all shards, then report that.
    Adopt { mode_version: u64 },
    /// Log in all shards the promise to order and accept no more writes for the home region under earlier epochs.
    Promise { home: RegionId, epoch: u32, holders: BTreeSet<RegionId> },
    /// Report how much this region holds of what was written.
    Report { home: RegionId, epoch: u32 },
    /// Copy what the `reporters` hold beyond this region, then report that it is ready to act.
    CatchUp { home: RegionId, epoch: u32, reporters: BTreeSet<RegionId> },
    /// Log in all shards that this region acts for the home region.
    Assume { home: RegionId, epoch: u32 },
    /// Copy from the acting region the earlier writes that are missing here.
    Level { home: RegionId, epoch: u32, acting: RegionId },
    /// Copy what `from` holds, then report that. It had not answered when this region began to act.
    Absorb { home: RegionId, epoch: u32, from: RegionId },
    /// Report that the shards know a later epoch for the home region than the control group has drawn, or `acted` for it
    /// without having been named: they have it from another founding of the group.
    Stray { home: RegionId, epoch: u32, under: u32, acted: bool },
    /// Report that this region is back.
    Return { epoch: u32 },
    /// Let the acting region settle the writes of this region that others had not received when the right to act
    /// changed hands, whether for its own home region or for one that it acted for. Then report that.
    Settle { home: RegionId, acting: RegionId },
    /// Copy from the acting region the result of settling and everything written since, then report that this region
    /// may take over again. A region that returns by copy drops what it has first, and copies everything.
    Reconcile { epoch: u32, acting: RegionId },
}

impl Duty {
    /// Whether its duration depends on the number of sessions, or on another region that has to come back.
    pub fn takes_long(&self) -> bool {
        match self {
            Self::CatchUp { .. }
            | Self::Level { .. }
            | Self::Absorb { .. }
            | Self::Settle { .. }
            | Self::Reconcile { .. } => true,
            Self::Confine
            | Self::Adopt { .. }
            | Self::Promise { .. }
            | Self::Report { .. }
            | Self::Assume { .. }
            | Self::Stray { .. }
            | Self::Return { .. } => false,
        }
    }
}

/// Everything that has to be done now.
pub fn plan(world: &ControlState, here: RegionId, shards: &BTreeMap<ShardId, ShardReport>) -> Vec<Duty> {
    if shards.is_empty() || !world.regions.contains_key(&here) {
        return Vec::new();
    }
    // Before anything else: it decides what the shards have to report, and which sessions they may act for.
    if shards.values().any(|shard| shard.residency != world.residency.version) {
        return vec![Duty::Confine];
    }
    let mut of_homes: Vec<Duty> = world.regions.values().filter_map(|home| next(world, home, here, shards)).collect();
    // Unsettled writes here must not be overwritten by what others hold for another home region.
    let unsettled: Vec<RegionId> =
        world.regions.values().filter(|home| home.is_unsettled(here)).map(|home| home.id).collect();
    if !unsettled.is_empty() {
        of_homes.retain(|duty| !matches!(duty, Duty::Level { .. }));
    }
    if unsettled.iter().any(|home| *home != here) {
        of_homes.retain(|duty| !matches!(duty, Duty::Reconcile { .. }));
    }
    if of_homes.iter().any(|duty| matches!(duty, Duty::Level { .. })) {
        // Do that first: an id of one of this region's own sessions may belong to a session of another home region by
        // now.
        of_homes.retain(|duty| !matches!(duty, Duty::CatchUp { home, .. } if *home == here));
    }
    // Leases are granted for the agreed epochs, so all shards must write under those first. Waiting for a region that
    // is away delays nothing.
    let is_away = |duty: &Duty| matches!(duty, Duty::Absorb { .. });
    let adoption = if of_homes.iter().all(is_away) { adoption(world, here, shards) } else { None };
    of_homes.into_iter().chain(adoption).collect()
}

fn adoption(world: &ControlState, here: RegionId, shards: &BTreeMap<ShardId, ShardReport>) -> Option<Duty> {
    let mode_version = world.failover.mode_version;
    let logged = shards.values().all(|shard| shard.adopted == Some(mode_version));
    let told = world.regions.get(&here)?.adopted == Some(mode_version);
    // A world that has never changed its failover mode needs nothing in the logs.
    (mode_version > 0 && !(logged && told)).then_some(Duty::Adopt { mode_version })
}

fn next(world: &ControlState, home: &Region, here: RegionId, shards: &BTreeMap<ShardId, ShardReport>) -> Option<Duty> {
    let Region { id, epoch, .. } = *home;
    let all = |holds: &dyn Fn(&Right) -> bool| {
        shards.values().all(|shard| holds(shard.rights.get(&id).unwrap_or(&Right::default())))
    };
    let has_promised = all(&|right| right.epoch >= epoch);
    // Before format 12 that took two entries, and a crash could come between them.
    let acts = all(&|right| right.acts && right.epoch == epoch && right.missing_since.is_none());
    let acted = !all(&|right| !right.acts);
    let lacks = !all(&|right| right.acts || right.missing_since.is_none());
    let promise = |holders| Some(Duty::Promise { home: id, epoch, holders });
    // After the next promise, the shards would not tell any more that this region acted.
    let under = shards.values().filter_map(|shard| Some(shard.rights.get(&id)?.epoch)).max().unwrap_or(0);
    let strayed = acted && !home.may_act(here) && !home.is_unsettled(here);
    if strayed || under > epoch {
        return Some(Duty::Stray { home: id, epoch, under, acted: strayed });
    }
    match &home.phase {
        Phase::Fenced(handover) | Phase::Gathering(handover) => {
            // While an earlier holder may still write, only the earlier holders promise and report. Others that
            // promised now would reject writes that are still on their way to them.
            let is_asked = matches!(home.phase, Phase::Gathering(_)) || handover.holders.contains(&here);
            match handover.reports.contains_key(&here) {
                _ if !is_asked => None,
                _ if !has_promised => promise(handover.holders.clone()),
                // An added shard that has not reported may not have promised either.
                false if !ShardReport::are_complete(shards) => promise(handover.holders.clone()),
                false => Some(Duty::Report { home: id, epoch }),
                true => None,
            }
        }
        Phase::CatchingUp { handover, .. } if !has_promised => promise(handover.holders.clone()),
        Phase::CatchingUp { handover, successors, ready } => {
            let is_named = successors.regions().contains(&here);
            let reporters = handover.reports.keys().copied().collect();
            (is_named && !ready.contains(&here)).then_some(Duty::CatchUp { home: id, epoch, reporters })
        }
        Phase::Serving | Phase::Open(_) | Phase::Returning(_) if home.holders().contains(&here) => {
            if !acts {
                return Some(Duty::Assume { home: id, epoch });
            }
            home.unheard.first().map(|from| Duty::Absorb { home: id, epoch, from: *from })
        }
        // This region acted for the home region when it was lost, and the home region has taken over again meanwhile.
        // As long as this region believes that it acts, it follows no other. Or the acting region wants what this
        // region holds, and can have it only once that no longer grows. Or this region rejected writes after an
        // earlier promise, and was away while they could be copied: it can copy them only under the latest epoch.
        Phase::Serving
            if !has_promised && (acted || lacks || home.unheard.contains(&here) || home.is_unsettled(here)) =>
        {
            promise(BTreeSet::new())
        }
        // This region may have been away for all the time that others acted. What they wrote is not in the home region's stream.
        Phase::Serving if !has_promised && world.may_have_changed_hands(home) => promise(BTreeSet::new()),
        Phase::Serving if !has_promised => None,
        Phase::Open(_) | Phase::Returning(_) if !has_promised => promise(BTreeSet::new()),
        Phase::Open(_) if id == here => (!home.is_forgotten()).then_some(Duty::Return { epoch }),
        Phase::Returning(_) if id == here => {
            let acting = home.holders().first().copied()?;
            match home.orphans {
                _ if !home.diverged && home.way_back == WayBack::Merge => None,
                None if home.diverged => Some(Duty::Settle { home: id, acting }),
                None | Some(_) => Some(Duty::Reconcile { epoch, acting }),
            }
        }
        _ if home.is_unsettled(here) => {
            let acting = home.holders().first().copied()?;
            Some(Duty::Settle { home: id, acting })
        }
        Phase::Serving | Phase::Open(_) | Phase::Returning(_) => {
            let acting = home.holders().first().copied()?;
            lacks.then_some(Duty::Level { home: id, epoch, acting })
        }
    }
}
