//! The second phase of moving sessions to other home regions: the shard's leader announces frozen sessions, waits for the
//! witnesses, and commits the moves. See `session_move` in `sojourn_core::state` for why that is safe.
//!
//! Frozen sessions are part of the shard's state. So the next leader, the next shard of their slot and the next primary
//! of their home region all do the same, whoever froze them.

use super::SessionRouter;
use crate::shards::{Shard, geo_acks::RequiredAcks};
use futures::future::join_all;
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{
    Bug, Command, Key, Life, Op, Record, RegionId, State, request_routing::MoveQuorum, state::PendingMove,
};
use sojourn_storage::env::spawn;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
};

/// How many moves one log entry announces.
const BATCH_SESSIONS_MAX: usize = 128;

/// An entry announces no more moves after this many bytes of fields, which are sent to other regions with it.
const BATCH_BYTES_MAX: u64 = 1 << 20;

/// The format since which a move has two phases.
const TWO_PHASES_SINCE: u8 = 12;

type Moves = Vec<(Key, PendingMove)>;

impl SessionRouter {
    /// Starts to commit the pending moves of a shard that this node leads, unless that is in progress.
    pub(crate) fn start_move_commits(self: &Arc<Self>, held: &Arc<Shard>) {
        let is_idle = held.group.machine().audit(|state| state.pending_moves().next().is_none());
        if is_idle || held.is_committing_moves.swap(true, Ordering::Relaxed) {
            return;
        }
        let (router, held) = (self.clone(), held.clone());
        drop(spawn(async move {
            if let Err(error) = router.commit_moves(&held).await {
                tracing::debug!(reason = %error, "cannot commit session moves; will retry");
            }
            held.is_committing_moves.store(false, Ordering::Relaxed);
        }));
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

    /// Commits moves until none is left that can be committed now.
    async fn commit_moves(&self, held: &Shard) -> Result<(), WriteError> {
        while held.leads() {
            let (rule, batches) =
                held.group.machine().audit(|state| (state.residency().version, self.next_batches(held, state)));
            if batches.is_empty() {
                break;
            }
            // A destination that has just failed must not hold up the moves to the others.
            let commits = batches.into_iter().map(|(quorum, moves)| self.commit_batch(held, rule, quorum, moves));
            join_all(commits).await.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    async fn commit_batch(&self, held: &Shard, rule: u64, quorum: MoveQuorum, moves: Moves) -> Result<(), WriteError> {
        let _sent_at_once = held.geo_acks.begin();
        let announced = log(held, &moves, |pending| Op::AnnounceMove { pending }).await?;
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
        // The destination knows nothing of the leases that this shard has granted.
        let keys = Vec::from_iter(moves.iter().map(|(key, _)| key));
        self.recall_outdated(held, &keys, None).await?;
        log(held, &moves, |pending| Op::CommitMove { pending }).await.map(drop)
    }

    /// A region that cannot receive still keeps its streams open.
    fn absent_witness(&self, held: &Shard, key: &Key, witnesses: &MoveQuorum) -> Option<RegionId> {
        witnesses.lacking(|region| {
            held.geo_acks.is_followed(region, key.slot()) && self.regions.unanswered_for(region).is_zero()
        })
    }

    /// The next moves for which enough witnesses follow the shard, by their witnesses.
    fn next_batches(&self, held: &Shard, state: &State) -> BTreeMap<MoveQuorum, Moves> {
        let ready = state.pending_moves().filter_map(|(key, pending)| {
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
