//! `EXEC` with scripts, and with commands that read before they know what to write. All commands of the transaction change one
//! draft. So each sees what the earlier ones have done, and what they have changed is logged together.
//!
//! Which keys a script uses shows only when it runs. If one is in another shard, the commands run in order after all, unless keys
//! are watched.

use super::{Planned, in_order, keys, note_time, plans, tell_all};
use crate::{
    args::OwnedArgs,
    command_plan::Plan,
    drafting::{self, TOO_BUSY},
    error::Error,
    programs::{Program, Ran},
    reply::Reply,
    requests::Run,
    scripting::{self, Commands},
    session::{QUEUED_BYTES_MAX, SelectedNamespace, Session},
    writer::Writer,
};
use bytes::Bytes;
use parking_lot::Mutex;
use sojourn_cluster::drafting::{Attempt, Draft};
use sojourn_core::{Answer, Key, NamespaceId, Outcome, Query, Refusal, Version};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// After which time no further script of a transaction is run. Others wait for their turn meanwhile.
const SCRIPTS_TIME_MAX: Duration = Duration::from_secs(5);

const TOO_MUCH: Error = Error::new("ERR the results of this MULTI are too many or too large; nothing was written");
const TOO_LONG: Error = Error::new("ERR the scripts in this MULTI ran longer than 5 s in total; nothing was written");

/// What commands have come to on a draft.
#[derive(Default)]
struct Drafted {
    /// The outcomes of reads and writes, in order. That of a read is a record.
    outcomes: Vec<Outcome>,
    /// The replies of scripts and of commands that decide, in order.
    replies: Vec<Result<Reply, Error>>,
    /// Which of both tells how a step on the draft has ended, for each step.
    tellers: Vec<Teller>,
    /// What scripts have published: the namespace, the channel and the message.
    messages: Vec<(NamespaceId, Bytes, Bytes)>,
    /// How many bytes the replies take, and the sessions that were made of others.
    bytes: u64,
}

/// A position in [`Drafted::outcomes`] or [`Drafted::replies`].
#[derive(Clone, Copy)]
enum Teller {
    Outcome(usize),
    Reply(usize),
}

impl Drafted {
    /// Adds the outcome of a read or write, after which the draft has this many steps.
    fn add_outcome(&mut self, outcome: Outcome, steps: usize) {
        self.bytes += match &outcome {
            Outcome::Record(Some(view)) => view.fields.bytes(),
            Outcome::Bytes(value) => value.len() as u64,
            _small => 0,
        };
        self.tellers.resize(steps, Teller::Outcome(self.outcomes.len()));
        self.outcomes.push(outcome);
    }

    /// The same for a reply.
    fn add_reply(&mut self, reply: Result<Reply, Error>, steps: usize) {
        self.bytes += reply.as_ref().map_or(0, |reply| reply.len() as u64);
        self.tellers.resize(steps, Teller::Reply(self.replies.len()));
        self.replies.push(reply);
    }

    /// Has the command of a step reply that the region has refused it.
    fn refuse(&mut self, step: usize, refusal: Refusal) {
        match self.tellers.get(step) {
            Some(Teller::Outcome(at)) => self.outcomes[*at] = Outcome::Refused(refusal),
            Some(Teller::Reply(at)) => self.replies[*at] = Err(Error::from(refusal).of_part()),
            None => {}
        }
    }
}

/// Runs commands on sessions of one shard, unless a watched one has changed, and writes their replies. Returns whether they were run.
/// The region may refuse one for what a draft does not show, such as a destroyed id: that one replies the error.
///
/// # Errors
/// No command was run, for the reason in the error.
pub async fn run(
    run: &mut Run<'_>,
    namespace: Arc<SelectedNamespace>,
    watched: Vec<(Key, Option<Version>)>,
    (mut planned, requests): (Vec<Planned>, &[OwnedArgs]),
) -> Result<bool, Error> {
    let (keys, started) = (sessions(&planned), Instant::now());
    let (writer, session) = (Writer { server: Arc::clone(run.server), namespace }, &*run.session);
    let asking = planned
        .iter()
        .zip(requests)
        .filter(|(planned, _)| planned.needs_region())
        .map(|(_, request)| request.as_args());
    let program = Program::of_transaction(&writer, session, (&keys, &watched), asking).filter(Program::may_be_remote);
    if let Some(program) = program {
        match program.results(writer.server.backend.write_one(program.command()).await)? {
            Ran::NotThere => {}
            Ran::Aborted => {
                run.reply.null_array();
                return Ok(false);
            }
            Ran::There(replies, messages) => {
                run.session.messages = messages;
                note_time(run.server, &planned, started);
                for (planned, reply) in planned.iter_mut().filter(|planned| planned.needs_region()).zip(replies) {
                    let reply = reply.inspect_err(|_| run.server.stats.per_command.count_failed(planned.about.spec));
                    planned.plan = reply.map(|reply| planned.ready = reply).map(|()| Plan::Done);
                }
                tell_all(run, planned, Vec::new());
                return Ok(true);
            }
        }
    }
    // Scripts take the commands to a thread of their own.
    let shared = Arc::new(Mutex::new(planned));
    let once = || attempt(&writer, session.of_script(), &keys, &watched, &shared);
    let ended = drafting::until_written(&writer.server, keys.first(), TOO_BUSY, once).await;
    let planned = std::mem::take(&mut *shared.lock());
    match ended {
        Ok(Some(drafted)) => tell(run, planned, drafted, started),
        Ok(None) => {
            run.reply.null_array();
            return Ok(false);
        }
        // Nothing was written. A script has used other shards, or another region has the sessions in several.
        Err(error) if watched.is_empty() && error.code() == "CROSSSLOT" => in_order(run, planned).await,
        Err(error) => return Err(error),
    }
    Ok(true)
}

