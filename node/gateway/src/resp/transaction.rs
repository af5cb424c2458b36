//! `EXEC`: runs the commands that were queued after `MULTI`, in one log entry if possible.
//!
//! If all keys are in one shard, the commands become a single log entry, and the versions of watched keys are checked
//! when it is applied. Without `WATCH`, commands on keys of several shards run in order like a pipeline, because
//! applications use `MULTI` around independent writes. With `WATCH` this would break the guarantee of `EXEC`, so keys
//! of several shards are refused. Both also holds if another region orders the sessions and has them in several shards, and if
//! `SELECT` is among the commands and they work in several namespaces: one log entry has the rules of one.
//!
//! A command that is refused has its error in its place of the reply. Nothing else is undone, as in Redis.

mod drafted;

use super::{
    REPLY_BYTES_MAX,
    args::OwnedArgs,
    batch::{self, CommandInfo, READS_MAX},
    call::{self, Call},
    command_plan::{OnRead, OnWrite, Plan},
    command_table::Spec,
    commands,
    error::{self, Error},
    namespace_policy::{excess, full, missing},
    reply::Reply,
    requests::Run,
    server::Server,
    session::SelectedNamespace,
    tracking,
    writer::renew_epochs,
};
use sojourn_cluster::region::backend::{Backend, Read, Unavailable};
use sojourn_core::{Answer, Command, Key, Op, Outcome, Query, Refusal, Version, answer_room::AnswerRoom};
use std::{collections::BTreeSet, sync::Arc, time::Instant};

/// A queued command with its plan.
struct Planned {
    spec: &'static Spec,
    /// The namespace in which it works.
    namespace: Option<Arc<SelectedNamespace>>,
    words: usize,
    bytes: usize,
    /// Its reply, if it was ready at once.
    ready: Reply,
    plan: Result<Plan, Error>,
}

impl Planned {
    fn is_script(&self) -> bool {
        matches!(self.plan, Ok(Plan::Script(_)))
    }

    /// Whether it reads before it writes, or consists of several steps itself, which cannot be nested.
    fn needs_draft(&self) -> bool {
        let is_nested = matches!(self.plan, Ok(Plan::Write(Command { op: Op::Exec { .. }, .. }, _)));
        is_nested || self.is_script() || matches!(self.plan, Ok(Plan::Decide(_)))
    }
}

/// Runs the queued commands and writes their replies.
///
/// # Errors
/// No command was run, for the reason in the error.
pub async fn run(run: &mut Run<'_>) -> Result<(), Error> {
    let Some(transaction) = run.session.transaction.take() else { return Err(Error::new("ERR EXEC without MULTI")) };
    let watched = std::mem::take(&mut run.session.watched);
    run.session.end_transaction();
    if transaction.broken {
        return Err(Error::new("EXECABORT Transaction discarded because of previous errors."));
    }
    run.session.runs_steps = true;
    let mut planned: Vec<Planned> = transaction.queue.iter().map(|request| plan(run, request)).collect();
    run.session.runs_steps = false;
    let messages = std::mem::take(&mut run.session.messages);
    if let Some(modes) = &mut run.session.tracking {
        modes.excepted = false;
    }
    refuse_excess(run.server, &mut planned).await?;
    if !watched.is_empty() {
        check_together(run, &watched, &planned)?;
    }
    let is_done = match common_namespace(run, &planned) {
        Some(namespace) if !watched.is_empty() || is_one_shard(run, &planned) => {
            atomically(run, namespace, watched, planned).await?
        }
        None if !watched.is_empty() => return Err(SEVERAL_NAMESPACES),
        _ => {
            in_order(run, planned).await;
            true
        }
    };
    if is_done {
        // Whoever hears of the changes finds them. What scripts publish comes last.
        let all = messages.into_iter().chain(std::mem::take(&mut run.session.messages));
        all.for_each(|(namespace, channel, message)| {
            run.server.backend.publish(namespace, channel, message);
        });
    }
    Ok(())
}

