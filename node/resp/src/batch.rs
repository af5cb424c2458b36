//! Combines commands of one connection into one call to the region.
//!
//! Clients may send many commands before they read a reply: in a pipeline, or when the requests of an application
//! share a connection. That should cost few calls to the region, not one per command. Each read sees what the same client wrote
//! before it, and nothing that it wrote after it: see `batch/waves.rs`. Scripts take several steps; those that work on different
//! sessions run beside each other.

mod waves;

use self::waves::{Told, Waves};
use super::{
    command_plan::{OnRead, OnWrite, Plan, READS_MAX, reply_from, reply_from_reads, unexpected},
    command_table::Spec,
    error::Error,
    reply::Reply,
    server::Server,
    session::Session,
    slow_log,
};
use futures::future::{BoxFuture, join_all};
use sojourn_cluster::backend::Read;
use sojourn_core::{Answer, Command, Key};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// The most commands in one batch.
pub const COMMANDS_MAX: usize = 1_024;

/// The most sessions in a connection's first call, when their size is not known yet.
const READS_AT_FIRST: usize = 16;

/// If the replies to one call exceed this size, the next call reads fewer sessions.
const REPLY_BYTES_LARGE: usize = 4 << 20;

/// The most bytes written in one batch.
pub const WRITE_BYTES_MAX: usize = 4 << 20;

/// The most commands in one batch that take several steps.
const TASKS_MAX: usize = 64;

/// The commands that wait to be sent to the region.
pub struct Batch {
    entries: Vec<Entry>,
    waves: Waves,
    tasks: Vec<BoxFuture<'static, Result<Reply, Error>>>,
    /// The sessions that the tasks work on.
    task_keys: BTreeSet<Key>,
    /// Replies of commands that did not need the region, but must follow the replies of the commands before them.
    staged: Reply,
    bytes: usize,
    /// The most sessions to read in one call, adapted to the size of the last replies.
    reads_max: usize,
}

impl Default for Batch {
    fn default() -> Self {
        Self {
            entries: Vec::new(),
            waves: Waves::default(),
            tasks: Vec::new(),
            task_keys: BTreeSet::new(),
            staged: Reply::default(),
            bytes: 0,
            reads_max: READS_AT_FIRST,
        }
    }
}

/// What the region has answered to a batch.
pub struct Results {
    waves: Vec<Told>,
    replies: Vec<Result<Reply, Error>>,
    took: Duration,
}

struct Entry {
    about: CommandInfo,
    key: Option<Key>,
    then: PendingReply,
}

enum PendingReply {
    /// The reply is already in `staged`, up to this position.
    Staged(usize),
    /// The wave of the command's writes, and how many they are.
    Write(usize, usize, OnWrite),
    /// The same for its reads.
    Read(usize, usize, OnRead),
    Task,
    /// An error from before the command reached the region, which is counted already.
    Failed(Error),
}

impl Entry {
    /// Whether its command waits for the region, and not only for its turn.
    fn is_timed(&self) -> bool {
        matches!(self.then, PendingReply::Write(..) | PendingReply::Read(..) | PendingReply::Task)
    }
}

/// What a batch needs to know of a command.
#[derive(Clone, Copy)]
pub struct CommandInfo {
    /// The command.
    pub spec: &'static Spec,
    /// Whether its reply is suppressed by `CLIENT REPLY`.
    pub silent: bool,
    /// How many arguments it has, including its name.
    pub words: usize,
    /// The total length of its arguments in bytes.
    pub bytes: usize,
}

impl Batch {
    /// Whether there are no commands.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Takes replies that must follow those of the commands in the batch.
    pub fn staged(&mut self) -> &mut Reply {
        &mut self.staged
    }

