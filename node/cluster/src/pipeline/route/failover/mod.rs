//! Takes a client's request through a failover: see [`FailoverWait`](crate::backend::failover_wait::FailoverWait).
//!
//! It waits at the client's node, which knows of all its attempts and makes none after it has reported an error.

mod in_doubt;
mod outages;
mod waiter;

pub(super) use outages::Outages;

use super::ShardRouter;
use crate::{backend::Unavailable, routing::ForwardScope, rpc::request_age::RequestAge};
use in_doubt::Baseline;
use sojourn_core::{Answer, Command, Outcome, Projection, Query, ShardId};
use waiter::Waiter;

impl ShardRouter {
    pub(super) async fn read_through_failover(
        &self,
        shard: ShardId,
        queries: &[Query],
    ) -> Result<Vec<Answer>, Unavailable> {
        let needs_primary = |query: &&Query| matches!(query, Query::Get { .. } | Query::GetSince { .. });
        let keys = Vec::from_iter(queries.iter().filter(needs_primary).filter_map(Query::key));
        match Waiter::new(self, shard, keys).filter(|waiter| !waiter.keys.is_empty()) {
            Some(mut waiter) => waiter.retry(|| self.read_served(shard, queries)).await,
            None => self.read_served(shard, queries).await,
        }
    }

    pub(super) async fn write_through_failover(
        &self,
        shard: ShardId,
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, Unavailable> {
        let write = || self.write_served((shard, ForwardScope::World), commands, age);
        // These have retries of their own.
        let is_compound = |command: &Command| {
            command.op.concerns_no_session() || command.rules.migration_home.is_some() || self.is_apart(command)
        };
        let waiter = Waiter::new(self, shard, commands.iter().flat_map(Command::keys).collect());
        let Some(mut waiter) = waiter.filter(|_| !commands.iter().any(is_compound)) else { return write().await };
        // A write that has not been sent is never in doubt.
        waiter.until_served().await?;
        if !waiter.has_replica() && waiter.any_outage().is_some() {
            let probes = Vec::from_iter(
                waiter.keys.iter().map(|&key| Query::Get { key: key.clone(), projection: Projection::Summary }),
            );
            Box::pin(waiter.retry(|| self.read_served(shard, &probes))).await?;
        }
        let mut baseline = Baseline::new(&waiter);
        let outcomes = loop {
            match waiter.attempt(write()).await {
                Ok(outcomes) => break outcomes,
                Err(error) => Box::pin(until_repeatable(&mut waiter, &mut baseline, error)).await?,
            }
        };
        if let Some(Command { key, .. }) = commands.last()
            && let Some(version) = baseline.version_after(&waiter, key, commands.iter().zip(&outcomes))
        {
            waiter.connection.note_written(key, version);
        }
        Ok(outcomes)
    }
}

/// Waits until a write that has failed with `error` can safely be sent again, or returns that error.
async fn until_repeatable(
    waiter: &mut Waiter<'_>,
    baseline: &mut Baseline,
    error: Unavailable,
) -> Result<(), Unavailable> {
    loop {
        waiter.recover_from(error.clone()).await?;
        if let Ok(is_allowed) = waiter.attempt(baseline.allows_retry(waiter)).await {
            return if is_allowed { Ok(()) } else { Err(error) };
        }
    }
}
