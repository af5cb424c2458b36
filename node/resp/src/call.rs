//! Checks a command before its handler runs, and gives the handler what it needs.

use super::{
    args::Args,
    command_plan::{Plan, Planned, Results},
    command_table::{NO_KEYS, Spec, flag},
    commands,
    error::{self, Error},
    namespace_policy,
    reply::Reply,
    server::Server,
    session::{QUEUED_BYTES_MAX, QUEUED_COMMANDS_MAX, SelectedNamespace, Session},
    slow_log,
};
use sojourn_core::{Command, Key, Op, Outcome, Slot, admission::Priority};
use sojourn_gateway::access::Login;
use std::{sync::Arc, time::Instant};

/// A command with everything that its handler needs.
pub struct Call<'a> {
    /// The request.
    pub args: Args<'a>,
    /// The command's entry in the command table.
    pub spec: &'static Spec,
    /// The state of the connection.
    pub session: &'a mut Session,
    /// The state that all connections share.
    pub server: &'a Arc<Server>,
    /// Takes the reply if the command does not need the region.
    pub reply: &'a mut Reply,
}

impl Call<'_> {
    /// The connection's current namespace.
    ///
    /// # Errors
    /// `NOAUTH` if the connection has not authenticated to a namespace.
    pub fn namespace(&self) -> Result<&Arc<SelectedNamespace>, Error> {
        self.session.namespace()
    }

    /// The key of the session whose id is argument `index`.
    ///
    /// # Errors
    /// The id is empty or longer than 512 bytes.
    pub fn key(&self, index: usize) -> Result<Key, Error> {
        Ok(Key::new(self.namespace()?.id, self.args.at(index))?)
    }

    /// The keys of the sessions whose ids are the arguments from `index` on.
    ///
    /// # Errors
    /// As [`Call::key`].
    pub fn keys_from(&self, index: usize) -> Result<Vec<Key>, Error> {
        let namespace = self.namespace()?.id;
        self.args.from(index).iter().map(|id| Ok(Key::new(namespace, id)?)).collect()
    }

    /// The keys of a command whose first argument is their number; `None` if there are fewer arguments.
    ///
    /// # Errors
    /// As [`Call::key`], or the number is none.
    pub fn numbered_keys(&self) -> Result<Option<Vec<Key>>, Error> {
        let count = self.unsigned::<usize>(1).filter(|count| *count > 0);
        let count = count.ok_or(Error::new("ERR numkeys should be greater than 0"))?;
        let (namespace, ids) = (self.namespace()?.id, self.args.from(2));
        if count > ids.len() {
            return Ok(None);
        }
        ids.iter().take(count).map(|id| Ok(Key::new(namespace, id)?)).collect::<Result<_, Error>>().map(Some)
    }

    /// Creates a write with the namespace's rules. Its request id is still empty; the region fills it in.
    ///
    /// # Errors
    /// The namespace does not accept ids that Sojourn did not mint.
    pub fn command(&self, key: Key, op: Op) -> Result<Command, Error> {
        let namespace = self.namespace()?;
        let rules = namespace_policy::rules(namespace, &key, &op)?;
        Ok(Command::new(key, rules, op))
    }

    /// Plans a write to the session whose id is the first argument.
    ///
    /// # Errors
    /// As [`Call::key`] and [`Call::command`].
    pub fn write(
        &self,
        op: Op,
        on: impl FnOnce(&mut Reply, &mut Results<'_, Outcome>) -> Result<(), Error> + Send + 'static,
    ) -> Planned {
        Ok(Plan::writes(vec![self.command(self.key(1)?, op)?], on))
    }

    /// Replies `OK`, which leaves nothing to do.
    pub fn ok(&mut self) -> Planned {
        self.reply.ok();
        Ok(Plan::Done)
    }

    /// Argument `index` as an integer.
    ///
    /// # Errors
    /// The argument is not an integer.
    pub fn integer(&self, index: usize) -> Result<i64, Error> {
        super::codec::integer(self.args.at(index)).ok_or(error::NOT_INTEGER)
    }

    /// Whether argument `index` is the word `one` and not `other`.
    ///
    /// # Errors
    /// It is neither.
    pub fn is_rather(&self, index: usize, one: &str, other: &str) -> Result<bool, Error> {
        let is_one = self.args.is(index, one);
        if is_one || self.args.is(index, other) { Ok(is_one) } else { Err(error::SYNTAX) }
    }

    /// The number of members or elements that may follow the key as the last argument.
    ///
    /// # Errors
    /// It is negative or no integer, or `too_many` if more follows.
    pub fn optional_count(&self, too_many: impl FnOnce() -> Error) -> Result<Option<u64>, Error> {
        match self.args.len() {
            2 => Ok(None),
            3 => self.unsigned(2).map(Some).ok_or(Error::new("ERR value is out of range, must be positive")),
            _ => Err(too_many()),
        }
    }

    /// Argument `index` as an integer that is not negative; `None` if it is none, or too large for its type.
    pub fn unsigned<T: TryFrom<u64>>(&self, index: usize) -> Option<T> {
        u64::try_from(self.integer(index).ok()?).ok()?.try_into().ok()
    }

    /// The arguments from `index` on.
    pub fn words_from(&self, index: usize) -> Vec<Box<[u8]>> {
        self.args.from(index).iter().map(Into::into).collect()
    }

    /// A random number that nobody can guess.
    pub fn random(&self) -> u64 {
        self.server.backend.random_u64()
    }
}