/// Runs the commands on a draft and writes what they have changed. It is done with `None` if a watched session has changed.
async fn attempt(
    writer: &Writer,
    session: Session,
    keys: &[Key],
    watched: &[(Key, Option<Version>)],
    planned: &Arc<Mutex<Vec<Planned>>>,
) -> Result<Attempt<Option<Drafted>>, Error> {
    let server = &writer.server;
    let draft = drafting::read(server, keys).await?;
    let beside = keys.first().or(watched.first().map(|(key, _)| key));
    let mut commands = Commands::new(Arc::clone(server), session, draft, beside);
    let has_scripts = planned.lock().iter().any(Planned::is_script);
    let planned = Arc::clone(planned);
    let work = move || {
        let drafted = change(&mut commands, &planned.lock());
        (drafted, commands)
    };
    let (drafted, commands) =
        if has_scripts { scripting::on_own_thread(server, writer.namespace.id, false, work).await? } else { work() };
    let (mut drafted, (mut changes, messages)) = (drafted?, commands.end());
    drafted.messages = messages;
    changes.read.extend(watched.iter().cloned());
    // A script may have used no session, so that only what is watched counts.
    let refused = match changes.steps.is_empty() {
        true => drafting::are_unchanged(server, &changes.read).await?.then(Vec::new),
        false => drafting::log(writer, changes).await?,
    };
    let Some(refused) = refused else {
        return Ok(if drafting::are_unchanged(server, watched).await? { Attempt::InVain } else { Attempt::Done(None) });
    };
    refused.into_iter().for_each(|(step, refusal)| drafted.refuse(step, refusal));
    Ok(Attempt::Done(Some(drafted)))
}

/// The sessions that the commands name, each once.
fn sessions(planned: &[Planned]) -> Vec<Key> {
    let mut named = keys(planned).unwrap_or_default();
    plans(planned).flat_map(Plan::writes_known).for_each(|command| command.push_keys(&mut named));
    named.sort_unstable();
    named.dedup();
    named.into_iter().cloned().collect()
}

/// Carries out the commands in their order.
///
/// # Errors
/// There is more to write or to reply than one transaction may have, or a script did not come to its end.
fn change(commands: &mut Commands, planned: &[Planned]) -> Result<Drafted, Error> {
    let (mut drafted, begun) = (Drafted::default(), Instant::now());
    for plan in plans(planned) {
        let draft = &mut commands.draft;
        match plan {
            Plan::Reads(asked, _) => {
                for asked in asked {
                    drafted.add_outcome(read(draft, &asked.query), draft.step_count());
                }
            }
            Plan::Decide(decision) => {
                let mut reply = Reply::new(decision.protocol);
                let changed = decision.change(draft, &mut reply);
                drafted.bytes += changed.as_ref().map_or(0, |written| *written);
                drafted.add_reply(changed.map(|_bytes| reply), draft.step_count());
            }
            Plan::Script(_) if begun.elapsed() > SCRIPTS_TIME_MAX => return Err(TOO_LONG),
            Plan::Script(script) => {
                let reply = script.run_on(commands)?;
                drafted.add_reply(reply, commands.draft.step_count());
            }
            writes => {
                for command in writes.writes_known() {
                    let outcome = draft.write(command.clone());
                    drafted.add_outcome(outcome, draft.step_count());
                }
            }
        }
        if drafted.bytes + commands.written_bytes as u64 > QUEUED_BYTES_MAX as u64 {
            return Err(TOO_MUCH);
        }
    }
    Ok(drafted)
}

fn read(draft: &mut Draft, query: &Query) -> Outcome {
    match draft.read(query) {
        Answer::Record(view) => Outcome::Record(view),
        _ => Outcome::Nothing,
    }
}

/// Writes the replies, and notes how long the commands took.
fn tell(run: &mut Run<'_>, mut planned: Vec<Planned>, drafted: Drafted, started: Instant) {
    run.session.messages = drafted.messages;
    note_time(run.server, &planned, started);
    let decided = planned.iter_mut().filter(|planned| matches!(planned.plan, Ok(Plan::Decide(_) | Plan::Script(_))));
    for (planned, reply) in decided.zip(drafted.replies) {
        match reply {
            Ok(reply) => planned.ready = reply,
            Err(error) => {
                run.server.stats.per_command.count_failed(planned.about.spec);
                planned.plan = Err(error);
            }
        }
    }
    tell_all(run, planned, drafted.outcomes.into_iter().map(Ok).collect());
}
