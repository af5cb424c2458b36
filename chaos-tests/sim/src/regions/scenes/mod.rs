//! Scenes of several regions: each brings about what everyday faults do not. Oracles judge them as everything else.

mod deposed_forwarder;
mod far_ways;
mod late_users;
mod long_cut;
mod lost_gifts;
mod missed_failback;
mod overtaken_pages;
mod revocations;
mod stale_replica;
mod two_regions;
mod unnoticed;
mod weeks_away;

use super::{Regions, faults, history::Asked, person};
use crate::{
    asking,
    clock::until,
    faults as region_faults,
    scene::Scene,
    world::{End, Running},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sojourn_core::{Answer, Command, Key, Life, Op, Outcome, Rules, View, policy::Policy};
use std::{sync::Arc, time::Duration};

/// The number of whoever asks in scenes; clients of the world have lower ones.
const CLIENT: u64 = 1_001;

/// How long each try may take.
const PATIENCE: Duration = Duration::from_secs(3);

/// How long it may take until others write for a region that is lost, or until it writes again.
const CHANGED_HANDS_WITHIN: Duration = Duration::from_secs(40);

/// How long it takes at most until all regions have what one has written.
const COPIED_WITHIN: Duration = Duration::from_millis(700);

/// Whether the usual faults would keep the scene from being played.
pub fn is_alone(scene: Scene) -> bool {
    !matches!(scene, Scene::RevocationsAmidCuts | Scene::WeeksAway)
}

/// Plays a scene until `over`.
pub async fn play(scene: Scene, regions: Arc<Regions>, over: Duration) {
    let rng = StdRng::seed_from_u64(!regions.plan.seed);
    let player = Player { regions, rng, over, sequence: 0, rules: Policy::default().rules(false) };
    match scene {
        Scene::RevocationsAmidCuts => revocations::play(player).await,
        Scene::OvertakenPages => overtaken_pages::play(player).await,
        Scene::FarWays => far_ways::play(player).await,
        Scene::WeeksAway => weeks_away::play(player).await,
        Scene::LateUsersOfLostRegions => late_users::play(player).await,
        Scene::LostGifts => lost_gifts::play(player).await,
        Scene::TwoRegions => two_regions::play(player).await,
        Scene::DeposedForwarder => deposed_forwarder::play(player).await,
        Scene::LongCut => long_cut::play(player).await,
        Scene::MissedFailback => missed_failback::play(player).await,
        Scene::OneLink => unnoticed::cut_one_link(player).await,
        Scene::Failback => unnoticed::fail_back(player).await,
        Scene::StaleReplica => stale_replica::play(player).await,
        _of_a_region_alone => {}
    }
}

/// Somebody who plays a scene.
struct Player {
    regions: Arc<Regions>,
    rng: StdRng,
    over: Duration,
    sequence: u64,
    /// Those of what it writes.
    rules: Rules,
}

impl Player {
    /// Waits for a while. Returns whether the scene goes on.
    async fn pause(&mut self, ms_max: u64) -> bool {
        let pause_ms = self.rng.random_range(0..=ms_max);
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        self.regions.history.ledger.now() < self.over
    }

    /// Some region.
    fn any(&mut self) -> usize {
        self.rng.random_range(0..self.regions.all.len())
    }

    /// A node of a region, if the one that is chosen is up.
    fn node(&mut self, region: usize) -> Option<Running> {
        self.regions.all[region].any(&mut self.rng)
    }

    /// Writes through a region, once, and writes that down. The node that is asked names the request.
    async fn write_at(&mut self, region: usize, key: &Key, op: Op) -> Option<Outcome> {
        let running = self.node(region)?;
        let command = Command::new(key.clone(), self.rules, op);
        self.regions.history.ledger.note(format_args!("region {region} is asked for {command:?}"));
        let written = running.write(command);
        drop(running);
        let outcome = tokio::time::timeout(PATIENCE, written).await.ok()?.ok()?.ok()?;
        self.regions.history.ledger.note(format_args!("it was told {outcome:?}"));
        Some(outcome)
    }

    /// The same through some of these regions, until it is told or `within` is over.
    async fn write(&mut self, through: &[usize], key: &Key, op: &Op, within: Duration) -> Option<Outcome> {
        let end = self.regions.history.ledger.now() + within;
        while self.regions.history.ledger.now() < end {
            let region = through[self.rng.random_range(0..through.len())];
            if let Some(outcome) = self.write_at(region, key, op.clone()).await {
                return Some(outcome);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        None
    }

    /// Reads through some of these regions until it is answered, and writes the answer down.
    async fn read(&mut self, through: &[usize], key: &Key) -> Option<Option<Box<View>>> {
        for _try in 0..40 {
            let region = through[self.rng.random_range(0..through.len())];
            let Some(running) = self.node(region) else { continue };
            let asked = Asked::Read { key: key.clone(), token: None, answer: None };
            let call = self.regions.history.asked(CLIENT, region, asked);
            let read = running.read(asking::get(key));
            drop(running);
            if let Ok(Ok(Ok(Answer::Record(view)))) = tokio::time::timeout(PATIENCE, read).await {
                self.regions.history.answered(call, view.clone());
                return Some(view);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        None
    }

    /// Whether a region has a living copy of a session.
    fn has_living(&self, region: usize, key: &Key) -> bool {
        let world = &self.regions.all[region];
        let sessions = world.running(0).and_then(|running| running.node.host.sessions(world.slots().shard(key.slot())));
        sessions.and_then(|sessions| sessions.record(key)).is_some_and(|record| record.life == Life::Live)
    }

    /// The next session of this scene.
    fn key(&mut self, name: &str) -> Option<Key> {
        self.sequence += 1;
        asking::key(&format!("{name} {}", self.sequence))
    }

    /// All machines of a region lose power.
    fn lose(&self, region: usize) {
        self.regions.all[region].end_all(End::Power);
    }

    /// They are switched on again.
    fn start(&self, region: usize) {
        let world = &self.regions.all[region];
        (0..world.machines.len()).for_each(|machine| region_faults::restart(world, machine, Duration::ZERO));
    }

    /// Cuts a region off from all others, or mends the ways.
    fn cut_off(&self, region: usize, is_cut: bool) {
        let ways = faults::ways(&self.regions, region, self.regions.others(region));
        faults::cut(&self.regions, &ways, false, is_cut);
    }

    /// Waits until every region writes its own sessions.
    async fn until_content(&self) {
        let settling = until(100, || person::discontent(&self.regions).is_none());
        // What does not settle is noticed after the heal.
        let _settled = tokio::time::timeout(CHANGED_HANDS_WITHIN, settling).await;
    }
}
