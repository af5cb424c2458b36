//! Regions that carry out their plans in any order, and a control leader that carries out its own. The tests simulate
//! what the regions log, but not what they send each other.

use super::{Duty, ShardReport, plan};
use crate::{
    NodeId, RegionId, ShardId, Slot,
    control::{
        Cause, ControlCommand, ControlOutcome, ControlState, FailoverMode, FeedPosition, Phase, Report, Step,
        Successors, sample_world,
    },
    reconciliation::Tally,
    state::Right,
};
use std::collections::{BTreeMap, BTreeSet};

const NA: RegionId = RegionId(0);
const EU: RegionId = RegionId(1);
const APAC: RegionId = RegionId(2);

/// A world that regions of these names have joined, numbered from 0.
pub(super) fn world_of(names: &[&str]) -> ControlState {
    sample_world(ControlState::default(), names, None)
}

pub(super) fn does(world: &mut ControlState, command: ControlCommand) {
    let outcome = world.apply(command.clone());
    assert!(!matches!(outcome, ControlOutcome::Refused(_)), "{command:?}: {outcome:?}");
}

struct World {
    state: ControlState,
    shards: BTreeMap<RegionId, BTreeMap<ShardId, ShardReport>>,
    down: BTreeSet<RegionId>,
    /// Everything that was done, in order.
    done: Vec<(RegionId, Duty)>,
}

impl World {
    fn new(mode: FailoverMode) -> Self {
        let mut state = world_of(&["na", "eu", "apac"]);
        state.apply(ControlCommand::SetFailover { mode, lease_ms: 1_000 });
        let alone = |region| {
            let right = Right { epoch: 1, acts: true, missing_since: None, ..Right::default() };
            let standing =
                || ShardReport { rights: BTreeMap::from([(region, right.clone())]), ..ShardReport::default() };
            (region, [0, 1].map(|shard| (ShardId(shard), standing())).into())
        };
        let mut world =
            Self { state, shards: [NA, EU, APAC].map(alone).into(), down: BTreeSet::new(), done: Vec::new() };
        world.settle();
        world
    }

    fn apply(&mut self, command: ControlCommand) {
        does(&mut self.state, command);
    }

    fn lose(&mut self, region: RegionId) {
        self.down.insert(region);
        self.apply(ControlCommand::Fence { region, cause: Cause::Lost, at: 9 });
    }

    fn step(&mut self, home: RegionId, epoch: u32, step: Step) {
        self.apply(ControlCommand::Handover { home, epoch, step });
    }

    fn rights(&mut self, region: RegionId, change: impl Fn(&mut BTreeMap<RegionId, Right>)) {
        let shards = self.shards.get_mut(&region).expect("a region");
        shards.values_mut().for_each(|shard| change(&mut shard.rights));
    }

    fn fulfil(&mut self, here: RegionId, duty: Duty) {
        match duty.clone() {
            Duty::Confine => unreachable!("this world has no areas"),
            Duty::Adopt { mode_version } => {
                let shards = self.shards.get_mut(&here).expect("a region");
                shards.values_mut().for_each(|shard| shard.adopted = Some(mode_version));
                self.apply(ControlCommand::Adopt { region: here, mode_version });
            }
            Duty::Promise { home, epoch, .. } => self.rights(here, |rights| {
                let known = rights.get(&home).cloned().unwrap_or_default();
                assert!(known.epoch < epoch);
                let missing_since = (!known.acts).then_some(0);
                rights.insert(home, Right { epoch, acts: false, missing_since, ..Right::default() });
            }),
            Duty::Report { home, epoch } => {
                let report = Report::from([((NA, ShardId(0)), FeedPosition::default())]);
                self.step(home, epoch, Step::Report { region: here, report });
            }
            Duty::CatchUp { home, epoch, reporters } => self.step(home, epoch, Step::Ready { region: here, reporters }),
            Duty::Assume { home, epoch } => {
                let acting = self.state.acting(home, Slot::default()).expect("somebody acts");
                assert_eq!((acting.region, acting.epoch), (here, epoch), "nobody acts before the world says so");
                let right = Right { epoch, acts: true, missing_since: None, ..Right::default() };
                self.rights(here, |rights| drop(rights.insert(home, right.clone())));
            }
            Duty::Level { home, .. } => self.rights(here, |rights| {
                rights.get_mut(&home).expect("promised").missing_since = None;
            }),
            Duty::Absorb { home, epoch, from } => {
                self.step(home, epoch, Step::Absorbed { from });
            }
            Duty::Stray { home, epoch, under, acted } => {
                self.step(home, epoch, Step::Stray { by: here, under, acted });
            }
            Duty::Return { epoch } => self.step(here, epoch, Step::Return),
            Duty::Settle { home, .. } => {
                let epoch = self.state.regions[&home].epoch;
                self.step(home, epoch, Step::Settled { by: here, orphans: Tally::default() });
            }
            Duty::Reconcile { epoch, .. } => self.step(here, epoch, Step::Reconciled),
        }
        self.done.push((here, duty));
    }

