//! A command that waits for its reply.

use super::{
    CommandInfo,
    order::{Chain, Class, Footprint, Keys, user_of},
};
use crate::{
    chunks,
    command_plan::{Job, OnRead, OnWrite, Plan},
    error::Error,
    programs::Program,
    reply::Reply,
    server::Server,
    session::Session,
};
use futures::future::BoxFuture;
use sojourn_cluster::backend::{Few, Read};
use sojourn_core::{Command, Expiry, Key, Op};
use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

pub struct Entry {
    pub about: CommandInfo,
    /// Its first key, for the slow log.
    pub key: Option<Key>,
    pub work: Work,
    pub footprint: Footprint,
    /// How many responses it has in all, and how many of them have yet to come.
    pub responses: usize,
    pub missing: usize,
    pub is_running: bool,
    /// When the batch first looked at it, and how long it took from then.
    pub since: Option<Instant>,
    pub took: Duration,
    /// The earliest time at which its client can have sent it.
    pub sent_after: Option<Instant>,
}

/// Requests are taken out when they start.
pub enum Work {
    /// Its reply needed no region.
    Ready(Reply),
    /// It failed before it reached the region, which is counted already.
    Failed(Error),
    Writes(Vec<Command>, OnWrite),
    /// With the keys, if the client may keep copies that this node cannot invalidate.
    Reads(Few<Read>, OnRead, Vec<Option<Key>>),
    /// The task runs unless another region runs the program.
    Task(Option<BoxFuture<'static, Result<Reply, Error>>>, Option<Arc<Program>>),
}

impl Entry {
    pub fn finished(about: CommandInfo, work: Work) -> Self {
        let footprint = Footprint { class: Class::Read, keys: Keys::All, chain: None, lane: None };
        Self {
            about,
            key: None,
            work,
            footprint,
            responses: 0,
            missing: 0,
            is_running: false,
            since: None,
            took: Duration::ZERO,
            sent_after: None,
        }
    }

    /// `None` for a plan that does not wait in a batch.
    pub fn new(about: CommandInfo, plan: Plan, context: &Context<'_>) -> Option<Self> {
        let (key, responses, mut footprint, work) = match plan {
            Plan::Writes(commands, on) => {
                let key = commands.first().map(|command| command.key.clone());
                (key, commands.len(), context.footprint(&commands), Work::Writes(commands, on))
            }
            Plan::Reads(reads, on) => {
                let keys = || reads.iter().map(|read| read.query.key());
                context.server.caller.note_reads(keys().flatten());
                let named = if keys().all(|key| key.is_some()) { Keys::of(keys().flatten()) } else { Keys::All };
                // Without other regions, every call reads a shard atomically.
                let is_atomic = context.has_regions && matches!(named, Keys::Several(_));
                let footprint = Footprint {
                    class: Class::Read,
                    keys: named,
                    chain: (!is_atomic).then_some(Chain::Reads),
                    lane: None,
                };
                let tracked = if context.session.unheard.is_empty() {
                    Vec::new()
                } else {
                    keys().map(Option::<&Key>::cloned).collect()
                };
                (keys().next().flatten().cloned(), reads.len(), footprint, Work::Reads(reads, on, tracked))
            }
            Plan::Apart(Job { keys, class, task, program }) => {
                let (named, program) = (Keys::of(&keys), program.filter(|program| program.may_be_remote()));
                let lane = program.as_ref().map(|_| named.sum());
                let footprint = Footprint { class, keys: named, chain: lane.map(Chain::Programs), lane };
                (keys.into_iter().next(), 1, footprint, Work::Task(Some(task), program))
            }
            Plan::Done | Plan::Task(_) | Plan::Decide(_) | Plan::Script(_) | Plan::Exec => return None,
        };
        // It shares no call, so the region cannot order it with other commands.
        if responses > chunks::KEYS_MAX {
            (footprint.chain, footprint.lane) = (None, None);
        }
        Some(Self { key, footprint, responses, missing: responses, ..Self::finished(about, work) })
    }

    /// What it counts for each limit of a batch: commands, tasks, reads and bytes.
    pub fn load(&self) -> [usize; 4] {
        match &self.work {
            Work::Task(..) => [1, 1, 0, self.about.bytes],
            Work::Reads(..) => [1, 0, self.responses, self.about.bytes],
            Work::Ready(reply) => [1, 0, 0, self.about.bytes + reply.len()],
            Work::Writes(..) => [self.responses, 0, 0, self.about.bytes],
            Work::Failed(_) => [1, 0, 0, self.about.bytes],
        }
    }
}

pub struct Context<'a> {
    pub server: &'a Server,
    pub session: &'a Session,
    /// Whether the cluster has other regions.
    pub has_regions: bool,
}

impl Context<'_> {
    fn footprint(&self, commands: &[Command]) -> Footprint {
        let keys = Keys::of_writes(commands);
        let chain = match (commands, commands.iter().find_map(user_of)) {
            _ if matches!(keys, Keys::All) => None,
            ([_], Some(user)) => Some(Chain::Saves(BuildHasherDefault::<DefaultHasher>::new().hash_one(user))),
            (_, Some(_)) => None,
            ([only], None) if only.op.may_span_keys() => Some(Chain::Atomic(keys.sum())),
            _ => Some(Chain::Writes),
        };
        let lane_of = |command: &Command| match self.has_regions {
            true => command.key.position(),
            false => self.session.region().slots.shard(command.key.slot()).0.into(),
        };
        let is_common =
            |lane: &u64| chain == Some(Chain::Writes) && commands[1..].iter().all(|command| lane_of(command) == *lane);
        Footprint { class: self.class(commands), keys, chain, lane: commands.first().map(lane_of).filter(is_common) }
    }

    fn class(&self, commands: &[Command]) -> Class {
        let backend = &self.server.backend;
        let may_be_lock =
            |command: &Command| self.has_regions && backend.hint(&command.key).is_none_or(|hint| hint.is_brief);
        match commands.first().map(|command| &command.op) {
            Some(Op::CompareDelete { .. }) => Class::Unlock,
            Some(op) if op.logs_out(0) && commands.iter().any(may_be_lock) => Class::Unlock,
            Some(op) if op.logs_out(0) => Class::Delete,
            Some(op @ Op::SetExpiry { expiry: Expiry::At { .. }, .. }) if op.logs_out(backend.now_ms()) => {
                Class::Delete
            }
            Some(op) if may_release(op) && backend.hint(&commands[0].key).is_some_and(|hint| hint.is_brief) => {
                Class::Release
            }
            _ => Class::Write,
        }
    }
}

/// Whether an operation other than a delete may release its key, if that is a lock.
fn may_release(op: &Op) -> bool {
    matches!(
        op,
        Op::HashRemove { .. }
            | Op::HashRemoveOwned { .. }
            | Op::SetRemove { .. }
            | Op::SortedRemove { .. }
            | Op::ListRemove { .. }
            | Op::SetPop { .. }
            | Op::SortedPop { .. }
            | Op::ListPop { .. }
            | Op::Rename { .. }
            | Op::SetExpiry { expiry: Expiry::After { ms: ..1_000 }, .. }
    )
}
