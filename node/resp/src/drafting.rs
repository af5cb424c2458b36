//! Writes what scripts, transactions and commands have made of the sessions that they read: see [`sojourn_cluster::drafting`].
//!
//! They change a [`Draft`] of their sessions, which one shard has. What they have changed is logged in one entry, under the condition
//! that no session that they have read was changed since. If one was, they are done anew. One that only reads sees its sessions as they
//! were at one moment.

use super::{
    batch::Class,
    call::Call,
    command_plan::{self, Job, Plan, Planned, READS_MAX},
    command_table::flag,
    error::{self, Error},
    namespace_policy,
    programs::{self, Program},
    reply::{Protocol, Reply},
    server::Server,
    writer::{Writer, renew_epochs},
};
use sojourn_cluster::drafting::{self, Attempt, Changes, Draft};
use sojourn_core::{Command, Fields, Key, Kind, Op, Outcome, Projection, Query, Refusal, Version, View};
use std::sync::Arc;

/// The most bytes of sessions that are read at once to work on them.
pub const READ_BYTES_MAX: u64 = 64 << 20;

/// Other clients were always faster.
pub const TOO_BUSY: Error =
    Error::new("TRYAGAIN command not executed: other clients keep modifying its keys; retry, or use fewer keys");
const TOO_LARGE: Error =
    Error::failed("ERR the keys to read exceed 64 MiB in total, so nothing was written; use fewer keys");
const APART: Error = Error::new(
    "CROSSSLOT Keys in request don't hash to the same slot: this command requires all keys to be in one shard; give \
     them a common hash {tag}",
);

/// A session that a command has read; `None` if there is none under the key.
pub type Found = (Key, Option<Box<View>>);

/// Operations in order, with the sessions that they change. If the region refused one, it would carry out the others all the same.
/// So of several only the first may be one that is refused, and only for what shows on a draft, such as its size.
pub type Steps = Vec<(Key, Op)>;

type Decide = dyn Fn(&[Found], &mut Reply) -> Result<Steps, Error> + Send + Sync;

/// A command that reads sessions before it knows what to write.
pub struct Decision {
    /// The sessions that it reads. It writes no others.
    pub keys: Vec<Key>,
    /// The protocol of its reply.
    pub protocol: Protocol,
    writer: Writer,
    /// Whether it only reads.
    only_reads: bool,
    program: Option<Arc<Program>>,
    decide: Box<Decide>,
}

/// Plans such a command. From the sessions under `keys`, in this order, `decide` writes the reply and works out what to write. It
/// is called again if the sessions have changed meanwhile.
///
/// # Errors
/// `CROSSSLOT` if several shards have the sessions.
pub fn plan(
    call: &Call<'_>,
    keys: Vec<Key>,
    decide: impl Fn(&[Found], &mut Reply) -> Result<Steps, Error> + Send + Sync + 'static,
) -> Planned {
    let topology = call.server.topology();
    let shard = |key: &Key| topology.shard_of(key);
    if keys.windows(2).any(|pair| shard(&pair[0]) != shard(&pair[1])) {
        return Err(APART);
    }
    let (protocol, only_reads) = (call.session.protocol, !call.spec.has(flag::WRITE));
    let (writer, decide) = (Writer::new(call)?, Box::new(decide));
    let program = (!only_reads).then(|| Program::of_call(call, &keys, None)).flatten();
    Ok(Plan::Decide(Decision { keys, protocol, writer, only_reads, program, decide }))
}

/// The fields of a session of this kind, if there is one.
///
/// # Errors
/// `WRONGTYPE` if it is of another kind.
pub fn fields_of((_, view): &Found, kind: Kind) -> Result<Option<&Fields>, Error> {
    match view {
        Some(view) if view.kind != kind => Err(error::WRONG_TYPE),
        view => Ok(view.as_ref().map(|view| &view.fields)),
    }
}

impl Decision {
    /// Does it to a draft that has its sessions, and returns how many bytes it has put there that its client did not send.
    ///
    /// # Errors
    /// The error that the command replies. The draft has not changed then.
    pub fn change(&self, draft: &mut Draft, reply: &mut Reply) -> Result<u64, Error> {
        let mut found = Vec::with_capacity(self.keys.len());
        for key in &self.keys {
            let answer = draft.read(&Query::Get { key: key.clone(), projection: Projection::Whole });
            found.push((key.clone(), command_plan::view(answer)?));
        }
        let mut bytes = 0;
        for (key, op) in (self.decide)(&found, reply)? {
            if let Op::Restore { fields, .. } = &op {
                bytes += fields.bytes();
            }
            let rules = namespace_policy::rules(&self.writer.namespace, &key, &op)?;
            let command = Command::new(key, rules, op);
            if let Outcome::Refused(refusal) = draft.write(command) {
                return Err(refusal.into());
            }
        }
        Ok(bytes)
    }

