//! The second phase of moving sessions to other home regions: the shard's leader announces frozen sessions, waits for the
//! witnesses, and commits the moves. See `session_move` in `sojourn_core::state` for why that is safe.
//!
//! Frozen sessions are part of the shard's state. So the next leader, the next shard of their slot and the next primary
//! of their home region all do the same, whoever froze them.

use super::SessionRouter;
use crate::shards::{Shard, geo_acks::RequiredAcks};
use futures::stream::{FuturesUnordered, StreamExt};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{
    Bug, Command, Key, Life, Op, Record, RegionId, State, request_routing::MoveQuorum, state::PendingMove,
};
use sojourn_storage::env::spawn;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How many moves one log entry announces.
const BATCH_SESSIONS_MAX: usize = 128;

/// An entry announces no more moves after this many bytes of fields, which are sent to other regions with it.
const BATCH_BYTES_MAX: u64 = 1 << 20;

/// The format since which a move has two phases.
const TWO_PHASES_SINCE: u8 = 12;

type Moves = Vec<(Key, PendingMove)>;

impl SessionRouter {
    /// Starts to commit the pending moves of a shard that this node leads, except those for which that is in progress.
    pub(crate) fn start_move_commits(self: &Arc<Self>, held: &Arc<Shard>) {
        let mut committing = held.committing_moves.lock();
        if committing.len() >= BATCH_SESSIONS_MAX || !held.leads() {
            return;
        }
        let (rule, batches) = held
            .group
            .machine()
            .audit(|state| (state.residency().version, self.next_batches(held, state, &committing)));
        // Each has its own task: a region that has just failed must not hold up the moves that do not need it.
        for (quorum, moves) in batches {
            committing.extend(moves.iter().map(|(key, _)| key.clone()));
            let (router, held) = (self.clone(), held.clone());
            drop(spawn(async move {
                let committed = router.commit_batch(&held, rule, quorum, &moves).await;
                for (key, _) in &moves {
                    held.committing_moves.lock().remove(key);
                }
                match committed {
                    Ok(()) => router.start_move_commits(&held),
                    Err(error) => tracing::debug!(reason = %error, "cannot commit session moves; will retry"),
                }
            }));
        }
    }

    /// Checks that the move of a session could be committed now. Otherwise it must not begin, because nobody would serve
    /// the session until the missing region is back or has been failed over.
    ///
    /// # Errors
    /// Too few witnesses follow the shard, or a change of residency is in progress.
    pub(crate) fn check_witnesses(&self, held: &Shard, key: &Key, to: RegionId) -> Result<(), WriteError> {
        let is_served = |record: &Arc<Record>| record.life == Life::Live && held.group.machine().acts_for(record.home);
        let record = held.group.machine().record(key).filter(is_served);
        let Some(record) = record.filter(|_| self.written.now() >= TWO_PHASES_SINCE) else { return Ok(()) };
        let witnesses = held
            .group
            .machine()
            .audit(|state| self.witnesses(state, key, (record.home, to)))
            .ok_or(WriteError::NotActing(record.home))?;
        self.absent_witness(held, key, &witnesses).map_or(Ok(()), |region| Err(WriteError::HomeAway(region)))
    }

    async fn commit_batch(&self, held: &Shard, rule: u64, quorum: MoveQuorum, moves: &Moves) -> Result<(), WriteError> {
        let _sent_at_once = held.geo_acks.begin();
        let announced = log(held, moves, |pending| Op::AnnounceMove { pending }).await?;
        if !self.plants.has(Bug::MovesWithoutWitnesses) {
            let slots = BTreeSet::from_iter(moves.iter().map(|(key, _)| key.slot()));
            let MoveQuorum { witnesses, count, destination } = quorum;
            held.geo_acks
                .wait(RequiredAcks::all_of(destination.into_iter().collect(), slots.clone()), announced)
                .await?;
            held.geo_acks.wait(RequiredAcks::some_of(count, witnesses, slots), announced).await?;
        }
        // Under another rule of residency, a witness confirms an announcement that it was not sent.
        if held.group.machine().residency().version != rule {
            return Ok(());
        }
        // The destination knows nothing of the leases that this shard has granted. Each key waits for its own only.
        let recalls = FuturesUnordered::new();
        for (key, pending) in moves {
            recalls
                .push(async move { self.recall_outdated(held, &[key], None).await.map(|_| (key.clone(), *pending)) });
        }
        let mut recalls = recalls.ready_chunks(BATCH_SESSIONS_MAX);
        while let Some(recalled) = recalls.next().await {
            let recalled: Moves = recalled.into_iter().collect::<Result<_, _>>()?;
            log(held, &recalled, |pending| Op::CommitMove { pending }).await?;
        }
        Ok(())
    }

    /// A region that cannot receive still keeps its streams open.
    fn absent_witness(&self, held: &Shard, key: &Key, witnesses: &MoveQuorum) -> Option<RegionId> {
        witnesses.lacking(|region| {
            held.geo_acks.is_followed(region, key.slot()) && self.regions.unanswered_for(region).is_zero()
        })
    }

    /// The next moves for which enough witnesses follow the shard, by their witnesses.
    fn next_batches(&self, held: &Shard, state: &State, committing: &BTreeSet<Key>) -> BTreeMap<MoveQuorum, Moves> {
        let ready = state.pending_moves().filter(|(key, _)| !committing.contains(*key)).filter_map(|(key, pending)| {
            let witnesses = self.witnesses(state, key, (pending.home, state.record(key)?.next_home()))?;
            self.absent_witness(held, key, &witnesses).is_none().then_some((witnesses, key, pending))
        });
        let (mut batches, mut bytes) = (BTreeMap::<_, Moves>::new(), 0);
        for (witnesses, key, pending) in ready.take(BATCH_SESSIONS_MAX) {
            batches.entry(witnesses).or_default().push((key.clone(), pending));
            bytes += state.record(key).map_or(0, |record| record.body_bytes());
            if bytes >= BATCH_BYTES_MAX {
                break;
            }
        }
        batches
    }

    /// `None` if this node has no control state yet, or while a change of residency is in progress.
    fn witnesses(&self, state: &State, key: &Key, (home, to): (RegionId, RegionId)) -> Option<MoveQuorum> {
        let world = self.world.borrow();
        let world = world.as_ref().filter(|world| world.residency.version == state.residency().version)?;
        let witnesses = || MoveQuorum::new(world, self.here, (home, to), key.namespace());
        world.move_blocker(home, key.namespace()).is_none().then(witnesses)
    }
}

/// Logs one operation for each move in one entry, and returns its index.
async fn log(held: &Shard, moves: &Moves, op: impl Fn(PendingMove) -> Op) -> Result<u64, WriteError> {
    let commands: Vec<_> = moves.iter().map(|(key, pending)| Command::internal(key.clone(), op(*pending))).collect();
    let (index, _) = held.proposer.enqueue_at(WriteBatch::new(&commands)).await?;
    index.ok_or(WriteError::NotLeader)
}
