//! Extends the deadline of another region's session in the background. The local replica answers the client, if it could answer a read.

use super::{ForwardScope, LeaderView, OrderedBy, SessionRouter, ShardWriter};
use crate::{
    backend::only,
    shards::{Shard, extensions::Unsent},
};
use sojourn_core::{
    Command, Op, Outcome, Refusal,
    key_leases::version_of,
    policy::EXACT_LIFETIME_MS_MAX,
    request_routing::{ReadStep, ShardView, plan_read},
    touch::{answer_from_replica, may_touch},
};
use sojourn_storage::env::{millis, spawn};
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

/// The format since which there is [`Op::LateTouch`].
const LATE_TOUCH_SINCE: u8 = 13;

/// Answers a command that only extends a deadline without waiting for the session's primary, if that is possible.
pub(super) fn extend_in_background(view: &LeaderView<'_>, command: &Command) -> Option<Outcome> {
    let (LeaderView { router, held, now, .. }, key) = (view, &command.key);
    if !may_touch(&command.op) || !router.moves_keys(key) || !held.group.machine().vouches(&router.leases) {
        return None;
    }
    let replica =
        view.state(|state| state.record(key).filter(|record| state.is_alive(*now, &|_, _| None, key, record)))?;
    let is_usable = matches!(plan_read(view, key, None), ReadStep::ServeLeased(_) | ReadStep::ServeReplica(_));
    (is_usable && view.version(key) == Some(version_of(&replica))).then_some(())?;
    let (touch, outcome) = answer_from_replica(*now, command, &replica)?;
    let mut pending = held.extensions.0.lock();
    if pending.len() >= PENDING_MAX {
        return None;
    }
    let unsent = Unsent { at: Instant::now(), timeout_ms: replica.idle_timeout_ms };
    if pending.insert(key.clone(), (touch, Some(unsent))).is_none() {
        let command = Command::new(key.clone(), command.rules, Op::Touch);
        drop(spawn(send(router.writer.clone(), Arc::downgrade(held), command)));
    }
    Some(outcome)
}

/// Returns whether the primary has answered. This keeps the read lease, unlike a forwarded write.
async fn touch_at_primary(router: &SessionRouter, held: &Shard, mut command: Command, unsent: Unsent) -> bool {
    if router.written.now() >= LATE_TOUCH_SINCE {
        command.op = Op::LateTouch { timeout_ms: unsent.timeout_ms, age_ms: millis(unsent.at.elapsed()) };
    }
    let touched = match (router.place(held, &command.key), router.writer.upgrade()) {
        (OrderedBy::Away(region), _) => router.regions.write(region, vec![command], router.new_deadline()),
        (_moved, Some(writer)) => writer.write_within(ForwardScope::World, vec![command], None),
        (_moved, None) => return false,
    };
    matches!(only(touched.await), Ok(Outcome::Written { .. } | Outcome::Refused(Refusal::Gone)))
}

/// Sends a session's extensions until none is left.
async fn send(writer: Weak<dyn ShardWriter>, held: Weak<Shard>, command: Command) {
    while let Some((router, held)) = writer.upgrade().and_then(|writer| writer.session_router()).zip(held.upgrade()) {
        let Some(confirmed) = held.extensions.unsent(&command.key) else { return };
        if confirmed.at.elapsed() >= RETRY_FOR || touch_at_primary(&router, &held, command.clone(), confirmed).await {
            held.extensions.mark_sent(&command.key, confirmed);
        }
        drop((router, held));
        sleep(SEND_PAUSE).await;
    }
}
