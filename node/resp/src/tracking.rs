//! Tells clients that keep copies of what they read when it has changed (`CLIENT TRACKING`).
//!
//! A node learns of changes from its own replicas, whichever node or region made them. It hears of every change after the
//! session was noted here, since that happens before the session is read. Where it may miss changes, clients are told to
//! drop everything; and what it could never hear of is invalid as soon as it was read.
//!
//! It never hears of sessions that stay in other areas, nor that one is created there. In such a namespace all that was read is
//! therefore invalid at once, unless the answer shows that it is at home in this area: see [`Unheard`].
//!
//! A replica may apply a change after whoever made it has the reply. So a client that writes through this node gets its reply once
//! the others here are told. Otherwise an application could read its own session as it was before.
//!
//! A client that leaves out its own changes (`NOLOOP`) is not told of a state that it has set itself. Nobody knows who made a
//! change, but whoever made it, such a client knows the result.
//!
//! A client that hears through another connection (`REDIRECT`) is told by way of the one that reads, after the replies that were
//! due there. So it does not hear that a copy is old before it has the copy.

use super::clients::{Client, Push};
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use sojourn_cluster::{
    api::Horizon,
    backend::{Backend, Topology},
};
use sojourn_core::{Body, Command, Event, Fields, Key, Life, NamespaceId, Op, Record, RegionId, ShardId};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    hash::{BuildHasher, RandomState},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// The most sessions to remember. When there are more, clients drop everything and start anew.
const KEYS_MAX: usize = 1_000_000;

/// The most own changes to remember. Without them, clients hear of changes that they could do without.
const OWN_MAX: usize = 100_000;

/// Which reads of a client are tracked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Choice {
    /// All.
    #[default]
    All,
    /// Those after `CLIENT CACHING YES` (`OPTIN`).
    Chosen,
    /// All but those after `CLIENT CACHING NO` (`OPTOUT`).
    NotRefused,
}

/// How a connection uses tracking.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Modes {
    /// Which reads are tracked.
    pub choice: Choice,
    /// Whether the next command is an exception to that: `CLIENT CACHING`.
    pub excepted: bool,
    /// Whether the client's own changes are left out.
    pub no_loop: bool,
    /// The beginnings of the ids of which all changes are told, read or not (`BCAST`).
    pub prefixes: Option<Vec<Bytes>>,
    /// The number of the connection that is told instead of this one (`REDIRECT`).
    pub redirect: Option<u64>,
    /// Whether that connection was gone when it should have been told.
    pub is_redirect_broken: bool,
}

/// The sessions that a connection reads and that this node may never hear of, each with how many reads have not shown otherwise.
#[derive(Default)]
pub struct Unheard(BTreeMap<Key, usize>);

impl Unheard {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes that these are about to be read.
    pub fn add(&mut self, keys: impl Iterator<Item = Key>) {
        keys.for_each(|key| *self.0.entry(key).or_default() += 1);
    }

    /// Notes where a read has found a session.
    pub fn found(&mut self, backend: &dyn Backend, key: &Key, home: RegionId) {
        if let Some(reads) = self.0.get_mut(key)
            && Horizon::of(backend, key.namespace()).is_none_or(|horizon| horizon.includes(home))
        {
            *reads = reads.saturating_sub(1);
        }
    }

    /// Tells the client that the others are invalid. Its connection sends that after the replies.
    pub fn tell(&mut self, client: &Client) {
        for (key, _) in std::mem::take(&mut self.0).iter().filter(|(_, reads)| **reads > 0) {
            client.push(&invalid(Some(key)));
        }
    }
}

/// The clients that keep copies, and of what.
#[derive(Default)]
pub struct Tracking {
    table: Mutex<Table>,
    is_used: AtomicBool,
    hashing: RandomState,
}

#[derive(Default)]
struct Table {
    clients: BTreeMap<u64, Tracked>,
    readers: HashMap<Key, BTreeSet<u64>>,
    /// What clients have set themselves, as hashes of the fields; `None` where they have destroyed the session.
    own: HashMap<Key, Vec<(u64, Option<u64>)>>,
    /// The shards that have to be heard of.
    shards: BTreeSet<ShardId>,
    /// What [`Horizon::version`] was when it was last looked at.
    horizon: Option<u64>,
}

struct Tracked {
    client: Arc<Client>,
    no_loop: bool,
    broadcast: Option<(NamespaceId, Vec<Bytes>)>,
}

