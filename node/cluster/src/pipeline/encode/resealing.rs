//! Stores anew what lies in another form than its namespace wants: plain where it should be encrypted, encrypted with an earlier
//! key, or the reverse.
//!
//! The leader of each shard goes through its sessions, a few at a time: at once when a namespace's settings have changed, and then
//! again and again with long rests. It also counts how many sessions need each key, so that nobody drops one too early.

use super::{Codec, envelope::key_of, forms::Forms, key_ring::Keys};
use crate::{
    controller::{Controller, Next, Schedule, StepError, StepResult},
    routing::ForwardScope,
    rpc::messages::status::SealingStatus,
    shards::Shard,
};
use parking_lot::Mutex;
use sojourn_core::{
    Body, Command, Fields, Key, Life, NamespaceId, Op, Outcome, Record, ShardId, SlotTable, State, policy::Envelope,
    region::RegionState, state::JOURNAL,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// How many sessions of a shard are looked at in one go, unless they are large, and the pause after that. Those that are stored anew
/// are in one log entry, for which all others wait.
const LOOKED_AT_ONCE: usize = 128;
const BYTES_AT_ONCE: u64 = 1 << 20;
const PAUSE: Duration = Duration::from_millis(100);

/// The shortest pause before a shard is gone through again. It is as long as that has taken if sessions wait for a key or for another
/// region, and so many times as long if everything was as it should be.
const REST: Duration = Duration::from_secs(10);
const RESTS_PER_ROUND: u32 = 20;

/// How the namespaces that may have values in another form want them.
type Settings = BTreeMap<NamespaceId, Envelope>;

/// How far a node is, and by which settings. Read by operators.
#[derive(Debug, Default)]
pub struct Resealing(Mutex<(SealingStatus, Settings)>);

impl Resealing {
    /// The status of a node with these keys in this region.
    pub(crate) fn status(&self, keys: &Keys, region: &RegionState) -> SealingStatus {
        let known = self.0.lock();
        let (status, settings) = &*known;
        let is_done = status.is_done && *settings == wanted(region);
        SealingStatus { keys: keys.marks(), is_done, ..status.clone() }
    }
}

/// What was found in a shard.
#[derive(Clone, Debug, Default)]
struct Found {
    sessions: BTreeMap<String, u64>,
    waiting: u64,
    /// How many sessions were not as they should be, and were stored anew by this node or by a client.
    changed: u64,
}

impl Found {
    fn count(&mut self, keys: BTreeSet<&str>) {
        keys.into_iter().for_each(|key| *self.sessions.entry(key.to_owned()).or_default() += 1);
    }

    fn is_clean(&self) -> bool {
        self.waiting == 0 && self.changed == 0
    }
}

/// How far a shard is gone through.
#[derive(Debug, Default)]
struct Round {
    /// The last session that was looked at.
    after: Option<Key>,
    found: Found,
    /// What the last whole round has found.
    last: Option<Found>,
    /// How many times it was worked on.
    steps: u32,
    rests_until: Option<Instant>,
    /// Why the previous round was abandoned.
    failure: Option<StepError>,
}

impl Round {
    /// Slots have come to the shard, perhaps with sessions that need a key which it did not need until then. They may be where the
    /// present round was already, so another one follows that.
    fn doubt(&mut self) {
        self.found.changed += u64::from(self.after.is_some());
        (self.last, self.rests_until) = (None, None);
    }
}

/// The shards that have slots now which they did not have before.
fn takers(before: &SlotTable, now: &SlotTable) -> BTreeSet<ShardId> {
    let moved = before.shards().iter().zip(now.shards()).filter(|(before, now)| before != now);
    moved.map(|(_, now)| *now).collect()
}

fn wanted(region: &RegionState) -> Settings {
    let policies = region.namespaces.values().map(|namespace| (namespace.id, &namespace.policy));
    let used = policies.filter(|(_, policy)| policy.envelope.is_used && policy.moving.migration.is_none());
    used.map(|(id, policy)| (id, policy.envelope.clone())).collect()
}

/// Goes through the shards that this node leads.
pub(crate) struct Reencryption {
    codec: Arc<Codec>,
    rounds: BTreeMap<ShardId, Round>,
    settings: Settings,
    slots: SlotTable,
}

impl Reencryption {
    pub fn new(codec: Arc<Codec>) -> Self {
        Self { codec, rounds: BTreeMap::new(), settings: Settings::new(), slots: SlotTable::even(1) }
    }
}

impl Controller for Reencryption {
    const NAME: &'static str = "reencryption";

    fn schedule(&self) -> Schedule {
        Schedule::every(PAUSE).delayed()
    }

    async fn step(&mut self) -> StepResult {
        let Self { codec, rounds, settings, slots } = self;
        let region = codec.store.host.region();
        let now = wanted(&region);
        if now != *settings {
            *settings = now;
            rounds.clear();
        }
        if region.slots != *slots {
            let takers = takers(slots, &region.slots);
            rounds.iter_mut().filter(|(shard, _)| takers.contains(*shard)).for_each(|(_, round)| round.doubt());
            slots.clone_from(&region.slots);
        }
        let shards = if settings.is_empty() { Vec::new() } else { codec.store.host.shards.led() };
        rounds.retain(|id, _| shards.iter().any(|(led, _)| led == id));
        for (id, shard) in &shards {
            let round = rounds.entry(*id).or_default();
            if round.rests_until.is_some_and(|until| Instant::now() < until) {
                continue;
            }
            if let Err(error) = go_on(codec, &region, shard, round).await {
                tracing::warn!(shard = id.0, %error, "re-encoding of stored sessions failed; will retry");
                let rests_until = Some(Instant::now() + REST);
                *round =
                    Round { last: round.last.take(), rests_until, failure: Some(error.into()), ..Round::default() };
            }
        }
        codec.resealing.note(settings, rounds.values());
        rounds.values().find_map(|round| round.failure.clone()).map_or(Ok(Next::Scheduled), Err)
    }
}

impl Resealing {
    fn note<'a>(&self, by: &Settings, rounds: impl Iterator<Item = &'a Round>) {
        let mut known = self.0.lock();
        let (status, settings) = &mut *known;
        settings.clone_from(by);
        *status = SealingStatus { is_done: true, recast_total: status.recast_total, ..SealingStatus::default() };
        for round in rounds {
            // Until a first round has ended, what it has found so far says more than nothing.
            let found = round.last.as_ref().unwrap_or(&round.found);
            found.sessions.iter().for_each(|(key, count)| *status.sessions.entry(key.clone()).or_default() += count);
            status.waiting += found.waiting;
            status.is_done &= round.last.as_ref().is_some_and(Found::is_clean);
        }
    }

    fn count(&self, recast: u64) {
        self.0.lock().0.recast_total += recast;
    }
}