fn plan(run: &mut Run<'_>, request: &OwnedArgs) -> Planned {
    let args = request.as_args();
    let (mut ready, namespace) = (Reply::new(run.session.protocol), run.session.namespace.clone());
    // The command was found when it was queued, so this does not fail.
    let (spec, plan) = match call::find(args) {
        Err(error) => (commands::unknown(), Err(error)),
        Ok(spec) => {
            tracking::note(run.server, run.session, spec, args);
            let mut call = Call { args, spec, session: run.session, server: run.server, reply: &mut ready };
            (spec, call::plan(&mut call))
        }
    };
    Planned { spec, namespace, words: args.len(), bytes: args.bytes(), ready, plan }
}

/// If a namespace is full, refuses the commands that would add a session to it.
async fn refuse_excess(server: &Server, planned: &mut [Planned]) -> Result<(), Error> {
    let excess_of = |planned: &Planned| match (&planned.plan, &planned.namespace) {
        (Ok(plan), Some(namespace)) => excess(server, namespace, plan.writes_known()),
        _ => BTreeSet::new(),
    };
    let created: Vec<BTreeSet<Key>> = planned.iter().map(excess_of).collect();
    let missing = missing(server, created.iter().flatten().cloned().collect()).await?;
    for (planned, _) in planned.iter_mut().zip(created).filter(|(_, created)| !created.is_disjoint(&missing)) {
        if let Some(namespace) = &planned.namespace {
            planned.plan = Err(full(namespace));
        }
    }
    Ok(())
}

/// The namespace of all commands that need the region; `None` if they work in several.
fn common_namespace(run: &Run<'_>, planned: &[Planned]) -> Option<Arc<SelectedNamespace>> {
    let asking = planned.iter().filter(|planned| !matches!(planned.plan, Ok(Plan::Done) | Err(_)));
    let mut namespaces = asking.filter_map(|planned| planned.namespace.as_ref());
    let Some(first) = namespaces.next() else { return run.session.namespace.clone() };
    namespaces.all(|namespace| namespace.id == first.id).then(|| Arc::clone(first))
}

/// The keys of a plan. `None` if a single log entry cannot execute the plan.
fn keys(plan: &Plan) -> Option<Vec<&Key>> {
    match plan {
        Plan::Done => Some(Vec::new()),
        Plan::Write(command, _) => Some(vec![&command.key]),
        Plan::Writes(commands, _) => Some(commands.iter().map(|command| &command.key).collect()),
        Plan::Read(read, _) => read.query.key().map(|key| vec![key]),
        Plan::Reads(reads, _) => reads.iter().map(|read| read.query.key()).collect(),
        Plan::Decide(decision) => Some(decision.keys.iter().collect()),
        Plan::Script(script) => Some(script.keys.iter().collect()),
        Plan::Task(_) | Plan::Apart(..) | Plan::Exec => None,
    }
}

const APART: Error = Error::new(
    "CROSSSLOT Keys in request don't hash to the same slot: WATCH and EXEC work on keys that one shard has, and a common {tag} in \
     their names puts them there",
);

const NOT_WATCHED: Error = Error::new(
    "ERR nothing was run: under WATCH a transaction cannot have KEYS and the like, COPY to another database, or MSETNX, RENAME and COPY \
     between shards; send those outside of it",
);

const SEVERAL_NAMESPACES: Error = Error::new(
    "ERR nothing was run: under WATCH all commands of a transaction work on one database; SELECT it before MULTI",
);

/// Checks that one shard has all keys. Clients of a cluster expect the same as from Redis: one slot.
fn check_together(run: &Run<'_>, watched: &[(Key, Option<Version>)], planned: &[Planned]) -> Result<(), Error> {
    let mut all: Vec<&Key> = watched.iter().map(|(key, _)| key).collect();
    for plan in planned.iter().filter_map(|planned| planned.plan.as_ref().ok()) {
        all.extend(keys(plan).ok_or(NOT_WATCHED)?);
    }
    let topology = run.server.topology();
    let are_apart = |pair: &[&Key]| match (pair[0].slot(), pair[1].slot()) {
        (one, other) if run.server.options.cluster => one != other,
        (one, other) => topology.slots().shard(one) != topology.slots().shard(other),
    };
    if all.windows(2).any(are_apart) { Err(APART) } else { Ok(()) }
}