/// Whether this node hears of every change of a shard.
fn is_heard(topology: &Topology, shard: ShardId) -> bool {
    topology.shards.get(&shard).is_some_and(|place| place.applied.is_some() && place.leader.is_some())
}

impl Tracking {
    /// Begins to track for a client, or changes how.
    pub fn start(&self, client: &Arc<Client>, namespace: NamespaceId, modes: &Modes, topology: &Topology) {
        let broadcast = modes.prefixes.clone().map(|prefixes| (namespace, prefixes));
        let mut table = self.table.lock();
        if broadcast.is_some() {
            table.shards.extend(topology.shards.keys());
        }
        table.clients.insert(client.id, Tracked { client: Arc::clone(client), no_loop: modes.no_loop, broadcast });
        self.is_used.store(true, Relaxed);
    }

    /// Ends tracking for a client. What it has read is forgotten when it changes.
    pub fn stop(&self, client: u64) {
        let mut table = self.table.lock();
        table.clients.remove(&client);
        if table.clients.is_empty() {
            *table = Table::default();
            self.is_used.store(false, Relaxed);
        }
    }

    /// Whether any client tracks. Cheap enough to ask for every command.
    pub fn is_used(&self) -> bool {
        self.is_used.load(Relaxed)
    }

    /// The number of clients that track, and of the sessions that they have read.
    pub fn counts(&self) -> (usize, usize) {
        let table = self.table.lock();
        (table.clients.len(), table.readers.len())
    }

    /// Whether all changes can be heard of, as `BCAST` promises. While a shard has no leader, [`Self::check`] lets clients drop everything.
    pub fn can_hear_all(topology: &Topology) -> bool {
        topology.shards.values().all(|place| place.applied.is_some())
    }

    /// Notes that a client is about to read these sessions.
    pub fn add_reader(&self, client: &Arc<Client>, topology: &Topology, keys: impl Iterator<Item = Key>) {
        let mut table = self.table.lock();
        for key in keys {
            let shard = topology.shard_of(&key);
            if !is_heard(topology, shard) {
                // The connection sends this after the reply.
                client.push(&invalid(Some(&key)));
                continue;
            }
            if table.readers.len() >= KEYS_MAX && !table.readers.contains_key(&key) {
                table.drop_everything();
            }
            table.shards.insert(shard);
            table.readers.entry(key).or_default().insert(client.id);
        }
    }

    /// Notes what a client that wants to hear nothing of its own changes is about to change.
    pub fn note_own(&self, client: u64, commands: &[Command]) {
        let mut table = self.table.lock();
        for command in commands {
            let state = match &command.op {
                Op::Set { value, .. } => Some(self.hash(&Fields::value(value.clone()))),
                Op::Destroy => None,
                _partly_known => continue,
            };
            if table.own.len() >= OWN_MAX {
                table.own.clear();
            }
            // Of changes that this node does not hear of, only the last one is kept.
            let own = table.own.entry(command.key.clone()).or_default();
            own.retain(|(other, _)| *other != client);
            own.push((client, state));
        }
    }

    /// Tells the clients who have read these sessions that `writer` has changed them. Those with `BCAST` hear of it by [`Self::tell`].
    pub fn tell_readers(&self, keys: &[Key], writer: u64) {
        let mut table = self.table.lock();
        for key in keys {
            let Some(mut readers) = table.readers.remove(key) else { continue };
            let push = invalid(Some(key));
            readers.retain(|id| match table.clients.get(id) {
                Some(tracked) if tracked.no_loop && *id == writer => true,
                Some(tracked) => {
                    tracked.client.push(&push);
                    false
                }
                None => false,
            });
            if !readers.is_empty() {
                table.readers.insert(key.clone(), readers);
            }
        }
    }

