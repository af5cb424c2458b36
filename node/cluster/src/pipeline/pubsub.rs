//! Publishes messages to the subscribers on all nodes of the region.

use crate::{
    backend::subscribers::Subscribers,
    host::Host,
    rpc::{
        Handlers,
        local::{self, Channels, Published},
    },
};
use futures::future::join_all;
use sojourn_consensus::shard::Notice;
use std::{sync::Arc, time::Duration};
use tokio::sync::broadcast;

/// How long a node may take to answer. One that takes longer would not get a message in time either.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// How many notices a slow subscriber may lag behind before it misses some.
const NOTICES_BEHIND_MAX: usize = 16_384;

pub(crate) struct PubSub {
    host: Arc<Host>,
    pub notices: broadcast::Sender<Arc<Notice>>,
    pub subscribers: Arc<Subscribers>,
}

impl PubSub {
    pub fn new(host: Arc<Host>) -> Self {
        Self { host, notices: broadcast::channel(NOTICES_BEHIND_MAX).0, subscribers: Arc::default() }
    }

    pub fn serve(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.on(local::PUBLISH, self, |pubsub, published, _| pubsub.deliver(published));
        handlers.on(local::SUBSCRIBERS, self, |pubsub, (namespace, channels), reply| {
            reply.send(&pubsub.subscribers.count(namespace, &channels))
        });
    }

    pub fn publish(&self, published: Published) {
        for member in self.host.region().members.keys().filter(|node| **node != self.host.options.node) {
            self.host.peers.notify(local::PUBLISH, *member, &published);
        }
        self.deliver(published);
    }

    /// Gives a message to this node's subscribers.
    fn deliver(&self, (namespace, (channel, message)): Published) {
        let notice =
            Notice::Published { namespace, channel: channel.into_vec().into(), message: message.into_vec().into() };
        // Nobody may be listening.
        let _listeners = self.notices.send(Arc::new(notice));
    }

    pub(super) async fn count_in_region(&self, asked: Channels) -> Vec<u64> {
        let region = self.host.region();
        let others = region.members.keys().filter(|node| **node != self.host.options.node);
        let calls =
            Vec::from_iter(others.map(|node| self.host.peers.call(local::SUBSCRIBERS, *node, &asked, ANSWER_TIMEOUT)));
        let mut sums = self.subscribers.count(asked.0, &asked.1);
        for counts in join_all(calls).await.into_iter().flatten() {
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum = sum.saturating_add(count));
        }
        sums
    }
}
