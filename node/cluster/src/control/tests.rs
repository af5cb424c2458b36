//! Worlds of three regions in one process and in virtual time. They meet, agree, and lose contact with each other or
//! some of their nodes. These nodes run only the control group, so its leader grants the leases, as in format 12. Those of
//! `complete` run everything.

mod availability;
mod complete;
mod distances;
mod drain;
mod failback;
mod failover;
mod founding_anew;
mod network;

use super::{Answer, Question, *};
use crate::{
    geo::home_choice,
    host::NodeOptions,
    membership::{discovery::Discovery, identity::NodeIdentity},
    node::{RegionNode, server::RemoteServer},
    rpc::directory::Neighbour,
    tests::{member, open_log},
};
use sojourn_consensus::peers::{RemoteIdentity, RemoteRoster, Rpc, RpcOptions, simulated::SimulatedNetwork};
use sojourn_core::{
    NodeId,
    control::{ControlRefusal, FailoverMode, GroupTiming, Phase},
};
use sojourn_storage::env::{
    Env, simulate,
    simulated::{SimulatedDisk, VirtualEnv},
};
use std::collections::BTreeMap;
use tokio::time::Instant;

const WORLD: u128 = 7;
const NAMES: [&str; 3] = ["na", "eu", "apac"];
const NODES_PER_REGION: u64 = 3;
const LEASE_MS: u64 = 2_000;

/// Nodes have numbers that no other region has, so that all are on one network: region 1 has 11, 12 and 13.
fn numbers(region: u16) -> impl Iterator<Item = u64> {
    (1..=NODES_PER_REGION).map(move |node| u64::from(region) * 10 + node)
}

fn region_of(number: u64) -> u16 {
    u16::try_from(number / 10).expect("a region")
}

fn abroad(number: u64) -> NodeId {
    RemoteRoster::number(RegionId(region_of(number)), NodeId(number))
}

struct Running {
    node: RegionNode,
    control: Control,
}

/// The regions that run, by the numbers of their nodes.
struct World {
    network: SimulatedNetwork,
    /// The network between regions.
    wan: SimulatedNetwork,
    seams: Arc<VirtualEnv>,
    regions: Vec<u16>,
    failover: FailoverMode,
    disks: BTreeMap<u64, SimulatedDisk>,
    running: BTreeMap<u64, Running>,
}

impl World {
    fn new(seed: u64, failover: FailoverMode) -> Self {
        simulate(seed);
        let seams = Arc::new(VirtualEnv::start());
        let (network, regions) = (SimulatedNetwork::default(), vec![0, 1, 2]);
        let wan = SimulatedNetwork::far();
        Self { network, wan, seams, regions, failover, disks: BTreeMap::new(), running: BTreeMap::new() }
    }

    /// A world of all three regions, of which all nodes know.
    async fn founded(seed: u64, failover: FailoverMode) -> Self {
        let mut world = Self::new(seed, failover);
        world.start_all().await;
        world
    }

    /// Starts all nodes of all regions and waits until they know of each other.
    async fn start_all(&mut self) {
        self.start_each(self.regions.clone().into_iter().flat_map(numbers)).await;
        let count = self.regions.len();
        self.until("all know of all regions", |world| world.all(|state| state.regions.len() == count)).await;
        self.until("all vote", |world| world.voters().len() == world.running.len()).await;
    }

