//! One attempt at the leader of a shard, and whether another one is worth it.
//!
//! A leader that is busy is waited for. The request gives up when no leader has answered anything for [`REQUEST_TIMEOUT`], neither this
//! request nor an earlier one, when attempts that timed out have taken as long, or when its deadline has passed.

use super::{ShardRouter, backpressure::ShardBackpressure, leader_cache::KnownLeader};
use crate::{
    backend::{REQUEST_TIMEOUT, RETRY_AFTER_MS, RETRY_PAUSE, Unavailable},
    rpc::{Deadline, time_to_write},
};
use sojourn_consensus::{
    shard::WriteError,
    trace::{Reason, waiting},
};
use sojourn_core::{NodeId, ShardId, late_saves::WAIT_MIN, timing::CALL};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// How often a request that waits checks whether another leader has been elected.
pub(super) const LEADER_CHECK_EVERY: Duration = Duration::from_millis(100);

/// The attempts of a request since it last had to wait for something other than a leader.
#[derive(Clone)]
pub(super) struct LeaderWait {
    shard: ShardId,
    pace: Arc<ShardBackpressure>,
    began: Instant,
    /// The number of the latest attempt among all of this node.
    number: u64,
    /// Each attempt queues behind newer requests, whose answers would extend the wait for ever.
    spent: Duration,
    /// Whether an attempt has reached a leader.
    pub was_sent: bool,
    /// Whether one may still be applied.
    pub is_in_doubt: bool,
    /// Whether the link to the leader has held one. What its connection has sent behind it has then waited too.
    pub was_held: bool,
}

impl LeaderWait {
    pub fn new(route: &ShardRouter, shard: ShardId) -> Self {
        let (pace, began) = (route.backpressure.of(shard), Instant::now());
        Self {
            shard,
            pace,
            began,
            number: 0,
            spent: Duration::ZERO,
            was_sent: false,
            is_in_doubt: false,
            was_held: false,
        }
    }

    /// Calls `once` at once if a leader is known, and looks for one otherwise. Only a write has `written_bytes`.
    pub async fn attempt<T, F: Future<Output = Result<T, WriteError>>>(
        &mut self,
        route: &ShardRouter,
        deadline: Deadline,
        written_bytes: Option<usize>,
        once: impl FnOnce(KnownLeader, Deadline) -> F,
    ) -> Result<T, WriteError> {
        self.number = self.pace.ask();
        if written_bytes.is_some() && !deadline.allows_write(&route.host.env) {
            self.spent = Duration::MAX;
        }
        if self.spent >= route.scale(REQUEST_TIMEOUT) {
            return Err(WriteError::NotLeader);
        }
        let Some(lead) = route.lead(self.shard) else {
            waiting(Reason::Leader, route.find_leader(self.shard)).await;
            return Err(WriteError::NotLeader);
        };
        // The caller may drop this future.
        let was_in_doubt = std::mem::replace(&mut self.is_in_doubt, true);
        self.was_sent = true;
        let (grace, mut was_held) = (time_to_write(written_bytes.unwrap_or(0)), false);
        let tried = tokio::select! {
            biased;
            tried = once(lead, deadline.next_attempt()) => tried,
            waited = self.until_silent(route, lead, deadline, grace, &mut was_held) => {
                route.leaders.refute(self.shard, lead);
                self.spent += waited;
                Err(WriteError::NotLeader)
            }
        };
        self.was_held |= was_held;
        if tried.is_ok() {
            self.pace.answered(self.number);
        }
        if matches!(
            tried,
            Ok(_) | Err(WriteError::NoRoom | WriteError::Overloaded | WriteError::NotYet | WriteError::Postponed)
        ) {
            self.is_in_doubt = was_in_doubt;
        }
        tried
    }

