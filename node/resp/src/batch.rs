//! The commands of one connection that wait for their replies.
//!
//! Clients may send many commands before they read a reply: in a pipeline, or when the requests of an application share a connection.
//! Each starts as soon as `order` allows, and those that start together share a call to the region. Replies keep their order, and
//! none waits for a later command that needs another region.

mod calls;
mod entry;
mod order;

pub use order::Class;

use super::{
    chunks,
    command_plan::{Plan, READS_MAX, reply_from_reads, reply_from_writes, unexpected},
    command_table::Spec,
    error::Error,
    reply::Reply,
    semantics::Semantics,
    server::Server,
    session::Session,
    slow_log,
};
use calls::{Calls, Response};
use entry::{Context, Entry, Work};
use order::{Chain, Earlier};
use sojourn_core::Answer;
use std::{collections::VecDeque, future::poll_fn, mem::take, sync::Arc, task::Poll, time::Duration};
use tokio::time::Instant;

/// The most commands in one batch. A write counts once per key.
pub const COMMANDS_MAX: usize = 1_024;

/// The most sessions in a connection's first call, when their size is not known yet.
const READS_AT_FIRST: usize = 16;

/// If the replies to one call exceed this size, the next call reads fewer sessions.
const REPLY_BYTES_LARGE: usize = 4 << 20;

/// The most bytes written in one batch.
pub const WRITE_BYTES_MAX: usize = 4 << 20;

/// The most commands in one batch that take several steps.
const TASKS_MAX: usize = 64;

/// How much capacity a connection keeps between batches.
const ENTRIES_KEPT: usize = 16;

/// See the module's documentation.
pub struct Batch {
    entries: VecDeque<Entry>,
    /// A place for each response of the entries, in their order.
    responses: VecDeque<Option<Response>>,
    /// How many entries and responses have left the batch.
    replied: (usize, usize),
    calls: Calls,
    /// How many entries have not started, and how many have not ended.
    waiting: usize,
    unfinished: usize,
    /// Whether an entry was added or has ended since the waiting ones were looked at.
    has_changed: bool,
    /// Whether a command is known to wait for another region.
    is_slow: bool,
    has_regions: bool,
    /// The reply of a command that does not need the region, until it is added.
    staged: Reply,
    /// The sum of [`Entry::load`].
    load: [usize; 4],
    /// The most sessions to read at once, adapted to the size of the last replies.
    reads_max: usize,
    /// The responses and bytes that were replied since that was adapted.
    sample: (usize, usize),
    /// The earliest time at which the command that is added next can have been sent.
    pub next_sent_after: Option<Instant>,
}

