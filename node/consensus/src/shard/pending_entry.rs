//! The batches of a shard that wait for its next log entry, and how long they may.

use super::{Claim, WriteError, entry::WriteBatch};
use sojourn_core::Outcome;
use std::collections::VecDeque;
use tokio::{sync::oneshot, time::Instant};

/// A batch and the channel for its outcomes.
pub struct Waiting {
    /// The batch.
    pub batch: WriteBatch,
    /// The leases that its outcomes depend on, if any.
    pub claim: Option<Claim>,
    /// Where they go.
    pub answer: oneshot::Sender<Result<Logged, WriteError>>,
}

/// Outcomes and the index of their log entry; `None` if nothing was logged.
pub type Logged = (Option<u64>, Vec<Outcome>);

/// The batches that wait for the next entry.
#[derive(Default)]
pub struct PendingEntry {
    /// The batches, in order.
    pub batches: VecDeque<Waiting>,
    /// How many commands they have.
    pub commands: usize,
    /// Their size.
    pub bytes: usize,
    /// How many batches a client waits for.
    pub urgent: usize,
    /// When the first of the others is due, if there are any.
    due: Option<Instant>,
}

impl PendingEntry {
    /// Adds a batch.
    pub fn push(&mut self, waiting: Waiting) {
        if waiting.batch.delay_max().is_zero() {
            self.urgent += 1;
        } else {
            let due = Instant::now() + waiting.batch.delay_max();
            self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
        }
        self.commands += waiting.batch.count() as usize;
        self.bytes += waiting.batch.bytes().len();
        self.batches.push_back(waiting);
    }

    /// Takes out the first batch.
    pub fn pop(&mut self) -> Option<Waiting> {
        let waiting = self.batches.pop_front()?;
        self.commands -= waiting.batch.count() as usize;
        self.bytes -= waiting.batch.bytes().len();
        if waiting.batch.delay_max().is_zero() {
            self.urgent -= 1;
        }
        if self.batches.is_empty() {
            self.due = None;
        }
        Some(waiting)
    }

    /// How long logging may be delayed; `None` if a client waits.
    pub fn may_wait_until(&self) -> Option<Instant> {
        self.due.filter(|_| self.urgent == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::advance;

    const PATIENCE: Duration = Duration::from_millis(10);

    fn waiting(delay_max: Duration) -> Waiting {
        let batch = WriteBatch::new(&[]).delayed_by_at_most(delay_max);
        Waiting { batch, claim: None, answer: oneshot::channel().0 }
    }

    #[tokio::test(start_paused = true)]
    async fn what_nobody_waits_for_is_due_after_a_while_or_with_what_somebody_waits_for() {
        let mut held = PendingEntry::default();
        held.push(waiting(PATIENCE * 10));
        held.push(waiting(PATIENCE));
        let due = Instant::now() + PATIENCE;
        assert_eq!(held.may_wait_until(), Some(due));
        advance(PATIENCE / 2).await;
        held.push(waiting(PATIENCE));
        assert_eq!(held.may_wait_until(), Some(due), "the first one counts");
        held.push(waiting(Duration::ZERO));
        assert_eq!(held.may_wait_until(), None, "an entry is logged anyway");
        while held.pop().is_some() {}
        held.push(waiting(PATIENCE));
        assert_eq!(held.may_wait_until(), Some(Instant::now() + PATIENCE), "what was logged counts no more");
    }
}
