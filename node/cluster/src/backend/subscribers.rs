//! Counts the subscribers of channels on this node.

use parking_lot::Mutex;
use sojourn_core::NamespaceId;
use std::collections::BTreeMap;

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
