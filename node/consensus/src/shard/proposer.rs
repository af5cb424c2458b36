//! Writes to one shard. They are answered from memory if they are mere touches, and else queued for the shard's
//! [log entries](super::proposals).

use super::{
    Leases, Reads, Sessions, WriteError,
    entry::WriteBatch,
    pending_entry::{Logged, Waiting},
    proposals::Proposals,
    proposer_clock::ProposerClock,
};
use crate::raft::RunningGroup;
use futures::TryFutureExt;
use sojourn_core::{Command, Outcome, RegionId, Stamp};
use sojourn_proto::wire::WrittenFormat;
use sojourn_storage::{
    env::{Env, SlewedClock, spawn},
    log::Log,
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{mpsc, oneshot};

/// Logging more would delay a shutdown. The next leader ends no session early without them.
const HANDED_OVER_TOUCHES_MAX: usize = 65_536;

/// Limits and delays of a proposer.
#[derive(Clone, Debug)]
pub struct ProposerOptions {
    /// How many entries may be proposed but not yet applied.
    pub entries_in_flight_max: usize,
    /// With at least this many waiting commands, a second entry is proposed while one is in flight; fewer wait for
    /// that. An entry costs every replica a disk sync and a dozen messages, which is more expensive than letting a few
    /// commands wait.
    pub commands_second_min: usize,
    /// With at least this many, an entry is proposed also while several are in flight.
    pub commands_pipelined_min: usize,
    /// The same limit in bytes.
    pub bytes_pipelined_min: usize,
    /// How long the next entry waits for clients that were just answered, if enough clients write at the same time.
    /// Timers have a resolution of one millisecond, so this is rounded up.
    pub gather: Duration,
    /// From this many concurrent commands on, the next entry waits like that even if they came in one batch.
    pub commands_gathered_min: usize,
    /// The most commands in one entry, unless a single batch has more.
    pub commands_per_entry_max: usize,
    /// The most bytes in one entry, unless a single batch has more. More than twice as many are logged in fragments of this size.
    pub entry_bytes_max: usize,
    /// The most commands that may be waiting or in flight.
    pub commands_waiting_max: u64,
    /// An entry is refused if less than this much log space would be left after it.
    pub log_room_bytes_min: u64,
    /// The version in which the region writes.
    pub written: WrittenFormat,
}

impl Default for ProposerOptions {
    fn default() -> Self {
        Self {
            entries_in_flight_max: 4,
            commands_second_min: 24,
            commands_pipelined_min: 256,
            bytes_pipelined_min: 128 << 10,
            gather: Duration::from_micros(100),
            commands_gathered_min: 8,
            commands_per_entry_max: 1024,
            entry_bytes_max: 1 << 20,
            commands_waiting_max: 65_536,
            log_room_bytes_min: 8 << 20,
            written: WrittenFormat::default(),
        }
    }
}

/// Writes to one shard. Cheap to clone.
#[derive(Clone)]
pub struct Proposer {
    queue: mpsc::UnboundedSender<Waiting>,
    waiting: Arc<AtomicU64>,
    commands_waiting_max: u64,
    reads: Reads,
    clock: ProposerClock,
    group: Arc<RunningGroup<Sessions>>,
    leases: Arc<Leases>,
    written: WrittenFormat,
}

impl Proposer {
    /// Starts proposing to `group`.
    pub fn start(
        env: Env,
        clock: Arc<SlewedClock>,
        log: Log,
        group: Arc<RunningGroup<Sessions>>,
        reads: Reads,
        leases: Arc<Leases>,
        options: ProposerOptions,
    ) -> Self {
        // Bounded by `commands_waiting_max`.
        let (queue, arrivals) = mpsc::unbounded_channel();
        let (waiting, clock) = (Arc::default(), ProposerClock::new(env, clock));
        let (commands_waiting_max, written) = (options.commands_waiting_max, options.written.clone());
        let proposer = Self { queue, waiting, commands_waiting_max, reads, clock, group, leases, written };
        let Self { clock, group, leases, waiting, .. } = proposer.clone();
        drop(spawn(Proposals { clock, log, group, leases, options, waiting, last_stamp: 0 }.run(arrivals)));
        proposer
    }

    /// Logs a batch and waits for the outcomes of its commands.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn write(&self, batch: WriteBatch) -> Result<Vec<Outcome>, WriteError> {
        self.enqueue(batch).await
    }

    /// Like [`Proposer::write`], but the batch is queued before this method returns, so batches are logged in the
    /// order of the calls. The exception are batches of mere touches, which are answered without logging if possible.
    pub fn enqueue(&self, batch: WriteBatch) -> impl Future<Output = Result<Vec<Outcome>, WriteError>> + Send + use<> {
        self.enqueue_at(batch).map_ok(|(_, outcomes)| outcomes)
    }

    /// Like [`Proposer::enqueue`], but also returns the index of the log entry; `None` if nothing was logged.
    pub fn enqueue_at(&self, batch: WriteBatch) -> impl Future<Output = Result<Logged, WriteError>> + Send + use<> {
        let queued = match batch.touches().cloned() {
            Some(touches) => Queued::Later(Box::new(self.clone()), batch, touches),
            None => Queued::Now(self.push(batch)),
        };
        async move {
            match queued {
                Queued::Now(answered) => answered?.await.unwrap_or(Err(WriteError::Stopped)),
                Queued::Later(proposer, batch, touches) => Box::pin(proposer.touch(batch, &touches)).await,
            }
        }
    }

    /// Answers touches from memory where that is possible, and logs the others.
    async fn touch(&self, batch: WriteBatch, touches: &[Command]) -> Result<Logged, WriteError> {
        let log = async |batch| self.push(batch)?.await.unwrap_or(Err(WriteError::Stopped));
        let machine = self.group.machine();
        if machine.touches.need_log(self.lead()?, &machine.state, touches) {
            return log(batch).await;
        }
        if !self.reads.confirm().await {
            return Err(WriteError::NotLeader);
        }
        let now = self.lead()?;
        let claim = machine.claim(&self.leases, batch.keys());
        let answered = machine.touches.answer(now, &machine.state, touches);
        machine.uphold(&self.leases, &claim)?;
        let rest = touches.iter().zip(&answered).filter(|(_, outcome)| outcome.is_none());
        let rest = Vec::from_iter(rest.map(|(command, _)| command.clone()));
        let (index, logged) = if rest.is_empty() { (None, Vec::new()) } else { log(WriteBatch::new(&rest)).await? };
        let mut logged = logged.into_iter();
        Ok((index, answered.into_iter().filter_map(|outcome| outcome.or_else(|| logged.next())).collect()))
    }

    /// The current timestamp, if this node is the leader. Also tells the state machine in which term it leads.
    ///
    /// # Errors
    /// This node is not the leader.
    pub fn lead(&self) -> Result<Stamp, WriteError> {
        let term = self.group.leading_term().ok_or(WriteError::NotLeader)?;
        let now = self.clock.now_ms(&self.group, Some(term));
        let sessions = self.group.machine();
        sessions.touches.lead(term, now);
        if !sessions.backlog.is_applied() {
            crate::raft::Machine::note_committed(&**sessions, self.group.figures().last.unwrap_or(0));
        }
        Ok(now)
    }

    /// Does what the leader has to do on its own, see `super::leader_tasks`. Returns whether there is more to do.
    ///
    /// # Errors
    /// See [`WriteError`]; whatever was not done is due again next time.
    pub async fn run_leader_tasks(&self, spared: &[RegionId]) -> Result<bool, WriteError> {
        let Some((batch, more)) = self.group.machine().due_commands(self.lead()?, spared) else { return Ok(false) };
        self.write(batch).await.map(|_| more)
    }

    /// Logs deadlines that are only in memory, before another node becomes the leader.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn log_touches(&self) -> Result<(), WriteError> {
        let (mut next, mut logged) = (Some(0), 0);
        while let Some(from) = next.filter(|_| logged < HANDED_OVER_TOUCHES_MAX && self.lead().is_ok()) {
            let keys;
            (keys, next) = self.group.machine().state.read().touched_page(from, |_, _| 0);
            logged += keys.len();
            if !keys.is_empty() {
                self.write(WriteBatch::new(&[]).absorbing(&keys)).await?;
            }
        }
        Ok(())
    }

    fn push(&self, batch: WriteBatch) -> Result<Answered, WriteError> {
        batch.bytes_in(self.written.now()).map_err(|_| WriteError::NotYet)?;
        let machine = self.group.machine();
        let claim = batch.needs_lease().then(|| machine.claim_of(&self.leases, &batch));
        if let Some(claim) = &claim {
            machine.uphold(&self.leases, claim)?;
        }
        let count = u64::from(batch.count());
        if self.waiting.fetch_add(count, Ordering::Relaxed) + count > self.commands_waiting_max {
            self.waiting.fetch_sub(count, Ordering::Relaxed);
            return Err(WriteError::Overloaded);
        }
        let (answer, answered) = oneshot::channel();
        self.queue.send(Waiting { batch, claim, answer }).map_err(|_| WriteError::Stopped)?;
        Ok(answered)
    }
}

/// A batch that is queued already, or that may be answered without logging.
enum Queued {
    Now(Result<Answered, WriteError>),
    Later(Box<Proposer>, WriteBatch, Arc<[Command]>),
}

type Answered = oneshot::Receiver<Result<Logged, WriteError>>;
