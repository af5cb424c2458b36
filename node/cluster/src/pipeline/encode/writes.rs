//! Encodes the values of writes. An operation that computes with encoded values is prepared here, and written as its result.

use super::{
    Known,
    contents::{adds_stored, is_computed, is_plain},
    prepared::{Plan, answering},
};
use crate::{
    backend::{Backend, Read, Results, Unavailable, asking::as_session, only},
    drafting::{Attempt, until_written},
    pipeline::{Pipeline, rename::rename, reply::Reply},
};
use futures::future::join_all;
use parking_lot::Mutex;
use sojourn_core::{Command, Key, Op, Outcome, Projection, Query, Refusal, View, policy::Policy, region::RegionState};
use std::{collections::BTreeSet, sync::Arc};

/// How many commands of one call are prepared at the same time. Their sessions are in memory meanwhile.
const PREPARED_AT_ONCE: usize = 64;

const TOO_BUSY: &str = "the command was not executed because other clients keep modifying its sessions; try again";

/// Whether writes need this stage. By far the most go to namespaces that store values as clients send them.
pub(in crate::pipeline) fn needs_codec(region: &RegionState, commands: &mut [Command]) -> bool {
    commands.iter_mut().any(|Command { key, op, .. }| {
        policy(region, key).is_some_and(|policy| policy.envelope.is_used || !is_plain(op))
    })
}

/// Whether a command has values that are stored in another form.
pub(in crate::pipeline) fn may_be_stored(region: &RegionState, command: &Command) -> bool {
    policy(region, &command.key).is_some_and(|policy| policy.envelope.is_used || adds_stored(&command.op))
}

/// The policy of a key's namespace, unless that is migrating.
fn policy<'a>(region: &'a RegionState, key: &Key) -> Option<&'a Policy> {
    let policy = region.namespaces.get(&key.namespace()).map(|namespace| &namespace.policy);
    policy.filter(|policy| policy.moving.migration.is_none())
}

impl Pipeline {
    /// Writes commands that [need this stage](needs_codec). Their outcomes are decoded.
    pub(in crate::pipeline) async fn write_encoded(self, mut commands: Vec<Command>) -> Results<Outcome> {
        let region = self.codec.store.region();
        if !commands.iter().any(|command| may_be_stored(&region, command)) {
            return self.write_plain(commands).await;
        }
        let is_prepared = |Command { key, op, .. }: &mut Command| policy(&region, key).is_some() && is_computed(op);
        let computed = Vec::from_iter(commands.iter_mut().map(is_prepared));
        self.write_in_turn(commands.into_iter().zip(computed).collect()).await
    }

    /// Writes commands that do not compute with contents, as one batch.
    async fn write_together(&self, mut commands: Vec<Command>) -> Results<Outcome> {
        let (mut refused, known) = (Vec::new(), Known::of(&self.codec));
        for (at, Command { key, op, .. }) in commands.iter_mut().enumerate() {
            let covered = known.forms(key.namespace()).map_or(Ok(()), |forms| forms.cover(key, op));
            refused.extend(covered.err().map(|error| (at, error)));
        }
        refused.iter().rev().for_each(|(at, _)| drop(commands.remove(*at)));
        let reply = Reply::to_writes(None, &commands);
        let mut outcomes = reply.decode_outcomes(&self.codec, 0, self.route_encoded(commands).await);
        refused.into_iter().for_each(|(at, error)| outcomes.insert(at, Err(error.into())));
        outcomes
    }

    async fn route_encoded(&self, commands: Vec<Command>) -> Results<Outcome> {
        self.codec.store.migration.route_writes(&self.context(), commands).await
    }

    /// Writes commands to namespaces that have their values as clients send them, as far as this node knows.
    ///
    /// A shard refuses to compute with a stored value if that has changed in this moment, or if a client has sent a value that looks
    /// like a stored one. Then the command is prepared after all, unless others about its sessions came after it: these are done
    /// already.
    async fn write_plain(&self, mut commands: Vec<Command>) -> Results<Outcome> {
        let first = commands.iter_mut().position(|command| is_computed(&mut command.op));
        let Some(first) = first else { return self.write_together(commands).await };
        let asked = commands[first..].to_vec();
        let mut outcomes = self.write_together(commands).await;
        let is_unprepared =
            |outcome: &Result<Outcome, Unavailable>| matches!(outcome, Ok(Outcome::Refused(Refusal::Unprepared)));
        if !outcomes.iter().any(is_unprepared) {
            return outcomes;
        }
        let (mut done, mut left) = (BTreeSet::new(), Vec::new());
        for (at, command) in (first..outcomes.len()).zip(asked).rev() {
            let keys = sessions(&command);
            if is_unprepared(&outcomes[at]) && keys.is_disjoint(&done) {
                left.push((at, command));
            } else {
                done.extend(keys);
            }
        }
        for (at, command) in left.into_iter().rev() {
            outcomes[at] = self.prepare(command).await;
        }
        outcomes
    }

