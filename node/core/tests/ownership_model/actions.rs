//! Everything that can happen next. Most actions are one entry in a shard's log or in the control group's.
//!
//! There is no action for a partition or a crash: a region that is cut off or down is one whose steps are not taken.

use crate::{
    bounds::{Bounds, Budget},
    clients::{self, Request},
    control::{self, Silent},
    driver, moves, streams,
    world::{PAIRS, PerRegion, REGIONS, World},
};
use sojourn_core::RegionId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A region that takes itself for the session's primary acknowledges a request.
    Request {
        at: RegionId,
        request: Request,
    },
    /// The session's primary announces or commits its move.
    AdvanceMove {
        at: RegionId,
    },
    /// The time comes at which the session ends unless it was renewed.
    PassDeadline,
    /// A region finds the session overdue and ends it.
    Expire {
        at: RegionId,
    },

    /// A follower logs the next batch of a stream, which leaves out the last `held_back` entries.
    Stream {
        from: RegionId,
        to: RegionId,
        held_back: usize,
    },
    /// A follower without a cursor takes its first copy.
    FirstCopy {
        from: RegionId,
        to: RegionId,
    },
    Resync {
        from: RegionId,
        to: RegionId,
    },

    /// A region receives the current control state, and skips the versions in between.
    Learn {
        at: RegionId,
    },
    /// A region's driver takes the next step of its duty for a home region.
    Drive {
        at: RegionId,
        home: RegionId,
    },
    /// The same for all steps of the duty: see [`Bounds::atomic_duties`].
    CompleteDuty {
        at: RegionId,
        home: RegionId,
    },
    RestartDriver {
        at: RegionId,
    },

    /// The control leader commits what its planner proposes.
    Lead {
        silent: Silent,
    },
    ExpireLeases {
        of: RegionId,
    },
    /// A region whose leases expired reaches the control leader again.
    ResumeLeases {
        of: RegionId,
    },
    Fence {
        region: RegionId,
        force: bool,
    },
    Failback {
        region: RegionId,
    },
}

impl Action {
    /// The actions to try in a world. [`Action::apply`] decides which of them are possible.
    pub fn candidates(world: &World, bounds: &Bounds) -> Vec<Self> {
        let mut all = Vec::with_capacity(128);
        all.extend([Self::PassDeadline, Self::Lead { silent: Silent::Nobody }, Self::Lead { silent: Silent::Fenced }]);
        for at in REGIONS {
            let requests = [
                Request::Write,
                Request::Touch,
                Request::Destroy,
                Request::Named,
                Request::Retry,
                Request::Transaction,
            ]
            .into_iter();
            all.extend(requests.chain(REGIONS.map(Request::Move)).map(|request| Self::Request { at, request }));
            all.extend(REGIONS.map(|home| {
                if bounds.atomic_duties { Self::CompleteDuty { at, home } } else { Self::Drive { at, home } }
            }));
            all.extend([
                Self::Expire { at },
                Self::AdvanceMove { at },
                Self::Learn { at },
                Self::RestartDriver { at },
                Self::Lead { silent: Silent::FencedAnd(at) },
                Self::ExpireLeases { of: at },
                Self::ResumeLeases { of: at },
                Self::Fence { region: at, force: false },
                Self::Fence { region: at, force: true },
                Self::Failback { region: at },
            ]);
        }
        for (from, to) in PAIRS {
            match streams::backlog(world, from, to) {
                None => all.push(Self::FirstCopy { from, to }),
                Some(0) => {}
                Some(entries) => {
                    all.extend((0..entries).map(|held_back| Self::Stream { from, to, held_back }));
                    all.push(Self::Resync { from, to });
                }
            }
        }
        all
    }

