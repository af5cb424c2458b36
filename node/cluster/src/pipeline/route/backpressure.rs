//! Limits how many writes this node has in flight in each shard, and decides how long to wait for a shard's leader.
//!
//! Under load an answer takes long because many requests are queued before it. A retry would make the queue longer
//! for everybody, and giving up would make an error of a request that is only slow. So this node waits for a leader
//! as long as it answers what this node sent earlier. Beyond a limit, writes wait here, in order, before they are
//! sent. Clients rarely get that far: their writes count against a much smaller window, which closes admission for their namespace.

use crate::backend::{
    Few, REQUEST_TIMEOUT, Unavailable,
    admit::scheduler::{Occupancy, Scheduler},
    striped::Striped,
};
use parking_lot::Mutex;
use sojourn_consensus::{
    shard::WriteBatch,
    trace::{Reason, waiting},
};
use sojourn_core::{
    Command, ShardId,
    admission::{Resource, cost},
};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

/// Commands that this node may have in flight in one shard: enough to fill several log entries, few enough that even
/// the slowest machine answers them within a second or two.
pub const COMMANDS_UNDER_WAY_MAX: u32 = 4_096;

/// This many bytes count as one command, so what is in flight in one shard is also limited to 64 MiB.
const BYTES_PER_COMMAND: usize = 16 << 10;

/// How long a write waits for its turn before it fails.
const ROOM_TIMEOUT: Duration = Duration::from_secs(30);

/// How precisely the times of answers are remembered.
const SLICE: Duration = Duration::from_millis(100);

/// The requests in flight in all shards.
#[derive(Default)]
pub struct Backpressure {
    pub scheduler: Arc<Scheduler>,
    shards: Striped<Mutex<BTreeMap<ShardId, Arc<ShardBackpressure>>>>,
}

impl Backpressure {
    /// Waits until a batch of `commands` may be sent. If it `is_windowed`, it also counts against its namespaces' windows.
    pub(super) async fn room(
        &self,
        shard: ShardId,
        commands: &[Command],
        batch: &WriteBatch,
        is_windowed: bool,
    ) -> Result<Room<'_>, Unavailable> {
        let (pace, bytes) = (self.of(shard), batch.bytes().len());
        let occupy = |run: &[Command]| {
            let cost = cost(run.len(), bytes * run.len() / commands.len());
            self.scheduler.occupy(run[0].key.namespace(), Resource::Log(shard), cost)
        };
        let namespaces = commands.chunk_by(|one, next| one.key.namespace() == next.key.namespace());
        let windows = namespaces.filter(|_| is_windowed).map(occupy).collect();
        let room = waiting(Reason::Room, pace.room(batch.count(), bytes)).await;
        let (_permit, has_waited) =
            room.ok_or(Unavailable::Overloaded { requests_max: COMMANDS_UNDER_WAY_MAX.into() })?;
        Ok(Room { has_waited, windows, _permit })
    }

    /// The requests in flight in one shard.
    pub fn of(&self, shard: ShardId) -> Arc<ShardBackpressure> {
        self.shards.of_shard(shard).lock().entry(shard).or_default().clone()
    }
}

/// Room for one batch, until it is dropped.
pub(super) struct Room<'a> {
    pub has_waited: bool,
    windows: Few<Occupancy<'a>>,
    _permit: OwnedSemaphorePermit,
}

impl Room<'_> {
    /// Ends it as progress of the shard, which a failure or a cancellation is not.
    pub fn served(self) {
        self.windows.into_iter().for_each(Occupancy::served);
    }
}

/// The requests that this node has in flight in one shard.
pub struct ShardBackpressure {
    room: Arc<Semaphore>,
    asked: Mutex<Asked>,
}

#[derive(Default)]
struct Asked {
    last: u64,
    answered: VecDeque<Slice>,
}

/// The requests that were answered within one [`SLICE`] of time.
struct Slice {
    began: Instant,
    /// The lowest number among them.
    lowest: u64,
}

