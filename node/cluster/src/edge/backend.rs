//! A region as gateways see it: they send and get values as clients know them.

use super::{
    contents::{adds_stored, is_computed},
    envelope::EnvelopeError,
    forms::Forms,
    key_ring::{KeyRing, Keys},
    prepared::{Plan, answering},
    resealing::run_resealing,
    rotation::run_rotation,
};
use crate::region::subscribers::Subscribers;
use crate::{
    drafting::{Attempt, until_written},
    region::{
        RegionNode,
        admin::bulk::{BulkOperation, BulkOutcome},
        asking::as_session,
        backend::{Backend, Read, Topology, Unavailable},
        relocation::rename::rename,
        requests::turns::Turn,
    },
};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use sojourn_consensus::shard::Notice;
use sojourn_core::{
    Answer, Command, Fields, Key, Kind, NamespaceId, Op, Outcome, Projection, Query, Refusal, RegionId, Slot, Stamp,
    View,
    control::ControlState,
    region::{RegionCommand, RegionOutcome, RegionState},
};
use sojourn_storage::env::{Random, spawn};
use std::{cell::LazyCell, collections::BTreeSet, sync::Arc};
use tokio::sync::broadcast;

/// How many commands of one call are prepared at the same time. Their sessions are in memory meanwhile.
const PREPARED_AT_ONCE: usize = 64;

const TOO_BUSY: &str = "the command was not executed because other clients keep modifying its sessions; try again";

/// A region, seen from one of its nodes, whose values are hidden from everything behind it. Cheap to clone.
#[derive(Clone)]
pub struct Edge {
    node: RegionNode,
}

impl RegionNode {
    /// This node for those who know values as clients do.
    pub fn edge(&self) -> Edge {
        Edge { node: self.clone() }
    }

    /// The keys of this node; none at first.
    pub fn key_ring(&self) -> &Arc<KeyRing> {
        &self.inner.key_ring
    }

    /// Begins to keep the values of this node's sessions in the forms that their namespaces want. Called once.
    pub fn run_edge(&self) {
        let node = Arc::downgrade(&self.inner);
        drop(spawn(run_rotation(node.clone())));
        drop(spawn(run_resealing(node)));
    }
}

impl From<EnvelopeError> for Unavailable {
    fn from(error: EnvelopeError) -> Self {
        Self::Refused(error.to_string())
    }
}

type Results<T> = Vec<Result<T, Unavailable>>;

