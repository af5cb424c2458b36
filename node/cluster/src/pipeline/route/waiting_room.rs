//! What the waiting requests of a node share: a limit, and their order for each key.

use crate::pipeline::context::Context;
use parking_lot::Mutex;
use sojourn_core::{Command, Key};
use std::{
    collections::BTreeSet,
    ops::RangeInclusive,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{sync::Semaphore, time::Instant};

/// The most requests that wait for an outage on one node.
const WAITING_MAX: usize = 4_096;

/// Each write in a queue takes a round trip, so a longer one would outlast deadlines, and resumes all at once.
const QUEUE_MAX: usize = 8;

/// When a request reached this node, and a number that makes that unique.
type Arrival = (Duration, u64);

/// See the module's documentation.
pub(super) struct WaitingRoom {
    pub places: Semaphore,
    /// The last change of primaries, and when a request first saw it.
    pub last_change: Mutex<Option<(u64, Instant)>>,
    /// The waiting saves and deletes, by the hash of their key.
    queues: Mutex<BTreeSet<(u64, Arrival)>>,
    /// How many have entered and left them.
    entered: AtomicU64,
    left: AtomicU64,
}

impl Default for WaitingRoom {
    fn default() -> Self {
        Self {
            places: Semaphore::new(WAITING_MAX),
            last_change: Mutex::default(),
            queues: Mutex::default(),
            entered: 0.into(),
            left: 0.into(),
        }
    }
}

impl WaitingRoom {
    /// Whether a save or delete of `key` is waiting.
    pub fn has(&self, key: &Key) -> bool {
        !self.is_empty() && self.queues.lock().range(queue_of(key.hash())).next().is_some()
    }

    fn is_empty(&self) -> bool {
        self.entered.load(Relaxed) == self.left.load(Relaxed)
    }

    /// The place of a connection's writes among others of the same keys. It is not taken yet.
    pub fn place_of(&self, context: &Context, commands: &[Command]) -> Place<'_> {
        let mut keys = Vec::new();
        for command in commands.iter().filter(|_| context.caller.is_some()) {
            command.op.each_step(&command.key, &mut |key: &Key, op| {
                keys.extend((op.writes_session() || op.deletes()).then(|| key.hash()));
            });
        }
        Place { room: self, keys, received: context.deadline.received(), number: OnceLock::new() }
    }
}

/// See [`WaitingRoom::place_of`].
pub(super) struct Place<'a> {
    room: &'a WaitingRoom,
    keys: Vec<u64>,
    received: Duration,
    /// Set when it is taken.
    number: OnceLock<u64>,
}

impl Place<'_> {
    /// Makes later writes of the same keys wait until this is dropped.
    pub fn take(&self) {
        if self.number.get().is_none() && !self.keys.is_empty() {
            self.number.get_or_init(|| self.room.entered.fetch_add(1, Relaxed));
            self.room.queues.lock().extend(self.keys.iter().map(|key| (*key, self.arrival())));
        }
    }

    fn arrival(&self) -> Arrival {
        (self.received, self.number.get().copied().unwrap_or(u64::MAX))
    }

    /// Whether an earlier write of one of its keys is waiting, in a queue that is short enough.
    pub fn is_behind(&self) -> bool {
        let is_behind = |key: &u64| {
            let queues = self.room.queues.lock();
            let mut queue = queues.range(queue_of(*key)).map(|(_, arrival)| *arrival);
            queue.next().is_some_and(|first| first < self.arrival()) && queue.nth(QUEUE_MAX - 1).is_none()
        };
        !self.room.is_empty() && self.keys.iter().any(is_behind)
    }
}

fn queue_of(key: u64) -> RangeInclusive<(u64, Arrival)> {
    (key, (Duration::ZERO, 0))..=(key, (Duration::MAX, u64::MAX))
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if self.number.get().is_some() {
            let mut queues = self.room.queues.lock();
            for key in &self.keys {
                queues.remove(&(*key, self.arrival()));
            }
            self.room.left.fetch_add(1, Relaxed);
        }
    }
}
