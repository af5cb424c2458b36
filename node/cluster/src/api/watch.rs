//! Watchers of sessions. One listener per node receives the changes of the region and keeps the latest ones, and each
//! watcher reads them at its own speed. The listener runs only while somebody watches, and a little longer so that
//! watchers can come back.

use super::{
    Api, Horizon, NamespaceScope,
    recent_changes::{Position, RecentChanges, RecordedChange, RingLimits, ShardPositions},
};
use crate::backend::Backend;
use parking_lot::Mutex;
use sojourn_consensus::shard::Notice;
use sojourn_core::{NamespaceId, ShardId};
use sojourn_proto::{
    sessions::{
        Failure,
        answers::{Change, News},
        calls::Watch,
    },
    wire::{decode_all, encode},
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::{
        broadcast::{
            Receiver,
            error::{RecvError, TryRecvError},
        },
        watch,
    },
    time::Instant,
};

/// How many changes a node keeps for its watchers.
const LIMITS: RingLimits = RingLimits { changes_max: 16_384, bytes_max: 8 << 20 };

/// How long changes are kept after the last watcher has left.
const LINGER: Duration = Duration::from_secs(60);

/// The most changes in one message.
const CHANGES_PER_NEWS_MAX: usize = 256;

/// The shortest time between two messages to a watcher. Changes that follow each other more closely come in one: a message is more
/// work than what it tells, for the node and for the watcher.
const NEWS_EVERY: Duration = Duration::from_millis(2);

/// The version of resume tokens.
const TOKEN_FORMAT: u8 = 1;

/// The watchers of a node, and the changes that it keeps for them.
pub(crate) struct Watches {
    backend: Arc<dyn Backend>,
    kept: Mutex<WatchBuffer>,
    /// Wakes the watchers when a change was added.
    stirred: watch::Sender<()>,
}

#[derive(Default)]
struct WatchBuffer {
    /// The latest changes; none while the listener is not running.
    ring: Option<RecentChanges>,
    watchers: usize,
    /// When the last watcher left.
    left_at: Option<Instant>,
}

/// One watcher, from the start of its stream to the end.
pub struct Watcher {
    watches: Arc<Watches>,
    stirred: watch::Receiver<()>,
    namespace: NamespaceId,
    ids: BTreeSet<Box<[u8]>>,
    keep_alive: Duration,
    /// The number of the next change to read.
    next: u64,
    /// The position up to which it has received the changes of each shard.
    places: ShardPositions,
    /// Whether to send a message even if nothing has changed: at the beginning, and when the keep-alive time has
    /// passed.
    greets: bool,
    lagged: bool,
    /// What [`Horizon::version`] was at the last message.
    horizon: u64,
    /// When the next message may come.
    next_at: Instant,
}

impl Api {
    /// Starts or resumes watching the namespace.
    ///
    /// # Errors
    /// The resume token is not from a node of this cluster.
    pub fn watch(&self, scope: &NamespaceScope<'_>, call: Watch) -> Result<Watcher, Failure> {
        self.watches.watcher(scope.id(), call)
    }
}

impl Watches {
    pub fn new(backend: Arc<dyn Backend>) -> Self {
        Self { backend, kept: Mutex::default(), stirred: watch::Sender::new(()) }
    }

    fn watcher(self: &Arc<Self>, namespace: NamespaceId, call: Watch) -> Result<Watcher, Failure> {
        let Watch { ids, resume_token, keep_alive } = call;
        let resumed = decode_token(&resume_token)?;
        let (watches, stirred) = (Arc::clone(self), self.stirred.subscribe());
        let (next, places, lagged) = self.begin(resumed);
        let (ids, next_at) = (ids.into_iter().collect(), Instant::now());
        let (greets, horizon) = (true, Horizon::version(&*self.backend));
        Ok(Watcher { watches, stirred, namespace, ids, keep_alive, next, places, greets, lagged, horizon, next_at })
    }

    /// Adds a watcher. Returns the number of its next change, the positions up to which it has received changes, and
    /// whether it missed some.
    fn begin(self: &Arc<Self>, resumed: Option<ShardPositions>) -> (u64, ShardPositions, bool) {
        let mut kept = self.kept.lock();
        kept.watchers += 1;
        kept.left_at = None;
        let ring = kept.ring.get_or_insert_with(|| self.listen());
        match resumed {
            None => (ring.end(), ring.latest().clone(), false),
            Some(places) => match ring.resume(&places) {
                Some(next) => (next, places, false),
                None => (ring.end(), ring.latest().clone(), true),
            },
        }
    }

