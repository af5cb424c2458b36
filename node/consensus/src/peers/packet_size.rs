//! Keeps a route between regions usable that silently drops full-size packets (an MTU black hole).
//!
//! A new connection does not help there: it works until its first large packet. Small heartbeats keep the region's lease alive, so no
//! failover helps either. So whenever a link redials, two test connections race, one of each packet size. If only the one with small
//! packets gets through, the connections to that peer are replaced by such, until a later test shows that the route is repaired.

use super::{
    ConnectOptions,
    handshake::{Purpose, greet},
};
use futures::FutureExt;
use parking_lot::Mutex;
use socket2::SockRef;
use sojourn_core::NodeId;
use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    net::TcpSocket,
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

/// The TCP payload of the 576 bytes that every IPv4 host has to accept.
const SMALL_SEGMENT_BYTES: u32 = 536;

/// How long a test connection may take.
const TEST_TIMEOUT: Duration = Duration::from_secs(6);

/// The test with full-size packets gets twice the time that the other took, and this much to repeat a lost packet.
const RETRANSMISSION_SLACK: Duration = Duration::from_secs(1);

/// The shortest pause between two tests.
const TEST_PAUSE: Duration = Duration::from_secs(2);

/// How often a route with small packets is tested for its repair.
const RETEST_EVERY: Duration = Duration::from_secs(10);

/// How large the packets of a connection may be, in both directions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PacketSize {
    /// As large as the system allows.
    #[default]
    Full,
    /// Small enough for any tunnel.
    Small,
}

impl PacketSize {
    /// Call it before connecting: the peer learns the limit from the SYN.
    pub(super) fn apply(self, socket: &TcpSocket) -> io::Result<()> {
        match self {
            Self::Full => Ok(()),
            Self::Small => SockRef::from(socket).set_tcp_mss(SMALL_SEGMENT_BYTES),
        }
    }

    /// Enough to fill a packet, even a jumbo frame.
    fn padding_bytes(self) -> usize {
        match self {
            Self::Full => 9_000,
            Self::Small => SMALL_SEGMENT_BYTES as usize,
        }
    }
}

/// The routes of all open connections.
#[derive(Default)]
pub(super) struct Routes(Mutex<BTreeMap<NodeId, Weak<Route>>>);

impl Routes {
    pub fn to(&self, peer: NodeId) -> Arc<Route> {
        let mut routes = self.0.lock();
        routes.retain(|_, route| route.strong_count() > 0);
        let route = routes.get(&peer).and_then(Weak::upgrade).unwrap_or_default();
        routes.insert(peer, Arc::downgrade(&route));
        route
    }

    /// Has all of them tested. They often share a tunnel, and each would otherwise stall in turn at its first large packet.
    pub fn suspect(&self) {
        self.0.lock().values().filter_map(Weak::upgrade).for_each(|route| route.suspect());
    }
}

/// What the connections to one peer share.
#[derive(Default)]
pub(super) struct Route {
    pub size: watch::Sender<PacketSize>,
    suspected: Notify,
}

impl Route {
    /// Asks for a test.
    pub fn suspect(&self) {
        self.suspected.notify_one();
    }

    /// Waits until a test is due, and returns the size to use after it.
    pub async fn test_when_due(&self, calling: &ConnectOptions, address: impl Fn() -> Option<String>) -> PacketSize {
        let before = *self.size.borrow();
        match before {
            PacketSize::Full => drop(tokio::join!(sleep(TEST_PAUSE), self.suspected.notified())),
            PacketSize::Small => sleep(RETEST_EVERY).await,
        }
        let Some(address) = address() else { return before };
        let size = largest_working(calling, &address).await.unwrap_or(before);
        self.size.send_if_modified(|used| std::mem::replace(used, size) != size);
        size
    }
}

/// `None` if the peer is unreachable either way.
async fn largest_working(calling: &ConnectOptions, address: &str) -> Option<PacketSize> {
    let arrives = async |packet_size: PacketSize| {
        // Nodes of every release reply to a question that they cannot decode, and any reply will do.
        let padded = Purpose::Question(vec![u8::MAX; packet_size.padding_bytes()]);
        greet((&ConnectOptions { packet_size, ..calling.clone() }, address), padded, TEST_TIMEOUT).await.is_ok()
    };
    let (began, mut full) = (Instant::now(), std::pin::pin!(arrives(PacketSize::Full).fuse()));
    let small_arrives = tokio::select! {
        biased;
        true = &mut full => return Some(PacketSize::Full),
        small_arrives = arrives(PacketSize::Small) => small_arrives,
    };
    match timeout(began.elapsed() + RETRANSMISSION_SLACK, full).await {
        Ok(true) => Some(PacketSize::Full),
        Ok(false) | Err(_) => small_arrives.then_some(PacketSize::Small),
    }
}
