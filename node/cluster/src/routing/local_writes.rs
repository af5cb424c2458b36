//! Writes of which this region is the primary. New keys are reserved before. Afterwards, leases are recalled while other regions
//! confirm what they have to.

use super::{
    Deadline, LeaderView, SessionRouter,
    confirmations::{self, Awaited},
    key_leases::consistency,
    lookups::concurrently,
    waits::WaitReason,
};
use crate::shards::{
    Shard,
    geo_acks::{PendingWrite, may_have_written},
};
use futures::future::{BoxFuture, FutureExt, ready, try_join};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{
    Command, Key, Op, Outcome, Projection, Refusal, RegionId, State,
    key_leases::{Intent, KeyLeases, Need, Obstacle, is_absent},
    policy::Consistency,
    request_routing::{Findings, ShardView, WriteStep, plan_write},
};
use sojourn_storage::env::spawn;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::sleep;

/// The pause after a round that failed.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

type Obstacles = Vec<(Key, Obstacle)>;

enum Attempt {
    Queued(BoxFuture<'static, Result<Applied, WriteError>>),
    Blocked(Obstacles),
}

#[derive(Default)]
struct Applied {
    outcomes: Vec<Outcome>,
    awaited: Awaited,
    _streams_hurry: Option<PendingWrite>,
}

/// Writes a batch for a client, or for the region `caller`. It is queued before this returns, unless it has to wait for a lease.
pub(crate) fn write(
    router: &Arc<SessionRouter>,
    held: &Arc<Shard>,
    batch: WriteBatch,
    caller: Option<RegionId>,
    deadline: Deadline,
) -> BoxFuture<'static, Result<Vec<Outcome>, WriteError>> {
    let region = router.agreed.machine().now();
    let batch = held.name_held_saves(&region, batch, deadline);
    let is_coordinated = |key| consistency(&region, key) != Consistency::Bounded || router.reserves_by(&region, key);
    if !batch.needs_lease() || !batch.keys().iter().any(is_coordinated) {
        return held.write(&region, batch).boxed();
    }
    let attempt = LeaderView::new(router, held, deadline).and_then(|view| attempt(&view, &batch));
    let (router, held) = (router.clone(), held.clone());
    Box::pin(async move {
        let applied = match attempt? {
            Attempt::Queued(applied) => applied.await?,
            Attempt::Blocked(obstacles) => {
                Box::pin(clear_and_write(&router, &held, &batch.commands(), obstacles, deadline)).await?
            }
        };
        if batch.clears() {
            router.with_leases(&held, |table, _, now_ms| table.outdate_all(now_ms))?;
        }
        let keys = Vec::from_iter(batch.keys());
        try_join(router.recall_outdated(&held, &keys, caller), confirmations::wait(&held, &applied.awaited)).await?;
        Ok(applied.outcomes)
    })
}

/// Predicts whether a command can be written without waiting for another region, apart from its namespace's `ack`.
pub(crate) fn is_immediate(view: &LeaderView<'_>, command: &Command) -> bool {
    let is_served = plan_write(view, command, &Findings::default()) == WriteStep::Serve;
    if !is_served || command.op.destination().is_some() || view.expects_logout(command) {
        return false;
    }
    let needs = needs(view, std::slice::from_ref(command));
    let is_free = view.router.with_leases(view.held, |table, state, now_ms| {
        let is_shared =
            |key: &Key| view.consistency(key) == Consistency::Strong && table.is_shared(key, state.home(key), now_ms);
        !command.keys().into_iter().any(is_shared) && obstacles(view, (table, state, now_ms), &needs).is_empty()
    });
    is_free == Ok(true)
}

