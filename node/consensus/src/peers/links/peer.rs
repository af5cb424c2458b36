//! The tasks that feed the connections to one peer.

use super::{Links, link::Link};
use crate::peers::{Lane, send_queue::SendQueue};
use bytes::Bytes;
use parking_lot::Mutex;
use sojourn_core::NodeId;
use std::{
    collections::VecDeque,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};
use tokio::{sync::mpsc, task::yield_now, time::Instant};

/// How many bytes may wait in [`Posted`]. More are dropped, and their origin sends them again.
const POSTED_BYTES_MAX: usize = 32 << 20;

/// More than a few probes.
const BACKED_UP_BYTES: usize = 4 << 10;

pub struct Peer {
    pub id: NodeId,
    pub link: Mutex<Link>,
    pub queues: [Arc<SendQueue>; 2],
    /// Held until a frame is delivered, because the next one may come on another connection.
    pub delivery: [Mutex<()>; 2],
    /// Whether the layer above has opened the link, and so will close it.
    pub is_used: AtomicBool,
    posted: [Mutex<Posted>; 2],
    is_closed: AtomicBool,
}

/// Probes, acknowledgements and relayed messages that wait for a connection.
#[derive(Default)]
struct Posted {
    frames: VecDeque<Bytes>,
    bytes: usize,
}

impl Posted {
    fn pop(&mut self) -> Option<Bytes> {
        self.frames.pop_front().inspect(|frame| self.bytes -= frame.len())
    }
}

impl Peer {
    pub fn start(links: &Arc<Links>, id: NodeId) -> Arc<Self> {
        let queues: [Arc<SendQueue>; 2] = Default::default();
        let mut link =
            Link::new(id, links.options.clone(), queues.clone(), links.env.random.next_u64(), Instant::now());
        link.has_packets = links.has_packets();
        let (delivery, is_used, posted, is_closed) = Default::default();
        let peer = Arc::new(Self { id, link: Mutex::new(link), queues, delivery, is_used, posted, is_closed });
        for lane in Lane::ALL {
            let connection = links.network.open(id, lane, links.receiver());
            links.env.spawn("links-send", peer.clone().send(Arc::downgrade(links), lane, connection));
        }
        peer
    }

    pub fn close(&self) {
        self.is_closed.store(true, Relaxed);
        self.queues.iter().for_each(|queue| queue.filled.notify_one());
    }

    pub fn post(&self, lane: Lane, frame: Bytes) {
        let mut posted = self.posted[lane as usize].lock();
        if posted.bytes < POSTED_BYTES_MAX {
            posted.bytes += frame.len();
            posted.frames.push_back(frame);
            self.queues[lane as usize].filled.notify_one();
        }
    }

    pub fn is_backed_up(&self) -> bool {
        self.posted[Lane::Fast as usize].lock().bytes > BACKED_UP_BYTES
    }

    async fn send(self: Arc<Self>, links: Weak<Links>, lane: Lane, connection: mpsc::Sender<Bytes>) {
        let (wake, mut is_own_turn) = (&self.queues[lane as usize].filled, false);
        while !self.is_closed.load(Relaxed) && !connection.is_closed() {
            let now = Instant::now();
            self.relay(&links, lane, now);
            let Ok(room) = connection.try_reserve() else {
                tokio::select! {
                    biased;
                    _room = connection.reserve() => continue,
                    () = wake.notified() => continue,
                }
            };
            let own = || self.link.lock().next_direct(lane, now);
            let posted = || self.posted[lane as usize].lock().pop();
            // They alternate, so that neither starves the other.
            is_own_turn = !is_own_turn;
            if let Some(frame) = if is_own_turn { own().or_else(posted) } else { posted().or_else(own) } {
                room.send(frame);
            } else {
                wake.notified().await;
                // Lets other tasks that are ready run first: their messages share the frame.
                yield_now().await;
            }
        }
    }

    fn relay(&self, links: &Weak<Links>, lane: Lane, now: Instant) {
        let mut link = self.link.lock();
        while let Some((path, message)) = link.next_relayed(lane, now) {
            links.upgrade().inspect(|links| links.post(self, lane, path, &message));
        }
    }
}