    /// What the control leader does without an operator.
    fn lead(&mut self) -> bool {
        let next = self.state.regions.values().find_map(|home| match &home.phase {
            Phase::Fenced(handover) if handover.unreleased().all(|holder| self.down.contains(&holder)) => {
                Some((home.id, home.epoch, Step::Waited { quiet_ms: u64::MAX }))
            }
            Phase::Gathering(handover) if handover.reports.len() + self.down.len() == self.state.regions.len() => {
                let other = if home.id == EU { NA } else { EU };
                let heir = if handover.cause == Cause::Failback { home.id } else { other };
                Some((home.id, home.epoch, Step::Name { successors: Successors::one(heir) }))
            }
            _waiting => None,
        });
        let any = next.is_some();
        if let Some((home, epoch, step)) = next {
            self.step(home, epoch, step);
        }
        any
    }

    /// Whether a duty can be done now. A region tells what it holds only once it takes in nothing any more that was
    /// written before.
    fn can_be_done(&self, duty: &Duty) -> bool {
        let Duty::Absorb { home, epoch, from } = duty else { return true };
        let promised = |shard: &ShardReport| shard.rights.get(home).is_some_and(|right| right.epoch == *epoch);
        !self.down.contains(from) && self.shards[from].values().all(promised)
    }

    /// Carries out plans until there is nothing left to do.
    fn settle(&mut self) {
        for _round in 0..100 {
            let up: Vec<RegionId> = self.shards.keys().copied().filter(|region| !self.down.contains(region)).collect();
            let mut any = false;
            for region in up {
                // A duty may depend on one that was done before it in this round.
                for duty in plan(&self.state, region, &self.shards[&region]) {
                    if self.can_be_done(&duty) && plan(&self.state, region, &self.shards[&region]).contains(&duty) {
                        self.fulfil(region, duty);
                        any = true;
                    }
                }
            }
            if !self.lead() && !any {
                return;
            }
        }
        panic!("it never comes to an end: {:?}", self.done);
    }

    fn acts(&self, region: RegionId, home: RegionId) -> bool {
        let epoch = self.state.regions[&home].epoch;
        let acts =
            |shard: &ShardReport| shard.rights.get(&home).is_some_and(|right| right.acts && right.epoch == epoch);
        self.shards[&region].values().all(acts)
    }
}

#[test]
fn a_region_writes_under_the_epoch_that_the_world_gave_it_and_a_world_without_leases_logs_no_mode() {
    let world = World::new(FailoverMode::Operator);
    assert!([NA, EU, APAC].iter().all(|region| world.acts(*region, *region)));
    assert!(world.done.iter().all(|(_, duty)| matches!(duty, Duty::Assume { .. })), "{:?}", world.done);
}

