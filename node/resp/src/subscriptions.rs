//! Publish and subscribe: receives the region's notices and forwards them to subscribed connections.
//!
//! One task per node receives the notices, and only while there are subscriptions. Connections are woken only by
//! messages that they have subscribed to. Channels belong to a namespace, so applications cannot receive each other's
//! messages. The same task hears for the clients that [track](super::tracking) what they have read.

use super::{
    clients::{Client, Push},
    events::{self, Classes},
    tracking::{Modes, Tracking},
};
use bytes::Bytes;
use parking_lot::Mutex;
use sojourn_cluster::backend::{Backend, Topology, subscribers};
use sojourn_consensus::shard::Notice;
use sojourn_core::{NamespaceId, glob};
use std::{
    collections::{BTreeMap, HashMap, btree_map::Entry},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::broadcast::{self, error::RecvError};

type Subscribers = BTreeMap<u64, Arc<Client>>;

/// How often to look whether the node still hears of all changes that clients rely on.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Subscriptions of all connections of an endpoint.
#[derive(Default)]
pub struct Hub {
    subscriptions: Mutex<Subscriptions>,
    /// What other nodes are told of these subscriptions.
    counts: OnceLock<Arc<subscribers::Subscribers>>,
    monitors: Mutex<Subscribers>,
    monitor_count: AtomicUsize,
    /// The clients that keep copies of what they read.
    pub tracking: Tracking,
}

#[derive(Default)]
struct Subscriptions {
    channels: BTreeMap<(NamespaceId, Bytes), Subscribers>,
    patterns: BTreeMap<(NamespaceId, Bytes), Subscribers>,
    classes: HashMap<NamespaceId, Classes>,
    listening: bool,
}

impl Subscriptions {
    fn of(&mut self, topic: Topic) -> &mut BTreeMap<(NamespaceId, Bytes), Subscribers> {
        match topic {
            Topic::Channel => &mut self.channels,
            Topic::Pattern => &mut self.patterns,
        }
    }
}

/// The type of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// One channel.
    Channel,
    /// All channels that match.
    Pattern,
}

impl Hub {
    /// Adds a subscription. `client` receives every message from now on.
    pub fn subscribe(
        self: &Arc<Self>,
        backend: &Arc<dyn Backend>,
        topic: Topic,
        namespace: NamespaceId,
        name: Bytes,
        client: &Arc<Client>,
    ) {
        let mut subscriptions = self.subscriptions.lock();
        let subscribers = subscriptions.of(topic).entry((namespace, name.clone())).or_default();
        if subscribers.insert(client.id, Arc::clone(client)).is_none() && topic == Topic::Channel {
            self.counts.get_or_init(|| backend.subscribers()).add(namespace, &name);
        }
        self.listen(backend, &mut subscriptions);
    }

    /// Tells `client` from now on when what it reads changes.
    pub fn track(
        self: &Arc<Self>,
        backend: &Arc<dyn Backend>,
        client: &Arc<Client>,
        namespace: NamespaceId,
        modes: &Modes,
        topology: &Topology,
    ) {
        self.tracking.start(client, namespace, modes, topology);
        self.listen(backend, &mut self.subscriptions.lock());
    }

    /// Receives the region's notices from now on, if nobody does yet.
    fn listen(self: &Arc<Self>, backend: &Arc<dyn Backend>, subscriptions: &mut Subscriptions) {
        if !subscriptions.listening {
            subscriptions.listening = true;
            tokio::spawn(listen(Arc::clone(self), Arc::clone(backend), backend.subscribe()));
        }
    }

    /// Removes a subscription.
    pub fn unsubscribe(&self, topic: Topic, namespace: NamespaceId, name: &Bytes, client: u64) {
        if let Entry::Occupied(mut subscribers) = self.subscriptions.lock().of(topic).entry((namespace, name.clone())) {
            if subscribers.get_mut().remove(&client).is_some() && topic == Topic::Channel {
                self.counts.get().inspect(|counts| counts.remove(namespace, name));
            }
            if subscribers.get().is_empty() {
                subscribers.remove();
            }
        }
    }

    /// The classes of keyspace events that are published in a namespace.
    pub fn classes(&self, namespace: NamespaceId) -> Classes {
        self.subscriptions.lock().classes.get(&namespace).copied().unwrap_or_default()
    }

    /// Changes the classes of keyspace events that this node publishes in a namespace.
    pub fn set_classes(&self, namespace: NamespaceId, classes: Classes) {
        self.subscriptions.lock().classes.insert(namespace, classes);
    }

    /// How many subscriptions on this node match `channel`.
    pub fn receivers(&self, namespace: NamespaceId, channel: &[u8]) -> usize {
        let subscriptions = self.subscriptions.lock();
        let key = (namespace, Bytes::copy_from_slice(channel));
        let exact = subscriptions.channels.get(&key).map_or(0, BTreeMap::len);
        let matching = subscriptions.patterns.iter();
        let matching = matching.filter(|((of, pattern), _)| *of == namespace && glob::matches(pattern, channel));
        exact + matching.map(|(_, subscribers)| subscribers.len()).sum::<usize>()
    }

    /// The channels of a namespace that have subscribers on this node, with the number of subscribers.
    pub fn channels(&self, namespace: NamespaceId) -> BTreeMap<Bytes, usize> {
        let subscriptions = self.subscriptions.lock();
        let channels = subscriptions.channels.iter().filter(|((of, _), _)| *of == namespace);
        channels.map(|((_, channel), subscribers)| (channel.clone(), subscribers.len())).collect()
    }

