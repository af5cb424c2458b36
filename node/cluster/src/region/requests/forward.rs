//! Sends requests to the leader of their shard, on this node or on another one, and retries until a leader answers.
//!
//! What few requests need is boxed. A future has room for all that it may wait for, and each request would allocate and copy that.

use super::{
    backpressure::{COMMANDS_UNDER_WAY_MAX, ShardBackpressure},
    leader_cache::KnownLeader,
    request_age::RequestAge,
};
use crate::region::{
    backend::{REQUEST_TIMEOUT, Unavailable},
    node::Inner,
    remote::{
        ForwardScope,
        key_leases::LeaseReply,
        lookups::read_concurrently,
        reads::{AnswerSource, aged},
    },
    rpc_messages,
    shards::Shard,
};
use bytes::Bytes;
use futures::{
    future::{BoxFuture, Either, FutureExt, join_all, ready},
    stream::{FuturesUnordered, StreamExt},
};
use sojourn_consensus::{
    peers::{CallError, Lane},
    raft::{Applied, encode_change},
    shard::{FRAGMENTS_SINCE, WriteBatch, WriteError},
    trace::{Reason, waiting},
};
use sojourn_core::{
    Answer, Command, Key, NodeId, Outcome, Query, Refusal, RegionId, ShardId, Stamp,
    key_leases::version_of,
    placement::GroupName,
    region::{RegionCommand, RegionOutcome},
    state::JOURNAL,
};
use sojourn_proto::wire::{Wire, decode_all, encode, encode_in};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

/// The most that is written in one step, unless it moves whole sessions. A log with the usual segments has room for such an
/// entry even without fragments.
const WRITTEN_AT_ONCE_MIB_MAX: usize = 24;

/// How much longer than usual the answer to a write of this size may take: a second for every 4 MiB.
pub(crate) fn time_to_write(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64 >> 22)
}

/// How long another node may answer nothing at all before this node looks for the leader again.
const TRY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long one attempt may take at a leader that goes on answering other requests. Some request has to be the last
/// that it answers.
const TRY_TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// How long a node may take to say who leads a shard.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);

/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// When callers should retry if no leader answered.
pub(crate) const RETRY_AFTER_MS: u64 = 500;

/// How long the leader of the system group waits for a change of its own.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(20);

impl Inner {
    /// Who leads a shard, as far as this node knows.
    pub fn leader(&self, shard: ShardId) -> Option<NodeId> {
        self.lead(shard).map(|lead| lead.node)
    }

    /// Who leads a shard as this node's own replica sees it, if it holds one.
    pub fn own_lead(&self, shard: ShardId) -> Option<KnownLeader> {
        let (term, node) = self.shards.get(shard)?.group.known_lead()?;
        Some(KnownLeader { term, node })
    }

    fn lead(&self, shard: ShardId) -> Option<KnownLeader> {
        self.leaders.leader(shard, self.own_lead(shard))
    }

    /// Who leads a shard. If this node does not know, it asks the nodes that hold the shard.
    pub async fn find_leader(&self, shard: ShardId) -> Option<KnownLeader> {
        match self.lead(shard) {
            Some(lead) => Some(lead),
            None => Box::pin(self.ask_for_leader(shard)).await,
        }
    }

    async fn ask_for_leader(&self, shard: ShardId) -> Option<KnownLeader> {
        let region = self.region();
        let question = encode(&shard);
        let holders = region.placement.get(&GroupName::Shard(shard))?.iter();
        let asked = holders.filter(|node| **node != self.options.node);
        let mut answers: FuturesUnordered<_> = asked
            .map(|holder| self.rpc.call(*holder, Lane::Fast, rpc_messages::LEADER, &[&question], ASK_TIMEOUT))
            .collect();
        // The first answer is enough that names a leader which has not denied being one.
        while let Some(answer) = answers.next().await {
            let named = answer.ok().and_then(|bytes| decode_all::<Option<(u64, NodeId)>>(&bytes).ok()).flatten();
            if let Some((term, node)) = named {
                self.leaders.hear(shard, KnownLeader { term, node });
                if let Some(lead) = self.lead(shard) {
                    return Some(lead);
                }
            }
        }
        let own = self.own_lead(shard)?;
        // A shard with one replica has nobody else to name its leader again.
        if self.shards.get(shard).is_some_and(|held| held.group.leading_term() == Some(own.term)) {
            self.leaders.hear(shard, own);
        }
        Some(own)
    }

