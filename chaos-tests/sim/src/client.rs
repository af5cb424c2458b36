//! Clients: they ask one node after the other, and ask again under the same names when they are not told.
//!
//! Most read and write. Readers do nothing but look, at every node and with little patience, so that a node that nobody else
//! can reach is looked at too. Repeaters ask again although they were told, as a network that brings a request twice does.
//! Travellers rename sessions from slot to slot, and now and then the node that carries one dies on the way.

use super::{
    asking, faults,
    ledger::{Asked, Ledger, Told},
    refusals,
    workload::{Cell, Nature, Rename, Step, Taste},
    world::{End, World},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sojourn_cluster::{
    backend::{Backend, Unavailable},
    pipeline::rename,
};
use sojourn_core::{Answer, Command, Key, Outcome, Refusal, Request, Version};
use sojourn_storage::env::tasks;
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, task::JoinHandle};

/// How often a client asks in all before it gives up, and its longest pause between two tries, in ms.
const RETRIES: (u32, u64) = (4, 400);

/// How long a reader waits for an answer.
const PATIENCE: Duration = Duration::from_millis(250);

/// How long after its answer a repeater asks again, at most: long enough for the leader to have changed, or started anew from
/// what its disk has.
const REPEAT_AFTER_MS_MAX: u64 = 3_000;

/// After this time nobody asks again: what was answered is remembered for a few minutes only. Without suspended machines it never
/// takes so long.
const ASKS_AGAIN_WITHIN: Duration = Duration::from_secs(60);

/// What a client is there for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// To read and to write.
    Both,
    /// To read.
    Reader,
    /// To write everything twice.
    Repeater,
    /// To rename sessions.
    Traveller,
}

/// How long a node that carries a session to another slot lives on, where it dies on the way.
const LIVES_ON_MS_MAX: u64 = 40;

/// A client of the region.
pub struct Client {
    world: Arc<World>,
    number: u64,
    part: Part,
    taste: Taste,
    sequence: u64,
    /// The node that it prefers, if it prefers one.
    home: Option<usize>,
    /// The longest pause between two questions.
    pause_ms_max: u64,
}

impl Client {
    /// Client `number`, from 1.
    pub fn new(world: Arc<World>, number: u64, part: Part, cells: Vec<Cell>, rng: &mut StdRng) -> Self {
        let home = (part == Part::Both).then_some(rng.random_range(0..world.machines.len()));
        let pause_ms_max = rng.random_range(5..150);
        let wanted = |cell: &Cell| part != Part::Traveller || cell.nature == Nature::Moving;
        let cells = cells.into_iter().filter(wanted).collect();
        let taste = Taste::new(StdRng::seed_from_u64(rng.random()), number, cells);
        Self { world, number, part, taste, sequence: 0, home, pause_ms_max }
    }

    /// Asks until told to end.
    pub async fn run(mut self, end: watch::Receiver<bool>) {
        while !*end.borrow() {
            let pause_ms = self.taste.rng.random_range(0..=self.pause_ms_max);
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            match self.part {
                Part::Both | Part::Traveller => match self.taste.next() {
                    Step::Read(key) => self.read(key).await,
                    Step::Write(commands) => drop(self.write(commands).await),
                    Step::Rename(rename) => self.rename(rename).await,
                },
                Part::Reader => {
                    let key = self.taste.key();
                    // The call stays without an answer.
                    let _impatient = tokio::time::timeout(PATIENCE, self.read(key)).await;
                }
                Part::Repeater => self.write_twice().await,
            }
        }
    }

    /// Asks for a write, and again after a while although it was told.
    async fn write_twice(&mut self) {
        let commands = self.taste.logged();
        let (call, commands, Told::Outcomes(_)) = self.write(commands).await else { return };
        let wait_ms = self.taste.rng.random_range(0..=REPEAT_AFTER_MS_MAX);
        let asked_at = self.world.suspended.total();
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        let _under_way = self.world.begin_request().await;
        if self.world.suspended.total() > asked_at + ASKS_AGAIN_WITHIN {
            return;
        }
        let attempt = send(&self.world, self.home, &commands, &mut self.taste.rng);
        if let Told::Outcomes(outcomes) = told(&self.world.ledger, attempt).await {
            self.world.ledger.told_again(call, outcomes);
        }
    }

    async fn read(&mut self, key: Key) {
        let _under_way = self.world.begin_request().await;
        let query = asking::get(&key);
        let node = node(&self.world, self.home, &mut self.taste.rng);
        let Some(running) = self.world.running(node) else { return };
        let call = self.world.ledger.asked(self.number, Asked::Read { query: query.clone(), answer: None });
        let read = running.read(query);
        drop(running);
        let Ok(Ok(answer)) = read.await else { return };
        if let Answer::Record(Some(view)) = &answer {
            self.taste.versions.insert(key, view.version);
        }
        self.world.ledger.answered(call, answer);
    }

    /// Asks for a rename once: by which steps it goes on if nobody answers is the region's business.
    async fn rename(&mut self, rename: Rename) {
        let _under_way = self.world.begin_request().await;
        let node = node(&self.world, self.home, &mut self.taste.rng);
        let Some(running) = self.world.running(node) else { return };
        let call = self.world.ledger.asked(self.number, Asked::Rename { rename: rename.clone(), told: None });
        let Rename { rules, from, to, replace } = rename;
        let renaming = running.spawn(|node| {
            let backend: Arc<dyn Backend> = Arc::new(node.store);
            async move { rename::rename(&backend, rules, from, to, replace).await }
        });
        if self.taste.rng.random_ratio(1, 8) {
            let lives_on = Duration::from_millis(self.taste.rng.random_range(0..LIVES_ON_MS_MAX));
            drop(tasks::spawn(die_on_the_way(self.world.clone(), node, lives_on)));
        }
        match renaming.await {
            Ok(Ok(outcome)) => {
                if outcome == Outcome::Count(1) {
                    self.world.ledger.count("renames told");
                }
                self.world.ledger.renamed(call, outcome);
            }
            Ok(Err(_)) | Err(_) => self.world.ledger.count("renames unknown"),
        }
    }

