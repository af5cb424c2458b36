//! Scenes of a region that is alone: each brings about, again and again while faults go on, what everyday faults do not. Oracles
//! judge them as everything else.

mod large_answers;
mod late_answers;
mod late_users;
mod once;
pub mod redis;
mod refused_renames;
mod rush;
mod suspend;
mod used_ids;
mod wrong_clock;

use super::{
    asking::{self, nameless},
    ledger::{Asked, Told},
    scene::Scene,
    workload::{Cell, Nature},
    world::World,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sojourn_core::{Answer, Command, Key, Op, Outcome, Request, View, policy::Policy};
use std::{sync::Arc, time::Duration};

/// The first number of those who ask in scenes; clients of the region have lower ones.
const FIRST_CLIENT: u64 = 101;

/// How often somebody asks before giving up.
const TRIES: u32 = 12;

/// How long each try may take.
const PATIENCE: Duration = Duration::from_secs(3);

/// Plays a scene until the faults are over.
pub async fn play(scene: Scene, world: Arc<World>, cells: Vec<Cell>) {
    let rng = StdRng::seed_from_u64(!world.plan.seed);
    let (player, keys) = (Player { world, rng, client: FIRST_CLIENT, sequence: 0 }, keys(scene));
    match scene {
        Scene::Rush => rush::play(player, keys).await,
        Scene::WrongClock => wrong_clock::play(player).await,
        Scene::TwoComeBack => wrong_clock::play_return(player).await,
        Scene::Suspend => suspend::play(player, &cells).await,
        Scene::LateUsers => late_users::play(player, keys).await,
        Scene::UsedIds => used_ids::play(player).await,
        Scene::RefusedRenames => refused_renames::play(player).await,
        Scene::LargeAnswers => large_answers::play(player).await,
        Scene::LateAnswers => late_answers::play(player, keys).await,
        _of_worlds => {}
    }
}

/// The sessions of a scene, which no other client asks for.
fn keys(scene: Scene) -> Vec<Key> {
    match scene {
        Scene::Rush => named("rushed", 4),
        Scene::LateUsers => named("late user", 12),
        Scene::LateAnswers => named("asked late", 6),
        _others => Vec::new(),
    }
}

/// The same for the oracles.
pub fn cells(scene: Scene) -> Vec<Cell> {
    let (keys, rules) = (keys(scene), Policy::default().rules(false));
    if keys.is_empty() { Vec::new() } else { vec![Cell { nature: Nature::Mixed, keys, rules }] }
}

/// The sessions `name 0` to `name N`, each in a slot of its own.
fn named(name: &str, count: usize) -> Vec<Key> {
    (0..count).filter_map(|number| asking::key(&format!("{name} {number}"))).collect()
}

/// Somebody who plays a scene.
struct Player {
    world: Arc<World>,
    rng: StdRng,
    client: u64,
    sequence: u64,
}

impl Player {
    /// Waits for a while. Returns whether the scene goes on.
    async fn pause(&mut self, ms_max: u64) -> bool {
        let pause_ms = self.rng.random_range(0..=ms_max);
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        self.world.ledger.now() < self.world.plan.faults
    }

    /// Somebody else in the same scene.
    fn other(&mut self, number: u64) -> Self {
        let rng = StdRng::seed_from_u64(self.rng.random());
        Self { world: self.world.clone(), rng, client: self.client + number, sequence: 0 }
    }

    /// The machine that leads the shard of a session.
    fn leader_of(&self, key: &Key) -> Option<usize> {
        self.world.leader(self.world.slots().shard(key.slot()))
    }

    /// Some machine.
    fn any(&mut self) -> usize {
        self.rng.random_range(0..self.world.machines.len())
    }

    /// The next write of this client to a session.
    fn command(&mut self, key: &Key, op: Op) -> Command {
        self.sequence += 1;
        let request = Request { origin: self.client, sequence: self.sequence, settled: self.sequence };
        Command { request, ..nameless(key, op) }
    }

    /// Writes through one node after the other until it is told, and writes that down.
    async fn write(&mut self, key: &Key, op: Op) -> Option<Outcome> {
        let command = self.command(key, op);
        let call = self.asked(&command);
        for _try in 0..TRIES {
            let number = self.any();
            if let Some(outcome) = self.write_at(number, command.clone()).await {
                self.told(call, Some(outcome.clone()));
                return Some(outcome);
            }
            self.pause(150).await;
        }
        self.told(call, None);
        None
    }

    /// Writes through one node, once.
    async fn write_at(&self, number: usize, command: Command) -> Option<Outcome> {
        let written = self.world.running(number)?.write(command);
        tokio::time::timeout(PATIENCE, written).await.ok()?.ok()?.ok()
    }

    /// The same for the next write of this client, which is written down. Returns whether it was told.
    async fn write_once(&mut self, number: usize, key: &Key, op: Op) -> bool {
        let command = self.command(key, op);
        let call = self.asked(&command);
        let outcome = self.write_at(number, command).await;
        let is_told = outcome.is_some();
        self.told(call, outcome);
        is_told
    }

    fn asked(&self, command: &Command) -> usize {
        let asked = Asked::Write { commands: vec![command.clone()], told: Told::Unknown };
        self.world.ledger.asked(self.client, asked)
    }

    fn told(&self, call: usize, outcome: Option<Outcome>) {
        self.world.ledger.told(call, outcome.map_or(Told::Unknown, |outcome| Told::Outcomes(vec![outcome])));
    }

    /// Reads through one node, once, and writes that down.
    async fn read_at(&self, number: usize, key: &Key) -> Option<Option<Box<View>>> {
        let running = self.world.running(number)?;
        let query = asking::get(key);
        let call = self.world.ledger.asked(self.client, Asked::Read { query: query.clone(), answer: None });
        let read = running.read(query);
        drop(running);
        let answer = tokio::time::timeout(PATIENCE, read).await.ok()?.ok()?.ok()?;
        self.world.ledger.answered(call, answer.clone());
        if let Answer::Record(view) = answer { Some(view) } else { None }
    }

    /// Reads through one node after the other until it is answered.
    async fn read(&mut self, key: &Key) -> Option<Option<Box<View>>> {
        for _try in 0..TRIES {
            let number = self.any();
            if let Some(answer) = self.read_at(number, key).await {
                return Some(answer);
            }
            self.pause(150).await;
        }
        None
    }
}
