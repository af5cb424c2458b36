//! Keeps a save that an outage has delayed from undoing a logout.
//!
//! Waiting requests of different connections resume in any order, so a delete can overtake a save that was sent seconds before it,
//! or whose page read the session then. Such a save is refused, as with `after_destroy = refuse`.

use super::super::ShardRouter;
use crate::backend::failover_wait::FailoverWait;
use sojourn_core::{Command, Condition, Key, Op, Record, Stamp, lease::RECONNECT_WAIT_MS, timing::HICCUP};
use sojourn_storage::env::millis;
use std::sync::Arc;

/// The format since which the primary decides that.
const DELAYED_SINCE: u8 = 14;

impl ShardRouter {
    /// Marks the saves among a client's commands, if its connection is delayed.
    pub(in crate::pipeline::route) fn mark_delayed(&self, commands: &mut [Command]) {
        let Some(connection) = FailoverWait::current() else { return };
        // In a single region, only admission control and process pauses delay saves.
        if self.host.router.get().is_none()
            && !connection.is_held()
            && commands.iter().all(|it| matches!(it.op, Op::Set { .. }))
        {
            return;
        }
        let (connectivity, now) = (self.host.connectivity(), self.host.now_ms());
        for command in commands {
            // A client that creates a key, or has deleted it itself, does not expect a session there.
            let (mut starts_anew, mut rewrites, mut deleted) = (false, false, Vec::new());
            command.op.each_step(&command.key, &mut |key, op| {
                starts_anew |=
                    matches!(op, Op::Set { condition: Condition::IfAbsent, .. }) || connection.has_deleted(key);
                if op.deletes() || op.logs_out(now) || matches!(op, Op::Rename { .. }) {
                    deleted.push(key);
                } else if matches!(op, Op::Set { .. } | Op::HashSet { .. } | Op::HashSetOwned { .. }) {
                    // Each save of such a client replaces the session.
                    rewrites |= deleted.contains(&key);
                    deleted.retain(|other| *other != key);
                }
            });
            deleted.into_iter().for_each(|key| connection.note_deleted(key));
            let since = connection.delay(&command.key, connectivity).map(|delay| now.saturating_sub(millis(delay)));
            let Some(since) = since.filter(|_| !starts_anew) else { continue };
            if self.host.written().now() >= DELAYED_SINCE {
                let (key, since) = (&command.key, *command.rules.delayed_since.get_or_insert(since));
                // A client that reads before it saves may have seen the new session.
                let is_blind = connection.longest_wait() >= HICCUP || connectivity.is_cut_off();
                let was_awaited = connection.still_awaits(key) && self.replica(key).is_some();
                command.rules.had_session |= is_blind && !rewrites && (was_awaited || self.had_session(key, since));
            } else {
                command.rules.refuse_after_destroy |= self.only_saves_sessions(command, since);
            }
        }
    }

    /// Whether a command deletes nothing, and all its keys were sessions at `since`, as far as the local replica shows.
    fn only_saves_sessions(&self, command: &Command, since: Stamp) -> bool {
        let mut deletes = false;
        command.op.each_step(&command.key, &mut |_, op| deletes |= op.deletes());
        !deletes && command.keys().into_iter().all(|key| self.had_session(key, since))
    }

    /// By the local replica. One that is about to expire does not count, because it may start again.
    pub(super) fn had_session(&self, key: &Key, time: Stamp) -> bool {
        self.replica(key).filter(|record| record.is_like_session()).is_some_and(|record| {
            record.incarnation.stamp <= time && record.is_live(self.host.now_ms() + RECONNECT_WAIT_MS)
                || record.was_deleted_after(time)
        })
    }

    fn replica(&self, key: &Key) -> Option<Arc<Record>> {
        self.host.sessions(self.host.region().slots.shard(key.slot()))?.record(key)
    }
}