    async fn start(&mut self, number: u64) {
        let disk = self.disks.entry(number).or_insert_with(|| SimulatedDisk::new(number)).reopen();
        let env = Env { clock: self.seams.clone(), ..VirtualEnv::on(&disk) };
        let rpc = |network: &SimulatedNetwork, number: NodeId| {
            let rpc = Rpc::new(env.clone(), Arc::new(network.node(number)), RpcOptions::default());
            network.attach(number, Some(rpc.receiver()));
            rpc
        };
        let log = open_log(&env).await;
        let within = rpc(&self.network, NodeId(number));
        // Other regions ask any node where the others are.
        self.wan.attach(NodeId(number), Some(within.receiver()));
        let node = RegionNode::start(env.clone(), log, within, options_of(number)).await.expect("a node");
        // As between real nodes, there is no link between regions that ends in the same one.
        for other in numbers(region_of(number)) {
            self.wan.cut(abroad(number), abroad(other), true);
        }
        let rpc = rpc(&self.wan, abroad(number));
        let directory = self.directory(number);
        let founding = ControlOptions {
            failover: self.failover,
            lease_ms: LEASE_MS,
            automatic_failback: false,
            rehoming: false,
            consistency: Default::default(),
        };
        let (host, controllers) = (node.host.clone(), node.controllers.group());
        let peers = Peers { rpc: rpc.clone(), written: host.written().clone() };
        let control = Control::new(
            node.store.clone(),
            node.storage.clone(),
            peers.clone(),
            directory.clone(),
            controllers.clone(),
            founding,
        );
        RemoteServer::start(&node, &rpc, Handlers::new(host.written().clone()), &control);
        Discovery { host, directory, enquiry: Arc::new(self.wan.node(NodeId(number))), peers }.start(&controllers);
        let (founded, starting) = (node.clone(), control.clone());
        drop(spawn(async move {
            let world = founded.host.founded().await;
            starting.recall(world).await;
            starting.start(&founded.metadata);
        }));
        self.running.insert(number, Running { node, control });
    }

    fn directory(&self, number: u64) -> Arc<RegionDirectory> {
        let region = region_of(number);
        let name = |region: u16| NAMES[usize::from(region)].to_owned();
        let others = self.regions.iter().filter(|other| **other != region);
        let neighbour = |other: &u16| {
            let entrances = numbers(*other).map(|number| number.to_string()).collect();
            (RegionId(*other), Neighbour { name: name(*other), entrances })
        };
        let neighbours: BTreeMap<_, _> = others.map(neighbour).collect();
        let names = neighbours.iter().map(|(id, neighbour)| (*id, neighbour.name.clone())).collect();
        let roster = Arc::new(RemoteRoster::new(names));
        roster.introduce(RemoteIdentity { world: WORLD, region, region_name: name(region), node: number });
        let own = home_choice::Region { id: RegionId(region), name: name(region), coordinates: None, open: true };
        Arc::new(RegionDirectory::new(own, neighbours, roster))
    }

    /// Cuts the power of a node.
    async fn crash(&mut self, number: u64) {
        let Some(running) = self.running.remove(&number) else { return };
        self.network.attach(NodeId(number), None);
        for number in [NodeId(number), abroad(number)] {
            self.wan.attach(number, None);
        }
        let disk = self.disks[&number].crash();
        self.disks.insert(number, disk);
        running.control.member.controllers.stop();
        if let Some(group) = running.control.member.group() {
            let _failed = group.raft().shutdown().await;
        }
        // Before it could hand a group over, for which it would read from a disk that is gone.
        for (_, shard) in running.node.host.shards.all() {
            let _failed = shard.group.raft().shutdown().await;
        }
        let _failed = running.node.host.system.raft().shutdown().await;
        running.node.shut_down().await;
    }

    async fn start_each(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for number in numbers {
            self.start(number).await;
        }
    }

    async fn crash_each(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for number in numbers {
            self.crash(number).await;
        }
    }

    fn control(&self, number: u64) -> &Control {
        &self.running[&number].control
    }

    fn state(&self, number: u64) -> Option<Arc<ControlState>> {
        self.control(number).watch().borrow().clone()
    }

    /// Whether `test` holds for the state that each running node knows.
    fn all(&self, test: impl Fn(&ControlState) -> bool) -> bool {
        self.running.keys().all(|number| self.state(*number).is_some_and(|state| test(&state)))
    }

    /// The node that leads the control group.
    fn leader(&self) -> Option<u64> {
        self.running.iter().find(|(_, running)| running.control.leads()).map(|(number, _)| *number)
    }

    fn voters(&self) -> std::collections::BTreeSet<NodeId> {
        let group = self.leader().and_then(|leader| self.control(leader).member.group());
        group.map(|group| group.figures()).filter(|figures| !figures.changing()).map(|it| it.voters).unwrap_or_default()
    }

