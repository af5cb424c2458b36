//! The quiet before and after the faults: sessions are made and copied everywhere, and later all copies have to be equal again.
//! While sessions stay, that holds for the regions of each area, and no others have them.

use super::{
    Records, Regions,
    areas::{self, area},
    clears, faults, migration,
    oracles::revocations,
    person, samples, strong,
    workload::{Nature, Session, rules},
};
use crate::{
    asking::set,
    clock::{EPOCH_MS, until},
    ledger::group,
    plan::Losses,
    world::World,
};
use rand::rngs::StdRng;
use sojourn_cluster::backend::Backend;
use sojourn_consensus::shard::Sessions;
use sojourn_core::{
    Command, Condition, Expiry, Life, NamespaceId, Op, Record, RegionId, ShardId, Stamp, control::ControlCommand,
    policy::Policy, region::RegionState,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// How long a world may take to begin, in virtual time.
const BEGIN_WITHIN: Duration = Duration::from_secs(40);

/// How long after the heal and the last write copies may differ, in virtual time.
const CONVERGED_WITHIN: Duration = Duration::from_secs(30);

/// How much longer an area may keep a session that has left it.
const DROPPED_WITHIN: Duration = Duration::from_secs(30);

/// How long the world may agree on nothing while others act for a region, in virtual time. All steps together may take longer: pages
/// have as few as two sessions here, and each takes a round trip.
const NEXT_STEP_WITHIN: Duration = Duration::from_secs(60);

/// How long they may take all the same.
const HOMES_SETTLED_WITHIN: Duration = Duration::from_secs(300);

/// How often copies are compared.
const LOOK_EVERY_MS: u64 = 250;

/// Makes the sessions that there are in the beginning, and waits until every region has them. Returns whether all went well.
pub async fn begin(regions: &Arc<Regions>) -> bool {
    let beginning = async {
        if let Some(witness) = &regions.witness {
            super::witness::add(regions, witness).await;
        }
        let waits = regions.plan.losses() != Losses::Unmet && !regions.plan.loses_early();
        until(50, || !waits || person::unmet(regions).is_none()).await;
        until(50, || regions.plan.loses_early() || samples::is_configured(regions)).await;
        while regions.plan.waits_for_others() && !wait_for_others(regions).await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        if regions.plan.keeps_serving() {
            person::keep_serving(regions).await;
        }
        if regions.plan.clears() || regions.plan.races() || regions.plan.migrates {
            clears::begin(regions).await;
        }
        if regions.plan.areas {
            areas::begin(regions).await;
        }
        if regions.plan.races() {
            strong::begin(regions).await;
        }
        if regions.plan.migrates {
            migration::begin(regions).await;
        }
        for session in regions.catalog.all() {
            if let Some(home) = session.home {
                while !make(&regions.all[home], &session).await {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }
        until(50, || difference(regions).is_none()).await;
    };
    let begun = tokio::time::timeout(BEGIN_WITHIN, beginning).await.is_ok();
    if !begun {
        let unmet = person::unmet(regions).filter(|_| regions.plan.losses() != Losses::Unmet);
        let what = unmet.or_else(|| difference(regions)).unwrap_or_else(|| "sessions are not made".to_owned());
        let what = format!("no world within {BEGIN_WITHIN:?}: {what}");
        regions.history.ledger.violation("progress", what);
    }
    begun
}

/// Creates a namespace that will get this number, and waits until every node knows it.
pub async fn create_namespace(regions: &Regions, (id, name): (NamespaceId, &str), policy: Policy) {
    let nodes = || regions.all.iter().flat_map(|world| world.all_running());
    // At first no node runs.
    let is_known =
        || nodes().next().is_some() && nodes().all(|running| running.node.store.region().namespaces.contains_key(&id));
    let command = ControlCommand::CreateNamespace { name: name.to_owned(), policy: Box::new(policy) };
    while !is_known() {
        if let Some(running) = nodes().next() {
            // What was not agreed on is tried again.
            let _agreed = running.propose(command.clone()).await;
        }
        let _known = tokio::time::timeout(Duration::from_secs(1), until(50, is_known)).await;
    }
}

/// Has all writes wait for another region; whether every node knows that they do.
async fn wait_for_others(regions: &Regions) -> bool {
    let waits = |region: &RegionState| {
        region.namespaces.get(&NamespaceId(0)).is_some_and(|namespace| namespace.policy.ack_regions == ACK_REGIONS)
    };
    if regions.all.iter().flat_map(|world| world.all_running()).all(|running| waits(&running.node.store.region())) {
        return true;
    }
    let Some(running) = regions.all[0].running(0) else { return false };
    let Some(known) = running.node.store.region().namespaces.get(&NamespaceId(0)).cloned() else { return false };
    let policy = Box::new(Policy { ack_regions: ACK_REGIONS, ..known.policy });
    let command = ControlCommand::SetNamespace { name: known.name, over: None, policy };
    // What was not agreed on is tried again.
    let _agreed = running.propose(command).await;
    false
}

/// For how many regions writes wait, where they do.
const ACK_REGIONS: u16 = 1;

async fn make(world: &Arc<World>, session: &Session) -> bool {
    let Some(running) = world.running(0) else { return false };
    let op = if session.nature == Nature::Counter {
        let value = Box::from(&b"0"[..]);
        Op::Set { value, expiry: Expiry::Never, condition: Condition::IfAbsent, get: false, owner: None }
    } else {
        set(b"", Expiry::Never)
    };
    matches!(running.write(Command::new(session.key.clone(), rules(session.nature), op)).await, Ok(Ok(_)))
}

/// Takes all faults back and starts what is down.
pub async fn heal(regions: &Arc<Regions>, rng: &mut StdRng) {
    faults::calm(regions, rng);
    for world in regions.sites() {
        crate::settling::heal(world).await;
    }
}

/// Waits until every region acts for itself again.
pub async fn settle_homes(regions: &Arc<Regions>) {
    let ledger = &regions.history.ledger;
    let healed = ledger.now();
    let (mut agreed, mut since) = (person::version(regions), healed);
    while person::discontent(regions).is_some() {
        tokio::time::sleep(Duration::from_millis(LOOK_EVERY_MS)).await;
        let (version, now) = (person::version(regions), ledger.now());
        if version != agreed {
            (agreed, since) = (version, now);
        }
        if now > since + NEXT_STEP_WITHIN || now > healed + HOMES_SETTLED_WITHIN {
            let (took, what) = (now - healed, person::discontent(regions).unwrap_or_default());
            return ledger
                .violation("progress", format!("not every region acts for itself {took:?} after the heal: {what}"));
        }
    }
}

/// Waits until all replicas of every region are level and all regions have the same.
pub async fn converge(regions: &Arc<Regions>) {
    let mut within = CONVERGED_WITHIN;
    if regions.plan.areas {
        areas::until_done(regions).await;
        within += DROPPED_WITHIN + furthest_ahead(regions);
    }
    let unlevel = || regions.remaining().into_iter().map(|region| &regions.all[region]).find(|world| !world.is_level());
    let began = regions.history.ledger.now();
    let unfinished = || differing(regions).or_else(|| lagging(regions, began));
    let converging = until(LOOK_EVERY_MS, || unlevel().is_none() && unfinished().is_none());
    if tokio::time::timeout(within, converging).await.is_err() {
        let what = match unlevel() {
            Some(world) => format!("the replicas of {} are not level", world.seat.name),
            None => unfinished().unwrap_or_else(|| "restless".to_owned()),
        };
        let text = format!("copies are not equal {within:?} after the heal: {what}");
        regions.history.ledger.violation("converged", text);
    }
    if regions.plan.areas {
        regions.audit.look(regions, true);
    }
}

/// How far the time of any log is ahead. A session that has left an area is dropped there once all other logs have come as far.
fn furthest_ahead(regions: &Regions) -> Duration {
    let shards = regions.all.iter().flat_map(|world| world.shards().filter_map(|shard| latest(world, shard)));
    let stamp = shards.map(|shard| shard.last_stamp()).max().unwrap_or(0);
    Duration::from_millis(stamp.saturating_sub(EPOCH_MS)).saturating_sub(regions.history.ledger.now())
}

/// What regions do not have alike, or do not know that they have, or still move, in words.
fn differing(regions: &Regions) -> Option<String> {
    let restless = || regions.all.iter().find_map(|world| behind(regions, world).or_else(|| moving(world)));
    difference(regions).or_else(restless).or_else(|| unrevoked(regions)).or_else(|| astray(regions))
}

/// A stream that may lack something from before `time`, in words. Areas cannot be compared, but deletes cross them.
fn lagging(regions: &Regions, time: Duration) -> Option<String> {
    let allowed = regions.history.ledger.now() - time;
    regions.all.iter().filter(|_| regions.plan.areas).find_map(|world| {
        let mut lags = world.all_running().flat_map(|running| running.node.host.stream_lags());
        let (shard, lag) = lags.find(|(_, lag)| lag.age > allowed)?;
        Some(format!("{shard:?} of {} has {lag:?}", world.seat.name))
    })
}

/// A session that a region has although it stays in another area, in words.
fn astray(regions: &Regions) -> Option<String> {
    regions.all.iter().filter(|_| regions.audit.stays()).find_map(|world| {
        let find = (0..world.machines.len()).flat_map(|node| areas::of_other_areas(world, node)).next()?;
        Some(format!("{} keeps {find:?} of another area", world.seat.name))
    })
}

/// The regions that have the same in the end, by their numbers.
pub fn alike_regions(regions: &Regions) -> Vec<Vec<usize>> {
    let (all, stays) = (regions.remaining(), regions.audit.stays());
    let area_of = |number: &usize| area(regions.all[*number].seat.region);
    all.chunk_by(|one, next| !stays || area_of(one) == area_of(next)).map(<[_]>::to_vec).collect()
}

/// Whether a session at home in `home` is one that `region` has to have in the end.
pub fn is_held(regions: &Regions, region: usize, home: RegionId) -> bool {
    !regions.audit.stays() || area(regions.all[region].seat.region) == area(home)
}

/// A session that lives in a region which has not heard of its user's revocation, in words.
fn unrevoked(regions: &Regions) -> Option<String> {
    if !regions.plan.expects("revocations-reach-present-regions") {
        return None;
    }
    let latest = |world: &Arc<World>| world.shards().filter_map(|shard| latest(world, shard)).collect::<Vec<_>>();
    let shards: Vec<Arc<Sessions>> = regions.all.iter().flat_map(latest).collect();
    let users: BTreeSet<_> = shards.iter().flat_map(|shard| shard.audit(revocations::users)).collect();
    let mut highest = BTreeMap::new();
    shards.iter().for_each(|shard| shard.audit(|state| revocations::learn(state, &users, &mut highest)));
    shards.iter().find_map(|shard| shard.audit(|state| revocations::missed(state, &highest)))
}

/// Slots of a region that are on their way, in words.
fn moving(world: &World) -> Option<String> {
    let region = world.region()?;
    let (number, wanted) = region.slot_moves.current()?;
    Some(format!("move {number} of {} does not end: {wanted:?}", world.seat.name))
}

/// A shard of a region that may lack something in slots that came to it, in words.
fn behind(regions: &Regions, world: &World) -> Option<String> {
    world.shards().into_iter().find_map(|shard| {
        let is_there = |(region, _): &(RegionId, _)| !regions.is_gone(usize::from(region.0));
        let (behind, _) = latest(world, shard)?.audit(|state| state.incomplete_regions().find(is_there))?;
        Some(format!("{shard:?} of {} does not know that it has what region {} told", world.seat.name, behind.0))
    })
}

/// The replica of a shard that has applied most, if it runs.
fn latest(world: &World, shard: ShardId) -> Option<Arc<Sessions>> {
    let holders = world.holders(shard).into_iter();
    let latest = holders.max_by_key(|number| world.ledger.with(|book| book.next(*number, group(shard))))?;
    world.running(latest)?.node.host.sessions(shard)
}

/// What regions do not have alike, in words.
pub fn difference(regions: &Regions) -> Option<String> {
    let pictures = regions.remaining().into_iter().map(|region| Some((region, picture(&regions.all[region])?)));
    let pictures: Option<BTreeMap<usize, (Records, Stamp)>> = pictures.collect();
    let Some(pictures) = pictures else { return Some("a region does not serve".to_owned()) };
    let pairs = alike_regions(regions)
        .into_iter()
        .flat_map(|same| Vec::from_iter(same[1..].iter().map(|other| (same[0], *other))));
    for (one, number) in pairs {
        let ((first, first_now), (other, other_now)) = (&pictures[&one], &pictures[&number]);
        let now = *first_now.max(other_now);
        for key in first.keys().chain(other.keys()) {
            let (ours, theirs) = (first.get(key), other.get(key));
            // A region keeps what it hears of another area only if it has a use for it.
            let both = || ours.into_iter().chain(theirs);
            let is_ours = |record: &Record| is_held(regions, one, record.home) || key.namespace() == clears::NAMESPACE;
            let is_foreign = !both().all(is_ours) && !both().any(|record| is_ours(record) && record.life == Life::Live);
            // The successor of a forgotten region ignores a version that arrives too late, and so never ends it.
            let is_over = both().all(|record| record.life != Life::Live && regions.is_gone(usize::from(record.home.0)));
            if !is_foreign
                && !is_over
                && !both().any(|record| is_abandoned(regions, record, now))
                && !alike(ours, theirs, now)
            {
                return Some(format!("{key:?}: {ours:?} in region {one}, {theirs:?} in region {number}"));
            }
        }
    }
    None
}

/// Whether a replica is past its absolute deadline, and its home region was lost for good before it could end it. The
/// successor may lack it, so it may stay. Nobody can read it.
pub fn is_abandoned(regions: &Regions, record: &Record, now: Stamp) -> bool {
    record.life == Life::Live && record.absolute_deadline <= now && regions.is_gone(usize::from(record.home.0))
}

/// Whether two regions have the same; a tombstone that is due may be gone in one of them.
fn alike(ours: Option<&Record>, theirs: Option<&Record>, now: Stamp) -> bool {
    match (ours, theirs) {
        (Some(ours), Some(theirs)) => ours == theirs,
        (Some(one), None) | (None, Some(one)) => {
            matches!(one.life.get(), Life::Dead { collect_at, .. } if collect_at <= now + DUE_SLACK_MS)
        }
        (None, None) => true,
    }
}

/// How far the clocks of regions are apart at most.
const DUE_SLACK_MS: u64 = 120_000;

/// What a region has, by the replica of each shard that has applied most; none if a shard has no running replica.
fn picture(world: &World) -> Option<(Records, Stamp)> {
    let (mut records, mut now) = (Records::new(), 0);
    for shard in world.shards() {
        latest(world, shard)?.audit(|state| {
            now = now.max(state.last_stamp());
            records.extend(state.records(None).map(|(key, record)| (key.clone(), record.head())));
        });
    }
    Some((records, now))
}

/// The records of a region in the end.
pub fn records(world: &World) -> Records {
    picture(world).map(|(records, _)| records).unwrap_or_default()
}