/// Whether there are several keys, and a single log entry can do everything because all of them are in one shard. Beside other
/// commands, a script counts as if it had several, since it may use some that its client has not named.
fn is_one_shard(run: &Run<'_>, planned: &[Planned]) -> bool {
    let topology = run.server.topology();
    let mut shards = Vec::new();
    for plan in planned.iter().filter_map(|planned| planned.plan.as_ref().ok()) {
        let Some(keys) = keys(plan) else { return false };
        shards.extend(keys.into_iter().map(|key| topology.shard_of(key)));
    }
    let has_several = shards.len() > 1 || planned.len() > 1 && planned.iter().any(Planned::is_script);
    has_several && shards.windows(2).all(|pair| pair[0] == pair[1])
}

async fn in_order(run: &mut Run<'_>, planned: Vec<Planned>) {
    run.reply.array(planned.len());
    for Planned { spec, words, bytes, ready, plan, .. } in planned {
        let about = CommandInfo { spec, silent: false, words, bytes };
        run.execute_planned(about, &ready, plan).await;
        if run.reply.len() > REPLY_BYTES_MAX {
            // As in a pipeline, such a reply ends the connection.
            run.session.closing = true;
            break;
        }
    }
    run.flush().await;
}

/// How to write the reply of one queued command from the outcomes of its steps.
enum StepReply {
    Ready(Reply),
    Failed(Error),
    Write(usize, OnWrite),
    Read(usize, OnRead),
}

