//! A region of simulated machines, alone or one of several: started, crashed and started again.

use super::{
    boot::{self, Death, Parts, ReportDeath},
    clock::{MachineClock, Suspended},
    coverage::Coverage,
    ledger::{Eyes, Ledger},
    plan::{PART_BYTES, Plan},
    scene::Scene,
    seat::Seat,
    zones,
};
use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng};
use sojourn_cluster::{
    admin::{
        AdminError,
        session_move::{Moved, NotMoved},
    },
    backend::{Backend, Unavailable},
    control::{Control, NotAgreed},
    host::{Ended, NodeOptions},
    node::RegionNode,
    status::GroupName,
};
use sojourn_consensus::{
    peers::{RpcOptions, simulated::SimulatedNetwork},
    raft::GroupOptions,
    shard::ProposerOptions,
};
use sojourn_core::{
    Answer, Command, Key, NodeId, Outcome, Query, RegionId, ShardId, SlotTable,
    control::{ControlCommand, ControlOutcome, ControlState},
    region::RegionState,
};
use sojourn_migrate::Migrations;
use sojourn_storage::{
    engine::StorageOptions,
    env::{
        Env, Life, millis,
        simulated::{SimulatedDisk, VirtualEnv},
    },
    log::GroupId,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedRwLockReadGuard, RwLock, RwLockWriteGuard, mpsc},
    task::JoinHandle,
};

/// Shards of a region that is alone.
pub const SHARDS: u32 = 2;

/// Entries of one rush, see [`Scene::Rush`].
pub const RUSH_ENTRIES: usize = 200;

/// The group of what the region agrees on; shard `n` is group `n + 1`.
pub const SYSTEM_GROUP: GroupId = 0;

/// A region under simulation.
pub struct World {
    /// What the run is made of.
    pub plan: Plan,
    /// Which region it is.
    pub seat: Seat,
    /// The network of all.
    pub network: SimulatedNetwork,
    /// The machines: those of the founders, then one that joins, if the plan has an operator.
    pub machines: Vec<Arc<Machine>>,
    /// What happened.
    pub ledger: Ledger,
    /// For how long all machines were suspended so far.
    pub suspended: Suspended,
    /// What clients have under way, where a scene needs a moment in which there is nothing.
    under_way: Arc<RwLock<()>>,
    /// A machine that clients leave alone.
    pub reserved: Mutex<Option<usize>>,
    /// Whether nodes start without the other regions in their configuration.
    pub is_alone: Mutex<bool>,
    shards_seen: Mutex<u32>,
    snapshot_entries: u64,
    unsaved_age_max: Duration,
    memory_bytes_max: u64,
    deaths: mpsc::UnboundedSender<Death>,
}

/// One machine, on or off.
pub struct Machine {
    /// The node's number.
    pub id: NodeId,
    /// Its clocks.
    pub clock: Arc<MachineClock>,
    state: Mutex<State>,
}

/// Whether a machine may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It belongs to the region, or is let in when it comes.
    Invited,
    /// Nobody has asked it to come yet.
    Spare,
    /// It belongs to the region and stays down for now.
    Held,
    /// The region has told it that it was removed.
    Retired,
}

struct State {
    standing: Standing,
    disk: SimulatedDisk,
    lives: u64,
    life: Option<Life>,
    /// `None` until the node of that life is up.
    running: Option<Running>,
}

/// A node that serves.
#[derive(Clone)]
pub struct Running {
    /// What its work belongs to.
    pub life: Life,
    /// The node.
    pub node: RegionNode,
    /// Its part in what all regions agree on, if there are several.
    pub control: Option<Control>,
    /// Its part in a migration, if there is one.
    pub migrations: Option<Migrations>,
}

/// What is asked here runs as a task of the node, and ends with it.
impl Running {
    /// Has it do something. Whoever waits for that keeps nothing of a node that ends meanwhile.
    pub fn spawn<F>(self, work: impl FnOnce(RegionNode) -> F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        self.life.spawn(work(self.node))
    }

    /// Has it write.
    pub fn write(&self, command: Command) -> JoinHandle<Result<Outcome, Unavailable>> {
        self.clone().spawn(|node| async move { node.store.write_one(command).await })
    }

    /// Has it read.
    pub fn read(&self, query: Query) -> JoinHandle<Result<Answer, Unavailable>> {
        self.clone().spawn(|node| async move { node.store.read_one(None, query).await })
    }