    /// Writes commands in their order, of which some compute with contents. Those next to each other that have no session in
    /// common are prepared at the same time.
    async fn write_in_turn(self, commands: Vec<(Command, bool)>) -> Results<Outcome> {
        let mut outcomes = Vec::with_capacity(commands.len());
        let mut commands = commands.into_iter().peekable();
        while let Some((command, is_computed)) = commands.next() {
            let (mut keys, mut together) = (sessions(&command), vec![command]);
            let fits = |keys: &BTreeSet<Key>, next: &(Command, bool)| {
                next.1 == is_computed && (!is_computed || keys.is_disjoint(&sessions(&next.0)))
            };
            let has_room = |prepared: usize| !is_computed || prepared < PREPARED_AT_ONCE;
            while let Some((next, _)) = commands.next_if(|next| has_room(together.len()) && fits(&keys, next)) {
                keys.extend(sessions(&next));
                together.push(next);
            }
            match is_computed {
                true => outcomes.extend(join_all(together.into_iter().map(|command| self.prepare(command))).await),
                false => outcomes.extend(self.write_together(together).await),
            }
        }
        outcomes
    }

    /// Carries out a command that computes with contents. It takes no turn: whoever waits for it, such as a script, may have that turn.
    async fn prepare(&self, command: Command) -> Result<Outcome, Unavailable> {
        let (keys, used) = (sessions(&command), Mutex::default());
        let outcome = until_written(None, || self.attempt(&command, &keys, &used)).await?;
        outcome.ok_or_else(|| Unavailable::Refused(TOO_BUSY.to_owned()))
    }

    /// `used` gathers those of the command's `keys` of which the region has said that they must not be used again.
    async fn attempt(
        &self,
        command: &Command,
        keys: &BTreeSet<Key>,
        used: &Mutex<BTreeSet<Key>>,
    ) -> Result<Attempt<Outcome>, Unavailable> {
        let sessions = self.read_all(keys).await?;
        let mut plan = self.plan(command, sessions, &used.lock())?;
        if !plan.must_be_written() {
            return Ok(Attempt::Done(plan.outcome(&[])));
        }
        let steps = std::mem::take(&mut plan.steps);
        let of_steps = answering(&steps);
        let op = Op::Prepared { seen: std::mem::take(&mut plan.seen), steps };
        let Command { request, key, rules, based_on, .. } = command;
        let written =
            Command { request: *request, based_on: based_on.clone(), ..Command::new(key.clone(), *rules, op) };
        Ok(match only(self.route_encoded(vec![written]).await)? {
            Outcome::Refused(Refusal::Unprepared) => Attempt::InVain,
            Outcome::Refused(Refusal::UsedBefore { keys }) => {
                used.lock().extend(keys);
                Attempt::InVain
            }
            Outcome::Refused(Refusal::CrossSlot) => Attempt::Done(self.write_apart(command).await?),
            Outcome::Many(logged) => {
                let logged = Known::of(&self.codec).open_outcome(&of_steps, Outcome::Many(logged))?;
                Attempt::Done(plan.outcome(if let Outcome::Many(logged) = &logged { logged } else { &[] }))
            }
            refused => Attempt::Done(refused),
        })
    }

    pub(in crate::pipeline) fn plan(
        &self,
        command: &Command,
        sessions: Vec<(Key, Option<Box<View>>)>,
        used: &BTreeSet<Key>,
    ) -> Result<Plan, Unavailable> {
        let known = Known::of(&self.codec);
        let at = (known.region.region, self.codec.store.now_ms());
        let plan = known.forms(command.key.namespace()).map(|forms| Plan::new(&forms, command, sessions, used, at));
        // The namespace was dropped, or begins to move, in this moment.
        Ok(plan.ok_or(Unavailable::Loading)??)
    }

    async fn read_all(&self, keys: &BTreeSet<Key>) -> Result<Vec<(Key, Option<Box<View>>)>, Unavailable> {
        let read =
            |key: &Key| Read { shard: None, query: Query::Get { key: key.clone(), projection: Projection::Whole } };
        let answers = self.read(keys.iter().map(read).collect()).await;
        keys.iter().zip(answers).map(|(key, answer)| Ok((key.clone(), as_session(answer)?))).collect()
    }

    /// Carries out a command whose sessions were in one shard when it was sent, but are in several now. A rename takes several steps
    /// then, and others are refused.
    pub(crate) async fn write_apart(&self, command: &Command) -> Result<Outcome, Unavailable> {
        let Command { key, rules, op, .. } = command;
        let Op::Rename { to, replace } = op else { return Ok(Outcome::Refused(Refusal::CrossSlot)) };
        let backend: Arc<dyn Backend> = Arc::new(self.clone());
        Box::pin(rename(&backend, *rules, key.clone(), to.clone(), *replace)).await
    }
}

/// The sessions that a command names.
fn sessions(command: &Command) -> BTreeSet<Key> {
    let mut keys = Vec::new();
    command.push_keys(&mut keys);
    keys.into_iter().cloned().collect()
}
