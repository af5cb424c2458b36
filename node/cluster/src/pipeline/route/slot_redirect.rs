//! Redirects requests that reached a shard which does not serve their slot. They go to the shard that does, or wait
//! until the slot has arrived there. Commands that concern several shards are carried out in steps or refused.
//!
//! A node routes by the slot table as it knows it. That may be old, and it does not show a slot that is being moved.
//! The shards know better: a shard that does not serve a slot changes nothing, and names the other shard as long as
//! it can.

use super::ShardRouter;
use crate::{
    backend::{REQUEST_TIMEOUT, RETRY_AFTER_MS, Unavailable},
    pipeline::Pipeline,
    routing::ForwardScope,
    rpc::request_age::RequestAge,
};
use sojourn_core::{Answer, Command, Key, Outcome, Query, Refusal, ShardId, Slot, region::RegionState};
use sojourn_storage::env::millis;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// The pause before a request is repeated because no shard served its slot. A slot is frozen for a few such pauses.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(5);

/// Later pauses are this fraction of the time waited so far, because each attempt of a write costs a log entry.
const BACKOFF_DIVISOR: u32 = 8;

/// How long one request is repeated until its slots are served.
struct RetryBudget {
    began: Instant,
    tries: u32,
}

impl RetryBudget {
    fn new() -> Self {
        Self { began: Instant::now(), tries: 0 }
    }

    /// Pauses before the request is repeated, but not the first time: the shard that was named may serve the slot
    /// already.
    ///
    /// # Errors
    /// It took too long.
    async fn wait(&mut self, shard: ShardId) -> Result<(), Unavailable> {
        if self.began.elapsed() >= REQUEST_TIMEOUT {
            let retry_after_ms = millis(ASK_AGAIN_AFTER);
            return Err(Unavailable::NoLeader { shard: shard.0, retry_after_ms });
        }
        if self.tries > 0 {
            let waited = self.began.elapsed();
            let pause = ASK_AGAIN_AFTER.max(waited / BACKOFF_DIVISOR);
            tokio::time::sleep(pause.min(REQUEST_TIMEOUT.saturating_sub(waited))).await;
        }
        self.tries += 1;
        Ok(())
    }
}

/// What `commands` are answered if a part of them is refused. Others may be written, so it must not say that none is.
fn of_part(shard: ShardId, commands: &[Command]) -> impl Fn(Unavailable) -> Unavailable {
    move |error| match error {
        Unavailable::DiskFull | Unavailable::Overloaded { .. } if commands.len() > 1 => {
            Unavailable::NoLeader { shard: shard.0, retry_after_ms: RETRY_AFTER_MS }
        }
        error => error,
    }
}

