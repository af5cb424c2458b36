//! What a [part](super::part) does between its attempts: it waits for a leader, for a slot that moves, or for an outage to end.

use super::{ShardRouter, leader_cache::KnownLeader, leader_wait::LeaderWait, outage_wait::OutageWait, part::Part};
use crate::{
    backend::{REQUEST_TIMEOUT, RETRY_AFTER_MS, Unavailable, Underlying, caller::Delay},
    pipeline::context::Context,
    routing::Deadline,
};
use sojourn_consensus::shard::WriteError;
use sojourn_core::ShardId;
use sojourn_storage::env::millis;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause before a request is repeated because no shard served its slot. A slot is frozen for a few such pauses.
const MOVE_PAUSE: Duration = Duration::from_millis(5);

/// Later pauses are this fraction of the time waited so far, because each attempt of a write costs a log entry.
const MOVE_BACKOFF_DIVISOR: u32 = 8;

/// Why an attempt has no answer.
pub(super) enum Failure {
    /// The leader's own reason, or that there is none.
    Leader(WriteError),
    /// Something that no other leader would change.
    Other(Unavailable),
}

/// What a part inherits from the one before it.
#[derive(Clone, Default)]
pub(super) struct History {
    /// Whether an earlier attempt may have been applied.
    pub may_be_applied: bool,
    /// Whether its saves have named their sessions since it began to wait.
    pub is_named: bool,
    /// The attempt that it has shared with other requests, if that has failed.
    pub shared_attempt: Option<LeaderWait>,
    /// When a shard first said that its slot has moved, and how often that was since.
    moves: Option<(Instant, u32)>,
}

impl History {
    pub fn after_move(&self) -> Self {
        let (since, count) = self.moves.unwrap_or((Instant::now(), 0));
        Self { moves: Some((since, count + 1)), ..self.clone() }
    }

    /// Pauses for a slot that moves, but not the first time: the shard that was named may serve it already.
    async fn wait_for_slot(&self, shard: ShardId) -> Result<(), Unavailable> {
        let Some((since, 2..)) = self.moves else { return Ok(()) };
        let Some(left) = REQUEST_TIMEOUT.checked_sub(since.elapsed()).filter(|left| !left.is_zero()) else {
            return Err(Unavailable::NoLeader { shard: shard.0, retry_after_ms: millis(MOVE_PAUSE) });
        };
        sleep(MOVE_PAUSE.max(since.elapsed() / MOVE_BACKOFF_DIVISOR).min(left)).await;
        Ok(())
    }
}

/// See the module's documentation.
pub(super) struct Retry<'a> {
    route: &'a ShardRouter,
    shard: ShardId,
    pub leader: LeaderWait,
    /// `None` if the part fails in an outage.
    pub outage: Option<OutageWait<'a>>,
    /// Whether it has had to wait for a leader.
    pub has_failed: bool,
    /// An error that says that the write was applied, which later ones must not hide.
    unconfirmed: Option<Unavailable>,
}

impl<'a> Retry<'a> {
    pub fn new<R>(route: &'a ShardRouter, part: &mut Part<R>, outage: Option<OutageWait<'a>>) -> Self {
        let shared = part.history.shared_attempt.take();
        let has_failed = shared.is_some();
        if has_failed {
            part.context.note_waiting(Delay::Queue);
        }
        let mut leader = shared.unwrap_or_else(|| LeaderWait::new(route, part.shard));
        leader.is_in_doubt |= part.history.may_be_applied;
        Self { route, shard: part.shard, leader, outage, has_failed, unconfirmed: None }
    }

    /// Waits for what is known to stand in the way of a first attempt.
    pub async fn begin<R>(&mut self, part: &mut Part<R>) -> Result<(), Unavailable> {
        let error = match part.history.wait_for_slot(self.shard).await {
            Ok(()) => self.outage.as_ref().and_then(OutageWait::known_error),
            Err(error) => {
                part.history.moves = None;
                Some(error)
            }
        };
        match error {
            Some(error) => Box::pin(self.wait_for_outage(part, error)).await,
            None => Ok(()),
        }
    }

