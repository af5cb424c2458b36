//! The regions, their requests and the messages between them. This mirrors `routing` of the cluster crate.
//!
//! A key's value is its version, 0 while it is absent. Messages arrive in any order or never, and so does replication.

use crate::view::View;
use sojourn_core::{
    Bug, Command, Condition, Expiry, Key, NamespaceId, Op, PlantedBugs, RegionId, Token, Version,
    key_leases::{Granted, Intent, KeyLeases, Need, Obstacle, Recall, Tenure, Ticket},
    request_routing::{Findings, ReadStep, WriteStep, plan_read, plan_write},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, LazyLock},
};

pub static KEYS: LazyLock<Arc<[Key]>> =
    LazyLock::new(|| [b"a", b"b"].map(|id| Key::new(NamespaceId(0), id).expect("a key")).into());

/// The home region and the version of each key.
pub type Records = [Option<(RegionId, u64)>; 2];

/// Two pauses end a lease.
const PAUSE_MS: u64 = 1_100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Read,
    /// A write that depends on whether the key exists.
    Increment,
    /// One that does not.
    Set,
    /// A read of the second key.
    ReadSecond,
    /// An atomic write of both keys, which must exist.
    Transaction,
}

impl Kind {
    /// The key whose version its client gets.
    fn key(self) -> usize {
        usize::from(self == Self::ReadSecond)
    }

    fn keys(self) -> &'static [Key] {
        if self == Self::Transaction { &KEYS } else { &KEYS[self.key()..][..1] }
    }

    /// `None` for a read.
    fn command(self) -> Option<Command> {
        let op = match self {
            Self::Read | Self::ReadSecond => return None,
            Self::Increment => Op::Increment { by: 1 },
            Self::Set => Op::Set {
                value: Box::default(),
                expiry: Expiry::Default,
                condition: Condition::Always,
                get: false,
                owner: None,
            },
            Self::Transaction => Op::Exec {
                watched: Vec::new(),
                steps: KEYS.iter().map(|key| (key.clone(), Op::Increment { by: 1 })).collect(),
            },
        };
        Some(Command::internal(KEYS[0].clone(), op))
    }

    fn need(self) -> Need {
        if self == Self::Set { Need::Nothing } else { Need::Absence }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    pub regions: u16,
    /// Whether the keys exist at first, in region 0 and its replicas.
    pub exists: bool,
    /// Each may begin at any time.
    pub requests: &'static [(RegionId, Kind)],
    pub leader_changes: u8,
    pub pauses: u8,
    pub bug: Option<Bug>,
}

#[derive(Clone, Debug, Hash)]
struct Region {
    table: KeyLeases,
    term: u64,
    records: Records,
}

/// What a request, by its number, does next at a region.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Task {
    Begin,
    /// Answers a request for a lease.
    Grant(Intent),
    /// Takes in a region's answer to that: the version, and whether the lease was granted.
    Receive(RegionId, u64, bool),
    /// Applies a write, with whether it is marked as creating the key.
    Apply(bool),
    /// Takes in the result of a forwarded write.
    Acknowledge(u64),
    Release(RegionId, Recall),
    Recalled(Recall),
    /// Waits for recalls. Then a task follows at the request's own region, or else its client gets this version.
    Await(Vec<Recall>, Result<Box<Task>, u64>),
    Reserve,
}

#[derive(Clone, Debug)]
pub enum Action {
    Run(usize, RegionId, Task),
    Replicate(RegionId),
    ChangeLeader(RegionId),
    Pause,
}

/// A request for a lease: the regions that have yet to answer, the highest version, and whether all have granted it.
type Round = (Ticket, BTreeSet<RegionId>, u64, bool);

#[derive(Clone, Debug, Hash)]
pub struct World {
    now_ms: u64,
    regions: Vec<Region>,
    tasks: BTreeSet<(usize, RegionId, Task)>,
    rounds: BTreeMap<usize, Round>,
    /// For requests in progress: the highest version that had been shown when they began.
    floors: BTreeMap<usize, u64>,
    shown: [u64; 2],
    /// The versions that each transaction has written.
    transactions: Vec<[u64; 2]>,
    answered: usize,
    is_created: bool,
    /// What is left of the bounds.
    left: (usize, u8, u8),
}