fn attempt(view: &LeaderView<'_>, batch: &WriteBatch) -> Result<Attempt, WriteError> {
    let (router, held, deadline) = (view.router.clone(), view.held.clone(), view.deadline);
    let commands = batch.commands();
    let needs = needs(view, &commands);
    if let Some(outcomes) = refusals(view, &commands, &needs) {
        return Ok(Attempt::Queued(ready(Ok(Applied { outcomes, ..Applied::default() })).boxed()));
    }
    let spanning = commands
        .iter()
        .filter(|command| command.op.may_span_keys() && view.consistency(&command.key) == Consistency::Strong);
    let transactions: Vec<Arc<[Key]>> = spanning
        .map(Command::keys)
        .filter(|keys| keys.len() > 1)
        .map(|keys| keys.into_iter().cloned().collect())
        .collect();
    let (mut before, mut retries) = (BTreeMap::new(), BTreeSet::new());
    let obstacles = router.with_leases(&held, |table, state, now_ms| {
        let obstacles = obstacles(view, (table, state, now_ms), &needs);
        if obstacles.is_empty() {
            table.note_writes(batch.keys(), |key| state.home(key), now_ms);
            needs.keys().for_each(|key| table.set_proposed(key, true));
            transactions.iter().for_each(|keys| table.begin_transaction(keys));
            let live =
                |key: &Key| Some((key.clone(), state.record(key).filter(|record| record.is_live(view.now))?.clone()));
            before.extend(batch.keys().iter().filter_map(live));
            retries
                .extend(commands.iter().map(|command| command.request).filter(|request| state.has_answered(*request)));
        }
        obstacles
    })?;
    if !obstacles.is_empty() {
        return Ok(Attempt::Blocked(obstacles));
    }
    let by_policy = held.acks_of(&view.region, batch);
    let expects_logout = commands.iter().any(|command| view.expects_logout(command));
    let streams_hurry = (expects_logout || by_policy.is_some()).then(|| held.geo_acks.begin());
    let (is_marked, logged) = (!needs.is_empty() || !transactions.is_empty(), held.log(batch.clone()));
    let applied = async move {
        let logged = logged.await;
        if is_marked {
            let mut table = router.shard_leases(&held).table.lock();
            needs.keys().for_each(|key| table.set_proposed(key, false));
            transactions.iter().for_each(|keys| table.end_transaction(keys, router.leases.now_ms()));
        }
        let ((index, mut outcomes), view) = (logged?, LeaderView::new(&router, &held, deadline)?);
        let mut awaited = view.logouts_of(&commands, (&before, &retries), (index, &mut outcomes));
        match (by_policy, index.filter(|_| may_have_written(&outcomes))) {
            (Some(wanted), Some(index)) => awaited.push((wanted, index)),
            // These show a value without writing one.
            (Some(_), None)
                if outcomes.iter().any(|outcome| {
                    matches!(outcome, Outcome::Bytes(_) | Outcome::Refused(Refusal::Conflict { .. }))
                }) =>
            {
                awaited.extend(view.unconfirmed(&Vec::from_iter(before.keys())));
            }
            _ => {}
        }
        Ok(Applied { outcomes, awaited, _streams_hurry: streams_hurry })
    };
    // The entry may be applied after the caller has given up, and the tables must hear of that.
    Ok(Attempt::Queued(match is_marked || expects_logout {
        true => spawn(applied).map(|applied| applied.unwrap_or(Err(WriteError::Stopped))).boxed(),
        false => applied.boxed(),
    }))
}

/// The outcomes of a batch that must not be logged.
fn refusals(view: &LeaderView<'_>, commands: &[Command], needs: &BTreeMap<Key, Need>) -> Option<Vec<Outcome>> {
    // If the session ended before the entry was applied, its tombstone would move without a look at its leases.
    if let [Command { key, op: Op::MoveTombstone { .. }, .. }] = commands
        && view.policy(key).reserves_keys
        && needs.is_empty()
    {
        return Some(vec![Outcome::Refused(Refusal::Exists)]);
    }
    // The log is spared an entry that would only be refused.
    view.state(|state| {
        let refuse = |command: &Command| match state.elsewhere(&command.key, &command.op) {
            _ if command.op == Op::LogoutVersion => Some(Outcome::Nothing),
            Some(refusal @ Refusal::Elsewhere { .. }) if !state.has_answered(command.request) => {
                command.keys().iter().all(|key| state.serves(key.slot())).then_some(Outcome::Refused(refusal))
            }
            _ => None,
        };
        commands.first().filter(|first| first.op != Op::LogoutVersion)?;
        commands.iter().map(refuse).collect()
    })
}

/// The keys that have no live session and may need a reservation, each with what the commands need of it.
fn needs(view: &LeaderView<'_>, commands: &[Command]) -> BTreeMap<Key, Need> {
    let is_dead = |key: &&Key| view.version(key).is_none_or(|version| version.ended);
    let mut needs = BTreeMap::new();
    for command in commands.iter().filter(|command| !command.op.concerns_no_session()) {
        for key in command.keys().into_iter().filter(is_dead).filter(|key| view.router.reserves_by(&view.region, key)) {
            let need = match command.op.destination() {
                Some(to) => Need::Move(to),
                // Only one region creates a minted id.
                None if command.replaces() || view.minted_in(key).is_some() => Need::Nothing,
                None => Need::Absence,
            };
            let greatest: &mut Need = needs.entry(key.clone()).or_default();
            *greatest = need.max(*greatest);
        }
    }
    needs
}