    /// Asks it to have a group led by this node.
    pub fn transfer_leader(self, group: GroupName, to: NodeId) -> JoinHandle<Result<(), AdminError>> {
        self.spawn(|node| async move { node.operator.transfer_leader(group, to).await })
    }

    /// Asks it to give a session another home in its area.
    pub fn move_session(self, key: Key, to: RegionId) -> JoinHandle<Result<Moved, NotMoved>> {
        self.spawn(|node| async move { node.operator.move_session(key, to, false).await })
    }

    /// Has all regions agree on a change; none if nobody answers.
    pub async fn propose(&self, command: ControlCommand) -> Option<Result<ControlOutcome, NotAgreed>> {
        let control = self.control.clone()?;
        self.life.spawn(async move { control.propose(command).await }).await.ok()
    }

    /// Asks for a failback; none if nobody answers.
    pub async fn fail_back(&self, region: RegionId, force: bool) -> Option<Result<ControlOutcome, NotAgreed>> {
        let control = self.control.clone()?;
        self.life.spawn(async move { control.fail_back(region, force).await }).await.ok()
    }

    /// What all regions agree on, as far as it knows.
    pub fn agreed(&self) -> Option<Arc<ControlState>> {
        self.control.as_ref()?.watch().borrow().clone()
    }
}

/// How a node ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The process only: the machine keeps what it has in memory.
    Process,
    /// The machine: what was not synced may be lost.
    Power,
}

impl World {
    /// Machines that are off, with empty disks; deaths of their processes are told to `deaths`.
    pub fn new(
        plan: &Plan,
        seat: Seat,
        suspended: Suspended,
        rng: &mut StdRng,
        deaths: mpsc::UnboundedSender<Death>,
    ) -> Self {
        let is_checked = plan.expects("wrong-clock-leads");
        let machines = (1..=seat.nodes + u64::from(plan.operated())).map(|number| {
            let (drift_ppm, mut offset_ms) = (rng.random_range(-200..=200), rng.random_range(-500..=500));
            if plan.scene() == Some(Scene::Rush) {
                // What is ahead of its own clock must not be behind that of another machine.
                offset_ms = 0;
            }
            let clock = MachineClock::new(drift_ppm, offset_ms, suspended.clone(), is_checked);
            let disk = SimulatedDisk::new(rng.random());
            let standing = if number <= seat.nodes { Standing::Invited } else { Standing::Spare };
            let state = State { standing, disk, lives: 0, life: None, running: None };
            Arc::new(Machine { id: NodeId(number), clock: Arc::new(clock), state: Mutex::new(state) })
        });
        Self {
            plan: plan.clone(),
            network: SimulatedNetwork::default(),
            machines: machines.collect(),
            ledger: Ledger::new(plan.print, seat.label()),
            suspended: suspended.clone(),
            under_way: Arc::default(),
            reserved: Mutex::default(),
            is_alone: Mutex::default(),
            shards_seen: Mutex::new(seat.shards),
            seat,
            snapshot_entries: rng.random_range(15..=120),
            unsaved_age_max: Duration::from_millis(rng.random_range(200..4_000)),
            memory_bytes_max: [40_000, 120_000, u64::MAX][rng.random_range(0..3)],
            deaths,
        }
    }

    /// Switches a machine on, or starts its process again; does nothing while one runs.
    pub async fn start(&self, number: usize) {
        let machine = &self.machines[number];
        let (life, disk, report_death) = {
            let mut state = machine.state.lock();
            if state.life.is_some() || state.standing != Standing::Invited {
                return;
            }
            state.lives += 1;
            let (death, deaths) = ((number, state.lives), self.deaths.clone());
            // The world may be gone already.
            let report_death: ReportDeath = Arc::new(move || deaths.send(death).unwrap_or(()));
            let eyes = Eyes { ledger: self.ledger.clone(), node: number, on_halt: report_death.clone() };
            let life = Life::new(Arc::new(eyes));
            state.life = Some(life.clone());
            state.disk = state.disk.reopen();
            (life, state.disk.clone(), report_death)
        };
        let faults_before = faults(&disk);
        machine.clock.node_starts();
        self.observe_clocks();
        self.ledger.starts(number);
        let started = life.spawn(boot::open(self.parts(number, &life, &disk, report_death.clone()))).await;
        if life.has_ended() {
            return;
        }
        match started {
            Ok(Ok(running)) => {
                drop(life.spawn(self.watch(number, running.node.clone(), report_death)));
                machine.state.lock().running = Some(running);
                machine.clock.node_is_up();
                self.ledger.note(format_args!("node {number} is up"));
            }
            Ok(Err(error)) => {
                self.ledger.note(format_args!("node {number} did not start: {error}"));
                // A start may fail only for what was done to the disk in the meantime.
                if faults(&self.disk(number)) > faults_before {
                    self.ledger.count("starts failed by the disk");
                } else {
                    self.ledger.violation("recovery", format!("node {number} refuses to start: {error}"));
                }
                report_death();
            }
            Err(error) => self.ledger.violation("recovery", format!("node {number} died at its start: {error}")),
        }
    }