/// Returns whether anything was done, and not cancelled because a watched key had changed.
async fn atomically(
    run: &mut Run<'_>,
    namespace: Arc<SelectedNamespace>,
    watched: Vec<(Key, Option<Version>)>,
    planned: Vec<Planned>,
) -> Result<bool, Error> {
    if planned.iter().any(Planned::needs_draft) {
        return drafted::run(run, namespace, watched, planned).await;
    }
    let mut steps = Vec::new();
    let told: Vec<(&'static Spec, StepReply)> =
        planned.into_iter().map(|planned| (planned.spec, into_steps(planned, &mut steps))).collect();
    renew_epochs(run.server, &mut steps).await?;
    // What is watched may be in another namespace, whose form of values is not that of the steps.
    let key = steps.iter().map(|(key, _)| key).chain(watched.iter().map(|(key, _)| key)).next().cloned();
    let Some(key) = key else {
        tell_all(run, told, Vec::new());
        return Ok(true);
    };
    let (rules, backend) = (namespace.rules, &run.server.backend);
    let command = |(key, op)| Command::new(key, rules, op);
    // Another region may order the sessions, and have them in several shards.
    let may_be_apart = watched.is_empty() && !backend.other_regions().is_empty();
    let apart = may_be_apart.then(|| steps.clone());
    let started = Instant::now();
    let outcome = backend.write_one(command((key, Op::Exec { watched, steps }))).await;
    // What is logged together takes the same time. The rest was timed when it was planned.
    let took = started.elapsed();
    let is_logged = |told: &StepReply| matches!(told, StepReply::Write(..) | StepReply::Read(..));
    for (spec, _) in told.iter().filter(|(_, told)| is_logged(told)) {
        run.server.stats.per_command.add_time(spec, 1, took);
    }
    match (outcome?, apart) {
        (Outcome::Nothing, _) => {
            run.reply.null_array();
            return Ok(false);
        }
        (Outcome::Many(outcomes), _) => tell_all(run, told, outcomes.into_iter().map(Ok).collect()),
        (Outcome::Refused(Refusal::CrossSlot), Some(steps)) => {
            let outcomes = singly(backend, steps, command).await;
            tell_all(run, told, outcomes);
        }
        (Outcome::Refused(refusal), _) => return Err(refusal.into()),
        _ => return super::command_plan::unexpected(),
    }
    Ok(true)
}

/// Carries out steps that no log entry can have together: a few at a time, because the answers to one call are in memory together.
async fn singly(
    backend: &Arc<dyn Backend>,
    steps: Vec<(Key, Op)>,
    command: impl Fn((Key, Op)) -> Command,
) -> Vec<Result<Outcome, Unavailable>> {
    let (mut outcomes, mut room) = (Vec::with_capacity(steps.len()), AnswerRoom::default());
    let mut left = steps.into_iter().peekable();
    while left.peek().is_some() {
        let checked: Vec<Result<Command, Refusal>> =
            left.by_ref().take(READS_MAX).map(|step| room.check(&step.1).map(|()| command(step))).collect();
        let mut written = backend.write(checked.iter().flatten().cloned().collect()).await.into_iter();
        for checked in checked {
            let outcome = match checked {
                Ok(_written) => written.next().unwrap_or(Err(Unavailable::Loading)),
                Err(refusal) => Ok(Outcome::Refused(refusal)),
            };
            if let Ok(outcome) = &outcome {
                room.take(outcome);
            }
            outcomes.push(outcome);
        }
    }
    outcomes
}

fn into_steps(planned: Planned, steps: &mut Vec<(Key, Op)>) -> StepReply {
    match planned.plan {
        Err(error) => StepReply::Failed(error),
        Ok(Plan::Done) => StepReply::Ready(planned.ready),
        Ok(Plan::Write(command, on)) => {
            steps.push((command.key, command.op));
            StepReply::Write(1, on)
        }
        Ok(Plan::Writes(commands, on)) => {
            let count = commands.len();
            steps.extend(commands.into_iter().map(|command| (command.key, command.op)));
            StepReply::Write(count, on)
        }
        Ok(Plan::Read(read, on)) => StepReply::Read(push_reads(vec![read], steps), on),
        Ok(Plan::Reads(reads, on)) => StepReply::Read(push_reads(reads, steps), on),
        // Does not happen: [`keys`] returns `None` for these, so they are not run atomically, or [`drafted`] has replaced them.
        Ok(Plan::Task(_) | Plan::Apart(..) | Plan::Decide(_) | Plan::Script(_) | Plan::Exec) => {
            StepReply::Failed(error::CROSS_SLOT)
        }
    }
}

fn push_reads(reads: Vec<Read>, steps: &mut Vec<(Key, Op)>) -> usize {
    let before = steps.len();
    steps.extend(reads.into_iter().filter_map(|read| match read.query {
        Query::Get { key, projection }
        | Query::GetAtHome { key, projection }
        | Query::GetCopy { key, projection }
        | Query::GetSince { key, projection, .. } => Some((key, Op::Read { projection })),
        _ => None,
    }));
    steps.len() - before
}

fn tell_all(run: &mut Run<'_>, told: Vec<(&'static Spec, StepReply)>, outcomes: Vec<Result<Outcome, Unavailable>>) {
    let mut outcomes = outcomes.into_iter();
    let reply = &mut *run.reply;
    reply.set_protocol(run.session.protocol);
    reply.array(told.len());
    for (spec, told) in told {
        let begin = reply.len();
        let is_counted = matches!(told, StepReply::Failed(_));
        let result = match told {
            StepReply::Ready(ready) => {
                reply.append(ready.as_bytes());
                Ok(())
            }
            StepReply::Failed(error) => Err(error),
            StepReply::Write(count, on) => batch::reply_to_writes(reply, &mut outcomes, count, on),
            StepReply::Read(count, on) => {
                let mut answers = outcomes.by_ref().map(|outcome| match outcome? {
                    Outcome::Record(view) => Ok(Answer::Record(view)),
                    Outcome::Refused(refusal) => Err(Unavailable::Refused(refusal.to_string())),
                    _ => Err(Unavailable::Refused("a read was answered by something else".to_owned())),
                });
                batch::reply_to_reads(run.server, reply, &mut answers, count, on)
            }
        };
        if let Err(error) = result {
            if !is_counted {
                run.server.stats.per_command.count_failed(spec);
            }
            batch::tell_error(run.server, reply, begin, &error);
        }
    }
}