    /// Makes one attempt at the leader, unless an outage makes it useless to wait for its end.
    pub async fn attempt<T, F: Future<Output = Result<T, WriteError>>>(
        &mut self,
        context: &mut Context,
        written_bytes: Option<usize>,
        once: impl FnOnce(KnownLeader, Deadline) -> F,
    ) -> Result<T, Failure> {
        let attempt = self.leader.attempt(self.route, context.deadline, written_bytes, once);
        let attempt = async { attempt.await.map_err(Failure::Leader) };
        let answer = match &mut self.outage {
            Some(outage) => outage.watch(context, attempt).await,
            None => attempt.await,
        };
        if self.leader.was_held {
            context.note_waiting(Delay::Queue);
        }
        answer
    }

    /// Waits for the next leader. Returns the error if that would not help.
    pub async fn wait_for_leader(&mut self, context: &mut Context, failure: Failure) -> Result<(), Unavailable> {
        let error = match failure {
            Failure::Leader(error) => error,
            Failure::Other(error) => return Err(error),
        };
        let paused = self.leader.pause(self.route, context.deadline, error);
        let paused = async { paused.await.map_err(Failure::Other) };
        let paused = match &mut self.outage {
            Some(outage) => outage.watch(context, paused).await,
            None => paused.await,
        };
        if let Err(Failure::Other(error)) = paused {
            return Err(error);
        }
        if self.leader.was_sent || self.route.lead(self.shard).is_none() {
            self.has_failed = true;
            context.note_waiting(Delay::Queue);
        }
        Ok(())
    }

    /// Waits until the outage that has caused `error` may have ended. Returns the error if the part does not wait for it.
    pub async fn wait_for_outage<R>(&mut self, part: &mut Part<R>, error: Unavailable) -> Result<(), Unavailable> {
        part.history.may_be_applied |= self.leader.is_in_doubt;
        if matches!(error, Unavailable::NotCopied { .. }) {
            self.unconfirmed = Some(error.clone());
        }
        match &mut self.outage {
            Some(outage) => outage.wait(&mut part.context, error).await?,
            None => return Err(error),
        }
        self.restart(&mut part.history);
        Ok(())
    }

    /// Counts the leader's silence, and the time of the next attempts, from now.
    pub fn restart(&mut self, history: &mut History) {
        history.may_be_applied |= self.leader.is_in_doubt;
        self.outage.iter_mut().for_each(OutageWait::restart);
        self.leader = LeaderWait::new(self.route, self.shard);
    }

    /// What the caller of writes is told when they have failed with `error`. Only Redis clients repeat a write without its request
    /// id, so only they need to know whether it may have been applied.
    pub fn error_of_writes<R>(&mut self, part: &Part<R>, error: Unavailable) -> Unavailable {
        let may_be_applied = part.history.may_be_applied || self.leader.is_in_doubt;
        let is_redis = part.context.caller.is_some() && self.route.host.router.get().is_some();
        match self.unconfirmed.take().unwrap_or(error) {
            Unavailable::POSTPONED => Unavailable::POSTPONED,
            // These would say that nothing was written.
            error @ (Unavailable::DiskFull
            | Unavailable::Overloaded { .. }
            | Unavailable::Loading
            | Unavailable::InUse { .. })
                if may_be_applied && is_redis =>
            {
                Unavailable::WriteFailed { cause: Underlying(Box::new(error)), may_be_applied }
            }
            Unavailable::DiskFull | Unavailable::Overloaded { .. } if may_be_applied => {
                Unavailable::NoLeader { shard: self.shard.0, retry_after_ms: RETRY_AFTER_MS }
            }
            error if is_redis && self.outage.is_some() => error.of_write(may_be_applied),
            error => error.of_part(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slot_that_stays_frozen_is_asked_for_less_and_less_often() {
        let (mut history, began, mut tries) = (History::default(), Instant::now(), 0);
        while history.wait_for_slot(ShardId(0)).await.is_ok() {
            (history, tries) = (history.after_move(), tries + 1);
        }
        assert!((20..60).contains(&tries), "{tries} attempts");
        assert!(began.elapsed() <= REQUEST_TIMEOUT + MOVE_PAUSE);
    }
}