#[test]
fn a_lost_region_is_acted_for_and_takes_over_again_once_it_has_settled() {
    let mut world = World::new(FailoverMode::Automatic);
    assert!([NA, EU, APAC].iter().all(|region| world.state.is_leased(*region)));
    world.lose(NA);
    world.settle();
    assert!(world.acts(EU, NA) && world.acts(EU, EU) && !world.acts(APAC, NA));
    let lacks =
        |world: &World, region| world.shards[&region].values().any(|shard| shard.rights[&NA].missing_since.is_some());
    assert!(!lacks(&world, APAC), "{:?}", world.done);

    world.down.clear();
    world.done.clear();
    world.settle();
    assert!(!world.acts(NA, NA), "the world believes in somebody else");
    let of_na = |world: &World| -> Vec<Duty> {
        world.done.iter().filter(|(region, _)| *region == NA).map(|(_, duty)| duty.clone()).collect()
    };
    let epoch = world.state.regions[&NA].epoch;
    let promise = Duty::Promise { home: NA, epoch, holders: BTreeSet::new() };
    assert_eq!(
        of_na(&world),
        [promise, Duty::Return { epoch }, Duty::Settle { home: NA, acting: EU }, Duty::Reconcile { epoch, acting: EU }]
    );

    world.apply(ControlCommand::Failback { region: NA, at: 10 });
    world.settle();
    assert!(world.acts(NA, NA) && !world.acts(EU, NA) && world.state.regions[&NA].phase == Phase::Serving);
    assert!(!lacks(&world, APAC) && !lacks(&world, EU));
}

#[test]
fn an_heir_that_is_lost_before_it_acts_leaves_nothing_behind() {
    let mut world = World::new(FailoverMode::Automatic);
    world.lose(NA);
    for region in [EU, APAC] {
        while let Some(duty) = plan(&world.state, region, &world.shards[&region]).pop() {
            world.fulfil(region, duty);
        }
        world.lead();
        while let Some(duty) = plan(&world.state, region, &world.shards[&region]).pop() {
            world.fulfil(region, duty);
        }
    }
    world.lead();
    assert!(matches!(world.state.regions[&NA].phase, Phase::CatchingUp { .. }));
    assert_eq!(plan(&world.state, EU, &world.shards[&EU]).len(), 1);
    assert!(plan(&world.state, APAC, &world.shards[&APAC]).is_empty());
    assert!(!world.acts(EU, NA), "it may still be forgotten, and another one named under this epoch");
}

#[test]
fn a_region_that_acted_and_missed_that_the_home_took_over_again_gives_the_right_up() {
    let mut world = World::new(FailoverMode::Automatic);
    world.lose(NA);
    world.settle();
    assert!(world.acts(EU, NA));
    // EU is lost in turn, and comes back later than NA.
    let na = world.state.regions.get_mut(&NA).expect("a region");
    (na.epoch, na.phase) = (na.epoch + 10, Phase::Serving);
    na.lost_successors.insert(EU, None);
    let promise = Duty::Promise { home: NA, epoch: na.epoch, holders: BTreeSet::new() };
    let duties = plan(&world.state, EU, &world.shards[&EU]);
    assert!(duties.contains(&promise), "{duties:?}");
}

#[test]
fn a_region_that_was_down_from_a_failover_to_its_failback_copies_what_was_written_meanwhile() {
    let mut world = World::new(FailoverMode::Operator);
    world.down.insert(APAC);
    world.apply(ControlCommand::Fence { region: NA, cause: Cause::Operator { force: false }, at: 9 });
    world.settle();
    world.apply(ControlCommand::Failback { region: NA, at: 10 });
    world.settle();
    assert!(world.acts(NA, NA));
    (world.down, world.done) = (BTreeSet::new(), Vec::new());
    world.settle();
    let epoch = world.state.regions[&NA].epoch;
    let duties =
        [Duty::Promise { home: NA, epoch, holders: BTreeSet::new() }, Duty::Level { home: NA, epoch, acting: NA }];
    assert_eq!(world.done, duties.map(|duty| (APAC, duty)));
}

#[test]
fn a_region_that_promised_and_missed_the_next_handover_copies_what_it_rejected() {
    let mut world = World::new(FailoverMode::Automatic);
    let na = world.state.regions.get_mut(&NA).expect("a region");
    (na.epoch, na.phase) = (na.epoch + 10, Phase::Serving);
    // It promised the epoch before, and was cut off until the home region served again.
    let rejected = Right { epoch: na.epoch - 1, missing_since: Some(7), ..Right::default() };
    world.rights(APAC, |rights| drop(rights.insert(NA, rejected.clone())));
    world.settle();
    let right = &world.shards[&APAC][&ShardId(0)].rights[&NA];
    assert_eq!((right.epoch, right.missing_since), (world.state.regions[&NA].epoch, None), "{:?}", world.done);
}

