//! Local writes in namespaces that coordinate with other regions: keys are reserved before, and leases recalled afterwards.

use super::consistency;
use crate::{
    routing::{
        SessionRouter,
        lookups::{concurrently, replaces},
        waits::WaitReason,
    },
    shards::Shard,
};
use futures::future::{BoxFuture, FutureExt, ready};
use parking_lot::Mutex;
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{
    Command, Key, Life, Op, Outcome, Projection, Refusal, RegionId,
    key_leases::{Intent, KeyLeases, is_absent},
    policy::Consistency,
};
use sojourn_storage::env::spawn;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How long a write tries to reserve its keys: long enough to outlast the lease of an unreachable region.
const RESERVE_TIMEOUT: Duration = Duration::from_millis(3_500);

/// The pause after a round that failed.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

type Written = Result<Vec<Outcome>, WriteError>;

/// A write that has been tried without waiting.
pub(in crate::routing) enum Attempt {
    Queued(BoxFuture<'static, Written>),
    /// It may create these keys, which are not reserved.
    Unreserved(Vec<Key>),
}

/// What a write needs of a key without a live session.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// It creates the session whatever there was.
    #[default]
    Nothing,
    /// It depends on there being none.
    Absence,
    /// It moves the tombstone to this region.
    Move(RegionId),
}

/// Marks keys in the table until it is dropped.
struct Marks {
    table: Arc<Mutex<KeyLeases>>,
    keys: Vec<Key>,
    set: fn(&mut KeyLeases, &Key, bool),
}

impl Drop for Marks {
    fn drop(&mut self) {
        let mut table = self.table.lock();
        self.keys.iter().for_each(|key| (self.set)(&mut table, key, false));
    }
}

impl SessionRouter {
    /// Whether a batch has to be written by [`Self::attempt_write`] and [`Self::complete_write`].
    pub(crate) fn is_coordinated(&self, batch: &WriteBatch) -> bool {
        let region = self.agreed.machine().now();
        let is_coordinated = |key| consistency(&region, key) != Consistency::Bounded || self.reserves_by(&region, key);
        batch.needs_lease() && batch.keys().iter().any(is_coordinated)
    }

    /// Queues a batch at once, unless it has to reserve keys first.
    pub(in crate::routing) fn attempt_write(&self, held: &Shard, batch: &WriteBatch) -> Result<Attempt, WriteError> {
        let queue = || held.write_confirmed(&self.agreed.machine().now(), batch.clone(), self.logout_acks(held, batch));
        let created = self.may_be_created(held, batch);
        // If the session ended before the entry was applied, its tombstone would move without a look at its leases.
        if batch.begins_move()
            && let [Command { key, op: Op::MoveTombstone { .. }, .. }] = &batch.commands()[..]
            && self.reserves(key)
            && created.is_empty()
        {
            return Ok(Attempt::Queued(ready(Ok(vec![Outcome::Refused(Refusal::Exists)])).boxed()));
        }
        if created.is_empty() {
            return Ok(Attempt::Queued(queue().boxed()));
        }
        let now = held.proposer.lead()?;
        let unreserved = self.with_leases(held, |table, state, now_ms| {
            let is_unreserved = |(key, need): &(&Key, &Need)| match need {
                _ if is_absent(state.record(key).map(|record| &**record), now) => {
                    !table.may_create(key, **need != Need::Nothing, now_ms)
                }
                Need::Move(to) => {
                    state.record(key).is_some_and(|record| !table.may_move_tombstone(key, (record.home, *to), now_ms))
                }
                Need::Absence | Need::Nothing => table.is_leased_as_absent(key, now_ms),
            };
            let unreserved = Vec::from_iter(created.iter().filter(is_unreserved).map(|(key, _)| key.clone()));
            if unreserved.is_empty() {
                created.keys().for_each(|key| table.set_proposed(key, true));
            }
            unreserved
        })?;
        if !unreserved.is_empty() {
            return Ok(Attempt::Unreserved(unreserved));
        }
        let table = self.shard_leases(held).table.clone();
        let proposed = Marks { table, keys: created.into_keys().collect(), set: KeyLeases::set_proposed };
        // In a task of its own: the entry may be applied after the caller has given up, and the marks must last until then.
        let written = spawn(queue().inspect(move |_| drop(proposed)));
        Ok(Attempt::Queued(written.map(|written| written.unwrap_or(Err(WriteError::Stopped))).boxed()))
    }

    /// Waits until the outcomes may be returned, to the region `caller` or else to a client.
    pub(in crate::routing) async fn complete_write(
        &self,
        held: &Shard,
        (batch, attempt): (WriteBatch, Attempt),
        caller: Option<RegionId>,
    ) -> Written {
        let outcomes = match attempt {
            Attempt::Queued(written) => written.await?,
            Attempt::Unreserved(keys) => Box::pin(self.reserve_and_write(held, batch.commands(), keys)).await?,
        };
        if batch.clears() {
            self.with_leases(held, |table, _, now_ms| table.outdate_all(now_ms))?;
        }
        self.recall_outdated(held, batch.keys(), caller).await.map(|()| outcomes)
    }

