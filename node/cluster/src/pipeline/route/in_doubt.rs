//! Decides whether a write that got no answer may be sent again, in a cluster that has not finalized format 14.
//!
//! The same primary recognises its request id. A successor does not, so the write is repeated there only if none of its keys has a
//! later version than before it was sent: then it is not among the writes that the successor has inherited. If this
//! region was the primary, its own shard knows for certain.

use super::{outage_wait::OutageWait, part::Part, retry::Retry};
use crate::{
    backend::{Read, Unavailable},
    pipeline::context::Context,
    routing::interrupted_writes::applied_before,
    shards::Shard,
};
use futures::future::BoxFuture;
use sojourn_core::{
    Answer, Command, Key, Op, Outcome, Projection, Query, RegionId, Token, Version,
    control::{ControlState, Phase},
    key_leases::version_of,
};
use std::sync::Arc;

/// What this node knew before a write was first sent.
pub(super) struct Baseline {
    world: Option<Arc<ControlState>>,
    /// The home region and version of each key.
    keys: Vec<(Option<RegionId>, Option<Token>)>,
}

impl Baseline {
    /// `None` if every primary recognises request ids, or the writes are not repeated.
    pub async fn if_needed(retry: &Retry<'_>, context: &Context) -> Result<Option<Box<Self>>, Unavailable> {
        let lacks_receipts =
            |wait: &&OutageWait<'_>| wait.route.host.router.get().is_some_and(|router| !router.has_receipts());
        let Some(waiter) = retry.outage.as_ref().filter(lacks_receipts) else { return Ok(None) };
        // Without a replica no version is known, so the write is sent only once its keys are served.
        if !waiter.has_replica() && waiter.may_meet_outage() {
            let probes = waiter.keys.iter().map(|key| Query::Get { key: key.clone(), projection: Projection::Summary });
            read(waiter, context, probes.collect()).await?;
        }
        Ok(Some(Box::new(Self::new(waiter))))
    }

    /// Tells the connection of acknowledged writes.
    pub fn note_written(&self, retry: &Retry<'_>, commands: &[Command], outcomes: &[Outcome]) {
        if let Some((waiter, Command { key, .. })) = retry.outage.as_ref().zip(commands.last())
            && let Some(version) = self.version_after(waiter, key, commands.iter().zip(outcomes))
        {
            waiter.caller.iter().for_each(|caller| caller.note_written(key, version));
        }
    }

    /// Waits until it is known what became of writes that have failed with `error`, or returns that error. See [`Self::resolve`].
    pub async fn until_resolved(
        &mut self,
        retry: &mut Retry<'_>,
        part: &mut Part<Command>,
        error: Unavailable,
    ) -> Result<Vec<Outcome>, Unavailable> {
        loop {
            let Some(waiter) = &retry.outage else { return Err(error) };
            let context = Context { caller: None, ..part.context.clone() };
            if let Ok(applied) = self.resolve(waiter, &context, &part.requests).await {
                return applied.ok_or(error);
            }
            retry.wait_for_outage(part, error.clone()).await?;
        }
    }

    fn new(waiter: &OutageWait<'_>) -> Self {
        let known = |key: &Key| {
            let replica = waiter.replica(key);
            let versions = replica
                .as_deref()
                .map(version_of)
                .into_iter()
                .chain(waiter.caller.as_ref().and_then(|caller| caller.last_written(key)));
            (replica.map(|replica| replica.home), versions.reduce(Token::joined))
        };
        Self { world: waiter.route.host.world(), keys: waiter.keys.iter().map(known).collect() }
    }

