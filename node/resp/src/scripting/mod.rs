//! Runs Lua scripts as Redis does, without replicas having to run them.
//!
//! A script sees sessions as they are at their shard's leader, and its own changes to them. It writes nothing while it
//! runs: what it has changed is logged when it ends, in one entry, under the condition that no session that it has read
//! was changed since. If one was, the script runs again. So a script is atomic, its effects are the same on every
//! replica, and one that is ended for running too long has done nothing. In a transaction, it changes the copies that the other
//! commands change, and is logged with them.
//!
//! A request passes through these modules: [`loaded`] has the script's text; this module runs it on a thread of its
//! own, and has [`drafting`] read the sessions and write what it has changed; [`interpreter`] is Lua within its limits, with the
//! libraries of [`library`], [`json`], [`message_pack`], [`structs`] and [`bits`]; [`commands`] does what the script calls,
//! to a [`Draft`]; [`values`] converts between replies and Lua. Locks and the like, which come with every request of an
//! application, need no Lua: [`known`] recognises them.

mod bits;
mod commands;
mod effects;
mod interpreter;
mod interpreters;
mod json;
pub mod known;
mod library;
mod loaded;
mod message_pack;
mod slots;
mod structs;
mod values;

pub use commands::Commands;
pub use loaded::{Loaded, Source};

use super::{
    batch::Class,
    call::Call,
    command_plan::{Job, Plan, Planned, replying},
    drafting,
    error::Error,
    programs::{self, Program},
    reply::{Protocol, Reply},
    server::Server,
    session::Session,
    writer::Writer,
};
use slots::Slot;
use sojourn_cluster::drafting::{Attempt, Draft};
use sojourn_core::{Key, NamespaceId, admission::Resource};
use sojourn_storage::env::tasks::is_simulated;
use std::sync::Arc;

const TOO_BUSY: Error =
    Error::new("TRYAGAIN script not executed: other clients keep modifying its keys; retry, or use fewer keys");
const STOPPED: Error = Error::new("ERR the script ended without a result; this is a bug in Sojourn");

/// A script that a client wants to run.
pub struct Invocation {
    /// The sessions that the client has named.
    pub keys: Vec<Key>,
    script: Arc<Script>,
    writer: Writer,
    /// The state in which its commands run.
    session: Session,
    program: Option<Arc<Program>>,
}

/// A script with its arguments.
struct Script {
    source: Arc<Source>,
    namespace: NamespaceId,
    keys: Vec<Box<[u8]>>,
    arguments: Vec<Box<[u8]>>,
    /// Whether it may not write.
    only_reads: bool,
    /// The protocol of the client that gets the result.
    protocol: Protocol,
}

/// Plans to run a script. The request has the keys after the argument with their number, and then other arguments.
///
/// # Errors
/// The connection has no namespace.
pub fn plan(call: &mut Call<'_>, source: Arc<Source>, only_reads: bool) -> Planned {
    const FIRST_KEY: usize = 3;
    let count = usize::try_from(call.integer(2)?).unwrap_or(0);
    let script = Script {
        source,
        namespace: call.namespace()?.id,
        keys: call.args.from(FIRST_KEY).iter().take(count).map(Into::into).collect(),
        arguments: call.args.from(FIRST_KEY + count).iter().map(Into::into).collect(),
        only_reads,
        protocol: call.session.protocol,
    };
    let (keys, writer, session) = (Vec::from_iter(script.declared()), Writer::new(call)?, call.session.of_script());
    let program =
        (script.class() != Class::Read).then(|| Program::of_call(call, &keys, Some(&script.source))).flatten();
    Ok(Plan::Script(Box::new(Invocation { keys, script: Arc::new(script), writer, session, program })))
}

impl Invocation {
    /// The script's SHA-1.
    pub fn sha(&self) -> &str {
        &self.script.source.sha
    }

    /// Whether it only reads, and names keys.
    pub fn is_lookup(&self) -> bool {
        self.script.class() == Class::Read && !self.keys.is_empty()
    }

    /// The plan to run the script by itself.
    pub fn apart(self) -> Plan {
        if !self.keys.is_empty() && self.script.source.stays_with_its_keys() {
            let (keys, class, program) = (self.keys.clone(), self.script.class(), self.program.clone());
            return Plan::Apart(Job { keys, class, program, task: Box::pin(self.run()) });
        }
        Plan::task(async move {
            let result = self.run().await?;
            replying(move |reply| reply.append(result.as_bytes()))
        })
    }

    async fn run(self) -> Result<Reply, Error> {
        programs::run_nearest(self.program.as_deref(), (&self.writer.server, self.keys.first()), TOO_BUSY, || {
            self.attempt()
        })
        .await
    }

    async fn attempt(&self) -> Result<Attempt<Reply>, Error> {
        let (server, script) = (&self.writer.server, Arc::clone(&self.script));
        let draft = read_ahead(server, self.keys.clone()).await?;
        let mut commands = Commands::new(Arc::clone(server), self.session.of_script(), draft, None);
        let work = move || {
            let reply = commands.run_script(&script);
            script.source.note_keys(commands.has_strayed);
            (reply, commands)
        };
        let (reply, commands) =
            on_own_thread(server, self.script.namespace, self.script.source.has_strayed(), work).await?;
        let (reply, (changes, messages)) = (reply.map_err(Error::of_read)?, commands.end());
        if !drafting::write(&self.writer, changes).await? {
            return Ok(Attempt::InVain);
        }
        for (namespace, channel, message) in messages {
            server.backend.publish(namespace, channel, message);
        }
        reply.map(Attempt::Done)
    }

    /// Runs the script on the draft of its transaction. Returns its result, or the error that ended it.
    ///
    /// # Errors
    /// The script could not run, or not to its end, and nothing on the draft counts.
    pub fn run_on(&self, commands: &mut Commands) -> Result<Result<Reply, Error>, Error> {
        // The transaction may have changed the namespace in between.
        commands.session = self.session.of_script();
        commands.run_script(&self.script)
    }
}

impl Script {
    fn class(&self) -> Class {
        if self.only_reads || !self.source.writes { Class::Read } else { self.source.class }
    }

    /// The keys that the client has named. Some clients pass other words among them.
    fn declared(&self) -> impl Iterator<Item = Key> {
        self.keys.iter().filter_map(|id| Key::new(self.namespace, id).ok())
    }
}

/// Reads the sessions that the client has named, as far as they can be used together.
async fn read_ahead(server: &Server, mut keys: Vec<Key>) -> Result<Draft, Error> {
    let topology = server.topology();
    let shard = |key: &Key| topology.shard_of(key);
    if let Some(first) = keys.first().map(shard) {
        keys.retain(|key| shard(key) == first);
    }
    drafting::read(server, &keys).await
}

/// Does work that runs scripts, on a thread that may be busy for long. It `will_wait` if it is known to read undeclared keys.
///
/// # Errors
/// The work did not come to its end, which is a bug.
pub async fn on_own_thread<T: Send + 'static>(
    server: &Server,
    namespace: NamespaceId,
    will_wait: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    // A second thread would make the schedule depend on real time. Simulated scripts declare all their keys, so they never block.
    if is_simulated() {
        return Ok(work());
    }
    let mut slot = Slot::new(&server.scripts.slots, namespace, will_wait).await;
    let window = server.backend.admission().scheduler.occupy(namespace, Resource::Scripts, 1);
    slot.acquire().await;
    window.served();
    let work = || {
        sojourn_gateway::client_tasks::mark_current();
        slot.run(work)
    };
    tokio::task::spawn_blocking(work).await.map_err(|_panicked| STOPPED)
}