pub fn token(version: u64) -> Option<Token> {
    (version > 0).then(|| Token { version: Version { sequence: version, ..Version::default() }, ..Token::default() })
}

fn new_table(here: RegionId, term: u64, bounds: &Bounds, now_ms: u64) -> KeyLeases {
    let others = (0..bounds.regions).map(RegionId).filter(|other| *other != here).collect();
    let mut table = KeyLeases::new(here, others, PlantedBugs::of(bounds.bug));
    table.observe(Tenure { term, slots_changed: 0 }, &BTreeMap::new(), now_ms);
    table
}

impl World {
    pub fn new(bounds: &Bounds) -> Self {
        let records = [bounds.exists.then_some((RegionId(0), 1)); 2];
        let regions =
            (0..bounds.regions).map(|id| Region { table: new_table(RegionId(id), 1, bounds, 0), term: 1, records });
        let tasks = bounds.requests.iter().enumerate().map(|(request, (at, _))| (request, *at, Task::Begin));
        Self {
            now_ms: 100_000,
            regions: regions.collect(),
            tasks: tasks.collect(),
            rounds: BTreeMap::new(),
            floors: BTreeMap::new(),
            shown: [u64::from(bounds.exists); 2],
            transactions: Vec::new(),
            answered: 0,
            is_created: bounds.exists,
            left: (bounds.requests.len(), bounds.leader_changes, bounds.pauses),
        }
    }

    pub fn has_answered_all(&self) -> bool {
        self.answered == self.left.0
    }

    pub fn actions(&self, bounds: &Bounds) -> Vec<Action> {
        let may_run = |(request, at, task): &&(usize, RegionId, Task)| match task {
            Task::Await(recalls, _) => {
                !recalls.iter().any(|recall| self.regions[usize::from(at.0)].table.is_outstanding(recall, self.now_ms))
            }
            // Equal requests begin in their order, which saves symmetric states.
            Task::Begin => !(0..*request).any(|earlier| {
                bounds.requests[earlier] == bounds.requests[*request]
                    && self.tasks.contains(&(earlier, *at, Task::Begin))
            }),
            _ => true,
        };
        let tasks =
            self.tasks.iter().filter(may_run).map(|(request, at, task)| Action::Run(*request, *at, task.clone()));
        let mut actions = Vec::from_iter(tasks);
        for (id, region) in (0..).map(RegionId).zip(&self.regions) {
            actions.extend((region.records != self.latest()).then_some(Action::Replicate(id)));
            actions.extend((self.left.1 > 0).then_some(Action::ChangeLeader(id)));
        }
        actions.extend((self.left.2 > 0).then_some(Action::Pause));
        actions
    }

    fn latest(&self) -> Records {
        [0, 1].map(|key| self.regions.iter().filter_map(|region| region.records[key]).max())
    }