    /// Whether a healthy system takes this action sooner or later. Progress must not depend on any other: on clients,
    /// operators, faults or lucky timing.
    pub fn is_automatic(&self) -> bool {
        match *self {
            Self::Expire { .. }
            | Self::AdvanceMove { .. }
            | Self::FirstCopy { .. }
            | Self::Learn { .. }
            | Self::Drive { .. }
            | Self::CompleteDuty { .. }
            | Self::ResumeLeases { .. } => true,
            // After a refusal the sender starts again with all that it has.
            Self::Stream { held_back, .. } => held_back == 0,
            Self::Lead { silent } => silent == Silent::Nobody,
            Self::Request { .. }
            | Self::PassDeadline
            | Self::Resync { .. }
            | Self::RestartDriver { .. }
            | Self::ExpireLeases { .. }
            | Self::Fence { .. }
            | Self::Failback { .. } => false,
        }
    }

    /// The part of a budget that this action uses up, if any.
    fn cost(self, budget: &mut Budget) -> Option<&mut u8> {
        Some(match self {
            Self::Request { request: Request::Write, .. } => &mut budget.writes,
            Self::Request { request: Request::Touch, .. } => &mut budget.touches,
            Self::Request { request: Request::Destroy, .. } => &mut budget.destroys,
            Self::Request { request: Request::Move(_), .. } => &mut budget.moves,
            Self::Request { request: Request::Named, .. } => &mut budget.named_writes,
            Self::Request { request: Request::Retry, .. } => &mut budget.retries,
            Self::Request { request: Request::Transaction, .. } => &mut budget.transactions,
            Self::PassDeadline => &mut budget.expiries,
            Self::Resync { .. } => &mut budget.resyncs,
            Self::RestartDriver { .. } => &mut budget.restarts,
            Self::Lead { silent: Silent::FencedAnd(_) } => &mut budget.timeouts,
            Self::ExpireLeases { .. } => &mut budget.lease_expiries,
            Self::Fence { force: false, .. } => &mut budget.fences,
            Self::Fence { force: true, .. } => &mut budget.forced_fences,
            Self::Failback { .. } => &mut budget.failbacks,
            Self::Expire { .. }
            | Self::AdvanceMove { .. }
            | Self::Stream { .. }
            | Self::FirstCopy { .. }
            | Self::Learn { .. }
            | Self::Drive { .. }
            | Self::CompleteDuty { .. }
            | Self::Lead { .. }
            | Self::ResumeLeases { .. } => return None,
        })
    }

    /// The world after this action; `None` if it is not possible or changes nothing.
    pub fn apply(self, before: &World, bounds: &Bounds) -> Option<World> {
        let mut budget = before.budget;
        if let Some(left) = self.cost(&mut budget) {
            *left = left.checked_sub(1)?;
        }
        let mut after = *before;
        let world = &mut after;
        match self {
            Self::Request { request: Request::Move(to), .. } if !bounds.move_targets.contains(&to) => return None,
            Self::ExpireLeases { of: region } | Self::Fence { region, .. } if !bounds.may_fail.contains(&region) => {
                return None;
            }
            Self::Request { at, request } => clients::request(world, at, request)?,
            Self::AdvanceMove { at } => moves::advance(world, at)?,
            Self::PassDeadline => clients::pass_deadline(world),
            Self::Expire { at } => clients::expire(world, at)?,
            Self::Stream { from, to, held_back } => {
                world.regions[to].shard = streams::after_batch(world, from, to, held_back).ok()?;
            }
            Self::FirstCopy { from, to } | Self::Resync { from, to } => {
                world.regions[to].shard = streams::after_copy(world, from, to).ok()?;
            }
            Self::Learn { at } => world.regions[at].view = world.control,
            Self::Drive { at, home } => driver::drive(world, at, home)?,
            Self::CompleteDuty { at, home } => driver::complete(world, at, home)?,
            // The next leader of the region's system group knows only what was logged.
            Self::RestartDriver { at } => world.regions[at].tasks = PerRegion::default(),
            Self::Lead { silent } => control::lead(world, silent)?,
            Self::ExpireLeases { of } => control::expire_leases(world, of)?,
            Self::ResumeLeases { of } => world.regions[of].leases.is_interrupted = false,
            Self::Fence { region, force } => control::fence(world, region, force)?,
            Self::Failback { region } => control::fail_back(world, region)?,
        }
        (after != *before).then(|| {
            after.budget = budget;
            after.propagate(bounds);
            after
        })
    }
}