/// Looks at the next sessions of a shard.
async fn go_on(codec: &Codec, region: &RegionState, shard: &Shard, round: &mut Round) -> io::Result<()> {
    let machine = shard.group.machine();
    let (looked, is_over) = machine.audit(|state| next_sessions(state, round.after.as_ref()));
    round.after = looked.last().map(|(key, ..)| key.clone());
    round.steps += 1;
    let mut sessions = Vec::new();
    for (key, record, is_ours) in looked {
        let is_used = region.namespaces.get(&key.namespace()).is_some_and(|known| known.policy.envelope.is_used);
        if record.life != Life::Live || !(is_used || key.namespace() == JOURNAL) {
            continue;
        }
        let record = if record.is_cold() { machine.whole(&key).await? } else { Some(record) };
        sessions.extend(record.map(|record| (key, record, is_ours)));
    }
    recast(codec, region, &sessions, &mut round.found).await;
    if is_over {
        let found = std::mem::take(&mut round.found);
        let rest = match (found.changed, found.waiting) {
            (0, 0) => REST.max(PAUSE * round.steps * RESTS_PER_ROUND),
            (0, _) => REST.max(PAUSE * round.steps),
            // Others may have written in the former form until they heard of the change.
            _ => Duration::ZERO,
        };
        *round = Round { last: Some(found), rests_until: Some(Instant::now() + rest), ..Round::default() };
    }
    Ok(())
}

/// The sessions after this one that are looked at together, each with whether this region orders it. Also tells whether there are no
/// more.
fn next_sessions(state: &State, after: Option<&Key>) -> (Vec<(Key, Arc<Record>, bool)>, bool) {
    let (mut records, mut next, mut bytes) = (state.records(after), Vec::new(), 0);
    while next.len() < LOOKED_AT_ONCE && bytes < BYTES_AT_ONCE {
        let Some((key, record)) = records.next() else { return (next, true) };
        bytes += record.body_bytes();
        next.push((key.clone(), record.clone(), state.orders(&key, &record)));
    }
    (next, false)
}

