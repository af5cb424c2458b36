//! Takes a client's request through a failover: see [`FailoverWait`](crate::backend::failover_wait::FailoverWait).
//!
//! It waits at the client's node, which knows of all its attempts and makes none after it has reported an error.

mod in_doubt;
mod outages;
mod overtaken;
mod waiter;

pub(super) use outages::WaitingRoom;

use super::ShardRouter;
use crate::{
    backend::{Unavailable, only},
    pipeline::Pipeline,
    routing::{ForwardScope, writes::HAS_RUN},
    rpc::request_age::RequestAge,
};
use in_doubt::Baseline;
use sojourn_core::{Answer, Command, Op, Outcome, Projection, Query, ShardId};
use std::borrow::Cow;
use waiter::Waiter;

impl ShardRouter {
    pub(super) async fn read_through_failover(
        &self,
        shard: ShardId,
        queries: &[Query],
    ) -> Result<Vec<Answer>, Unavailable> {
        let needs_primary = |query: &&Query| matches!(query, Query::Get { .. } | Query::GetSince { .. });
        let keys = Vec::from_iter(queries.iter().filter(needs_primary).filter_map(Query::key));
        let age = RequestAge::new(&self.host.env);
        match Waiter::new(self, shard, keys, &age).filter(|waiter| !waiter.keys.is_empty()) {
            Some(mut waiter) => {
                let answers = waiter.retry(|| self.read_served(shard, queries)).await?;
                let misses = queries.iter().zip(&answers).filter(|(_, answer)| matches!(answer, Answer::Record(None)));
                misses.filter_map(|(query, _)| query.key()).for_each(|key| waiter.connection.note_missing(key));
                Ok(answers)
            }
            None if queries.iter().any(|query| needs_primary(&query)) => {
                self.through_handover(shard, &age, || self.read_served(shard, queries)).await
            }
            None => self.read_served(shard, queries).await,
        }
    }

    pub(super) async fn write_through_failover(
        &self,
        shard: ShardId,
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, Unavailable> {
        let target = (shard, ForwardScope::World);
        // These have retries of their own.
        let is_compound = |command: &Command| {
            command.op.concerns_no_session() || command.rules.migration_home.is_some() || self.is_apart(command)
        };
        if commands.iter().any(is_compound) {
            return self.write_served(target, commands, age).await.map_err(Unavailable::of_part);
        }
        let Some(mut waiter) = Waiter::new(self, shard, commands.iter().flat_map(Command::keys).collect(), age) else {
            return self.through_handover(shard, age, || self.write_served(target, commands, age)).await;
        };
        waiter.note_writes(commands);
        waiter.until_served().await.map_err(|error| error.of_write(false))?;
        let written = async {
            let mut outcomes = self.write_until_answered(&mut waiter, commands, age).await?;
            for (command, outcome) in commands.iter().zip(&mut outcomes) {
                if matches!(command.op, Op::Run { .. }) && *outcome == HAS_RUN {
                    let recalled = Box::pin(waiter.retry(|| self.recall_program(command))).await;
                    *outcome = recalled.map_err(Unavailable::after_attempt)?;
                }
            }
            Ok::<_, Unavailable>(outcomes)
        };
        written.await.map_err(|error| error.of_write(true))
    }

    /// Lets a request that does not wait for outages, as one over gRPC, wait for a planned failover or a failback.
    async fn through_handover<T, F: Future<Output = Result<T, Unavailable>>>(
        &self,
        shard: ShardId,
        age: &RequestAge,
        attempt: impl Fn() -> F,
    ) -> Result<T, Unavailable> {
        let mut waiter = None;
        loop {
            let error = match attempt().await {
                Err(error) if error.may_be_partition() => error,
                result => return result,
            };
            waiter = waiter.or_else(|| Waiter::of_handover(self, shard, age));
            let Some(waiter) = &mut waiter else { return Err(error) };
            Box::pin(waiter.recover_in_handover(error)).await?;
        }
    }

    /// The reply of a program that has run at an earlier primary. The shard answers another run with it.
    async fn recall_program(&self, program: &Command) -> Result<Outcome, Unavailable> {
        let pipeline = self.codec.upgrade().map(Pipeline::new).ok_or(Unavailable::Loading)?;
        only(pipeline.run_programs(self.host.here(), vec![program.clone()]).await)
    }

    async fn write_until_answered(
        &self,
        waiter: &mut Waiter<'_>,
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, Unavailable> {
        let (shard, target) = (waiter.shard, (waiter.shard, ForwardScope::World));
        let has_receipts = self.host.router.get().is_some_and(|router| router.has_receipts());
        if !has_receipts && !waiter.has_replica() && waiter.may_meet_outage() {
            let probes = Vec::from_iter(
                waiter.keys.iter().map(|&key| Query::Get { key: key.clone(), projection: Projection::Summary }),
            );
            Box::pin(waiter.retry(|| self.read_served(shard, &probes))).await?;
        }
        let (mut baseline, mut outcomes, mut unconfirmed) =
            ((!has_receipts).then(|| Baseline::new(waiter)), Vec::new(), None);
        let (mut sent, mut is_repeated) = (Cow::Borrowed(commands), false);
        loop {
            if waiter.has_waited() {
                self.mark_delayed(sent.to_mut());
            }
            let error = match waiter.attempt(self.write_served(target, &sent[outcomes.len()..], age)).await {
                Ok(written) => {
                    outcomes.extend(written);
                    break;
                }
                Err(error) => error,
            };
            let rest = &sent[outcomes.len()..];
            // This error says that the write was applied, which later ones must not hide.
            if matches!(error, Unavailable::NotCopied { .. }) {
                unconfirmed = Some(error.clone());
            }
            let resolved = Box::pin(until_resolved(waiter, &mut baseline, rest, error)).await;
            let resolved = resolved.map_err(|error| if is_repeated { error.after_attempt() } else { error });
            outcomes.extend(resolved.map_err(|error| unconfirmed.take().unwrap_or(error))?);
            is_repeated = true;
            if outcomes.len() == commands.len() {
                break;
            }
        }
        if let Some(Command { key, .. }) = commands.last()
            && let Some(version) = baseline.and_then(|it| it.version_after(waiter, key, commands.iter().zip(&outcomes)))
        {
            waiter.connection.note_written(key, version);
        }
        Ok(outcomes)
    }
}

/// Waits until it is known what became of writes that have failed with `error`, or returns that error. See [`Baseline::resolve`].
async fn until_resolved(
    waiter: &mut Waiter<'_>,
    baseline: &mut Option<Baseline>,
    commands: &[Command],
    error: Unavailable,
) -> Result<Vec<Outcome>, Unavailable> {
    loop {
        waiter.recover_from(error.clone()).await?;
        let Some(baseline) = baseline else { return Ok(Vec::new()) };
        if let Ok(applied) = waiter.attempt(baseline.resolve(waiter, commands)).await {
            return applied.ok_or(error);
        }
    }
}
