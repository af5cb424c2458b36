//! Runs the requests of a connection, one after the other.
//!
//! Most of them only join the [batch] that goes to the region together. Before one that must not join it, the batch is sent, so
//! replies and effects keep the order of the requests.

use super::{
    args::Args,
    batch::{self, Batch, CommandInfo},
    call::{self, Call},
    command_plan::Plan,
    command_table::{Spec, flag},
    commands,
    error::{Error, OVERLOADED},
    namespace_policy,
    reply::Reply,
    semantics::Semantics,
    server::Server,
    session::{ReplyMode, Session},
    slow_log,
    tracking::{Choice, Modes},
    transaction,
};
use sojourn_cluster::api::Horizon;
use sojourn_core::{Key, admission::Priority};
use std::{collections::BTreeSet, sync::Arc, time::Instant};

/// The parts of a connection that are needed to run requests.
pub struct Run<'a> {
    /// The state that all connections share.
    pub server: &'a Arc<Server>,
    /// The connection's state.
    pub session: &'a mut Session,
    /// The commands that wait to be sent to the region.
    pub batch: &'a mut Batch,
    /// Where replies go.
    pub reply: &'a mut Reply,
}

impl Run<'_> {
    /// Runs one request, or adds it to the batch. `now` is set for requests that came from the client itself.
    pub async fn request(&mut self, args: Args<'_>, now: Option<Instant>) {
        let spec = match call::find(args) {
            Ok(found) => found,
            // The first line of HTTP/2.
            Err(_) if args.at(0) == b"PRI" => {
                return self.refuse(
                    format!("ERR {}", sojourn_gateway::wrong_port(&*self.server.backend, "Redis clients")).into(),
                );
            }
            Err(error) => {
                if let Some(spec) = commands::find(args.at(0)) {
                    self.server.stats.per_command.count_rejected(spec);
                }
                return self.refuse(error);
            }
        };
        let silent = self.take_silence();
        if let Some(now) = now {
            self.session.client.note_use(now, spec.index);
        }
        if self.server.hub.tracking.is_used() {
            self.track(spec, args);
        }
        let about =
            CommandInfo { spec, silent, words: args.len(), bytes: args.bytes(), semantics: Semantics::default() };
        if spec.has(flag::BARRIER) {
            self.flush().await;
        }
        match self.plan(spec, args, silent) {
            Ok(plan) => {
                let about = CommandInfo { semantics: Semantics::of(spec, args, &plan), ..about };
                self.session.count(&self.server.gate.symptoms().callers, namespace_policy::saves(plan.writes_known()));
                if self.session.tracking.as_ref().is_some_and(|modes| modes.no_loop) {
                    self.server.hub.tracking.note_own(self.session.client.id, plan.writes_known());
                }
                let namespace = self.session.namespace.as_ref();
                let excess =
                    namespace.map(|namespace| namespace_policy::excess(self.server, namespace, plan.writes_known()));
                match self.check_quota(excess.unwrap_or_default()).await {
                    Ok(()) => self.execute(about, plan).await,
                    Err(error) => {
                        self.server.stats.per_command.count_failed(spec);
                        self.fail(about, error);
                    }
                }
            }
            Err(error) => self.fail(about, error),
        }
    }

    /// Notes what a command reads and changes, unless it is only queued. Then the exception ends that was made for it.
    fn track(&mut self, spec: &Spec, args: Args<'_>) {
        if self.session.transaction.is_some() {
            return;
        }
        self.note_keys(spec, args);
        if let Some(modes) = &mut self.session.tracking
            && spec.name != "multi"
            && !spec.name.starts_with("client|")
        {
            modes.excepted = false;
        }
    }

    /// Notes what a command reads if its client tracks that, and what it changes. Must be called before the command runs.
    pub fn note_keys(&mut self, spec: &Spec, args: Args<'_>) {
        let (tracking, session) = (&self.server.hub.tracking, &mut *self.session);
        let Some(namespace) = session.namespace.as_ref().filter(|_| tracking.is_used()).map(|own| own.id) else {
            return;
        };
        let keys = || spec.keys_of(args).into_iter().filter_map(move |id| Key::new(namespace, id).ok());
        if !spec.has(flag::READONLY) {
            if changes_values(spec) {
                session.changed.extend(keys());
            }
            return;
        }
        let is_tracked = |modes: &Modes| modes.prefixes.is_none() && modes.excepted == (modes.choice == Choice::Chosen);
        if session.tracking.as_deref().is_some_and(is_tracked) {
            tracking.add_reader(&session.client, &self.server.topology(), keys());
            if Horizon::of(&*self.server.backend, namespace).is_some() {
                session.unheard.add(keys());
            }
        }
    }

    /// Refuses a request before it is known what it asks for.
    pub fn refuse(&mut self, error: Error) {
        let silent = self.take_silence();
        call::break_transaction(self.session);
        let (spec, semantics) = (commands::unknown(), Semantics::default());
        self.fail(CommandInfo { spec, silent, words: 0, bytes: 0, semantics }, error);
    }

    /// Refuses a request because of overload. In a transaction, that can only be its `EXEC`.
    pub fn shed(&mut self, priority: Priority) {
        self.session.count_refused(&self.server.gate.symptoms().callers, priority);
        if self.session.transaction.is_none() {
            return self.refuse(OVERLOADED);
        }
        self.session.end_transaction();
        self.refuse(format!("EXECABORT Transaction discarded because of: {}", OVERLOADED.0).into());
    }

    /// Runs a command's handler. A reply that is ready at once is staged if the replies of earlier commands are still
    /// missing.
    fn plan(&mut self, spec: &'static Spec, args: Args<'_>, silent: bool) -> Result<Plan, Error> {
        let waits = !self.batch.is_empty();
        let reply = if waits { self.batch.staged() } else { &mut *self.reply };
        reply.set_protocol(self.session.protocol);
        let begin = reply.len();
        let mut call = Call { args, spec, session: self.session, server: self.server, reply };
        let planned = call::plan(&mut call);
        // `CLIENT REPLY ON` gets a reply, although replies were off when it arrived.
        let silent = silent && !(spec.name == "client|reply" && call.session.reply_mode == ReplyMode::On);
        let silent = silent && !commands::replies_in_messages(spec);
        if planned.is_err() || silent && !waits {
            call.reply.truncate(begin);
        }
        planned
    }

    async fn execute(&mut self, about: CommandInfo, plan: Plan) {
        let plan = match plan {
            Plan::Decide(decision) => decision.apart(),
            Plan::Script(script) => script.apart(),
            plan => plan,
        };
        if self.batch.must_flush_before(&plan) {
            self.flush().await;
        }
        self.reply.set_protocol(self.session.protocol);
        match plan {
            Plan::Done if self.batch.is_empty() => {}
            Plan::Task(task) => {
                let (begin, started) = (self.reply.len(), Instant::now());
                let finished = task.await.and_then(|finish| finish(self.session, self.reply));
                self.end_run(about, begin, started, finished);
            }
            Plan::Exec => {
                let (begin, started) = (self.reply.len(), Instant::now());
                let finished = Box::pin(transaction::run(self)).await;
                self.end_run(about, begin, started, finished);
            }
            plan => {
                self.batch.add(self.server, self.session, about, plan);
                // With other regions, the connection stops reading instead, and writes replies as they come.
                if self.batch.is_full() && !self.batch.may_cross_regions() {
                    self.flush().await;
                }
            }
        }
    }

    /// Continues with a command that was planned before. `ready` is its reply, if planning produced one.
    pub async fn execute_planned(&mut self, about: CommandInfo, ready: &Reply, plan: Result<Plan, Error>) {
        match plan {
            Err(error) => self.fail(about, error),
            Ok(Plan::Done) if self.batch.is_empty() => self.reply.append(ready.as_bytes()),
            Ok(Plan::Done) => {
                self.batch.staged().append(ready.as_bytes());
                self.batch.add(self.server, self.session, about, Plan::Done);
            }
            Ok(plan) => Box::pin(self.execute(about, plan)).await,
        }
    }

    /// Sends the batch to the region and writes the replies.
    pub async fn flush(&mut self) {
        self.reply.set_protocol(self.session.protocol);
        self.batch.flush(self.server, self.session, self.reply).await;
    }

    fn fail(&mut self, about: CommandInfo, error: Error) {
        if !self.batch.is_empty() {
            return self.batch.add_failed(about, error);
        }
        let begin = self.reply.len();
        self.end(about, begin, Err(error));
    }

    /// Ends a command that was run by itself, and notes how long it took.
    fn end_run(&mut self, about: CommandInfo, begin: usize, started: Instant, finished: Result<(), Error>) {
        let (CommandInfo { spec, words, .. }, took) = (about, started.elapsed());
        self.server.stats.per_command.add_time(spec, 1, took);
        slow_log::note(self.server, self.session, spec, words, None, took);
        if finished.is_err() {
            self.server.stats.per_command.count_failed(spec);
        }
        self.end(about, begin, finished);
    }

    fn end(&mut self, about: CommandInfo, begin: usize, finished: Result<(), Error>) {
        if let Err(error) = finished {
            batch::tell_error(self.server, self.reply, begin, &about.semantics.word(error));
        }
        if about.silent {
            self.reply.truncate(begin);
        }
    }

    /// Whether to suppress the reply to the next command, which uses up a `CLIENT REPLY SKIP`.
    fn take_silence(&mut self) -> bool {
        match self.session.reply_mode {
            ReplyMode::On => false,
            ReplyMode::Off => true,
            ReplyMode::SkipNext => {
                self.session.reply_mode = ReplyMode::On;
                true
            }
        }
    }

    /// If the namespace is full, allows writes to existing sessions only.
    async fn check_quota(&mut self, created: BTreeSet<Key>) -> Result<(), Error> {
        let Some(namespace) = self.session.namespace.clone().filter(|_| !created.is_empty()) else { return Ok(()) };
        // Earlier commands of the batch may create the same sessions.
        self.flush().await;
        namespace_policy::check_all_exist(self.server, &namespace, created).await
    }
}

/// Whether copies may be old after a command. A deadline is in none.
fn changes_values(spec: &Spec) -> bool {
    let is_script = spec.has(flag::MOVABLEKEYS);
    let moves_deadline = matches!(spec.name, "expire" | "pexpire" | "expireat" | "pexpireat" | "persist" | "getex");
    is_script || spec.has(flag::WRITE) && !moves_deadline
}
