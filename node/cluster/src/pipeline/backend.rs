//! The pipeline as the [`Backend`] of the protocols.

use super::{Pipeline, encode::Known, end_cause, reply::Reply};
use crate::backend::{
    Backend, Early, Few, Hint, Read, Reading, Results, Topology, Unavailable,
    admit::Admission,
    bulk::{BulkOperation, BulkOutcome},
    caller::Caller,
    only,
    pauses::Pauses,
    programs::Interpreter,
    subscribers::Subscribers,
    turn::Turn,
};
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use sojourn_consensus::shard::Notice;
use sojourn_core::{
    Answer, Command, Fields, Key, Kind, Life, NamespaceId, Outcome, RegionId, ShardId, Slot, Stamp,
    admission::Presence,
    control::ControlState,
    lease::Connectivity,
    logins::EndCause,
    policy::Stay,
    query::Line,
    region::{RegionCommand, RegionOutcome, RegionState},
};
use std::sync::{Arc, Weak};
use tokio::sync::broadcast;

impl Backend for Pipeline {
    fn write(&self, commands: Vec<Command>) -> BoxFuture<'static, Results<Outcome>> {
        Box::pin(self.clone().run_writes(commands, None))
    }

    fn write_reporting(&self, commands: Vec<Command>, early: Early<Outcome>) -> BoxFuture<'static, Results<Outcome>> {
        Box::pin(self.clone().run_writes(commands, Some(early)))
    }

    fn read(&self, reads: Vec<Read>) -> BoxFuture<'static, Results<Answer>> {
        Box::pin(self.clone().run_reads(reads.into(), false, None).map(Few::into_vec))
    }

    fn read_reporting(&self, reads: Vec<Read>, early: Early<Answer>) -> BoxFuture<'static, Results<Answer>> {
        Box::pin(self.clone().run_reads(reads.into(), false, Some(early)).map(Few::into_vec))
    }

    fn read_atomically(&self, reads: Vec<Read>) -> BoxFuture<'static, Results<Answer>> {
        Box::pin(self.clone().run_reads(reads.into(), true, None).map(Few::into_vec))
    }

    fn read_in(&self, read: Read, call: &mut Reading) {
        call.set(self.clone().run_reads(Few::from([read]), false, None).map(only));
    }

    fn for_caller(&self, caller: Caller) -> Option<Arc<dyn Backend>> {
        Some(Arc::new(Self { caller: Some(caller), ..self.clone() }))
    }

    fn caller(&self) -> Option<&Caller> {
        self.caller.as_ref()
    }

    fn hint(&self, key: &Key) -> Option<Hint> {
        let host = &self.codec.store.host;
        let held = host.shards.get(host.agreed()?.slots.shard(key.slot()))?;
        held.group.machine().audit(|state| {
            state.record(key).map(|record| Hint { is_local: state.orders(key, &record), is_brief: record.is_brief() })
        })
    }

    fn presence(&self, key: &Key) -> Presence {
        let host = &self.codec.store.host;
        let Some(region) = host.agreed() else { return Presence::Unknown };
        let Some(held) = host.shards.get(region.slots.shard(key.slot())) else { return Presence::Unknown };
        let policy = || region.namespaces.get(&key.namespace()).map(|namespace| &namespace.policy);
        held.group.machine().audit(|state| match state.record(key) {
            Some(record) => Presence::Present { expires: record.life == Life::Live && record.idle_timeout_ms > 0 },
            None if policy().is_some_and(|it| it.stay == Stay::Area || it.moving.migration.is_some()) => {
                Presence::Unknown
            }
            None => Presence::Absent,
        })
    }

    fn end_cause(&self, key: Key) -> BoxFuture<'static, Option<EndCause>> {
        let host = Arc::clone(&self.codec.store.host);
        Box::pin(async move { end_cause::find(&host, &key).await })
    }

    fn set_interpreter(&self, interpreter: Weak<dyn Interpreter>) {
        *self.codec.store.programs.interpreter.lock() = Some(interpreter);
    }

    fn turn(&self, slot: Slot, is_contended: bool) -> BoxFuture<'static, Option<Turn>> {
        self.codec.store.turn(slot, is_contended)
    }

    fn opened(&self, key: &Key, kind: Kind, fields: Fields) -> Result<Fields, Unavailable> {
        match Known::of(&self.codec).forms(key.namespace()) {
            Some(forms) => Ok(forms.opened(key, kind, fields)?),
            None => Ok(fields),
        }
    }

    fn change_region(&self, command: RegionCommand) -> BoxFuture<'static, Result<RegionOutcome, Unavailable>> {
        let codec = self.codec.clone();
        Box::pin(async move {
            let command = codec.with_sealing_key(command).await?;
            codec.store.change_region(command).await
        })
    }

    fn admission(&self) -> &Admission {
        &self.codec.store.admit
    }

    fn is_memory_full(&self) -> bool {
        self.codec.store.is_memory_full()
    }

    fn is_memory_exhausted(&self) -> bool {
        self.codec.store.is_memory_exhausted()
    }

    fn expired_sessions(&self) -> u64 {
        self.codec.store.expired_sessions()
    }

    fn written_format(&self) -> u8 {
        self.codec.store.written_format()
    }

    fn other_regions(&self) -> Vec<RegionId> {
        self.codec.store.other_regions()
    }

    fn run_bulk_at(
        &self,
        region: RegionId,
        operation: BulkOperation,
    ) -> BoxFuture<'static, Result<BulkOutcome, Unavailable>> {
        let Self { codec, observer, .. } = self.clone();
        Box::pin(async move {
            let mut reply = Reply::to_bulk(observer.as_deref(), &operation.op);
            let done = codec.store.run_bulk_at(region, operation).await;
            reply.finish(std::slice::from_ref(&done), |_| false);
            done
        })
    }

    fn user_sessions_at(
        &self,
        region: RegionId,
        namespace: NamespaceId,
        user: &[u8],
    ) -> BoxFuture<'static, Result<Vec<Line>, Unavailable>> {
        self.codec.store.user_sessions_at(region, namespace, user)
    }

    fn log_out_elsewhere(&self, namespace: NamespaceId, user: &[u8]) -> BoxFuture<'static, Result<u64, Unavailable>> {
        self.codec.store.log_out_elsewhere(namespace, user)
    }

    fn world(&self) -> Option<Arc<ControlState>> {
        self.codec.store.world()
    }

    fn pauses(&self) -> Arc<Pauses> {
        self.codec.store.host.pauses.clone()
    }

    fn connectivity(&self) -> Connectivity {
        self.codec.store.host.connectivity()
    }

    fn is_isolated(&self, shard: ShardId) -> BoxFuture<'static, bool> {
        self.codec.store.is_isolated(shard)
    }

    fn silent_within_ms(&self, regions: &[RegionId]) -> Option<u64> {
        self.codec.store.silent_within_ms(regions)
    }

    fn topology(&self) -> Arc<Topology> {
        self.codec.store.topology()
    }

    fn region(&self) -> Arc<RegionState> {
        self.codec.store.region()
    }

    /// Notices say that sessions have changed. Nobody looks at contents in them.
    fn subscribe(&self) -> broadcast::Receiver<Arc<Notice>> {
        self.codec.store.subscribe()
    }

    fn publish(&self, namespace: NamespaceId, channel: Bytes, message: Bytes) {
        self.codec.store.publish(namespace, channel, message);
    }

    fn subscribers(&self) -> Arc<Subscribers> {
        self.codec.store.subscribers()
    }

    fn count_subscribers(&self, namespace: NamespaceId, channels: Vec<Box<[u8]>>) -> BoxFuture<'static, Vec<u64>> {
        self.codec.store.count_subscribers(namespace, channels)
    }

    fn now_ms(&self) -> Stamp {
        self.codec.store.now_ms()
    }

    fn random_u64(&self) -> u64 {
        self.codec.store.random_u64()
    }
}
