//! Takes a client's request through a failover: see [`FailoverWait`](crate::backend::failover_wait::FailoverWait).
//!
//! It waits at the client's node, which knows of all its attempts and makes none after it has reported an error.

mod in_doubt;
mod outages;
mod overtaken;
mod waiter;

pub(super) use outages::WaitingRoom;

use super::ShardRouter;
use crate::{backend::Unavailable, routing::ForwardScope, rpc::request_age::RequestAge};
use in_doubt::Baseline;
use sojourn_core::{Answer, Command, Outcome, Projection, Query, ShardId};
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
        let waiter = Waiter::new(self, shard, commands.iter().flat_map(Command::keys).collect(), age);
        let Some(mut waiter) = waiter.filter(|_| !commands.iter().any(is_compound)) else {
            return self.write_served(target, commands, age).await;
        };
        waiter.is_write = true;
        // A write that has not been sent is never in doubt.
        waiter.until_served().await?;
        if !waiter.has_replica() && waiter.may_meet_outage() {
            let probes = Vec::from_iter(
                waiter.keys.iter().map(|&key| Query::Get { key: key.clone(), projection: Projection::Summary }),
            );
            Box::pin(waiter.retry(|| self.read_served(shard, &probes))).await?;
        }
        let (mut baseline, mut outcomes, mut unconfirmed) = (Baseline::new(&waiter), Vec::new(), None);
        let mut sent = Cow::Borrowed(commands);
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
            let resolved = Box::pin(until_resolved(&mut waiter, &mut baseline, rest, error)).await;
            outcomes.extend(resolved.map_err(|error| unconfirmed.take().unwrap_or(error))?);
            if outcomes.len() == commands.len() {
                break;
            }
        }
        if let Some(Command { key, .. }) = commands.last()
            && let Some(version) = baseline.version_after(&waiter, key, commands.iter().zip(&outcomes))
        {
            waiter.connection.note_written(key, version);
        }
        Ok(outcomes)
    }
}

/// Waits until it is known what became of writes that have failed with `error`, or returns that error. See [`Baseline::resolve`].
async fn until_resolved(
    waiter: &mut Waiter<'_>,
    baseline: &mut Baseline,
    commands: &[Command],
    error: Unavailable,
) -> Result<Vec<Outcome>, Unavailable> {
    loop {
        waiter.recover_from(error.clone()).await?;
        if let Ok(applied) = waiter.attempt(baseline.resolve(waiter, commands)).await {
            return applied.ok_or(error);
        }
    }
}