impl Edge {
    /// What the forms of all namespaces follow from at this moment.
    fn known(&self) -> Known<'_> {
        let (region, keys) = (self.node.region(), self.node.key_ring().keys());
        Known { region, keys, random: &*self.node.inner.env.random }
    }

    /// Writes commands that do not compute with contents, as one batch.
    fn write_together(&self, mut commands: Vec<Command>) -> BoxFuture<'static, Results<Outcome>> {
        let (mut refused, known) = (Vec::new(), self.known());
        for (at, Command { key, op, .. }) in commands.iter_mut().enumerate() {
            let covered = known.forms(key.namespace()).map_or(Ok(()), |forms| forms.cover(key, op));
            refused.extend(covered.err().map(|error| (at, error)));
        }
        refused.iter().rev().for_each(|(at, _)| drop(commands.remove(*at)));
        let sessions: Vec<(Key, Vec<Key>)> = commands.iter().map(sessions_of_outcome).collect();
        let (edge, written) = (self.clone(), self.node.write(commands));
        Box::pin(async move {
            let outcomes = written.await.into_iter().zip(sessions);
            let known = LazyCell::new(|| edge.known());
            let opened = outcomes.map(|(outcome, (key, steps))| match outcome? {
                outcome if !may_have_contents(&outcome) => Ok(outcome),
                outcome if steps.is_empty() => known.open_outcome(&[key], outcome),
                outcome => known.open_outcome(&steps, outcome),
            });
            let mut outcomes: Results<Outcome> = opened.collect();
            refused.into_iter().for_each(|(at, error)| outcomes.insert(at, Err(error.into())));
            outcomes
        })
    }

    /// Writes commands to namespaces that have their values as clients send them, as far as this node knows.
    ///
    /// A shard refuses to compute with a stored value if that has changed in this moment, or if a client has sent a value that looks
    /// like a stored one. Then the command is prepared after all, unless others about its sessions came after it: these are done
    /// already.
    fn write_plain(&self, mut commands: Vec<Command>) -> BoxFuture<'static, Results<Outcome>> {
        let first = commands.iter_mut().position(|command| is_computed(&mut command.op));
        let Some(first) = first else { return self.write_together(commands) };
        let (edge, asked) = (self.clone(), commands[first..].to_vec());
        let written = self.write_together(commands);
        Box::pin(async move {
            let mut outcomes = written.await;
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
                outcomes[at] = edge.prepare(command).await;
            }
            outcomes
        })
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
        let Command { request, key, rules, .. } = command;
        let written = Command { request: *request, key: key.clone(), rules: *rules, touched: None, op };
        Ok(match self.node.write_one(written).await? {
            Outcome::Refused(Refusal::Unprepared) => Attempt::InVain,
            Outcome::Refused(Refusal::UsedBefore { keys }) => {
                used.lock().extend(keys);
                Attempt::InVain
            }
            Outcome::Refused(Refusal::CrossSlot) => Attempt::Done(self.write_apart(command).await?),
            Outcome::Many(logged) => {
                let logged = self.known().open_outcome(&of_steps, Outcome::Many(logged))?;
                Attempt::Done(plan.outcome(if let Outcome::Many(logged) = &logged { logged } else { &[] }))
            }
            refused => Attempt::Done(refused),
        })
    }

    fn plan(
        &self,
        command: &Command,
        sessions: Vec<(Key, Option<Box<View>>)>,
        used: &BTreeSet<Key>,
    ) -> Result<Plan, Unavailable> {
        let known = self.known();
        let at = (known.region.region, self.node.now_ms());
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

/// What the forms of all namespaces follow from. It is the same for many values, and fetched once for them.
struct Known<'a> {
    region: Arc<RegionState>,
    keys: Arc<Keys>,
    random: &'a dyn Random,
}

impl Known<'_> {
    /// The forms of a namespace; `None` if its values are left as they are.
    fn forms(&self, namespace: NamespaceId) -> Option<Forms<'_>> {
        Forms::of(&self.region, namespace, &self.keys, self.random)
    }

    fn open_outcome(&self, keys: &[Key], outcome: Outcome) -> Result<Outcome, Unavailable> {
        match keys.first().and_then(|key| self.forms(key.namespace())) {
            Some(forms) => Ok(forms.open_outcome(keys, outcome)?),
            None => Ok(outcome),
        }
    }
}

/// The sessions that a command names.
fn sessions(command: &Command) -> BTreeSet<Key> {
    let mut keys = Vec::new();
    command.push_keys(&mut keys);
    keys.into_iter().cloned().collect()
}

/// The session whose contents the outcome of a command may have, and those of its steps if it has any, in their order.
fn sessions_of_outcome(command: &Command) -> (Key, Vec<Key>) {
    let steps = match &command.op {
        Op::Exec { steps, .. } => steps.iter().map(|(key, _)| key.clone()).collect(),
        _one => Vec::new(),
    };
    (command.key.clone(), steps)
}

/// A quick look, because most outcomes have none.
fn may_have_contents(outcome: &Outcome) -> bool {
    let is_conflict = matches!(outcome, Outcome::Refused(Refusal::Conflict { .. }));
    let may_have =
        matches!(outcome, Outcome::Bytes(_) | Outcome::Members(_) | Outcome::Record(Some(_)) | Outcome::Many(_));
    is_conflict || may_have
}