impl Default for ShardBackpressure {
    fn default() -> Self {
        Self { room: Arc::new(Semaphore::new(COMMANDS_UNDER_WAY_MAX as usize)), asked: Mutex::default() }
    }
}

impl ShardBackpressure {
    /// Waits until this many commands, with this many bytes together, may be sent. The permit is given back when it
    /// is dropped, and comes with whether it was waited for. `None` if it took longer than [`ROOM_TIMEOUT`].
    async fn room(&self, commands: u32, bytes: usize) -> Option<(OwnedSemaphorePermit, bool)> {
        let worth = u32::try_from(bytes / BYTES_PER_COMMAND).unwrap_or(u32::MAX).max(commands);
        let worth = worth.min(COMMANDS_UNDER_WAY_MAX);
        if let Ok(room) = self.room.clone().try_acquire_many_owned(worth) {
            return Some((room, false));
        }
        Some((tokio::time::timeout(ROOM_TIMEOUT, self.room.clone().acquire_many_owned(worth)).await.ok()?.ok()?, true))
    }

    /// Numbers the next request.
    pub fn ask(&self) -> u64 {
        let mut asked = self.asked.lock();
        asked.last += 1;
        asked.last
    }

    /// Records that a request was answered.
    pub fn answered(&self, number: u64) {
        let now = Instant::now();
        let answered = &mut self.asked.lock().answered;
        match answered.back_mut() {
            Some(slice) if now < slice.began + SLICE => slice.lowest = slice.lowest.min(number),
            Some(_) | None => answered.push_back(Slice { began: now, lowest: number }),
        }
        while answered.front().is_some_and(|slice| slice.began + REQUEST_TIMEOUT < now) {
            answered.pop_front();
        }
    }

    /// When a request before `number` was last answered, or `since` if that is later.
    pub fn last_answer_at(&self, number: u64, since: Instant) -> Instant {
        let asked = self.asked.lock();
        let earlier = asked.answered.iter().rev().find(|slice| slice.lowest < number);
        earlier.map_or(since, |slice| slice.began.max(since))
    }

    /// Completes when no request before `number` was answered for as long as `patience`, counted from `since` at the
    /// earliest.
    pub async fn until_silent(&self, number: u64, since: Instant, patience: Duration) {
        loop {
            let until = self.last_answer_at(number, since) + patience;
            if Instant::now() >= until {
                return;
            }
            tokio::time::sleep_until(until).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_leader_is_waited_for_while_it_answers_what_was_asked_before() {
        let (pace, began) = (ShardBackpressure::default(), Instant::now());
        let [first, second, third] = [(); 3].map(|()| pace.ask());
        let answers = async {
            for number in [first, third] {
                tokio::time::sleep(SECOND * 3 / 2).await;
                pace.answered(number);
            }
        };
        tokio::join!(answers, async {
            pace.until_silent(second, began, SECOND * 2).await;
            // An answer to a later request does not count: it rather means that this one is lost.
            assert_eq!(began.elapsed(), SECOND * 7 / 2);
        });
        pace.until_silent(first, began, SECOND).await;
        assert_eq!(began.elapsed(), SECOND * 7 / 2, "nothing was asked before it");
    }

    #[tokio::test(start_paused = true)]
    async fn writes_wait_for_room_in_their_order_and_not_for_ever() {
        let pace = ShardBackpressure::default();
        let most = pace.room(COMMANDS_UNDER_WAY_MAX - 1, 0).await.expect("room");
        let mut large = Box::pin(pace.room(1, 20 << 20));
        assert!(large.as_mut().now_or_never().is_none(), "its bytes count");
        assert!(pace.room(1, 0).now_or_never().is_none(), "it does not overtake");
        drop(most);
        assert!(large.await.is_some());
        let all = pace.room(u32::MAX, usize::MAX).await.expect("the largest fits when nothing else is there");
        let began = Instant::now();
        assert!(pace.room(1, 0).await.is_none());
        assert_eq!(began.elapsed(), ROOM_TIMEOUT);
        drop(all);
    }
}