/// Finds a command in the table, including its subcommand if it has any.
///
/// # Errors
/// The command does not exist, or the number of arguments is wrong.
pub fn find(args: Args<'_>) -> Result<&'static Spec, Error> {
    let mut spec = commands::find(args.at(0)).ok_or_else(|| error::unknown_command(args))?;
    if let Some(word) = args.get(1).filter(|_| !spec.subcommands.is_empty()) {
        spec = commands::find_subcommand(spec, word).ok_or_else(|| error::unknown_subcommand(spec.name, word))?;
    }
    if !spec.fits(args.len()) {
        return Err(error::wrong_arity(spec.name));
    }
    if args.len() > spec.arguments_max() {
        let (name, most) = (spec.name, spec.arguments_max() - 1);
        return Err(format!("ERR too many arguments for '{name}' command, at most {most}").into());
    }
    Ok(spec)
}

/// Plans a command: checks whether it is allowed now, then queues it if the connection is in a `MULTI`, or runs its
/// handler. It counts as a call when its handler runs.
///
/// # Errors
/// The error to send to the client.
pub fn plan(call: &mut Call<'_>) -> Planned {
    let (server, spec) = (call.server, call.spec);
    if let Err(error) = check(call) {
        server.stats.per_command.count_rejected(spec);
        break_transaction(call.session);
        return Err(error);
    }
    if call.session.transaction.is_some() && !commands::runs_in_multi(call.spec) {
        return queue(call);
    }
    if call.server.hub.is_monitored() {
        super::monitor::tell(call);
    }
    server.stats.count_call(spec);
    // The others are timed with what they ask of the region.
    let started = (spec.keys == NO_KEYS).then(Instant::now);
    let planned = commands::carry_out(call);
    match (&planned, started) {
        (Ok(Plan::Done), Some(started)) => {
            let took = started.elapsed();
            server.stats.per_command.add_time(spec, 1, took);
            slow_log::note(server, call.session, spec, call.args.len(), None, took);
        }
        (Ok(_), _) => {}
        (Err(_), _) => server.stats.per_command.count_failed(spec),
    }
    planned
}

/// Makes the next `EXEC` fail, since a command could not be queued.
pub fn break_transaction(session: &mut Session) {
    if let Some(transaction) = &mut session.transaction {
        transaction.broken = true;
    }
}

/// Checks whether a command is allowed now.
///
/// # Errors
/// The error to send to the client.
pub fn check(call: &mut Call<'_>) -> Result<(), Error> {
    let (spec, is_counted) = (call.spec, std::mem::take(&mut call.session.is_counted));
    if !spec.has(flag::NO_AUTH) {
        call.namespace()?;
    }
    if let Some(login) = &call.session.login {
        if !call.session.may_write && (spec.has(flag::WRITE) || commands::affects_others(spec)) {
            return Err(commands::no_permission(&login.name, spec));
        }
        // Each step was counted when it came, or with its script.
        if !is_counted && !call.session.runs_steps {
            check_rate(call, login)?;
        }
    }
    if call.session.is_subscriber_only() && !commands::runs_subscribed(spec) {
        return Err(format!(
            "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this \
             context",
            spec.name
        )
        .into());
    }
    if call.server.options.cluster {
        check_slot(call)?;
    }
    if call.session.transaction.is_some() && spec.has(flag::NO_MULTI) {
        return Err(Error::new("ERR Command not allowed inside a transaction"));
    }
    if call.session.transaction.is_some() && spec.name == "select" {
        commands::check_queued_select(call)?;
    }
    Ok(())
}

fn check_rate(call: &Call<'_>, login: &Login) -> Result<(), Error> {
    let priority = || crate::priority::of(call.server, call.session, call.spec, call.args);
    // Refusing one of these would change what the next commands do.
    if call.server.gate.may_ask(login, || priority().unwrap_or(Priority::Existing))
        || matches!(call.spec.name, "select" | "multi" | "exec" | "discard")
    {
        return Ok(());
    }
    // phpredis returns `false` for `ERR`, as for a missing key. Health checks recognise a busy node by that code.
    let code = if priority().is_some() || call.spec.name == "watch" { "RATELIMIT" } else { "ERR" };
    let (name, most) = (&login.name, login.user.requests_per_s_max);
    Err(format!("{code} rate limit exceeded: user {name} may send {most} requests per second to this node").into())
}

/// In cluster mode, checks that all keys are in one slot and that no other node leads its shard.
fn check_slot(call: &Call<'_>) -> Result<(), Error> {
    let mut slots = call.spec.keys_of(call.args).into_iter().map(Slot::of);
    let Some(slot) = slots.next() else { return Ok(()) };
    if slots.any(|other| other != slot) {
        return Err(error::CROSS_SLOT);
    }
    let topology = call.server.topology();
    // Without a leader, the command waits here for the next.
    let Some(leader) = topology.leader(topology.slots().shard(slot)) else { return Ok(()) };
    let reads_anywhere = call.session.reads_anywhere && call.spec.has(flag::READONLY);
    if leader.id != topology.this_node && !reads_anywhere {
        // Clients take the last colon for that before the port, and what stands before it for the host as it is.
        let address = leader.addresses.resp.replace(['[', ']'], "");
        return Err(format!("MOVED {} {address}", slot.number()).into());
    }
    Ok(())
}

fn queue(call: &mut Call<'_>) -> Planned {
    let Some(transaction) = &mut call.session.transaction else { return Ok(Plan::Done) };
    transaction.bytes += call.args.bytes();
    if transaction.queue.len() >= QUEUED_COMMANDS_MAX || transaction.bytes > QUEUED_BYTES_MAX {
        transaction.broken = true;
        transaction.queue.clear();
        return Err(Error::new("ERR transaction too large: MULTI has too many commands or too much data"));
    }
    transaction.queue.push(call.args.to_owned());
    call.session.client.details.lock().queued = Some(transaction.queue.len());
    call.reply.simple("QUEUED");
    Ok(Plan::Done)
}
