//! Sends scripts, and other commands that read before they write, to the region that has their keys. Run here, each attempt would take
//! two round trips, and lose against every write in that region.
//!
//! A program is the client's requests as it sent them. `interpreter` is the receiving side.

mod interpreter;

use crate::{
    args::{Args, OwnedArgs},
    call::Call,
    command_plan::unexpected,
    drafting::until_written,
    error::Error,
    reply::{Protocol, Reply},
    scripting::Source,
    server::Server,
    session::Session,
    writer::Writer,
};
use bytes::Bytes;
use sojourn_cluster::{
    backend::{
        Unavailable,
        programs::{PROGRAMS_SINCE, ProgramResult},
    },
    drafting::Attempt,
};
use sojourn_core::{Command, Key, NamespaceId, Op, Outcome, Refusal, Version};
use sojourn_proto::{
    wire::{decode_all, encode},
    wire_struct,
};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// A program as it is sent.
struct Requests {
    is_resp3: bool,
    words: Vec<Vec<Box<[u8]>>>,
}

/// What comes back.
struct Replies {
    replies: Vec<Replied>,
    /// Published in the client's region.
    messages: Vec<Message>,
}

struct Replied {
    is_error: bool,
    text: Box<[u8]>,
    /// How many steps this request and the earlier ones have written.
    steps: u64,
}

struct Message {
    channel: Box<[u8]>,
    text: Box<[u8]>,
}

wire_struct!(Requests { is_resp3, words });
wire_struct!(Replies { replies, messages });
wire_struct!(Replied { is_error, text, steps });
wire_struct!(Message { channel, text });

/// Requests that another region can run as one step.
pub struct Program {
    writer: Writer,
    /// Never empty.
    keys: Vec<Key>,
    watched: Vec<(Key, Option<Version>)>,
    protocol: Protocol,
    /// Each with its script, if it runs one.
    requests: Vec<(OwnedArgs, Option<Arc<Source>>)>,
}

/// What has come of sending a program.
pub enum Ran {
    /// The replies of its requests, and the messages to publish.
    There(Vec<Result<Reply, Error>>, Vec<(NamespaceId, Bytes, Bytes)>),
    /// A watched key has changed.
    Aborted,
    /// It has to run here.
    NotThere,
}

impl Program {
    /// One command on `keys`; `None` if no other region could run it.
    pub(crate) fn of_call(call: &Call<'_>, keys: &[Key], script: Option<&Arc<Source>>) -> Option<Arc<Self>> {
        let requests = std::iter::once_with(|| (call.args.to_owned(), script.cloned()));
        Self::new(&Writer::new(call).ok()?, call.session, (keys, &[]), requests).map(Arc::new)
    }