    /// Sends a call that is written in `version` to the leader of a shard, which is another node.
    pub async fn forward<T: Wire>(
        &self,
        (shard, lead): (ShardId, KnownLeader),
        (call, version, parts): (u8, u8, &[&[u8]]),
        timeout: Duration,
    ) -> Result<T, WriteError> {
        let rpc = self.rpc.writing(version);
        self.forwarded(shard, lead, version, rpc.call(lead.node, Lane::Fast, call, parts, timeout).await)
    }

    /// Decodes another node's answer to a call that was forwarded in `version`. If that node does not lead the shard, it is no longer taken
    /// for the leader.
    pub fn forwarded<T: Wire>(
        &self,
        shard: ShardId,
        lead: KnownLeader,
        version: u8,
        answer: Result<Bytes, CallError>,
    ) -> Result<T, WriteError> {
        let answer = answer.ok().and_then(|bytes| rpc_messages::decode_answer_in(version, &bytes).ok());
        self.tried(shard, lead, answer.unwrap_or(Err(WriteError::NotLeader)))
    }

    fn tried<T>(&self, shard: ShardId, lead: KnownLeader, answer: Result<T, WriteError>) -> Result<T, WriteError> {
        if matches!(answer, Err(WriteError::NotLeader | WriteError::Stopped)) {
            self.leaders.refute(shard, lead);
        }
        answer
    }

    /// Reads at this node, if it leads the shard. A node that forwards reads sends its own Raft vote along. If that
    /// vote and this node's are a quorum, as with three voters, no other node has to confirm the leadership.
    pub async fn read_here(
        self: &Arc<Self>,
        shard: ShardId,
        queries: &[Query],
        forwarded: Option<(NodeId, Bytes)>,
    ) -> Result<Vec<Answer>, WriteError> {
        let Some(shard) = self.shards.get(shard) else { return Err(WriteError::NotLeader) };
        let vouched = forwarded.is_some_and(|(from, vote)| shard.group.is_confirmed_by(from, &vote));
        let confirming =
            async { if vouched { shard.group.has_applied_what_is_shown().await } else { shard.reads.confirm().await } };
        if !waiting(Reason::Quorum, confirming).await {
            return Err(WriteError::NotLeader);
        }
        let now = shard.proposer.lead()?;
        let mut answers = Vec::with_capacity(queries.len());
        for (position, query) in queries.iter().enumerate() {
            let rest = &queries[position..];
            if rest.len() > 1 && self.may_ask_other_regions(&shard, now, query) {
                answers.extend(Box::pin(read_concurrently(rest, |query| self.read_routed(&shard, now, query))).await?);
                break;
            }
            answers.push(self.read_routed(&shard, now, query).await?);
        }
        if let Some(router) = self.router.get() {
            let caller = if let [Query::GetLeased { by, .. }] = queries { Some(*by) } else { None };
            let shown = Vec::from_iter(queries.iter().zip(&answers).filter_map(shown_session));
            router.recall_outdated(&shard, shown, caller).await?;
        }
        Ok(answers)
    }