    fn listen(self: &Arc<Self>) -> RecentChanges {
        // Subscribe before reading the positions, so that every change after them is received.
        let notices = self.backend.subscribe();
        let shards = &self.backend.topology().shards;
        let places = shards.iter().map(|(shard, place)| (*shard, Position::after(place.applied.unwrap_or(0))));
        tokio::spawn(listen(Arc::clone(self), notices));
        RecentChanges::new(LIMITS, places.collect())
    }

    /// Adds what the listener has received.
    fn keep(&self, heard: impl IntoIterator<Item = ListenerEvent>) {
        let mut kept = self.kept.lock();
        let Some(ring) = &mut kept.ring else { return };
        for heard in heard {
            match heard {
                ListenerEvent::Change(told) => ring.push(*told),
                ListenerEvent::Skipped(shard) => ring.skip(shard),
            }
        }
        drop(kept);
        self.stirred.send_replace(());
    }

    /// Stops keeping changes if nobody has watched for [`LINGER`]. Returns whether it did.
    fn stop_if_unwatched(&self) -> bool {
        let mut kept = self.kept.lock();
        let is_over = kept.left_at.is_some_and(|at| at.elapsed() >= LINGER);
        if is_over {
            *kept = WatchBuffer::default();
        }
        is_over
    }
}

enum ListenerEvent {
    Change(Box<RecordedChange>),
    /// Some changes of this shard, or of any shard, were not received.
    Skipped(Option<ShardId>),
}

impl ListenerEvent {
    fn of(notice: &Notice) -> Option<Self> {
        match notice {
            Notice::Changed { key, event, shard, index, ordinal, record, created: _ } => {
                let change = Change::of(key, *event, record);
                let position = Position { index: *index, ordinal: *ordinal };
                let told = RecordedChange { shard: *shard, position, namespace: key.namespace(), change };
                Some(Self::Change(Box::new(told)))
            }
            Notice::Skipped { shard } => Some(Self::Skipped(Some(*shard))),
            Notice::Published { .. } => None,
        }
    }
}

async fn listen(watches: Arc<Watches>, mut notices: Receiver<Arc<Notice>>) {
    while !watches.stop_if_unwatched() {
        match tokio::time::timeout(LINGER, notices.recv()).await {
            Ok(Ok(notice)) => watches.keep(ListenerEvent::of(&notice)),
            Ok(Err(RecvError::Lagged(_))) => watches.keep([ListenerEvent::Skipped(None)]),
            Ok(Err(RecvError::Closed)) => return,
            Err(_) => continue,
        }
        // Collect what came meanwhile, to add it under one lock.
        let mut more = Vec::new();
        while more.len() < CHANGES_PER_NEWS_MAX {
            match notices.try_recv() {
                Ok(notice) => more.extend(ListenerEvent::of(&notice)),
                Err(TryRecvError::Lagged(_)) => more.push(ListenerEvent::Skipped(None)),
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Closed) => return,
            }
        }
        watches.keep(more);
    }
}

impl Watcher {
    /// The next message: changes if there are any, else a keep-alive.
    pub async fn next(&mut self) -> News {
        let alive_at = Instant::now() + self.keep_alive;
        tokio::time::sleep_until(self.next_at).await;
        loop {
            // Reset this before reading, so that no change is missed.
            self.stirred.mark_unchanged();
            let changes = self.take();
            let horizon = Horizon::version(&*self.watches.backend);
            self.lagged |= std::mem::replace(&mut self.horizon, horizon) != horizon;
            let (greets, lagged) = (std::mem::take(&mut self.greets), std::mem::take(&mut self.lagged));
            if greets || lagged || !changes.is_empty() {
                // What did not fit follows at once.
                if changes.len() < CHANGES_PER_NEWS_MAX {
                    self.next_at = Instant::now() + NEWS_EVERY;
                }
                return News { changes, lagged, resume: encode_token(&self.places) };
            }
            // The sender lives as long as `watches`.
            if !matches!(tokio::time::timeout_at(alive_at, self.stirred.changed()).await, Ok(Ok(()))) {
                self.greets = true;
            }
        }
    }

    /// Takes the next changes that the watcher wants, as many as fit into one message, or notes that it lagged.
    fn take(&mut self) -> Vec<Change> {
        let mut changes = Vec::new();
        while changes.len() < CHANGES_PER_NEWS_MAX {
            let kept = self.watches.kept.lock();
            let Some(ring) = &kept.ring else { break };
            let Some(taken) = ring.since(self.next, CHANGES_PER_NEWS_MAX - changes.len()) else {
                self.next = ring.end();
                self.places.clone_from(ring.latest());
                self.lagged = true;
                return Vec::new();
            };
            drop(kept);
            if taken.is_empty() {
                break;
            }
            self.next += taken.len() as u64;
            for told in taken {
                let place = self.places.entry(told.shard).or_default();
                // Another node has sent this change before.
                if told.position <= *place {
                    continue;
                }
                *place = told.position;
                let is_wanted = self.ids.is_empty() || self.ids.contains(&told.change.id);
                if told.namespace == self.namespace && is_wanted {
                    changes.push(told.change.clone());
                }
            }
        }
        changes
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let mut kept = self.watches.kept.lock();
        kept.watchers -= 1;
        if kept.watchers == 0 {
            kept.left_at = Some(Instant::now());
        }
    }
}

