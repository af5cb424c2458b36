//! Decides how long a request waits for the leader of its shard, and when it is sent again.

use super::{ShardRouter, leader_cache::KnownLeader};
use crate::{
    backend::{REQUEST_TIMEOUT, RETRY_AFTER_MS, RETRY_PAUSE, Unavailable},
    rpc::{Deadline, request_age::RequestAge, time_to_write},
};
use sojourn_consensus::{
    shard::WriteError,
    trace::{Reason, waiting},
};
use sojourn_core::{NodeId, ShardId, timing::CALL};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How often a request that waits checks whether another leader has been elected.
const LEADER_CHECK_EVERY: Duration = Duration::from_millis(100);

impl ShardRouter {
    /// Completes when another node is known to lead the shard.
    pub async fn until_replaced(&self, shard: ShardId, leader: NodeId) {
        while self.leader(shard).is_none_or(|now| now == leader) {
            sleep(LEADER_CHECK_EVERY).await;
        }
    }

    /// Tries the shard's leader, whichever node that is, until it answers. Gives up when no leader has answered
    /// anything for [`REQUEST_TIMEOUT`], neither this request nor an earlier one, when attempts that timed out have taken as
    /// long, when the request's deadline has passed, or when a write is too old.
    pub async fn retry_at_leader<T, F>(
        &self,
        shard: ShardId,
        (age, bytes): (Option<&RequestAge>, usize),
        once: impl Fn(KnownLeader) -> F,
    ) -> Result<T, Unavailable>
    where
        F: Future<Output = Result<T, WriteError>>,
    {
        let (pace, grace) = (self.backpressure.of(shard), time_to_write(bytes));
        let (began, deadline) = (Instant::now(), Deadline::current());
        let mut doubt = false;
        // Each attempt queues behind newer requests, whose answers would extend the wait for ever.
        let mut spent = Duration::ZERO;
        // The leader may be waiting for other regions.
        let scale = |timeout| self.host.router.get().map_or(timeout, |router| router.scale(timeout));
        let is_failing_back = || self.host.router.get().is_some_and(|router| router.is_failing_back());
        loop {
            let number = pace.ask();
            let silence = || pace.last_answer_at(number, began).elapsed();
            let left = || {
                let left = scale(REQUEST_TIMEOUT).saturating_sub(silence());
                deadline.map_or(left, |deadline| deadline.left(scale).min(left))
            };
            let leader = waiting(Reason::Leader, self.find_leader(shard)).await;
            let no_leader = Unavailable::NoLeader { shard: shard.0, retry_after_ms: RETRY_AFTER_MS };
            if age.is_some_and(|age| !age.may_be_sent()) {
                return Err(no_leader);
            }
            let tried = match leader {
                None => Err(WriteError::NotLeader),
                Some(lead) => {
                    let attempt_max = if lead.node == self.host.options.node { REQUEST_TIMEOUT } else { CALL };
                    let used = silence().max(spent);
                    let patience = || scale(REQUEST_TIMEOUT).saturating_sub(used).min(scale(attempt_max));
                    let silent = async {
                        let sent = Instant::now();
                        // Most requests end before this, and need one timer only.
                        sleep(LEADER_CHECK_EVERY.min(REQUEST_TIMEOUT.saturating_sub(used))).await;
                        while Box::pin(timeout(LEADER_CHECK_EVERY, pace.until_silent(number, sent, patience() + grace)))
                            .await
                            .is_err()
                        {
                            let is_replaced = |now: KnownLeader| now.term > lead.term && now.node != lead.node;
                            if lead.node != self.host.options.node && self.own_lead(shard).is_some_and(is_replaced) {
                                return sent.elapsed().min(patience());
                            }
                        }
                        // The leader may be holding the request back.
                        if is_failing_back() {
                            sleep(left()).await;
                        }
                        sent.elapsed().min(patience())
                    };
                    tokio::select! {
                        biased;
                        tried = Deadline::of_attempt().scope(once(lead)) => tried,
                        waited = silent => {
                            self.leaders.refute(shard, lead);
                            spent += waited;
                            if spent >= scale(REQUEST_TIMEOUT) {
                                return Err(no_leader);
                            }
                            doubt = true;
                            Err(WriteError::NotLeader)
                        }
                    }
                }
            };
            let reason = if matches!(tried, Err(WriteError::Overloaded)) { Reason::Room } else { Reason::Leader };
            match tried {
                Ok(value) => {
                    pace.answered(number);
                    return Ok(value);
                }
                // An earlier attempt may still be applied, so the error must not say that nothing was written.
                Err(WriteError::NoRoom) => return Err(if doubt { no_leader } else { Unavailable::DiskFull }),
                Err(WriteError::Overloaded) if left().is_zero() => {
                    let requests_max = self.host.options.proposer.commands_waiting_max;
                    return Err(if doubt { no_leader } else { Unavailable::Overloaded { requests_max } });
                }
                Err(WriteError::NotLeader | WriteError::Stopped) if left().is_zero() => return Err(no_leader),
                Err(WriteError::HomeAway(region)) => {
                    return Err(Unavailable::home_away(region, self.host.world().as_deref()));
                }
                Err(WriteError::NotCopied { reached }) => {
                    return Err(Unavailable::NotCopied { reached, retry_after_ms: RETRY_AFTER_MS });
                }
                Err(WriteError::NotActing(region)) => {
                    return Err(Unavailable::not_acting(region, self.host.world().as_deref()));
                }
                Err(error @ WriteError::NotYet) => return Err(Unavailable::Refused(error.to_string())),
                // The caller routes it again, under the same request ids.
                Err(WriteError::Postponed) => return Err(Unavailable::POSTPONED),
                Err(WriteError::Overloaded) => {}
                Err(WriteError::NotLeader | WriteError::Stopped) => doubt = true,
            }
            waiting(reason, sleep(RETRY_PAUSE)).await;
        }
    }
}

impl Unavailable {
    /// The error of a write of which an earlier attempt may have been applied. By itself, it may say that nothing was written.
    pub(super) fn after_attempt(self) -> Self {
        match self {
            Self::DiskFull | Self::Overloaded { .. } | Self::Loading | Self::InUse { .. } => {
                Self::WriteFailed { cause: crate::backend::Underlying(Box::new(self)), may_be_applied: true }
            }
            other => other,
        }
    }
}
