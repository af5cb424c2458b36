//! Worlds with areas: somebody names them and says whether the sessions stay there, and an auditor looks into replicas and disks
//! whenever the world says that this is done. What the auditor has found is judged by the oracle `residency`.
//!
//! Two regions with neighbouring numbers make an area, so the last one of an odd number is alone in its own.

use super::Regions;
use crate::{clock::until, world::World};
use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use sojourn_cluster::control::NotAgreed;
use sojourn_core::{
    Key, Life, NamespaceId, Record, RegionId,
    control::{ControlCommand, ControlState, Stage},
    policy::{Abroad, Policy, Stay},
    state::{JOURNAL, journaled_namespace},
};
use std::{collections::BTreeMap, io::BufRead, path::PathBuf, sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};

/// How often the auditor looks into replicas, in ms.
const LOOK_EVERY_MS: u64 = 100;

/// Every so many looks go into the disks, too.
const DISKS_ONE_IN: u64 = 20;

/// The longest pause between two changes of the rule, in ms.
const PAUSE_MS_MAX: u64 = 3_000;

/// How long a change of the rule may take in a world without faults, in virtual time.
const DONE_WITHIN: Duration = Duration::from_secs(90);

/// How a mark begins; it ends with the same byte.
const MARK: &[u8] = b"#mark ";

/// The area of a region.
pub fn area(region: RegionId) -> u16 {
    region.0 / 2
}

/// What a value begins with, so that it is recognised wherever it lies.
pub fn mark(client: u64, asked: u64) -> Vec<u8> {
    [MARK, format!("{client}.{asked}#").as_bytes()].concat()
}

/// The marks in some bytes.
pub fn marks(mut bytes: &[u8]) -> Vec<String> {
    let mut found = Vec::new();
    while bytes.skip_until(MARK[0]).is_ok_and(|skipped| skipped > 0) {
        let Some(rest) = bytes.strip_prefix(&MARK[1..]) else { continue };
        let length = rest.iter().take_while(|byte| byte.is_ascii_digit() || **byte == b'.').count();
        if rest.get(length) == Some(&MARK[0]) {
            found.push(String::from_utf8_lossy(&rest[..length]).into_owned());
        }
    }
    found
}

/// Whether the sessions stay in a world.
pub fn stays(world: &ControlState) -> bool {
    world.namespaces.get(&NamespaceId(0)).is_some_and(|namespace| namespace.policy.stay == Stay::Area)
}

/// What the auditor knows.
#[derive(Default)]
pub struct Audit {
    /// The latest state that any node has known, and since when its rule holds.
    latest: Mutex<Option<(Arc<ControlState>, Duration)>>,
    /// When and where each thing was found first, by the beginning of the rule and the region.
    pub found: Mutex<BTreeMap<(Duration, RegionId, Find), Place>>,
}

/// Something that a region had after the world had said that the sessions stay.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Find {
    /// A living session in a replica, at home in another area.
    Session(Key, RegionId),
    /// A mark on a disk.
    Mark(String),
}

/// When and where that was.
#[derive(Clone, Debug)]
pub struct Place {
    /// In virtual time.
    pub at: Duration,
    /// The machine.
    pub node: usize,
    /// The file, unless it was in a replica.
    pub file: Option<PathBuf>,
}

impl Audit {
    /// Whether the sessions stay, by the latest state that any node has known.
    pub fn stays(&self) -> bool {
        self.latest.lock().as_ref().is_some_and(|(world, _)| stays(world))
    }

    /// That state, and since when its rule holds.
    fn learn(&self, regions: &Regions) -> Option<(Arc<ControlState>, Duration)> {
        let mut latest = self.latest.lock();
        for known in regions.all.iter().flat_map(|world| world.all_running()).filter_map(|running| running.agreed()) {
            if latest.as_ref().is_none_or(|(before, _)| before.version < known.version) {
                let same = latest.as_ref().filter(|(before, _)| before.residency.version == known.residency.version);
                let since = same.map_or_else(|| regions.history.ledger.now(), |(_, since)| *since);
                *latest = Some((known, since));
            }
        }
        latest.clone()
    }

    /// Looks into all replicas, and into the disks if `is_thorough`. Returns whether the world says that there is nothing to find.
    pub fn look(&self, regions: &Regions, is_thorough: bool) -> bool {
        let is_done = |(known, _): &(Arc<ControlState>, _)| stays(known) && known.world_stage() == Stage::Done;
        let Some((_, since)) = self.learn(regions).filter(is_done) else { return false };
        let (at, mut found) = (regions.history.ledger.now(), self.found.lock());
        for (world, node) in
            regions.all.iter().flat_map(|world| (0..world.machines.len()).map(move |node| (world, node)))
        {
            let mut note = |find, file| {
                found.entry((since, world.seat.region, find)).or_insert(Place { at, node, file });
            };
            of_other_areas(world, node).into_iter().for_each(|find| note(find, None));
            let disk = world.disk(node);
            for file in if is_thorough { disk.paths() } else { Vec::new() } {
                let marks = marks(&disk.content(&file).unwrap_or_default());
                marks.into_iter().for_each(|mark| note(Find::Mark(mark), Some(file.clone())));
            }
        }
        if is_thorough {
            regions.history.ledger.count("searches of all disks");
        }
        true
    }
}