    /// Ends a node. Returns whether one ran.
    pub fn end(&self, number: usize, how: End) -> bool {
        let machine = &self.machines[number];
        let mut state = machine.state.lock();
        let Some(life) = state.life.take() else { return false };
        self.network.attach(machine.id, None);
        self.seat.leave(machine.id);
        life.end();
        let running = state.running.take();
        state.disk = match how {
            End::Process => state.disk.kill(),
            End::Power => state.disk.crash(),
        };
        drop(state);
        drop(running);
        machine.clock.node_ends();
        let now = self.ledger.now();
        self.ledger.with(|book| book.ends.push(now));
        self.ledger.note(format_args!("node {number} ends: {how:?}"));
        true
    }

    /// Ends all nodes. They and their networks keep each other alive until then.
    pub fn end_all(&self, how: End) {
        for number in 0..self.machines.len() {
            self.end(number, how);
        }
    }

    /// Ends the process of a node that says it cannot go on, as `sojourn serve` does.
    fn watch(&self, number: usize, node: RegionNode, report_death: ReportDeath) -> impl Future<Output = ()> + use<> {
        let (machine, ledger) = (self.machines[number].clone(), self.ledger.clone());
        async move {
            match node.ended().await {
                Ended::Removed => {
                    ledger.count("removed nodes that heard of it");
                    machine.state.lock().standing = Standing::Retired;
                }
                Ended::Disk(_) => {}
                Ended::Refused(refusal) => ledger.violation("membership", format!("node {number} ends: {refusal}")),
            }
            report_death();
        }
    }

