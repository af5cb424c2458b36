//! Wraps the region's [`Backend`] to count and time every operation.

use super::operations::{OperationResult, Operations, answered, became, kind_of_op, kind_of_query};
use crate::health::Symptoms;
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_cluster::region::subscribers::Subscribers;
use sojourn_cluster::region::{
    admin::bulk::{BulkOperation, BulkOutcome},
    backend::{Backend, Read, Topology, Unavailable},
    requests::turns::Turn,
};
use sojourn_consensus::shard::Notice;
use sojourn_core::{
    Answer, Command, Fields, Key, Kind, NamespaceId, Outcome, Projection, Refusal, RegionId, Slot, Stamp,
    control::ControlState,
    policy::Stay,
    region::{RegionCommand, RegionOutcome, RegionState},
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::broadcast;

/// A request has failed if its client gives up after this time. Before it, the client has probably gone for reasons of its own.
const GIVEN_UP_AFTER: Duration = Duration::from_millis(500);

/// See [`super::Metrics::measured`].
pub struct Measured {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) operations: Arc<Operations>,
    pub(super) symptoms: Arc<Symptoms>,
}

impl Measured {
    fn begin(&self, kinds: Vec<usize>) -> Waiting {
        Waiting { kinds, began: Instant::now(), operations: self.operations.clone(), symptoms: self.symptoms.clone() }
    }
}

/// Operations that wait for their answers together.
struct Waiting {
    kinds: Vec<usize>,
    began: Instant,
    operations: Arc<Operations>,
    symptoms: Arc<Symptoms>,
}

impl Waiting {
    fn end(&mut self, results: impl Iterator<Item = OperationResult>, why: Option<&Unavailable>) {
        let kinds = std::mem::take(&mut self.kinds);
        if why.is_some() {
            self.symptoms.note_failure(why);
        }
        kinds.first().into_iter().for_each(|kind| self.operations.time(*kind, self.began.elapsed().as_secs_f64()));
        kinds.into_iter().zip(results).for_each(|(kind, result)| self.operations.count(kind, result));
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if !self.kinds.is_empty() && self.began.elapsed() >= GIVEN_UP_AFTER {
            self.symptoms.note_failure(None);
            self.end(std::iter::repeat(OperationResult::Unavailable), None);
        }
    }
}

/// The user of a session; empty if that cannot be said.
async fn user_of(backend: &dyn Backend, key: Key) -> Box<[u8]> {
    let view = backend.read_session(key, Projection::Summary).await.ok().flatten();
    view.and_then(|view| view.owner).map(|owner| owner.user).unwrap_or_default()
}

impl Backend for Measured {
    fn write(&self, commands: Vec<Command>) -> BoxFuture<'static, Vec<Result<Outcome, Unavailable>>> {
        let (kinds, keys): (_, Vec<Key>) =
            commands.iter().map(|command| (kind_of_op(&command.op), command.key.clone())).unzip();
        let (mut waiting, backend) = (self.begin(kinds), self.backend.clone());
        let written = self.backend.write(commands);
        Box::pin(async move {
            let outcomes = written.await;
            waiting.end(outcomes.iter().map(became), outcomes.iter().find_map(|outcome| outcome.as_ref().err()));
            for (key, outcome) in keys.into_iter().zip(&outcomes) {
                if let Ok(Outcome::Refused(Refusal::TooLarge { bytes, largest, .. })) = outcome
                    && waiting.symptoms.wants_refused_save()
                {
                    let namespace = key.namespace();
                    // The session may be at home in another area.
                    if backend.region().namespaces.get(&namespace).is_some_and(|known| known.policy.stay == Stay::Area)
                    {
                        waiting.symptoms.note_refused_save(namespace, &[], *bytes, &[]);
                    } else {
                        waiting.symptoms.note_refused_save(namespace, &user_of(&*backend, key).await, *bytes, largest);
                    }
                }
            }
            outcomes
        })
    }

    fn read(&self, reads: Vec<Read>) -> BoxFuture<'static, Vec<Result<Answer, Unavailable>>> {
        let mut waiting = self.begin(reads.iter().map(|read| kind_of_query(&read.query)).collect());
        let read = self.backend.read(reads);
        Box::pin(async move {
            let answers = read.await;
            waiting.end(answers.iter().map(answered), answers.iter().find_map(|answer| answer.as_ref().err()));
            answers
        })
    }

    fn run_bulk_at(
        &self,
        region: RegionId,
        sweep: BulkOperation,
    ) -> BoxFuture<'static, Result<BulkOutcome, Unavailable>> {
        let mut waiting = self.begin(vec![kind_of_op(&sweep.op)]);
        let run = self.backend.run_bulk_at(region, sweep);
        Box::pin(async move {
            let done = run.await;
            waiting.end(std::iter::once(answered(&done)), done.as_ref().err());
            done
        })
    }

    fn log_out_elsewhere(&self, namespace: NamespaceId, user: &[u8]) -> BoxFuture<'static, Result<u64, Unavailable>> {
        self.backend.log_out_elsewhere(namespace, user)
    }

    fn turn(&self, slot: Slot, is_contended: bool) -> BoxFuture<'static, Option<Turn>> {
        self.backend.turn(slot, is_contended)
    }

    fn opened(&self, key: &Key, kind: Kind, fields: Fields) -> Result<Fields, Unavailable> {
        self.backend.opened(key, kind, fields)
    }

    fn world(&self) -> Option<Arc<ControlState>> {
        self.backend.world()
    }

    fn silent_within_ms(&self, regions: &[RegionId]) -> Option<u64> {
        self.backend.silent_within_ms(regions)
    }

    fn is_memory_full(&self) -> bool {
        self.backend.is_memory_full()
    }

    fn expired_sessions(&self) -> u64 {
        self.backend.expired_sessions()
    }

    fn written_format(&self) -> u8 {
        self.backend.written_format()
    }

    fn other_regions(&self) -> Vec<RegionId> {
        self.backend.other_regions()
    }

    fn change_region(&self, command: RegionCommand) -> BoxFuture<'static, Result<RegionOutcome, Unavailable>> {
        self.backend.change_region(command)
    }

    fn topology(&self) -> Arc<Topology> {
        self.backend.topology()
    }

    fn region(&self) -> Arc<RegionState> {
        self.backend.region()
    }

    fn subscribe(&self) -> broadcast::Receiver<Arc<Notice>> {
        self.backend.subscribe()
    }

    fn publish(&self, namespace: NamespaceId, channel: Bytes, message: Bytes) {
        self.backend.publish(namespace, channel, message);
    }

    fn subscribers(&self) -> Arc<Subscribers> {
        self.backend.subscribers()
    }

    fn count_subscribers(&self, namespace: NamespaceId, channels: Vec<Box<[u8]>>) -> BoxFuture<'static, Vec<u64>> {
        self.backend.count_subscribers(namespace, channels)
    }

    fn now_ms(&self) -> Stamp {
        self.backend.now_ms()
    }

    fn random_u64(&self) -> u64 {
        self.backend.random_u64()
    }
}