    /// Completes when the leader has been silent for too long, or was replaced. Returns the time that counts as spent.
    async fn until_silent(
        &self,
        route: &ShardRouter,
        lead: KnownLeader,
        deadline: Deadline,
        grace: Duration,
        was_held: &mut bool,
    ) -> Duration {
        let (sent, is_local, used) =
            (Instant::now(), lead.node == route.host.options.node, self.silence().max(self.spent));
        let attempt_max = if is_local { REQUEST_TIMEOUT } else { CALL };
        let limit = || route.scale(REQUEST_TIMEOUT).saturating_sub(used).min(route.scale(attempt_max));
        // Most requests end before this, and need one timer only.
        sleep(LEADER_CHECK_EVERY.min(REQUEST_TIMEOUT.saturating_sub(used))).await;
        while Box::pin(timeout(LEADER_CHECK_EVERY, self.pace.until_silent(self.number, sent, limit() + grace)))
            .await
            .is_err()
        {
            let unanswered_since = route.host.peers.rpc.link(lead.node).and_then(|link| link.unanswered_since);
            let is_held = unanswered_since.is_some_and(|since| since.elapsed() >= WAIT_MIN);
            *was_held |= is_held;
            let is_replaced = |now: KnownLeader| now.term > lead.term && now.node != lead.node;
            if !is_local && Box::pin(route.watch_election(self.shard, is_held)).await.is_some_and(is_replaced) {
                return sent.elapsed().min(limit());
            }
        }
        // The leader may be holding the request back.
        if route.host.router.get().is_some_and(|router| router.is_failing_back()) {
            sleep(self.left(route, deadline)).await;
        }
        sent.elapsed().min(limit())
    }

    /// Pauses before the next attempt, or returns why this leader cannot serve the request.
    pub async fn pause(&self, route: &ShardRouter, deadline: Deadline, error: WriteError) -> Result<(), Unavailable> {
        let (world, is_over) =
            (route.host.world(), self.spent >= route.scale(REQUEST_TIMEOUT) || self.left(route, deadline).is_zero());
        let no_leader = Unavailable::NoLeader { shard: self.shard.0, retry_after_ms: RETRY_AFTER_MS };
        let reason = match error {
            WriteError::NotLeader | WriteError::Stopped if !is_over => Reason::Leader,
            WriteError::Overloaded if !is_over => Reason::Room,
            WriteError::NotLeader | WriteError::Stopped => return Err(no_leader),
            // The other errors would say that nothing was written.
            WriteError::NoRoom | WriteError::Overloaded if self.is_in_doubt => return Err(no_leader),
            WriteError::NoRoom => return Err(Unavailable::DiskFull),
            WriteError::Overloaded => {
                return Err(Unavailable::Overloaded { requests_max: route.host.options.proposer.commands_waiting_max });
            }
            WriteError::HomeAway(region) => return Err(Unavailable::home_away(region, world.as_deref())),
            WriteError::NotActing(region) => return Err(Unavailable::not_acting(region, world.as_deref())),
            WriteError::NotCopied { reached } => {
                return Err(Unavailable::NotCopied { reached, retry_after_ms: RETRY_AFTER_MS });
            }
            WriteError::NotYet => return Err(Unavailable::Refused(error.to_string())),
            // The caller routes it again, under the same request ids.
            WriteError::Postponed => return Err(Unavailable::POSTPONED),
        };
        if self.was_sent || route.lead(self.shard).is_none() {
            waiting(reason, sleep(RETRY_PAUSE)).await;
        }
        Ok(())
    }

    pub fn began(&self) -> Instant {
        self.began
    }

    fn silence(&self) -> Duration {
        self.pace.last_answer_at(self.number, self.began).elapsed()
    }

    fn left(&self, route: &ShardRouter, deadline: Deadline) -> Duration {
        route.scale(REQUEST_TIMEOUT).saturating_sub(self.silence()).min(deadline.left(|limit| route.scale(limit)))
    }
}

impl ShardRouter {
    /// Completes when another node is known to lead the shard.
    pub async fn until_replaced(&self, shard: ShardId, leader: NodeId) {
        while self.leader(shard).is_none_or(|now| now == leader) {
            sleep(LEADER_CHECK_EVERY).await;
        }
    }

    /// Tries the leader of one shard until it answers, for components that handle moved slots and outages themselves.
    pub async fn at_leader<T, F: Future<Output = Result<T, WriteError>>>(
        &self,
        shard: ShardId,
        deadline: Deadline,
        written_bytes: Option<usize>,
        once: impl Fn(KnownLeader, Deadline) -> F,
    ) -> Result<T, Unavailable> {
        let mut wait = LeaderWait::new(self, shard);
        loop {
            match wait.attempt(self, deadline, written_bytes, &once).await {
                Ok(answer) => return Ok(answer),
                Err(error) => wait.pause(self, deadline, error).await?,
            }
        }
    }

    /// The leader may be waiting for other regions.
    fn scale(&self, limit: Duration) -> Duration {
        self.host.router.get().map_or(limit, |router| router.scale(limit))
    }
}