    /// All shards of the region.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.shard_count()).map(ShardId)
    }

    /// The most shards that any of its nodes was seen to know.
    pub fn shard_count(&self) -> u32 {
        let known = self.all_running().map(|running| running.node.store.region().shard_count());
        let mut seen = self.shards_seen.lock();
        *seen = known.fold(*seen, u32::max);
        *seen
    }

    /// Says from now on whether a machine may run.
    pub fn set_standing(&self, number: usize, standing: Standing) {
        self.machines[number].state.lock().standing = standing;
    }

    /// Cuts the power of a machine, and keeps it down.
    pub fn hold(&self, number: usize) {
        self.set_standing(number, Standing::Held);
        self.end(number, End::Power);
    }

    /// Whether a machine may run.
    pub fn standing(&self, number: usize) -> Standing {
        self.machines[number].state.lock().standing
    }

    /// What the region agrees on, by the node that has applied most of it.
    pub fn region(&self) -> Option<Arc<RegionState>> {
        let numbers = (0..self.machines.len()).filter(|number| self.standing(*number) == Standing::Invited);
        let latest = numbers.max_by_key(|number| self.ledger.with(|book| book.next(*number, SYSTEM_GROUP)))?;
        Some(self.running(latest)?.node.store.region())
    }

    /// Which shard holds each slot, as the region agrees.
    pub fn slots(&self) -> SlotTable {
        self.region().map_or_else(|| SlotTable::even(SHARDS), |region| region.slots.clone())
    }

    /// The machines of the region's members.
    pub fn members(&self) -> Vec<usize> {
        let Some(region) = self.region() else { return Vec::new() };
        self.numbers(|node| region.members.contains_key(&node))
    }

    /// The machines that should have a replica of a shard.
    pub fn holders(&self, shard: ShardId) -> Vec<usize> {
        let Some(region) = self.region() else { return Vec::new() };
        let voters = region.placement.get(&GroupName::Shard(shard)).cloned().unwrap_or_default();
        self.numbers(|node| voters.contains(&node))
    }

    fn numbers(&self, test: impl Fn(NodeId) -> bool) -> Vec<usize> {
        (0..self.machines.len()).filter(|number| test(self.machines[*number].id)).collect()
    }

    /// Whether `death` is the end of the life that runs now.
    pub fn is_current(&self, (number, life): Death) -> bool {
        let state = self.machines[number].state.lock();
        state.life.is_some() && state.lives == life
    }

    /// The node of a machine, if it is up.
    pub fn running(&self, number: usize) -> Option<Running> {
        self.machines[number].state.lock().running.clone()
    }

    /// The node of some machine, if the one that is chosen is up.
    pub fn any(&self, rng: &mut StdRng) -> Option<Running> {
        self.running(rng.random_range(0..self.machines.len()))
    }

    /// All nodes that are up.
    pub fn all_running(&self) -> impl Iterator<Item = Running> {
        (0..self.machines.len()).filter_map(|number| self.running(number))
    }

    /// The disk of a machine.
    pub fn disk(&self, number: usize) -> SimulatedDisk {
        self.machines[number].state.lock().disk.clone()
    }

    /// Stops a machine's process as SIGSTOP does, or lets it go on.
    pub fn stop(&self, number: usize, stopped: bool) {
        let life = self.machines[number].state.lock().life.clone();
        life.inspect(|life| life.stop(stopped));
    }

    /// Suspends all machines for a while, with the processes that run on them.
    pub fn suspend(&self, time: Duration) {
        self.suspended.suspend(time);
        self.ledger.note(format_args!("all machines were suspended for {time:?}"));
        self.observe_clocks();
    }

    /// A client has a request under way as long as it holds this. Waits while there must be none.
    pub async fn begin_request(&self) -> Option<OwnedRwLockReadGuard<()>> {
        // Elsewhere nobody waits for it.
        if self.plan.scene() == Some(Scene::Suspend) { Some(self.under_way.clone().read_owned().await) } else { None }
    }

    /// Waits until clients have nothing under way, and keeps them from beginning anything.
    pub async fn quiet(&self) -> RwLockWriteGuard<'_, ()> {
        self.under_way.write().await
    }

    /// A machine that leads a shard, as its node believes.
    pub fn leader(&self, shard: ShardId) -> Option<usize> {
        self.leaders(shard).first().copied()
    }

    /// All of them: one may not know yet that it was deposed.
    pub fn leaders(&self, shard: ShardId) -> Vec<usize> {
        let leads = |number: &usize| {
            let leader =
                self.running(*number).and_then(|running| running.node.store.topology().shards.get(&shard)?.leader);
            leader == Some(self.machines[*number].id)
        };
        (0..self.machines.len()).filter(leads).collect()
    }

    /// What a node is at the moment, for the coverage of faults.
    pub fn role(&self, number: usize) -> &'static str {
        let Some(running) = self.running(number) else { return "down" };
        let id = self.machines[number].id;
        let topology = running.node.store.topology();
        if topology.shards.values().any(|place| place.leader == Some(id)) { "leader" } else { "follower" }
    }

    /// Notes what time the running nodes may believe in.
    pub fn observe_clocks(&self) {
        let bounds: Vec<_> = self.machines.iter().filter_map(|machine| machine.clock.bounds()).collect();
        let latest_ms = bounds.iter().map(|bounds| bounds.high_ms).max();
        let earliest_ms = bounds.iter().map(|bounds| bounds.low_ms).min();
        if let Some((low_ms, high_ms)) = earliest_ms.zip(latest_ms) {
            self.machines.iter().for_each(|machine| machine.clock.hears_of(low_ms, high_ms));
        }
        let now = self.ledger.now();
        self.ledger.with(|book| {
            let passed = now.saturating_sub(std::mem::replace(&mut book.clocks_seen, now));
            book.latest_ms = (book.latest_ms + millis(passed) / 2).max(latest_ms.unwrap_or(0));
            book.earliest_ms = earliest_ms.unwrap_or(0);
        });
    }

    /// Whether all replicas have applied all that any replica applied.
    pub fn is_level(&self) -> bool {
        let held_by = |group: GroupId| match group.checked_sub(1) {
            Some(shard) => self.holders(ShardId(shard)),
            None => self.members(),
        };
        let lasts = self.applied();
        lasts.into_iter().all(|(group, last)| {
            let holders = held_by(group);
            self.ledger.with(|book| holders.iter().all(|number| book.next(*number, group) > last))
        })
    }

    /// The last index of each group that any node applied.
    pub fn applied(&self) -> BTreeMap<GroupId, u64> {
        self.ledger.with(|book| {
            let last = book.entries.iter().filter_map(|(group, entries)| Some((*group, *entries.keys().next_back()?)));
            last.collect()
        })
    }

    /// What the disks did to their nodes.
    pub fn count_disks(&self, coverage: &mut Coverage) {
        for number in 0..self.machines.len() {
            let counts = self.disk(number).counts();
            coverage.add("syncs", counts.syncs);
            coverage.add("syncs failed", counts.syncs_failed);
            coverage.add("writes refused by a full disk", counts.full);
            coverage.add("unsynced sectors lost", counts.sectors_lost);
            coverage.add("unsynced names lost", counts.names_lost);
        }
    }

    fn parts(&self, number: usize, life: &Life, disk: &SimulatedDisk, report_death: ReportDeath) -> Parts {
        let machine = &self.machines[number];
        let env = Env { clock: machine.clock.clone(), planted_bugs: self.plan.plants(), ..VirtualEnv::on(disk) };
        let Seat { nodes, .. } = self.seat;
        let founders = self.machines.iter().map(|machine| machine.id).filter(|id| id.0 <= nodes);
        let founders = founders.map(|id| self.seat.founder(id)).collect();
        let has_neighbours = self.seat.abroad.is_some() && !*self.is_alone.lock();
        let mut options = NodeOptions {
            world: 7,
            region: self.seat.region,
            region_name: self.seat.name.clone(),
            coordinates: None,
            has_neighbours,
            is_witness: self.plan.has_witness() && self.seat.region.0 == self.plan.regions,
            // A region that is alone keeps no feed, so `follower` could only ever copy it.
            is_followed: has_neighbours || self.plan.seed % 2 == 1,
            node: machine.id,
            disk: u128::from(machine.id.0),
            addresses: self.seat.addresses(machine.id),
            founder: machine.id.0 <= nodes,
            zone: zones::of(self, number).map(|zone| format!("zone-{zone}")),
            // With a replica on every node, zones would decide nothing.
            replicas: u32::try_from(if self.plan.has_zones() { nodes.min(3) } else { nodes }).unwrap_or(u32::MAX),
            founders,
            mint_key: self.seat.mint_key(),
            shard_count: self.seat.shards,
            spread: self.seat.shards,
            storage: StorageOptions {
                memory_bytes_max: self.memory_bytes_max,
                ..StorageOptions::simulated("/data/engine")
            },
            snapshots: "/data/snapshots".into(),
            group: GroupOptions {
                heartbeat: Duration::from_millis(100),
                election_min: Duration::from_millis(300),
                election_max: Duration::from_millis(600),
                snapshot_entries: self.snapshot_entries,
                keep_entries: self.snapshot_entries / 4,
                keep_log_bytes_max: 1 << 20,
                unsaved_bytes_max: 64 << 10,
                unsaved_age_max: self.unsaved_age_max,
                log_room_bytes_min: 96 << 10,
                confirm_timeout: Duration::from_millis(200),
                ..GroupOptions::default()
            },
            // Entries have to fit into the small segments.
            proposer: ProposerOptions {
                log_room_bytes_min: 144 << 10,
                entry_bytes_max: 64 << 10,
                ..ProposerOptions::default()
            },
        };
        if self.plan.availability {
            // Frequent checkpoints only cost time there. With rarer ones, an idle group would fill the small log.
            let group = &mut options.group;
            (group.snapshot_entries, group.keep_entries, group.unsaved_age_max) = (1_000, 250, Duration::from_secs(5));
        }
        let mut rpc = RpcOptions::default();
        if self.plan.has_large_sessions() {
            (rpc.page_bytes, options.proposer.entry_bytes_max) = (PART_BYTES, 2 * PART_BYTES);
        }
        if self.plan.seed.is_multiple_of(9) {
            // There are too few clients for a second entry otherwise.
            options.proposer.commands_second_min = 2;
        }
        if self.plan.scene() == Some(Scene::Rush) {
            // Every write is logged at once and by itself.
            let proposer = &mut options.proposer;
            proposer.entries_in_flight_max = RUSH_ENTRIES;
            (proposer.commands_pipelined_min, proposer.commands_per_entry_max) = (1, 1);
        }
        let (network, seat) = (self.network.clone(), self.seat.clone());
        Parts { env, options, rpc, network, seat, life: life.clone(), report_death }
    }
}

fn faults(disk: &SimulatedDisk) -> u64 {
    let counts = disk.counts();
    counts.syncs_failed + counts.full
}

/// All shards of a region that is alone.
pub fn shards() -> impl Iterator<Item = ShardId> {
    (0..SHARDS).map(ShardId)
}
