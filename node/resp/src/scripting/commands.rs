//! What scripts call: the commands of clients, applied to a [`Draft`].

use super::{Script, interpreters::Ended, slots::without_slot};
use crate::{
    args::{Args, OwnedArgs},
    call::{self, Call},
    command_plan::{OnRead, OnWrite, Plan, READS_MAX, reply_from, reply_from_reads},
    command_table::{NO_KEYS, Spec, flag},
    commands as table,
    drafting::READ_BYTES_MAX,
    error::Error,
    reply::{Protocol, Reply},
    server::Server,
    session::{QUEUED_BYTES_MAX, QUEUED_COMMANDS_MAX, Session},
};
use bytes::Bytes;
use sojourn_cluster::{
    backend::{Read, Topology},
    drafting::{Changes, Draft},
};
use sojourn_core::{Command, Key, NamespaceId, Projection, ShardId, Slot};
use sojourn_gateway::health::CrossSlotScript;
use std::sync::Arc;
use tokio::runtime::Handle;

/// The most sessions that a script uses.
const SESSIONS_MAX: usize = 1_024;

const ARITY: Error = Error::new("ERR Wrong number of args calling Redis command from script");
const ONLY_READS: Error = Error::new("ERR Write commands are not allowed from read-only scripts.");
const CROSS_SHARD: Error = Error::new(
    "CROSSSLOT Keys in request don't hash to the same slot: a script requires all keys to be in one shard; give them a \
     common hash {tag}",
);

/// The error of Redis, followed by the command: it may be one that Redis has.
fn unknown(name: &[u8]) -> Error {
    const SHOWN_BYTES_MAX: usize = 64;
    let name = name[..name.len().min(SHOWN_BYTES_MAX)].escape_ascii();
    format!("ERR Unknown Redis command called from script: Sojourn does not support '{name}'").into()
}

fn not_allowed(spec: &Spec) -> Error {
    format!("ERR This Redis command is not allowed from script: '{}'", spec.name).into()
}

/// The commands of one run of a script, or of all scripts in one run of a transaction.
pub struct Commands {
    /// What they are applied to.
    pub draft: Draft,
    /// How many bytes they have written there.
    pub written_bytes: usize,
    /// The state in which they run.
    pub session: Session,
    /// Whether a script has used sessions that the client had not named.
    pub has_strayed: bool,
    /// Whether they run for another region, which has checked the client's rights. They may use only the keys of the draft.
    pub is_remote: bool,
    server: Arc<Server>,
    runtime: Handle,
    topology: Arc<Topology>,
    /// The sessions that the client has named for the present script.
    declared: Vec<Key>,
    shard: Option<ShardId>,
    /// The slot of the present script's first key, and whether it has used another.
    slot: Option<Slot>,
    crosses_slots: bool,
    only_reads: bool,
    read_bytes: u64,
    messages: Vec<(NamespaceId, Bytes, Bytes)>,
    /// Why the script cannot run at all, whatever it makes of the error.
    refusal: Option<Error>,
}

impl Commands {
    /// For scripts that change `draft` and use only the shard of the session `beside`, or else that of the first one that they use.
    /// The runtime in which this is called carries out the reads that they turn out to need.
    pub fn new(server: Arc<Server>, session: Session, draft: Draft, beside: Option<&Key>) -> Self {
        let topology = server.topology();
        Self {
            draft,
            written_bytes: 0,
            session,
            server,
            runtime: Handle::current(),
            declared: Vec::new(),
            shard: beside.map(|key| topology.shard_of(key)),
            topology,
            slot: None,
            crosses_slots: false,
            only_reads: false,
            has_strayed: false,
            is_remote: false,
            read_bytes: 0,
            messages: Vec::new(),
            refusal: None,
        }
    }

    /// Runs a script to its end.
    pub(super) fn run_script(&mut self, script: &Script) -> Ended {
        self.declared = script.declared().collect();
        self.only_reads = script.only_reads || !script.source.writes;
        let server = Arc::clone(&self.server);
        (self.slot, self.crosses_slots) = (None, false);
        let ended = server.scripts.interpreters.run(script, self);
        if let Some(namespace) = self.session.region().namespaces.get(&script.namespace).filter(|_| self.crosses_slots)
        {
            server.gate.symptoms().note_cross_slot_script(CrossSlotScript {
                namespace: namespace.name.clone(),
                sha: script.source.sha.clone(),
                address: (!self.is_remote).then(|| self.session.client.peer.ip().to_canonical().to_string()),
            });
        }
        self.refusal.clone().map_or(ended, Err)
    }

