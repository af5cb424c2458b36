//! Combines the writes of a shard into few log entries.
//!
//! While earlier entries are being replicated, new writes wait, and the next entry takes all of them. So the busier
//! the shard, the more writes share one disk sync. Once enough of them wait, their entry is written, sent and synced
//! beside the one before, so that the processors have work while the disks have.
//!
//! Clients that are answered together send their next writes together, a moment later. If there are several, the next
//! entry waits that moment for them. Otherwise they would split into two groups that take turns, and every entry
//! would carry half as many writes at the same price.
//!
//! Writes for which no client waits, such as changes from other regions, wait until an entry is logged
//! anyway: an entry costs three nodes far more than one more command in it.

use super::{
    Claim, Leases, ProposerOptions, Sessions, WriteError,
    entry::{self, WriteBatch},
    fragments::{self, FRAGMENTS_SINCE},
    pending_entry::{Logged, PendingEntry, Waiting},
    proposer_clock::ProposerClock,
};
use crate::raft::{Applied, Proposal, RunningGroup};
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use sojourn_core::{Bug, Outcome, Stamp};
use sojourn_proto::wire::FORMAT_VERSION;
use sojourn_storage::log::Log;
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep_until},
};

/// Proposes the entries of a shard, as long as there is a [`Proposer`](super::Proposer).
pub struct Proposals {
    /// Stamps them.
    pub clock: ProposerClock,
    /// Has to have room for them.
    pub log: Log,
    /// The shard's Raft group.
    pub group: Arc<RunningGroup<Sessions>>,
    /// The leases that outcomes may depend on.
    pub leases: Arc<Leases>,
    /// The limits.
    pub options: ProposerOptions,
    /// How many commands are waiting or in flight.
    pub waiting: Arc<AtomicU64>,
    /// The stamp of the last entry.
    pub last_stamp: Stamp,
}

/// The caller of a batch in a proposed entry.
struct Waiter {
    /// How many commands of the entry belong to this caller.
    count: usize,
    /// The leases that the outcomes depend on, if any.
    claim: Option<Claim>,
    answer: oneshot::Sender<Result<Logged, WriteError>>,
}

/// What a complete entry has answered.
struct Completed {
    commands: usize,
    /// The batches for which a client has waited.
    urgent: usize,
}

/// The clients that the next entry waits for: until so many commands have arrived, or until that time.
struct Gathering {
    commands: usize,
    until: Instant,
}

impl Proposals {
    /// Proposes what arrives, until nobody can send any more.
    pub async fn run(mut self, mut arrivals: mpsc::UnboundedReceiver<Waiting>) {
        let mut held = PendingEntry::default();
        let mut in_flight = FuturesUnordered::new();
        let mut gathering = None;
        loop {
            while let Ok(batch) = arrivals.try_recv() {
                held.push(batch);
            }
            while self.may_propose(&held, in_flight.len(), gathering.as_ref()) {
                gathering = None;
                // Fragments keep this task busy, so those who wait for earlier entries are answered first.
                while held.batches.front().is_some_and(|next| self.is_fragmented(next.batch.bytes().len()))
                    && in_flight.next().await.is_some()
                {}
                // Which deadlines are logged before a write follows from the state, so that has to be complete.
                let leads = self.group.has_applied_earlier_terms().await;
                let (batches, waiters) = self.take_entry(&mut held);
                if !leads {
                    self.waiting.fetch_sub(waiters.iter().map(|waiter| waiter.count as u64).sum(), Ordering::Relaxed);
                    refuse_all(waiters, WriteError::NotLeader);
                } else if !batches.is_empty() {
                    in_flight.extend(self.propose(&batches, waiters).await);
                }
            }
            let gathered = gathering.as_ref().map(|gathering: &Gathering| gathering.until);
            // If an entry is in flight, its completion wakes this loop.
            let due = held.may_wait_until().filter(|_| in_flight.is_empty());
            let patience = gathered.into_iter().chain(due).max();
            tokio::select! {
                biased;
                Some(answered) = in_flight.next(), if !in_flight.is_empty() => {
                    gathering = self.gather(answered, &held);
                }
                arrival = arrivals.recv() => match arrival {
                    Some(batch) => held.push(batch),
                    None => return,
                },
                () = sleep_until(patience.unwrap_or_else(Instant::now)), if patience.is_some() => gathering = None,
            }
        }
    }

