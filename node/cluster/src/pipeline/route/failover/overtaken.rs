//! Keeps a save that an outage has delayed from undoing a logout.
//!
//! Waiting requests of different connections resume in any order, so a delete can overtake a save that was sent seconds before it,
//! or whose page read the session then. Such a save is refused, as with `after_destroy = refuse`.

use super::super::ShardRouter;
use crate::backend::failover_wait::FailoverWait;
use sojourn_core::{Command, Condition, Key, Op, Stamp, lease::RECONNECT_WAIT_MS};
use sojourn_storage::env::millis;

/// The format since which the primary decides that.
const DELAYED_SINCE: u8 = 14;

impl ShardRouter {
    /// Marks the saves among a client's commands, if its connection is delayed.
    pub(in crate::pipeline::route) fn mark_delayed(&self, commands: &mut [Command]) {
        let Some(connection) = self.host.router.get().and_then(|_| FailoverWait::current()) else { return };
        let (connectivity, now) = (self.host.connectivity(), self.host.now_ms());
        let since = connection.delay(connectivity).map(|delay| now.saturating_sub(millis(delay)));
        for command in commands {
            // A client that creates a key, or has deleted it itself, does not expect a session there.
            let (mut starts_anew, mut deleted) = (false, Vec::new());
            command.op.each_step(&command.key, &mut |key, op| {
                starts_anew |=
                    matches!(op, Op::Set { condition: Condition::IfAbsent, .. }) || connection.has_deleted(key);
                if op.deletes() || op.logs_out(now) || matches!(op, Op::Rename { .. }) {
                    deleted.push(key);
                } else if matches!(op, Op::Set { .. } | Op::HashSet { .. } | Op::HashSetOwned { .. }) {
                    deleted.retain(|other| *other != key);
                }
            });
            deleted.into_iter().for_each(|key| connection.note_deleted(key));
            let Some(since) = since.filter(|_| !starts_anew) else { continue };
            if self.host.written().now() >= DELAYED_SINCE {
                command.rules.delayed_since.get_or_insert(since);
            } else {
                command.rules.refuse_after_destroy |= self.only_saves_sessions(command, since);
            }
        }
    }

    /// Whether a command deletes nothing, and all its keys were sessions at `since`, as far as the local replica shows.
    fn only_saves_sessions(&self, command: &Command, since: Stamp) -> bool {
        let (slots, mut deletes) = (&self.host.region().slots, false);
        command.op.each_step(&command.key, &mut |_, op| deletes |= op.deletes());
        let was_session = |key: &Key| {
            let record = self.host.sessions(slots.shard(key.slot())).and_then(|sessions| sessions.record(key));
            let session = record.filter(|record| record.is_like_session());
            session.is_some_and(|it| it.is_live(self.host.now_ms() + RECONNECT_WAIT_MS) || it.was_deleted_after(since))
        };
        !deletes && command.keys().into_iter().all(was_session)
    }
}