    async fn until(&self, what: &str, test: impl Fn(&Self) -> bool) {
        for _ in 0..2_000 {
            if test(self) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let known: Vec<_> = self.running.keys().map(|number| (number, self.state(*number))).collect();
        panic!("never {what}; the nodes know {known:?}");
    }

    /// Cuts or restores all links between a node and the other regions.
    fn part(&self, number: u64, cut: bool) {
        for other in self.regions.iter().filter(|region| **region != region_of(number)).flat_map(|it| numbers(*it)) {
            for (from, to) in [(number, other), (other, number)] {
                self.wan.cut(abroad(from), abroad(to), cut);
                self.wan.cut(NodeId(from), NodeId(to), cut);
            }
        }
    }
}

fn options_of(number: u64) -> NodeOptions {
    let (region, node) = (region_of(number), NodeId(number));
    let (founders, region_name) = (numbers(region).map(member).collect(), NAMES[usize::from(region)].to_owned());
    let identity =
        NodeIdentity { world: WORLD, region: RegionId(region), region_name, node, disk: number.into(), founder: true };
    crate::tests::options_of(&identity, founders, 1)
}

const NA: RegionId = RegionId(0);

/// A change that every node can be asked for.
const DRAIN_NA: ControlCommand = ControlCommand::Drain { region: NA, draining: true };

#[tokio::test(start_paused = true)]
async fn what_one_node_has_agreed_on_all_nodes_soon_know() {
    let world = World::founded(1, FailoverMode::Automatic).await;
    let state = world.state(23).expect("known");
    assert_eq!((state.world, state.failover.mode, state.failover.lease_ms), (WORLD, FailoverMode::Automatic, LEASE_MS));
    assert_eq!(state.regions.values().map(|region| &*region.name).collect::<Vec<_>>(), NAMES);
    for (number, draining) in [(2, true), (12, false), (23, true)] {
        let command = ControlCommand::Drain { region: NA, draining };
        assert_eq!(world.control(number).propose(command).await, Ok(ControlOutcome::Done));
        let began = Instant::now();
        while !world.all(|state| state.regions[&NA].draining == draining) {
            assert!(began.elapsed() < Duration::from_millis(200), "somebody has not heard");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    let unknown = world.control(13).propose(ControlCommand::Drain { region: RegionId(9), draining: true }).await;
    assert_eq!(unknown, Err(NotAgreed::Refused(ControlRefusal::UnknownRegion(RegionId(9)))));
    let (name, entrances) = ("eu".to_owned(), [].into());
    let twin = ControlCommand::Join { region: RegionId(1), mark: 1, name, entrances, place: None, voter: None };
    let refused = world.control(1).propose(twin).await.expect_err("another region under its number").to_string();
    assert!(refused.contains("region 1 of this cluster is a different region, called eu"), "{refused}");
    assert!(refused.contains("`region.id`"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn nothing_is_founded_before_all_regions_have_met_and_a_late_one_joins() {
    let mut world = World::new(2, FailoverMode::Operator);
    world.start_each(numbers(0).chain(numbers(1))).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(world.running.keys().all(|number| world.state(*number).is_none()));
    assert_eq!(world.control(2).propose(DRAIN_NA).await, Err(NotAgreed::NotFounded));
    // Two regions found a world if they are configured as the only ones. The third comes later.
    world.crash_each(numbers(0).chain(numbers(1))).await;
    world.regions = vec![0, 1];
    world.start_each(numbers(0).chain(numbers(1))).await;
    world.until("two regions agree", |world| world.all(|state| state.regions.len() == 2)).await;
    world.until("both vote", |world| world.voters().len() == 6).await;
    world.crash_each(numbers(0).chain(numbers(1))).await;
    world.regions = vec![0, 1, 2];
    world.start_each(world.regions.clone().into_iter().flat_map(numbers)).await;
    world.until("the third has joined", |world| world.all(|state| state.regions.len() == 3)).await;
    world.until("it votes", |world| world.voters().len() == 9).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_grants_nothing_and_another_does() {
    let world = World::founded(3, FailoverMode::Automatic).await;
    world.until("somebody leads", |world| world.leader().is_some()).await;
    let old = world.leader().expect("a leader");
    let (home, state) = (RegionId(region_of(old)), world.state(old).expect("known"));
    let (epoch, seen) = (state.regions[&home].epoch, state.version);
    let lease = Ok(Grant::Lease { ms: LEASE_MS });
    assert_eq!(world.control(old).renew(home, epoch, seen).await, lease);
    let held = world.control(old).member.led.lock().as_ref().map(|led| led.grants.latest_ms(home, home));
    assert_eq!(held, Some(world.control(old).member.now_ms()), "noted when it was granted");
    let stale = world.control(old).renew(home, epoch + 1, seen).await;
    assert_eq!(stale, Err(NotAgreed::Refused(ControlRefusal::NotActing { home, epoch })));

    world.part(old, true);
    let question = Question::Renew { home, epoch, seen };
    let began = Instant::now();
    let answer = world.control(old).member.decide(home, question.clone()).await;
    assert!(matches!(answer, Answer::NotLeader { .. }), "it believes to lead, and no quorum says so: {answer:?}");
    assert!(began.elapsed() < Duration::from_secs(5));
    let leads = |world: &World, number: u64| world.control(number).leads();
    let voter = |world: &World| world.running.keys().copied().find(|number| *number != old && leads(world, *number));
    world.until("another leads", |world| voter(world).is_some()).await;
    let other = voter(&world).expect("a leader");
    let (home, at) = (RegionId(region_of(other)), world.state(other).expect("known"));
    assert_eq!(world.control(other).renew(home, at.regions[&home].epoch, at.version).await, lease);
    let answer = world.control(old).member.decide(home, question).await;
    assert!(matches!(answer, Answer::NotLeader { .. }), "{answer:?}");
    world.until("the old one steps down, since no quorum answers", |world| !leads(world, old)).await;
    world.part(old, false);
    assert_eq!(world.control(old).propose(DRAIN_NA).await, Ok(ControlOutcome::Done));
}

#[tokio::test(start_paused = true)]
async fn voters_come_back_with_what_was_agreed_and_are_replaced_when_they_are_drained() {
    let mut world = World::founded(4, FailoverMode::Operator).await;
    let drain = |region, draining| ControlCommand::Drain { region: RegionId(region), draining };
    assert_eq!(world.control(22).propose(drain(2, true)).await, Ok(ControlOutcome::Done));
    // The whole world stops, and one voter stays away.
    let all: Vec<u64> = world.running.keys().copied().collect();
    world.crash_each(all.clone()).await;
    let voter = world.disks.keys().copied().find(|number| region_of(*number) == 1).expect("a node of eu");
    world.start_each(all.into_iter().filter(|number| *number != voter)).await;
    world.until("it is known again", |world| world.all(|state| state.regions[&RegionId(2)].draining)).await;
    assert_eq!(world.control(12).propose(drain(2, false)).await, Ok(ControlOutcome::Done));
    world.until("all have heard", |world| world.all(|state| !state.regions[&RegionId(2)].draining)).await;
    world.start(voter).await;
    world.until("the voter has heard", |world| world.all(|state| !state.regions[&RegionId(2)].draining)).await;

    let named = |world: &World| world.state(1).and_then(|state| state.regions[&NA].voter).expect("named");
    let first = named(&world);
    world.running[&first.0].node.operator.drain(first, true).await.expect("drained");
    world.until("another is named", |world| named(world) != first).await;
    let second = named(&world);
    let wanted = |world: &World| {
        let voters = world.voters();
        voters.len() == 8 && voters.contains(&abroad(second.0)) && !voters.contains(&abroad(first.0))
    };
    world.until("it votes in place of the first", wanted).await;
    world.until("the first has let go", |world| world.control(first.0).member.group().is_none()).await;
    assert!(world.running[&first.0].node.storage.control_foundings().is_empty());
    assert_eq!(world.control(first.0).propose(drain(0, true)).await, Ok(ControlOutcome::Done));
    world.until("all have heard", |world| world.all(|state| state.regions[&NA].draining)).await;
}

#[tokio::test(start_paused = true)]
async fn leases_are_granted_after_the_loss_of_a_node_in_each_region_or_of_a_region_and_a_node() {
    for (seed, lost) in [(7, vec![1, 11, 21]), (8, vec![1, 2, 3, 11])] {
        let mut world = World::founded(seed, FailoverMode::Automatic).await;
        world.crash_each(lost).await;
        let delegate = |state: &ControlState| state.regions[&RegionId(1)].voter;
        world.until("eu has another delegate", |world| world.all(|state| delegate(state) == Some(NodeId(12)))).await;
        let state = world.state(13).expect("known");
        let granted = world.control(13).renew(RegionId(1), state.regions[&RegionId(1)].epoch, state.version).await;
        assert_eq!(granted, Ok(Grant::Lease { ms: LEASE_MS }));
    }
}

#[tokio::test(start_paused = true)]
async fn a_region_that_returns_is_told_by_those_that_are_left() {
    let mut world = World::founded(6, FailoverMode::Operator).await;
    let part_apac = |world: &World, cut| {
        for (here, there) in numbers(2).flat_map(|here| numbers(0).chain(numbers(1)).map(move |there| (here, there))) {
            world.wan.cut(abroad(here), abroad(there), cut);
            world.wan.cut(abroad(there), abroad(here), cut);
        }
    };
    part_apac(&world, true);
    // The leader may have been in apac.
    while world.control(11).propose(DRAIN_NA).await != Ok(ControlOutcome::Done) {}
    // What regions tell of themselves goes another way.
    let knows_who_is_ahead = |number: u64| {
        let member = &world.control(number).member;
        let told = member.directory.location(NA);
        told.is_some_and(|told| told.control > member.known.version())
    };
    world.until("apac hears that na knows more", |_| numbers(2).all(knows_who_is_ahead)).await;
    world.crash_each(numbers(0)).await;
    part_apac(&world, false);
    world.until("eu tells it", |world| world.all(|state| state.regions[&NA].draining)).await;
}

/// Renews leases for a region as its shards would, for as long as its nodes live. Each may take up to `patience`.
fn keep_renewing(world: &World, region: u16, patience: Duration) {
    let homes: Vec<Control> = numbers(region).map(|number| world.control(number).clone()).collect();
    drop(spawn(async move {
        while homes.iter().any(|control| !control.member.is_stopping()) {
            for control in homes.iter().filter(|control| !control.member.is_stopping()) {
                let Some(state) = control.watch().borrow().clone() else { continue };
                let epoch = state.regions[&RegionId(region)].epoch;
                // A lease that is refused or late is requested again in the next round.
                let renewing = control.renew(RegionId(region), epoch, state.version);
                let _granted = tokio::time::timeout(patience, renewing).await;
            }
            tokio::time::sleep(Duration::from_millis(LEASE_MS / 3)).await;
        }
    }));
}

/// A world whose regions write under leases and renew them.
async fn leased(seed: u64) -> World {
    let world = World::founded(seed, FailoverMode::Automatic).await;
    let mode_version = world.state(1).expect("known").failover.mode_version;
    for region in [0, 1, 2] {
        let adopt = ControlCommand::Adopt { region: RegionId(region), mode_version };
        assert_eq!(world.control(11).propose(adopt).await, Ok(ControlOutcome::Done));
        keep_renewing(&world, region, Duration::from_millis(LEASE_MS / 8));
    }
    world
}

#[tokio::test(start_paused = true)]
async fn regions_that_were_all_parted_from_each_other_keep_their_homes() {
    // A leader that counted the time in which no leases were available would take the home of one of them away.
    for (seed, parted_ms) in [(1, 4_000), (6, 9_000)] {
        let world = leased(seed).await;
        let epochs = |world: &World| {
            let state = world.state(1).expect("known");
            state.regions.values().map(|region| (region.epoch, region.away)).collect::<Vec<_>>()
        };
        let before = epochs(&world);
        for cut in [true, false] {
            world.running.keys().for_each(|number| world.part(*number, cut));
            tokio::time::sleep(Duration::from_millis(parted_ms)).await;
        }
        assert_eq!(world.control(11).propose(DRAIN_NA).await, Ok(ControlOutcome::Done));
        world.until("all have heard", |world| world.all(|state| state.regions[&NA].draining)).await;
        assert_eq!(epochs(&world), before, "none could renew, so none is lost");
    }
}

#[tokio::test(start_paused = true)]
async fn a_region_whose_leases_are_not_renewed_is_fenced_and_the_others_are_asked() {
    let mut world = leased(5).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert!(world.all(|state| state.regions.values().all(|region| region.phase == Phase::Serving)), "all renew");
    let before = world.state(1).expect("known").regions[&NA].epoch;
    world.crash_each(numbers(0)).await;
    let gathering = |state: &ControlState| match &state.regions[&NA].phase {
        Phase::Gathering(handover) => handover.cause == Cause::Lost,
        _ => false,
    };
    world.until("the others are asked", |world| world.all(gathering)).await;
    let state = world.state(22).expect("known");
    assert!(state.regions[&NA].away && state.regions[&NA].epoch > before);
    assert_eq!(state.regions[&RegionId(1)].phase, Phase::Serving);
}
