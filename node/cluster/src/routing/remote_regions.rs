//! The requests for sessions that go to other regions.

use crate::{
    backend::{
        Results, Unavailable,
        bulk::{BulkOperation, BulkOutcome},
    },
    rpc::{
        Deadline,
        messages::requests::OpenRequests,
        region_client::{Asked, RegionClient, Responded},
        remote,
    },
};
use futures::future::{BoxFuture, FutureExt, ready};
use sojourn_core::{
    Answer, Command, Key, Outcome, Projection, RegionId,
    key_leases::Intent,
    query::{RevocationPage, RevocationsOf},
};
use std::time::Duration;

/// The other regions of the world, as this one reaches them. By default, calls are answered as by a region that is
/// starting, so that a test implements only what it is about.
pub trait RemoteRegions: Send + Sync + 'static {
    /// Writes at a region, those of one session in order; one result each. Repeating a request is safe.
    fn write(
        &self,
        _home: RegionId,
        commands: Vec<Command>,
        _deadline: Deadline,
    ) -> BoxFuture<'static, Vec<Result<Outcome, Unavailable>>> {
        Box::pin(ready(vec![Err(Unavailable::Loading); commands.len()]))
    }

    /// The same for clients' writes that the primary of an old store's region has to carry out, wherever their sessions are.
    fn write_migrating(
        &self,
        _primary: RegionId,
        commands: Vec<Command>,
        _deadline: Deadline,
    ) -> BoxFuture<'static, Results<Outcome>> {
        Box::pin(ready(vec![Err(Unavailable::Loading); commands.len()]))
    }

    /// Reads a session at a region, if that one orders it.
    fn read(&self, _home: RegionId, _key: Key, _projection: Projection, _deadline: Deadline) -> Asked<Answer> {
        Box::pin(ready(Err(Unavailable::Loading)))
    }

    /// Has the primary of an old store's region answer a client's read, from the store that the migration's phase names.
    fn read_migrating(
        &self,
        _primary: RegionId,
        _key: Key,
        _projection: Projection,
        _deadline: Deadline,
    ) -> Asked<Answer> {
        Box::pin(ready(Err(Unavailable::Loading)))
    }

    /// As [`Self::read`], with a request for a lease.
    fn lease(
        &self,
        _region: RegionId,
        _key: Key,
        _projection: Projection,
        _intent: Intent,
        _deadline: Deadline,
    ) -> Asked<Answer> {
        Box::pin(ready(Err(Unavailable::Loading)))
    }

    /// Has a region give up its lease on a key, or all its leases.
    fn recall(&self, _region: RegionId, _key: Option<Key>) -> Asked<()> {
        Box::pin(ready(Err(Unavailable::Loading)))
    }

    /// Runs an operation on every shard of a region.
    fn run_bulk(&self, _region: RegionId, _operation: BulkOperation) -> Asked<BulkOutcome> {
        Box::pin(ready(Err(Unavailable::Loading)))
    }

    /// The open requests of those `origins` that belong to nodes of another region; empty if the region does not answer.
    fn open_requests(&self, _region: RegionId, _origins: Vec<u64>) -> BoxFuture<'static, Vec<OpenRequests>> {
        Box::pin(ready(Vec::new()))
    }

    /// The revocations that another region knows.
    fn revocations(&self, _region: RegionId, _of: RevocationsOf) -> Asked<Vec<RevocationPage>> {
        Box::pin(ready(Err(Unavailable::Loading)))
    }

    /// The client for calls that do not concern sessions.
    fn client(&self) -> Option<&RegionClient> {
        None
    }

    /// For how long no node of a region has answered a probe. Zero until that is unusual.
    fn unanswered_for(&self, _region: RegionId) -> Duration {
        Duration::ZERO
    }

    /// The usual round trip to the farthest region.
    fn round_trip(&self) -> Duration {
        Duration::ZERO
    }

    /// All other regions.
    fn regions(&self) -> Vec<RegionId>;
}

