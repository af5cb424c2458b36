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
    args::OwnedArgs,
    batch::{self, CommandInfo},
    call::{self, Call},
    command_plan::{Plan, READS_MAX, reply_from_reads, reply_from_writes, unexpected},
    commands,
    error::Error,
    namespace_policy::{excess, full, missing},
    reply::{REPLY_BYTES_MAX, Reply},
    requests::Run,
    semantics::Semantics,
    server::Server,
    session::SelectedNamespace,
    writer::renew_epochs,
};
use sojourn_cluster::backend::{Backend, Unavailable};
use sojourn_core::{Answer, Command, Key, Op, Outcome, Query, Refusal, Version, answer_room::AnswerRoom};
use std::{collections::BTreeSet, sync::Arc, time::Instant};

/// A queued command with its plan.
struct Planned {
    about: CommandInfo,
    /// The namespace in which it works.
    namespace: Option<Arc<SelectedNamespace>>,
    /// Its reply, if it was ready at once.
    ready: Reply,
    plan: Result<Plan, Error>,
    /// How many reads or writes it has, also when they were taken out of its plan.
    step_count: usize,
}

impl Planned {
    fn is_script(&self) -> bool {
        matches!(self.plan, Ok(Plan::Script(_)))
    }

    fn needs_region(&self) -> bool {
        !matches!(self.plan, Ok(Plan::Done) | Err(_))
    }

    /// Whether it reads before it writes, or consists of several steps itself, which cannot be nested.
    fn needs_draft(&self) -> bool {
        match &self.plan {
            Ok(Plan::Writes(commands, _)) => matches!(commands[..], [Command { op: Op::Exec { .. }, .. }]),
            plan => matches!(plan, Ok(Plan::Script(_) | Plan::Decide(_))),
        }
    }
}

/// The plans of the commands that have not failed.
fn plans(planned: &[Planned]) -> impl Iterator<Item = &Plan> {
    planned.iter().filter_map(|planned| planned.plan.as_ref().ok())
}

/// Runs the queued commands and writes their replies.
///
/// # Errors
/// No command was run, unless the error says that its outcome is unknown.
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
    let semantics = Semantics::of_transaction(planned.iter().map(|step| step.about.semantics), !watched.is_empty());
    if planned.iter().filter(|step| step.needs_region()).count() > 1 {
        planned.iter_mut().for_each(|step| step.about.semantics = step.about.semantics.within(semantics));
    }
    let is_done = match common_namespace(run, &planned) {
        Some(namespace) if !watched.is_empty() || is_one_shard(run, &planned) => {
            let ran = atomically(run, namespace, watched, (planned, &transaction.queue)).await;
            ran.map_err(|error| semantics.word(error))?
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
        all.for_each(|(namespace, channel, message)| run.server.backend.publish(namespace, channel, message));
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
            run.note_keys(spec, args);
            let mut call = Call { args, spec, session: run.session, server: run.server, reply: &mut ready };
            (spec, call::plan(&mut call))
        }
    };
    let step_count = match &plan {
        Ok(Plan::Writes(commands, _)) => commands.len(),
        Ok(Plan::Reads(reads, _)) => reads.len(),
        _ => 0,
    };
    let semantics = plan.as_ref().map(|plan| Semantics::of(spec, args, plan)).unwrap_or_default();
    let about = CommandInfo { spec, silent: false, words: args.len(), bytes: args.bytes(), semantics };
    Planned { about, namespace, ready, plan, step_count }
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
            planned.plan = Err(full(server, namespace));
        }
    }
    Ok(())
}

/// The namespace of all commands that need the region; `None` if they work in several.
fn common_namespace(run: &Run<'_>, planned: &[Planned]) -> Option<Arc<SelectedNamespace>> {
    let asking = planned.iter().filter(|planned| planned.needs_region());
    let mut namespaces = asking.filter_map(|planned| planned.namespace.as_ref());
    let Some(first) = namespaces.next() else { return run.session.namespace.clone() };
    namespaces.all(|namespace| namespace.id == first.id).then(|| Arc::clone(first))
}

/// The keys of the commands. `None` if one of them cannot be part of a single log entry.
fn keys(planned: &[Planned]) -> Option<Vec<&Key>> {
    let mut keys = Vec::new();
    for plan in plans(planned) {
        match plan {
            Plan::Done => {}
            Plan::Writes(commands, _) => keys.extend(commands.iter().map(|command| &command.key)),
            Plan::Reads(reads, _) => {
                for read in reads {
                    keys.push(read.query.key()?);
                }
            }
            Plan::Decide(decision) => keys.extend(&decision.keys),
            Plan::Script(script) => keys.extend(&script.keys),
            Plan::Task(_) | Plan::Apart(..) | Plan::Exec => return None,
        }
    }
    Some(keys)
}

const APART: Error = Error::new(
    "CROSSSLOT Keys in request don't hash to the same slot: WATCH and EXEC require all keys to be in one shard; give \
     them a common hash {tag}",
);

const NOT_WATCHED: Error = Error::new(
    "ERR transaction not executed: with WATCH, it cannot contain keyspace-wide commands such as KEYS, COPY to another \
     database, or MSETNX, RENAME or COPY across shards; send those outside the transaction",
);

const SEVERAL_NAMESPACES: Error =
    Error::new("ERR transaction not executed: with WATCH, all commands must use one database; SELECT it before MULTI");