    /// The keys that have no live session and may need a reservation, each with what the batch needs of it.
    fn may_be_created(&self, held: &Shard, batch: &WriteBatch) -> BTreeMap<Key, Need> {
        let region = self.agreed.machine().now();
        let dead: BTreeSet<&Key> = held.group.machine().audit(|state| {
            let is_dead = |key: &&Key| state.record(key).is_none_or(|record| record.life != Life::Live);
            batch.keys().iter().filter(is_dead).filter(|key| self.reserves_by(&region, key)).collect()
        });
        let commands = if dead.is_empty() { Vec::new() } else { batch.commands() };
        let mut created = BTreeMap::new();
        for command in commands.iter().filter(|command| !command.op.concerns_no_session()) {
            for key in keys_of(command).into_iter().filter(|key| dead.contains(key)) {
                let need = match command.op.destination() {
                    Some(to) => Need::Move(to),
                    // Only one region creates a minted id.
                    None if replaces(command) || self.minted_in(key).is_some() => Need::Nothing,
                    None => Need::Absence,
                };
                let greatest: &mut Need = created.entry(key.clone()).or_default();
                *greatest = need.max(*greatest);
            }
        }
        created
    }

    /// Reserves keys and writes. A command whose key turns out to exist in another region is refused, so that it is sent there.
    async fn reserve_and_write(&self, held: &Shard, commands: Vec<Command>, mut unreserved: Vec<Key>) -> Written {
        self.waits.count(WaitReason::Reservation);
        let table = self.shard_leases(held).table.clone();
        unreserved.iter().for_each(|key| table.lock().set_waiting(key, true));
        let waiting = Marks { table, keys: unreserved.clone(), set: KeyLeases::set_waiting };
        let (deadline, mut found) = (Instant::now() + RESERVE_TIMEOUT, BTreeMap::new());
        let primary_of = |command: &Command, found: &BTreeMap<Key, RegionId>| {
            keys_of(command).into_iter().find_map(|key| found.get(key).copied())
        };
        // A minted id is looked for where its home region is served, and a failback may change that meanwhile.
        let is_served_here = |key: &Key| self.minted_in(key).and_then(|home| self.acting(home, key)) == Some(self.here);
        let minted = Vec::from_iter(unreserved.iter().filter(|key| is_served_here(key)).cloned());
        let written = loop {
            let failure = self.reserve(held, &unreserved, &mut found).await?;
            if !minted.iter().all(is_served_here) {
                return Err(WriteError::NotLeader);
            }
            let local =
                Vec::from_iter(commands.iter().filter(|command| primary_of(command, &found).is_none()).cloned());
            if local.is_empty() {
                break Vec::new();
            }
            match self.attempt_write(held, &WriteBatch::new(&local))? {
                Attempt::Queued(written) => {
                    drop(waiting);
                    break written.await?;
                }
                Attempt::Unreserved(_) if Instant::now() >= deadline => {
                    return Err(failure.unwrap_or(WriteError::NotLeader));
                }
                Attempt::Unreserved(keys) => unreserved = keys,
            }
            sleep(RETRY_PAUSE).await;
        };
        let mut written = written.into_iter();
        let outcome = |command| match primary_of(command, &found) {
            Some(home) => Ok(Outcome::Refused(Refusal::Elsewhere { home })),
            None => written.next().ok_or(WriteError::Stopped),
        };
        commands.iter().map(outcome).collect()
    }

    /// Asks all regions once for each key. Adds the keys that exist elsewhere to `found`, and returns why a key was not reserved.
    async fn reserve(
        &self,
        held: &Shard,
        keys: &[Key],
        found: &mut BTreeMap<Key, RegionId>,
    ) -> Result<Option<WriteError>, WriteError> {
        let inherited = self.with_leases(held, |table, state, now_ms| {
            let home = |key| state.record(key).map(|record| record.home);
            keys.iter().flat_map(|key| table.inherited(home(key), now_ms)).collect()
        })?;
        self.recall(held, inherited).await;
        let rounds = Vec::from_iter(keys.iter().map(|key| async move {
            (key, self.ask_everywhere(held, (key, &Projection::Summary), false, Some(Intent::Create)).await)
        }));
        let mut failure = None;
        for (key, searched) in concurrently(rounds).await {
            match searched.map(|searched| searched.found) {
                Ok(Some((region, _))) if region != self.here => drop(found.insert(key.clone(), region)),
                Ok(_) => {}
                Err(error) => failure = Some(error),
            }
        }
        Ok(failure)
    }
}

fn keys_of(command: &Command) -> Vec<&Key> {
    let mut keys = Vec::new();
    command.push_keys(&mut keys);
    keys
}
