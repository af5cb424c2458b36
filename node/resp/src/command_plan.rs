//! What a command's handler returns: the reads or writes that it needs, and how to write the reply from their
//! results.
//!
//! Handlers do not wait. They turn arguments into a [`Plan`], so that the connection can send the reads and writes of
//! many pipelined commands to the region in one call, and so that `EXEC` can combine them in one log entry.

use super::{
    batch::Class, drafting::Decision, error::Error, programs::Program, reply::Reply, scripting::Invocation,
    session::Session, stats::Stats,
};
use futures::future::BoxFuture;
use sojourn_cluster::backend::{Few, Read, Unavailable};
use sojourn_core::{Answer, Command, Key, Kind, Outcome, Projection, Query, View};
use std::sync::Arc;

/// The most sessions read in one call. All of them are in memory at the same time.
pub const READS_MAX: usize = 128;

/// Writes the reply from the results of a command's writes.
pub type OnWrite = Box<dyn FnOnce(&mut Reply, &mut Results<'_, Outcome>) -> Result<(), Error> + Send>;

/// Writes the reply from the results of a command's reads.
pub type OnRead = Box<dyn FnOnce(&mut Reply, &mut Results<'_, Answer>) -> Result<(), Error> + Send>;

/// The same as [`OnWrite`] for a function that needs nothing else.
pub type Tell = fn(&mut Reply, &mut Results<'_, Outcome>) -> Result<(), Error>;

/// Completes a [`Plan::Task`]: updates the connection's state and writes the reply.
pub type Finish = Box<dyn FnOnce(&mut Session, &mut Reply) -> Result<(), Error> + Send>;

/// What remains to be done for a command.
pub enum Plan {
    /// Nothing: the reply is written already.
    Done,
    /// Writes that do not depend on each other.
    Writes(Vec<Command>, OnWrite),
    /// Reads.
    Reads(Few<Read>, OnRead),
    /// Several dependent steps. They start after all earlier commands have been answered.
    Task(BoxFuture<'static, Result<Finish, Error>>),
    /// Several dependent steps that concern only some sessions and return the reply. They run beside earlier and later
    /// commands on other sessions.
    Apart(Job),
    /// Reads and writes that depend on each other, in one step. A transaction or a script makes them part of its own.
    Decide(Decision),
    /// A script. A transaction makes it part of its own step.
    Script(Box<Invocation>),
    /// Runs the commands that were queued after `MULTI`.
    Exec,
}

/// See [`Plan::Apart`].
pub struct Job {
    /// The sessions.
    pub keys: Vec<Key>,
    /// Which earlier commands it waits for.
    pub class: Class,
    /// The steps.
    pub task: BoxFuture<'static, Result<Reply, Error>>,
    /// What another region can run instead.
    pub program: Option<Arc<Program>>,
}

/// The result of a handler.
pub type Planned = Result<Plan, Error>;

impl Plan {
    /// Independent writes, with a function that writes the reply from their outcomes.
    pub fn writes(
        commands: Vec<Command>,
        on: impl FnOnce(&mut Reply, &mut Results<'_, Outcome>) -> Result<(), Error> + Send + 'static,
    ) -> Self {
        Self::Writes(commands, Box::new(on))
    }

    /// A read of one session, with a function that writes the reply.
    pub fn view(
        key: Key,
        projection: Projection,
        on: impl FnOnce(&mut Reply, Option<Box<View>>) -> Result<(), Error> + Send + 'static,
    ) -> Self {
        Self::Reads(Few::from([get(key, projection)]), Box::new(move |reply, results| on(reply, results.view()?)))
    }

    /// A read of one session, which fails with `WRONGTYPE` if the session is not of `kind`.
    pub fn view_of(
        kind: Kind,
        key: Key,
        projection: Projection,
        on: impl FnOnce(&mut Reply, Option<Box<View>>) -> Result<(), Error> + Send + 'static,
    ) -> Self {
        Self::view(key, projection, move |reply, view| on(reply, of_kind(kind, view)?))
    }

    /// Several reads, with a function that writes the reply from their answers.
    pub fn reads(
        reads: Vec<Read>,
        on: impl FnOnce(&mut Reply, &mut Results<'_, Answer>) -> Result<(), Error> + Send + 'static,
    ) -> Self {
        Self::Reads(reads.into(), Box::new(on))
    }

    /// The writes that are known before any of them is sent: all but those of plans with several steps.
    pub fn writes_known(&self) -> &[Command] {
        match self {
            Self::Writes(commands, _) => commands,
            _ => &[],
        }
    }

    /// Several dependent steps, which end with `Ok(finish)`.
    pub fn task(future: impl Future<Output = Result<Finish, Error>> + Send + 'static) -> Self {
        Self::Task(Box::pin(future))
    }
}

/// Ends a [`Plan::Task`] that has the connection's state left to change, and its reply to write.
pub fn finishing(
    finish: impl FnOnce(&mut Session, &mut Reply) -> Result<(), Error> + Send + 'static,
) -> Result<Finish, Error> {
    Ok(Box::new(finish))
}

/// Ends a [`Plan::Task`] that has only its reply left to write.
pub fn replying(tell: impl FnOnce(&mut Reply) + Send + 'static) -> Result<Finish, Error> {
    finishing(move |_, reply| {
        tell(reply);
        Ok(())
    })
}

/// A read of one session from the shard that has its slot.
pub fn get(key: Key, projection: Projection) -> Read {
    Read { shard: None, query: Query::Get { key, projection } }
}

/// The session that a read of one has found.
///
/// # Errors
/// The answer is none to such a read, which is a bug.
pub fn view(answer: Answer) -> Result<Option<Box<View>>, Error> {
    match answer {
        Answer::Record(view) => Ok(view),
        _ => Err(UNEXPECTED),
    }
}

/// Returns the session if it is of `kind` or does not exist.
///
/// # Errors
/// `WRONGTYPE` if it is of another kind.
pub fn of_kind(kind: Kind, view: Option<Box<View>>) -> Result<Option<Box<View>>, Error> {
    match view {
        Some(view) if view.kind != kind => Err(super::error::WRONG_TYPE),
        view => Ok(view),
    }
}

/// Lets a command's handler write the reply from the next `count` of a whole batch's results.
///
/// # Errors
/// The error that the handler returns.
pub fn reply_from<T>(
    reply: &mut Reply,
    results: &mut dyn Iterator<Item = Result<T, Unavailable>>,
    count: usize,
    on: impl FnOnce(&mut Reply, &mut Results<'_, T>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut own = Results { results, left: count };
    let told = on(reply, &mut own);
    // What the handler has not read is skipped, so that the next command gets its own.
    own.results.take(own.left).for_each(drop);
    told
}

/// The same for writes, of which some may be applied although another fails.
///
/// # Errors
/// The error that the handler returns.
pub fn reply_from_writes(
    reply: &mut Reply,
    outcomes: impl Iterator<Item = Result<Outcome, Unavailable>>,
    count: usize,
    on: OnWrite,
) -> Result<(), Error> {
    let mut may_be_applied = false;
    let mut noted = outcomes.inspect(|outcome| {
        may_be_applied |= match outcome {
            Ok(outcome) => !matches!(outcome, Outcome::Refused(_)),
            Err(error) => Error::from(error.clone()).kind() == super::error::Kind::InDoubt,
        }
    });
    reply_from(reply, &mut noted, count, on).map_err(|error| if may_be_applied { error.of_part() } else { error })
}

/// The same for reads, which count as hits and misses.
///
/// # Errors
/// The error that the handler returns.
pub fn reply_from_reads(
    stats: &Stats,
    reply: &mut Reply,
    answers: impl Iterator<Item = Result<Answer, Unavailable>>,
    count: usize,
    on: OnRead,
) -> Result<(), Error> {
    let mut counted = answers.inspect(|answer| match answer {
        Ok(Answer::Record(Some(_))) => stats.hits.add(1),
        Ok(Answer::Record(None)) => stats.misses.add(1),
        _ => {}
    });
    reply_from(reply, &mut counted, count, on)
}

/// The results of one command's reads or writes, in order.
pub struct Results<'a, T> {
    results: &'a mut dyn Iterator<Item = Result<T, Unavailable>>,
    left: usize,
}

impl<T> Results<'_, T> {
    /// How many are left.
    pub fn len(&self) -> usize {
        self.left
    }

    /// Whether none is left.
    pub fn is_empty(&self) -> bool {
        self.left == 0
    }

    /// The next result, with refusals left to the caller.
    ///
    /// # Errors
    /// The region was not available.
    pub fn result(&mut self) -> Result<T, Error> {
        self.left = self.left.checked_sub(1).ok_or(UNEXPECTED)?;
        Ok(self.results.next().ok_or(UNEXPECTED)??)
    }
}

const UNEXPECTED: Error = Error::failed("ERR the response does not match the request type; this is a bug in Sojourn");

impl Results<'_, Outcome> {
    /// The next outcome of a write.
    ///
    /// # Errors
    /// The region was not available, or refused.
    pub fn outcome(&mut self) -> Result<Outcome, Error> {
        match self.result()? {
            Outcome::Refused(refusal) => Err(refusal.into()),
            outcome => Ok(outcome),
        }
    }

    /// The next outcome of a write as a number.
    ///
    /// # Errors
    /// As [`Results::outcome`].
    pub fn count(&mut self) -> Result<i64, Error> {
        match self.outcome()? {
            Outcome::Count(count) => Ok(count),
            Outcome::Nothing => Ok(0),
            Outcome::Done | Outcome::Written { .. } => Ok(1),
            _ => Err(UNEXPECTED),
        }
    }
}

impl Results<'_, Answer> {
    /// The next answer to a read of one session.
    ///
    /// # Errors
    /// The region was not available.
    pub fn view(&mut self) -> Result<Option<Box<View>>, Error> {
        view(self.result()?)
    }
}

/// Replies with the sum of the sessions that shards have counted.
pub fn tell_total(reply: &mut Reply, results: &mut Results<'_, Answer>) -> Result<(), Error> {
    let mut all = 0_u64;
    while !results.is_empty() {
        let Answer::Total { sessions, .. } = results.result()? else { return Err(UNEXPECTED) };
        all = all.saturating_add(sessions);
    }
    reply.count(all);
    Ok(())
}

/// Replies with a number.
pub fn tell_count(reply: &mut Reply, results: &mut Results<'_, Outcome>) -> Result<(), Error> {
    reply.integer(results.count()?);
    Ok(())
}

/// Replies `OK`.
pub fn tell_ok(reply: &mut Reply, results: &mut Results<'_, Outcome>) -> Result<(), Error> {
    results.outcome()?;
    reply.ok();
    Ok(())
}

/// Replies `OK`, or nil if the condition of the write was not met.
pub fn tell_ok_or_null(reply: &mut Reply, results: &mut Results<'_, Outcome>) -> Result<(), Error> {
    match results.outcome()? {
        Outcome::Nothing => reply.null(),
        _ => reply.ok(),
    }
    Ok(())
}

/// Replies with a value, or nil if there is none.
pub fn tell_bytes(reply: &mut Reply, results: &mut Results<'_, Outcome>) -> Result<(), Error> {
    match results.outcome()? {
        Outcome::Bytes(value) => reply.bulk(&value),
        Outcome::Nothing => reply.null(),
        _ => return Err(UNEXPECTED),
    }
    Ok(())
}

/// The error for an answer that does not fit the request, which is a bug.
pub fn unexpected<T>() -> Result<T, Error> {
    Err(UNEXPECTED)
}