    /// Answers one read, here or by another region.
    async fn read_routed(
        self: &Arc<Self>,
        shard: &Arc<Shard>,
        now: Stamp,
        query: &Query,
    ) -> Result<Answer, WriteError> {
        if is_of_journal(query) {
            return self.read_settled(shard, now, query).await;
        }
        let lease = match self.router.get().map(|router| router.serve_lease(shard, now, query)).transpose()? {
            Some(LeaseReply::Complete(answer)) => return Ok(answer),
            lease => lease.unwrap_or(LeaseReply::None),
        };
        let sessions = shard.group.machine();
        // Counts and listings show what this region holds, whichever region orders it, so they need no lease.
        let claim = query.key().map(|key| sessions.claim(&self.leases, std::slice::from_ref(key)));
        loop {
            let (age, leased) = match self.route_read(shard, now, query).await? {
                AnswerSource::Here { age } => (age, None),
                AnswerSource::Leased(version) => (Duration::ZERO, Some(version)),
                AnswerSource::Elsewhere(answer) => return Ok(shard.extensions.apply(query.key(), answer)),
            };
            if let Query::Get { key, .. } | Query::GetCopy { key, .. } | Query::GetSince { key, .. } = query {
                self.note_use(shard, self.options.region, key);
            }
            let answer = aged(self.read_settled(shard, now, query).await?, age);
            // A version that has arrived meanwhile may not be shown yet: a third region may have a lease on the old one.
            let current = || query.key().and_then(|key| sessions.record(key)).map(|record| version_of(&record));
            if leased.is_none() || leased == current() {
                claim.map_or(Ok(()), |claim| sessions.uphold(&self.leases, &claim))?;
                let is_replica = leased.is_some() || !age.is_zero();
                return Ok(if is_replica { shard.extensions.apply(query.key(), answer) } else { lease.with(answer) });
            }
        }
    }

    /// Answers a read. If the answer leaves out a session because its deadline has passed, the end of that session is
    /// logged first.
    async fn read_settled(&self, shard: &Shard, mut now: Stamp, query: &Query) -> Result<Answer, WriteError> {
        loop {
            let read = shard.group.machine().query(now, query).await;
            let (answer, hidden) = read.map_err(|error| {
                tracing::error!(%error, "cannot read a session from the storage engine");
                WriteError::Stopped
            })?;
            match hidden {
                // A write has extended the deadline or ended the session meanwhile, so read again.
                Some(key) if !Box::pin(self.log_expiry(shard, now, &key)).await? => now = shard.proposer.lead()?,
                Some(_) | None => return Ok(answer),
            }
        }
    }

    async fn write_once(
        self: &Arc<Self>,
        shard: ShardId,
        lead: KnownLeader,
        (scope, batch): (ForwardScope, &WriteBatch),
    ) -> Result<Vec<Outcome>, WriteError> {
        if lead.node == self.options.node {
            let written = match self.shards.get(shard) {
                Some(held) => self.write_here(&held, scope, batch.clone()).await,
                None => Err(WriteError::NotLeader),
            };
            return self.tried(shard, lead, written);
        }
        let version = self.written().now();
        let (service, caller) = match scope {
            ForwardScope::World => (rpc_messages::WRITE, Vec::new()),
            ForwardScope::For(region) if version >= rpc_messages::WRITE_FOR_SINCE => {
                (rpc_messages::WRITE_FOR, region.0.to_le_bytes().to_vec())
            }
            ForwardScope::Region | ForwardScope::For(_) => (rpc_messages::WRITE_AT_HOME, Vec::new()),
        };
        let commands = batch.bytes_in(version).map_err(|_| WriteError::NotYet)?;
        let parts: [&[u8]; 4] = [&caller, &rpc_messages::shard_head(shard), &batch.count().to_le_bytes(), &commands];
        self.forward((shard, lead), (service, version, &parts), TRY_TIMEOUT_MAX).await
    }

    async fn read_once(
        self: &Arc<Self>,
        shard: ShardId,
        lead: KnownLeader,
        queries: &Vec<Query>,
    ) -> Result<Vec<Answer>, WriteError> {
        if lead.node == self.options.node {
            let read = self.read_here(shard, queries, None).await;
            return self.tried(shard, lead, read);
        }
        // The vote is looked up now, after the reads came in: an older one could not confirm them.
        let vote = self.shards.get(shard).and_then(|held| held.group.vote()).unwrap_or_default();
        let version = self.written().now();
        let queries = encode_in(version, queries).map_err(|_| WriteError::NotYet)?;
        let parts: [&[u8]; 3] = [&rpc_messages::shard_head(shard), &rpc_messages::vote_head(&vote), &queries];
        self.forward((shard, lead), (rpc_messages::READ, version, &parts), TRY_TIMEOUT_MAX).await
    }