    fn may_propose(&self, held: &PendingEntry, in_flight: usize, gathering: Option<&Gathering>) -> bool {
        let ProposerOptions { entries_in_flight_max, commands_pipelined_min, bytes_pipelined_min, .. } = self.options;
        let is_large = held.commands >= commands_pipelined_min || held.bytes >= bytes_pipelined_min;
        let is_complete = gathering.is_none_or(|gathering| held.commands >= gathering.commands);
        let is_awaited = held.may_wait_until().is_none_or(|due| due <= Instant::now());
        let is_second = in_flight < 2 && held.commands >= self.options.commands_second_min;
        let is_due = is_large || is_awaited && (is_second || in_flight == 0 && is_complete);
        !held.batches.is_empty() && is_due && in_flight < entries_in_flight_max
    }

    /// Decides whether the next entry should wait after one is complete. It then waits for as many commands as that entry had,
    /// plus those that have arrived already. A lone client with a few commands never waits.
    fn gather(&self, answered: Completed, held: &PendingEntry) -> Option<Gathering> {
        let writing = answered.commands + held.commands;
        (writing >= self.options.commands_gathered_min || answered.urgent + held.urgent > 1)
            .then(|| Gathering { commands: writing, until: Instant::now() + self.options.gather })
    }

    /// Takes as many whole batches as fit into one entry. Batches whose lease expired while they waited, for example
    /// because the node was paused, are refused: logged now, they would look newer than what another region wrote in
    /// the meantime.
    fn take_entry(&self, held: &mut PendingEntry) -> (Vec<WriteBatch>, Vec<Waiter>) {
        let (mut batches, mut waiters, mut commands, mut bytes) = (Vec::new(), Vec::new(), 0, 0);
        while let Some(next) = held.batches.front() {
            let (more, more_bytes) = (next.batch.count() as usize, next.batch.bytes().len());
            let full = commands + more > self.options.commands_per_entry_max
                || bytes + more_bytes > self.options.entry_bytes_max;
            if full && !batches.is_empty() {
                break;
            }
            let Some(Waiting { batch, claim, answer }) = held.pop() else { break };
            let upheld = claim.as_ref().map_or(Ok(()), |claim| self.group.machine().uphold(&self.leases, claim));
            if let Err(lapsed) = upheld {
                self.waiting.fetch_sub(u64::from(batch.count()), Ordering::Relaxed);
                refuse_all(vec![Waiter { count: more, claim, answer }], lapsed);
                continue;
            }
            commands += more;
            bytes += more_bytes;
            waiters.push(Waiter { count: more, claim, answer });
            batches.push(batch);
        }
        (batches, waiters)
    }

    /// Whether an entry with so many bytes of commands is logged in fragments.
    fn is_fragmented(&self, bytes: usize) -> bool {
        bytes > 2 * self.options.entry_bytes_max && self.options.written.now() >= FRAGMENTS_SINCE
    }

    /// Proposes all fragments of an entry but the last, and returns that.
    async fn log_fragments(&self, entry: &[u8]) -> Result<Bytes, WriteError> {
        let mut fragments = fragments::split(entry, self.options.entry_bytes_max);
        let (mut next, mut in_flight) = (fragments.next().unwrap_or_default(), FuturesUnordered::new());
        for later in fragments {
            let room = self.log.reserve(&[next.len() as u64], self.options.log_room_bytes_min);
            let fragment = room.ok_or(WriteError::NoRoom)?.held_by(std::mem::replace(&mut next, later));
            in_flight.push(self.group.submit(Proposal(fragment)).await.map_err(|_| WriteError::Stopped)?);
            if in_flight.len() >= self.options.entries_in_flight_max {
                in_flight.next().await.flatten().ok_or(WriteError::NotLeader)?;
            }
        }
        Ok(next)
    }

