//! Runs the scripts that another region sends for keys of this one, so that they take one round trip however busy the keys are.
//!
//! What a program changes is logged under the sender's request id, with its reply as the first step. A retry at any node runs the
//! program again, and the shard answers with the first reply instead of applying that. So every run is logged, even one that changes
//! nothing.

use super::{
    Pipeline,
    context::Context,
    encode::{Known, writes::may_be_stored},
};
use crate::{
    backend::{
        Backend, Read, Results, Unavailable,
        asking::as_session,
        moving::migration_of,
        programs::{Evaluation, Interpreter, ProgramResult},
    },
    drafting::{Attempt, Queues, until_written},
    routing::ForwardScope,
};
use parking_lot::Mutex;
use sojourn_core::{
    Answer, Command, Fields, Incarnation, Key, Kind, Op, Outcome, Projection, Query, Refusal, RegionId, View,
    watch::{is_as_watched, is_of_missing},
};
use sojourn_proto::wire::encode;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::timeout;

/// Slower programs are left to their sender, which would soon send them again.
const EVALUATION_TIMEOUT: Duration = Duration::from_secs(1);

/// So are those with a larger reply, because that is logged.
const REPLY_BYTES_MAX: usize = 256 << 10;

const DEFERRED: Outcome = Outcome::Refused(Refusal::Deferred);

type Tombstones = BTreeMap<Key, Incarnation>;

type Sessions = Vec<(Key, Option<Box<View>>)>;

#[derive(Default)]
pub(super) struct Programs {
    pub interpreter: Mutex<Option<Weak<dyn Interpreter>>>,
    /// By sender, so that each region gets as many turns as the clients of one local node.
    queues: Mutex<BTreeMap<RegionId, Arc<Queues>>>,
}

impl Pipeline {
    /// Runs programs in their order. Logout probes may follow them.
    pub(super) async fn run_programs(&self, caller: RegionId, mut programs: Vec<Command>) -> Results<Outcome> {
        let probes =
            programs.split_off(programs.iter().take_while(|command| matches!(command.op, Op::Run { .. })).count());
        let (mut results, probed) = (Results::new(), Mutex::new(vec![Outcome::Nothing; probes.len()]));
        for command in &programs {
            let run =
                Run { pipeline: self, caller, command, probes: &probes, probed: &probed, spent_ids: Mutex::default() };
            results.push(match results.last() {
                None | Some(Ok(Outcome::Bytes(_) | Outcome::Nothing)) => run.until_logged().await,
                // The sender repeats that one, which later ones must not overtake.
                Some(refused) => refused.clone(),
            });
        }
        results.into_iter().chain(probed.into_inner().into_iter().map(Ok)).collect()
    }
}

struct Run<'a> {
    pipeline: &'a Pipeline,
    caller: RegionId,
    command: &'a Command,
    probes: &'a [Command],
    probed: &'a Mutex<Vec<Outcome>>,
    /// Set once the shard has asked for a prepared write: the ids that must not be used again.
    spent_ids: Mutex<Option<BTreeSet<Key>>>,
}