#[test]
fn who_was_lost_while_it_acted_settles_what_it_wrote_before_it_takes_in_anything_else() {
    let mut world = World::new(FailoverMode::Automatic);
    let na = world.state.regions.get_mut(&NA).expect("a region");
    na.lost_successors.insert(APAC, None);
    // It was named and lost before it had logged anything.
    na.epoch += 10;
    let epoch = na.epoch;
    let promise = Duty::Promise { home: NA, epoch, holders: BTreeSet::new() };
    assert_eq!(plan(&world.state, APAC, &world.shards[&APAC]), std::slice::from_ref(&promise));
    world.fulfil(APAC, promise);
    let of_eu = world.state.regions[&EU].epoch;
    world.rights(APAC, |rights| {
        rights.insert(EU, Right { epoch: of_eu, missing_since: Some(7), ..Right::default() });
    });
    let settle = Duty::Settle { home: NA, acting: NA };
    assert_eq!(plan(&world.state, APAC, &world.shards[&APAC]), std::slice::from_ref(&settle));
    world.fulfil(APAC, settle);
    let left = plan(&world.state, APAC, &world.shards[&APAC]);
    assert!(left.iter().all(|duty| matches!(duty, Duty::Level { .. })) && left.len() == 2, "{left:?}");
}

#[test]
fn a_home_takes_over_again_once_it_has_what_others_wrote_for_each_other() {
    let mut world = World::new(FailoverMode::Automatic);
    world.lose(NA);
    world.settle();
    world.down.clear();
    world.settle();
    world.apply(ControlCommand::Failback { region: NA, at: 10 });
    let of_eu = world.state.regions[&EU].epoch;
    let mut lacks = |lacks: bool| {
        let missing_since = lacks.then_some(7);
        world.rights(NA, |rights| drop(rights.insert(EU, Right { epoch: of_eu, missing_since, ..Right::default() })));
        let (handover, successors, ready) =
            (world.state.regions[&NA].handover().expect("it is decided").clone(), Successors::one(NA), BTreeSet::new());
        let mut state = world.state.clone();
        state.regions.get_mut(&NA).expect("a region").phase = Phase::CatchingUp { handover, successors, ready };
        let epoch = state.regions[&NA].epoch;
        world.rights(NA, |rights| drop(rights.insert(NA, Right { epoch, ..Right::default() })));
        plan(&state, NA, &world.shards[&NA])
    };
    let catches_up = |duties: &[Duty]| duties.iter().any(|duty| matches!(duty, Duty::CatchUp { home: NA, .. }));
    let levels = |duties: &[Duty]| duties.iter().any(|duty| matches!(duty, Duty::Level { home: EU, .. }));
    let both = |duties: Vec<Duty>| (levels(&duties), catches_up(&duties));
    assert_eq!((both(lacks(true)), both(lacks(false))), ((true, false), (false, true)));
}

#[test]
fn what_was_not_heard_is_asked_for_by_who_acts_and_holds_up_nothing_else() {
    let mut world = World::new(FailoverMode::Automatic);
    world.lose(NA);
    world.settle();
    world.state.regions.get_mut(&NA).expect("a region").unheard.insert(APAC);
    let epoch = world.state.regions[&NA].epoch;
    let absorb = Duty::Absorb { home: NA, epoch, from: APAC };
    assert_eq!(plan(&world.state, EU, &world.shards[&EU]), std::slice::from_ref(&absorb));
    assert_eq!(plan(&world.state, APAC, &world.shards[&APAC]), [], "only who acts asks");
    world.state.failover.mode_version += 2;
    let adopt = Duty::Adopt { mode_version: world.state.failover.mode_version };
    assert_eq!(plan(&world.state, EU, &world.shards[&EU]), [absorb.clone(), adopt]);
    world.state.failover.mode_version -= 2;
    world.fulfil(EU, absorb);
    assert!(world.state.regions[&NA].unheard.is_empty());
}