    /// The same for the commands of a transaction.
    pub(crate) fn of_transaction<'a>(
        writer: &Writer,
        session: &Session,
        keys: (&[Key], &[(Key, Option<Version>)]),
        requests: impl Iterator<Item = Args<'a>>,
    ) -> Option<Self> {
        let (scripts, namespace) = (&writer.server.scripts, writer.namespace.id);
        let script = |args: Args<'_>| match () {
            () if args.is(0, "evalsha") || args.is(0, "evalsha_ro") => scripts.get(namespace, args.at(1)),
            () if args.is(0, "eval") || args.is(0, "eval_ro") => scripts.add(namespace, args.at(1)).ok(),
            () => None,
        };
        Self::new(writer, session, keys, requests.map(|args| (args.to_owned(), script(args))))
    }

    fn new(
        Writer { server, namespace }: &Writer,
        session: &Session,
        (keys, watched): (&[Key], &[(Key, Option<Version>)]),
        requests: impl Iterator<Item = (OwnedArgs, Option<Arc<Source>>)>,
    ) -> Option<Self> {
        server.backend.world()?;
        let shard = |key: &Key| (key.namespace(), session.region().slots.shard(key.slot()));
        let first = shard(keys.first()?);
        let is_together = keys.iter().chain(watched.iter().map(|(key, _)| key)).all(|key| shard(key) == first);
        let is_supported =
            server.backend.written_format() >= PROGRAMS_SINCE && namespace.policy.moving.migration.is_none();
        let requests = Vec::from_iter((is_together && is_supported && session.may_write).then_some(requests)?);
        let writer = Writer { server: Arc::clone(server), namespace: Arc::clone(namespace) };
        let program =
            Self { writer, keys: keys.to_vec(), watched: watched.to_vec(), protocol: session.protocol, requests };
        Some(program).filter(|program| !program.scripts().any(Source::has_strayed))
    }

    fn scripts(&self) -> impl Iterator<Item = &Source> {
        self.requests.iter().filter_map(|(_, script)| script.as_deref())
    }

    /// Whether all keys that this node has a record of are its region's; `None` if it has none.
    fn is_local(&self) -> Option<bool> {
        self.keys.iter().filter_map(|key| self.writer.server.backend.hint(key)).map(|hint| hint.is_local).min()
    }

    /// Whether sending it is worth a try. The shard's leader knows for certain.
    pub(crate) fn may_be_remote(&self) -> bool {
        self.is_local() != Some(true)
    }

    pub(crate) fn command(&self) -> Command {
        let words = |(request, script): &(OwnedArgs, Option<Arc<Source>>)| {
            let (args, mut words) = (request.as_args(), Vec::from_iter(request.as_args().iter().map(Box::from)));
            if let Some(script) = script {
                let only_reads = !script.writes || args.is(0, "eval_ro") || args.is(0, "evalsha_ro");
                words[0] = if only_reads { "eval_ro" } else { "eval" }.as_bytes().into();
                words[1] = script.lua.clone();
            }
            words
        };
        let requests =
            Requests { is_resp3: self.protocol == Protocol::Resp3, words: self.requests.iter().map(words).collect() };
        let op = Op::Run { watched: self.watched.clone(), keys: self.keys.clone(), program: encode(&requests).into() };
        Command::new(self.keys[0].clone(), self.writer.namespace.rules_for(&self.keys[0], &op), op)
    }

    /// Reads the outcome of [`Self::command`].
    pub(crate) fn results(&self, outcome: Result<Outcome, Unavailable>) -> Result<Ran, Error> {
        let result = match outcome? {
            Outcome::Bytes(result) => decode_all::<ProgramResult>(&result).or_else(|_| unexpected())?,
            Outcome::Nothing => return Ok(Ran::Aborted),
            Outcome::Refused(Refusal::Deferred | Refusal::CrossSlot) => return Ok(Ran::NotThere),
            Outcome::Refused(refusal) => return Err(refusal.into()),
            _ => return unexpected(),
        };
        let Replies { replies, messages } = decode_all(&result.reply).or_else(|_| unexpected())?;
        self.scripts().for_each(|script| script.note_keys(false));
        let mut first_step = 0;
        let reply = |Replied { is_error, text, steps }| {
            let own = std::mem::replace(&mut first_step, steps)..steps;
            if let Some((_, refusal)) = result.refusals.iter().find(|(step, _)| own.contains(step)) {
                return Err(Error::from(refusal.clone()).of_part());
            }
            let mut reply = Reply::new(self.protocol);
            reply.append(&text);
            if is_error { Err(String::from_utf8_lossy(&text).into_owned().into()) } else { Ok(reply) }
        };
        let message = |Message { channel, text }| (self.writer.namespace.id, channel.into(), text.into());
        Ok(Ran::There(replies.into_iter().map(reply).collect(), messages.into_iter().map(message).collect()))
    }

    /// The same for a program of one request, whose messages this publishes. `None` if it has to run here.
    pub(crate) fn reply(&self, outcome: Result<Outcome, Unavailable>) -> Option<Result<Reply, Error>> {
        match self.results(outcome) {
            Ok(Ran::There(mut replies, messages)) => {
                messages.into_iter().for_each(|(namespace, channel, text)| {
                    self.writer.server.backend.publish(namespace, channel, text)
                });
                Some(replies.pop().unwrap_or_else(unexpected))
            }
            Ok(Ran::Aborted | Ran::NotThere) => None,
            Err(error) => Some(Err(error)),
        }
    }
}

/// As [`until_written`], but sends the program if another region turns out to have its keys.
pub(crate) async fn run_nearest<F: Future<Output = Result<Attempt<Reply>, Error>>>(
    program: Option<&Program>,
    (server, key): (&Server, Option<&Key>),
    too_busy: Error,
    attempt: impl Fn() -> F,
) -> Result<Reply, Error> {
    if let Some(program) = program {
        let has_lost = AtomicBool::new(false);
        let while_local = || async {
            if !program.is_local().unwrap_or(!has_lost.swap(true, Relaxed)) {
                return Ok(Attempt::Done(None));
            }
            Ok(if let Attempt::Done(reply) = attempt().await? { Attempt::Done(Some(reply)) } else { Attempt::InVain })
        };
        if let Some(reply) = Box::pin(until_written(server, key, too_busy.clone(), while_local)).await? {
            return Ok(reply);
        }
        // Outside the queue, so that others cross the WAN at the same time.
        if let Some(reply) = program.reply(server.backend.write_one(program.command()).await) {
            return reply;
        }
    }
    until_written(server, key, too_busy, attempt).await
}
