//! The control group: its log, its leader, the operator's commands and the leases.

use crate::{
    clients::Binding,
    interning::{Interned, cached, intern},
    world::{PerRegion, REGIONS, Region, START, World},
};
use sojourn_core::{
    RegionId,
    control::{Cause, ControlCommand, ControlOutcome, ControlState, FailoverMode, Grant, Step},
    failover::{FailoverTimeouts, Observed, plan},
    lease::Grants,
};

/// The leader's clock. Everything that it has observed happened either at this time or at 0, which is longer ago than
/// any timeout but that for reports.
const LEADER_NOW_MS: u64 = 1_000_000;

/// With these, no report is ever overdue. That would have the effect of silence, which [`Silent`] covers.
const TIMEOUTS: FailoverTimeouts = FailoverTimeouts { silence_ms_max: LEADER_NOW_MS / 2, asking_ms: 5_000 };

/// The leases of a region. They are renewed whenever the control state allows it, and expire only by an action.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Leases {
    /// By home region: the epoch for which the lease was granted.
    pub epochs: PerRegion<Option<u32>>,
    /// Whether renewals fail for now.
    pub is_interrupted: bool,
}

/// The regions that the control leader has not heard from for a long time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Silent {
    Nobody,
    /// Those that were fenced and have not returned.
    Fenced,
    FencedAnd(RegionId),
}

/// The control state after a command; `None` if it is refused.
pub fn commit(control: &ControlState, command: ControlCommand) -> Option<Interned<ControlState>> {
    let mut next = control.clone();
    if let ControlOutcome::Refused(_) = next.apply(command) {
        return None;
    }
    // Versions are compared only with that of the last change of a primary. Counting every command would make each
    // repetition of an idempotent one a new state.
    next.version = next.last_change_of_hands.max(control.version);
    Some(intern(next))
}

pub fn fence(world: &mut World, region: RegionId, force: bool) -> Option<()> {
    world.control = cached((world.control, region, force), |(control, region, force)| {
        commit(&control, ControlCommand::Fence { region, cause: Cause::Operator { force }, at: START })
    })?;
    Some(())
}

pub fn fail_back(world: &mut World, region: RegionId) -> Option<()> {
    world.control = cached((world.control, region), |(control, region)| {
        commit(&control, ControlCommand::Failback { region, at: START })
    })?;
    Some(())
}

pub fn lead(world: &mut World, silent: Silent) -> Option<()> {
    let command = leader_command(world, silent)?;
    if matches!(silent, Silent::FencedAnd(_)) && leader_command(world, Silent::Fenced) == Some(command) {
        // The timeout makes no difference.
        return None;
    }
    if let ControlCommand::Fence { region, .. } = *command {
        // One expiry of its leases costs a region one fence. It gets new leases only as a primary anyway.
        world.regions[region].leases.is_interrupted = false;
    }
    if let ControlCommand::Handover { home, step: Step::Name { .. }, .. } = *command {
        let handover = world.control.regions[&home].handover()?;
        for lost in handover.holders.iter().filter(|holder| !handover.reports.contains_key(holder)) {
            world.history.binding[*lost] = Binding::default();
        }
    }
    world.control = cached((world.control, command), |(control, command)| commit(&control, (*command).clone()))?;
    Some(())
}

/// What the real planner of the control leader proposes.
pub fn leader_command(world: &World, silent: Silent) -> Option<Interned<ControlCommand>> {
    let leases = PerRegion(world.regions.0.map(|region| region.leases));
    cached((world.control, leases, silent), |(control, leases, silent)| {
        plan(&control, &observed(&control, &leases, silent), &TIMEOUTS).map(intern)
    })
}

fn observed(control: &ControlState, leases: &PerRegion<Leases>, silent: Silent) -> Observed {
    let is_heard = |id: &RegionId| match silent {
        Silent::Nobody => true,
        Silent::Fenced => !control.regions[id].away,
        Silent::FencedAnd(other) => !control.regions[id].away && *id != other,
    };
    let mut grants = Grants::new(0);
    for (holder, home) in REGIONS.into_iter().flat_map(|holder| REGIONS.map(|home| (holder, home))) {
        // A new primary is given time to ask for its first lease.
        let will_ask = !leases[holder].is_interrupted && control.regions[&home].holders().contains(&holder);
        if will_ask || leases[holder].epochs[home].is_some() {
            grants.note(home, holder, LEADER_NOW_MS);
        }
    }
    let heard = || REGIONS.into_iter().filter(is_heard).map(|id| (id, LEADER_NOW_MS));
    // The leader's timeouts for a region run out only if it is silent or does not renew its leases.
    let changed_ms = heard().filter(|(id, _)| !leases[*id].is_interrupted).collect();
    Observed {
        now_ms: LEADER_NOW_MS,
        wall: START,
        grants,
        available_since_ms: 0,
        heard_ms: heard().collect(),
        changed_ms,
    }
}

/// All leases of a region expire, for the holder and for the leader at once. The margin between the two is tested in
/// `lease.rs`.
pub fn expire_leases(world: &mut World, of: RegionId) -> Option<()> {
    let leases = &mut world.regions[of].leases;
    leases.epochs.0.iter().any(Option::is_some).then(|| *leases = Leases { is_interrupted: true, ..Leases::default() })
}

pub fn renew_leases(world: &mut World, id: RegionId) {
    let Region { shard, view, leases, .. } = &mut world.regions[id];
    if leases.is_interrupted || world.control.failover.mode == FailoverMode::Operator {
        return;
    }
    let granted = cached((world.control, *view, id), |(control, view, id)| {
        PerRegion(REGIONS.map(|home| {
            let known = &view.regions[&home];
            let grant = control.grant(home, known.epoch, id, view.version);
            (known.holders().contains(&id) && matches!(grant, Ok(Grant::Lease { .. }))).then_some(known.epoch)
        }))
    });
    for home in REGIONS {
        // A lease for an epoch that the shard has given up is of no use, and may as well have expired.
        leases.epochs[home] =
            granted[home].or(leases.epochs[home]).filter(|epoch| *epoch >= shard.state.promised(home));
    }
}

/// Whether a region may answer for a home region whose primary it is according to its log.
pub fn has_lease(region: &Region, home: RegionId) -> bool {
    let state = &region.shard.state;
    let needs_lease = state.adopted().is_some_and(|mode| FailoverMode::of_version(mode) == FailoverMode::Automatic);
    state.acts_for(home).is_some_and(|epoch| !needs_lease || region.leases.epochs[home] == Some(epoch))
}
