//! Starts again until a change is written.
//!
//! If several did so at once, they would only make each other start again. So at each node one at a time works on a session, and where
//! nodes meet, the shard's leader has them [take turns](crate::pipeline::propose::turns). Nobody else waits for that: other writes go on.

use crate::backend::{Backend, caller::Delay, turn::Turn};
use sojourn_consensus::trace::{Reason, waiting};
use sojourn_core::{Key, Slot, lease::Connectivity};
use std::time::Duration;
use tokio::{
    sync::{Mutex, MutexGuard},
    time::Instant,
};

/// How long the attempts of one command may take together, until the last one begins. Waiting for its turn does not count.
const ATTEMPTS_TIME_MAX: Duration = Duration::from_secs(5);

/// How much of that one attempt can use up. It may have waited for an outage, after which its keys have often changed.
const ATTEMPT_COUNTS_MAX: Duration = Duration::from_secs(2);

/// For how long after an attempt in vain the next ones on its session ask for a turn first.
const CONTENDED_TIME: Duration = Duration::from_secs(1);

/// Slots whose numbers differ by a multiple of this share a queue.
const QUEUES: usize = 1_024;

/// What has come of reading sessions, working out a change and writing it.
pub enum Attempt<T> {
    /// It is written, or there is nothing to write.
    Done(T),
    /// A session has changed since it was read, so nothing was written.
    InVain,
}

/// Makes attempts until one is done, each in its turn if there is a `place`. `None` if they have taken too long.
///
/// # Errors
/// The first one that an attempt returns.
pub async fn until_written<T, E, F>(
    mut place: Option<Place<'_>>,
    mut attempt: impl FnMut() -> F,
) -> Result<Option<T>, E>
where
    F: Future<Output = Result<Attempt<T>, E>>,
{
    let mut spent = Duration::ZERO;
    while spent < ATTEMPTS_TIME_MAX {
        if let Some(place) = &mut place {
            place.take_turn().await;
        }
        let began = Instant::now();
        if let Attempt::Done(done) = attempt().await? {
            return Ok(Some(done));
        }
        spent += began.elapsed().min(ATTEMPT_COUNTS_MAX);
        if let Some(place) = &mut place {
            *place.in_vain_at = Some(Instant::now());
        }
    }
    Ok(None)
}

/// The queues of this node, each with the time of the last attempt in vain.
pub struct Queues(Vec<Mutex<Option<Instant>>>);

impl Default for Queues {
    fn default() -> Self {
        Self((0..QUEUES).map(|_| Mutex::default()).collect())
    }
}

impl Queues {
    /// Waits until nobody else at this node works on a session of the key's slot.
    pub async fn join<'a>(&'a self, backend: &'a dyn Backend, key: &Key) -> Place<'a> {
        let slot = key.slot();
        let needs_turn =
            backend.region().namespaces.get(&key.namespace()).is_some_and(|namespace| namespace.policy.ack_regions > 0);
        let queue = &self.0[usize::from(slot.number()) % QUEUES];
        let (is_free, in_vain_at) = match queue.try_lock() {
            Ok(head) => (true, head),
            Err(_taken) => (false, waiting(Reason::Turn, queue.lock()).await),
        };
        // Those ahead have waited for the region to reconnect.
        if let Some(caller) = backend.caller().filter(|_| !is_free && backend.connectivity() != Connectivity::Connected)
        {
            caller.note_waiting(Delay::Queue);
        }
        Place { backend, slot, needs_turn, in_vain_at, turn: None }
    }
}

/// The head of a queue. Others in it wait until this is dropped.
pub struct Place<'a> {
    backend: &'a dyn Backend,
    slot: Slot,
    /// With `ack = geo`, losing a race costs a round trip to another region, far more than asking for a turn.
    needs_turn: bool,
    in_vain_at: MutexGuard<'a, Option<Instant>>,
    /// The turn among the nodes.
    turn: Option<Turn>,
}

impl Place<'_> {
    async fn take_turn(&mut self) {
        if self.turn.as_ref().is_none_or(Turn::is_over) {
            let is_contended = self.in_vain_at.is_some_and(|at| at.elapsed() < CONTENDED_TIME);
            // The next turn would wait for this one.
            drop(self.turn.take());
            self.turn = self.backend.turn(self.slot, is_contended || self.needs_turn).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_attempt_that_has_waited_for_an_outage_is_not_the_last() {
        let mut attempts = 0;
        let attempt = || {
            attempts += 1;
            let is_first = attempts == 1;
            async move {
                tokio::time::sleep(Duration::from_secs(if is_first { 6 } else { 0 })).await;
                Ok::<_, ()>(if is_first { Attempt::InVain } else { Attempt::Done(()) })
            }
        };
        assert_eq!(until_written(None, attempt).await, Ok(Some(())));
    }
}