    /// What was changed, and what is to be published once that is written.
    pub fn end(self) -> (Changes, Vec<(NamespaceId, Bytes, Bytes)>) {
        (self.draft.into_changes(), self.messages)
    }

    /// Runs a request of a [program](crate::programs), which may be a script, and returns its reply or error. `None` if it could not run.
    pub fn run_request(&mut self, args: Args<'_>, protocol: Protocol) -> Option<Result<Reply, Error>> {
        let (spec, server, mut reply) = (call::find(args).ok()?, Arc::clone(&self.server), Reply::new(protocol));
        self.session.protocol = protocol;
        let plan =
            (spec.handler)(&mut Call { args, spec, session: &mut self.session, server: &server, reply: &mut reply });
        let ran = match plan {
            Ok(Plan::Script(script)) => return script.run_on(self).ok(),
            plan => plan.and_then(|plan| self.carry_out(spec, plan, &mut reply)),
        };
        self.refusal.is_none().then(|| ran.map(|()| reply))
    }

    /// Runs a command and returns its reply.
    ///
    /// # Errors
    /// The error that the command replies.
    pub fn run(&mut self, words: &OwnedArgs, protocol: Protocol) -> Result<Reply, Error> {
        if let Some(refusal) = &self.refusal {
            return Err(refusal.clone());
        }
        let args = words.as_args();
        let spec = match (call::find(args), table::find(args.at(0))) {
            (Ok(spec), _) => spec,
            (Err(_), None) => return Err(unknown(args.at(0))),
            (Err(_), Some(spec)) if !spec.fits(args.len()) => return Err(ARITY),
            (Err(error), Some(_)) => return Err(error),
        };
        self.check(spec)?;
        self.server.stats.count_call(spec);
        let (server, mut reply) = (Arc::clone(&self.server), Reply::new(protocol));
        let mut call = Call { args, spec, session: &mut self.session, server: &server, reply: &mut reply };
        if !self.is_remote {
            call::check(&mut call)?;
        }
        let plan = (spec.handler)(&mut call)?;
        if spec.name == "publish" {
            // Messages stay in memory until the script ends, as what it writes does.
            self.messages.append(&mut self.session.messages);
            self.written_bytes += args.bytes();
            self.check_written()?;
        }
        self.written_bytes += if spec.has(flag::WRITE) { args.bytes() } else { 0 };
        self.carry_out(spec, plan, &mut reply)?;
        Ok(reply)
    }

    fn check(&self, spec: &Spec) -> Result<(), Error> {
        let (reads, writes) = (spec.has(flag::READONLY), spec.has(flag::WRITE) || spec.name == "publish");
        let is_plain = matches!(spec.name, "ping" | "echo" | "time");
        match spec.has(flag::NOSCRIPT) || !(reads || writes || is_plain) {
            true => Err(not_allowed(spec)),
            false if writes && self.only_reads => Err(ONLY_READS),
            false => Ok(()),
        }
    }

    fn carry_out(&mut self, spec: &Spec, plan: Plan, reply: &mut Reply) -> Result<(), Error> {
        let is_of_all = spec.keys == NO_KEYS;
        match plan {
            Plan::Done => Ok(()),
            Plan::Writes(commands, on) => self.write(commands, on, reply),
            Plan::Reads(reads, on) => {
                let checked = reads.iter().filter(|_| spec.name == "exists").filter_map(|read| read.query.key());
                checked.for_each(|key| self.draft.note_checked(key));
                self.read(reads.into_vec(), on, reply)
            }
            Plan::Decide(decision) => {
                self.fetch(decision.keys.iter().collect())?;
                let bytes = usize::try_from(decision.change(&mut self.draft, reply)?).unwrap_or(usize::MAX);
                self.written_bytes = self.written_bytes.saturating_add(bytes);
                self.check_written()
            }
            // `KEYS` and the like see the namespace as it is, without what the script has changed.
            Plan::Task(task) if is_of_all && spec.has(flag::READONLY) => {
                let finish = self.wait_for(task)?;
                finish(&mut self.session, reply)
            }
            Plan::Task(_) if is_of_all => Err(not_allowed(spec)),
            Plan::Task(_) if spec.has(flag::READONLY) => {
                Err(format!("ERR a command in a script can read at most {READS_MAX} keys").into())
            }
            Plan::Task(_) | Plan::Apart(..) | Plan::Script(_) | Plan::Exec => self.refuse(CROSS_SHARD),
        }
    }

