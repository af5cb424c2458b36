//! Extends the deadline of another region's session in the background. The local replica answers the client, if it could answer a read.

use super::{ForwardScope, OrderedBy, SessionRouter, ShardWriter};
use crate::{backend::only, shards::Shard};
use sojourn_core::{
    Command, Op, Outcome, Refusal,
    policy::EXACT_LIFETIME_MS_MAX,
    touch::{answer_from_replica, may_touch},
};
use sojourn_storage::env::spawn;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// For how many sessions a shard has extensions pending. Further ones are forwarded like other writes.
const PENDING_MAX: usize = 16_384;

/// The pause between two messages for one session.
const SEND_PAUSE: Duration = Duration::from_secs(1);

/// For how long an extension is retried: the least time that its session had left.
const RETRY_FOR: Duration = Duration::from_millis(EXACT_LIFETIME_MS_MAX);

impl SessionRouter {
    /// Answers a command that only extends a deadline without waiting for the session's primary, if that is possible.
    pub(super) fn extend_in_background(&self, held: &Arc<Shard>, command: &Command) -> Option<Outcome> {
        let (key, sessions) = (&command.key, held.group.machine());
        if !may_touch(&command.op) || !self.moves_keys(key) || !sessions.vouches(&self.leases) {
            return None;
        }
        let (OrderedBy::Away(region), Ok(now)) = (self.place(held, key), held.proposer.lead()) else { return None };
        let replica = self.usable_replica(held, now, region, key)?;
        let (touch, outcome) = answer_from_replica(now, command, &replica)?;
        let mut pending = held.extensions.0.lock();
        if pending.len() >= PENDING_MAX {
            return None;
        }
        if pending.insert(key.clone(), (touch, Some(Instant::now()))).is_none() {
            let command = Command::new(key.clone(), command.rules, Op::Touch);
            drop(spawn(send(self.writer.clone(), Arc::downgrade(held), command)));
        }
        Some(outcome)
    }

    /// Returns whether the primary has answered. This keeps the read lease, unlike a forwarded write.
    async fn touch_at_primary(&self, held: &Shard, command: &Command) -> bool {
        let commands = vec![command.clone()];
        let touched = match (self.place(held, &command.key), self.writer.upgrade()) {
            (OrderedBy::Away(region), _) => self.regions.write(region, commands),
            (_moved, Some(writer)) => writer.write_within(ForwardScope::World, commands),
            (_moved, None) => return false,
        };
        matches!(only(touched.await), Ok(Outcome::Written { .. } | Outcome::Refused(Refusal::Gone)))
    }
}

/// Sends a session's extensions until none is left.
async fn send(writer: Weak<dyn ShardWriter>, held: Weak<Shard>, command: Command) {
    while let Some((router, held)) = writer.upgrade().and_then(|writer| writer.session_router()).zip(held.upgrade()) {
        let Some(confirmed) = held.extensions.unsent(&command.key) else { return };
        if confirmed.elapsed() >= RETRY_FOR || router.touch_at_primary(&held, &command).await {
            held.extensions.mark_sent(&command.key, confirmed);
        }
        drop((router, held));
        sleep(SEND_PAUSE).await;
    }
}