#[test]
fn of_two_sides_that_went_on_alone_one_gives_up_what_it_did() {
    for mode in [FailoverMode::Automatic, FailoverMode::Operator] {
        let common = World::new(mode);
        // A person on each side of a cut gives the other side up.
        let side = |here: RegionId, lost: RegionId| {
            let down: BTreeSet<RegionId> = [NA, EU, APAC].into_iter().filter(|region| *region != here).collect();
            let mut side = World { state: common.state.clone(), shards: common.shards.clone(), down, done: Vec::new() };
            let seed = side.state.founded_anew(here, NodeId(1), &[here].into()).expect("a number is left");
            side.state = ControlState::default();
            side.apply(ControlCommand::GoOnFrom { state: Box::new(seed) });
            side.apply(ControlCommand::Fence { region: lost, cause: Cause::Operator { force: true }, at: 9 });
            side.settle();
            assert!(side.acts(here, lost) && side.acts(here, here));
            side
        };
        let (one, mut world) = (side(NA, EU), side(EU, NA));
        assert!(world.state.version > one.state.version);
        // NA returns, with what it did for EU by what it agreed on alone.
        world.shards.insert(NA, one.shards[&NA].clone());
        (world.down, world.done) = (BTreeSet::new(), Vec::new());
        world.settle();
        assert!(world.acts(EU, NA) && world.acts(EU, EU) && !world.acts(NA, NA) && !world.acts(NA, EU));
        for home in [NA, EU] {
            let settled = world.done.contains(&(NA, Duty::Settle { home, acting: EU }));
            assert!(settled, "what NA wrote for {home:?} is not lost: {:?}", world.done);
        }
        world.apply(ControlCommand::Failback { region: NA, at: 10 });
        world.settle();
        let at_rest = |region: &crate::control::Region| region.is_at_rest();
        assert!(world.acts(NA, NA) && world.acts(EU, EU) && world.state.regions.values().all(at_rest));
    }
}

fn takes(world: &mut ControlState, step: Step) {
    let epoch = world.regions[&APAC].epoch;
    does(world, ControlCommand::Handover { home: APAC, epoch, step });
}

/// A world in which eu acts for apac.
fn replaced() -> ControlState {
    let mut world = world_of(&["na", "eu", "apac"]);
    does(&mut world, ControlCommand::Fence { region: APAC, cause: Cause::Operator { force: true }, at: 5 });
    takes(&mut world, Step::Waited { quiet_ms: u64::MAX });
    takes(&mut world, Step::Report { region: EU, report: Report::new() });
    takes(&mut world, Step::Name { successors: Successors::one(EU) });
    takes(&mut world, Step::Ready { region: EU, reporters: [].into() });
    world
}

/// What apac has to do, once it has promised to write no more.
fn duties(world: &ControlState) -> Vec<Duty> {
    let promised = Right { epoch: world.regions[&APAC].epoch, ..Right::default() };
    let standing = ShardReport { rights: [(APAC, promised)].into(), ..ShardReport::default() };
    plan(world, APAC, &[(ShardId(0), standing)].into())
}

#[test]
fn a_region_that_returns_by_copy_settles_its_writes_and_then_begins_anew() {
    let mut world = replaced();
    does(&mut world, ControlCommand::Outrun { region: APAC, tombstones: 9, at: 6 });
    let epoch = world.regions[&APAC].epoch;
    assert_eq!(duties(&world), [Duty::Return { epoch }]);
    takes(&mut world, Step::Return);
    assert_eq!(duties(&world), [Duty::Settle { home: APAC, acting: EU }]);
    takes(&mut world, Step::Settled { by: APAC, orphans: Tally::default() });
    let reconcile = [Duty::Reconcile { epoch, acting: EU }];
    assert_eq!(duties(&world), reconcile, "it drops what it has");
    takes(&mut world, Step::Emptied);
    assert_eq!(duties(&world), reconcile, "it copies");
    takes(&mut world, Step::Reconciled);
    assert_eq!(duties(&world), []);
}

#[test]
fn a_forgotten_region_has_nothing_to_do() {
    let mut world = replaced();
    does(&mut world, ControlCommand::Forget { region: APAC, at: 6 });
    assert_eq!(duties(&world), []);
}