    /// Tries the shard's leader, whichever node that is, until it answers. Gives up when no leader has answered
    /// anything for [`REQUEST_TIMEOUT`], neither this request nor an earlier one, or when a write is too old.
    pub async fn retry_at_leader<T, F>(
        &self,
        shard: ShardId,
        pace: &ShardBackpressure,
        (age, bytes): (Option<&RequestAge>, usize),
        once: impl Fn(KnownLeader) -> F,
    ) -> Result<T, Unavailable>
    where
        F: Future<Output = Result<T, WriteError>>,
    {
        let grace = time_to_write(bytes);
        let began = Instant::now();
        let mut doubt = false;
        let is_failing_back = || self.router.get().is_some_and(|router| router.is_failing_back());
        loop {
            let number = pace.ask();
            let left =
                || (pace.last_answer_at(number, began) + REQUEST_TIMEOUT).saturating_duration_since(Instant::now());
            let leader = waiting(Reason::Leader, self.find_leader(shard)).await;
            let no_leader = Unavailable::NoLeader { shard: shard.0, retry_after_ms: RETRY_AFTER_MS };
            if age.is_some_and(|age| !age.may_be_sent()) {
                return Err(no_leader);
            }
            let tried = match leader {
                None => Err(WriteError::NotLeader),
                Some(lead) => {
                    let patience = if lead.node == self.options.node { left() } else { left().min(TRY_TIMEOUT) };
                    let silent = async {
                        pace.until_silent(number, Instant::now(), patience + grace).await;
                        // The leader may be holding the request back.
                        if is_failing_back() {
                            tokio::time::sleep(left()).await;
                        }
                    };
                    tokio::select! {
                        biased;
                        tried = once(lead) => tried,
                        () = silent => {
                            self.leaders.refute(shard, lead);
                            doubt = true;
                            Err(WriteError::NotLeader)
                        }
                    }
                }
            };
            let reason = if matches!(tried, Err(WriteError::Overloaded)) { Reason::Room } else { Reason::Leader };
            match tried {
                Ok(value) => {
                    pace.answered(number);
                    return Ok(value);
                }
                // An earlier attempt may still be applied, so the error must not say that nothing was written.
                Err(WriteError::NoRoom) => return Err(if doubt { no_leader } else { Unavailable::DiskFull }),
                Err(WriteError::Overloaded) if left().is_zero() => {
                    let requests_max = self.options.proposer.commands_waiting_max;
                    return Err(if doubt { no_leader } else { Unavailable::Overloaded { requests_max } });
                }
                Err(WriteError::NotLeader | WriteError::Stopped) if left().is_zero() => return Err(no_leader),
                Err(WriteError::HomeAway(region)) => {
                    return Err(Unavailable::home_away(region, self.world().as_deref()));
                }
                Err(WriteError::NotCopied { reached }) => {
                    return Err(Unavailable::NotCopied { reached, retry_after_ms: RETRY_AFTER_MS });
                }
                Err(WriteError::NotActing(region)) => {
                    return Err(Unavailable::not_acting(region, self.world().as_deref()));
                }
                Err(error @ WriteError::NotYet) => return Err(Unavailable::Refused(error.to_string())),
                Err(WriteError::Overloaded) => {}
                Err(WriteError::NotLeader | WriteError::Stopped) => doubt = true,
            }
            waiting(reason, tokio::time::sleep(RETRY_PAUSE)).await;
        }
    }

    pub async fn read_shard(
        self: &Arc<Self>,
        shard: ShardId,
        queries: &Vec<Query>,
    ) -> Result<Vec<Answer>, Unavailable> {
        let pace = self.backpressure.of(shard);
        // What another region has sent here waits there.
        let is_own = !queries.iter().any(|query| matches!(query, Query::GetAtHome { .. } | Query::GetLeased { .. }));
        let (router, began) = (self.router.get().filter(|_| is_own), Instant::now());
        loop {
            let read = self.retry_at_leader(shard, &pace, (None, 0), |lead| self.read_once(shard, lead, queries)).await;
            match (&read, router) {
                (Err(Unavailable::NotActing { region, .. }), Some(router))
                    if router.pause_for_failback(RegionId(*region), began).await => {}
                _ => return read,
            }
        }
    }