    /// Asks until it is told; returns the number of the call, what was asked and what was told.
    async fn write(&mut self, mut commands: Vec<Command>) -> (usize, Vec<Command>, Told) {
        let _under_way = self.world.begin_request().await;
        let settled = self.sequence + 1;
        for command in &mut commands {
            self.sequence += 1;
            command.request = Request { origin: self.number, sequence: self.sequence, settled };
        }
        let asked = Asked::Write { commands: commands.clone(), told: Told::Unknown };
        let call = self.world.ledger.asked(self.number, asked);
        let (world, home) = (&self.world, self.home);
        let attempt = |rng: &mut StdRng| send(world, home, &commands, rng);
        let told = until_told((world, &world.ledger), RETRIES, &mut self.taste.rng, attempt).await;
        if let Told::Outcomes(outcomes) = &told {
            let seen = commands.iter().zip(outcomes);
            self.taste.versions.extend(seen.filter_map(|(command, told)| Some((command.key.clone(), version(told)?))));
        }
        self.world.ledger.told(call, told.clone());
        (call, commands, told)
    }
}

/// Some node; mostly the one that a client prefers.
fn node(world: &World, home: Option<usize>, rng: &mut StdRng) -> usize {
    let nodes = world.machines.len();
    let node = home.filter(|_| rng.random_ratio(2, 3)).unwrap_or_else(|| rng.random_range(0..nodes));
    if *world.reserved.lock() == Some(node) { (node + 1) % nodes } else { node }
}

fn send(world: &World, home: Option<usize>, commands: &[Command], rng: &mut StdRng) -> Attempt {
    let (running, commands) = (world.running(node(world, home, rng)).ok_or("no node there")?, commands.to_vec());
    Ok(running.spawn(|node| async move { node.store.write(commands).await }))
}

/// Writes that a node has been asked for, or why none was asked.
pub type Attempt = Result<JoinHandle<Vec<Result<Outcome, Unavailable>>>, &'static str>;

/// Asks for the same writes until it is told their outcomes, or gives up.
pub async fn until_told(
    (world, ledger): (&World, &Ledger),
    (tries, pause_ms_max): (u32, u64),
    rng: &mut StdRng,
    attempt: impl Fn(&mut StdRng) -> Attempt,
) -> Told {
    let (mut refusal, mut is_in_doubt, asked_at) = (String::new(), false, world.suspended.total());
    for turn in 0..tries {
        if turn > 0 {
            tokio::time::sleep(Duration::from_millis(rng.random_range(1..pause_ms_max))).await;
            if world.suspended.total() > asked_at + ASKS_AGAIN_WITHIN {
                break;
            }
            ledger.count("writes asked again");
        }
        match told(ledger, attempt(rng)).await {
            Told::Unknown => is_in_doubt = true,
            Told::Nothing(why) => refusal = why,
            outcomes @ Told::Outcomes(_) => return outcomes,
        }
    }
    if is_in_doubt { Told::Unknown } else { Told::Nothing(refusal) }
}

/// The version of its session that an outcome shows.
pub fn version(outcome: &Outcome) -> Option<Version> {
    match outcome {
        Outcome::Written { version, .. } => Some(*version),
        Outcome::Refused(Refusal::Conflict { current }) => Some(current.version),
        _ => None,
    }
}

/// What the results of a batch tell its client. Counts the errors.
async fn told(ledger: &Ledger, attempt: Attempt) -> Told {
    let results = match attempt {
        Ok(write) => write.await,
        Err(why) => return Told::Nothing(why.to_owned()),
    };
    let Ok(results) = results else { return Told::Unknown };
    let (mut outcomes, mut refusal) = (Vec::new(), None);
    for result in results {
        match result {
            Ok(outcome) => outcomes.push(outcome),
            Err(error) => {
                ledger.count(format!("refused: {}", name(&error)));
                if refusals::leaves_doubt(&error) {
                    return Told::Unknown;
                }
                refusal = Some(error.to_string());
            }
        }
    }
    match refusal {
        None => Told::Outcomes(outcomes),
        Some(why) if outcomes.is_empty() => Told::Nothing(why),
        // Parts of the batch went to different shards.
        Some(_) => Told::Unknown,
    }
}

/// Ends a node's process while faults go on.
async fn die_on_the_way(world: Arc<World>, node: usize, after: Duration) {
    tokio::time::sleep(after).await;
    if world.ledger.now() < world.plan.faults && world.end(node, End::Process) {
        world.ledger.count("nodes that died amid a rename");
        faults::restart(&world, node, after * 10);
    }
}

/// What keeps a region from answering, in words.
pub fn name(error: &Unavailable) -> &'static str {
    match error {
        Unavailable::NoLeader { .. } | Unavailable::WriteFailed { .. } => "no leader",
        Unavailable::HomeAway { .. } => "home away",
        Unavailable::NotCopied { .. } => "not copied",
        Unavailable::NotActing { .. } => "nobody acts",
        Unavailable::DiskFull => "disk full",
        Unavailable::Overloaded { .. } => "overloaded",
        Unavailable::Loading => "loading",
        Unavailable::Undecided(_) => "undecided",
        Unavailable::InUse { .. } => "key in use",
        Unavailable::OldStore { .. } => "old store away",
        Unavailable::Refused(_) => "refused",
    }
}