impl Default for Batch {
    fn default() -> Self {
        Self {
            entries: VecDeque::new(),
            responses: VecDeque::new(),
            replied: (0, 0),
            calls: Calls::default(),
            waiting: 0,
            unfinished: 0,
            has_changed: false,
            is_slow: false,
            has_regions: false,
            staged: Reply::default(),
            load: [0; 4],
            reads_max: READS_AT_FIRST,
            sample: (0, 0),
            next_sent_after: None,
        }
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
    /// How its error is worded.
    pub(crate) semantics: Semantics,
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

    /// Whether it has commands that may wait for other regions.
    pub fn may_cross_regions(&self) -> bool {
        self.has_regions && !self.is_empty()
    }

    /// Since when the first command has been waiting for the region.
    pub fn since(&self) -> Option<Instant> {
        self.entries.front()?.since
    }

    /// The earliest time at which the first command can have been sent.
    pub fn sent_after(&self) -> Option<Instant> {
        self.entries.front()?.sent_after
    }

    /// Whether the batch must end before `plan` can be added.
    pub fn must_flush_before(&self, plan: &Plan) -> bool {
        match plan {
            // Its reply is staged already.
            Plan::Done => false,
            Plan::Writes(..) | Plan::Apart(_) => self.is_full(),
            Plan::Reads(reads, _) => {
                self.is_full() || self.load[2] > 0 && self.load[2] + reads.len() > self.limits()[2]
            }
            Plan::Task(_) | Plan::Decide(_) | Plan::Script(_) | Plan::Exec => !self.is_empty(),
        }
    }

    /// Whether the batch has reached a limit.
    pub fn is_full(&self) -> bool {
        let (used, max) = (&self.load, self.limits());
        used[0] >= max[0] || used[1] >= max[1] || used[2] >= max[2] || used[3] >= max[3]
    }

    /// Commands that are in flight leave room for as many again.
    fn limits(&self) -> [usize; 4] {
        let times = 1 + usize::from(self.since().is_some());
        [times * COMMANDS_MAX, times * TASKS_MAX, times * self.reads_max, times * WRITE_BYTES_MAX]
    }

    /// Adds a planned command. [`Plan::Task`] and [`Plan::Exec`] must not be added, as they run by themselves, and [`Plan::Decide`]
    /// and [`Plan::Script`] only as what their method `apart` makes of them.
    pub fn add(&mut self, server: &Server, session: &Session, about: CommandInfo, plan: Plan) {
        if self.is_empty() {
            self.has_regions = server.backend.world().is_some();
        }
        let entry = Entry::new(about, plan, &Context { server, session, has_regions: self.has_regions });
        let entry = entry.unwrap_or_else(|| Entry::finished(about, Work::Ready(take(&mut self.staged))));
        self.push(entry);
    }

    /// Adds a command that failed before it reached the region, so that its error is sent in order.
    pub fn add_failed(&mut self, about: CommandInfo, error: Error) {
        self.push(Entry::finished(about, Work::Failed(error)));
    }

    fn push(&mut self, entry: Entry) {
        self.load.iter_mut().zip(entry.load()).for_each(|(used, more)| *used += more);
        self.responses.extend(std::iter::repeat_with(|| None).take(entry.responses));
        if entry.responses > 0 {
            (self.waiting, self.unfinished, self.has_changed) = (self.waiting + 1, self.unfinished + 1, true);
        }
        self.entries.push_back(Entry { sent_after: self.next_sent_after, ..entry });
    }

    /// Runs all commands and writes their replies.
    pub async fn flush(&mut self, server: &Arc<Server>, session: &mut Session, reply: &mut Reply) {
        if !self.is_empty() {
            self.run_until(server, Self::is_done).await;
            self.write_replies(server, session, reply);
        }
    }

    /// Whether all commands have ended.
    pub fn is_done(&self) -> bool {
        self.unfinished == 0
    }

    /// Whether all commands have ended, or one is known to wait for another region.
    pub fn is_done_or_slow(&self) -> bool {
        self.unfinished == 0 || self.is_slow
    }

    /// Whether the first command has ended.
    pub fn has_reply(&self) -> bool {
        self.entries.front().is_some_and(|entry| entry.missing == 0)
    }

    /// Runs the commands until the batch `is_ready`. Cancelling this loses nothing.
    pub async fn run_until(&mut self, server: &Arc<Server>, is_ready: fn(&Self) -> bool) {
        poll_fn(|context| {
            loop {
                if take(&mut self.has_changed) && self.waiting > 0 {
                    self.start(server);
                }
                self.receive(context);
                if !self.has_changed || self.waiting == 0 {
                    return if is_ready(self) { Poll::Ready(()) } else { Poll::Pending };
                }
            }
        })
        .await;
    }

    /// Starts the commands that need not wait for earlier ones.
    fn start(&mut self, server: &Arc<Server>) {
        if self.entries.len() == 1
            && let entry = &mut self.entries[0]
            && self.calls.start_direct(server, self.replied, &mut entry.work)
        {
            entry.since.get_or_insert_with(Instant::now);
            (entry.is_running, self.waiting) = (true, 0);
            return;
        }
        let (mut writes, mut reads) = <((Vec<_>, Vec<_>), (Vec<_>, Vec<_>))>::default();
        let (now, mut earlier, mut next_place) = (Instant::now(), Earlier::default(), self.replied.1);
        let are_all = |kind| {
            self.entries.iter().all(|entry| {
                entry.missing == 0 || !entry.is_running && (entry.footprint.class, entry.footprint.chain) == kind
            })
        };
        let are_alike = self.unfinished == 1
            || are_all((Class::Read, Some(Chain::Reads)))
            || are_all((Class::Write, Some(Chain::Writes)));
        for (number, entry) in (self.replied.0..).zip(&mut self.entries) {
            let first_place = next_place;
            next_place += entry.responses;
            entry.since.get_or_insert(now);
            let starts = entry.missing > 0 && !entry.is_running && (are_alike || earlier.allow(&entry.footprint));
            if entry.missing > 0 && !are_alike {
                earlier.add(&entry.footprint, starts);
            }
            if !starts {
                continue;
            }
            (entry.is_running, self.waiting) = (true, self.waiting - 1);
            let addresses = (first_place..next_place).map(|place| (number, place));
            match &mut entry.work {
                Work::Writes(commands, _) if commands.len() > chunks::KEYS_MAX => {
                    self.calls.write_in_chunks(server, addresses.collect(), take(commands))
                }
                Work::Reads(own, ..) if own.len() > chunks::KEYS_MAX => {
                    self.calls.read_in_chunks(server, addresses.collect(), take(own).into_vec())
                }
                Work::Writes(commands, _) => writes.extend(addresses.zip(take(commands))),
                Work::Reads(own, ..) if entry.footprint.chain.is_none() => {
                    self.calls.read(server, (addresses.collect(), take(own).into_vec()), true)
                }
                Work::Reads(own, ..) => {
                    reads.0.reserve(self.waiting + 1);
                    reads.1.reserve(self.waiting + 1);
                    reads.0.extend(addresses);
                    reads.1.extend(own.drain(..));
                }
                Work::Task(_, Some(program)) => writes.extend(addresses.zip([program.command()])),
                Work::Task(task, None) => {
                    addresses.zip(task.take()).for_each(|(address, task)| self.calls.run(address, task))
                }
                Work::Ready(_) | Work::Failed(_) => {}
            }
        }
        self.calls.write(server, writes);
        // Without other regions, no answer comes before the rest.
        self.calls.read(server, reads, !self.has_regions);
    }

    fn receive(&mut self, context: &mut std::task::Context<'_>) {
        let mut now = None;
        self.is_slow |= self.calls.poll(context, |(number, place), response| {
            let Some(entry) = number.checked_sub(self.replied.0).map(|at| &mut self.entries[at]) else { return };
            let place = &mut self.responses[place - self.replied.1];
            *place = Some(match (&mut entry.work, response) {
                _ if place.is_some() => return,
                (Work::Task(_, program), Response::Outcome(outcome)) => {
                    match program.take().map(|program| program.reply(outcome)) {
                        Some(Some(reply)) => Response::Reply(reply),
                        Some(None) => {
                            (entry.is_running, entry.footprint.chain, entry.footprint.lane) = (false, None, None);
                            (self.waiting, self.has_changed) = (self.waiting + 1, true);
                            return;
                        }
                        // It came early before.
                        None => return,
                    }
                }
                (_, response) => response,
            });
            entry.missing -= 1;
            if entry.missing == 0 {
                let now = *now.get_or_insert_with(Instant::now);
                entry.took = now - entry.since.unwrap_or(now);
                (self.unfinished, self.has_changed) = (self.unfinished - 1, true);
            }
        });
    }

    /// Writes the replies of the first commands, as far as they have ended.
    pub fn write_replies(&mut self, server: &Server, session: &mut Session, reply: &mut Reply) {
        let (count, bytes_before) = (self.entries.iter().take_while(|entry| entry.missing == 0).count(), reply.len());
        let ended = &self.entries.make_contiguous()[..count];
        note_times(server, session, ended);
        note_blocked(server, session, ended);
        reply.set_protocol(session.protocol);
        for entry in self.entries.drain(..count) {
            self.load.iter_mut().zip(entry.load()).for_each(|(used, less)| *used -= less);
            self.replied = (self.replied.0 + 1, self.replied.1 + entry.responses);
            self.sample.0 += entry.responses;
            let responses = self.responses.drain(..entry.responses).flatten();
            write_reply(server, session, reply, entry, responses);
        }
        self.sample.1 += reply.len() - bytes_before;
        if self.is_empty() || self.sample.0 >= self.reads_max {
            self.reads_max = match take(&mut self.sample).1 {
                ..REPLY_BYTES_LARGE => (self.reads_max * 2).min(READS_MAX),
                _ => (self.reads_max / 4).max(1),
            };
        }
        if self.is_empty() {
            self.is_slow = false;
            // A client that pipelines will do so again.
            self.entries.shrink_to((2 * count).clamp(ENTRIES_KEPT, 4 * ENTRIES_KEPT));
            self.responses.shrink_to(self.entries.capacity());
        }
    }
}

fn note_times(server: &Server, session: &Session, entries: &[Entry]) {
    for alike in entries.chunk_by(|one, next| (one.about.spec.index, one.took) == (next.about.spec.index, next.took)) {
        let calls = alike.iter().filter(|entry| entry.responses > 0).count() as u64;
        server.stats.per_command.add_time(alike[0].about.spec, calls, alike[0].took);
    }
    // Commands that share a call take the same time, so only the first of the slowest is noted.
    if let Some(Entry { about, key, took, .. }) =
        entries.iter().rev().filter(|entry| entry.responses > 0).max_by_key(|entry| entry.took)
    {
        slow_log::note(server, session, about.spec, about.words, key.as_ref(), *took);
    }
}

/// The first entry has held up the others. Those that arrived with it are a pipeline, whose client waits for all replies anyway.
fn note_blocked(server: &Server, session: &Session, entries: &[Entry]) {
    let [first, .., last] = entries else { return };
    if first.since == last.since || !server.caller.is_shared() {
        return;
    }
    for entry in entries.iter().rev().take_while(|entry| entry.since != first.since) {
        session
            .count_blocked(&server.stats, entry.since.map_or(Duration::ZERO, |since| (since + entry.took).elapsed()));
    }
}

fn write_reply(
    server: &Server,
    session: &mut Session,
    reply: &mut Reply,
    entry: Entry,
    mut responses: impl Iterator<Item = Response>,
) {
    let (begin, is_counted) = (reply.len(), matches!(entry.work, Work::Failed(_)));
    let written = match entry.work {
        Work::Ready(ready) => {
            reply.append(ready.as_bytes());
            Ok(())
        }
        Work::Failed(error) => Err(error),
        Work::Writes(_, on) => {
            let outcomes = responses
                .filter_map(|response| if let Response::Outcome(outcome) = response { Some(outcome) } else { None });
            reply_from_writes(reply, outcomes, entry.responses, on)
        }
        Work::Reads(_, on, tracked) => {
            let answers = responses
                .filter_map(|response| if let Response::Answer(answer) = response { Some(answer) } else { None });
            let mut tracked = tracked.into_iter();
            let answers = answers.inspect(|answer| {
                if let (Some(Some(key)), Ok(Answer::Record(Some(view)))) = (tracked.next(), answer) {
                    session.unheard.found(&*server.backend, &key, view.home);
                }
            });
            reply_from_reads(&server.stats, reply, answers, entry.responses, on)
        }
        Work::Task(..) => match responses.next() {
            Some(Response::Reply(own)) => own.map(|own| reply.append(own.as_bytes())),
            _ => unexpected(),
        },
    };
    if let Err(error) = written {
        if !is_counted {
            server.stats.per_command.count_failed(entry.about.spec);
        }
        tell_error(server, reply, begin, &entry.about.semantics.word(error));
    }
    if entry.about.silent {
        reply.truncate(begin);
    }
}

/// Replaces the reply that a command has written since `begin` by an error.
pub fn tell_error(server: &Server, reply: &mut Reply, begin: usize, error: &Error) {
    server.stats.count_error(error);
    reply.truncate(begin);
    reply.error(&error.0);
}