/// The living sessions in the replicas of a node that are at home in another area, entries of the journal included.
pub fn of_other_areas(world: &World, node: usize) -> Vec<Find> {
    let Some(running) = world.running(node) else { return Vec::new() };
    let replicas = world.shards().filter_map(|shard| running.node.host.sessions(shard));
    let found = replicas.map(|replica| {
        replica.audit(|state| {
            let all = state.records(None).filter(|(key, record)| is_pinned(key, record));
            let theirs =
                all.filter(|(_, record)| record.life == Life::Live && area(record.home) != area(world.seat.region));
            Vec::from_iter(theirs.map(|(key, record)| Find::Session(key.clone(), record.home)))
        })
    });
    found.flatten().collect()
}

/// Whether a record is a session of the namespace that stays, or a journal entry about one.
pub fn is_pinned(key: &Key, record: &Record) -> bool {
    let about = if key.namespace() == JOURNAL { journaled_namespace(record) } else { Some(key.namespace()) };
    about.is_none_or(|about| about == NamespaceId(0))
}

/// Looks until told to end. The disks are searched as soon as the world says that it is done, before anything is overwritten.
pub async fn audit(regions: Arc<Regions>, end: watch::Receiver<bool>) {
    let mut looks: u64 = 0;
    while !*end.borrow() {
        looks = if regions.audit.look(&regions, looks.is_multiple_of(DISKS_ONE_IN)) { looks + 1 } else { 0 };
        sleep(Duration::from_millis(LOOK_EVERY_MS)).await;
    }
}

/// Names the areas, and has the sessions stay if they do so at first.
pub async fn begin(regions: &Regions) {
    let areas = regions.all.iter().map(|world| (world.seat.region, format!("area-{}", area(world.seat.region))));
    let command = ControlCommand::SetAreas { areas: areas.collect(), key: 7, leaves_area: false };
    while !propose(regions, 0, command.clone()).await {
        sleep(Duration::from_millis(LOOK_EVERY_MS)).await;
    }
    if regions.plan.stays_at_first() {
        insist(regions, Stay::Area).await;
        until_done(regions).await;
    }
}

/// Turns the rule on and off until the harm is `over`; half of the time the last change may finish first.
pub async fn change(regions: Arc<Regions>, mut rng: StdRng, over: Duration) {
    let goes_on = || regions.history.ledger.now() < over;
    loop {
        sleep(Duration::from_millis(rng.random_range(0..PAUSE_MS_MAX))).await;
        if !goes_on() {
            return;
        }
        let Some(world) = regions.all.choose(&mut rng) else { return };
        let is_agreed = set(&regions, usize::from(world.seat.region.0), opposite(&regions)).await;
        if is_agreed && rng.random() {
            until(LOOK_EVERY_MS, || !goes_on() || undone(&regions).is_none()).await;
        }
    }
}

/// Turns the rule on if it is off, and off if it is on, in a world at rest.
pub async fn turn(regions: &Regions) {
    let stay = opposite(regions);
    if tokio::time::timeout(DONE_WITHIN, insist(regions, stay)).await.is_err() {
        regions.history.ledger.violation("progress", format!("a world at rest does not agree on {stay:?}"));
    }
}

/// Waits until the world says that the last change is done.
pub async fn until_done(regions: &Regions) {
    if tokio::time::timeout(DONE_WITHIN, until(LOOK_EVERY_MS, || undone(regions).is_none())).await.is_err() {
        let what = undone(regions).unwrap_or_default();
        regions.history.ledger.violation("progress", format!("residency is not done after {DONE_WITHIN:?}: {what}"));
    }
}

/// The regions that are not done, in words.
fn undone(regions: &Regions) -> Option<String> {
    let Some((known, _)) = regions.audit.learn(regions) else { return Some("there is no world".to_owned()) };
    let stages = known.members().map(|region| (&region.name, known.stage(region)));
    (known.world_stage() != Stage::Done).then(|| format!("{:?}", Vec::from_iter(stages)))
}

fn opposite(regions: &Regions) -> Stay {
    if regions.audit.stays() { Stay::Anywhere } else { Stay::Area }
}

async fn insist(regions: &Regions, stay: Stay) {
    while !set(regions, 0, stay).await {
        sleep(Duration::from_millis(LOOK_EVERY_MS)).await;
    }
    until(LOOK_EVERY_MS, || regions.audit.learn(regions).is_some() && opposite(regions) != stay).await;
}

/// Asks a region once; whether that was agreed on.
async fn set(regions: &Regions, region: usize, stay: Stay) -> bool {
    let known = regions.audit.learn(regions).and_then(|(known, _)| known.namespaces.get(&NamespaceId(0)).cloned());
    let Some(known) = known else { return false };
    let abroad = if regions.plan.refuses_abroad() { Abroad::Refuse } else { Abroad::Forward };
    let policy = Box::new(Policy { stay, abroad, ..known.policy });
    regions.history.ledger.note(format_args!("a person wishes that sessions stay {stay:?}"));
    let command = ControlCommand::SetNamespace { name: known.name, over: Some(known.version), policy };
    let is_agreed = propose(regions, region, command).await;
    if is_agreed {
        regions.history.ledger.count(format!("stay set to {stay:?}"));
    }
    is_agreed
}

async fn propose(regions: &Regions, region: usize, command: ControlCommand) -> bool {
    let Some(running) = regions.all[region].all_running().next() else { return false };
    let answer = running.propose(command).await;
    if let Some(Err(NotAgreed::Refused(refusal))) = &answer {
        regions.history.ledger.note(format_args!("the person is refused: {refusal}"));
        regions.history.ledger.count("changes of residency refused");
    }
    matches!(answer, Some(Ok(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_marks_are_found_amid_other_bytes() {
        let bytes = [b"\0##mark", &mark(3, 17)[..], b"#mark 4.\0", &mark(12, 1), b"#mark 5.1"].concat();
        assert_eq!(marks(&bytes), ["3.17", "12.1"]);
    }
}