impl RemoteRegions for RegionClient {
    fn write(
        &self,
        home: RegionId,
        commands: Vec<Command>,
        deadline: Deadline,
    ) -> BoxFuture<'static, Results<Outcome>> {
        send_writes(self, home, false, commands, deadline)
    }

    fn write_migrating(
        &self,
        primary: RegionId,
        commands: Vec<Command>,
        deadline: Deadline,
    ) -> BoxFuture<'static, Results<Outcome>> {
        send_writes(self, primary, self.peers.supports(remote::MIGRATING_WRITE), commands, deadline)
    }

    fn read(&self, home: RegionId, key: Key, projection: Projection, deadline: Deadline) -> Asked<Answer> {
        Box::pin(self.call_by(remote::READ, (home, key.slot()), (key, projection), deadline).map(|read| read?.0))
    }

    fn read_migrating(&self, primary: RegionId, key: Key, projection: Projection, deadline: Deadline) -> Asked<Answer> {
        let call = if self.peers.supports(remote::MIGRATING_READ) { remote::MIGRATING_READ } else { remote::READ };
        Box::pin(self.call_by(call, (primary, key.slot()), (key, projection), deadline).map(|read| read?.0))
    }

    fn lease(
        &self,
        region: RegionId,
        key: Key,
        projection: Projection,
        intent: Intent,
        deadline: Deadline,
    ) -> Asked<Answer> {
        Box::pin(
            self.call_by(remote::LEASE, (region, key.slot()), ((key, projection), intent), deadline)
                .map(|read| read?.0),
        )
    }

    fn recall(&self, region: RegionId, key: Option<Key>) -> Asked<()> {
        let slot = key.as_ref().map(Key::slot).unwrap_or_default();
        Box::pin(self.call_guarded(remote::RECALL, (region, slot), key).map(|done| done?.0.map(drop)))
    }

    fn run_bulk(&self, region: RegionId, operation: BulkOperation) -> Asked<BulkOutcome> {
        Box::pin(self.call(remote::BULK, region, operation).map(|done| done?.0))
    }

    fn open_requests(&self, region: RegionId, origins: Vec<u64>) -> BoxFuture<'static, Vec<OpenRequests>> {
        if self.peers.supports(remote::OPEN_REQUESTS) {
            return Box::pin(self.call(remote::OPEN_REQUESTS, region, origins).map(Result::unwrap_or_default));
        }
        let settled = self.call(remote::SETTLED, region, origins);
        Box::pin(async { settled.await.into_iter().flatten().map(OpenRequests::from_settled).collect() })
    }

    fn revocations(&self, region: RegionId, of: RevocationsOf) -> Asked<Vec<RevocationPage>> {
        Box::pin(self.call(remote::REVOCATIONS, region, of).map(|pages| pages?.0))
    }

    fn client(&self) -> Option<&RegionClient> {
        Some(self)
    }

    fn unanswered_for(&self, region: RegionId) -> Duration {
        self.directory.health.unanswered_for(region)
    }

    fn round_trip(&self) -> Duration {
        self.directory.health.timing().round_trip
    }

    fn regions(&self) -> Vec<RegionId> {
        self.directory.others()
    }
}

fn send_writes(
    client: &RegionClient,
    region: RegionId,
    is_migrating: bool,
    commands: Vec<Command>,
    deadline: Deadline,
) -> BoxFuture<'static, Results<Outcome>> {
    let Some(slot) = commands.first().map(|command| command.key.slot()) else { return Box::pin(ready(Vec::new())) };
    let (call, count) = (if is_migrating { remote::MIGRATING_WRITE } else { remote::WRITE }, commands.len());
    let (written, client) = (client.call_to_write(call, (region, slot), commands, deadline), client.clone());
    Box::pin(written.map(move |written| match written {
        Ok(Responded { response, is_repeat }) if response.len() == count => {
            // Callers take these two errors to mean that nothing of the batch was written.
            let may_be_applied = is_repeat || response.iter().any(|outcome| outcome.0.is_ok());
            let outcomes = response.into_iter().map(|outcome| match outcome.0 {
                Err(Unavailable::DiskFull | Unavailable::Overloaded { .. }) if may_be_applied => {
                    Err(client.away(region))
                }
                outcome => outcome,
            });
            outcomes.collect()
        }
        Ok(_) => vec![Err(Unavailable::Loading); count],
        Err(error) => vec![Err(error); count],
    }))
}