    /// As [`Self::read_shard`]. Queries for slots that this shard does not serve are answered by the shards that do.
    pub async fn read_served(
        self: &Arc<Self>,
        shard: ShardId,
        queries: Vec<Query>,
    ) -> Result<Vec<Answer>, Unavailable> {
        let mut answers = self.read_shard(shard, &queries).await?;
        if answers.iter().any(|answer| matches!(answer, Answer::SlotMoved { .. })) {
            Box::pin(self.redirect_read(shard, &queries, &mut answers)).await?;
        }
        Ok(answers)
    }

    pub async fn write_shard(
        self: &Arc<Self>,
        shard: ShardId,
        scope: ForwardScope,
        mut commands: Vec<Command>,
    ) -> Result<Vec<Outcome>, Unavailable> {
        // Open until this returns, so that the shard remembers its answers as long as a request may be repeated.
        let _ticket = self.request_ids.name(shard, &mut commands);
        let age = RequestAge::new(&self.env);
        let mut outcomes = self.write_whole(shard, scope, &commands, &age).await?;
        if outcomes.iter().any(|outcome| matches!(outcome, Outcome::Refused(Refusal::SlotMoved { .. }))) {
            Box::pin(self.redirect_write((shard, scope), &commands, &age, &mut outcomes)).await?;
        }
        Ok(outcomes)
    }

    /// Writes commands under the request ids that they have. Does not redirect those whose slot the shard does not
    /// serve.
    pub async fn write_named(
        self: &Arc<Self>,
        shard: ShardId,
        scope: ForwardScope,
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, Unavailable> {
        self.write_if((shard, scope), commands, age, |_| Ok(())).await
    }

    /// As [`Self::write_named`], as long as `check` accepts the leader before each attempt.
    pub(super) async fn write_if(
        self: &Arc<Self>,
        (shard, scope): (ShardId, ForwardScope),
        commands: &[Command],
        age: &RequestAge,
        check: impl Fn(KnownLeader) -> Result<(), WriteError>,
    ) -> Result<Vec<Outcome>, Unavailable> {
        let batch = WriteBatch::new(commands);
        let is_limited =
            || self.written().now() < FRAGMENTS_SINCE || !commands.iter().all(|command| command.op.moves_sessions());
        if batch.bytes().len() > WRITTEN_AT_ONCE_MIB_MAX << 20 && is_limited() {
            let text =
                format!("a single write to a shard cannot exceed {WRITTEN_AT_ONCE_MIB_MAX} MiB; split the write");
            return Err(Unavailable::Refused(text));
        }
        let pace = self.backpressure.of(shard);
        let Some(_room) = waiting(Reason::Room, pace.room(batch.count(), batch.bytes().len())).await else {
            return Err(Unavailable::Overloaded { requests_max: COMMANDS_UNDER_WAY_MAX.into() });
        };
        // An attempt that may have been applied must not be followed by one that waits for the next region to act.
        let attempts = AtomicUsize::new(0);
        let once = |lead| {
            let is_again = attempts.fetch_add(1, Ordering::Relaxed) > 0 && scope == ForwardScope::World;
            let failback = self.router.get().filter(|router| is_again && router.is_failing_back());
            match failback.map(|router| WriteError::NotActing(router.here)).or_else(|| check(lead).err()) {
                Some(error) => Either::Left(ready(Err(error))),
                None => Either::Right(self.write_once(shard, lead, (scope, &batch))),
            }
        };
        self.retry_at_leader(shard, &pace, (Some(age), batch.bytes().len()), once).await
    }

    pub async fn change(&self, command: RegionCommand) -> Result<RegionOutcome, Unavailable> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            match tokio::time::timeout_at(deadline, self.change_once(&command)).await {
                Ok(Ok(outcome)) => return Ok(outcome),
                Ok(Err(WriteError::NoRoom)) => return Err(Unavailable::DiskFull),
                Ok(Err(error @ WriteError::NotYet)) => return Err(Unavailable::Refused(error.to_string())),
                Ok(Err(_)) if Instant::now() < deadline => tokio::time::sleep(RETRY_PAUSE).await,
                Ok(Err(_)) | Err(_) => {
                    return Err(Unavailable::NoLeader { shard: 0, retry_after_ms: RETRY_AFTER_MS });
                }
            }
        }
    }

    pub async fn change_once(&self, command: &RegionCommand) -> Result<RegionOutcome, WriteError> {
        let leader = self.system.leader().ok_or(WriteError::NotLeader)?;
        let version = self.written().now();
        if leader == self.options.node {
            let change = encode_change(version, command).map_err(|_| WriteError::NotYet)?;
            // A leader that was replaced and removed while it was cut off never hears what has become of its entry.
            return match tokio::time::timeout(PROPOSAL_TIMEOUT, self.system.propose(change)).await {
                Ok(Ok(Some(Applied::Region(outcome)))) => Ok(*outcome),
                Ok(Ok(_)) | Err(_) => Err(WriteError::NotLeader),
                Ok(Err(_)) => Err(WriteError::Stopped),
            };
        }
        let change = encode_in(version, command).map_err(|_| WriteError::NotYet)?;
        let rpc = self.rpc.writing(version);
        let answer = rpc.call(leader, Lane::Fast, rpc_messages::CHANGE, &[&change], TRY_TIMEOUT).await;
        let answer = answer.ok().and_then(|bytes| rpc_messages::decode_answer_in(version, &bytes).ok());
        answer.unwrap_or(Err(WriteError::NotLeader))
    }
}

