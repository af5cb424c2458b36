//! Has shards forget the transactions that all other regions have logged: no failover can tear those.

use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::Host,
    shards::geo_acks::RequiredAcks,
};
use sojourn_consensus::shard::WriteBatch;
use sojourn_core::{Command, Key, NamespaceId, Op, ShardId, Slot, SlotSet, Stamp};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

pub(crate) struct TransactionCleanup {
    host: Arc<Host>,
    /// For each shard that this node leads, what it can forget once an index is confirmed.
    pending: BTreeMap<ShardId, (u64, Stamp, BTreeSet<Slot>)>,
}

impl TransactionCleanup {
    pub fn new(host: Arc<Host>) -> Self {
        Self { host, pending: BTreeMap::new() }
    }
}

impl Controller for TransactionCleanup {
    const NAME: &'static str = "transaction_cleanup";

    fn schedule(&self) -> Schedule {
        Schedule::every(Duration::from_secs(1)).delayed()
    }

    async fn step(&mut self) -> StepResult {
        let (here, mut pending) = (self.host.here(), std::mem::take(&mut self.pending));
        let world = self.host.world().filter(|world| world.regions.values().all(|home| !home.is_unsettled(here)));
        let Some(world) = world else { return Ok(Next::Scheduled) };
        let others = BTreeSet::from_iter(world.members().filter(|it| it.id != here && !it.away).map(|it| it.id));
        for (shard, held) in self.host.shards.all().into_iter().filter(|(_, held)| held.leads()) {
            let sessions = held.group.machine();
            if let Some((index, before, mut slots)) = pending.remove(&shard) {
                slots.retain(|slot| sessions.serves(*slot));
                let wanted = RequiredAcks::all_of(others.clone(), slots.clone());
                if !others.is_empty() && !slots.is_empty() && held.geo_acks.confirmed(&wanted) < index {
                    self.pending.insert(shard, (index, before, slots));
                    continue;
                }
                let op = Op::ForgetTransactions { slots: SlotSet::of_slots(slots), before };
                held.log(WriteBatch::new(&[Command::internal(Key::new(NamespaceId(0), b"forget")?, op)])).await?;
            }
            let next = sessions
                .audit(|state| (sessions.applied().unwrap_or(0), state.last_stamp(), state.transaction_slots()));
            self.pending.extend((!next.2.is_empty()).then_some((shard, next)));
        }
        Ok(Next::Scheduled)
    }
}
