//! Bounds the memory that all connections hold in unread replies and unprocessed requests, like Redis's `maxmemory-clients`.
//!
//! Above the limit, large replies wait and queued connections stop reading ahead. Then stalled clients are disconnected, largest first.

use crate::{clients::Client, counter::Counter};
use parking_lot::Mutex;
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, sleep},
};

/// A client with less is never disconnected.
pub const SMALL_BYTES: usize = 128 << 10;

/// A reply is large from this size on.
const LARGE_BYTES: usize = 1 << 20;

/// How long a client may neither send nor read while the limit is exceeded.
const STALLED_AFTER: Duration = Duration::from_secs(2);

pub struct Buffers {
    bytes_max: usize,
    bytes: AtomicUsize,
    /// The connections that wait for their client: with how many bytes, and since when.
    blocked: Mutex<BTreeMap<u64, (Arc<Client>, usize, Instant)>>,
    large_replies: Semaphore,
    pub evicted: Counter,
}

/// Bytes that count until this is dropped.
pub struct Charge<'a> {
    buffers: &'a Buffers,
    bytes: usize,
    client: Option<u64>,
}

impl Buffers {
    pub fn new(bytes_max: usize) -> Self {
        let (bytes, blocked, evicted) = Default::default();
        let large_replies = Semaphore::new((bytes_max / crate::reply::REPLY_BYTES_MAX).max(1));
        Self { bytes_max, bytes, blocked, large_replies, evicted }
    }

    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub fn has_room(&self) -> bool {
        self.bytes() <= self.bytes_max
    }

    /// Counts the bytes of a connection that waits for this node.
    pub fn charge(&self, bytes: usize) -> Charge<'_> {
        self.bytes.fetch_add(bytes, Relaxed);
        Charge { buffers: self, bytes, client: None }
    }

    /// Counts those of one that waits for its client, from now. It must have no other such charge.
    pub fn charge_blocked(&self, client: &Arc<Client>, bytes: usize) -> Charge<'_> {
        let mut charge = self.charge(bytes);
        charge.client = Some(client.id);
        self.blocked.lock().insert(client.id, (Arc::clone(client), bytes, Instant::now()));
        // Many replies at once cannot wait for the next sweep. The margin leaves room for one client with the largest buffers.
        let hard_max = self.bytes_max + 2 * crate::reply::REPLY_BYTES_MAX;
        if self.bytes() > hard_max {
            self.evict(hard_max, Duration::ZERO, |_| 0);
        }
        charge
    }

    /// Waits until a reply of so many bytes may grow. It keeps `permit` until it is complete.
    pub async fn grow<'a>(&'a self, bytes: usize, permit: &mut Option<SemaphorePermit<'a>>) {
        if bytes < LARGE_BYTES || permit.is_some() {
            return;
        }
        *permit = self.large_replies.acquire().await.ok();
        let began = Instant::now();
        while !self.has_room() && began.elapsed() < 2 * STALLED_AFTER {
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Disconnects stalled clients while the limit is exceeded. Call it several times a second.
    pub fn sweep(&self) {
        self.evict(self.bytes_max, STALLED_AFTER, Client::unread_push_bytes);
    }

    fn evict(&self, bytes_max: usize, stalled_for: Duration, further_bytes: fn(&Client) -> usize) {
        let mut blocked = Vec::from_iter(self.blocked.lock().values().cloned());
        blocked.iter_mut().for_each(|(client, bytes, _)| *bytes += further_bytes(client));
        blocked.sort_by_key(|(_, bytes, _)| Reverse(*bytes));
        let mut total: usize = blocked.iter().map(|(_, bytes, _)| bytes).sum();
        for (client, bytes, since) in blocked {
            if total > bytes_max && bytes >= SMALL_BYTES && since.elapsed() >= stalled_for {
                tracing::warn!(client = client.id, peer = %client.peer, bytes, bytes_max, "disconnecting a slow client: the node's client buffers are full");
                self.blocked.lock().remove(&client.id);
                self.evicted.add(1);
                client.kill();
                total -= bytes;
            }
        }
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        self.buffers.bytes.fetch_sub(self.bytes, Relaxed);
        if let Some(client) = self.client {
            self.buffers.blocked.lock().remove(&client);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_largest_stalled_clients_go_until_the_rest_fits() {
        let (buffers, address) = (Buffers::new(10 << 20), ([127, 0, 0, 1], 1).into());
        let block = |mib: u64| buffers.charge_blocked(&Client::new(mib, address, address).0, (mib as usize) << 20);
        let left = || Vec::from_iter(buffers.blocked.lock().keys().copied());
        let stalled = [2, 4, 5].map(block);
        buffers.sweep();
        assert_eq!(left(), [2, 4, 5]);
        sleep(STALLED_AFTER).await;
        let reading = block(7);
        buffers.sweep();
        assert_eq!(left(), [2, 7]);
        let huge = block(200);
        assert_eq!(left(), [2, 7]);
        drop((stalled, reading, huge));
        assert_eq!((buffers.bytes(), buffers.evicted.total()), (0, 3));
    }
}
