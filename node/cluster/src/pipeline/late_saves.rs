//! Makes a connection's saves name the sessions that they mean: see [`sojourn_core::late_saves`].

use super::context::Context;
use crate::{
    backend::{Unavailable, caller::Delay},
    host::Host,
};
use sojourn_consensus::shard::Sessions;
use sojourn_core::{
    Answer, Command, Key, Op, Outcome, Query, Refusal, Stamp,
    late_saves::{Basis, Known},
};
use sojourn_storage::env::millis;
use std::sync::Arc;

/// The format since which commands carry [`Command::based_on`].
const BASED_ON_SINCE: u8 = 15;

/// The format since which they can say when they began to wait.
const DELAYED_SINCE: u8 = 14;

/// What the results of a call will tell about later saves. Each item has the position of its request.
#[derive(Default)]
pub(super) struct Awaited {
    /// Live sessions of the local replica. A reply may show that they are deleted before the replica does.
    sessions: Vec<(usize, Key, Basis)>,
    /// Saves that follow a delayed read.
    saves: Vec<(usize, Key)>,
    deleted: Vec<Key>,
}

impl Awaited {
    /// Names the sessions of a connection's writes as they enter the pipeline, in their order.
    pub fn of_writes(host: &Host, context: &mut Context, commands: &mut [Command]) -> Self {
        let mut awaited = Self::default();
        let Some(caller) = context.caller.clone() else { return awaited };
        if host.connectivity().is_cut_off() {
            context.delay = context.delay.max(Some(Delay::Queue));
        }
        let now = host.now_ms();
        for (position, command) in commands.iter_mut().enumerate() {
            name_sessions(host, context, command, |key| {
                let read = caller.delayed_read(key);
                awaited.saves.extend(read.map(|_| (position, key.clone())));
                read
            });
            for key in deleted_keys(command, now) {
                caller.note_deleted(key);
                awaited.deleted.push(key.clone());
            }
            if command.op.logs_out(now) {
                awaited.watch(host, position, &command.key);
            }
        }
        awaited
    }

    /// For reads that have waited. Their clients may save a new session where they find none.
    pub fn of_reads(host: &Host, context: &Context, queries: &[Query]) -> Self {
        let mut awaited = Self::default();
        for (position, query) in queries.iter().enumerate() {
            if let (Query::Get { key, .. }, Some(_), Some(_)) = (query, &context.caller, context.delay) {
                awaited.watch(host, position, key);
            }
        }
        awaited
    }

    fn watch(&mut self, host: &Host, position: usize, key: &Key) {
        let live = replica(host, key).and_then(|sessions| Basis::of(key, &*sessions.record(key)?));
        self.sessions.extend(live.map(|session| (position, key.clone(), session)));
    }

    pub fn note_outcomes(self, host: &Host, context: &Context, outcomes: &[Result<Outcome, Unavailable>]) {
        let is_applied =
            |outcome: &Result<Outcome, _>| outcome.as_ref().is_ok_and(|it| !matches!(it, Outcome::Refused(_)));
        self.note_deleted(host, |position| outcomes.get(position).is_some_and(is_applied));
        let Some(caller) = &context.caller else { return };
        self.deleted.iter().for_each(|key| caller.note_delete_answered(key));
        // A script runs again if its keys have changed or moved, and a client may repeat a save that has failed.
        let is_decided = |position: usize| {
            let is_final =
                |outcome: &Outcome| !matches!(outcome, Outcome::Nothing | Outcome::Refused(Refusal::Deferred));
            outcomes.get(position).is_some_and(|outcome| outcome.as_ref().is_ok_and(is_final))
        };
        for (_, key) in self.saves.iter().filter(|(position, _)| is_decided(*position)) {
            caller.note_saved(key);
        }
    }

    pub fn note_answers(self, host: &Host, context: &Context, queries: &[Query], answers: &[Option<Answer>]) {
        self.note_deleted(host, |position| matches!(answers.get(position), Some(Some(Answer::Record(None)))));
        let Some(caller) = context.caller.as_ref().filter(|_| context.delay == Some(Delay::Outage)) else { return };
        for pair in queries.iter().zip(answers) {
            if let (Query::Get { key, .. }, Some(Answer::Record(found))) = pair {
                caller.note_delayed_read(key, found.as_ref().map(|view| Basis::of_read(key, view)));
            }
        }
    }

    fn note_deleted(&self, host: &Host, is_gone: impl Fn(usize) -> bool) {
        for (_, key, session) in self.sessions.iter().filter(|(position, ..)| is_gone(*position)) {
            replica(host, key).iter().for_each(|sessions| sessions.note_deleted(*session));
        }
    }
}

/// Tells the local replica if a read has found a later session. While it catches up, a waiting save would name the one that it has.
pub(super) fn note_shown(host: &Host, query: &Query, answer: &Answer) {
    if let (Query::Get { key, .. }, Answer::Record(Some(view))) = (query, answer)
        && let Some(sessions) = replica(host, key)
        && sessions
            .audit(|state| state.home_and_version(key))
            .is_some_and(|(_, own)| own.incarnation < view.incarnation)
    {
        sessions.note_shown(key, Basis::of_read(key, view));
    }
}