/// Stores those of these sessions anew that need it, and counts the keys that all of them need.
async fn recast(codec: &Codec, region: &RegionState, sessions: &[(Key, Arc<Record>, bool)], found: &mut Found) {
    let (mut commands, mut former) = (Vec::new(), Vec::new());
    for (key, record, is_ours) in sessions {
        let Body::Hot(fields) = &record.body else { continue };
        match recast_fields(codec, region, key, record, fields) {
            Some(recast) if recast.is_empty() => found.count(keys_of(fields)),
            Some(recast) if *is_ours => {
                commands.push(command(region, key, record, recast));
                former.push(fields);
            }
            // Its own region stores it anew, or a key is missing.
            Some(_) | None => {
                found.waiting += 1;
                found.count(keys_of(fields));
            }
        }
    }
    if commands.is_empty() {
        return;
    }
    let used: Vec<Option<String>> = commands.iter().map(|command| used_key(region, &command.key)).collect();
    let written = codec.store.write_within(ForwardScope::Region, commands).await;
    let mut recast = 0;
    for ((outcome, fields), used) in written.into_iter().zip(former).zip(used) {
        match outcome {
            Ok(Outcome::Many(refusals)) if refusals.is_empty() => {
                recast += 1;
                found.count(used.iter().map(|key| &**key).collect());
            }
            // A client has written it meanwhile. The next round tells what it is like by now.
            Ok(_) => {
                found.changed += 1;
                found.count(keys_of(fields));
            }
            Err(_) => {
                found.waiting += 1;
                found.count(keys_of(fields));
            }
        }
    }
    found.changed += recast;
    codec.resealing.count(recast);
}

/// The fields of a session that have to be stored anew; `None` if that is not possible.
fn recast_fields(codec: &Codec, region: &RegionState, key: &Key, record: &Record, fields: &Fields) -> Option<Fields> {
    let keys = codec.key_ring().keys();
    match Forms::of(region, key.namespace(), &keys, &*codec.store.host.env.random) {
        Some(forms) => forms.recast(key, record.kind, fields).ok(),
        // An entry of the journal stays as it is until it expires.
        None => Some(Fields::new()),
    }
}

fn command(region: &RegionState, key: &Key, record: &Record, fields: Fields) -> Command {
    let policy = region.namespaces.get(&key.namespace()).map(|namespace| namespace.policy.clone()).unwrap_or_default();
    let steps = vec![(key.clone(), Op::Recast { fields })];
    let op = Op::Prepared { seen: vec![(key.clone(), Some(record.version))], steps };
    Command::new(key.clone(), policy.rules(false), op)
}

/// The key that the session's namespace uses now.
fn used_key(region: &RegionState, key: &Key) -> Option<String> {
    let envelope = &region.namespaces.get(&key.namespace())?.policy.envelope;
    envelope.seal.then(|| envelope.key.clone())
}

/// The keys without which these fields cannot be read.
fn keys_of(fields: &Fields) -> BTreeSet<&str> {
    fields.iter().filter_map(|(_, value)| key_of(value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{Condition, Expiry, RegionId};

    /// How many of so many sessions with so many bytes are looked at in one go after the other.
    fn steps(sessions: u64, bytes: usize) -> Vec<usize> {
        let mut state = State::new(RegionId(0), 1);
        for number in 0..sessions {
            let value = vec![b'x'; bytes].into();
            let (expiry, condition) = (Expiry::Default, Condition::Always);
            let op = Op::Set { value, expiry, condition, get: false, owner: None };
            let key = Key::new(NamespaceId(0), &number.to_be_bytes()).expect("an id");
            state.apply(1, Command::internal(key, op), &mut Vec::new());
        }
        let (mut steps, mut after) = (Vec::new(), None);
        loop {
            let (next, is_over) = next_sessions(&state, after.as_ref());
            steps.push(next.len());
            after = next.last().map(|(key, ..)| key.clone());
            if is_over {
                return steps;
            }
        }
    }

    #[test]
    fn a_shard_that_gets_slots_is_gone_through_again() {
        let (before, now) = (SlotTable::spread(3, 2), SlotTable::spread(3, 1));
        assert_eq!(takers(&before, &now), BTreeSet::from([ShardId(0)]));
        let mut resting = Round { last: Some(Found::default()), ..Round::default() };
        let after = Key::new(NamespaceId(0), b"s").ok();
        let mut under_way = Round { after, ..Round::default() };
        for round in [&mut resting, &mut under_way] {
            round.doubt();
            assert!(round.last.is_none(), "what it has found does not count any more");
        }
        assert_eq!((resting.found.is_clean(), under_way.found.is_clean()), (true, false));
    }

    #[test]
    fn large_sessions_are_stored_anew_a_few_at_a_time() {
        assert_eq!(steps(300, 100), [128, 128, 44]);
        assert_eq!(steps(5, 600 << 10), [2, 2, 1]);
        assert_eq!(steps(2, 600 << 10), [2, 0]);
    }
}