impl ShardRouter {
    /// Writes commands under the request ids that they have, in order. Those whose sessions are in several shards never
    /// reach one of them: it would take sessions of the others for missing, and write to its own under their ids.
    pub(super) async fn write_whole(
        &self,
        shard: ShardId,
        scope: ForwardScope,
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, Unavailable> {
        if !commands.iter().any(|command| self.is_apart(command)) {
            return self.write_named(shard, scope, commands, age).await;
        }
        let mut outcomes = Vec::with_capacity(commands.len());
        for command in commands {
            let one = std::slice::from_ref(command);
            if self.is_apart(command) {
                let mut outcome = [Outcome::Refused(Refusal::SlotMoved { to: None })];
                self.redirect_write((shard, scope), one, age, &mut outcome).await.map_err(of_part(shard, commands))?;
                outcomes.extend(outcome);
            } else {
                outcomes.extend(self.write_named(shard, scope, one, age).await.map_err(of_part(shard, commands))?);
            }
        }
        Ok(outcomes)
    }

    /// Whether the sessions of a command are in several shards. Each region divides the slots in its own way, so what
    /// another region sends as a command for one shard may concern several here.
    pub(super) fn is_apart(&self, command: &Command) -> bool {
        command.op.may_span_keys() && next_shard(&self.host.region(), command, None).is_none()
    }

    /// Sends those of `commands` on that `shard` does not serve, under the same request ids, and replaces their
    /// outcomes.
    pub(super) async fn redirect_write(
        &self,
        (shard, scope): (ShardId, ForwardScope),
        commands: &[Command],
        age: &RequestAge,
        outcomes: &mut [Outcome],
    ) -> Result<(), Unavailable> {
        let mut patience = RetryBudget::new();
        loop {
            let region = self.host.region();
            let mut parts: BTreeMap<ShardId, Vec<usize>> = BTreeMap::new();
            for (at, command) in commands.iter().enumerate() {
                let Some(Outcome::Refused(Refusal::SlotMoved { to })) = outcomes.get(at) else { continue };
                match next_shard(&region, command, *to) {
                    Some(shard) => parts.entry(shard).or_default().push(at),
                    None => {
                        let codec = self.codec.upgrade().ok_or(Unavailable::Loading)?;
                        outcomes[at] = Pipeline::new(codec).write_apart(command).await?;
                    }
                }
            }
            if parts.is_empty() {
                return Ok(());
            }
            patience.wait(shard).await?;
            for (shard, positions) in parts {
                let part: Vec<Command> = positions.iter().map(|at| commands[*at].clone()).collect();
                let written = self.write_named(shard, scope, &part, age).await.map_err(of_part(shard, commands))?;
                for (at, outcome) in positions.into_iter().zip(written) {
                    outcomes[at] = outcome;
                }
            }
        }
    }

    /// Sends those of `queries` on that `shard` does not serve, and replaces their answers. A listing keeps the
    /// answer that the slot has moved, since its caller knows which slots it wants.
    pub(super) async fn redirect_read(
        &self,
        shard: ShardId,
        queries: &[Query],
        answers: &mut [Answer],
    ) -> Result<(), Unavailable> {
        let mut patience = RetryBudget::new();
        loop {
            let region = self.host.region();
            let mut parts: BTreeMap<ShardId, Vec<usize>> = BTreeMap::new();
            for (at, query) in queries.iter().enumerate() {
                let Some(Answer::SlotMoved { to }) = answers.get(at) else { continue };
                let Some(slot) = slot_of(query) else { continue };
                parts.entry(to.unwrap_or_else(|| region.slots.shard(slot))).or_default().push(at);
            }
            if parts.is_empty() {
                return Ok(());
            }
            patience.wait(shard).await?;
            for (shard, positions) in parts {
                let part: Vec<Query> = positions.iter().map(|at| queries[*at].clone()).collect();
                let read = self.read_shard(shard, &part).await?;
                for (at, answer) in positions.into_iter().zip(read) {
                    answers[at] = answer;
                }
            }
        }
    }
}

/// The slot that a query is about, if it is about one.
pub(super) fn slot_of(query: &Query) -> Option<Slot> {
    if let Query::CountSlot { slot, .. } = query { Some(*slot) } else { query.key().map(Key::slot) }
}

/// Chooses the shard that was named by the one that refused, or else the one in the slot table. `None` if the sessions
/// of the command are in several shards by now.
fn next_shard(region: &RegionState, command: &Command, named: Option<ShardId>) -> Option<ShardId> {
    let mut keys = Vec::new();
    command.push_keys(&mut keys);
    let slot = command.key.slot();
    let shard = region.slots.shard(slot);
    if keys.iter().all(|key| key.slot() == slot) {
        return Some(named.unwrap_or(shard));
    }
    keys.iter().all(|key| region.slots.shard(key.slot()) == shard).then_some(shard)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slot_that_stays_frozen_is_asked_for_less_and_less_often() {
        let mut budget = RetryBudget::new();
        while budget.wait(ShardId(0)).await.is_ok() {}
        assert!((20..60).contains(&budget.tries), "{} attempts", budget.tries);
        assert!(budget.began.elapsed() <= REQUEST_TIMEOUT + ASK_AGAIN_AFTER);
    }
}