impl Backend for Edge {
    fn write(&self, mut commands: Vec<Command>) -> BoxFuture<'static, Results<Outcome>> {
        let region = self.node.region();
        // Namespaces that move between two stores are left alone.
        let policy = |command: &Command| {
            let policy = region.namespaces.get(&command.key.namespace()).map(|namespace| &namespace.policy);
            policy.filter(|policy| policy.moving.migration.is_none())
        };
        let needs_edge = |command: &Command| {
            policy(command).is_some_and(|policy| policy.envelope.is_used || adds_stored(&command.op))
        };
        // By far the most namespaces have their values as clients send them.
        if !commands.iter().any(needs_edge) {
            return self.write_plain(commands);
        }
        let computed: Vec<bool> =
            commands.iter_mut().map(|command| policy(command).is_some() && is_computed(&mut command.op)).collect();
        if !computed.contains(&true) {
            return self.write_together(commands);
        }
        Box::pin(self.clone().write_in_turn(commands.into_iter().zip(computed).collect()))
    }

    fn read(&self, reads: Vec<Read>) -> BoxFuture<'static, Results<Answer>> {
        let keys: Vec<Option<Key>> = reads.iter().map(|read| read.query.key().cloned()).collect();
        let (edge, answers) = (self.clone(), self.node.read(reads));
        Box::pin(async move {
            let answers = answers.await.into_iter().zip(keys);
            let known = edge.known();
            let opened = |(answer, key): (Result<Answer, Unavailable>, Option<Key>)| -> Result<Answer, Unavailable> {
                let answer = answer?;
                match key.as_ref().and_then(|key| Some((key, known.forms(key.namespace())?))) {
                    Some((key, forms)) => Ok(forms.open_answer(key, answer)?),
                    None => Ok(answer),
                }
            };
            answers.map(opened).collect::<Results<Answer>>()
        })
    }

    fn turn(&self, slot: Slot, is_contended: bool) -> BoxFuture<'static, Option<Turn>> {
        self.node.turn(slot, is_contended)
    }

    fn opened(&self, key: &Key, kind: Kind, fields: Fields) -> Result<Fields, Unavailable> {
        match self.known().forms(key.namespace()) {
            Some(forms) => Ok(forms.opened(key, kind, fields)?),
            None => Ok(fields),
        }
    }

    fn change_region(&self, command: RegionCommand) -> BoxFuture<'static, Result<RegionOutcome, Unavailable>> {
        let node = self.node.clone();
        Box::pin(async move {
            let command = node.with_sealing_key(command).await?;
            node.change_region(command).await
        })
    }

    fn is_memory_full(&self) -> bool {
        self.node.is_memory_full()
    }

    fn expired_sessions(&self) -> u64 {
        self.node.expired_sessions()
    }

    fn written_format(&self) -> u8 {
        self.node.written_format()
    }

    fn other_regions(&self) -> Vec<RegionId> {
        self.node.other_regions()
    }

    fn run_bulk_at(
        &self,
        region: RegionId,
        operation: BulkOperation,
    ) -> BoxFuture<'static, Result<BulkOutcome, Unavailable>> {
        self.node.run_bulk_at(region, operation)
    }

    fn log_out_elsewhere(&self, namespace: NamespaceId, user: &[u8]) -> BoxFuture<'static, Result<u64, Unavailable>> {
        Backend::log_out_elsewhere(&self.node, namespace, user)
    }

    fn world(&self) -> Option<Arc<ControlState>> {
        self.node.world()
    }

    fn silent_within_ms(&self, regions: &[RegionId]) -> Option<u64> {
        self.node.silent_within_ms(regions)
    }

    fn topology(&self) -> Arc<Topology> {
        self.node.topology()
    }

    fn region(&self) -> Arc<RegionState> {
        self.node.region()
    }

    /// Notices say that sessions have changed. Nobody looks at contents in them.
    fn subscribe(&self) -> broadcast::Receiver<Arc<Notice>> {
        self.node.subscribe()
    }

    fn publish(&self, namespace: NamespaceId, channel: Bytes, message: Bytes) {
        self.node.publish(namespace, channel, message);
    }

    fn subscribers(&self) -> Arc<Subscribers> {
        self.node.subscribers()
    }

    fn count_subscribers(&self, namespace: NamespaceId, channels: Vec<Box<[u8]>>) -> BoxFuture<'static, Vec<u64>> {
        self.node.count_subscribers(namespace, channels)
    }

    fn now_ms(&self) -> Stamp {
        self.node.now_ms()
    }

    fn random_u64(&self) -> u64 {
        self.node.random_u64()
    }
}