    /// The plan to do it to the region's sessions.
    pub fn apart(self) -> Plan {
        let class = if self.only_reads { Class::Read } else { Class::Write };
        Plan::Apart(Job { keys: self.keys.clone(), class, program: self.program.clone(), task: Box::pin(self.run()) })
    }

    async fn run(self) -> Result<Reply, Error> {
        let key = self.keys.first().filter(|_| !self.only_reads);
        programs::run_nearest(self.program.as_deref(), (&self.writer.server, key), TOO_BUSY, || self.attempt()).await
    }

    async fn attempt(&self) -> Result<Attempt<Reply>, Error> {
        let (mut draft, mut reply) = (read(&self.writer.server, &self.keys).await?, Reply::new(self.protocol));
        self.change(&mut draft, &mut reply)?;
        Ok(if write(&self.writer, draft.into_changes()).await? { Attempt::Done(reply) } else { Attempt::InVain })
    }
}

/// Makes attempts until one is done, in turns with others who begin with the session under `key`.
///
/// # Errors
/// That of an attempt, or `too_busy` if other clients were always faster.
pub async fn until_written<T, F: Future<Output = Result<Attempt<T>, Error>>>(
    server: &Server,
    key: Option<&Key>,
    too_busy: Error,
    attempt: impl FnMut() -> F,
) -> Result<T, Error> {
    let place = match key {
        Some(key) => Some(server.queues.join(&*server.backend, key).await),
        None => None,
    };
    drafting::until_written(place, attempt).await?.ok_or(too_busy)
}

/// A draft of the sessions under `keys`.
///
/// # Errors
/// The region cannot be asked, or the sessions are too large to work on them together.
pub async fn read(server: &Server, keys: &[Key]) -> Result<Draft, Error> {
    let mut draft = Draft::new(server.backend.region().region, server.backend.now_ms());
    draft.keeps_deletes = server.backend.world().is_some();
    let mut bytes = 0;
    for keys in keys.chunks(READS_MAX) {
        for (key, view) in keys.iter().zip(server.views(keys, &Projection::Whole).await) {
            let view = view?;
            bytes += view.as_ref().map_or(0, |view| view.bytes);
            draft.put(key.clone(), view);
        }
        if bytes > READ_BYTES_MAX {
            return Err(TOO_LARGE);
        }
    }
    Ok(draft)
}

/// Writes what was changed on a draft. Returns false if something that was read for it was changed since.
///
/// # Errors
/// The region or the namespace refuses a step, or the region cannot be asked.
pub async fn write(writer: &Writer, changes: Changes) -> Result<bool, Error> {
    match log(writer, changes).await? {
        None => Ok(false),
        Some(refused) => {
            refused.into_iter().next().map_or(Ok(true), |(_, refusal)| Err(Error::from(refusal).of_part()))
        }
    }
}

/// Does the same for steps of several commands. Returns which of them the region has refused; it has carried out the others. `None`
/// if something that was read was changed since.
///
/// # Errors
/// Nothing was written: the namespace refuses that, or the region all of it; or the region cannot be asked.
pub async fn log(writer: &Writer, changes: Changes) -> Result<Option<Vec<(usize, Refusal)>>, Error> {
    let Changes { read, mut steps } = changes;
    let Some((key, _)) = steps.first() else {
        // What was read at different times must have been there at the same time.
        let is_done = read.len() < 2 || are_unchanged(&writer.server, &read).await?;
        return Ok(is_done.then(Vec::new));
    };
    let key = key.clone();
    renew_epochs(&writer.server, &mut steps).await?;
    let Some(outcomes) = writer.exec(&key, read, steps).await? else { return Ok(None) };
    let refused = outcomes.into_iter().enumerate().filter_map(|(step, outcome)| match outcome {
        Outcome::Refused(refusal) => Some((step, refusal)),
        _ => None,
    });
    Ok(Some(refused.collect()))
}

/// Whether sessions still have these versions.
///
/// # Errors
/// The region cannot be asked.
pub async fn are_unchanged(server: &Server, seen: &[(Key, Option<Version>)]) -> Result<bool, Error> {
    if seen.iter().any(|(_, version)| sojourn_core::watch::is_of_missing(*version)) {
        return crate::watched::are_unchanged(server, seen).await.map_err(Error::of_read);
    }
    let views = server.views(seen.iter().map(|(key, _)| key), &Projection::Summary);
    for ((_, version), view) in seen.iter().zip(views.await) {
        if view?.map(|view| view.version) != *version {
            return Ok(false);
        }
    }
    Ok(true)
}