    /// Tells clients that a session has changed.
    pub fn tell(&self, backend: &dyn Backend, key: &Key, event: Event, record: &Record) {
        // That it was touched is the last that is heard of a session that leaves the area.
        let has_left = || {
            record.version.home_epoch > 0
                && Horizon::of(backend, key.namespace()).is_some_and(|horizon| !horizon.includes(record.home))
        };
        if !self.is_used() || event == Event::Touched && !has_left() {
            return;
        }
        let mut table = self.table.lock();
        let own = match table.own.remove(key) {
            None => Vec::new(),
            Some(own) => {
                let state = match (record.life.get(), &record.body) {
                    (Life::Live, Body::Hot(fields)) => Some(self.hash(fields)),
                    _ended => None,
                };
                own.into_iter().filter(|(_, set)| *set == state).map(|(client, _)| client).collect()
            }
        };
        let readers = table.readers.remove(key).unwrap_or_default();
        let (push, mut knowing) = (invalid(Some(key)), BTreeSet::new());
        for (id, tracked) in &table.clients {
            let in_broadcast = |(namespace, prefixes): &(NamespaceId, Vec<Bytes>)| {
                *namespace == key.namespace() && prefixes.iter().any(|prefix| key.id().starts_with(prefix))
            };
            if !readers.contains(id) && !tracked.broadcast.as_ref().is_some_and(in_broadcast) {
                continue;
            }
            if tracked.no_loop && own.contains(id) {
                knowing.insert(*id);
            } else {
                tracked.client.push(&push);
            }
        }
        knowing.retain(|id| readers.contains(id));
        if !knowing.is_empty() {
            table.readers.insert(key.clone(), knowing);
        }
    }

    /// Lets all clients drop everything, because changes may have been missed.
    pub fn drop_everything(&self) {
        self.table.lock().drop_everything();
    }

    /// Does that if a shard or an area is not heard of any more.
    pub fn check(&self, backend: &dyn Backend) {
        let (topology, horizon) = (backend.topology(), Horizon::version(backend));
        let mut table = self.table.lock();
        let has_shrunk = table.horizon.replace(horizon).is_some_and(|before| before != horizon);
        if has_shrunk || table.shards.iter().any(|shard| !is_heard(&topology, *shard)) {
            return table.drop_everything();
        }
        // They have begun before their namespace had to stay.
        for Tracked { client, broadcast, .. } in table.clients.values() {
            if broadcast.as_ref().is_some_and(|(namespace, _)| Horizon::of(backend, *namespace).is_some()) {
                client.push(&invalid(None));
            }
        }
    }

    /// Lets all clients drop everything if a partition or replication lag keeps changes from this node. May take seconds.
    pub async fn check_replication(&self, backend: &dyn Backend) {
        let holding = backend.topology().holding();
        let tracked = &self.table.lock().shards & &holding;
        if join_all(tracked.into_iter().map(|shard| backend.is_isolated(shard))).await.contains(&true) {
            self.drop_everything();
        }
    }

    fn hash(&self, fields: &Fields) -> u64 {
        self.hashing.hash_one(fields.iter().collect::<Vec<_>>())
    }
}

impl Table {
    fn drop_everything(&mut self) {
        let push = invalid(None);
        for tracked in self.clients.values() {
            tracked.client.push(&push);
        }
        self.readers.clear();
        self.own.clear();
        if self.clients.values().all(|tracked| tracked.broadcast.is_none()) {
            self.shards.clear();
        }
    }
}

fn invalid(key: Option<&Key>) -> Arc<Push> {
    Arc::new(Push::Invalid(key.map(|key| Bytes::copy_from_slice(key.id()))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_cluster::backend::ShardPlace;
    use sojourn_core::{NodeId, region::RegionState};

    #[test]
    fn replicas_hear_of_changes_although_nobody_leads_at_the_moment() {
        let topology = |places: [ShardPlace; 2]| {
            let shards = (1..).map(ShardId).zip(places).collect();
            let region = Arc::new(RegionState::default());
            Topology { region, this_node: NodeId(1), coordinator: None, shards, elsewhere: BTreeMap::new() }
        };
        let leaderless = ShardPlace { applied: Some(7), ..ShardPlace::default() };
        let elsewhere = ShardPlace { leader: Some(NodeId(2)), ..ShardPlace::default() };
        assert!(Tracking::can_hear_all(&topology([leaderless.clone(), leaderless.clone()])));
        assert!(!Tracking::can_hear_all(&topology([leaderless, elsewhere])));
    }

    #[test]
    fn own_changes_that_nobody_tells_of_do_not_pile_up() {
        let (tracking, key) = (Tracking::default(), Key::new(NamespaceId(0), b"counter").unwrap());
        let change = Command::internal(key.clone(), Op::Destroy);
        (0..100).for_each(|_| tracking.note_own(7, std::slice::from_ref(&change)));
        assert_eq!(tracking.table.lock().own[&key].len(), 1);
    }
}