    /// The lowest version that another region's key can have after these acknowledged writes. They may replicate only after the
    /// connection's next write is sent, and must not be mistaken for that.
    fn version_after<'a>(
        &self,
        waiter: &OutageWait<'_>,
        key: &Key,
        writes: impl Iterator<Item = (&'a Command, &'a Outcome)>,
    ) -> Option<Token> {
        let (home, mut lowest) = self.keys[waiter.keys.iter().position(|other| other == key)?];
        let router = waiter.route.host.router.get()?;
        // A local write may have been applied by an attempt before this baseline.
        lowest.take_if(|_| home.is_none_or(|home| router.acting(home, key) == Some(router.here)));
        for (command, outcome) in writes.filter(|(command, _)| command.key == *key && !command.op.may_span_keys()) {
            if let Outcome::Written { incarnation, version, .. } = *outcome {
                lowest = Some(Token { incarnation, version, ended: false });
            } else if let Some(Token { version: Version { sequence, .. }, .. }) = &mut lowest {
                *sequence += u64::from(makes_version(&command.op, outcome));
            }
        }
        lowest
    }

    /// The outcomes of the first commands, as far as they have taken effect. The others may be sent again. `None` if that is unknown.
    async fn resolve(
        &mut self,
        waiter: &OutageWait<'_>,
        context: &Context,
        commands: &[Command],
    ) -> Result<Option<Vec<Outcome>>, Unavailable> {
        let host = &waiter.route.host;
        let (Some(then), Some(now)) = (&self.world, host.world()) else { return Ok(None) };
        if then.last_change_of_hands == now.last_change_of_hands {
            return Ok(Some(Vec::new()));
        }
        let has_keys = |held: &Arc<Shard>| waiter.keys.iter().all(|key| held.group.machine().serves(key.slot()));
        let applied = match host.shards.get(waiter.shard).filter(has_keys).zip(only_failover(host.here(), then, &now)) {
            Some((held, epoch)) => applied_here(waiter, context, &held, epoch, commands).await?,
            None => self.are_keys_unchanged(waiter, context, then, &now).await?.then(Vec::new),
        };
        self.world = Some(now);
        Ok(applied)
    }

    async fn are_keys_unchanged(
        &self,
        waiter: &OutageWait<'_>,
        context: &Context,
        then: &ControlState,
        now: &ControlState,
    ) -> Result<bool, Unavailable> {
        let has_same_primary = |home: RegionId| {
            let regions = then.regions.get(&home).zip(now.regions.get(&home));
            regions.is_some_and(|(then, now)| then.epoch == now.epoch && then.handover().is_none())
        };
        for (key, (old_home, before)) in waiter.keys.iter().zip(&self.keys) {
            let home = waiter.replica(key).map(|replica| replica.home);
            if home.is_some_and(has_same_primary) && old_home.is_none_or(has_same_primary) {
                continue;
            }
            let is_unchanged = match (current_version(waiter, context, key, home).await?, *before) {
                (Some(current), Some(before)) => before.joined(current) == before,
                (current, _) => current.is_none() && old_home.is_none(),
            };
            if !is_unchanged {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// The new epoch of `region`, if its failover is the only change of primaries between two states.
fn only_failover(region: RegionId, then: &ControlState, now: &ControlState) -> Option<u32> {
    let (before, after) = then.regions.get(&region).zip(now.regions.get(&region))?;
    let was_stable = before.phase == Phase::Serving && then.regions.values().all(|home| home.handover().is_none());
    let is_only = after.epoch == now.last_epoch && then.last_epoch.checked_add(1) == Some(after.epoch);
    (was_stable && is_only && after.phase != Phase::Serving).then_some(after.epoch)
}

/// [`Baseline::resolve`] after such a failover of this region. Any other region that has applied a command knows its request id.
async fn applied_here(
    waiter: &OutageWait<'_>,
    context: &Context,
    held: &Shard,
    epoch: u32,
    commands: &[Command],
) -> Result<Option<Vec<Outcome>>, Unavailable> {
    let host = &waiter.route.host;
    let router = host.router.get().ok_or(Unavailable::Loading)?;
    let not_yet = || Unavailable::not_acting(router.here, host.world().as_deref());
    // The shard applies no more of these writes once it has logged its promise.
    let has_promised = held.group.machine().audit(|state| state.promised(router.here) >= epoch);
    if !has_promised || host.world().is_some_and(|world| world.regions.values().any(|home| home.handover().is_some())) {
        return Err(not_yet());
    }
    let outcomes = Vec::from_iter(commands.iter().map_while(|command| applied_before(held, command)));
    let (applied, rest) = commands.split_at(outcomes.len());
    for command in applied {
        if !router.complete_write(held, command, context.deadline).await.map_err(|_| not_yet())? {
            return Ok(None);
        }
    }
    Ok(rest.iter().all(|command| applied_before(held, command).is_none()).then_some(outcomes))
}

/// Whether a write has certainly replaced or ended the version that it found.
fn makes_version(op: &Op, outcome: &Outcome) -> bool {
    matches!(
        (op, outcome),
        (Op::Set { .. }, Outcome::Done)
            | (Op::HashSet { only_new: false, .. } | Op::HashSetOwned { only_new: false, .. }, Outcome::Count(_))
            | (Op::Increment { .. } | Op::HashIncrement { .. } | Op::Append { .. }, Outcome::Count(_))
    )
}

/// Asks the primary itself, since a replica may lack what that has inherited.
async fn current_version(
    waiter: &OutageWait<'_>,
    context: &Context,
    key: &Key,
    home: Option<RegionId>,
) -> Result<Option<Token>, Unavailable> {
    let (host, projection) = (&waiter.route.host, Projection::Summary);
    let router = host.router.get().ok_or(Unavailable::Loading)?;
    let no_primary = || Unavailable::not_acting(home.unwrap_or(router.here), host.world().as_deref());
    let primary = home.map(|home| router.acting(home, key).ok_or_else(no_primary)).transpose()?;
    if let Some(held) = host.shards.get(waiter.shard) {
        router.reconcile_keys(&held, &[key]).await.map_err(|_| no_primary())?;
    }
    let answer = match primary.filter(|primary| *primary != router.here) {
        Some(primary) => Some(router.regions.read(primary, key.clone(), projection, context.deadline).await?),
        None => read(waiter, context, vec![Query::GetSince { key: key.clone(), projection, token: None }]).await?.pop(),
    };
    match answer {
        Some(Answer::Seen { token, .. }) => Ok(token),
        _ => Err(no_primary()),
    }
}

fn read<'a>(
    waiter: &'a OutageWait<'_>,
    context: &'a Context,
    queries: Vec<Query>,
) -> BoxFuture<'a, Result<Vec<Answer>, Unavailable>> {
    let reads = queries.into_iter().map(|query| Read { shard: None, query }).collect();
    Box::pin(async move { waiter.route.read_in_parts(context, reads, true, None, None).await.into_iter().collect() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{key, set};
    use sojourn_core::{Fields, State};

    /// If the core skipped one of these, the bound would be too high, and a failover could apply the next write twice.
    #[test]
    fn writes_that_change_nothing_make_a_version_too() {
        let text = |text: &str| Box::<[u8]>::from(text.as_bytes());
        for op in [
            set(1, 1).op,
            Op::HashSet { fields: Fields::from_pairs([(text("name"), text("value"))]), only_new: false },
            Op::Increment { by: 0 },
            Op::HashIncrement { name: text("name"), by: 0 },
            Op::Append { value: text("") },
        ] {
            let mut state = State::new(RegionId(0), 1);
            let [first, second] = [1_000, 1_001].map(|now| {
                let outcome = state.apply(now, Command::internal(key(1), op.clone()), &mut Vec::new());
                assert!(makes_version(&op, &outcome), "{op:?}: {outcome:?}");
                state.record(&key(1)).expect("written").version.sequence
            });
            assert!(second > first, "{op:?}");
        }
    }
}