    /// The number of patterns of a namespace that have subscribers on this node.
    pub fn pattern_count(&self, namespace: NamespaceId) -> usize {
        self.subscriptions.lock().patterns.keys().filter(|(of, _)| *of == namespace).count()
    }

    /// The number of channels and of patterns that have subscribers on this node, in all namespaces.
    pub fn counts(&self) -> (usize, usize) {
        let subscriptions = self.subscriptions.lock();
        (subscriptions.channels.len(), subscriptions.patterns.len())
    }

    /// Sends every command of this endpoint to `client` from now on (`MONITOR`).
    pub fn monitor(&self, client: &Arc<Client>) {
        let mut monitors = self.monitors.lock();
        monitors.insert(client.id, Arc::clone(client));
        self.monitor_count.store(monitors.len(), Relaxed);
    }

    /// Ends [`Hub::monitor`] for a client.
    pub fn stop_monitor(&self, client: u64) {
        let mut monitors = self.monitors.lock();
        monitors.remove(&client);
        self.monitor_count.store(monitors.len(), Relaxed);
    }

    /// Whether any client monitors. Cheap enough to check for every command.
    pub fn is_monitored(&self) -> bool {
        self.monitor_count.load(Relaxed) > 0
    }

    /// Sends a line to all monitoring clients.
    pub fn tell_monitors(&self, line: Bytes) {
        push_to_all(&self.monitors.lock(), Push::Monitored(line));
    }

    /// Gives a message to the subscribers of this node.
    pub fn deliver(&self, namespace: NamespaceId, channel: &Bytes, message: &Bytes) {
        let subscriptions = self.subscriptions.lock();
        let push = |pattern| Push::Message { pattern, channel: channel.clone(), message: message.clone() };
        if let Some(subscribers) = subscriptions.channels.get(&(namespace, channel.clone())) {
            push_to_all(subscribers, push(None));
        }
        for ((of, pattern), subscribers) in &subscriptions.patterns {
            if *of == namespace && glob::matches(pattern, channel) {
                push_to_all(subscribers, push(Some(pattern.clone())));
            }
        }
    }

    fn handle(&self, notice: &Notice, backend: &dyn Backend) {
        match notice {
            Notice::Skipped { shard } => {
                tracing::warn!(
                    shard = shard.0,
                    "subscribers on this node may have missed messages: a snapshot was installed or data residency \
                     changed"
                );
                self.tracking.drop_everything();
            }
            Notice::Published { namespace, channel, message } => self.deliver(*namespace, channel, message),
            Notice::Changed { key, event, record, created, .. } => {
                self.tracking.tell(backend, key, *event, record);
                let (namespace, region) = (key.namespace(), backend.region());
                let database = region.namespaces.get(&namespace).and_then(|known| known.policy.database);
                for (name, class) in events::names_and_classes(*event, record.kind, *created) {
                    self.tell_event(namespace, database.unwrap_or(0), key.id(), name, class);
                }
            }
        }
    }

    fn tell_event(&self, namespace: NamespaceId, database: u32, id: &[u8], name: &'static str, class: char) {
        let classes = self.classes(namespace);
        if classes.tells_keyspace(class) {
            let channel = [format!("__keyspace@{database}__:").as_bytes(), id].concat();
            self.deliver(namespace, &Bytes::from(channel), &Bytes::from_static(name.as_bytes()));
        }
        if classes.tells_keyevent(class) {
            let channel = format!("__keyevent@{database}__:{name}");
            self.deliver(namespace, &Bytes::from(channel), &Bytes::copy_from_slice(id));
        }
    }

    /// Whether there are subscriptions. If not, the receiving task ends, and the next subscription starts a new one.
    fn is_wanted(&self) -> bool {
        let mut subscriptions = self.subscriptions.lock();
        let is_subscribed = !subscriptions.channels.is_empty() || !subscriptions.patterns.is_empty();
        subscriptions.listening = is_subscribed || self.tracking.counts().0 > 0;
        subscriptions.listening
    }

    fn give_up(&self) {
        self.subscriptions.lock().listening = false;
    }
}

fn push_to_all(subscribers: &Subscribers, push: Push) {
    let push = Arc::new(push);
    for client in subscribers.values() {
        client.push(&push);
    }
}

async fn listen(hub: Arc<Hub>, backend: Arc<dyn Backend>, mut notices: broadcast::Receiver<Arc<Notice>>) {
    let mut looks = tokio::time::interval(LOOK_EVERY);
    let mut replication_checks = std::pin::pin!(async {
        loop {
            tokio::join!(hub.tracking.check_replication(&*backend), tokio::time::sleep(LOOK_EVERY));
        }
    });
    while hub.is_wanted() {
        let notice = tokio::select! {
            biased;
            _ = looks.tick() => {
                hub.tracking.check(&*backend);
                continue;
            }
            never = &mut replication_checks => never,
            notice = notices.recv() => notice,
        };
        match notice {
            Ok(notice) => hub.handle(&notice, &*backend),
            Err(RecvError::Lagged(missed)) => {
                tracing::warn!(missed, "subscribers on this node missed messages: the notification queue overflowed");
                hub.tracking.drop_everything();
            }
            Err(RecvError::Closed) => return hub.give_up(),
        }
    }
}