    /// Fails if the action breaks linearizability.
    pub fn take(&mut self, action: &Action, bounds: &Bounds) -> Result<(), &'static str> {
        match action {
            Action::Run(request, at, task) => {
                self.tasks.remove(&(*request, *at, task.clone()));
                return self.run(*request, *at, task.clone(), bounds);
            }
            Action::Replicate(to) => self.region(*to).records = self.latest(),
            Action::ChangeLeader(at) => {
                self.left.1 -= 1;
                let (term, now_ms) = (self.region(*at).term + 1, self.now_ms);
                (self.region(*at).table, self.region(*at).term) = (new_table(*at, term, bounds, now_ms), term);
                // What the old leader had begun ends with it, and answers to it are lost. Requests find the new one.
                self.tasks.retain(|(request, of, task)| match task {
                    Task::Begin | Task::Grant(_) => true,
                    Task::Release(by, _) => by != at,
                    _ if of == at => false,
                    _ => bounds.requests[*request].0 != *at || matches!(task, Task::Apply(_) | Task::Recalled(_)),
                });
                self.rounds.retain(|request, _| bounds.requests[*request].0 != *at);
            }
            Action::Pause => (self.now_ms, self.left.2) = (self.now_ms + PAUSE_MS, self.left.2 - 1),
        }
        Ok(())
    }

    fn region(&mut self, id: RegionId) -> &mut Region {
        &mut self.regions[usize::from(id.0)]
    }

    fn run(&mut self, request: usize, at: RegionId, task: Task, bounds: &Bounds) -> Result<(), &'static str> {
        let ((origin, kind), now_ms) = (bounds.requests[request], self.now_ms);
        let (key, record) = (&KEYS[kind.key()], self.region(at).records[kind.key()]);
        match task {
            Task::Begin => {
                self.floors.insert(request, self.shown[kind.key()]);
                return self.begin(request, at, kind, bounds);
            }
            Task::Grant(intent) => {
                // A replica only points to the home region, which is asked too.
                let version = record.filter(|(home, _)| *home == at).map_or(0, |(_, version)| version);
                let may_grant = record.is_none_or(|(home, _)| home == at);
                let is_granted = may_grant && self.region(at).table.grant(key, origin, token(version), intent, now_ms);
                let reply = Task::Receive(at, version, is_granted);
                if version == 0 {
                    self.tasks.insert((request, origin, reply));
                } else {
                    self.recall_outdated((request, kind), at, Some(origin), Ok(reply.into()));
                }
            }
            Task::Receive(from, version, is_granted) => {
                return self.receive(request, (from, version, is_granted), bounds);
            }
            Task::Apply(is_marked) => {
                if is_marked {
                    self.region(at).table.set_proposed(key, false);
                }
                let version = match record {
                    Some((home, _)) if home != at => return self.forward(request, home),
                    Some((_, version)) => version + 1,
                    None if std::mem::replace(&mut self.is_created, true) => return Err("created twice"),
                    None => 1,
                };
                let Region { records, table, .. } = self.region(at);
                records[0] = Some((at, version));
                if let (Kind::Transaction, Some((_, second))) = (kind, &mut records[1]) {
                    *second += 1;
                    let written = [version, *second];
                    table.begin_transaction(&KEYS);
                    table.end_transaction(&KEYS, now_ms);
                    self.transactions.push(written);
                }
                let then = if origin == at { Err(version) } else { Ok(Task::Acknowledge(version).into()) };
                self.recall_outdated((request, kind), at, Some(origin).filter(|origin| *origin != at), then);
            }
            Task::Acknowledge(version) => {
                kind.keys().iter().for_each(|key| self.region(at).table.release(Some(key)));
                return self.answer((request, kind), version);
            }
            Task::Release(by, recall) => {
                self.region(at).table.release(recall.key.as_ref());
                self.tasks.insert((request, by, Task::Recalled(recall)));
            }
            Task::Recalled(recall) => self.region(at).table.recalled(&recall),
            Task::Await(_, Ok(task)) => drop(self.tasks.insert((request, origin, *task))),
            Task::Await(_, Err(version)) => return self.answer((request, kind), version),
            Task::Reserve => self.ask(request, at, None, Intent::Create, bounds),
        }
        Ok(())
    }

    fn view(&self, here: RegionId) -> View<'_> {
        let Region { table, records, .. } = &self.regions[usize::from(here.0)];
        View { here, table, records, now_ms: self.now_ms }
    }

    /// Takes the planner's step.
    fn begin(&mut self, request: usize, at: RegionId, kind: Kind, bounds: &Bounds) -> Result<(), &'static str> {
        let (view, key) = (self.view(at), &KEYS[kind.key()]);
        let version = view.records[kind.key()].map_or(0, |(_, version)| version);
        let Some(command) = kind.command() else {
            match plan_read(&view, key, None) {
                ReadStep::Serve => self.recall_outdated((request, kind), at, None, Err(version)),
                ReadStep::ServeLeased(_) | ReadStep::Miss => return self.answer((request, kind), version),
                ReadStep::Forward(primary) => self.ask(request, at, Some(primary), Intent::Read, bounds),
                ReadStep::LookUp => self.ask(request, at, None, Intent::Read, bounds),
                step => panic!("{step:?} is not modelled"),
            }
            return Ok(());
        };
        match (
            plan_write(&view, &command, &Findings::default()),
            view.table.obstacle(key, None, kind.need(), self.now_ms),
        ) {
            (WriteStep::Forward(primary), _) => return self.forward(request, primary),
            (WriteStep::Serve, _) if version > 0 => return self.forward(request, at),
            (WriteStep::Serve, None) => self.propose(request, at),
            // A lookup is a read, which the bounds have where it matters. This is the reservation that follows it.
            (WriteStep::Serve | WriteStep::LookUp(_), obstacle) => {
                self.region(at).table.set_waiting(key, true);
                let recalls = if let Some(Obstacle::Recall(recalls)) = obstacle { recalls } else { Vec::new() };
                self.recall(request, at, recalls, Ok(Task::Reserve.into()));
            }
            (step, _) => panic!("{step:?} is not modelled"),
        }
        Ok(())
    }

    fn forward(&mut self, request: usize, home: RegionId) -> Result<(), &'static str> {
        self.tasks.insert((request, home, Task::Apply(false)));
        Ok(())
    }

    fn propose(&mut self, request: usize, at: RegionId) {
        self.region(at).table.set_proposed(&KEYS[0], true);
        self.tasks.insert((request, at, Task::Apply(true)));
    }

    /// Asks the home region for a lease, or all others if there is none.
    fn ask(&mut self, request: usize, at: RegionId, home: Option<RegionId>, intent: Intent, bounds: &Bounds) {
        let now_ms = self.now_ms;
        let others =
            (0..bounds.regions).map(RegionId).filter(|other| *other != at && home.is_none_or(|home| home == *other));
        let asked = BTreeSet::from_iter(others);
        self.tasks.extend(asked.iter().map(|region| (request, *region, Task::Grant(intent))));
        let ticket = self.region(at).table.request(&KEYS[bounds.requests[request].1.key()], now_ms);
        self.rounds.insert(request, (ticket, asked, 0, true));
    }

    fn receive(&mut self, request: usize, answer: (RegionId, u64, bool), bounds: &Bounds) -> Result<(), &'static str> {
        let ((at, kind), now_ms, (from, version, is_granted)) = (bounds.requests[request], self.now_ms, answer);
        let Some((ticket, mut asked, highest, were_granted)) = self.rounds.remove(&request) else { return Ok(()) };
        asked.remove(&from);
        let is_granted = if version > 0 { is_granted } else { were_granted && (is_granted || highest > 0) };
        let version = version.max(highest);
        let key = &KEYS[kind.key()];
        if kind.command().is_some() && answer.2 && answer.1 == 0 {
            self.region(at).table.yielded(key, from, ticket);
        }
        if !asked.is_empty() {
            self.rounds.insert(request, (ticket, asked, version, is_granted));
            return Ok(());
        }
        let (Region { table, records, .. }, granted) = (self.region(at), is_granted.then_some(Granted::Fully));
        table.receive(key, ticket, token(version), granted);
        let may_create = records[0].is_none() && table.obstacle(key, None, kind.need(), now_ms).is_none();
        if kind.command().is_none() {
            // Without a lease, a replica may have pointed to a home region that had answered before it created the key.
            return self.answer((request, kind), version);
        }
        table.set_waiting(key, false);
        match self.latest()[0] {
            _ if may_create && version == 0 => self.propose(request, at),
            Some((home, _)) if version > 0 => return self.forward(request, home),
            // It would try again, as a later request does.
            _ => drop(self.floors.remove(&request)),
        }
        Ok(())
    }

    fn recall_outdated(
        &mut self,
        (request, kind): (usize, Kind),
        at: RegionId,
        caller: Option<RegionId>,
        then: Result<Box<Task>, u64>,
    ) {
        let now_ms = self.now_ms;
        let view = self.view(at);
        let recalls =
            view.table.recalls_before_reply(&Vec::from_iter(kind.keys()), |key| view.record(key), caller, now_ms);
        self.recall(request, at, recalls.into_iter().collect(), then);
    }

    fn recall(&mut self, request: usize, at: RegionId, recalls: Vec<Recall>, then: Result<Box<Task>, u64>) {
        self.tasks.extend(recalls.iter().map(|recall| (request, recall.region, Task::Release(at, recall.clone()))));
        self.tasks.insert((request, at, Task::Await(recalls, then)));
    }

    fn answer(&mut self, (request, kind): (usize, Kind), version: u64) -> Result<(), &'static str> {
        let is_stale = self.floors.remove(&request).is_some_and(|floor| version < floor);
        (self.shown[kind.key()], self.answered) = (self.shown[kind.key()].max(version), self.answered + 1);
        // Showing one write of a transaction commits to the other.
        for written in self.transactions.iter().filter(|written| written[kind.key()] <= version) {
            self.shown = [0, 1].map(|key| self.shown[key].max(written[key]));
        }
        if is_stale { Err("stale read") } else { Ok(()) }
    }
}