impl Run<'_> {
    async fn until_logged(&self) -> Result<Outcome, Unavailable> {
        let (store, key) = (&self.pipeline.codec.store, &self.command.key);
        if migration_of(&store.region(), key).is_some() {
            return Ok(DEFERRED);
        }
        let queues = store.programs.queues.lock().entry(self.caller).or_default().clone();
        let place = queues.join(store, key).await;
        let outcome = until_written(Some(place), || self.attempt()).await?;
        Ok(outcome.unwrap_or(Outcome::Refused(Refusal::InUse { region: store.host.here() })))
    }

    async fn attempt(&self) -> Result<Attempt<Outcome>, Unavailable> {
        let (Command { key, rules, request, based_on, .. }, codec) = (self.command, &self.pipeline.codec);
        let (sessions, tombstones) = self.read().await?;
        let mut watched =
            Vec::from_iter(sessions.iter().map(|(key, view)| (key.clone(), view.as_ref().map(|view| view.version))));
        let (reply, steps) = self.evaluate(&sessions, &tombstones).await?;
        if let (Op::Run { watched: by_client, .. }, Outcome::Bytes(_)) = (&self.command.op, &reply) {
            watched.extend(by_client.iter().filter(|(_, version)| is_of_missing(*version)).cloned());
        }
        let mut write = Command::new(key.clone(), *rules, Op::Exec { watched, steps });
        let spent_ids =
            self.spent_ids.lock().clone().or_else(|| may_be_stored(&codec.store.region(), &write).then(BTreeSet::new));
        let mut plan = spent_ids.map(|spent| self.pipeline.plan(&write, sessions, &spent)).transpose()?;
        if let Some(plan) = &mut plan {
            write.op = Op::Prepared { seen: std::mem::take(&mut plan.seen), steps: std::mem::take(&mut plan.steps) };
        } else if let Some(forms) = Known::of(codec).forms(key.namespace()) {
            forms.cover(key, &mut write.op)?;
        }
        if let Op::Exec { steps, .. } | Op::Prepared { steps, .. } = &mut write.op {
            steps.insert(0, (key.clone(), Op::Remember { outcome: Box::new(reply.clone()) }));
        }
        let mut logged = match self.log(Command { request: *request, based_on: based_on.clone(), ..write }).await? {
            Outcome::Many(logged) if !logged.is_empty() => logged,
            Outcome::Nothing => return Ok(Attempt::InVain),
            Outcome::Refused(refusal @ (Refusal::Unprepared | Refusal::UsedBefore { .. })) => {
                let spent = if let Refusal::UsedBefore { keys } = refusal { keys } else { Vec::new() };
                self.spent_ids.lock().get_or_insert_default().extend(spent);
                return Ok(Attempt::InVain);
            }
            Outcome::Refused(Refusal::CrossSlot) => return Ok(Attempt::Done(DEFERRED)),
            refused => return Ok(Attempt::Done(refused)),
        };
        let first_reply = logged.remove(0);
        if let Some(Outcome::Many(of_steps)) = plan.filter(|_| first_reply == reply).map(|plan| plan.outcome(&logged)) {
            logged = of_steps;
        }
        let Outcome::Bytes(reply) = first_reply else { return Ok(Attempt::Done(first_reply)) };
        let refused =
            |(step, outcome)| if let Outcome::Refused(refusal) = outcome { Some((step, refusal)) } else { None };
        let result =
            ProgramResult { reply: self.decoded(&reply)?, refusals: (0..).zip(logged).filter_map(refused).collect() };
        Ok(Attempt::Done(Outcome::Bytes(self.encoded(&encode(&result))?)))
    }

    /// The program's sessions in key order. The write checks their versions and recalls leases, so these reads need not.
    async fn read(&self) -> Result<(Sessions, Tombstones), Unavailable> {
        let keys = BTreeSet::from_iter(self.command.keys());
        let read = |query: fn(Key) -> Query, keys: Vec<&Key>| {
            self.pipeline.read(keys.into_iter().map(|key| Read { shard: None, query: query(key.clone()) }).collect())
        };
        let (mut sessions, mut tombstones, mut unknown) = (Sessions::new(), Tombstones::new(), Vec::new());
        let replicas =
            read(|key| Query::GetCopy { key, projection: Projection::Whole }, keys.iter().copied().collect()).await;
        for (key, replica) in keys.into_iter().zip(replicas) {
            match replica? {
                Answer::Seen { view, token, .. } => {
                    tombstones.extend(token.map(|token| (key.clone(), token.incarnation)));
                    sessions.push((key.clone(), view));
                }
                _ => unknown.push(key),
            }
        }
        let answers = read(|key| Query::Get { key, projection: Projection::Whole }, unknown.clone()).await;
        for (key, answer) in unknown.into_iter().zip(answers) {
            sessions.push((key.clone(), as_session(answer)?));
        }
        sessions.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok((sessions, tombstones))
    }

    /// The outcome to remember, and the steps to write.
    async fn evaluate(
        &self,
        sessions: &Sessions,
        tombstones: &Tombstones,
    ) -> Result<(Outcome, Vec<(Key, Op)>), Unavailable> {
        let interpreter = self.pipeline.codec.store.programs.interpreter.lock().as_ref().and_then(Weak::upgrade);
        let (Op::Run { watched, program, .. }, Some(interpreter)) = (&self.command.op, interpreter) else {
            return Ok((DEFERRED, Vec::new()));
        };
        let version =
            |key| sessions.iter().find(|(other, _)| other == key).and_then(|(_, view)| Some(view.as_ref()?.version));
        if watched.iter().any(|(key, seen)| !is_as_watched(*seen, version(key), tombstones.get(key).copied())) {
            return Ok((Outcome::Nothing, Vec::new()));
        }
        match timeout(EVALUATION_TIMEOUT, interpreter.evaluate(self.decoded(program)?, sessions.clone())).await {
            Ok(Some(Evaluation { steps, reply })) if reply.len() <= REPLY_BYTES_MAX => {
                Ok((Outcome::Bytes(self.encoded(&reply)?), steps))
            }
            _ => Ok((DEFERRED, Vec::new())),
        }
    }

    async fn log(&self, write: Command) -> Result<Outcome, Unavailable> {
        let commands = std::iter::once(write).chain(self.probes.iter().cloned()).collect();
        let context =
            Context::new(&self.pipeline.codec.store.host, ForwardScope::For(self.caller), self.pipeline.deadline);
        let written = self.pipeline.codec.store.route.write(&context, commands, None).await;
        let mut outcomes = written.into_iter().collect::<Result<Vec<_>, _>>()?.into_iter();
        let outcome = outcomes.next().ok_or(Unavailable::Loading)?;
        for (latest, probed) in self.probed.lock().iter_mut().zip(outcomes) {
            if matches!(probed, Outcome::Written { .. }) {
                *latest = probed;
            }
        }
        Ok(outcome)
    }

    /// Programs and replies have session contents, so they travel and are logged in the form of a value.
    fn encoded(&self, bytes: &[u8]) -> Result<Box<[u8]>, Unavailable> {
        let (key, known) = (&self.command.key, Known::of(&self.pipeline.codec));
        let Some(forms) = known.forms(key.namespace()) else { return Ok(bytes.into()) };
        Ok(forms
            .stored(key, Kind::String, Fields::from_slices(vec![(b"", bytes)]))?
            .get(b"")
            .unwrap_or_default()
            .into())
    }

    fn decoded(&self, bytes: &[u8]) -> Result<Box<[u8]>, Unavailable> {
        let fields = self.pipeline.opened(&self.command.key, Kind::String, Fields::from_slices(vec![(b"", bytes)]))?;
        Ok(fields.get(b"").unwrap_or_default().into())
    }
}