    fn write(&mut self, commands: Vec<Command>, on: OnWrite, reply: &mut Reply) -> Result<(), Error> {
        let mut keys = Vec::new();
        commands.iter().for_each(|command| command.push_keys(&mut keys));
        self.fetch(keys)?;
        let count = commands.len();
        let outcomes: Vec<_> = commands.into_iter().map(|command| Ok(self.draft.write(command))).collect();
        self.check_written()?;
        reply_from(reply, &mut outcomes.into_iter(), count, on)
    }

    fn check_written(&mut self) -> Result<(), Error> {
        let count = self.draft.step_count() + self.messages.len();
        if count > QUEUED_COMMANDS_MAX || self.written_bytes > QUEUED_BYTES_MAX {
            return self
                .refuse(Error::new("ERR the script's writes exceed the transaction size limit; nothing was written"));
        }
        Ok(())
    }

    fn read(&mut self, reads: Vec<Read>, on: OnRead, reply: &mut Reply) -> Result<(), Error> {
        let (server, count) = (Arc::clone(&self.server), reads.len());
        let answers: Vec<_> = if reads.iter().all(|read| read.query.key().is_some()) {
            self.fetch(reads.iter().filter_map(|read| read.query.key()).collect())?;
            reads.iter().map(|read| Ok(self.draft.read(&read.query))).collect()
        } else {
            let answers = self.wait_for(server.backend.read(reads));
            // Clients repeat a script after this error, so its earlier writes must not count.
            if let Some(error) = answers.iter().find_map(|answer| answer.as_ref().err()) {
                return self.refuse(Error::from(error.clone()).of_read());
            }
            answers
        };
        reply_from_reads(&server.stats, reply, answers.into_iter(), count, on)
    }

    /// Reads sessions that the draft lacks.
    fn fetch(&mut self, keys: Vec<&Key>) -> Result<(), Error> {
        for key in &keys {
            self.crosses_slots |= *self.slot.get_or_insert(key.slot()) != key.slot();
            let shard = self.topology.shard_of(key);
            if *self.shard.get_or_insert(shard) != shard {
                return self.refuse(CROSS_SHARD);
            }
        }
        let lacking: Vec<Key> = keys.into_iter().filter(|key| !self.draft.has(key)).cloned().collect();
        if lacking.is_empty() {
            return Ok(());
        }
        if self.is_remote {
            return self.refuse(CROSS_SHARD);
        }
        self.has_strayed |= lacking.iter().any(|key| !self.declared.contains(key));
        if self.draft.session_count() + lacking.len() > SESSIONS_MAX {
            return self
                .refuse(format!("ERR a script can use at most {SESSIONS_MAX} keys; nothing was written").into());
        }
        let views = self.wait_for(self.server.views(&lacking, &Projection::Whole));
        for (key, view) in lacking.into_iter().zip(views) {
            let view = view.or_else(|unavailable| self.refuse(unavailable))?;
            self.read_bytes += view.as_ref().map_or(0, |view| view.bytes);
            self.draft.put(key, view);
        }
        if self.read_bytes > READ_BYTES_MAX {
            return self
                .refuse(format!("ERR a script can read at most {READ_BYTES_MAX} bytes; nothing was written").into());
        }
        Ok(())
    }

    fn wait_for<T>(&self, read: impl Future<Output = T>) -> T {
        without_slot(|| self.runtime.block_on(read))
    }

    fn refuse<T>(&mut self, error: Error) -> Result<T, Error> {
        self.refusal = Some(error.clone());
        Err(error)
    }
}