/// Checks that one shard has all keys. Clients of a cluster expect the same as from Redis: one slot.
fn check_together(run: &Run<'_>, watched: &[(Key, Option<Version>)], planned: &[Planned]) -> Result<(), Error> {
    let mut all = keys(planned).ok_or(NOT_WATCHED)?;
    all.extend(watched.iter().map(|(key, _)| key));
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
    let Some(keys) = keys(planned) else { return false };
    let has_several = keys.len() > 1 || planned.len() > 1 && planned.iter().any(Planned::is_script);
    has_several && keys.windows(2).all(|pair| topology.shard_of(pair[0]) == topology.shard_of(pair[1]))
}

async fn in_order(run: &mut Run<'_>, planned: Vec<Planned>) {
    run.reply.array(planned.len());
    for Planned { about, ready, plan, .. } in planned {
        run.execute_planned(about, &ready, plan).await;
        if run.reply.len() > REPLY_BYTES_MAX {
            // As in a pipeline, such a reply ends the connection.
            run.session.closing = true;
            break;
        }
    }
    run.flush().await;
}

/// Returns whether anything was done, and not cancelled because a watched key had changed.
async fn atomically(
    run: &mut Run<'_>,
    namespace: Arc<SelectedNamespace>,
    watched: Vec<(Key, Option<Version>)>,
    (mut planned, requests): (Vec<Planned>, &[OwnedArgs]),
) -> Result<bool, Error> {
    if planned.iter().any(Planned::needs_draft) {
        return drafted::run(run, namespace, watched, (planned, requests)).await;
    }
    let mut steps = take_steps(&mut planned);
    renew_epochs(run.server, &mut steps).await?;
    // What is watched may be in another namespace, whose form of values is not that of the steps.
    let key = steps.iter().map(|(key, _)| key).chain(watched.iter().map(|(key, _)| key)).next().cloned();
    let Some(key) = key else {
        tell_all(run, planned, Vec::new());
        return Ok(true);
    };
    let backend = &run.server.backend;
    let command = |(key, op): (Key, Op)| {
        let rules = namespace.rules_for(&key, &op);
        Command::new(key, rules, op)
    };
    // Another region may order the sessions, and have them in several shards.
    let may_be_apart = watched.is_empty() && !backend.other_regions().is_empty();
    let apart = may_be_apart.then(|| steps.clone());
    let started = Instant::now();
    let outcome = backend.write_one(command((key, Op::Exec { watched, steps }))).await;
    note_time(run.server, &planned, started);
    match (outcome?, apart) {
        (Outcome::Nothing, _) => {
            run.reply.null_array();
            return Ok(false);
        }
        (Outcome::Many(outcomes), _) => tell_all(run, planned, outcomes.into_iter().map(Ok).collect()),
        (Outcome::Refused(Refusal::CrossSlot), Some(steps)) => {
            let outcomes = singly(backend, steps, command).await;
            tell_all(run, planned, outcomes);
        }
        (Outcome::Refused(refusal), _) => return Err(refusal.into()),
        _ => return unexpected(),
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

/// Takes the reads and writes out of the plans, as the steps of one log entry.
fn take_steps(planned: &mut [Planned]) -> Vec<(Key, Op)> {
    let mut steps = Vec::new();
    for planned in planned {
        match &mut planned.plan {
            Ok(Plan::Writes(commands, _)) => steps.extend(commands.drain(..).map(|command| (command.key, command.op))),
            Ok(Plan::Reads(reads, _)) => steps.extend(reads.drain(..).filter_map(|read| match read.query {
                Query::Get { key, projection } => Some((key, Op::Read { projection })),
                // Commands read a session in no other way.
                _ => None,
            })),
            _ => {}
        }
    }
    steps
}

/// What is logged together takes the same time. The rest was timed when it was planned.
fn note_time(server: &Server, planned: &[Planned], started: Instant) {
    let took = started.elapsed();
    for planned in planned.iter().filter(|planned| planned.needs_region()) {
        server.stats.per_command.add_time(planned.about.spec, 1, took);
    }
}

/// Writes the replies of the commands from the outcomes of their steps.
fn tell_all(run: &mut Run<'_>, planned: Vec<Planned>, outcomes: Vec<Result<Outcome, Unavailable>>) {
    let mut outcomes = outcomes.into_iter();
    let (stats, reply) = (&run.server.stats, &mut *run.reply);
    reply.set_protocol(run.session.protocol);
    reply.array(planned.len());
    for Planned { about, ready, plan, step_count, .. } in planned {
        let (begin, is_counted) = (reply.len(), plan.is_err());
        let told = plan.and_then(|plan| match plan {
            Plan::Writes(_, on) => reply_from_writes(reply, &mut outcomes, step_count, on),
            Plan::Reads(_, on) => {
                let answers = outcomes.by_ref().map(|outcome| match outcome? {
                    Outcome::Record(view) => Ok(Answer::Record(view)),
                    Outcome::Refused(refusal) => Err(Unavailable::Refused(refusal.to_string())),
                    _ => Err(Unavailable::Refused("unexpected response type for a read".to_owned())),
                });
                reply_from_reads(stats, reply, answers, step_count, on)
            }
            // Others are not run in one log entry, or `drafted` has made their replies ready.
            _done => {
                reply.append(ready.as_bytes());
                Ok(())
            }
        });
        if let Err(error) = told {
            if !is_counted {
                stats.per_command.count_failed(about.spec);
            }
            batch::tell_error(run.server, reply, begin, &about.semantics.word(error));
        }
    }
}