fn encode_token(places: &ShardPositions) -> Box<[u8]> {
    let places: Vec<(ShardId, u64, u32)> =
        places.iter().map(|(shard, place)| (*shard, place.index, place.ordinal)).collect();
    let mut token = vec![TOKEN_FORMAT];
    token.extend(encode(&places));
    token.into()
}

/// The positions in a token; `None` for an empty one.
fn decode_token(token: &[u8]) -> Result<Option<ShardPositions>, Failure> {
    const BAD: Failure = Failure::BadToken("resume");
    match token.split_first() {
        None => Ok(None),
        Some((&TOKEN_FORMAT, places)) => {
            let places: Vec<(ShardId, u64, u32)> = decode_all(places).map_err(|_| BAD)?;
            let place = |(shard, index, ordinal)| (shard, Position { index, ordinal });
            Ok(Some(places.into_iter().map(place).collect()))
        }
        Some(_) => Err(BAD),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::World;
    use sojourn_core::{Incarnation, Version};
    use sojourn_proto::sessions::answers::ChangeKind;

    /// A watcher of the namespace 0 that has had its first message.
    async fn watching(watches: &Arc<Watches>) -> Watcher {
        let (ids, resume_token, keep_alive) = (Vec::new(), Box::default(), Duration::from_secs(60));
        let watcher = watches.watcher(NamespaceId(0), Watch { ids, resume_token, keep_alive });
        let mut watcher = watcher.expect("it begins");
        assert!(watcher.next().await.changes.is_empty(), "a sign of life");
        watcher
    }

    /// A change after all that the region itself has made.
    fn change(namespace: u32, number: u64) -> ListenerEvent {
        let (incarnation, version) = (Incarnation::default(), Version::default());
        let (id, kind) = (Box::from(*b"a"), ChangeKind::Written);
        let change = Change { id, kind, incarnation, version, deadline: 0, owner: None };
        let position = Position { index: (1 << 40) + number, ordinal: 0 };
        let told = RecordedChange { shard: ShardId(0), position, namespace: NamespaceId(namespace), change };
        ListenerEvent::Change(Box::new(told))
    }

    #[tokio::test(start_paused = true)]
    async fn changes_that_follow_each_other_closely_come_in_one_message() {
        let world = World::founded(74, 1).await;
        let watches = Arc::new(Watches::new(Arc::new(world.any().store.clone())));
        let mut watcher = watching(&watches).await;
        watches.keep([change(0, 1)]);
        let second = async {
            tokio::time::sleep(NEWS_EVERY / 2).await;
            watches.keep([change(0, 2)]);
        };
        let (news, ()) = tokio::join!(watcher.next(), second);
        assert_eq!(news.changes.len(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn however_many_changes_there_are_none_waits_for_the_next() {
        let world = World::founded(75, 1).await;
        let watches = Arc::new(Watches::new(Arc::new(world.any().store.clone())));
        let mut watcher = watching(&watches).await;
        let fit = CHANGES_PER_NEWS_MAX as u64;
        // Those of another namespace stand before the others.
        watches.keep((0..=3 * fit).map(|number| change(u32::from(number < 2 * fit), number)));
        assert_eq!(watcher.next().await.changes.len(), CHANGES_PER_NEWS_MAX);
        let began = Instant::now();
        assert_eq!(watcher.next().await.changes.len(), 1);
        assert!(began.elapsed() < NEWS_EVERY);
    }

    #[test]
    fn tokens_are_read_back_and_others_are_refused() {
        let places =
            ShardPositions::from([(ShardId(3), Position { index: 7, ordinal: 1 }), (ShardId(0), Position::after(9))]);
        let token = encode_token(&places);
        assert_eq!(decode_token(&token), Ok(Some(places)));
        assert_eq!(decode_token(b""), Ok(None));
        for bad in [&token[..token.len() - 1], b"\x02", b"\x01\xff\xff\xff\xff"] {
            assert_eq!(decode_token(bad), Err(Failure::BadToken("resume")), "{bad:?}");
        }
    }
}