    /// Whether the batch must be sent before `plan` can be added.
    pub fn must_flush_before(&self, plan: &Plan) -> bool {
        match plan {
            Plan::Done => false,
            Plan::Writes(commands, _) => commands.iter().any(|command| self.is_held_by_task(command)),
            Plan::Reads(reads, _) => {
                let before = self.waves.read_count();
                let many = before > 0 && before + reads.len() > self.reads_max;
                many || reads.iter().any(|read| self.may_change_in_task(read))
            }
            Plan::Apart(keys, _) => keys.iter().any(|key| self.task_keys.contains(key) || self.waves.uses(key)),
            Plan::Task(_) | Plan::Decide(_) | Plan::Script(_) | Plan::Exec => !self.is_empty(),
        }
    }

    /// Whether a task in the batch may change what `read` should see.
    fn may_change_in_task(&self, read: &Read) -> bool {
        !self.tasks.is_empty() && read.query.key().is_none_or(|key| self.task_keys.contains(key))
    }

    /// Whether a task in the batch works on a session that `command` names.
    fn is_held_by_task(&self, command: &Command) -> bool {
        if self.tasks.is_empty() {
            return false;
        }
        let mut keys = Vec::new();
        command.push_keys(&mut keys);
        keys.into_iter().any(|key| self.task_keys.contains(key))
    }

    /// Whether the batch has reached a limit and should be sent.
    pub fn is_full(&self) -> bool {
        let is_long = self.entries.len() >= COMMANDS_MAX || self.tasks.len() >= TASKS_MAX;
        is_long || self.waves.read_count() >= self.reads_max || self.bytes >= WRITE_BYTES_MAX
    }

    /// Adds a planned command. [`Plan::Task`] and [`Plan::Exec`] must not be added, as they run by themselves, and [`Plan::Decide`]
    /// and [`Plan::Script`] only as what their method `apart` makes of them.
    pub fn add(&mut self, about: CommandInfo, plan: Plan) {
        self.bytes += about.bytes;
        let (key, then) = match plan {
            Plan::Writes(commands, on) => {
                let (key, count) = (commands.first().map(|command| command.key.clone()), commands.len());
                (key, PendingReply::Write(self.waves.write(commands), count, on))
            }
            Plan::Reads(reads, on) => {
                let (key, count) = (reads.first().and_then(|read| read.query.key()).cloned(), reads.len());
                (key, PendingReply::Read(self.waves.read(reads), count, on))
            }
            Plan::Apart(keys, task) => {
                let key = keys.first().cloned();
                self.task_keys.extend(keys);
                self.tasks.push(task);
                (key, PendingReply::Task)
            }
            Plan::Done | Plan::Task(_) | Plan::Decide(_) | Plan::Script(_) | Plan::Exec => {
                (None, PendingReply::Staged(self.staged.len()))
            }
        };
        self.entries.push(Entry { about, key, then });
    }

    /// Adds a command that failed before it reached the region, so that its error is sent in order.
    pub fn add_failed(&mut self, about: CommandInfo, error: Error) {
        self.entries.push(Entry { about, key: None, then: PendingReply::Failed(error) });
    }

    /// Sends the commands to the region and writes all replies in order.
    pub async fn flush(&mut self, server: &Server, session: &mut Session, reply: &mut Reply) {
        if self.entries.is_empty() {
            return;
        }
        let read = if session.unheard.is_empty() { Vec::new() } else { self.waves.read_keys() };
        let results = self.execute(server).await;
        for (key, answer) in read.iter().zip(results.waves.iter().flat_map(|wave| wave.answers.as_slice())) {
            if let (Some(key), Ok(Answer::Record(Some(view)))) = (key, answer) {
                session.unheard.found(&*server.backend, key, view.home);
            }
        }
        self.write_replies(results, server, session, reply);
    }

    /// Takes the commands out, to be sent while further ones are added.
    pub fn take(&mut self) -> Self {
        std::mem::replace(self, Self { reads_max: self.reads_max, ..Self::default() })
    }