fn obstacles(
    view: &LeaderView<'_>,
    (table, state, now_ms): (&KeyLeases, &State, u64),
    needs: &BTreeMap<Key, Need>,
) -> Obstacles {
    let obstacle = |(key, need): (&Key, &Need)| {
        let tombstone = state.record(key).filter(|record| !is_absent(Some(record), view.now));
        Some((key.clone(), table.obstacle(key, tombstone.map(|record| record.home), *need, now_ms)?))
    };
    needs.iter().filter_map(obstacle).collect()
}

/// Marks keys as waited for until it is dropped.
struct Waiting<'a>(&'a parking_lot::Mutex<KeyLeases>, Vec<Key>);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.1.iter().for_each(|key| self.0.lock().set_waiting(key, false));
    }
}

/// Removes the obstacles and writes. A command whose key turns out to exist in another region is refused, so that it is sent there.
async fn clear_and_write(
    router: &Arc<SessionRouter>,
    held: &Arc<Shard>,
    commands: &[Command],
    mut obstacles: Obstacles,
    deadline: Deadline,
) -> Result<Applied, WriteError> {
    router.waits.count(WaitReason::Reservation);
    let waiting = Waiting(&router.shard_leases(held).table, obstacles.iter().map(|(key, _)| key.clone()).collect());
    waiting.1.iter().for_each(|key| waiting.0.lock().set_waiting(key, true));
    let mut found = BTreeMap::new();
    let primary_of = |command: &Command, found: &BTreeMap<Key, RegionId>| {
        command.keys().into_iter().find_map(|key| found.get(key).copied())
    };
    // A minted id is looked for where its home region is served, and a failback may change that meanwhile.
    let is_served_here =
        |key: &Key| router.minted_in(key).and_then(|home| router.acting(home, key)) == Some(router.here);
    let minted = Vec::from_iter(waiting.1.iter().filter(|key| is_served_here(key)).cloned());
    let mut applied = loop {
        let failure = clear(router, held, obstacles, &mut found, deadline).await;
        if !minted.iter().all(is_served_here) {
            return Err(WriteError::NotLeader);
        }
        let local = Vec::from_iter(commands.iter().filter(|command| primary_of(command, &found).is_none()).cloned());
        if local.is_empty() {
            break Applied::default();
        }
        obstacles = match attempt(&LeaderView::new(router, held, deadline)?, &WriteBatch::sharing(local.into()))? {
            Attempt::Queued(applied) => {
                drop(waiting);
                break applied.await?;
            }
            Attempt::Blocked(_) if router.has_passed(deadline) => return Err(failure.unwrap_or(WriteError::NotLeader)),
            Attempt::Blocked(obstacles) => obstacles,
        };
        sleep(RETRY_PAUSE).await;
    };
    let mut written = applied.outcomes.into_iter();
    let outcome = |command| match primary_of(command, &found) {
        Some(home) => Ok(Outcome::Refused(Refusal::Elsewhere { home })),
        None => written.next().ok_or(WriteError::Stopped),
    };
    applied.outcomes = commands.iter().map(outcome).collect::<Result<_, _>>()?;
    Ok(applied)
}

/// One round of recalls and reservations. Adds the keys that exist elsewhere to `found`, and returns why a key was not reserved.
async fn clear(
    router: &SessionRouter,
    held: &Shard,
    obstacles: Obstacles,
    found: &mut BTreeMap<Key, RegionId>,
    deadline: Deadline,
) -> Option<WriteError> {
    let (mut recalls, mut rounds, mut failure) = (BTreeSet::new(), Vec::new(), None);
    for (key, obstacle) in obstacles {
        match obstacle {
            Obstacle::Recall(leases) => recalls.extend(leases),
            Obstacle::Reserve => rounds.push(async move {
                (
                    router
                        .ask_everywhere(held, (&key, &Projection::Summary), false, Some(Intent::Create), deadline)
                        .await,
                    key,
                )
            }),
        }
    }
    router.recall(held, recalls).await;
    for (searched, key) in concurrently(rounds).await {
        match searched.map(|searched| searched.found) {
            Ok(Some((region, _))) if region != router.here => drop(found.insert(key, region)),
            Ok(_) => {}
            Err(error) => failure = Some(error),
        }
    }
    failure
}