    /// Proposes an entry. The returned future completes when its callers are answered.
    async fn propose(
        &mut self,
        batches: &[WriteBatch],
        waiters: Vec<Waiter>,
    ) -> Option<impl Future<Output = Completed> + Send + use<>> {
        let count: u64 = batches.iter().map(|batch| u64::from(batch.count())).sum();
        let bytes: usize = batches.iter().map(|batch| batch.bytes().len()).sum();
        let urgent = batches.iter().filter(|batch| batch.delay_max().is_zero()).count();
        let is_fragmented = self.is_fragmented(bytes);
        let last_bytes = if is_fragmented { self.options.entry_bytes_max } else { bytes };
        let Some(room) = self.log.reserve(&[last_bytes as u64], self.options.log_room_bytes_min) else {
            self.waiting.fetch_sub(count, Ordering::Relaxed);
            refuse_all(waiters, WriteError::NoRoom);
            return None;
        };
        let machine = self.group.machine().clone();
        let term = self.group.leading_term();
        let now = self.clock.now_ms(&self.group, term);
        let runs_ahead = self.clock.env.planted_bugs.has(Bug::StampsRunAhead);
        self.last_stamp = if runs_ahead { now.max(self.last_stamp + 1) } else { now };
        if let Some(term) = term {
            machine.touches.lead(term, self.last_stamp);
        }
        let keys = batches.iter().flat_map(WriteBatch::keys);
        let (ahead, ticket) = machine.touches.begin_write(self.last_stamp, &machine.state, keys);
        let ahead_count = ahead.len();
        let ahead = WriteBatch::new(&ahead);
        let batches = std::iter::once(&ahead).chain(batches);
        // Whatever the version does not have was refused before.
        let version = self.options.written.now();
        let Ok(Proposal(proposal)) = entry::encode(version, self.last_stamp, batches.clone()) else {
            self.waiting.fetch_sub(count, Ordering::Relaxed);
            machine.touches.finish_write(ticket);
            refuse_all(waiters, WriteError::NotYet);
            return None;
        };
        if version == FORMAT_VERSION && !is_fragmented && batches.clone().any(WriteBatch::was_received) {
            machine.proposed.push(proposal.clone(), self.last_stamp, batches.cloned().collect());
        }
        let submitted = async {
            let last = if is_fragmented { Box::pin(self.log_fragments(&proposal)).await? } else { proposal };
            self.group.submit(Proposal(room.held_by(last))).await.map_err(|_| WriteError::Stopped)
        };
        let applied = match submitted.await {
            Ok(applied) => applied,
            Err(error) => {
                self.waiting.fetch_sub(count, Ordering::Relaxed);
                machine.touches.finish_write(ticket);
                machine.proposed.clear();
                refuse_all(waiters, error);
                return None;
            }
        };
        let (waiting, leases) = (self.waiting.clone(), self.leases.clone());
        Some(async move {
            let result = match applied.await {
                Some((index, Applied::Sessions(mut outcomes))) => {
                    Ok((Some(index), outcomes.split_off(ahead_count.min(outcomes.len()))))
                }
                Some((_, Applied::Nothing | Applied::Region(_) | Applied::Control(_))) => Err(WriteError::Stopped),
                None => Err(WriteError::NotLeader),
            };
            waiting.fetch_sub(count, Ordering::Relaxed);
            machine.touches.finish_write(ticket);
            match result {
                Ok(outcomes) => answer_all(&machine, &leases, waiters, outcomes),
                Err(error) => {
                    machine.proposed.clear();
                    refuse_all(waiters, error);
                }
            }
            Completed { commands: usize::try_from(count).unwrap_or(usize::MAX), urgent }
        })
    }
}

/// Sends each caller the outcomes of its commands, if they may still be returned.
fn answer_all(machine: &Sessions, leases: &Leases, waiters: Vec<Waiter>, (index, outcomes): Logged) {
    let mut outcomes = outcomes.into_iter();
    for Waiter { count, claim, answer } in waiters {
        let own: Vec<Outcome> = outcomes.by_ref().take(count).collect();
        let told = match claim {
            Some(claim) => machine.acknowledge(leases, &claim, own),
            None => Ok(own),
        };
        let told = told.map(|own| (index, own));
        // The caller may have given up.
        let _gone = answer.send(told);
    }
}

fn refuse_all(waiters: Vec<Waiter>, error: WriteError) {
    for Waiter { answer, .. } in waiters {
        // The caller may have given up.
        let _gone = answer.send(Err(error));
    }
}