/// The session whose latest version an answer shows, if it claims to.
fn shown_session<'a>((query, answer): (&'a Query, &Answer)) -> Option<&'a Key> {
    let is_latest = !matches!(query, Query::GetCopy { .. } | Query::Recall { .. });
    let shows = matches!(answer, Answer::Record(_) | Answer::Seen { .. } | Answer::Leased { token: Some(_), .. });
    query.key().filter(|_| is_latest && shows)
}

/// Whether a read is of a journal entry. Those never change, so any copy may answer, whichever region acts for the
/// home region.
fn is_of_journal(query: &Query) -> bool {
    matches!(query, Query::Get { key, .. } if key.namespace() == JOURNAL)
}

/// Runs the parts of a request that go to different shards in parallel, and puts the results back in order.
pub(crate) async fn scatter<'a, I, O>(
    items: Vec<(ShardId, I)>,
    run: impl Fn(ShardId, Vec<I>) -> BoxFuture<'a, Result<Vec<O>, Unavailable>>,
) -> Vec<Result<O, Unavailable>> {
    let count = items.len();
    let unanswered = || std::iter::repeat_with(|| Err(Unavailable::Loading));
    if let Some(&(shard, _)) = items.first()
        && items.iter().all(|(other, _)| *other == shard)
    {
        return match run(shard, items.into_iter().map(|(_, item)| item).collect()).await {
            Ok(values) => values.into_iter().map(Ok).chain(unanswered()).take(count).collect(),
            Err(error) => std::iter::repeat_n(error, count).map(Err).collect(),
        };
    }
    let mut parts: BTreeMap<ShardId, (Vec<usize>, Vec<I>)> = BTreeMap::new();
    for (position, (shard, item)) in items.into_iter().enumerate() {
        let (positions, part) = parts.entry(shard).or_default();
        positions.push(position);
        part.push(item);
    }
    let running =
        parts.into_iter().map(|(shard, (positions, part))| run(shard, part).map(move |done| (positions, done)));
    let mut results: Vec<_> = unanswered().take(count).collect();
    for (positions, done) in join_all(running).await {
        match done {
            Ok(values) => positions.into_iter().zip(values).for_each(|(position, value)| results[position] = Ok(value)),
            Err(error) => positions.into_iter().for_each(|position| results[position] = Err(error.clone())),
        }
    }
    results
}
