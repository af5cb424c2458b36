//! Keeps a save that an outage or a process pause has delayed from undoing a logout.
//!
//! Waiting requests of different connections resume in any order, so a delete can overtake a save that was sent seconds before it,
//! or whose page read the session then. Such a save is refused, as with `after_destroy = refuse`.

use super::super::{Report, ShardRouter};
use crate::{
    backend::{Read, Results, failover_wait::FailoverWait},
    routing::ForwardScope,
    rpc::request_age::RequestAge,
};
use sojourn_consensus::shard::WriteBatch;
use sojourn_core::{Answer, Command, Condition, Key, Op, Record, Stamp, lease::RECONNECT_WAIT_MS, timing::HICCUP};
use sojourn_storage::env::millis;
use std::sync::Arc;
use tokio::time::Instant;

/// The format since which the primary decides that.
const DELAYED_SINCE: u8 = 14;

/// The format since which it spares a save that was sent after the delete.
const UNSENT_SINCE: u8 = 15;

impl ShardRouter {
    /// Marks the saves among a client's commands, if its connection is delayed.
    pub(in crate::pipeline::route) fn mark_delayed(&self, commands: &mut [Command]) {
        if let Some(connection) = FailoverWait::current() {
            self.mark_delayed_on(&connection, commands);
        }
    }

    /// What to send instead of `commands`, if a long process pause has interrupted them: they were marked before it.
    pub(in crate::pipeline::route) fn batch_after_pause<'a>(
        &self,
        scope: ForwardScope,
        commands: impl Iterator<Item = &'a Command>,
        age: &RequestAge,
    ) -> Option<WriteBatch> {
        self.host.pauses.last_long().filter(|pause| scope.is_of_client() && age.elapsed() > pause.end.elapsed())?;
        let mut commands = Vec::from_iter(commands.cloned());
        // These are steps of something that has to be completed.
        if commands.iter().any(|command| command.rules.migration_home.is_some() || command.op.moves_sessions()) {
            return None;
        }
        // A batch that connections share runs outside their scopes.
        let connection =
            FailoverWait::current().unwrap_or_else(|| FailoverWait::interrupted_by(self.host.pauses.clone()));
        self.mark_delayed_on(&connection, &mut commands);
        Some(WriteBatch::new(&commands))
    }

    /// The current connection, if its requests count as delayed by a process pause.
    pub(in crate::pipeline::route) fn connection_after_pause(&self) -> Option<FailoverWait> {
        self.host.pauses.last_long().and_then(|_| FailoverWait::current()).filter(FailoverWait::follows_pause)
    }

    /// As [`Self::read_reporting`]. A client that learns that a session is gone may start another one under its key.
    pub(in crate::pipeline::route) async fn read_after_pause(
        &self,
        connection: &FailoverWait,
        reads: Vec<Read>,
        is_atomic: bool,
        early: Report<'_, Answer>,
    ) -> Results<Answer> {
        let keys = Vec::from_iter(reads.iter().map(|read| read.query.key().cloned()));
        let may_have_queued = connection.may_have_queued();
        let answers = self.read_reporting(reads, is_atomic, early).await;
        for (key, answer) in keys.into_iter().zip(&answers) {
            match (key, answer) {
                (Some(key), Ok(Answer::Record(None))) => connection.note_missing_after_pause(key),
                (Some(key), Ok(_)) if may_have_queued => connection.note_found_after_pause(key),
                _ => {}
            }
        }
        answers
    }

    fn mark_delayed_on(&self, connection: &FailoverWait, commands: &mut [Command]) {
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
            if self.host.written().now() >= UNSENT_SINCE && command.rules.delayed_since.is_none() {
                command.rules.unsent = self.unsent(connection, command);
            }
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

    /// See [`Rules::unsent`](sojourn_core::Rules::unsent). A transaction is as old as the oldest read of its keys.
    fn unsent(&self, connection: &FailoverWait, command: &Command) -> Option<(Stamp, Stamp)> {
        let (connectivity, now) = (self.host.connectivity(), self.host.now_ms());
        let stamp = |at: Instant| now.saturating_sub(millis(at.elapsed()));
        let spans = command.keys().into_iter().map(|key| connection.unsent(key, connectivity));
        let shortest = spans.min_by_key(|span| span.as_ref().map(|span| span.end))??;
        Some((stamp(shortest.start), stamp(shortest.end)))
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