/// Adds to a connection's command the sessions that it saves: those that were live when it arrived, if it has waited, and those that
/// `delayed_read` returns. Should it be held later on, its [leader](crate::shards) does the same.
pub(super) fn name_sessions(
    host: &Host,
    context: &Context,
    command: &mut Command,
    mut delayed_read: impl FnMut(&Key) -> Option<Basis>,
) {
    let Some(caller) = &context.caller else { return };
    let (mut saves, mut follows_delete) = (false, false);
    command.name_sessions(|key| {
        let has_deleted = caller.has_deleted(key, context.sent_after);
        (saves, follows_delete) = (true, follows_delete || has_deleted);
        let at_arrival = context.delay.filter(|_| !has_deleted).and_then(|_| known_session(host, context, key));
        [at_arrival, delayed_read(key)].map(|it| it.filter(|_| host.region().is_session(key))).into_iter().flatten()
    });
    if host.written().now() >= BASED_ON_SINCE {
        command.rules.is_guarded = saves && !follows_delete;
    } else if !command.based_on.is_empty() {
        name_in_earlier_format(host, context, command);
    }
}

/// Notes what writes have read that an outage has delayed, such as `GETEX` or a transaction with a `GET`. Their outcomes name no
/// session, so the node's own knowledge does.
pub(super) fn note_reading_writes(host: &Host, context: &Context, commands: &[Command], outcomes: &[Outcome]) {
    let Some(caller) = context.caller.as_ref().filter(|_| context.delay == Some(Delay::Outage)) else { return };
    let note = |key: &Key, step: &Op, outcome: &Outcome| {
        let has_found = !matches!(outcome, Outcome::Nothing | Outcome::Count(0) | Outcome::Record(None));
        if matches!(step, Op::GetExpire { .. } | Op::Read { .. } | Op::SetExpiry { .. })
            && !matches!(outcome, Outcome::Refused(_))
            && !caller.has_deleted(key, context.sent_after)
        {
            let found = has_found.then(|| known_session(host, context, key)).flatten();
            caller.note_delayed_read(key, found.map(|basis| Basis { deadline: 0, ..basis }));
        }
    };
    for (command, outcome) in commands.iter().zip(outcomes) {
        match (&command.op, outcome) {
            (Op::Exec { steps, .. } | Op::Prepared { steps, .. }, Outcome::Many(of_steps)) => {
                let is_written =
                    |key: &Key| steps.iter().any(|(other, op)| other == key && (op.writes_session() || op.deletes()));
                let read = steps.iter().zip(of_steps).filter(|((key, _), _)| !is_written(key));
                read.for_each(|((key, step), outcome)| note(key, step, outcome));
            }
            (op, outcome) => note(&command.key, op, outcome),
        }
    }
}

/// The session that this node knew under `key` when the request arrived.
fn known_session(host: &Host, context: &Context, key: &Key) -> Option<Basis> {
    let known = replica(host, key).map_or(Known::Nothing, |sessions| sessions.known_at(context.sent_after, key));
    known.session(key, arrival_stamp(host, context))
}

fn arrival_stamp(host: &Host, context: &Context) -> Stamp {
    host.now_ms().saturating_sub(millis(context.sent_after.elapsed()))
}

/// Until an upgrade is finalized, a command has one time or flag for all its keys.
fn name_in_earlier_format(host: &Host, context: &Context, command: &mut Command) {
    let named = std::mem::take(&mut command.based_on);
    let of_key = |key: &Key| named.iter().find(|basis| basis.key_hash == key.hash());
    if host.written().now() >= DELAYED_SINCE {
        let only = of_key(&command.key).filter(|_| command.keys().iter().all(|key| **key == command.key));
        let since = only.map_or_else(|| arrival_stamp(host, context), |basis| basis.incarnation);
        command.rules.delayed_since.get_or_insert(since);
        command.rules.had_session |= only.is_some_and(|basis| basis.deadline > host.now_ms());
    } else {
        let mut deletes = false;
        command.op.each_step(&command.key, &mut |_, op| deletes |= op.deletes());
        let was_session = |key: &Key| {
            let known = of_key(key).zip(replica(host, key).and_then(|sessions| sessions.record(key)));
            known.is_some_and(|(basis, record)| record.is_live(host.now_ms()) || basis.was_deleted(&record))
        };
        command.rules.refuse_after_destroy |= !deletes && command.keys().into_iter().all(was_session);
    }
}

/// The keys that a command leaves deleted.
fn deleted_keys(command: &Command, now: Stamp) -> Vec<&Key> {
    let mut deleted = Vec::new();
    command.op.each_step(&command.key, &mut |key, op| {
        if op.deletes() || op.logs_out(now) || matches!(op, Op::Rename { .. }) {
            deleted.push(key);
        } else if op.writes_session() {
            deleted.retain(|other| *other != key);
        }
    });
    deleted
}

fn replica(host: &Host, key: &Key) -> Option<Arc<Sessions>> {
    host.sessions(host.agreed()?.slots.shard(key.slot()))
}