    /// The keys that the commands use; `None` if one of them concerns keys that it does not name.
    pub fn keys(&self) -> Option<Vec<Key>> {
        let mut keys = self.waves.keys()?;
        keys.extend(self.task_keys.iter().cloned());
        Some(keys)
    }

    /// How much of a batch's limits the commands use, as the largest share of any.
    pub fn load(&self) -> f64 {
        let limits = [
            (self.entries.len(), COMMANDS_MAX),
            (self.tasks.len(), TASKS_MAX),
            (self.waves.read_count(), self.reads_max),
            (self.bytes + self.staged.len(), WRITE_BYTES_MAX),
        ];
        limits.into_iter().map(|(used, max)| used as f64 / max as f64).fold(0.0, f64::max)
    }

    /// Sends the commands to the region. [`Self::write_replies`] must follow.
    pub async fn execute(&mut self, server: &Server) -> Results {
        let started = Instant::now();
        let tasks = std::mem::take(&mut self.tasks);
        self.task_keys.clear();
        let (waves, replies) = match tasks.is_empty() {
            true => (self.waves.carry_out(server).await, Vec::new()),
            false => tokio::join!(self.waves.carry_out(server), join_all(tasks)),
        };
        Results { waves, replies, took: started.elapsed() }
    }

    /// Writes all replies in order, which empties the batch.
    pub fn write_replies(&mut self, results: Results, server: &Server, session: &mut Session, reply: &mut Reply) {
        let Results { mut waves, replies, took } = results;
        let mut replies = replies.into_iter();
        for alike in self.entries.chunk_by(|one, next| one.about.spec.index == next.about.spec.index) {
            let calls = alike.iter().filter(|entry| entry.is_timed()).count() as u64;
            server.stats.per_command.add_time(alike[0].about.spec, calls, took);
        }
        // The batch took this long as a whole, so only its first command is noted as slow.
        if let Some(Entry { about, key, .. }) = self.entries.iter().find(|entry| entry.is_timed()) {
            slow_log::note(server, session, about.spec, about.words, key.as_ref(), took);
        }
        self.bytes = 0;
        let (mut staged_from, bytes_before) = (0, reply.len());
        for Entry { about, then, .. } in self.entries.drain(..) {
            let begin = reply.len();
            let is_counted = matches!(then, PendingReply::Failed(_));
            let told = match then {
                PendingReply::Staged(end) => {
                    reply.append(&self.staged.as_bytes()[staged_from..end]);
                    staged_from = end;
                    Ok(())
                }
                PendingReply::Write(wave, count, on) => reply_from(reply, &mut waves[wave].outcomes, count, on),
                PendingReply::Read(wave, count, on) => {
                    reply_from_reads(&server.stats, reply, &mut waves[wave].answers, count, on)
                }
                PendingReply::Task => replies.next().unwrap_or_else(unexpected).map(|own| reply.append(own.as_bytes())),
                PendingReply::Failed(error) => Err(error),
            };
            if let Err(error) = told {
                if !is_counted {
                    server.stats.per_command.count_failed(about.spec);
                }
                tell_error(server, reply, begin, &error);
            }
            if about.silent {
                reply.truncate(begin);
            }
        }
        self.reads_max = match reply.len() - bytes_before {
            ..REPLY_BYTES_LARGE => (self.reads_max * 2).min(READS_MAX),
            _ => (self.reads_max / 4).max(1),
        };
        self.staged.clear(STAGED_BYTES_KEPT);
        self.entries.shrink_to(ENTRIES_KEPT);
    }
}

/// How much capacity a connection keeps between batches.
const ENTRIES_KEPT: usize = 32;
const STAGED_BYTES_KEPT: usize = 1_024;

/// Replaces the reply that a command has written since `begin` by an error.
pub fn tell_error(server: &Server, reply: &mut Reply, begin: usize, error: &Error) {
    server.stats.count_error(error);
    reply.truncate(begin);
    reply.error(&error.0);
}
