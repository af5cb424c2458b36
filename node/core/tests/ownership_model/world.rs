//! One state of the model, and the state in which a search begins.

use crate::{
    actions::Action,
    bounds::{Bounds, Budget},
    clients::{self, History},
    control::{self, Leases},
    driver::{self, Task},
    interning::{Interned, intern},
    moves::{self, Announced},
    shard::Shard,
};
use sojourn_core::{
    RegionId, Stamp,
    control::{ControlCommand, ControlOutcome, ControlState, Stage, sample_world},
    lease::LEASE_MS_DEFAULT,
    policy::{Policy, Stay},
};
use std::ops::{Index, IndexMut};

pub const NA: RegionId = RegionId(0);
pub const EU: RegionId = RegionId(1);
pub const APAC: RegionId = RegionId(2);
pub const REGIONS: [RegionId; 3] = [NA, EU, APAC];
pub const NAMES: PerRegion<&str> = PerRegion(["na", "eu", "apac"]);

/// When the session is created.
pub const START: Stamp = 1_000_000;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct World {
    /// What the control group has committed.
    pub control: Interned<ControlState>,
    pub regions: PerRegion<Region>,
    /// The one clock of all regions. Only clients advance it, so that the order of other steps leaves no trace in
    /// timestamps and equivalent states are equal.
    pub now: Stamp,
    /// What is left of the budget.
    pub budget: Budget,
    pub history: History,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Region {
    pub shard: Interned<Shard>,
    /// The latest control state that the region has received.
    pub view: Interned<ControlState>,
    /// By home region: what remains of the duty that the driver has begun.
    pub tasks: PerRegion<Option<Interned<Task>>>,
    pub leases: Leases,
    pub announced: Announced,
}

impl World {
    /// Three regions at rest, and one session.
    pub fn initial(bounds: &Bounds) -> Self {
        let control = intern(configured(bounds));
        let region = |id| Region {
            shard: Shard::empty(id, bounds),
            view: control,
            tasks: PerRegion::default(),
            leases: Leases::default(),
            announced: None,
        };
        let (regions, budget, history) = (PerRegion(REGIONS.map(region)), bounds.budget, History::default());
        let mut world = Self { control, regions, now: 0, budget, history };
        // Twice, because a shard ignores a copy that it requested in the millisecond in which it logged the areas.
        for now in [START - 2, START - 1] {
            world = Self { now, ..world }.at_rest(bounds);
        }
        world.now = START;
        clients::create(&mut world, bounds.home);
        if bounds.is_replicated {
            world = world.at_rest(bounds);
        }
        if let Some(region) = bounds.failed_over {
            control::fence(&mut world, region, false).expect("the region is serving");
            world = world.at_rest(bounds);
        }
        world
    }

    /// Lets the system work until it has nothing left to do.
    fn at_rest(mut self, bounds: &Bounds) -> Self {
        // A region that never receives the control state would repeat its last duty for ever.
        let bounds = &Bounds { delayed_views: &[], ..*bounds };
        self.propagate(bounds);
        let automatic = |world: &Self| Action::candidates(world, bounds).into_iter().filter(Action::is_automatic);
        while let Some(next) = automatic(&self).find_map(|action| action.apply(&self, bounds)) {
            self = next;
        }
        self
    }

    /// Adds the consequences of an action that are not steps of their own.
    pub fn propagate(&mut self, bounds: &Bounds) {
        for id in REGIONS {
            if !bounds.delayed_views.contains(&id) {
                self.regions[id].view = self.control;
            }
            driver::cancel_obsolete_tasks(&mut self.regions[id]);
            control::renew_leases(self, id);
            if self.regions[id].announced.is_some() && moves::pending_move(self, id).is_none() {
                self.regions[id].announced = None;
            }
        }
    }
}

fn configured(bounds: &Bounds) -> ControlState {
    let mut state = sample_world(ControlState::default(), &NAMES.0, None);
    let apply = |state: &mut ControlState, command| {
        let outcome = state.apply(command);
        assert!(!matches!(outcome, ControlOutcome::Refused(_)), "{outcome:?}");
    };
    apply(&mut state, ControlCommand::SetFailover { mode: bounds.mode, lease_ms: LEASE_MS_DEFAULT });
    if bounds.areas {
        let areas = [(NA, "west"), (EU, "west"), (APAC, "east")].map(|(id, area)| (id, area.to_owned())).into();
        apply(&mut state, ControlCommand::SetAreas { areas, key: 1, leaves_area: false });
        let policy = Box::new(Policy { stay: Stay::Area, ..Policy::default() });
        apply(&mut state, ControlCommand::SetNamespace { name: "default".to_owned(), over: None, policy });
        for region in REGIONS {
            let version = state.residency.version;
            apply(&mut state, ControlCommand::Comply { region, version, stage: Stage::Done });
        }
    }
    state
}

/// One value for each region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PerRegion<T>(pub [T; 3]);

impl<T> Index<RegionId> for PerRegion<T> {
    type Output = T;

    fn index(&self, id: RegionId) -> &T {
        &self.0[usize::from(id.0)]
    }
}

impl<T> IndexMut<RegionId> for PerRegion<T> {
    fn index_mut(&mut self, id: RegionId) -> &mut T {
        &mut self.0[usize::from(id.0)]
    }
}

/// All ordered pairs of different regions.
pub const PAIRS: [(RegionId, RegionId); 6] = [(NA, EU), (NA, APAC), (EU, NA), (EU, APAC), (APAC, NA), (APAC, EU)];
