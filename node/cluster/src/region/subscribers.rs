//! Counts the subscribers of channels, on this node and in its region.

use super::{RegionNode, rpc_messages};
use futures::future::join_all;
use parking_lot::Mutex;
use sojourn_consensus::{peers::Lane, shard::Notice};
use sojourn_core::NamespaceId;
use sojourn_proto::wire::{decode_all, encode};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// How long a node may take to answer. One that takes longer would not get a message in time either.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// A namespace and some of its channels.
pub(super) type Channels = (NamespaceId, Vec<Box<[u8]>>);

/// How many subscribers each channel has on this node.
#[derive(Default)]
pub struct Subscribers(Mutex<BTreeMap<(NamespaceId, Box<[u8]>), u64>>);

impl Subscribers {
    /// Counts one more.
    pub fn add(&self, namespace: NamespaceId, channel: &[u8]) {
        *self.0.lock().entry((namespace, channel.into())).or_default() += 1;
    }

    /// Counts one less.
    pub fn remove(&self, namespace: NamespaceId, channel: &[u8]) {
        let (mut counts, channel) = (self.0.lock(), (namespace, channel.into()));
        if let Some(count @ 2..) = counts.remove(&channel) {
            counts.insert(channel, count - 1);
        }
    }

    /// The count of each channel.
    pub fn count(&self, namespace: NamespaceId, channels: &[Box<[u8]>]) -> Vec<u64> {
        let counts = self.0.lock();
        channels.iter().map(|channel| counts.get(&(namespace, channel.clone())).copied().unwrap_or(0)).collect()
    }
}

impl RegionNode {
    /// Gives a message to this node's subscribers.
    pub(crate) fn tell_published(&self, (namespace, (channel, message)): rpc_messages::Published) {
        let notice =
            Notice::Published { namespace, channel: channel.into_vec().into(), message: message.into_vec().into() };
        // Nobody may be listening.
        let _listeners = self.notices.send(Arc::new(notice));
    }

    pub(super) async fn count_in_region(&self, asked: Channels) -> Vec<u64> {
        let (region, body) = (self.host.region(), encode(&asked));
        let others = region.members.keys().filter(|node| **node != self.host.options.node);
        let calls =
            Vec::from_iter(others.map(|node| {
                self.host.rpc.call(*node, Lane::Fast, rpc_messages::SUBSCRIBERS, &[&body], ANSWER_TIMEOUT)
            }));
        let mut sums = self.subscribers.count(asked.0, &asked.1);
        for counts in
            join_all(calls).await.into_iter().flatten().filter_map(|bytes| decode_all::<Vec<u64>>(&bytes).ok())
        {
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum = sum.saturating_add(count));
        }
        sums
    }
}
